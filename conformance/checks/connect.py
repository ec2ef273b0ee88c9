"""Kafka Connect: a connector with exactly-once whose worker is killed, and MirrorMaker."""
import json
import pathlib
import tempfile
import time
import urllib.error
import urllib.request

from fixtures.broker import free_ports
from fixtures.check import CLIENT_SECONDS_MAX, Check, Rig, expect, expect_contains

from .java_clients import java
from .kafka_tools import Tools

ARTIFACTS = ["connect-runtime", "connect-mirror", "connect-file", "connect-json"]
WORKER = """
bootstrap.servers={bootstrap}
group.id={topic}
config.storage.topic={topic}-configs
offset.storage.topic={topic}-offsets
status.storage.topic={topic}-status
config.storage.replication.factor={replicas}
offset.storage.replication.factor={replicas}
status.storage.replication.factor={replicas}
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
exactly.once.source.support=enabled
offset.flush.interval.ms=500
scheduled.rebalance.max.delay.ms=0
listeners=http://127.0.0.1:{port}
"""
MIRROR = """
clusters=here,there
here.bootstrap.servers={here}
there.bootstrap.servers={there}
here->there.enabled=true
here->there.topics={topic}
here->there.groups={topic}
there->here.enabled=false
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
emit.checkpoints.interval.seconds=1
refresh.groups.interval.seconds=1
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=1
"""


def checks(version, tools):
    yield Check(f"kafka-connect {version}", "a file through a topic, exactly once, the worker killed", copied(version))
    yield Check(f"kafka-connect {version}", "MirrorMaker: records, settings, offsets of a group", mirrored(version, tools), needs_restart=True)


def running(rig, version, program, properties):
    jars = rig.cache.jars(f"kafka-connect-{version}", [f"org.apache.kafka:{artifact}:{version}" for artifact in ARTIFACTS])
    file = pathlib.Path(tempfile.mkdtemp(dir=rig.directory), "properties")
    file.write_text(properties)
    return rig.running([*java(jars), program, file])


def until(what, holds):
    """Waits until `holds()` returns something true."""
    deadline = time.monotonic() + CLIENT_SECONDS_MAX
    while not (found := holds()):
        expect(time.monotonic() < deadline, f"{what} did not happen within {CLIENT_SECONDS_MAX} s")
        time.sleep(0.2)
    return found


def read_committed(rig: Rig, topic: str) -> list[str]:
    """Reads to the end of each partition, also while a broker is down."""
    kcat = [rig.cache.program("kcat"), "-b", rig.bootstrap, "-C", "-E", "-e", "-q", "-X", "isolation.level=read_committed"]
    return rig.call([*kcat, "-t", topic]).stdout.splitlines()


def copied(version):
    def work(rig):
        topic = rig.topic("connect")
        port = free_ports(1)[0]
        worker = WORKER.format(bootstrap=rig.bootstrap, topic=topic, port=port, replicas=rig.broker.nodes)
        directory = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        source, sink = directory / "source", directory / "sink"
        file = "org.apache.kafka.connect.file.FileStream"
        connectors = {
            "source": {"connector.class": f"{file}SourceConnector", "topic": topic, "file": str(source), "exactly.once.support": "required"},
            "sink": {"connector.class": f"{file}SinkConnector", "topics": topic, "file": str(sink)},
        }
        # Each new coordinator gives the killed worker's consumer a whole session again.
        if rig.broker.is_killed:
            connectors["sink"]["consumer.override.group.instance.id"] = "sink"

        def accepted(name):
            request = urllib.request.Request(f"http://127.0.0.1:{port}/connectors/{name}/config", json.dumps(connectors[name]).encode(), {"Content-Type": "application/json"}, method="PUT")
            try:
                return urllib.request.urlopen(request, timeout=30).status in (200, 201)
            except (urllib.error.URLError, OSError):
                return False

        lines = []
        for _ in range(2):
            lines += [f"line {number}" for number in range(len(lines), len(lines) + 1000)]
            source.write_text("".join(f"{line}\n" for line in lines))
            with running(rig, version, "org.apache.kafka.connect.cli.ConnectDistributed", worker):
                for name in connectors:
                    until(f"creating the connector {name}", lambda: accepted(name))
                until("copying all lines", lambda: sink.exists() and set(lines) <= set(sink.read_text().splitlines()))
                until("committing all lines", lambda: len(read_committed(rig, topic)) >= len(lines))
        read = read_committed(rig, topic)
        expect(read == lines, f"the topic has {len(read)} lines, {len(set(read))} different ones, instead of {len(lines)}")

    return work


def mirrored(version, tools):
    def work(rig):
        topic = rig.topic("mirrored")
        directory = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        with rig.broker.another(directory) as other:
            here, there = Tools(rig, tools), Tools(Rig(rig.cache, other, directory), tools)
            here.run("kafka-topics", "--create", "--topic", topic, "--partitions", "2", "--config", "retention.ms=7200000")
            here.run("kafka-console-producer", "--topic", topic, stdin="".join(f"{number}\n" for number in range(500)))
            here.run("kafka-console-consumer", "--topic", topic, "--group", topic, "--from-beginning", "--max-messages", "500")
            with running(rig, version, "org.apache.kafka.connect.mirror.MirrorMaker", MIRROR.format(here=rig.bootstrap, there=other.bootstrap, topic=topic)):
                copy = f"here.{topic}"
                group = until("copying the offsets", lambda: described(there, topic, copy))
                expect_contains(group, copy)
                read = there.run("kafka-console-consumer", "--topic", copy, "--from-beginning", "--max-messages", "500").stdout.split()
                expect(sorted(map(int, read)) == list(range(500)), f"{copy} has {len(read)} records")
                expect_contains(there.run("kafka-topics", "--describe", "--topic", copy).stdout, "PartitionCount: 2", "retention.ms=7200000")

    return work


def described(tools, group, topic):
    printed = tools.run("kafka-consumer-groups", "--describe", "--group", group, check=False).stdout
    return printed if topic in printed else None
