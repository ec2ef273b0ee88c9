"""Backups, tables and shrinks lose nothing in silence while compaction runs, brokers restart, or rights hide something."""
import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer

from checks.ledger import CHANGELOG, OUTPUT, committed, ledger_in
from fixtures.processes import until
from fixtures.production import users
from fixtures.production.cluster import TOOL_SECONDS_MAX, Production, Site

KEYS = 2000
COMPACTED = "--partitions 1 --config cleanup.policy=compact --config segment.bytes=1048576 --config min.cleanable.dirty.ratio=0"
QUOTA = "configs --alter --entity-type users --entity-name backup"


def write_keys(production: Production, topic: str, rounds: int = 1) -> None:
    producer = Producer({**production.client("admin"), "transactional.id": topic, "batch.size": 50_000})
    producer.init_transactions()
    for _ in range(rounds):
        producer.begin_transaction()
        for key in range(KEYS):
            producer.produce(topic, os.urandom(1000), str(key))
        producer.commit_transaction()


def compactions(production: Production, topic: str) -> list[int]:
    return [broker.output().count(f"compacted {topic}-0 ") for broker in production.brokers]


def await_cleaners(production: Production) -> None:
    """Every broker has looked at every partition. The backups leave this topic out."""
    production.kalda(f"topics --create --if-not-exists --topic witness {COMPACTED}")

    def compact() -> None:
        before = compactions(production, "witness")
        write_keys(production, "witness")
        until("all brokers compact", lambda: all(map(int.__gt__, compactions(production, "witness"), before, strict=True)))

    compact()
    compact()


def has_hold_of_backup(production: Production) -> bool:
    """No request shows the holds."""
    for file in production.brokers[0].home.glob("disk/*/__cluster_metadata-0/*.log"):
        with contextlib.suppress(FileNotFoundError):
            if b'compaction.hold 0 "backup-' in file.read_bytes():
                return True
    return False


@contextlib.contextmanager
def slow_backup(production: Production, url: str) -> Iterator[None]:
    """The backup has chosen its time, and stands still until the end of the block, as if the cluster were large."""
    production.kalda(f"{QUOTA} --add-config consumer_byte_rate=3000")
    login = ["--bootstrap-server", production.bootstrap, "--command-config", str(production.login_file("backup"))]
    with subprocess.Popen([production.site.binary, "backup", "--to", url, "--exclude", "witness", *login]) as backup:
        try:
            until("the backup holds compaction", lambda: has_hold_of_backup(production))
            await_cleaners(production)
            assert backup.poll() is None
            backup.send_signal(signal.SIGSTOP)
            production.kalda(f"{QUOTA} --delete-config consumer_byte_rate")
            yield
            backup.send_signal(signal.SIGCONT)
            assert backup.wait(TOOL_SECONDS_MAX) == 0
        finally:
            backup.kill()


@pytest.mark.full
def test_backup_has_all_keys_that_transactions_replace_meanwhile(production: Production) -> None:
    url = production.site.url("backups")
    production.kalda(f"topic create state {COMPACTED}")
    write_keys(production, "state")
    await_cleaners(production)
    with slow_backup(production, url):
        before = compactions(production, "state")
        production.brokers[0].process.kill()
        write_keys(production, "state", 2)
        await_cleaners(production)
        during = compactions(production, "state")
    production.kalda(f"restore --from {url} --topic state --rename state=copy", "restore")
    assert len({it.key() for it in committed(production.client("admin"), "copy")}) == KEYS
    assert during == before, "a replica has not waited"
    until("compaction goes on", lambda: all(map(int.__gt__, compactions(production, "state"), before, strict=True)))


@pytest.mark.full
@pytest.mark.parametrize("settings", [[], ["log.cleaner.hold.max.ms=0"]], ids=["held", "overtaken"])
def test_streams_has_its_exact_state_after_a_restore(site: Site, settings: list[str]) -> None:
    source, url = Production(site, "source", settings), site.url("backups")
    ledger = ledger_in(source)
    ledger.create()
    # A backup reads it beside the other topics, which keeps the backup at its quota.
    source.kalda(f"topic create bulk {COMPACTED}")
    write_keys(source, "bulk")
    with ledger.running(), ledger.fed():
        ledger.await_compaction()
        with slow_backup(source, url):
            counted = len(committed(ledger.client, OUTPUT))
            until("all counts are replaced", lambda: len(committed(ledger.client, OUTPUT)) > counted + 600)
            await_cleaners(source)
    assert all(compactions(source, CHANGELOG))
    source.stop()
    target = Production(site, "target")
    target.kalda(f"restore --from {url}", "restore")
    ledger_in(target).expect_exact()


@pytest.mark.full
def test_erasure_does_not_wait_for_a_table_and_a_copy_gets_no_table(production: Production) -> None:
    production.kalda(f"topic create orders {COMPACTED} --config iceberg.mode=bytes --config iceberg.commit.ms=3600000")
    until("the table has begun", lambda: "has all records" in production.attempt("jobs").stdout)
    await_cleaners(production)
    write_keys(production, "orders", 2)
    await_cleaners(production)
    assert not any(compactions(production, "orders"))
    production.kalda("topic erase orders --key 3", "privacy")
    assert len(committed(production.client("admin"), "orders")) == 2 * (KEYS - 1)
    production.kalda("topic alter orders --config iceberg.commit.ms=1000")
    until("compaction follows the table", lambda: all(compactions(production, "orders")), 60)
    production.kalda("topic copy orders --to-topic scratch")
    assert "iceberg" not in production.kalda("topics --describe --topic scratch")


@pytest.mark.full
def test_health_names_the_broker_whose_new_disks_stop_the_backups(production: Production) -> None:
    production.kalda(f"backup --to {production.site.url('backups')} --schedule 1h")
    broker = production.brokers[0]
    broker.stop()
    for volume in broker.volumes:
        shutil.rmtree(volume)
    broker.start()
    reason = "degraded: the scheduled backups or the mirror cannot run: node 1 may not use"
    until("the health tells", lambda: reason in production.attempt("cluster health").stdout, 60)
    line = next(it for it in production.attempt("cluster health").stdout.split() if it.startswith("allowed.locations="))
    with (broker.home / "server.properties").open("a") as file:
        print(line, file=file)
    broker.stop()
    broker.start()
    production.await_health()
    production.kalda("backup status")


@pytest.mark.full
def test_rights_hide_no_group_from_a_shrink_and_no_transaction_from_a_backup(production: Production) -> None:
    production.grant({"store": [it for it in users.OPERATORS["shrink"] if it.resource != users.GROUP]})
    production.kalda("topic create orders --partitions 2")
    write_keys(production, "orders")
    production.kalda("consumer-groups --reset-offsets --group hidden --topic orders --to-offset 1 --execute")
    refused = production.attempt("topic shrink orders --partitions 1", "store")
    assert refused.returncode == 1 and "group hidden" in refused.stderr
    assert "orders" in production.kalda("transactions list", "store")
