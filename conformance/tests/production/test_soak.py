"""A year of operation in under an hour. Whatever expires does so many times, and nothing may keep growing."""
import dataclasses
import os
import pathlib
import re
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from fixtures.processes import call
from fixtures.production.application import CONSUMED, Application
from fixtures.production.cluster import Production, Site
from fixtures.production.node import Node

DAY_SECONDS = 10
DAY_MS, WEEK_MS = 1000 * DAY_SECONDS, 7000 * DAY_SECONDS
# Each certificate is replaced after a third of this time.
CERTIFICATE_DAYS = 21
# The defaults of these settings, with shorter days.
SETTINGS = [
    f"log.retention.ms={WEEK_MS}",
    f"log.roll.ms={WEEK_MS}",
    f"log.cleaner.delete.retention.ms={DAY_MS}",
    f"producer.id.expiration.ms={DAY_MS}",
    f"transactional.id.expiration.ms={WEEK_MS}",
    "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
    f"offsets.retention.minutes={WEEK_MS // 60_000}",
    "offsets.retention.check.interval.ms=1000",
    f"store.delete.delay.ms={DAY_MS}",
    f"backup.interval.ms={DAY_MS}",
    "backup.keep=7",
]
# The most that a node uses in the last third may exceed that of the second third by this factor.
GROWTH_MAX = 1.2


@dataclasses.dataclass(frozen=True)
class Usage:
    memory_kib: int
    descriptors: int
    files: int


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.minutes(50)
def test_a_year(minutes: float, site: Site) -> None:
    production = Production(site, "production", [*SETTINGS, f"backup.url={site.url('backups')}"])
    application = Application(production)
    production.kalda("topic alter orders --unset retention.ms")
    production.kalda("topic create payments")
    usages: dict[int, list[Usage]] = {id: [] for id in production.nodes}
    begun = time.monotonic()
    for day in range(int(minutes * 60 / DAY_SECONDS)):
        if day % (CERTIFICATE_DAYS // 3) == 0:
            renew_certificate(production)
        run_job(production, day)
        application.advance(1)
        for id, node in production.nodes.items():
            usages[id].append(usage_of(node))
        time.sleep(max(begun + (day + 1) * DAY_SECONDS - time.monotonic(), 0))
    # The running group must have read every acknowledged record.
    application.pause()
    production.await_health()
    production.kalda("backup status")
    call(site.binary, "backup", "verify", "--from", site.url("backups"))
    expect_expired(production)
    for id, node in production.nodes.items():
        assert not node.endings and "is fenced" not in node.output(), f"see the log of node {id}"
        expect_steady(id, usages[id])
        # Their growth is too slow for the factor.
        assert {int(it.stem) for it in node.home.glob("disk/*/__remote_log_metadata-*/*.log")} <= {0}


def renew_certificate(cluster: Production) -> None:
    """The shortest certificate is valid for a real day, so the tool runs almost a day in the past."""
    earlier = f"-{86400 - CERTIFICATE_DAYS * DAY_SECONDS}"
    (cluster.keys / "127.0.0.1.pem").unlink()
    secure = [cluster.site.binary, "secure", "--dir", str(cluster.keys), "--hosts", "127.0.0.1", "--days", "1"]
    call(cluster.site.cache.program("faketime"), "-f", earlier, *secure)


def run_job(cluster: Production, day: int) -> None:
    """A daily job leaves a transactional id, a producer id, a group and an open transaction behind, and replaces its topic."""
    login, name = cluster.client("application"), f"job-{day}"
    producer = Producer({**login, "transactional.id": name, "transaction.timeout.ms": 2 * DAY_MS})
    producer.init_transactions(60)
    for end in (producer.commit_transaction, producer.flush):
        producer.begin_transaction()
        producer.produce("payments", str(day))
        end(60)
    consumer = Consumer({**login, "group.id": name})
    consumer.commit(offsets=[TopicPartition("payments", 0, day)], asynchronous=False)
    consumer.close()
    cluster.kalda(f"topic create {name}")
    cluster.kalda(f"topics --delete --if-exists --topic job-{day - 1}")


def usage_of(node: Node) -> Usage:
    process = pathlib.Path("/proc", str(node.process.pid))
    (memory,) = re.findall(r"RssAnon:\s+(\d+)", (process / "status").read_text())
    files = sum(len(names) for volume in node.volumes for _, _, names in os.walk(volume))
    return Usage(int(memory), len(os.listdir(process / "fd")), files)


def expect_expired(cluster: Production) -> None:
    """The run was long enough to prove something."""
    for listing in ["consumer-groups --list", "transactions list"]:
        assert "job-0" not in cluster.kalda(listing).split()
    for topic in [*CONSUMED, "payments"]:
        assert ":0\n" not in cluster.kalda(f"get-offsets --topic {topic} --time earliest"), f"{topic} has its first record"


def expect_steady(id: int, usages: list[Usage]) -> None:
    third = len(usages) // 3
    for field in dataclasses.fields(Usage):
        second, last = (max(getattr(it, field.name) for it in part) for part in (usages[third:-third], usages[-third:]))
        print(f"node {id}, {field.name}: {second}, then {last}")
        assert last <= GROWTH_MAX * second, f"{field.name} keeps growing on node {id}"
