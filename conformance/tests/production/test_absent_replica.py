"""A replica that is behind by more than `delete.retention.ms` still learns of deleted keys and aborted transactions."""
import shutil
import signal

import pytest
from confluent_kafka import Producer

from fixtures.processes import call, until
from fixtures.production.application import Application
from fixtures.production.cluster import Production
from fixtures.production.comparison import State, expect_same
from fixtures.production.volumes import mount, take_snapshot

TOPIC = "ledger"
SETTINGS = ["cleanup.policy=compact", "internal.segment.bytes=20000", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"]
# The records of a transaction go first. The next compaction gives the marker a horizon, and the third removes it.
COMPACTIONS = 6


@pytest.mark.parametrize("cause", ["stop", "snapshot", pytest.param("one-directory", marks=pytest.mark.full)])
def test_replica_learns_all_outcomes(cause: str, production: Production, application: Application, before: State) -> None:
    leader, follower, absent = production.brokers
    production.kalda(f"topics --create --topic {TOPIC} --replica-assignment 1:2:3 --config " + " --config ".join(SETTINGS))
    plain = Producer(production.client("admin"))
    writer = Producer({**production.client("admin"), "transactional.id": TOPIC, "transaction.timeout.ms": 600_000})

    def write(producer: Producer, key: str, value: str | None) -> None:
        producer.produce(TOPIC, value, key)
        assert not producer.flush(120)

    def compactions() -> int:
        write(plain, "filler", "0".rjust(15_000))
        return leader.output().count(f"compacted {TOPIC}-0")

    def stored() -> list[str]:
        login = [f"-X{key}={value}" for key, value in production.client("admin").items()]
        lines = call("kcat", *login, "-C", "-e", "-q", "-t", TOPIC, "-K=").splitlines()
        return [it for it in lines if not it.startswith("filler")]

    def is_tombstone_gone() -> bool:
        compactions()
        return "deleted=" not in stored()

    write(plain, "kept", "1")
    write(plain, "deleted", "2")
    writer.init_transactions(120)
    writer.begin_transaction()
    production.await_health()
    write(writer, "kept", "3")
    how = signal.SIGTERM if cause == "one-directory" else signal.SIGKILL
    absent.stop(how)
    if cause != "stop":
        take_snapshot(absent)
        absent.start()
        production.await_health()

    writer.abort_transaction(120)
    write(plain, "deleted", None)
    writer.begin_transaction()
    write(writer, "later", "4")
    writer.commit_transaction(120)
    enough = compactions() + COMPACTIONS
    until("the leader has compacted several times", lambda: compactions() >= enough)
    if cause != "stop":
        absent.stop(how)
        # The acknowledgement needs an ISR without it.
        compactions()
    if cause == "snapshot":
        mount(absent)
    elif cause == "one-directory":
        [log] = [it for volume in absent.volumes for it in volume.glob(f"{TOPIC}-0")]
        shutil.rmtree(log)
        (log.parent.with_suffix(".kept") / log.name).rename(log)

    absent.start()
    production.await_health()
    for node in (leader, follower):
        node.stop()
    until("broker 3 leads", lambda: "Leader: 3" in production.attempt(f"topics --describe --topic {TOPIC}").stdout)
    for node in (leader, follower):
        node.start()
    production.await_health()
    until("the tombstone has gone", is_tombstone_gone)
    assert stored() == ["kept=1", "later=4"]
    assert "Leader: 3" in production.attempt(f"topics --describe --topic {TOPIC}").stdout
    application.advance()
    expect_same(production, application, before)
