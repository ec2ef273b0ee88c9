"""Share groups (KIP-932) with Apache Kafka's Java client and tools, franz-go and confluent-kafka (librdkafka)."""
from fixtures.cache import ROOM
from fixtures.check import Check, expect, expect_contains, full

from .group_tools import lines, produce
from .java_clients import java
from .kafka_tools import tool_check

CONFLUENT_CHECKS = {
    "shared": "share group: two members, accepted by polling again",
    "explicit": "share group: accept, release and reject",
}


def checks(java_version, franz, confluent):
    what = "share group: two members, every kind of acknowledgement"
    yield Check(f"kafka-clients {java_version}", what, java_client(java_version))
    yield Check(f"franz-go {franz}", what, franz_go(franz))
    for name, what in CONFLUENT_CHECKS.items():
        yield Check(f"confluent-kafka {confluent}", what, librdkafka(confluent, name))
    yield from full([tool_check("kafka-share-groups", java_version, "and kafka-console-share-consumer: the same output as Kalda's", group_tools, {})])


def java_client(version):
    def work(rig):
        jars = rig.cache.client_jars(version)
        classes = rig.cache.compiled("share", version, jars)
        rig.call([*java(jars, classes), "ShareChecks", rig.bootstrap, rig.topic("share")])

    return work


def franz_go(version):
    def work(rig):
        rig.call([rig.cache.go("franz", None, version), rig.bootstrap, rig.topic("share"), "share"])

    return work


def librdkafka(version, name):
    def work(rig):
        python = rig.cache.python([f"confluent-kafka=={version}"])
        rig.call([python, "-B", ROOM / "clients/python/confluent_shares.py", rig.bootstrap, rig.topic("share"), name])

    return work


def group_tools(tools):
    group = topic = tools.rig.topic("share-tools")
    produce(tools, topic, 0, 4)
    start = ["--alter", "--entity-type", "groups", "--entity-name", group, "--add-config", "share.auto.offset.reset=earliest"]
    tools.run("kafka-configs", *start)
    # The records are released, and come again with the next count.
    consumer = ["--topic", topic, "--group", group, "--timeout-ms", "300000", "--formatter-property", "print.delivery=true"]
    # apache/kafka#19447: the number of deliveries was missing.
    first = tools.run("kafka-console-share-consumer", *consumer, "--max-messages", "4", "--release").stdout
    expect(first == delivered(1), f"the consumer printed:\n{first}")
    with tools.running("kafka-console-share-consumer", *consumer) as member:
        again = "".join(member.stdout.readline() for _ in range(4))
        expect(again == delivered(2), f"after a release the consumer printed:\n{again}")
        expect_contains(described(tools, group, "--members", "--verbose"), f"{topic}:0")
        expect_contains(described(tools, group, "--state", "--verbose"), "Stable")
    expect_contains(described(tools, group, "--offsets", "--verbose"), "LEADER-EPOCH", "LAG")
    expect(group in tools.run("kafka-share-groups", "--list").stdout.splitlines(), "the group is not listed")
    reset = tools.run("kafka-share-groups", "--reset-offsets", "--group", group, "--topic", topic, "--to-earliest", "--execute").stdout
    expect_contains(reset, "NEW-OFFSET", group)
    deleted = tools.run("kafka-share-groups", "--delete", "--group", group).stdout
    expect_contains(deleted, f"Deletion of requested share groups ('{group}') was successful.")


def delivered(count):
    return "".join(f"Delivery:{count}\t{line}\n" for line in lines(0, 4).splitlines())


def described(tools, group, *view):
    """What Kafka's tool prints. Kalda's must print the same."""
    arguments = ["--describe", "--group", group, *view]
    theirs = tools.run("kafka-share-groups", *arguments).stdout
    if tools.rig.broker.binary:
        ours = tools.rig.call([tools.rig.broker.binary, "share-groups", "--bootstrap-server", tools.rig.bootstrap, *arguments]).stdout
        expect(ours.split() == theirs.split(), f"{' '.join(view)}:\n{ours}\nKafka prints:\n{theirs}")
    return theirs
