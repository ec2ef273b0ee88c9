"""Backups and restores with foreign clients: kcat writes and reads, and Java applications run transactions."""
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import time

from fixtures import cluster
from fixtures.broker import apache_broker
from fixtures.check import Full, expect, expect_contains
from fixtures.object_stores import seaweedfs

from .checks import KAFKA_CLIENTS, KAFKA_TOOLS
from .java_clients import java

SECONDS_MAX = 3600
FORMAT = "%p %o %T %k %h %s\n"
# The old client has one producer epoch for all its transactions, the new one an epoch for each.
COPIERS = dict(zip(["old", "new"], KAFKA_CLIENTS))


class Scene:
    """The programs and the directory of one check."""

    def __init__(self, binary, megabytes, cache, directory):
        self.binary = binary
        self.megabytes = megabytes
        self.cache = cache
        self.directory = pathlib.Path(directory)
        (self.directory / "key").write_text(os.urandom(32).hex())
        self.key = ["--key-file", self.directory / "key"]

    def folder(self, name):
        (self.directory / name).mkdir()
        return self.directory / name

    def nodes(self, name, count, settings=()):
        return cluster.running(cluster.create(self.binary, self.folder(name), count, ["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", *settings]))

    def kalda(self, tool, nodes, *arguments, check=True):
        return call([self.binary, tool, *arguments, "--bootstrap-server", servers(nodes)], check=check)

    def kcat(self, bootstrap, *arguments, stdin="", check=True):
        return call([self.cache.program("kcat"), "-b", bootstrap, *arguments], stdin, check)

    def read(self, bootstrap, topic, shape=FORMAT, *arguments):
        """The committed records, sorted."""
        return sorted(self.kcat(bootstrap, "-C", "-t", topic, "-e", "-q", "-X", "fetch.wait.max.ms=20", "-X", "check.crcs=true", "-f", shape, *arguments).stdout.splitlines())

    def copier(self, nodes, name, records):
        jars = self.cache.client_jars(COPIERS[name])
        return [*java(jars, self.cache.compiled("backup", COPIERS[name], jars)), "Copier", servers(nodes), name, str(records)]

    def committed(self, nodes, group, topic):
        lines = [line.split() for line in self.kalda("consumer-groups", nodes, "--describe", "--group", group, check=False).stdout.splitlines()]
        return {int(line[2]): int(line[3]) for line in lines if line[:2] == [group, topic] and line[3] != "-"}


def call(command, stdin="", check=True):
    done = subprocess.run([str(part) for part in command], input=stdin, capture_output=True, text=True, timeout=SECONDS_MAX)
    expect(not check or done.returncode == 0, f"{' '.join(map(str, command))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done


def servers(nodes):
    return ",".join(node.bootstrap for node in nodes)


def until(what, holds, minutes=1):
    deadline = time.monotonic() + 60 * minutes
    while not holds():
        expect(time.monotonic() < deadline, f"no {what} within {minutes} min")
        time.sleep(0.1)


@contextlib.contextmanager
def background(command):
    with subprocess.Popen([str(part) for part in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def with_a_kill(scene, node, tool, nodes, arguments, is_under_way):
    """Runs a tool, and kills a node while it works. The node starts again at once."""
    with background([scene.binary, tool, *arguments, "--bootstrap-server", servers(nodes)]) as process:
        until(f"progress of {tool}", lambda: process.poll() is not None or is_under_way())
        was_running = process.poll() is None
        node.process.kill()
        node.process.wait()
        node.start()
        output = process.communicate(timeout=SECONDS_MAX)[0]
        expect(process.returncode == 0, output)
    expect(was_running, f"{tool} ended before the kill; use more --megabytes")
    node.await_ready()


def expect_whole_transactions(scene, nodes, suffix):
    """Each copier's two topics have exactly the records below its offsets."""
    inputs = [line.split() for line in scene.read(servers(nodes), f"in{suffix}", "%p %o %s\n")]
    counts = []
    for name in COPIERS:
        offsets = scene.committed(nodes, name, f"in{suffix}")
        consumed = sorted(value for partition, offset, value in inputs if int(offset) < offsets.get(int(partition), 0))
        for topic in (f"{name}-a{suffix}", f"{name}-b{suffix}"):
            written = scene.read(servers(nodes), topic, "%s\n")
            expect(written == consumed, f"{topic} has {len(written)} records, and the group has consumed {len(consumed)}")
        counts.append(len(consumed))
    return counts


def sizes(scene, nodes, topic):
    """The sum of the end offsets."""
    lines = scene.kalda("get-offsets", nodes, "--topic", topic, check=False).stdout.splitlines()
    return sum(int(line.split(":")[2]) for line in lines if line.startswith(f"{topic}:"))


def under_load(scene):
    # Enough to keep the copiers busy until the last backup.
    records = max(30000, 100 * scene.megabytes)
    outputs = [f"{name}-{side}" for name in COPIERS for side in "ab"]
    with seaweedfs(scene.cache, scene.folder("store")) as store:
        (scene.directory / "store.properties").write_text("".join(f"{name}={value}\n" for name, value in store.options.items()))
        access = ["--store-config", scene.directory / "store.properties", *scene.key]
        with scene.nodes("source", 3) as source, contextlib.ExitStack() as copiers:
            for topic in ("in", "bulk", *outputs):
                scene.kalda("topics", source, "--create", "--topic", topic, "--partitions", 3)
            scene.kcat(servers(source), "-P", "-t", "in", "-K", ":", "-H", "origin=kcat", "-z", "lz4", "-X", "enable.idempotence=true", stdin="".join(f"k{n}:v{n}\n" for n in range(records)))
            for part in range(0, scene.megabytes, 10):
                scene.kcat(servers(source), "-P", "-t", "bulk", "-K", ":", "-X", "enable.idempotence=true", stdin="".join(f"{part}-{n}:{os.urandom(500).hex()}\n" for n in range(10000)))
            for name in COPIERS:
                copiers.enter_context(background(scene.copier(source, name, 5)))
            until("transactions", lambda: all(scene.committed(source, name, "in") for name in COPIERS))
            kill_at = time.monotonic() + 0.5
            with_a_kill(scene, source[1], "backup", source, ["--to", store.url, *access], lambda: time.monotonic() > kill_at)
            backups = [json.loads(scene.kalda("backup", source, "--to", store.url, *access, "--json").stdout) for _ in range(3)]
            expect(backups[-1]["newBytes"] * 10 < backups[-1]["bytes"], f"the backup is not incremental: {backups}")
            copiers.close()
            originals = scene.read(servers(source), "in"), scene.read(servers(source), "bulk", "%p %o %T %k %S\n")
        expect_contains(call([scene.binary, "backup", "verify", "--from", store.url, *access]).stdout, "Intact: 4 backups")
        with scene.nodes("target", 3) as target:
            with_a_kill(scene, target[2], "restore", target, ["--from", store.url, *access], lambda: sizes(scene, target, "bulk") > 0)
            expect((scene.read(servers(target), "in"), scene.read(servers(target), "bulk", "%p %o %T %k %S\n")) == originals, "the records differ")
            newest = expect_whole_transactions(scene, target, "")
            expect(all(0 < count < records for count in newest), f"the copiers were not at work during the backup: {newest}")
            renames = [part for topic in ("in", *outputs) for part in ("--topic", topic, "--rename", f"{topic}={topic}-then")]
            scene.kalda("restore", target, "--from", store.url, *access, "--at", (backups[0]["timeMs"] + backups[1]["timeMs"]) // 2, *renames)
            then = expect_whole_transactions(scene, target, "-then")
            expect(0 < sum(then) < sum(newest), f"the earlier state has {then} records, and the newest {newest}")
            with contextlib.ExitStack() as stack:
                for copier in [stack.enter_context(background(scene.copier(target, name, 5000))) for name in COPIERS]:
                    output = copier.communicate(timeout=SECONDS_MAX)[0]
                    expect(copier.returncode == 0, output)
            expect(expect_whole_transactions(scene, target, "") == [records] * len(COPIERS), "the copiers did not reach the end")


def scheduled(scene):
    plain = "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=secret"
    secure = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        f"listener.name.plaintext.plain.sasl.jaas.config={plain} user_admin=secret;",
        "listener.name.plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin;User:ANONYMOUS",
    ]
    (scene.directory / "admin.properties").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={plain};\ndefault.api.timeout.ms=60000\n")
    admin = ["--command-config", scene.directory / "admin.properties"]
    alice = [part for setting in ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=alice", "sasl.password=wonder") for part in ("-X", setting)]
    url = f"file://{scene.directory / 'backups'}"

    @contextlib.contextmanager
    def started(name, count):
        # The usual test for readiness cannot log in.
        nodes = cluster.create(scene.binary, scene.folder(name), count, secure)
        with contextlib.ExitStack() as stack:
            for node in nodes:
                node.start()
                stack.callback(node.stop)
            until("brokers", lambda: scene.kalda("broker-api-versions", nodes, *admin, check=False).stdout.count("(id: ") == count)
            yield nodes

    def numbers():
        done = call([scene.binary, "backup", "list", "--from", url, *scene.key, "--json"], check=False)
        return [backup["backup"] for backup in json.loads(done.stdout)] if done.returncode == 0 else [0]

    with started("source", 3) as source:
        scene.kalda("topics", source, *admin, "--create", "--topic", "orders")
        scene.kalda("configs", source, *admin, "--alter", "--user", "alice", "--add-config", "SCRAM-SHA-512=[password=wonder]")
        scene.kalda("acls", source, *admin, "--add", "--allow-principal", "User:alice", "--operation", "Read", "--operation", "Write", "--topic", "orders")
        until("login", lambda: scene.kcat(servers(source), "-P", "-t", "orders", *alice, stdin="one\n", check=False).returncode == 0)
        refused = scene.kalda("backup", source, *admin, "--to", url, *scene.key, "--schedule", "1s", "--keep", "2", check=False)
        expect(refused.returncode != 0 and "does not exist" in refused.stdout, f"the missing directory is not reported: {refused}")
        scene.folder("backups")
        until("scheduled backups", lambda: min(numbers(), default=0) > 1)
        source[0].process.kill()
        scene.kcat(servers(source[1:]), "-P", "-t", "orders", *alice, stdin="two\n")
        last = max(numbers())
        until("backup by the next broker", lambda: max(numbers()) > last + 1)
        expect_contains(scene.kalda("backup", source[1:], *admin, "--schedule", "off").stdout, "No backups are scheduled")
    expect(len(numbers()) <= 3, f"old backups remain: {numbers()}")
    with started("target", 1) as target:
        scene.kalda("restore", target, *admin, "--from", url, *scene.key)
        expect(scene.read(servers(target), "orders", "%s\n", *alice) == ["one", "two"], "alice cannot read her records")
        expect_contains(scene.kalda("backup", target, *admin, "status").stdout, "No backups are scheduled")


def lost_disk(scene):
    url = f"file://{scene.folder('backups')}"

    def numbers():
        done = call([scene.binary, "backup", "list", "--from", url, "--json"], check=False)
        return [backup["backup"] for backup in json.loads(done.stdout)] if done.returncode == 0 else [0]

    def await_backups(count):
        last = max(numbers(), default=0)
        until("scheduled backups", lambda: max(numbers(), default=0) >= last + count)

    with scene.nodes("source", 1, [f"backup.url={url}", "backup.interval.ms=1000", "backup.keep=2"]) as nodes:
        scene.kcat(servers(nodes), "-P", "-t", "orders", "-K", ":", "-H", "origin=kcat", stdin="".join(f"k{n}:v{n}\n" for n in range(1000)))
        await_backups(2)
        originals = scene.read(servers(nodes), "orders")
        nodes[0].stop()
        before = numbers()
        shutil.rmtree(nodes[0].directory / "data")
        nodes[0].start()
        nodes[0].await_ready()
        until("refusal", lambda: "kalda backup take-over" in scene.kalda("jobs", nodes, check=False).stdout)
        expect(numbers() == before, f"the empty node has changed the backups {before}: {numbers()}")
        expect_contains(scene.kalda("restore", nodes, "--from", url).stderr, "kalda backup take-over")
        expect(scene.read(servers(nodes), "orders") == originals, "the records differ")
        scene.kalda("backup", nodes, "take-over", "--to", url)
        scene.kcat(servers(nodes), "-P", "-t", "orders", stdin="after\n")
        await_backups(2)
        until("removal of the old backups", lambda: min(numbers()) > max(before))
        scene.kalda("jobs", nodes)
        originals = scene.read(servers(nodes), "orders")
    with scene.nodes("target", 1) as target:
        scene.kalda("restore", target, "--from", url)
        expect(scene.read(servers(target), "orders") == originals and len(originals) == 1001, "the later backup has other records")


def with_apache_kafka(scene):
    jars, url = scene.cache.kafka_jars(KAFKA_TOOLS), f"file://{scene.directory / 'backups'}"
    with apache_broker(jars, KAFKA_TOOLS, scene.folder("source")) as source:
        scene.kalda("topics", [source], "--create", "--topic", "in", "--partitions", 3)
        scene.kalda("topics", [source], "--create", "--topic", "emptied")
        scene.kcat(source.bootstrap, "-P", "-t", "in", "-K", ":", "-z", "zstd", stdin="".join(f"k{n}:v{n}\n" for n in range(300)))
        scene.kcat(source.bootstrap, "-P", "-t", "emptied", stdin="a\nb\n")
        call(scene.copier([source], "new", 50))
        deleted = [{"topic": "emptied", "partition": 0, "offset": 2}, {"topic": "new-a", "partition": 0, "offset": 75}]
        (scene.directory / "deleted.json").write_text(json.dumps({"version": 1, "partitions": deleted}))
        scene.kalda("delete-records", [source], "--offset-json-file", scene.directory / "deleted.json")
        scene.kalda("backup", [source], "--to", url)
        before = [scene.read(source.bootstrap, topic) for topic in ("in", "new-a", "new-b")], scene.committed([source], "new", "in")
        refused = scene.kalda("restore", [source], "--from", url, "--topic", "new-a", "--rename", "new-a=copy", check=False)
        expect(refused.returncode != 0 and "release of Kalda" in refused.stderr, f"a restore into Apache Kafka is not refused: {refused}")
    with scene.nodes("target", 1) as target:
        scene.kalda("restore", target, "--from", url)
        scene.kalda("backup", target, "--to", f"file://{scene.folder('scheduled')}", "--schedule", "1h")
    (target[0].directory / "data").rename(scene.folder("again") / "kafka-data")
    with apache_broker(jars, KAFKA_TOOLS, scene.directory / "again") as again:
        until("leaders", lambda: sizes(scene, [again], "in") == 300)
        after = [scene.read(again.bootstrap, topic) for topic in ("in", "new-a", "new-b")], scene.committed([again], "new", "in")
        expect(after == before and sum(after[1].values()) == 300, "Apache Kafka serves other records or offsets")
        scene.kcat(again.bootstrap, "-P", "-t", "emptied", stdin="c\n")
        expect(scene.read(again.bootstrap, "emptied", "%o %s\n") == ["2 c"], "the empty log has another end")


CHECKS = {
    "under load: transactions and groups survive a backup to S3 and a restore, while nodes are killed": Full(under_load),
    "schedule: brokers with logins repeat backups and take over; a user comes back with password and ACL": Full(scheduled),
    "lost disk: a node with the same id leaves its backups alone, is restored, and goes on after a take-over": lost_disk,
    "Apache Kafka: is saved, and starts on the directory of the restore": Full(with_apache_kafka),
}
