"""Programs that monitor Kafka, beside Kalda: Prometheus with the queries of dashboards, exporters that measure the
lag of groups, an OpenTelemetry collector; and `kalda doctor` in clusters with faults.
"""
import functools
import os
import pathlib
import re
import shutil

from fixtures.broker import Broker, free_ports, started
from fixtures.cache import ROOM
from fixtures.check import Check, Full, Rig, expect, full
from fixtures.cluster import create
from fixtures.prometheus import await_value, prometheus, queries, running

from . import checks, doctor

COLLECTOR = "0.167.0"
OPENTELEMETRY = ["opentelemetry-sdk==1.45.1", "opentelemetry-exporter-otlp-proto-http==1.45.1", "opentelemetry-instrumentation-confluent-kafka==0.66b1"]

# The metrics that dashboards for kafka_exporter (such as Grafana's 7589) and those of Strimzi query, with the labels
# by which they select or group.
DASHBOARDS = {
    "kafka_exporter": """
        kafka_brokers
        kafka_broker_info id address
        kafka_topic_partitions topic
        kafka_topic_partition_current_offset topic partition
        kafka_topic_partition_oldest_offset topic partition
        kafka_topic_partition_leader topic partition
        kafka_topic_partition_replicas topic partition
        kafka_topic_partition_in_sync_replica topic partition
        kafka_topic_partition_leader_is_preferred topic partition
        kafka_topic_partition_under_replicated_partition topic partition
        kafka_consumergroup_current_offset consumergroup topic partition
        kafka_consumergroup_current_offset_sum consumergroup topic
        kafka_consumergroup_lag consumergroup topic partition
        kafka_consumergroup_lag_sum consumergroup topic
        kafka_consumergroup_members consumergroup""",
    "strimzi": """
        kafka_cluster_partition_atminisr topic partition
        kafka_cluster_partition_replicascount topic partition
        kafka_cluster_partition_underminisr topic partition
        kafka_controller_controllerstats_uncleanleaderelections_total
        kafka_controller_kafkacontroller_activecontrollercount
        kafka_controller_kafkacontroller_offlinepartitionscount
        kafka_log_log_size topic partition
        kafka_network_socketserver_networkprocessoravgidle_percent
        kafka_server_brokertopicmetrics_bytesin_total topic
        kafka_server_brokertopicmetrics_bytesout_total topic
        kafka_server_brokertopicmetrics_failedfetchrequests_total topic
        kafka_server_brokertopicmetrics_failedproducerequests_total topic
        kafka_server_brokertopicmetrics_messagesin_total topic
        kafka_server_brokertopicmetrics_totalfetchrequests_total topic
        kafka_server_brokertopicmetrics_totalproducerequests_total topic
        kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
        kafka_server_kafkaserver_linux_disk_read_bytes
        kafka_server_kafkaserver_linux_disk_write_bytes
        kafka_server_raftmetrics_append_records_rate
        kafka_server_raftmetrics_commit_latency_avg
        kafka_server_raftmetrics_current_epoch
        kafka_server_raftmetrics_current_leader
        kafka_server_raftmetrics_current_state current_state
        kafka_server_raftmetrics_current_vote
        kafka_server_raftmetrics_fetch_records_rate
        kafka_server_raftmetrics_high_watermark
        kafka_server_raftmetrics_log_end_offset
        kafka_server_replicamanager_leadercount
        kafka_server_replicamanager_partitioncount
        kafka_server_replicamanager_underreplicatedpartitions
        kafka_server_socket_server_metrics_connection_count listener
        jvm_gc_collection_seconds_count
        jvm_gc_collection_seconds_sum
        jvm_memory_used_bytes
        jvm_threads_current
        process_open_fds""",
}
# Metrics in those dashboards that come from Kubernetes.
OF_KUBERNETES = re.compile("container_|kubelet_")

# Programs that report what Kalda reports itself: how to start them, and their names for metrics of Kalda. They are
# compared if they are on the PATH.
EXPORTERS = {
    "kafka_exporter": (
        lambda bootstrap, port: ([f"--web.listen-address=127.0.0.1:{port}", *(f"--kafka.server={address}" for address in bootstrap.split(","))], {}),
        {line: line for line in DASHBOARDS["kafka_exporter"].strip().splitlines()},
    ),
    "kminion": (
        lambda bootstrap, port: ([], {"KAFKA_BROKERS": bootstrap, "EXPORTER_HOST": "127.0.0.1", "EXPORTER_PORT": str(port)}),
        {
            "kafka_consumergroup_lag consumergroup topic partition": "kminion_kafka_consumer_group_topic_partition_lag group_id topic_name partition_id",
            "kafka_consumergroup_lag_sum consumergroup topic": "kminion_kafka_consumer_group_topic_lag group_id topic_name",
            "kafka_consumergroup_members consumergroup": "kminion_kafka_consumer_group_members group_id",
            "kafka_topic_partition_current_offset topic partition": "kminion_kafka_topic_partition_high_water_mark topic_name partition_id",
        },
    ),
}


class Scene:
    """Three nodes with traffic, and Prometheus, which are started when a check needs them."""

    def __init__(self, cache, binary, directory, running):
        self.cache, self.binary, self.directory, self.running = cache, binary, directory, running
        self.call = Rig(cache, Broker(None), directory).call

    def kalda(self, tool, *arguments, stdin=""):
        return self.call([self.binary, tool, "--bootstrap-server", self.bootstrap, *arguments], stdin=stdin)

    @functools.cached_property
    def prometheus(self):
        home = self.directory / "cluster"
        home.mkdir()
        nodes = self.nodes = create(self.binary, home, 3)
        pages = [f"127.0.0.1:{port}" for port in free_ports(len(nodes))]
        for node, page in zip(nodes, pages):
            node.command += ["--override", f"metrics.listener={page}"]
            node.start()
            self.running.callback(node.stop)
        for node in nodes:
            node.await_ready()
        self.bootstrap = ",".join(node.bootstrap for node in nodes)
        self.fill()
        jobs = [("kalda", pages), *self.exporters()]
        return self.running.enter_context(prometheus(self.cache.program("prometheus"), self.directory / "prometheus", jobs))

    def fill(self):
        """Groups that lag, a transaction, and a producer that goes on until the end."""
        for topic in ("orders", "clicks"):
            self.kalda("topics", "--create", "--topic", topic, "--partitions", 3)
        self.kalda("console-producer", "--topic", "orders", stdin="".join(f"order {number}\n" for number in range(500)))
        for group, count in (("billing", 120), ("audit", 500)):
            self.kalda("console-consumer", "--topic", "orders", "--group", group, "--from-beginning", "--max-messages", count)
        endless = [self.binary, "producer-perf-test", "--topic", "clicks", "--num-records", 10**6, "--record-size", 100, "--throughput", 50, "--producer-props", f"bootstrap.servers={self.bootstrap}"]
        self.running.enter_context(running(endless, self.directory / "producer.log"))

    def exporters(self):
        for name, (start, _) in EXPORTERS.items():
            if program := shutil.which(name):
                port = free_ports(1)[0]
                arguments, environment = start(self.bootstrap, port)
                self.running.enter_context(running([program, *arguments], self.directory / f"{name}.log", {**os.environ, **environment}))
                yield name, [f"127.0.0.1:{port}"]


def all_checks(scene, dashboards):
    yield Check("promtool", "raises the alerts for disks", disk_alerts)
    yield Check("prometheus", "evaluates docs/monitoring/alerts.yaml", lambda _: rules(scene))
    for path in [ROOM.parent / "docs" / "monitoring" / "dashboard.json", *dashboards]:
        yield Check("prometheus", f"has data for every query of {path.name}", functools.partial(dashboard, scene, path))
    for name in DASHBOARDS:
        yield Check("prometheus", f"has every metric that dashboards for {name} use", functools.partial(metrics, scene, name))
    for name in EXPORTERS:
        if shutil.which(name):
            yield Check(name, "reports the same values as Kalda", functools.partial(same_values, scene, name))
    yield Check("prometheus", "alerts when a node is dead", Full(lambda _: dead_node(scene)))
    yield Check(f"opentelemetry collector {COLLECTOR}", "receives the span of a request as a child of the client's span", Full(traced))
    yield from full(doctor.checks(scene))


def disk_alerts(rig):
    rig.call([rig.cache.program("promtool", "prometheus"), "test", "rules", ROOM / "data/disk_alerts.yaml"])


def rules(scene):
    def evaluated():
        found = [rule for group in scene.prometheus.get("rules")["groups"] for rule in group["rules"]]
        return found if found and all(rule["health"] != "unknown" for rule in found) else None

    for rule in await_value(evaluated, lambda: "the rules are not evaluated"):
        expect(rule["health"] == "ok", f"{rule['name']}: {rule.get('lastError')}")
    # A group lags here, and the disk belongs to the whole machine.
    unexpected = lambda: alerts(scene) - {"KaldaGroupStalled", "KaldaDiskFullWithinADay", "KaldaDiskAlmostFull"}
    await_value(lambda: not unexpected(), lambda: f"in a healthy cluster there is {unexpected()}")


def alerts(scene):
    """The alerts whose condition holds. Most of them wait some minutes before they are sent."""
    return {labels["alertname"] for labels, _ in scene.prometheus.query("ALERTS")}


def dead_node(scene):
    expect("KaldaBrokersFenced" not in alerts(scene), "the alert comes before the fault")
    scene.nodes[2].process.kill()
    expected = {"KaldaBrokersFenced", "KaldaPartitionsUnderReplicated"}
    await_value(lambda: expected <= alerts(scene), lambda: f"there is only {alerts(scene)}")


def dashboard(scene, path, _):
    found = [query for query in queries(path) if not OF_KUBERNETES.search(query)]
    expect(found, "the file has no queries")
    scene.prometheus.await_numbers(found)


def metrics(scene, name, _):
    def query(metric, *labels):
        selected = ",".join(f'{label}!=""' for label in labels)
        return f"{metric}{{{selected}}}"

    instances = len(scene.prometheus.query('count by (instance) ({__name__=~"kafka_(broker|topic|consumergroup).+"})'))
    expect(instances == 1, f"{instances} instances have a part of the metrics of kafka_exporter")
    scene.prometheus.await_numbers([query(*line.split()) for line in DASHBOARDS[name].strip().splitlines()])


def same_values(scene, name, _):
    def values(job, metric, *labels):
        found = scene.prometheus.query(f'{metric}{{job="{job}"}}')
        # One of these topics grows, and kminion leaves out internal ones.
        return {tuple(series[label] for label in labels): value for series, value in found if not {"clicks", "__consumer_offsets"} & {*series.values()}}

    def different(own, foreign):
        return set(values("kalda", *own.split()).items()) ^ set(values(name, *foreign.split()).items())

    expect(sum(values("kalda", "kafka_consumergroup_lag_sum", "consumergroup").values()) == 380, "Kalda reports another lag")
    for own, foreign in EXPORTERS[name][1].items():
        await_value(lambda: not different(own, foreign), lambda: f"{own}, only at one side: {different(own, foreign)}")


def traced(rig):
    collector = rig.cache.go("collector", None, COLLECTOR)
    python = rig.cache.python([f"confluent-kafka=={checks.CONFLUENT_KAFKA}", *OPENTELEMETRY])
    port, http = free_ports(2)
    home = pathlib.Path(rig.directory) / "traced"
    home.mkdir()
    settings = f"""{{receivers: {{otlp: {{protocols: {{http: {{endpoint: "127.0.0.1:{http}"}}}}}}}},
        exporters: {{debug: {{verbosity: detailed}}}},
        service: {{pipelines: {{traces: {{receivers: [otlp], exporters: [debug]}}}}, telemetry: {{metrics: {{level: none}}}}}}}}"""
    bootstrap, endpoint = f"127.0.0.1:{port}", f"http://127.0.0.1:{http}"
    overrides = [f"listeners=PLAINTEXT://{bootstrap}", f"log.dirs={home}/data", f"traces.endpoint={endpoint}", "traces.sample.ratio=1"]
    command = [rig.broker.binary, "start", *(part for override in overrides for part in ("--override", override))]
    with running([collector, f"--config=yaml:{settings}"], home / "spans"), started(command, home, bootstrap):
        trace, span = rig.call([python, "-B", ROOM / "clients/python" / "traced.py", bootstrap, endpoint]).stdout.split()
        child = re.compile(rf"Trace ID +: {trace}\n +Parent ID +: {span}\n +ID +: \w+\n +Name +: Produce\n")
        await_value(lambda: child.search((home / "spans").read_text()), lambda: f"no span of Kalda in trace {trace}")
