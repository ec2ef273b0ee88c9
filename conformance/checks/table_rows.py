"""The rows of a table stay right through upgrades, views, deleted topics and services that fail."""
import json
import time
import urllib.error
import urllib.request
from typing import Any

from fixtures import cluster, last_release
from fixtures.check import Full, expect, expect_contains

from .backups import Scene, call, servers, until
from .keys import write
from .table_catalogs import Request, imitation
from .table_sources import await_all, expect_rows
from .tables import Lake

LATEST = ("iceberg.mode=text", "iceberg.rows=latest", "iceberg.commit.ms=100")
COUNTS = "SELECT value, count(*) FROM t GROUP BY value"


def metadata(lake: Lake, table: str) -> Any:
    with urllib.request.urlopen(f"{lake.catalog}/v1/namespaces/kalda/tables/{table}") as response:
        return json.load(response)["metadata"]


def commit(lake: Lake, keys: range, value: str) -> None:
    write(lake.scene, lake.nodes, "orders", [(key, value) for key in keys], "-Z")
    await_all(lake, "orders")


def restart(lake: Lake, binary: str) -> None:
    (node,) = lake.nodes
    node.stop()
    node.command[0] = binary
    node.start()
    node.await_ready()


def shared_deletes(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", *LATEST)
        commit(lake, range(100), "first")
        commit(lake, range(100, 200), "first")
        share = "ALTER TABLE lake.kalda.orders SET TBLPROPERTIES ('write.delete.granularity'='partition')"
        lake.spark("hadoop", f"file://{lake.directory}", share)
        commit(lake, range(0, 200, 10), "second")
        commit(lake, range(1, 200, 10), "")
        # The first file is rewritten, so the delete files name one that is gone.
        commit(lake, range(40), "third")
        commit(lake, range(150, 152), "third")
        expect(list(lake.directory.rglob("*shared-deletes.parquet")), "there is no shared delete file")
        rows = ["first 128", "second 15", "third 42"]
        expect_rows(lake, "orders", COUNTS, rows)
        expect_rows(lake, "orders", "SELECT count(*) FROM t", ["185"])
        expect(lake.spark("rest", lake.catalog, COUNTS.replace(" t ", " lake.kalda.orders ")) == rows, "Spark finds other rows")


def upgrade(scene: Scene) -> None:
    lake, old = Lake(scene, 1), last_release.binary(scene.cache)
    lake.nodes[0].command[0] = old
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", *LATEST, partitions=3)
        commit(lake, range(100), "first")
        commit(lake, range(10), "second")
        lake.configure("create", "some", "view.source=orders", "view.filter=-header:hidden", *LATEST)
        lake.await_rows("some", 100)
        restart(lake, scene.binary)
        commit(lake, range(5, 15), "third")
        lake.await_job("some", "paused: .*Add else=tombstone")
        restart(lake, old)
        commit(lake, range(14, 20), "")
        restart(lake, scene.binary)
        commit(lake, range(19, 21), "fourth")
        expect_rows(lake, "orders", COUNTS, ["first 79", "second 5", "third 9", "fourth 2"])


def views(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders")
        view = ["view.source=orders", *LATEST]
        create = [scene.binary, "topic", "create", "eu", *(f"--config={setting}" for setting in view), "-b", servers(lake.nodes)]
        expect_contains(call([*create, "--config=view.filter=header:region=eu"], check=False).stderr, "Add else=tombstone")
        lake.configure("create", "eu", *view, "view.filter=header:region=eu else=tombstone")
        write(scene, lake.nodes, "orders", [(key, "old") for key in ("moved", "deleted", "kept")], "-H", "region=eu")
        await_all(lake, "eu")
        write(scene, lake.nodes, "orders", [("moved", "new")], "-H", "region=us")
        write(scene, lake.nodes, "orders", [("deleted", "")], "-Z")
        await_all(lake, "eu")
        expect_rows(lake, "eu", "SELECT decode(_kafka_key) FROM t", ["kept"])


def deleted_topic(scene: Scene) -> None:
    lake = Lake(scene, 1)
    settings = ("mode=text", "commit.ms=100", "snapshot.retention.ms=1000", "retention.ms=86400000")
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", *(f"iceberg.{setting}" for setting in settings))
        # The rows become old soon, or have if the machine is slow.
        line = json.dumps({"value": "old", "timestamp": int(time.time() - 86400 * 1.1 + 5) * 1000})
        call([scene.binary, "produce", "orders", "-J", "-b", servers(lake.nodes)], line + "\n")
        await_all(lake, "orders")
        lake.kalda("topic", "delete", "orders", "--yes")
        until("table without data files", lambda: not list(lake.directory.rglob("*.parquet")))


def gateway(scene: Scene) -> None:
    refusals: list[str] = []
    is_down = False

    def respond(request: Request) -> tuple[int, Any]:
        if is_down:
            refusals.append(request.path)
            return 404, "page not found"
        try:
            with urllib.request.urlopen(lake.registry + request.path) as response:
                return 200, json.load(response)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    with imitation(respond) as url:
        lake = Lake(scene, 1, f"iceberg.schema.registry.url={url}")
        with cluster.running(lake.nodes):
            lake.configure("create", "orders")
            write(scene, lake.nodes, "orders", [(1, '{"cents": 1}')])
            lake.kalda("schema", "infer", "orders", "--register")
            lake.configure("alter", "orders", "iceberg.mode=schema", *LATEST[1:], "iceberg.errors=continue")
            await_all(lake, "orders")
            is_down = True
            write(scene, lake.nodes, "orders", [(1, '{"cents": 2}')])
            lake.await_job("orders", "waits: .*registry")
            until("repeated request", lambda: len(refusals) > 2)
            is_down = False
            await_all(lake, "orders")
            expect_rows(lake, "orders", "SELECT cents, _kafka_error FROM t", ["2 None"])


def throttled(scene: Scene) -> None:
    with imitation(lambda _: (400, {"__type": "ThrottlingException"})) as url:
        lake = Lake(scene, 1, f"iceberg.catalog.uri={url}")
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", *LATEST)
            lake.await_job("orders", "waits: the catalog")
            expect_contains(lake.kalda("jobs"), "running")


def branches(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", *LATEST)
        for value in ("first", "second", "third", "fourth"):
            commit(lake, range(3), value)
        ids = [snapshot["snapshot-id"] for snapshot in metadata(lake, "orders")["snapshots"]][-4:]
        alter, place = "ALTER TABLE lake.kalda.orders CREATE", f"file://{lake.directory}"
        branch = f"{alter} BRANCH audit WITH SNAPSHOT RETENTION 2 SNAPSHOTS"
        lake.spark("hadoop", place, f"{alter} TAG first AS OF VERSION {ids[0]}", branch)
        for value in ("fifth", "sixth"):
            commit(lake, range(3), value)
        count = len(metadata(lake, "orders")["snapshots"])
        lake.configure("alter", "orders", "iceberg.snapshot.retention.ms=1000")
        until("expired snapshot", lambda: len(metadata(lake, "orders")["snapshots"]) < count)
        queries = " UNION ".join(f"SELECT value FROM lake.kalda.orders VERSION AS OF {id}" for id in (ids[0], *ids[2:]))
        expect(lake.spark("rest", lake.catalog, queries) == ["first", "fourth", "third"], "Spark finds other rows")


CHECKS = {
    "old rows leave the table of a deleted topic": deleted_topic,
    "Java: all readers apply shared delete files": Full(shared_deletes),
    "Java: the snapshots that a tag or a branch of Spark retains stay readable": Full(branches),
    "the last release and this one continue each other's latest rows": Full(upgrade),
    "a key that leaves a view leaves its table": Full(views),
    "a gateway's 404 for the registry replaces no row": Full(gateway),
    "a throttled catalog is waited for": Full(throttled),
}
