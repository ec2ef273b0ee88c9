"""Clients without record batches: they produce and fetch message sets. Apache Kafka 4 refuses them."""
from fixtures.cache import ROOM
from fixtures.check import Check

from .java_clients import java

REFUSED = ((4,), "no longer serves the versions that this client sends")


def checks(java_versions, kafka_node, no_kafka, pykafka):
    for version in java_versions:
        yield Check(f"kafka-clients {version}", "producer with every codec, group", java_client(version), REFUSED)
    for package, version, script in (("kafka-node", kafka_node, "kafka_node.js"), ("no-kafka", no_kafka, "no_kafka.js")):
        yield Check(f"{package} {version}", "producer, group", node_client(package, version, script), REFUSED)
    yield Check(f"pykafka {pykafka}", "producer, simple and balanced consumer", pykafka_client(pykafka), REFUSED)


def java_client(version):
    def work(rig):
        jars = rig.cache.client_jars(version)
        classes = rig.cache.compiled("old", version, jars)
        rig.call([*java(jars, classes), "OldClient", rig.bootstrap, rig.topic("old"), "none", "gzip", "snappy", "lz4"])

    return work


def node_client(package, version, script):
    def work(rig):
        directory = rig.cache.node([f"{package}@{version}"])
        rig.call(["node", ROOM / "clients/node" / script, rig.bootstrap, rig.topic(package)], cwd=directory)

    return work


def pykafka_client(version):
    def work(rig):
        python = rig.cache.python([f"pykafka=={version}"])
        rig.call([python, "-B", ROOM / "clients/python/pykafka_old.py", rig.bootstrap, rig.topic("pykafka")])

    return work
