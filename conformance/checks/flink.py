"""Apache Flink: a job that copies a topic exactly once. It fails, and then its process is killed."""
import pathlib
import tempfile

from fixtures.check import Check, expect

from .connect import read_committed, until
from .java_clients import java
from .kafka_tools import Tools

# The connector's version ends with the release of Flink that it is built for.
FLINK = "2.2.1"
# The parts of Flink that run a job inside of a process.
PARTS = ["flink-connector-base", "flink-streaming-java", "flink-clients"]
# Flink serializes Java's own classes.
OPENED = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "util", "time")]


def checks(connector, tools):
    for naming in ("POOLING", "INCREMENTING"):
        yield Check(f"flink-connector-kafka {connector}", f"a topic copied exactly once, {naming} transactional ids, the job killed", copied(connector, naming, tools))


def copied(connector, naming, tools):
    def work(rig):
        artifacts = [f"org.apache.flink:{part}:{FLINK}" for part in PARTS]
        jars = rig.cache.jars(f"flink-{connector}", [f"org.apache.flink:flink-connector-kafka:{connector}", *artifacts])
        first, *more = java(jars, rig.cache.compiled("flink", connector, jars))
        topic = rig.topic("flink")
        kafka = Tools(rig, tools)
        for name in (topic, f"{topic}-out"):
            kafka.run("kafka-topics", "--create", "--topic", name, "--partitions", "3")
        checkpoints = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        latest = []
        for lines in (range(1000), range(1000, 2000)):
            kafka.run("kafka-console-producer", "--topic", topic, stdin="".join(f"{line}\n" for line in lines))
            with rig.running([first, *OPENED, *more, "Copy", rig.bootstrap, topic, naming, checkpoints, *latest]):
                until("copying all records", lambda: len(read_committed(rig, f"{topic}-out")) >= lines.stop)
            latest = [max(checkpoints.rglob("_metadata"), key=lambda file: file.stat().st_mtime).parent]
        values = read_committed(rig, f"{topic}-out")
        expect(sorted(map(int, values)) == list(range(2000)), f"the copy has {len(values)} records, {len(set(values))} different ones, instead of 2000")

    return work
