"""Checks the share consumer of confluent-kafka against a broker: `confluent_shares.py BOOTSTRAP TOPIC CHECK`.

A check verifies what it reads, and exits with code 1 and one line. The group id is the topic name.
"""
import collections
import sys
import threading
import time

from confluent_groups import PATIENCE, create, expect, fill
from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

PARTITIONS = 3


def start_at_the_first_record(bootstrap, group):
    entry = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ConfigResource.Type.GROUP, group, incremental_configs=[entry])
    # Requests end when their client is collected.
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for future in admin.incremental_alter_configs([resource]).values():
        future.result(PATIENCE)


def consumer(bootstrap, topic, **settings):
    member = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": topic, **settings})
    member.subscribe([topic])
    return member


def records(member, seconds):
    for message in member.poll(seconds):
        expect(message.error() is None, f"a record has the error {message.error()}")
        yield message


def shared(bootstrap, topic):
    """Two members get every record once between them, and accept by polling again."""
    fill(bootstrap, topic, PARTITIONS, 0, 200)
    seen, end = collections.Counter(), time.monotonic() + PATIENCE

    def read():
        with consumer(bootstrap, topic) as member:
            while len(seen) < PARTITIONS * 200 and time.monotonic() < end:
                seen.update(message.value() for message in records(member, 0.2))
            member.commit_sync()

    members = [threading.Thread(target=read) for _ in range(2)]
    for member in members:
        member.start()
    for member in members:
        member.join()
    expect(len(seen) == PARTITIONS * 200, f"{len(seen)} of {PARTITIONS * 200} records were read")
    expect(set(seen.values()) == {1}, f"{sum(count > 1 for count in seen.values())} records were read twice")


def explicit(bootstrap, topic):
    """A released record comes again, accepted and rejected ones do not."""
    fill(bootstrap, topic, 1, 0, 4)
    deliveries, end = collections.Counter(), time.monotonic() + PATIENCE
    with consumer(bootstrap, topic, **{"share.acknowledgement.mode": "explicit"}) as member:
        while sum(deliveries.values()) < 6 and time.monotonic() < end:
            for message in records(member, 0.2):
                value = message.value().decode()
                deliveries[value] += 1
                count = message.delivery_count()
                expect(count == deliveries[value], f"delivery {deliveries[value]} of {value} has the count {count}")
                kinds = {"p0 m0": AcknowledgeType.RELEASE if deliveries[value] < 3 else AcknowledgeType.ACCEPT, "p0 m1": AcknowledgeType.REJECT}
                member.acknowledge(message, kinds.get(value, AcknowledgeType.ACCEPT))
            problems = [error for error in member.commit_sync().values() if error]
            expect(not problems, f"acknowledgements failed: {problems}")
        # Whatever comes now was accepted or rejected before.
        deliveries.update(message.value().decode() for message in records(member, 1.0))
    expect(deliveries == {"p0 m0": 3, "p0 m1": 1, "p0 m2": 1, "p0 m3": 1}, f"deliveries: {dict(deliveries)}")


if __name__ == "__main__":
    _, bootstrap, topic, check = sys.argv
    create(bootstrap, topic, PARTITIONS)
    start_at_the_first_record(bootstrap, topic)
    {"shared": shared, "explicit": explicit}[check](bootstrap, topic)
