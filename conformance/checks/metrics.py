"""Reads /metrics with the parser of another project, and lets clients send their own metrics (KIP-714)."""
import contextlib
import json
import subprocess
import tempfile
import time

from fixtures.broker import free_ports, started
from fixtures.cache import ROOM
from fixtures.check import CLIENT_SECONDS_MAX, Check, expect

from .java_clients import java
from .kafka_tools import Tools

# How often clients send their metrics.
PUSH_MS = 500


def checks(tools, parser, java_client, librdkafka):
    yield Check(f"prometheus_client {parser}", "/metrics in both formats: traffic, and the lag of a group", page(tools, parser), needs_binary=True)
    what = "sends its metrics to the broker, as kafka-client-metrics selects"
    sent = ("kafka_client_producer_record_send_total", lambda total: total == 10)
    yield Check(f"kafka-clients {java_client}", what, pushed(tools, parser, java_producer(java_client), *sent), needs_binary=True)
    latency = ("kafka_client_producer_request_latency_avg", lambda ms: ms >= 0)
    yield Check(f"confluent-kafka {librdkafka}", what, pushed(tools, parser, librdkafka_producer(librdkafka), *latency), needs_binary=True)


class Node:
    """A node of Kalda with its own port for metrics."""

    def __init__(self, rig, bootstrap, url, parser):
        self.rig, self.bootstrap, self.url = rig, bootstrap, url
        self.cache, self.call = rig.cache, rig.call
        self.python = rig.cache.python([f"prometheus-client=={parser}"])

    def values(self, name, **labels):
        """The values of the series with this name and these labels."""
        samples = json.loads(self.call([self.python, "-B", ROOM / "clients/python" / "metrics.py", self.url]).stdout)
        return [value for found, having, value in samples if found == name and labels.items() <= having.items()]

    def expect(self, value, name, **labels):
        found = self.values(name, **labels)
        expect(found == [value], f"{name}{labels} is {found}, not {value}")


@contextlib.contextmanager
def node(rig, parser):
    port, metrics = free_ports(2)
    with tempfile.TemporaryDirectory(dir=rig.directory) as directory:
        settings = {
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "log.dirs": f"{directory}/data",
            "metrics.listener": f"127.0.0.1:{metrics}",
            "group.initial.rebalance.delay.ms": "0",
        }
        overrides = [part for name, value in settings.items() for part in ("--override", f"{name}={value}")]
        with started([rig.broker.binary, "start", *overrides], directory, f"127.0.0.1:{port}"):
            yield Node(rig, f"127.0.0.1:{port}", f"http://127.0.0.1:{metrics}/metrics", parser)


def page(tools, parser):
    def work(rig):
        with node(rig, parser) as it:
            kafka = Tools(it, tools)
            group = 'a "quoted" \\ group'
            kafka.run("kafka-console-producer", "--topic", "t", stdin="one\ntwo\nthree\n")
            kafka.run("kafka-console-consumer", "--topic", "t", "--group", group, "--from-beginning", "--max-messages", "1")
            partition = {"topic": "t", "partition": "0"}
            it.expect(3, "kalda_topic_records_in_total", topic="t")
            it.expect(3, "kafka_server_brokertopicmetrics_messagesin_total", topic="t")
            it.expect(3, "kafka_topic_partition_current_offset", **partition)
            it.expect(2, "kafka_consumergroup_lag", consumergroup=group, **partition)
            seconds = it.values("kalda_consumergroup_lag_seconds", consumergroup=group, **partition)
            expect(len(seconds) == 1 and 0 < seconds[0] < 100, f"the lag in seconds is {seconds}")

    return work


def pushed(tools, parser, producer, name, is_valid):
    """Waits until the metric `name` of a producer, which has sent ten records, is valid."""
    def work(rig):
        with node(rig, parser) as it:
            kafka = Tools(it, tools)
            kafka.run("kafka-client-metrics", "--alter", "--name", "wanted", "--metrics", "org.apache.kafka.producer.", "--interval", PUSH_MS)
            pipe = subprocess.PIPE
            with subprocess.Popen(producer(it), stdin=pipe, stdout=pipe, stderr=pipe, text=True) as client:
                try:
                    expect(client.stdout.readline() == "sent\n", "the producer has sent nothing")
                    deadline = time.monotonic() + CLIENT_SECONDS_MAX
                    while not any(map(is_valid, found := it.values(name, client_id="measured"))):
                        expect(time.monotonic() < deadline, f"{name} is {found}")
                        time.sleep(PUSH_MS / 1000)
                finally:
                    client.communicate()

    return work


def java_producer(version):
    return lambda it: [*java(it.cache.client_jars(version), it.cache.java_checks(version)), "Check", it.bootstrap, "t", "metrics"]


def librdkafka_producer(version):
    return lambda it: [it.cache.python([f"confluent-kafka=={version}"]), "-B", ROOM / "clients/python" / "confluent.py", it.bootstrap, "t", "metrics"]
