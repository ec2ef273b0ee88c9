"""Find by key, erase and send again: kcat writes and reads, nodes are killed, and Apache Kafka takes the directory."""
import hashlib
import json
import pathlib
import re
import time
import urllib.error
import urllib.request

from fixtures import cluster
from fixtures.broker import apache_broker, free_ports
from fixtures.check import Full, expect, expect_contains

from . import backups
from .backups import background, call, servers, until
from .checks import KAFKA_TOOLS

MIB = 1 << 20
SECRET = "anna@example.org"
AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
TIER = [
    "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=500",
    "log.initial.task.delay.ms=0", "rlmm.config.remote.log.metadata.topic.num.partitions=2",
]


def create(scene, nodes, topic, partitions, *settings):
    scene.kalda("topics", nodes, "--create", "--topic", topic, "--partitions", partitions, *(f"--config={it}" for it in settings))


def write(scene, nodes, topic, records, *arguments):
    scene.kcat(servers(nodes), "-P", "-t", topic, "-K", ":", "-X", "batch.size=60000", *arguments, stdin="".join(f"{key}:{value}\n" for key, value in records))


def find(scene, nodes, topic, key, *arguments):
    return scene.kalda("consume", nodes, "--topic", topic, "--key", key, *arguments).stdout.splitlines()


def erase(scene, nodes, topic, *arguments, check=True):
    return scene.kalda("topic", nodes, "erase", topic, *arguments, check=check)


def files_with(text, *directories):
    def has(path):
        try:
            return path.is_file() and text.encode() in path.read_bytes()
        except FileNotFoundError:
            return False
    return [str(path) for directory in directories for path in directory.rglob("*") if has(path)]


def unindexed(directory):
    """The sealed segments without an index."""
    return [log for log in sorted(directory.glob("*.log"))[:-1] if not log.with_suffix(".keys").exists()]


def counted(node, work):
    """The result of `work`, and the bytes that the node has read from files meanwhile."""
    def read():
        return int(re.search(r"rchar: (\d+)", pathlib.Path(f"/proc/{node.process.pid}/io").read_text())[1])
    before = read()
    return work(), read() - before


def request(url, body=None):
    """The status and the text."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"content-type": "application/json", "origin": re.match(r"http://[^/]*", url)[0]}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, data, headers), timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def reads_little(scene):
    api, console = free_ports(2)
    segments = max(scene.megabytes, 400)
    with scene.nodes("node", 1, [f"http.listener=http://127.0.0.1:{api}", f"metrics.listener=127.0.0.1:{console}"]) as nodes:
        node, data = nodes[0], nodes[0].directory / "data"
        create(scene, nodes, "events", 1, f"segment.bytes={MIB}")
        expected = []
        for hundred in range(segments // 100):
            wanted = [f"{hundred}-{n}" for n in range(0, 500, 50)]
            expected += wanted
            write(scene, nodes, "events", (("wanted", f"{hundred}-{n}") if f"{hundred}-{n}" in wanted else (f"{hundred}-{n}", "x" * 1000) for n in range(100000)))
        until("indexes", lambda: not unindexed(data / "events-0"))
        logs = list((data / "events-0").glob("*.log"))
        size, index = (sum(path.stat().st_size for path in (data / "events-0").glob(f"*.{kind}")) for kind in ("log", "keys"))
        matching = sum(b"wanted" in log.read_bytes() for log in logs)
        print(f"    {size} bytes in {len(logs)} segments, {matching} with the key; the indexes have {index} bytes")
        expect(matching * 100 >= len(logs) * 0.95, "too few segments have the key")
        records = f"http://127.0.0.1:{api}/topics/events/records?key=wanted&format=text"
        page = f"http://localhost:{console}/api/topics/events/records?key=wanted&limit=1000&from="
        ways = {
            "consume --key": (lambda: find(scene, nodes, "events", "wanted"), expected),
            "consume --key --last 3": (lambda: find(scene, nodes, "events", "wanted", "--last", 3), expected[-3:]),
            "consume --key, absent": (lambda: find(scene, nodes, "events", "absent"), []),
            "HTTP API": (lambda: [it["value"] for it in json.loads(request(f"{records}&limit=1000")[1])], expected),
            "HTTP API, last=1": (lambda: [it["value"] for it in json.loads(request(f"{records}&last=1")[1])], expected[-1:]),
            "console, oldest first": (lambda: shown(request(page + "oldest")[1]), expected),
            "console, newest first": (lambda: shown(request(page + "newest")[1]), expected[::-1]),
        }
        for name, (work, wanted) in ways.items():
            found, read = counted(node, work)
            print(f"    {name}: the node has read {read} bytes, {100 * read / size:.2f} %")
            expect(found == wanted, f"{name} finds {found}")
            expect(read * 50 <= size, f"{name} reads more than 2 %")
        expect(request(f"http://127.0.0.1:{api}/topics/events/records?last=1")[0] == 400, "last without a key is accepted")
        # The count sees a scan.
        scene.kalda("configs", nodes, "--alter", "--topic", "events", "--add-config", "key.index.enable=false")
        write(scene, nodes, "events", (("more", "x" * 1000) for _ in range(2000)))
        until("removal of the indexes", lambda: not list((data / "events-0").glob("*.keys")))
        found, read = counted(node, lambda: find(scene, nodes, "events", "wanted"))
        print(f"    without indexes: {100 * read / size:.0f} %")
        expect(found == expected and read >= size, "a scan finds other records, or is not counted")


def shown(lines):
    return [line["value"]["text"] for line in map(json.loads, lines.splitlines()) if "offset" in line]


def current_value(scene):
    with scene.nodes("node", 1) as nodes:
        create(scene, nodes, "table", 3, "cleanup.policy=compact")
        write(scene, nodes, "table", [("old", "1"), ("old", "2"), ("gone", "1")])
        write(scene, nodes, "table", [("gone", "")], "-Z")
        write(scene, nodes, "table", ((f"k{n}", f"{n:01000}") for n in range(100000)))
        # Each partition has only its active segment.
        def value():
            return counted(nodes[0], lambda: find(scene, nodes, "table", "old", "--last", 1))
        until("indexes", lambda: len(list((nodes[0].directory / "data").glob("table-*/*.keys"))) == 3)
        until("complete indexes", lambda: value()[1] < 5 * MIB)
        began, (found, read) = time.monotonic(), value()
        print(f"    the current value in 100 MB: {1000 * (time.monotonic() - began):.0f} ms, {read} bytes")
        expect(found == ["2"], f"the value is {found}")
        expect(find(scene, nodes, "table", "gone", "--last", 1, "-Z") == ["NULL"], "the tombstone is not the current value")
        write(scene, nodes, "table", [("old", "3")])
        expect(find(scene, nodes, "table", "old", "--last", 2) == ["2", "3"], "a record after the index is missed")


def people(count, tag):
    return [(SECRET if n % 500 == 7 else f"k{n}", f"{tag}-{n:0600}") for n in range(count)]


def everywhere(scene):
    store, saved = scene.folder("store"), scene.folder("backups")
    with scene.nodes("nodes", 3, [*TIER, f"rsm.config.storage.url=file://{store}"]) as nodes:
        disks = [node.directory for node in nodes]
        create(scene, nodes, "people", 2, f"segment.bytes={MIB}", "remote.storage.enable=true", f"local.retention.bytes={2 * MIB}")
        write(scene, nodes, "people", people(15000, "plain"), "-X", "enable.idempotence=true")
        scene.kalda("backup", nodes, "--to", f"file://{saved}")
        write(scene, nodes, "people", people(3000, "committed"), "-X", "transactional.id=writer", "-z", "lz4")
        write(scene, nodes, "people", [(SECRET, "the last record")], "-X", "enable.idempotence=true")
        scene.kalda("backup", nodes, "--to", f"file://{saved}", "--schedule", "3s")
        until("tiered segments", lambda: not list((disks[0] / "data").glob(f"people-*/{0:020}.log")))
        before = scene.read(servers(nodes), "people")
        kept = [line for line in before if SECRET not in line]
        expect(all(files_with(SECRET, place) for place in (store, *disks)), "the test would see no copy")

        nodes[2].process.kill()
        nodes[2].process.wait()
        until("election", lambda: not re.search(r"Isr: [\d,]*3", scene.kalda("topics", nodes[:2], "--describe", "--topic", "people").stdout))
        late = erase(scene, nodes[:2], "people", "--key", SECRET, "--timeout", 2, check=False)
        expect(late.returncode != 0, "the erasure ends while a node is down")
        expect_contains(late.stderr, "broker 3: it is down", "--resume")
        nodes[2].start()
        nodes[2].await_ready()
        # The first fetches that the node serves.
        expect(SECRET not in "".join(scene.read(nodes[2].bootstrap, "people", "%k\n", "-o", "-100")), "the record is served")
        with background([scene.binary, "topic", "erase", "-b", servers(nodes), "people", "--resume", "--json"]) as process:
            nodes[0].process.kill()
            nodes[0].process.wait()
            nodes[0].start()
            output = process.communicate(timeout=300)[0]
            expect(process.returncode == 0, output)
        expect(files_with(SECRET, store, *disks) == [], f"copies remain: {files_with(SECRET, store, *disks)}")
        report = json.loads(output.splitlines()[-1])
        salt, digest = re.findall(r"[0-9a-f]{32,}", report["records"])
        expect(hashlib.sha256(bytes.fromhex(salt) + SECRET.encode()).hexdigest() == digest, f"the report is about another key: {report}")
        removed = [(it["place"], it["broker"], it["removed"]) for it in report["places"] if it["removed"]]
        print(f"    {len(before) - len(kept)} records; removed: {removed}")
        expect({broker for place, broker, _ in removed if place == "replica"} == {1, 2, 3} and {"tier", "backups"} <= {it[0] for it in removed}, f"{report}")
        expect(scene.read(servers(nodes), "people") == kept, "other records have changed")
        expect("erase.orders" not in scene.kalda("topics", nodes, "--describe", "--topic", "people").stdout, "the order stays")

        partition, offset = min(kept, key=lambda line: int(line.split()[1])).split()[:2]
        print("".join(f"    {line}\n" for line in erase(scene, nodes, "people", "--partition", partition, "--offset", offset).stdout.splitlines()), end="")
        kept = [line for line in kept if not line.startswith(f"{partition} {offset} ")]
        expect(scene.read(servers(nodes), "people") == kept, "the erasure of one record has changed others")
        scene.kalda("backup", nodes, "--schedule", "off")
    expect_contains(call([scene.binary, "backup", "verify", "--from", f"file://{saved}"]).stdout, "Intact")
    with scene.nodes("target", 1, [*TIER, f"rsm.config.storage.url=file://{scene.folder('other')}"]) as target:
        scene.kalda("restore", target, "--from", f"file://{saved}")
        expect(scene.read(servers(target), "people") == kept, "the backup has other records")


def while_killed(scene):
    with scene.nodes("node", 1) as nodes:
        node, data = nodes[0], nodes[0].directory / "data"
        create(scene, nodes, "people", 1, f"segment.bytes={MIB}")
        write(scene, nodes, "people", people(60000, "plain"))
        kept = [line for line in scene.read(servers(nodes), "people") if SECRET not in line]
        aside = data / "people-0" / f"{0:020}.log.5.quarantine"
        aside.write_text(SECRET)
        with background([scene.binary, "topic", "erase", "-b", servers(nodes), "people", "--key", SECRET]):
            until("the first receipt", lambda: list(data.glob("people-0/*.erased")))
            node.process.kill()
        kills = 0
        while True:
            node.process.wait()
            left = len(files_with(SECRET, data))
            node.start()
            if left <= 1 or kills == 10:
                break
            kills += 1
            until("progress", lambda: len(files_with(SECRET, data)) < left)
            node.process.kill()
        node.await_ready()
        expect(kills > 0, "the erasure has ended before the kills")
        expect(scene.read(servers(nodes), "people") == kept, "the node serves other records after its start")
        expect_contains(erase(scene, nodes, "people", "--resume", "--timeout", 1, check=False).stderr, f"{aside} was set aside")
        aside.unlink()
        report = json.loads(erase(scene, nodes, "people", "--resume", "--json").stdout)
        print(f"    {kills + 1} kills")
        expect(report["places"][0]["removed"] == 120 and not files_with(SECRET, data), f"{report}")


def diskless(scene):
    store = scene.folder("store")
    with scene.nodes("node", 1, [*TIER, f"rsm.config.storage.url=file://{store}"]) as nodes:
        create(scene, nodes, "people", 1, "diskless.enable=true", "cleanup.policy=compact", "min.compaction.lag.ms=3600000")
        write(scene, nodes, "people", people(1500, "plain"))
        # The first search requests an index. One of the placeholders would hide the records from the second.
        for _ in range(2):
            expect(len(find(scene, nodes, "people", SECRET)) == 3, "a search misses records")
        kept = [line for line in scene.read(servers(nodes), "people") if SECRET not in line]
        early = erase(scene, nodes, "people", "--key", SECRET, "--timeout", 2, check=False)
        expect(early.returncode != 0, "the erasure ends while the store has the records")
        expect_contains(early.stderr, "diskless")
        scene.kalda("diskless", nodes, "convert", "--topic", "people")
        erase(scene, nodes, "people", "--key", SECRET)
        expect(scene.read(servers(nodes), "people") == kept, "other records have changed")
        expect(not files_with(SECRET, nodes[0].directory), "a copy remains on the disk")


def rights(scene):
    (port,) = free_ports(1)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    settings = [
        f"listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},USERS://127.0.0.1:{port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN", f"listener.name.users.plain.sasl.jaas.config={module} user_alice=secret;",
        *AUTHORIZER,
    ]
    (scene.directory / "alice").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module} username=alice password=secret;\n")

    def as_alice(tool, *arguments):
        return call([scene.binary, tool, *arguments, "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", scene.directory / "alice"], check=False)

    with scene.nodes("node", 1, settings) as nodes:
        create(scene, nodes, "people", 1)
        write(scene, nodes, "people", [(SECRET, "1"), ("b", "2")])
        allow = ["--add", "--allow-principal", "User:alice"]
        scene.kalda("acls", nodes, *allow, "--operation", "All", "--topic", "people")
        refused = as_alice("topic", "erase", "people", "--key", SECRET)
        expect(refused.returncode != 0 and "@erase:people" in refused.stderr, f"All on the topic is enough: {refused}")
        forged = as_alice("configs", "--alter", "--topic", "people", "--add-config", "erase.orders=1:7:0::await:offset:0/1/0;")
        expect(forged.returncode != 0 and len(scene.read(servers(nodes), "people")) == 2, f"a client can write an order: {forged}")
        scene.kalda("acls", nodes, *allow, "--operation", "Delete", "--topic", "@erase:people")
        expect_contains(as_alice("topic", "erase", "people", "--key", SECRET).stdout, "Ordered by: User:alice", "(offsets 0)")
        for arguments, message in [(["nothing", "--key", "k"], "no topic nothing"), (["people", "--partition", 0, "--offset", 2], "no offset 2"), (["people", "--partition", 1, "--key", "k"], "0 to 0")]:
            expect_contains(erase(scene, nodes, *arguments, check=False).stderr, message)


def send_again(scene):
    ports = free_ports(2)
    for port, writes in zip(ports, ["true", "false"]):
        with scene.nodes(writes, 1, [f"metrics.listener=127.0.0.1:{port}", f"console.write.enable={writes}"]) as nodes:
            create(scene, nodes, "orders", 2)
            create(scene, nodes, "retry", 1)
            write(scene, nodes, "orders", [("a", '{"n":1}'), ("b", '{"n":2}'), ("a", '{"n":3}')], "-p", 1, "-H", "trace=t1")
            url = f"http://localhost:{port}/api/topics/orders/resend"
            if writes == "false":
                expect(request(url, {"records": [[1, 0]]})[0] == 403, "a read-only console sends")
                continue

            def resend(*arguments, check=True):
                return scene.kalda("topic", nodes, "resend", "orders", *arguments, check=check)

            def read(topic):
                return scene.read(servers(nodes), topic, "%p %o %k %s %h\n")

            expect_contains(resend("--key", "a", "--dry-run").stderr, "2 records would be sent")
            resend("--match", "$.n>1", "--to-topic", "retry", "--set-header", "trace=t2")
            resend("--partition", 1, "--offset", 1, "--set-value", "fixed")
            resend("--key", "a", "--last", 1, "--tombstone")
            for arguments in (["--key", "absent"], ["--key", "a", "--to-topic", "missing"], ["--partition", 1, "--offset", 99], []):
                expect(resend(*arguments, check=False).returncode != 0, f"{arguments} is no error")
            expect(request(url, {"records": [[1, 0], [1, 99]]})[0] == 404, "the console sends a part")
            expect(request(url, {"records": [[1, 0], [1, 2]], "to": "retry", "key": "c"})[0] == 200, "the console does not send")
            expect(read("orders")[3:] == ["1 3 b fixed trace=t1,kalda.origin=orders:1:1", "1 4 a  trace=t1,kalda.origin=orders:1:2"], f"{read('orders')}")
            expected = ['b {"n":2} trace=t2,kalda.origin=orders:1:1', 'a {"n":3} trace=t2,kalda.origin=orders:1:2', 'c {"n":1} trace=t1,kalda.origin=orders:1:0', 'c {"n":3} trace=t1,kalda.origin=orders:1:2']
            expect(read("retry") == [f"0 {offset} {line}" for offset, line in enumerate(expected)], f"{read('retry')}")


def with_apache_kafka(scene):
    jars = scene.cache.kafka_jars(KAFKA_TOOLS)
    nodes = cluster.create(scene.binary, scene.folder("node"), 1, ["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", *AUTHORIZER])
    data, again = nodes[0].directory / "data", scene.folder("kafka")
    with cluster.running(nodes):
        create(scene, nodes, "people", 1, f"segment.bytes={MIB}", "key.index.enable=true")
        write(scene, nodes, "people", people(5000, "plain"))
        write(scene, nodes, "people", people(1000, "committed"), "-X", "transactional.id=writer", "-z", "zstd")
        write(scene, nodes, "people", [(SECRET, "the last record")], "-X", "enable.idempotence=true")
        kept = [line for line in scene.read(servers(nodes), "people") if SECRET not in line]
        scene.kalda("acls", nodes, "--add", "--allow-principal", "User:alice", "--operation", "Delete", "--topic", "@erase:people")
        erase(scene, nodes, "people", "--key", SECRET)
        until("indexes", lambda: not unindexed(data / "people-0"))
        # This order stays open, with its receipt.
        (data / "people-0" / f"{0:020}.log.5.cut").touch()
        expect(erase(scene, nodes, "people", "--partition", 0, "--offset", 0, "--timeout", 1, check=False).returncode != 0, "the order has ended")
        kept = [line for line in kept if not line.startswith("0 0 ")]
        # Kafka must check every segment.
        nodes[0].process.kill()
        nodes[0].process.wait()
        nodes.clear()
    (data / "recovery-point-offset-checkpoint").unlink(missing_ok=True)
    data.rename(again / "kafka-data")
    with apache_broker(jars, KAFKA_TOOLS, again) as kafka:
        until("leaders", lambda: backups.sizes(scene, [kafka], "people") > 6000)
        expect(scene.read(kafka.bootstrap, "people") == kept, "Apache Kafka serves other records")
        write(scene, [kafka], "people", [("k1", "by Kafka"), *people(3000, "more")])
        expect([line[:8] for line in find(scene, [kafka], "people", "k1")] == ["plain-00", "committe", "by Kafka", "more-000"], "a scan finds other records")
        refused = erase(scene, [kafka], "people", "--key", "k1", check=False)
        expect(refused.returncode != 0 and "Apache Kafka" in refused.stderr, f"an erasure in Apache Kafka is not refused: {refused}")
        # Kafka changes the segments, and leaves their indexes.
        scene.kalda("configs", [kafka], "--alter", "--topic", "people", "--add-config", "cleanup.policy=compact,min.cleanable.dirty.ratio=0")
        until("compaction", lambda: len(find(scene, [kafka], "people", "k1")) < 4)
        expected = {key: find(scene, [kafka], "people", key, "-f", "%o\n") for key in ("k1", "k2999", "k3000", "k4999")}
    (again / "kafka-data").rename(data)
    with cluster.running([node_on(scene, data)]) as nodes:
        for key, offsets in expected.items():
            found = find(scene, nodes, "people", key, "-f", "%o\n")
            expect(found and found[-1] == offsets[-1], f"after Kafka's compaction, {key} is at {found}, not at {offsets}")


def node_on(scene, data):
    """A node with other ports on a directory."""
    (node,) = cluster.create(scene.binary, scene.folder("back"), 1)
    data.rename(node.directory / "data")
    del node.environment["CLUSTER_ID"]
    return node


CHECKS = {
    "find: the tool, the HTTP API and the console read at most 2 % of a topic": Full(reads_little),
    "find: a compacted topic has the current value of a key": Full(current_value),
    "erase: from three replicas, the tier and the backups, with a node that is down and one that is killed": everywhere,
    "erase: a node that is killed again and again serves no erased record, and loses no other": Full(while_killed),
    "erase: a diskless topic is searched, and erased after its conversion": Full(diskless),
    "erase: needs an ACL of its own, and refuses bad input": Full(rights),
    "resend: the tool and the console send copies, and a read-only console does not": Full(send_again),
    "Apache Kafka: starts after erasures, is searched, refuses to erase, and leaves no wrong index": Full(with_apache_kafka),
}
