"""Other programs read the Iceberg tables of topics, and find exactly the committed records."""
import json
import pathlib
import re
import socket
import time
import urllib.request
from collections.abc import Sequence

from . import backups, cluster
from .backups import Scene, call, servers, until
from .broker import free_ports
from .cache import ROOM
from .check import expect, expect_contains
from .cluster import Node
from .keys import SECRET, erase, files_with, write
from .object_stores import seaweedfs, serving

DUCKDB = [f"duckdb{part}==1.5.5" for part in ("", "_extension_avro", "_extension_httpfs", "_extension_iceberg")]
PACKAGES = ["pyiceberg==0.12.0", "pyarrow==27.0.0", "polars==2.2.0", "fastavro==1.14.0", "confluent-kafka==2.16.1", *DUCKDB]
SPARK = ["org.apache.spark:spark-sql_2.13:4.1.2", "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0"]
PLACES = "SELECT _kafka_partition, _kafka_offset, string(_kafka_key) FROM lake.kalda.orders"


class Lake:
    """Nodes whose first one serves the catalog."""

    def __init__(self, scene: Scene, count: int, *settings: str) -> None:
        self.scene, self.s3 = scene, ""
        self.api, self.registry = (f"http://127.0.0.1:{port}" for port in free_ports(2))
        self.catalog = f"{self.api}/iceberg"
        self.nodes: list[Node] = cluster.create(scene.binary, scene.folder("nodes"), count, settings)
        for setting in (f"http.listener={self.api}", f"schema.registry.listener={self.registry}"):
            self.nodes[0].command += ["--override", setting]
        self.directory: pathlib.Path = self.nodes[0].directory / "data-tables"

    def kalda(self, *words: str) -> str:
        return str(call([self.scene.binary, *words, "-b", servers(self.nodes)]).stdout)

    def configure(self, verb: str, topic: str, *settings: str, partitions: int = 0) -> None:
        count = ["-p", str(partitions)] if partitions else []
        self.kalda("topic", verb, topic, *count, *(f"--config={it}" for it in settings))

    def write(self, count: int, *arguments: str) -> None:
        records = [(SECRET if number == 1 else f"k{number}", f"{number % 2}") for number in range(count)]
        write(self.scene, self.nodes, "orders", records, *arguments)

    def python(self, program: str, *arguments: str) -> str:
        python = self.scene.cache.python(PACKAGES)
        return str(call([python, "-B", ROOM / "python" / "tables" / program, *arguments]).stdout)

    def await_job(self, topic: str, pattern: str) -> None:
        def jobs() -> str:
            listed = call([self.scene.binary, "jobs", "--json", "-b", servers(self.nodes)], check=False).stdout
            return " ".join(it["detail"] for it in json.loads(listed or "[]") if it["topic"] == topic)

        until(f"job with {pattern}", lambda: re.search(pattern, jobs()))

    def await_rows(self, topic: str, count: int) -> None:
        def total() -> int:
            try:
                with urllib.request.urlopen(f"{self.catalog}/v1/namespaces/kalda/tables/{topic}") as response:
                    snapshots = json.load(response)["metadata"]["snapshots"]
            except OSError:
                return 0
            return int(max(snapshots, key=lambda it: it["sequence-number"])["summary"]["total-records"]) if snapshots else 0

        until(f"{count} rows in {topic}", lambda: total() >= count)

    def compare(self, topic: str = "orders", readers: Sequence[str] = ("pyiceberg", "duckdb")) -> list[str]:
        """Returns the committed records, as kcat reads them."""
        records: list[str] = self.scene.read(servers(self.nodes), topic, "%p %o %k\n")
        expect(records, f"{topic} is empty")
        self.await_rows(topic, len(records))
        for reader in readers:
            rows = sorted(self.python("readers.py", reader, self.catalog, f"kalda.{topic}", self.s3).splitlines())
            expect(rows == records, f"{reader} finds {len(rows)} rows for {len(records)} records: {set(rows) ^ set(records)}")
        return records

    def java(self) -> list[str]:
        jars = self.scene.cache.jars("spark-4.1", SPARK)
        classes = self.scene.cache.compiled("tables", "4.1", jars)
        opens = [f"--add-opens=java.base/{it}=ALL-UNNAMED" for it in ("java.nio", "sun.nio.ch", "java.lang")]
        logging = f"-Dlog4j2.configurationFile={jars}/tools.properties"
        return ["env", "-C", str(self.scene.directory), "java", *opens, logging, "-cp", f"{classes}:{jars}/jars/*"]

    def spark(self, kind: str, place: str, *statements: str) -> list[str]:
        return sorted(call([*self.java(), "Spark", kind, place, *statements]).stdout.splitlines())


def one_node(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", partitions=3)
        lake.write(100)
        lake.write(50, "-X", "transactional.id=writer")
        lake.configure("alter", "orders", "iceberg.mode=text", "iceberg.commit.ms=100")
        lake.compare(readers=["pyiceberg", "duckdb", "duckdb-files", "polars"])
        lake.configure("create", "some", "view.source=orders", f"view.filter=key={SECRET}", "iceberg.mode=bytes")
        expect(len(lake.compare("some", ["duckdb"])) == 2, "the view has other records")
        lake.configure("alter", "some", "iceberg.mode=off")
        expect(files_with(SECRET, lake.directory), "the search does not see the key")
        expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET).stdout, "4 from the Iceberg tables")
        expect(not files_with(SECRET, lake.directory), f"the key is left in {files_with(SECRET, lake.directory)}")
        lake.compare()
        lake.kalda("topic", "delete", "some", "orders")
        lake.configure("create", "orders", "iceberg.mode=text")
        lake.await_job("orders", "paused: the table belongs to an earlier topic")
    lake.directory.rename(scene.directory / "unmounted")
    with cluster.running(lake.nodes):
        lake.await_job("orders", "paused: .*data-tables is missing")


def values(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        arguments = [servers(lake.nodes), lake.registry, lake.catalog]
        lake.python("values.py", "write", *arguments)
        for topic, count in [("avro", 6), ("protobuf", 1), ("json", 1)]:
            lake.configure("alter", topic, "iceberg.mode=schema")
            lake.await_rows(topic, count)
        lake.python("values.py", "check", *arguments)


def killed(scene: Scene) -> None:
    with seaweedfs(scene.cache, scene.folder("s3")) as store:
        options = scene.directory / "store.properties"
        options.write_text("".join(f"{name}={value}\n" for name, value in store.options.items()))
        lake = Lake(scene, 3, f"iceberg.store.url={store.url}", f"iceberg.store.config.file={options}")
        lake.s3 = store.options["endpoint"]
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=bytes", "iceberg.commit.ms=100", partitions=4)
            with cluster.killing(scene.binary, lake.nodes):
                end = time.monotonic() + 30
                while time.monotonic() < end:
                    lake.write(200, "-X", "enable.idempotence=true")
            lake.compare()
            expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET).stdout, "from the Iceberg tables")
            lake.compare()


def spark_merges(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=text", "iceberg.commit.ms=100", partitions=2)
        for _ in range(6):
            lake.write(20)
            records = lake.compare(readers=[])
        expect(lake.spark("rest", lake.catalog, PLACES) == records, "Spark finds other rows")
        merge = "CALL lake.system.rewrite_data_files(table => 'kalda.orders', options => map('rewrite-all', 'true'))"
        expiry = "CALL lake.system.expire_snapshots(table => 'kalda.orders', older_than => TIMESTAMP '2999-01-01')"
        files = lake.spark("hadoop", f"file://{lake.directory}", merge, expiry, "SELECT count(*) FROM lake.kalda.orders.files")
        expect(files == ["1"], f"Spark has left {files} files")
        lake.write(20)
        lake.compare()
        expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET).stdout, "7 from the Iceberg tables")
        expect(not files_with(SECRET, lake.directory), f"the key is left in {files_with(SECRET, lake.directory)}")
        expect(lake.spark("rest", lake.catalog, PLACES) == lake.compare(), "Spark finds other rows after the erasure")


def other_catalog(scene: Scene) -> None:
    (port,) = free_ports(1)
    uri, down = f"http://127.0.0.1:{port}", scene.directory / "down"
    lake = Lake(scene, 1, f"iceberg.catalog.uri={uri}", "iceberg.catalog.credential=kalda:s&t")
    command = [*lake.java(), "Catalog", str(port), str(down)]
    with serving(command, scene.folder("catalog"), lambda: socket.create_connection(("127.0.0.1", port)).close()):
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=text", "iceberg.commit.ms=100", partitions=2)
            for _ in range(25):
                lake.write(20)
                lake.compare(readers=[])
            down.touch()
            lake.write(20)
            lake.await_job("orders", "waits: the catalog: .*503")
            down.unlink()
            lake.compare()
            expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET).stdout, "from the Iceberg tables")
            expect(not files_with(SECRET, lake.directory), f"the key is left in {files_with(SECRET, lake.directory)}")
            expect(lake.spark("rest", uri, PLACES) == lake.compare(), "Spark finds other rows")


CHECKS = {
    "one node: existing records, a view, an erasure, and a topic that is created again": one_node,
    "values: Avro, Protobuf and JSON Schema equal what pyarrow writes": values,
    "three nodes: each record is one row in S3, while nodes are killed": killed,
    "Java: Spark reads, merges and expires, and Kalda goes on": spark_merges,
    "Java: another catalog loses responses, ends logins, and is down": other_catalog,
}


def main() -> int:
    return int(backups.main("tables", __doc__, CHECKS))
