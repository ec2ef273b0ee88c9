"""A replica that is far behind catches up in a fetcher of its own, while producers go on writing."""
import re

import pytest
from confluent_kafka import Producer

from fixtures.processes import until
from fixtures.production.application import Application
from fixtures.production.cluster import Production
from fixtures.production.comparison import State, expect_same, read

TOPIC, PARTITIONS, VALUE_BYTES = "backlog", 16, 10_000
# The backlog of each partition needs several fetches.
BACKLOG_RECORDS, STEP_RECORDS = 400 * PARTITIONS, 10 * PARTITIONS
ASSIGNMENT = ",".join(["1:2:3"] * PARTITIONS)
THROTTLE = "follower.replication.throttled.rate"


class Writer:
    """Writes consecutive numbers to the partitions in turn, in large batches."""

    def __init__(self, cluster: Production) -> None:
        self.producer = Producer({**cluster.client("application"), "enable.idempotence": True})
        self.count = 0

    def write(self, records: int) -> None:
        for number in range(self.count, self.count + records):
            self.producer.produce(TOPIC, str(number).rjust(VALUE_BYTES), partition=number % PARTITIONS)
        assert not self.producer.flush(120), "records are neither acknowledged nor refused"
        self.count += records


def await_leader(cluster: Production, id: int) -> None:
    describe = f"topics --describe --topic {TOPIC}"
    until(f"broker {id} leads", lambda: cluster.attempt(describe).stdout.count(f"Leader: {id}") == PARTITIONS)


def changes_to(lane: str, output: str) -> int:
    return sum(output.count(f"{TOPIC}-{index} changes to the lane {lane}") for index in range(PARTITIONS))


@pytest.mark.full
@pytest.mark.usefixtures("application")
def test_empty_replica_is_paced_only_while_out_of_sync(production: Production, monkeypatch: pytest.MonkeyPatch) -> None:
    *_, behind = production.brokers

    def await_isr(size: int) -> None:
        def sizes() -> list[int]:
            described = production.attempt(f"topics --describe --topic {TOPIC}").stdout
            return [len(isr.split(",")) for isr in re.findall(r"Isr: (\S+)", described)]

        until(f"each ISR has {size} replicas", lambda: sizes() == [size] * PARTITIONS)

    production.kalda(f"topics --create --topic {TOPIC} --replica-assignment {ASSIGNMENT}")
    behind.stop()
    await_isr(2)
    # No response is large enough to show that a replica is far behind.
    Writer(production).write(PARTITIONS)
    monkeypatch.setenv("KALDA_LOG", "debug")
    behind.start()
    await_isr(3)
    assert changes_to("CatchUp", behind.output()) >= PARTITIONS
    assert changes_to("InSync", behind.output()) > 0

    production.kalda(f"topics --alter --topic {TOPIC} --partitions {PARTITIONS + 1} --replica-assignment {ASSIGNMENT},1:2:3")
    producer = Writer(production).producer
    # Each client asks any broker, and some brokers learn of the new partition later than others.
    until("the producer knows the partition", lambda: PARTITIONS in producer.list_topics(TOPIC, 60).topics[TOPIC].partitions)
    errors: list[object] = []
    producer.produce(TOPIC, "0", partition=PARTITIONS, on_delivery=lambda error, _: errors.append(error))
    assert not producer.flush(120) and errors == [None]
    until("a consumer reads the record", lambda: len(read(production, [TOPIC])[TOPIC]) == PARTITIONS + 1)
    assert f"{TOPIC}-{PARTITIONS} changes to the lane" not in behind.output()


@pytest.mark.full
@pytest.mark.parametrize("kept_records", [0, STEP_RECORDS])
def test_replica_catches_up_through_death_of_leader(
    kept_records: int, production: Production, application: Application, before: State, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, successor, behind = production.brokers
    throttled = "--config follower.replication.throttled.replicas=*"
    production.kalda(f"topics --create --topic {TOPIC} --replica-assignment {ASSIGNMENT} {throttled}")
    # The copy must not end before the leader dies.
    production.kalda(f"configs --broker-defaults --alter --add-config {THROTTLE}=500000")
    writer = Writer(production)
    writer.write(kept_records)
    behind.stop()
    writer.write(BACKLOG_RECORDS)
    monkeypatch.setenv("KALDA_LOG", "debug")
    behind.start()

    until("a replica is far behind", lambda: changes_to("CatchUp", behind.output()) > 0)
    writer.write(STEP_RECORDS)
    leader.stop()
    assert changes_to("InSync", behind.output()) < changes_to("CatchUp", behind.output())
    await_leader(production, 2)
    production.kalda(f"configs --broker-defaults --alter --delete-config {THROTTLE}")
    # With two replicas left, each acknowledgement needs the one that was behind.
    writer.write(STEP_RECORDS)

    # The consumer reads what the replica has copied.
    successor.stop()
    await_leader(production, 3)
    leader.start()
    successor.start()
    # The new leader may not know the last high watermark, and raises it only with enough replicas.
    production.await_health()
    stored = sorted((it.partition, it.offset, it.number) for it in read(production, [TOPIC])[TOPIC])
    assert stored == sorted((it % PARTITIONS, it // PARTITIONS, it) for it in range(writer.count))
    await_leader(production, 3)
    application.advance()
    expect_same(production, application, before)
