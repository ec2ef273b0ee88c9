"""Other programs read the Iceberg tables of topics, and find exactly the committed records."""
import base64
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Sequence

from fixtures import cluster
from fixtures.broker import free_ports
from fixtures.cache import ROOM
from fixtures.check import Full, expect, expect_contains
from fixtures.cluster import Node
from fixtures.jvm import OLD_JAVA_RELEASE, old_java
from fixtures.object_stores import seaweedfs, serving

from .backups import Scene, background, call, servers, until
from .checks import CONFLUENT_KAFKA
from .keys import AUTHORIZER, SECRET, erase, files_with, write

DUCKDB = [f"duckdb{part}" for part in ("", "_extension_avro", "_extension_httpfs", "_extension_iceberg")]
PACKAGES = ["pyiceberg==0.12.0", "pyarrow==27.0.0", "polars==2.2.0", "fastavro==1.16.0", f"confluent-kafka=={CONFLUENT_KAFKA}"]
# DuckDB loads only the extensions of its own release.
PACKAGES += [f"{it}==2.0.0" for it in DUCKDB]
# Spark 4.0 is under test as an old reader, and 4.1 is the newest that Iceberg supports. Neither runs on today's Java.
SPARK = {
    "4.0": ["org.apache.spark:spark-sql_2.13:4.0.1", "org.apache.iceberg:iceberg-spark-runtime-4.0_2.13:1.10.1"],
    "4.1": ["org.apache.spark:spark-sql_2.13:4.1.4", "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0"],
}
PLACES = "SELECT _kafka_partition, _kafka_offset, string(_kafka_key) FROM lake.kalda.orders"


def pid_of(node: Node) -> int:
    assert node.process, "the node runs"
    return int(node.process.pid)


class Lake:
    """Nodes whose first one serves the catalog."""

    def __init__(self, scene: Scene, count: int, *settings: str) -> None:
        self.scene, self.s3, self.packages = scene, "", PACKAGES
        self.spark_version = "4.1"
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
        python = self.scene.cache.python(self.packages)
        return str(call([python, "-B", ROOM / "clients/python" / "tables" / program, *arguments]).stdout)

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
        records = self.records(topic)
        self.expect_rows(topic, records, readers)
        return records

    def records(self, topic: str) -> list[str]:
        records: list[str] = self.scene.read(servers(self.nodes), topic, "%p %o %k\n")
        expect(records, f"{topic} is empty")
        return records

    def expect_rows(self, topic: str, records: list[str], readers: Sequence[str]) -> None:
        self.await_rows(topic, len(records))
        for reader in readers:
            rows = sorted(self.python("readers.py", reader, self.catalog, f"kalda.{topic}", self.s3).splitlines())
            expect(rows == records, f"{reader} finds {len(rows)} rows for {len(records)} records: {set(rows) ^ set(records)}")

    def has_writer(self) -> bool:
        """Whether the first node has the thread that writes tables."""
        threads = call(["cat", *pathlib.Path(f"/proc/{pid_of(self.nodes[0])}/task").glob("*/comm")], check=False)
        return "kalda-tables" in threads.stdout

    def java(self) -> list[str]:
        jars = self.scene.cache.jars(f"spark-{self.spark_version}", SPARK[self.spark_version])
        classes = self.scene.cache.compiled("tables", "4.1", self.scene.cache.jars("spark-4.1", SPARK["4.1"]), OLD_JAVA_RELEASE)
        opens = [f"--add-opens=java.base/{it}=ALL-UNNAMED" for it in ("java.nio", "sun.nio.ch", "java.lang")]
        logging = f"-Dlog4j2.configurationFile={jars}/tools.properties"
        java = old_java(self.scene.cache)
        return ["env", "-C", str(self.scene.directory), *java, *opens, logging, "-cp", f"{classes}:{jars}/jars/*"]

    def spark(self, kind: str, place: str, *statements: str) -> list[str]:
        return sorted(call([*self.java(), "Spark", kind, place, *statements]).stdout.splitlines())


def one_node(scene: Scene) -> None:
    lake = Lake(scene, 1)
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", partitions=3)
        lake.write(100)
        lake.write(50, "-X", "transactional.id=writer")
        expect(not lake.has_writer() and not lake.directory.exists(), "a node without tables works for them")
        lake.configure("alter", "orders", "iceberg.mode=text", "iceberg.commit.ms=100")
        lake.compare(readers=["pyiceberg", "duckdb", "duckdb-files", "polars"])
        expect(lake.has_writer(), "the thread of the tables has another name")
        lake.configure("create", "some", "view.source=orders", f"view.filter=key={SECRET}", "iceberg.mode=bytes")
        expect(len(lake.compare("some", ["duckdb"])) == 2, "the view has other records")
        lake.configure("alter", "some", "iceberg.mode=off")
        expect(files_with(SECRET, lake.directory), "the search does not see the key")
        expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET).stdout, "4 from the Iceberg tables")
        expect(not files_with(SECRET, lake.directory), f"the key is left in {files_with(SECRET, lake.directory)}")
        lake.compare()
        lake.kalda("topic", "delete", "some", "orders")
        expect_contains(erase(scene, lake.nodes, "orders", "--key", SECRET, check=False).stderr, "create it again")
        lake.configure("create", "orders", "iceberg.mode=text")
        lake.await_job("orders", "paused: the table belongs to an earlier topic")
    lake.directory.rename(scene.directory / "unmounted")
    with cluster.running(lake.nodes):
        lake.await_job("orders", "paused: .*data-tables is missing")


def empty_store(scene: Scene) -> None:
    store, away = scene.folder("store"), scene.directory / "away"
    lake = Lake(scene, 1, f"iceberg.store.url=file://{store}")
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=text", "iceberg.commit.ms=100", partitions=1)
        lake.write(10)
        lake.await_job("orders", "has all records")
        lake.compare(readers=[])
    store.rename(away)
    store.mkdir()
    with cluster.running(lake.nodes):
        lake.await_job("orders", "paused: the table at .*/kalda/orders is missing")
        early = erase(scene, lake.nodes, "orders", "--key", SECRET, "--timeout", 3, check=False)
        expect(early.returncode != 0 and "is missing" in early.stderr, f"the erasure does not wait for the table: {early}")
        lake.configure("create", "again")
        write(scene, lake.nodes, "again", [(SECRET, "v")])
        unlisted = erase(scene, lake.nodes, "again", "--key", SECRET, "--timeout", 3, check=False)
        expect(unlisted.returncode != 0 and "is missing" in unlisted.stderr, f"the empty store passes as clean: {unlisted}")
        health = [scene.binary, "cluster", "health", "-b", servers(lake.nodes)]
        until("alert", lambda: "alert: the table in orders fails" in call(health, check=False).stdout)
        expect(not list(store.iterdir()), "the empty store has got a table")
        away.replace(store)
        expect_contains(erase(scene, lake.nodes, "orders", "--resume").stdout, "1 from the Iceberg tables")
        expect(not files_with(SECRET, store), f"the key is left in {files_with(SECRET, store)}")
        store.rename(away)
        store.mkdir()
        lake.await_job("orders", "is missing")
        lake.kalda("topic", "alter", "orders", "--unset", "iceberg.locations")
        lake.compare(readers=["duckdb"])


def compacted_and_unreadable(scene: Scene) -> None:
    tier = scene.folder("tier")
    cleaner = ["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0"]
    lake = Lake(scene, 1, *cleaner, "remote.log.storage.system.enable=true", f"rsm.config.storage.url=file://{tier}")
    compact = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"]
    with cluster.running(lake.nodes):
        lake.configure("create", "orders", *compact, "iceberg.mode=text", "iceberg.commit.ms=86400000")
        lake.configure("create", "plain", *compact)
        lake.await_job("orders", "has all records")
        for topic in ["orders"] * 5 + ["plain"] * 5:
            write(scene, lake.nodes, topic, [("same", "v")])
        until("compaction", lambda: len(scene.read(servers(lake.nodes), "plain")) <= 2)
        # Read first: compaction may remove the records as soon as the table has them.
        records = lake.records("orders")
        expect(len(records) == 5, "compaction has not waited for the table")
        lake.configure("alter", "orders", "iceberg.commit.ms=100")
        lake.expect_rows("orders", records, ["duckdb"])
        lake.configure("create", "lost", "diskless.enable=true")
        write(scene, lake.nodes, "lost", [("k", "v")])
    shutil.rmtree(tier / "diskless")
    with cluster.running(lake.nodes):
        lake.configure("alter", "lost", "iceberg.mode=text")
        lake.await_job("lost", "waits: offset 0 of lost-0 cannot be read")


def logins(scene: Scene) -> None:
    (port,) = free_ports(1)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    lake = Lake(
        scene,
        1,
        f"listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},USERS://127.0.0.1:{port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        f"listener.name.users.plain.sasl.jaas.config={module} user_alice=secret;",
        *AUTHORIZER,
    )
    alice = scene.directory / "alice"
    account = f"{module} username=alice password=secret;"
    alice.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={account}\n")
    url = f"{lake.catalog}/v1/namespaces/kalda/tables/orders"

    def status(login: bytes) -> int:
        headers = {"authorization": f"Basic {base64.b64encode(login).decode()}"} if login else {}
        try:
            with urllib.request.urlopen(urllib.request.Request(url, headers=headers)):
                return 200
        except urllib.error.HTTPError as error:
            return error.code

    def allow(operation: str) -> None:
        scene.kalda("acls", lake.nodes, "--add", "--allow-principal", "User:alice", "--operation", operation, "--topic", "orders")

    with cluster.running(lake.nodes):
        lake.configure("create", "orders", "iceberg.mode=text", "iceberg.commit.ms=100")
        lake.await_job("orders", "has all records")
        allow("Describe")
        found = [status(it) for it in (b"", b"alice:wrong", b"alice:secret")]
        expect(found == [401, 401, 404], f"without Read, the catalog responds with {found}")
        describe = [scene.binary, "topic", "describe", "orders", "-b", f"127.0.0.1:{port}", "-F", alice]
        allow("DescribeConfigs")
        until("description", lambda: call(describe, check=False).returncode == 0)
        expect("Iceberg table" not in call(describe).stdout, "a user without Read sees the table")
        allow("Read")
        until("table for a user with Read", lambda: status(b"alice:secret") == 200)
        expect_contains(call(describe).stdout, "Iceberg table kalda.orders: ")
        lake.python("logins.py", lake.catalog)
        allow("All")
        alter = [scene.binary, "topic", "alter", "orders", "-b", f"127.0.0.1:{port}", "-F", alice, "--unset"]
        until("change of a setting", lambda: call([*alter, "iceberg.commit.ms"], check=False).returncode == 0)
        expect(call([*alter, "iceberg.locations"], check=False).returncode != 0, "a user can hide a table from erasures")


def token_over_tls(scene: Scene) -> None:
    key, certificate = scene.directory / "key.pem", scene.directory / "certificate.pem"
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=catalog"]
    extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"]
    call([*new, *extensions, "-keyout", key, "-out", certificate])
    tokens: set[str] = set()

    class Refusing(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            tokens.add(self.headers["authorization"])
            self.send_error(403)

        def log_message(self, format: str, *arguments: object) -> None:
            """Prints nothing."""

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), Refusing) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        lake = Lake(scene, 1, f"iceberg.catalog.uri=https://127.0.0.1:{server.server_port}", "iceberg.catalog.token=fixed")
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=text")
            lake.await_job("orders", "the catalog: .*certificate")
        expect(not tokens, "a catalog with an unknown certificate has got the token")
        lake.nodes[0].command += ["--override", f"iceberg.catalog.ca.file={certificate}"]
        with cluster.running(lake.nodes):
            lake.await_job("orders", "paused: the catalog: .*403")
        expect(tokens == {"Bearer fixed"}, f"the catalog has got {tokens}")
        server.shutdown()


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


def frozen(scene: Scene) -> None:
    store = scene.folder("store")
    lake = Lake(scene, 3, f"iceberg.store.url=file://{store}")
    first = lake.nodes[:1]

    def files() -> set[pathlib.Path]:
        return set(store.glob("kalda/orders/data/*.parquet"))

    def leader() -> int:
        described = scene.kalda("topics", first, "--describe", "--topic", "orders").stdout
        return int(re.findall(r"Leader: (\d+)", described)[0])

    def freeze_a_writer() -> bool:
        """Returns whether the writer has tried to commit after its successor."""
        cluster.await_whole(scene.binary, lake.nodes)
        node, before = lake.nodes[leader() - 1], files()
        with background(["kcat", "-P", "-b", servers(first), "-t", "orders", "-X", "enable.idempotence=true", "-l", lines]):
            deadline = time.monotonic() + 60
            while files() <= before:
                expect(time.monotonic() < deadline, "no data file within a minute")
            os.kill(pid_of(node), signal.SIGSTOP)
        try:
            until("other leader", lambda: leader() != node.id)
            write(scene, first, "orders", [("k", "v")])
            lake.await_rows("orders", len(scene.read(servers(first), "orders")))
        finally:
            os.kill(pid_of(node), signal.SIGCONT)
        cluster.await_whole(scene.binary, lake.nodes)
        return "another program has changed the table" in node.output().read_text()

    lines = scene.directory / "lines"
    lines.write_text("v\n" * 100)
    with cluster.running(lake.nodes):
        settings = ["--config", "iceberg.mode=bytes", "--config", "iceberg.commit.ms=100"]
        scene.kalda("topics", lake.nodes, "--create", "--topic", "orders", "--replica-assignment", "2:3:1", *settings)
        lake.await_job("orders", "has all records")
        expect(any(freeze_a_writer() for _ in range(20)), "no writer was frozen before its commit")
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
    "one node: an empty store pauses the table and holds up an erasure": Full(empty_store),
    "one node: compaction waits for the table, and a record that cannot be read is named": Full(compacted_and_unreadable),
    "one node: the catalog needs a login and Read": Full(logins),
    "one node: only a trusted catalog gets the token": Full(token_over_tls),
    "values: Avro, Protobuf and JSON Schema equal what pyarrow writes": Full(values),
    "three nodes: each record is one row in S3, while nodes are killed": Full(killed),
    "three nodes: a frozen writer wakes up after its successor has committed": Full(frozen),
    "Java: Spark reads, merges and expires, and Kalda goes on": Full(spark_merges),
    "Java: another catalog loses responses, ends logins, and is down": Full(other_catalog),
}
