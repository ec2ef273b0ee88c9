"""Tables of the topics that people have, in the readers that they have."""
import functools
import json
import socket
import urllib.request

from fixtures import cluster
from fixtures.broker import free_ports
from fixtures.check import Full, expect, expect_contains
from fixtures.object_stores import seaweedfs, serving
from fixtures.slow_link import slow_link

from .backups import Scene, call, servers, until
from .keys import write
from .tables import DUCKDB, PACKAGES, Lake

# Old readers are under test too.
OLD_PACKAGES = ["pyiceberg==0.10.0", "pyarrow==22.0.0", "polars==1.36.1", *(f"{it}==1.4.3" for it in DUCKDB)]
FIELDS = {
    "id": "long",
    "price": "double",
    "opens": {"type": "int", "logicalType": "time-millis"},
    "_file": "int",
    "shop": ["null", {"type": "record", "name": "Shop", "fields": [{"name": "zip", "type": "int"}]}],
}


def expect_rows(lake: Lake, topic: str, query: str, expected: list[str]) -> None:
    rows = lake.python("query.py", lake.catalog, f"kalda.{topic}", query).splitlines()
    expect(rows == sorted(expected), f"{query} returns {len(rows)} rows for {len(expected)}: {set(rows) ^ set(expected)}")


def await_all(lake: Lake, topic: str, table: str = "") -> None:
    """Waits until the table has passed the last record of each partition."""
    places = [it.split() for it in lake.scene.read(servers(lake.nodes), topic, "%p %o\n")]

    def has_all() -> bool:
        try:
            with urllib.request.urlopen(f"{lake.catalog}/v1/namespaces/kalda/tables/{table or topic}") as response:
                properties = json.load(response)["metadata"]["properties"]
        except OSError:
            return False
        positions = json.loads(properties.get("kalda.positions") or properties["kalda.shaped-positions"])
        return all((positions[partition]["next"] or 0) > int(offset) for partition, offset in places)

    # The thread of the tables has a low priority, and gets little time on a busy machine.
    until(f"whole table of {topic}", has_all, minutes=5)


def produce(lake: Lake, file: str, schema: object, values: dict[int, object]) -> None:
    path = lake.scene.directory / file
    path.write_text(json.dumps(schema))
    command = [lake.scene.binary, "produce", "orders", "--schema-file", path, "-K", "=", "-b", servers(lake.nodes)]
    call(command, "".join(f"{key}={json.dumps(value)}\n" for key, value in values.items()))
    await_all(lake, "orders")


def plain_json(scene: Scene) -> None:
    (port,) = free_ports(1)
    lake = Lake(scene, 1, f"metrics.listener=127.0.0.1:{port}")
    clicks = [(it, json.dumps({"ms": it, "at": f"202{it}-03-01T12:00:00Z", "user": {"name": "anna"}})) for it in range(3)]
    with cluster.running(lake.nodes):
        lake.configure("create", "clicks", "iceberg.mode=schema", "iceberg.commit.ms=100", partitions=5)
        write(scene, lake.nodes, "clicks", clicks)
        lake.await_job("clicks", "bad rows: 3, .*kalda schema infer clicks --register")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
            metrics = response.read().decode()
        expect_contains(metrics, 'kalda_table_bad_rows{topic="clicks"} 3')
        expect_contains(metrics, 'kalda_failed_jobs{kind="table",topic="clicks"} 1')
        lake.kalda("schema", "infer", "clicks", "--register")
        lake.configure("alter", "clicks", "iceberg.table=typed")
        lake.await_rows("typed", 3)
        expect_rows(lake, "typed", 'SELECT sum(ms), max(year("at")), min(t.user.name) FROM t', ["3 2022 anna"])
        lake.configure("create", "view", "view.source=clicks", "iceberg.mode=bytes")
        expect_contains(lake.kalda("topic", "describe", "view"), "Iceberg table kalda.view: ")
        expect_contains(lake.kalda("schema", "infer", "view", "--register", "--sample=1"), "version 1 of clicks-value")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/topics/clicks/kind") as response:
            expect(json.load(response)["table"]["name"] == "kalda.typed", "the console shows another table")
        alter = [scene.binary, "topic", "alter", "view", "-c", "iceberg.envelope=debezium", "-b", servers(lake.nodes)]
        expect_contains(call(alter, check=False).stderr, "needs iceberg.mode=schema")
        other = cluster.create(scene.binary, scene.folder("other"), 1, [f"iceberg.schema.registry.url={lake.registry}"])
        with cluster.running(other):
            write(scene, other, "clicks", [*clicks, (9, '{"ms": "late"}')])
            lake.nodes = other
            lake.configure("alter", "clicks", "iceberg.mode=schema")
            lake.await_job("clicks", "bad rows: 1, .*ms: expected an integer")


def readers(scene: Scene) -> None:
    lake = Lake(scene, 1)
    schema = {"type": "record", "name": "Order", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]}

    def order(id: int, price: object) -> object:
        return {"id": id, "price": price, "opens": 1, "_file": 2, "shop": {"zip": id} if id else None}

    with cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=schema", "iceberg.rows=latest", "iceberg.commit.ms=100")
        produce(lake, "order.avsc", schema, {id: order(id, 1 if id else "NaN") for id in range(9)})
        produce(lake, "order.avsc", schema, {1: order(1, 2.5)})
        write(scene, lake.nodes, "orders", [(8, "")], "-Z")
        await_all(lake, "orders")
        for lake.packages, lake.spark_version in [(PACKAGES, "4.1"), (OLD_PACKAGES, "4.0")]:
            expect_rows(lake, "orders", "SELECT id FROM t WHERE price <> 1", ["0", "1"])
            query = "SELECT id, opens, _file_int FROM t WHERE shop.zip > 0"
            rows = [f"{id} 1000 2" for id in range(1, 8)]
            expect_rows(lake, "orders", query, rows)
            view = "CREATE TEMP VIEW t AS SELECT * FROM lake.kalda.orders"
            expect(lake.spark("rest", lake.catalog, view, "SELECT * FROM t", query) == rows, "Spark finds other rows")


def leaders(scene: Scene) -> None:
    plan, options = scene.directory / "plan.json", scene.directory / "store.properties"

    def has_moved(lake: Lake, replicas: list[int]) -> bool:
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": replicas}]}))
        scene.kalda("reassign-partitions", lake.nodes, "--execute", "--reassignment-json-file", plan)
        scene.kalda("leader-election", lake.nodes, "--election-type", "preferred", "--all-topic-partitions", check=False)
        lake.write(1)
        return f"Leader: {replicas[0]}" in scene.kalda("topics", lake.nodes, "--describe", "--topic", "orders").stdout

    with seaweedfs(scene.cache, scene.folder("s3")) as store, slow_link(store.options["endpoint"], 0.03) as endpoint:
        options.write_text("".join(f"{name}={value}\n" for name, value in (store.options | {"endpoint": endpoint}).items()))
        lake = Lake(scene, 3, f"iceberg.store.url={store.url}", f"iceberg.store.config.file={options}")
        lake.s3 = store.options["endpoint"]
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=bytes", "iceberg.commit.ms=100", partitions=1)
            for change in range(200):
                until("other leader", functools.partial(has_moved, lake, [(change + it) % 3 + 1 for it in range(3)]))
            lake.compare(readers=["duckdb"])
            lake.await_job("orders", "has all records")
            logs = "".join(it.output().read_text() for it in lake.nodes)
            expect("another program has changed the table" in logs, "no writer was overtaken")
            expect("may be used again" not in logs, "the table has paused")


def spark_changes(scene: Scene) -> None:
    lake = Lake(scene, 1)
    place = f"file://{lake.directory}"
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=text", "iceberg.rows=latest", "iceberg.commit.ms=100")
        for count, value in [(9, "first"), (2, "second")]:
            write(scene, lake.nodes, "orders", [(it, value) for it in range(count)])
            await_all(lake, "orders")
        with urllib.request.urlopen(f"{lake.catalog}/v1/namespaces/kalda/tables/orders") as response:
            before, last = (it["snapshot-id"] for it in json.load(response)["metadata"]["snapshots"][-2:])
        lake.spark("hadoop", place, f"CALL lake.system.rollback_to_snapshot('kalda.orders', {before})")
        lake.await_job("orders", "paused: it was rolled back")
        merge = "CALL lake.system.rewrite_data_files(table => 'kalda.orders', options => map('rewrite-all', 'true'))"
        lake.spark("hadoop", place, f"CALL lake.system.set_current_snapshot('kalda.orders', {last})", merge)
        write(scene, lake.nodes, "orders", [(0, "third"), (8, "third")])
        await_all(lake, "orders")
        expect_rows(lake, "orders", "SELECT value, count(*) FROM t GROUP BY value", ["first 6", "second 1", "third 2"])


def rebuilt_in_another_catalog(scene: Scene) -> None:
    (port,) = free_ports(1)
    uri = f"http://127.0.0.1:{port}"
    lake = Lake(scene, 1, f"iceberg.catalog.uri={uri}", "iceberg.catalog.credential=kalda:s&t")

    def send(kind: str, values: dict[int, object]) -> None:
        schema = {"type": "struct", "fields": [{"field": "n", "type": kind}]}
        records = [(key, json.dumps({"schema": schema, "payload": {"n": value}})) for key, value in values.items()]
        write(scene, lake.nodes, "orders", records)
        await_all(lake, "orders")

    command = [*lake.java(), "Catalog", str(port), str(scene.directory / "down")]
    catalog = serving(command, scene.folder("catalog"), lambda: socket.create_connection(("127.0.0.1", port)).close())
    with catalog, cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=schema", "iceberg.rows=latest", "iceberg.commit.ms=100")
        send("int32", {1: 1, 2: 2})
        for value in ["early", "b"]:
            lake.kalda("table", "rebuild", "orders")
            send("string", {2: value})
            expect_rows(lake, "orders", "SELECT n FROM t", ["1", "2"])
        lake.kalda("table", "rebuild", "orders", "--finish")
        lake.await_job("orders", "has applied all records of [0-9]+ s ago$")
        send("string", {3: "c"})
        expect_rows(lake, "orders", "SELECT n FROM t", ["b", "c"])
        expect(lake.spark("rest", uri, "SELECT n FROM lake.kalda.orders") == ["b", "c"], "Spark finds other rows")


CHECKS = {
    "Java: a rebuild in another catalog replaces the rows and the type of a column": Full(rebuilt_in_another_catalog),
    "plain JSON: bad rows fail the job, and an inferred schema gives columns": Full(plain_json),
    "Java: new and old readers read floats, times, reserved names and deletions": Full(readers),
    "three nodes: 200 changes of leader beside a slow store pause no table": Full(leaders),
    "Java: a rollback pauses the latest rows, and they continue after Spark's merge": Full(spark_changes),
}
