"""After each change of PostgreSQL's tables, the Iceberg table is equal, has paused, or the comparison names the difference."""

import dataclasses
import json
import random
import re
from typing import Any

from fixtures import cluster
from fixtures.check import expect
from fixtures.databases import Database, postgresql

from .backups import Scene, call, servers, until
from .table_databases import MANUAL, compare, connect
from .table_sources import expect_rows
from .tables import Lake

ROWS = 40
FULL = "ALTER TABLE {0} REPLICA IDENTITY FULL;"
FLATTENING = """
transforms=flat
transforms.flat.type=io.debezium.transforms.ExtractNewRecordState
transforms.flat.delete.tombstone.handling.mode=rewrite
transforms.flat.predicate=flat
predicates=flat
predicates.flat.type=org.apache.kafka.connect.transforms.predicates.TopicNameMatches
predicates.flat.pattern=.*flattened
"""


@dataclasses.dataclass(frozen=True)
class Case:
    """A table whose `{0}` is its name. Without a `pause` or a column that `differs`, it must be equal."""

    change: str
    column: str = "x int"
    value: str = "n"
    pause: str = ""
    differs: str = ""
    # Debezium sends such values wrongly in a snapshot too.
    stays_different: bool = False
    key: str = "id int PRIMARY KEY"
    preparation: str = FULL


LARGE_ARRAY = "ARRAY(SELECT hashint4(generate_series(1, 3000)) % 30000)"
DEFERRED = "id int PRIMARY KEY DEFERRABLE"
SHIFTS = "UPDATE {0} SET id = id + 1; UPDATE {0} SET id = id - 3; UPDATE {0} SET id = 30 - id;"
CASES = {
    "new_key": Case("ALTER TABLE {0} DROP CONSTRAINT {0}_pkey, ADD PRIMARY KEY (x, id);", pause=r"columns \(id, x\)"),
    "text_key": Case("ALTER TABLE {0} ALTER id TYPE text;", pause="column id is a text"),
    "shifted": Case(SHIFTS, key=DEFERRED),
    "wider_key": Case("BEGIN; UPDATE {0} SET x = -1; ALTER TABLE {0} ALTER id TYPE bigint; UPDATE {0} SET x = -2; COMMIT;"),
    "flattened": Case("UPDATE {0} SET id = id + 100 WHERE id < 9;"),
    "converted": Case("ALTER TABLE {0} ALTER x TYPE text;", pause="converted the column x"),
    "truncated": Case("TRUNCATE {0}; INSERT INTO {0} (id) VALUES (1), (2), (3);", pause="truncated"),
    "numeric_default": Case("ALTER TABLE {0} ADD y numeric DEFAULT 0;", differs="y"),
    "dropped_default": Case("ALTER TABLE {0} ADD y int DEFAULT 1; ALTER TABLE {0} ALTER y DROP DEFAULT;", differs="y"),
    "rounded_time": Case("ALTER TABLE {0} ALTER x TYPE timestamp(0);", "x timestamp", "'2026-03-01 12:00:00.7'", differs="x"),
    "rounded_number": Case("ALTER TABLE {0} ALTER x TYPE numeric(50, 2);", "x numeric(50, 10)", "1.2399", differs="x"),
    "large_array": Case("UPDATE {0} SET v = 0;", "x smallint[]", LARGE_ARRAY, differs="x", preparation=""),
    "generated": Case("UPDATE {0} SET v = 1;", "x int, y int GENERATED ALWAYS AS (v * 2) STORED", differs="y", preparation=""),
    "renamed_value": Case("ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';", "x mood", "'sad'", differs="x"),
    "two_dimensions": Case("UPDATE {0} SET x = '{{{{1,2}},{{3,4}}}}';", "x int[]", "NULL", differs="x", stays_different=True),
    "months": Case("UPDATE {0} SET x = '1 month';", "x interval", "'1 day'", differs="x", stays_different=True),
}


def topic_of(name: str) -> str:
    return f"shop.public.{name}"


def traffic(name: str, chance: random.Random) -> str:
    """Changes some rows, and leaves most as they are."""
    updates = (f"UPDATE {name} SET v = {chance.randrange(99)} WHERE id = '{chance.randrange(ROWS)}';" for _ in range(8))
    deletion = f"DELETE FROM {name} WHERE id = '{chance.randrange(ROWS)}';"
    return f"{''.join(updates)} {deletion} UPDATE {name} SET v = 100 WHERE id < '3';"


class Shop:
    def __init__(self, lake: Lake, database: Database) -> None:
        self.lake, self.database = lake, database
        self.seen: object = None

    def job(self, name: str) -> str:
        listed = call([self.lake.scene.binary, "jobs", "--json", "-b", servers(self.lake.nodes)], check=False).stdout
        self.seen = " ".join(it["detail"] for it in json.loads(listed or "[]") if it["topic"] == topic_of(name))
        return self.seen

    def compare(self, name: str) -> dict[str, Any]:
        export = self.database.run(self.database.export(name, []))
        self.seen = verdict = compare(self.lake, topic_of(name), export, *self.database.export_options)
        return verdict

    def await_outcome(self, name: str, pause: str = "", differs: str = "") -> None:
        def has_it() -> bool:
            if pause:
                return bool(re.search(f"paused: .*{pause}.*`kalda table rebuild {topic_of(name)}`", self.job(name)))
            if "has applied all records" not in self.job(name):
                return False
            verdict = self.compare(name)
            return list(verdict["columns"]) == [differs] and len(verdict["counts"]) == 1 if differs else not verdict["counts"]

        try:
            until(f"outcome for {name}", has_it)
        finally:
            print(name, json.dumps(self.seen)[:600])


def alterations(scene: Scene) -> None:
    lake, chance = Lake(scene, 1), random.Random(1)
    with cluster.running(lake.nodes), postgresql(scene.cache, scene.folder("database"), "") as database:
        shop, connector = Shop(lake, database), database.connector + MANUAL + FLATTENING
        for name, case in CASES.items():
            envelope = "none" if name == "flattened" else "debezium"
            settings = ("mode=schema", "rows=latest", f"envelope={envelope}", "commit.ms=300")
            lake.configure("create", topic_of(name), *(f"iceberg.{setting}" for setting in settings), partitions=3)
            rows = f"INSERT INTO {name} (id, v, x) SELECT n, n, {case.value} FROM generate_series(1, {ROWS}) n;"
            database.run(f"CREATE TABLE {name} ({case.key}, v int, {case.column}); {case.preparation.format(name)} {rows}")
        with connect(lake, "postgres", connector):
            for name in CASES:
                shop.await_outcome(name)
            database.run("".join(case.change.format(name) + traffic(name, chance) for name, case in CASES.items()))
            for name, case in CASES.items():
                shop.await_outcome(name, case.pause, case.differs)
        wrong = [name for name, case in CASES.items() if (case.pause or case.differs) and not case.stays_different]
        for name in wrong:
            lake.kalda("table", "rebuild", topic_of(name))
        lake.await_job(topic_of("truncated"), "readers see the rows from before")
        expect(shop.compare("truncated")["counts"]["onlyInTable"] > ROWS // 2, "the old rows are gone before the snapshot")
        database.run("SELECT pg_drop_replication_slot('debezium');")
        with connect(lake, "postgres", connector, "again"):
            for name in wrong:
                shop.await_outcome(name)
        count = database.run("SELECT count(*), max(x) FROM converted;").strip().replace("|", " ")
        expect_rows(lake, "shop_public_converted", "SELECT count(*), max(x) FROM t WHERE NOT _kafka_tombstone", [count])


CHECKS = {"Java: after changes of PostgreSQL's tables, each table is equal, pauses, or differs visibly": alterations}
