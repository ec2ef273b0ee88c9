"""The table of Debezium's events equals its database, or has paused and says why."""
import contextlib
import functools
import json
import os
import pathlib
import random
import signal
import socket
from collections.abc import Callable, Iterator
from typing import Any

from fixtures import cluster
from fixtures.broker import free_ports
from fixtures.cache import Cache
from fixtures.check import Full, expect
from fixtures.databases import LARGE, TEXTS, Column, Database, mongodb, mysql, postgresql
from fixtures.object_stores import serving

from .backups import Scene, call, servers, until
from .java_clients import java
from .table_sources import await_all
from .tables import Lake, pid_of

Start = Callable[[Cache, pathlib.Path, str], contextlib.AbstractContextManager[Database]]

TOPIC = "shop.public.orders"
TABLE = "shop_public_orders"
WORKER = """
bootstrap.servers={servers}
listeners=http://127.0.0.1:{port}
plugin.discovery=service_load
offset.storage.file.filename=offsets
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
producer.request.timeout.ms=3000
"""
# What the manual names for every database.
MANUAL = """
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.replace.null.with.default=false
producer.override.enable.idempotence=true
skipped.operations=none
"""
KEYS = 120


@contextlib.contextmanager
def connect(lake: Lake, artifact: str, connector: str, name: str = "connect") -> Iterator[None]:
    """A worker with another name has no offsets, and so takes a new snapshot."""
    (port,), scene = free_ports(1), lake.scene
    artifacts = ["org.apache.kafka:connect-runtime:4.4.0", f"io.debezium:debezium-connector-{artifact}:3.8.0.Final"]
    jars, folder = scene.cache.jars(f"debezium-{artifact}", artifacts), scene.folder(name)
    (folder / "worker").write_text(WORKER.format(servers=servers(lake.nodes), port=port))
    (folder / "shop.properties").write_text(f"name=shop\ntopic.prefix=shop\n{connector}")
    command = [*java(jars), "org.apache.kafka.connect.cli.ConnectStandalone", "worker", "shop.properties"]
    with serving(command, folder, lambda: socket.create_connection(("127.0.0.1", port)).close()):
        yield


def create_topic(lake: Lake) -> None:
    settings = ("mode=schema", "rows=latest", "envelope=debezium", "commit.ms=100")
    lake.configure("create", TOPIC, *(f"iceberg.{setting}" for setting in settings), partitions=3)


def compare(lake: Lake, topic: str, export: str, *options: str) -> dict[str, Any]:
    """What `kalda table compare` reports."""
    command = [lake.scene.binary, "table", "compare", topic, "-", "--json", *options, "-b", servers(lake.nodes)]
    done = call(command, export, check=False)
    expect(done.stdout, done.stderr)
    verdict: dict[str, Any] = json.loads(done.stdout)
    expect(done.returncode == bool(verdict["counts"]), f"the exit code is {done.returncode}")
    return verdict


class Load:
    """Seeded changes of the table `orders`."""

    def __init__(self, lake: Lake, database: Database) -> None:
        self.lake, self.database, self.columns = lake, database, dict(database.columns)
        self.chance, self.marker = random.Random(1), 1000 * KEYS
        columns = "".join(f", {name} {column.kind}" for name, column in self.columns.items())
        database.run(f"CREATE TABLE orders (id int PRIMARY KEY{columns});")
        database.run("".join(self.insertion(key) for key in range(KEYS // 2)))

    def values(self, count: int) -> dict[str, str]:
        names = self.chance.sample(sorted(self.columns), count)
        return {name: self.chance.choice([*self.columns[name].values, "NULL", "DEFAULT"]) for name in names}

    def insertion(self, key: int) -> str:
        values = self.values(len(self.columns) - 2)
        return f"INSERT INTO orders (id, {', '.join(values)}) VALUES ({key}, {', '.join(values.values())});"

    def statement(self) -> str:
        key, other = self.chance.sample(range(KEYS), 2)
        assignments = ", ".join(f"{name} = {value}" for name, value in self.values(3).items())
        deletion, update = f"DELETE FROM orders WHERE id = {key};", f"UPDATE orders SET {assignments} WHERE id = {key};"
        move = f"{deletion} UPDATE orders SET id = {key} WHERE id = {other};"
        return self.chance.choice([deletion + self.insertion(key)] * 3 + [update] * 3 + [deletion, move])

    def run(self, script: str) -> None:
        """Returns when the topic has the changes. Each partition keeps its order, and gets one of the markers."""
        markers = range(self.marker, self.marker + 12)
        self.marker = markers.stop
        self.database.run(script + "".join(f"INSERT INTO orders (id) VALUES ({marker});" for marker in markers))

        def has_markers() -> bool:
            keys = "".join(self.lake.scene.read(servers(self.lake.nodes), TOPIC, "%k\n"))
            return all(f'{{"id":{marker}}}' in keys for marker in markers)

        until(f"row {markers[-1]}", has_markers)

    def change(self) -> None:
        self.run("".join(self.statement() for _ in range(60)))

    def add(self, name: str, column: Column) -> None:
        self.columns[name] = column
        self.database.run(f"ALTER TABLE orders ADD {name} {column.kind};")

    def drop(self, name: str) -> None:
        del self.columns[name]
        self.database.run(f"ALTER TABLE orders DROP {name};")

    def compare(self) -> None:
        await_all(self.lake, TOPIC, TABLE)
        database, columns = self.database, {"id": Column("int", [])} | self.columns
        theirs = ", ".join(database.text.format(column.theirs.format(name)) for name, column in columns.items())
        ours = ", ".join(f"({column.ours.format(name)})::text" for name, column in columns.items())

        def cells(lines: str) -> dict[tuple[str, str], object]:
            rows = [json.loads(line) for line in lines.split("\n") if line]
            expect(len(rows) == len({row[0] for row in rows}), "a key has several rows")
            pairs = ((row[0], name, text) for row in rows for name, text in zip(columns, row, strict=True))
            return {(key, name): None if text is None else columns[name].parse(text) for key, name, text in pairs}

        expected = cells(database.run(f"SELECT {database.array}({theirs}) FROM orders;"))
        query = f"SELECT {ours} FROM lake.kalda.{TABLE} WHERE NOT _kafka_tombstone"
        found = cells(self.lake.python("cells.py", self.lake.catalog, query))
        expect(len(expected) > KEYS // 4 * len(columns), "the database has few rows")
        expect(found.keys() == expected.keys(), f"the rows differ: { {key for key, _ in found.keys() ^ expected.keys()} }")
        wrong = {f"{at[1]}: {found[at]!r:.60} for {cell!r:.60}" for at, cell in expected.items() if found[at] != cell}
        expect(not wrong, "\n".join(sorted(wrong)))
        verdict = compare(self.lake, TOPIC, database.run(database.export("orders", list(columns))), *database.export_options)
        expect(not verdict["counts"] and verdict["equal"] * len(columns) == len(expected), json.dumps(verdict)[:3000])


@contextlib.contextmanager
def loaded(scene: Scene, start: Start, nodes: int) -> Iterator[Load]:
    lake = Lake(scene, nodes, f"iceberg.store.url=file://{scene.folder('store')}")
    with cluster.running(lake.nodes), start(scene.cache, scene.folder("database"), servers(lake.nodes)) as database:
        create_topic(lake)
        yield Load(lake, database)


def equal(start: Start, nodes: int, scene: Scene) -> None:
    with loaded(scene, start, nodes) as load:
        lake, database = load.lake, load.database
        database.run(database.preparation)
        with connect(lake, database.artifact, database.connector + MANUAL):
            # The snapshot must precede the changes.
            load.run("")
            load.change()
            load.add("added", Column("varchar(20)", TEXTS))
            load.drop("big")
            database.run(database.widening.format("cents"))
            for number, node in enumerate(lake.nodes * 2 if nodes > 1 else []):
                os.kill(pid_of(node), signal.SIGSTOP if number < nodes else signal.SIGKILL)
                try:
                    load.add(f"added_{number}", Column("int", ["1", "2"]))
                    load.change()
                finally:
                    os.kill(pid_of(node), signal.SIGCONT)
                if number >= nodes:
                    node.stop()
                    node.start()
                    node.await_ready()
                cluster.await_whole(scene.binary, lake.nodes)
            os.kill(pid_of(lake.nodes[0]), signal.SIGKILL)
            lake.nodes[0].stop()
            lake.nodes[0].start()
            lake.nodes[0].await_ready()
            load.change()
            load.compare()
            load.run("ALTER TABLE orders ADD filled int DEFAULT 1;")
            lake.await_job(TOPIC, "paused: .*has added the column filled with a default")


def lossy(start: Start, settings: str, script: str, reason: str, scene: Scene) -> None:
    with loaded(scene, start, 1) as load, connect(load.lake, load.database.artifact, load.database.connector + settings):
        load.run("")
        load.run(script)
        load.lake.await_job(TOPIC, f"paused: .*{reason}")


def documents(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes), mongodb(scene.cache, scene.folder("database")) as (url, program):
        create_topic(lake)
        call([*program, "first"])
        connector = f"connector.class=io.debezium.connector.mongodb.MongoDbConnector\nmongodb.connection.string={url}\n"
        with connect(lake, "mongodb", f"{connector}{MANUAL}capture.mode.post.image=post_image\n"):
            lake.await_rows(TABLE, 1)
            expected = sorted(call([*program, "changes"]).stdout.splitlines())
            query = f"SELECT after FROM lake.kalda.{TABLE} WHERE NOT _kafka_tombstone"

            def is_equal() -> bool:
                rows = lake.python("cells.py", lake.catalog, query).splitlines()
                return sorted(json.dumps(json.loads(json.loads(row)[0]), sort_keys=True) for row in rows) == expected

            until("table with the documents", is_equal)


UNCHANGED = "INSERT INTO orders (id, {}) VALUES (-1, {}); UPDATE orders SET small = 1 WHERE id = -1;"
# The settings of the connector, the changes, and what the pause says.
LOSSY = {
    "replace.null.with.default": ("", "", "replace.null.with.default=false"),
    "schemas.enable": (f"{MANUAL}value.converter.schemas.enable=false", "", "schemas.enable=true"),
    "a large text": (MANUAL, UNCHANGED.format("note, vector", f"{LARGE}, '{{1}}'"), "placeholder.*REPLICA IDENTITY FULL"),
    "a renamed column": (MANUAL, "ALTER TABLE orders RENAME small TO little;", "renamed the column small to little"),
}
CHECKS = {
    "Java: the table of Debezium's events equals that of PostgreSQL": functools.partial(equal, postgresql, 1),
    "three nodes: the table equals PostgreSQL while nodes fail": Full(functools.partial(equal, postgresql, 3)),
    "three nodes: the table equals MySQL while nodes fail": Full(functools.partial(equal, mysql, 3)),
    "Java: the table has the documents of MongoDB": Full(documents),
} | {
    f"Java: the table of PostgreSQL pauses for {name}": Full(functools.partial(lossy, postgresql, *case))
    for name, case in LOSSY.items()
}
