"""Tables of change events equal their source through every trouble of the production shape."""
import json
import random
import re
import shutil
import signal
import time

import pytest
from confluent_kafka import Producer

from checks import tables
from fixtures.cache import ROOM
from fixtures.object_stores import BUCKET
from fixtures.processes import call, until
from fixtures.production.cluster import Production, Site
from fixtures.production.node import Node

COMPACTED = "-c cleanup.policy=compact -c segment.ms=1000 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=1000"
TABLE = "-c iceberg.mode=schema -c iceberg.envelope=debezium -c iceberg.commit.ms=1000 -c iceberg.snapshot.retention.ms=30000"
DAY_MS = 86_400_000


class Source:
    """Writes events like Debezium's, without schema ids, in transactions to the topics `state` and `history`."""

    def __init__(self, production: Production) -> None:
        self.production, self.chance = production, random.Random(1)
        self.events: list[tuple[int, int | None]] = []

    def change(self) -> None:
        """Commits some changes and aborts others. `history` also gets events that are too old for its table."""
        producer = Producer({**self.production.client("admin"), "transactional.id": "source", "socket.timeout.ms": 5000})
        producer.init_transactions(120)
        for is_committed in (True, False, True):
            producer.begin_transaction()
            for id in self.chance.sample(range(100), 20):
                cents = self.chance.randrange(1, 10**6) if self.chance.randrange(4) else None
                change = {"op": "u", "after": {"id": id, "cents": cents}} if cents else {"op": "d", "after": None}
                for topic in ("state", "history"):
                    producer.produce(topic, json.dumps(change), str(id))
                producer.produce("history", json.dumps(change), "old", timestamp=int(time.time() * 1000) - 2 * DAY_MS)
                if not cents:
                    producer.produce("state", None, str(id))
                if is_committed:
                    self.events.append((id, cents))
            producer.flush(120)
            (producer.commit_transaction if is_committed else producer.abort_transaction)(120)

    def current(self) -> list[tuple[int, int | None]]:
        return [(id, cents) for id, cents in dict(self.events).items() if cents]

    def await_table(self, name: str, events: list[tuple[int, int | None]]) -> None:
        site, wanted = self.production.site, sorted(f"{id} {cents}" for id, cents in events)
        reader = [site.cache.python(tables.PACKAGES), ROOM / "clients/python/tables/column.py"]

        def is_equal() -> bool:
            jobs = self.production.attempt("jobs").stdout
            if not re.search(f"kalda.{name}.*has (applied )?all records", jobs):
                return False
            return sorted(call(*reader, f"s3://{BUCKET}/tables/kalda/{name}", site.s3_endpoint, "cents").splitlines()) == wanted

        until(f"{name} has the rows", is_equal)


def writer(production: Production) -> Node:
    return production.nodes[production.admin().list_topics(timeout=60).topics["state"].partitions[0].leader]


@pytest.mark.full
def test_tables_of_change_events(site: Site) -> None:
    settings = [f"iceberg.store.url={site.url('tables')}", "schema.registry.listener=127.0.0.1:0"]
    production = Production(site, "production", settings)
    production.kalda(f"topic create state --partitions 2 {COMPACTED}")
    production.kalda("topic create history --partitions 2")
    source = Source(production)
    source.change()
    for topic, own in [("state", "rows=latest"), ("history", f"retention.ms={DAY_MS}")]:
        production.kalda(f"schema infer {topic} --register")
        production.kalda(f"topic alter {topic} {TABLE} -c iceberg.{own} --yes")
    source.change()

    frozen = writer(production)
    frozen.process.send_signal(signal.SIGSTOP)
    source.change()
    frozen.process.send_signal(signal.SIGCONT)
    production.await_health()
    production.kalda("topics --alter --topic state --partitions 5")
    source.change()
    source.await_table("state", source.current())

    emptied = writer(production)
    emptied.stop()
    for volume in emptied.volumes:
        shutil.rmtree(volume)
    emptied.start()
    source.change()
    production.await_health()

    erased = source.current()[0][0]
    production.attempt(f"topic erase state --key {erased} --timeout 1")
    writer(production).process.kill()
    for topic in ("state", "history"):
        production.kalda(f"topic erase {topic} --key {erased}")
    source.events = [it for it in source.events if it[0] != erased]
    source.change()
    source.await_table("state", source.current())
    source.await_table("history", source.events)

    assert "table" in production.attempt("topic shrink history --partitions 1").stderr
    production.kalda("topic alter history -c iceberg.mode=off")
    production.kalda("topic shrink history --partitions 1")
    production.kalda(f"topic alter history {TABLE}")
    until("the table refuses the new offsets", lambda: "an earlier topic" in production.attempt("jobs").stdout)
