"""Mirrors with foreign clients: kcat writes and reads, and Java applications run transactions."""
import contextlib
import functools
import json
import os
import socket
import subprocess
import threading
import types
import urllib.request

from fixtures import cluster
from fixtures.broker import apache_broker, free_ports, started
from fixtures.cache import ROOM
from fixtures.check import Full, expect, expect_contains
from fixtures.jvm import QUICK_START

from . import backups, replicated_sources, slow_source
from .applications import Application
from .backups import COPIERS, background, call, expect_whole_transactions, servers, sizes, until
from .checks import KAFKA_TOOLS
from .mixed import Node

RECORDS = 6000
GROUPS = 10
OUTPUTS = [f"{name}-{side}" for name in COPIERS for side in "ab"]
TOPICS = ["in", "compacted", "trimmed", *OUTPUTS]
COMPACTED = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.001"]
# Old brokers are under test as sources.
UNDER_ZOOKEEPER = {"2.1.1": "kafka_2.12", "2.8.2": "kafka_2.13"}


@contextlib.contextmanager
def apache(scene, version):
    """One broker of this release."""
    home = scene.folder("source")
    if version not in UNDER_ZOOKEEPER:
        with apache_broker(scene.cache.kafka_jars(version), version, home) as broker:
            yield [broker]
        return
    old, newer = (scene.cache.jars(f"kafka-{it}", [f"org.apache.kafka:{UNDER_ZOOKEEPER[it]}:{it}"]) for it in (version, "2.8.2"))
    port, keeper_port = free_ports(2)
    java = ["java", "-Xmx256m", *QUICK_START, f"-Dlog4j2.configurationFile={old / 'server.properties'}", "-cp"]
    keeper = Node("zookeeper", home, None, None)
    (home / "zookeeper.properties").write_text(f"dataDir={keeper.data}\nclientPort={keeper_port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
    keeper.command = [*java, f"{scene.cache.kafka_jars('3.9.2')}/jars/*", "org.apache.zookeeper.server.ZooKeeperServerMain", home / "zookeeper.properties"]
    (home / "server.properties").write_text(
        f"broker.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port}\nzookeeper.connect=127.0.0.1:{keeper_port}\nzookeeper.connection.timeout.ms=60000\n"
        f"log.dirs={home / 'data'}\nlog.cleaner.backoff.ms=100\nlog.cleaner.dedupe.buffer.size=4000000\noffsets.topic.num.partitions=3\noffsets.topic.replication.factor=1\n"
        "transaction.state.log.num.partitions=3\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
    )
    # The ZooKeeper client of Kafka 2.1 does not work with Java 14 and later.
    path = ":".join([*map(str, (newer / "jars").glob("zookeeper*.jar")), f"{old}/jars/*"])
    keeper.start()
    try:
        with started([*java, path, "kafka.Kafka", home / "server.properties"], home, f"127.0.0.1:{port}"):
            yield [types.SimpleNamespace(bootstrap=f"127.0.0.1:{port}")]
    finally:
        keeper.end()


def status(scene, nodes, *arguments):
    return json.loads(scene.kalda("mirror", nodes, "status", "--json", *arguments, check=False).stdout or "{}")


def kill(node):
    node.process.kill()
    node.process.wait()


def fill(scene, source):
    for topic in TOPICS:
        settings = [part for setting in COMPACTED if topic == "compacted" for part in ("--config", setting)]
        scene.kalda("topics", source, "--create", "--topic", topic, "--partitions", 3, "--replication-factor", len(source), *settings)
    write = functools.partial(scene.kcat, servers(source), "-P", "-K", ":", "-H", "origin=kcat", "-z", "lz4", "-X", "enable.idempotence=true", "-t")
    write("in", stdin="".join(f"k{n}:v{n}\n" for n in range(RECORDS)))
    write("compacted", stdin="".join(f"k{n % 50}:{n}\n" for n in range(100)))

    def has_gaps():
        write("compacted", stdin="".join(f"k{n}:new\n" for n in range(20)))
        return len(scene.read(servers(source), "compacted")) < sizes(scene, source, "compacted")

    until("compaction", has_gaps)
    write("trimmed", "-p", 0, stdin="a:1\nb:2\nc:3\n")
    write("trimmed", "-p", 1, stdin="d:4\ne:5\n")
    deleted = [{"topic": "trimmed", "partition": partition, "offset": 2} for partition in (0, 1)]
    (scene.directory / "deleted.json").write_text(json.dumps({"version": 1, "partitions": deleted}))
    scene.kalda("delete-records", source, "--offset-json-file", scene.directory / "deleted.json")
    for group in range(GROUPS):
        scene.kalda("consumer-groups", source, "--reset-offsets", "--group", f"g{group}", "--topic", "in", "--to-offset", 10 + group, "--execute")


def contents(scene, nodes):
    latest = {line.split()[0]: line for line in sorted(scene.read(servers(nodes), "compacted", "%k %o %s\n"), key=lambda line: int(line.split()[1]))}
    groups = [scene.committed(nodes, group, "in") for group in (*COPIERS, *(f"g{n}" for n in range(GROUPS)))]
    return [scene.read(servers(nodes), topic) for topic in TOPICS if topic != "compacted"], latest, groups


def move(scene, source, target, disturb=lambda: None):
    """Mirrors while applications run transactions, stops them, switches, and lets them finish in the target."""
    fill(scene, source)
    with contextlib.ExitStack() as stack:
        copiers = [stack.enter_context(background(scene.copier(source, name, 2))) for name in COPIERS]
        scene.kalda("mirror", target, "start", "--source", servers(source))
        until("mirrored transactions", lambda: all(scene.committed(target, name, "in") for name in COPIERS))
        refused = scene.kcat(servers(target), "-P", "-t", "in", stdin="early\n", check=False)
        expect_contains(refused.stderr, "Policy violation")
        disturb()
        expect(all(copier.poll() is None for copier in copiers), "the applications ended too early")
        busy = scene.kalda("mirror", target, "switch", "--all", "--no-fence", "--timeout", "1s", check=False)
        expect_contains(busy.stderr, "nothing was switched")
    # The applications were killed. Their coordinator aborts what they left open.
    for name in COPIERS:
        scene.kalda("transactions", source, "forceTerminateTransaction", "--transactionalId", name)
    until("lag of 0", lambda: (it := status(scene, target)) and not it["problems"] and [topic["lag"] for topic in it["topics"]] == [0] * len(TOPICS))
    expect_contains(scene.kalda("mirror", target, "verify").stdout, f"in {len(TOPICS)} topics")
    switched = scene.kalda("mirror", target, "switch", "--all", "--quiet-time", "1s", "--timeout", "1m")
    expect_contains(switched.stdout, f"Switched {len(TOPICS)} topics. The mirror has ended.")
    expect(contents(scene, target) == contents(scene, source), "records or offsets differ")
    expect(all(0 < count < RECORDS for count in expect_whole_transactions(scene, target, "")), "the applications were not at work")
    with contextlib.ExitStack() as stack:
        for copier in [stack.enter_context(background(scene.copier(target, name, RECORDS))) for name in COPIERS]:
            output = copier.communicate(timeout=backups.SECONDS_MAX)[0]
            expect(copier.returncode == 0, output)
    expect(expect_whole_transactions(scene, target, "") == [RECORDS] * len(COPIERS), "the applications did not reach the end")
    scene.kcat(servers(target), "-P", "-t", "trimmed", "-p", 1, stdin="f\n")
    expect(scene.read(servers(target), "trimmed", "%p %o %s\n") == ["0 2 3", "1 2 f"], "the trimmed logs have other offsets")


def from_apache(version, scene):
    with apache(scene, version) as source, scene.nodes("target", 1) as target:
        move(scene, source, target)


def with_kills(scene):
    with scene.nodes("source", 3) as source, scene.nodes("target", 3) as target:
        def disturb():
            # The first node of the target also copies the offsets of the groups.
            for node in (target[0], source[1]):
                kill(node)
                others = target[1:]
                before = sum(scene.committed(others, "new", "in").values())
                until("progress without the node", lambda: sum(scene.committed(others, "new", "in").values()) > before + 20)
                node.start()
                node.await_ready()

        move(scene, source, target, disturb)


def move_group(scene, source, target, protocol):
    """A group cannot be switched while it has a member, and then continues with the next record."""
    topic = f"for-{protocol}"
    consume = ["--topic", topic, "--group", protocol, "--from-beginning", "--command-property", f"group.protocol={protocol}", "--command-property", "auto.commit.interval.ms=100"]
    switch = ["switch", "--group", protocol, "--quiet-time", "1s", "--timeout"]
    scene.kalda("topics", source, "--create", "--topic", topic)
    scene.kcat(servers(source), "-P", "-t", topic, stdin="a\nb\n")
    with background([scene.binary, "console-consumer", "--bootstrap-server", servers(source), *consume]) as member:
        until("a commit", lambda: scene.committed(target, protocol, topic) == {0: 2})
        expect_contains(scene.kalda("mirror", target, *switch, "1s", check=False).stderr, "it has members in the source")
        member.terminate()
        member.wait()
    scene.kcat(servers(source), "-P", "-t", topic, stdin="c\n")
    scene.kalda("mirror", target, *switch, "1m")
    read = scene.kalda("console-consumer", target, *consume, "--max-messages", 1).stdout
    expect(read == "c\n", f"the {protocol} group continues with {read}")


def groups_and_back(scene):
    jars = scene.cache.kafka_jars(KAFKA_TOOLS)
    with apache(scene, KAFKA_TOOLS) as source, scene.nodes("target", 1) as target:
        scene.kalda("topics", source, "--create", "--topic", "jobs")
        scene.kcat(servers(source), "-P", "-t", "jobs", stdin="a\nb\nc\n")
        scene.kalda("configs", source, "--alter", "--group", "workers", "--add-config", "share.auto.offset.reset=earliest")
        scene.kalda("configs", source, "--alter", "--client", "app", "--add-config", "producer_byte_rate=1000000")
        scene.kalda("console-share-consumer", source, "--topic", "jobs", "--group", "workers", "--max-messages", 3)
        scene.kalda("mirror", target, "start", "--source", servers(source))
        expect_contains(scene.kalda("configs", target, "--describe", "--client", "app").stdout, "producer_byte_rate")
        scene.kalda("mirror", target, "switch", "--group", "workers", "--quiet-time", "1s", "--timeout", "1m")
        scene.kcat(servers(source), "-P", "-t", "jobs", stdin="d\n")
        until("the new record", lambda: sizes(scene, target, "jobs") == 4)
        read = scene.kalda("console-share-consumer", target, "--topic", "jobs", "--group", "workers", "--max-messages", 1)
        expect(read.stdout == "d\n", f"the share group continues with {read.stdout}")
        for protocol in ("classic", "consumer"):
            move_group(scene, source, target, protocol)
        refused = scene.kalda("mirror", source, "start", "--source", servers(target), check=False)
        expect_contains(refused.stderr, "cannot run a mirror")
    (target[0].directory / "data").rename(scene.folder("again") / "kafka-data")
    with apache_broker(jars, KAFKA_TOOLS, scene.directory / "again") as again:
        until("leaders", lambda: sizes(scene, [again], "jobs") == 4)
        expect(scene.read(again.bootstrap, "jobs", "%o %s\n") == ["0 a", "1 b", "2 c", "3 d"], "Apache Kafka serves other records")


def with_logins(scene):
    plain, secret = "org.apache.kafka.common.security.plain.PlainLoginModule required", os.urandom(8).hex()
    secure = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        f"listener.name.plaintext.plain.sasl.jaas.config={plain} username=admin password=admin user_admin=admin user_reader={secret};",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin;User:ANONYMOUS",
    ]

    def login(name, user, password):
        (scene.directory / name).write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={plain} username={user} password={password};\n")
        return scene.directory / name

    admin, reader = ["--command-config", login("admin", "admin", "admin")], login("reader", "reader", secret)
    source, target = (cluster.create(scene.binary, scene.folder(name), 1, secure) for name in ("source", "target"))
    allow = lambda nodes, operations, *resource: scene.kalda("acls", nodes, *admin, "--add", "--allow-principal", "User:reader", *(f"--operation={it}" for it in operations), *resource)
    start = lambda file: scene.kalda("mirror", target, "start", *admin, "--source", servers(source), "--source-config", file, check=False)
    with contextlib.ExitStack() as stack:
        for nodes in (source, target):
            nodes[0].start()
            stack.callback(nodes[0].stop)
            until("a broker", lambda: scene.kalda("broker-api-versions", nodes, *admin, check=False).returncode == 0)
        for topic in ("orders", "payments"):
            scene.kalda("topics", source, *admin, "--create", "--topic", topic)
        call([scene.binary, "console-producer", "--bootstrap-server", servers(source), *admin, "--topic", "orders"], "one\n")
        scene.kalda("configs", source, *admin, "--alter", "--user", "alice", "--add-config", "SCRAM-SHA-512=[password=wonder]")
        expect_contains(start(login("wrong", "reader", "guess")).stderr, "Authentication failed")
        allow(source, ["Describe"], "--cluster")
        allow(source, ["Describe"], "--topic", "*", "--group", "*")
        expect_contains(start(reader).stderr, "orders: this user may not read it", "the settings of payments")
        expect(not scene.kalda("topics", target, *admin, "--list").stdout.strip(), "a topic was created")
        allow(source, ["Read", "DescribeConfigs"], "--topic", "*")
        allow(target, ["AlterConfigs"], "--cluster")
        refused = scene.kalda("configs", target, "--command-config", reader, "--alter", "--broker-defaults", "--add-config", f"mirror.source.config.file={reader}", check=False)
        expect_contains((refused.stdout + refused.stderr).lower(), "authorization")
        begun = start(reader)
        expect(begun.returncode == 0, begun.stdout + begun.stderr)
        expect_contains(begun.stderr, "These users need a new password: alice.")
        described = scene.kalda("configs", target, *admin, "--describe", "--broker-defaults").stdout
        scene.kalda("mirror", target, "switch", *admin, "--all", "--no-fence", "--source-config", reader, "--quiet-time", "1s", "--timeout", "1m")
        read = scene.kalda("console-consumer", target, "--command-config", reader, "--topic", "orders", "--partition", 0, "--offset", 0, "--max-messages", 1)
        expect(read.stdout == "one\n", "the ACLs of the source do not apply")
    expect(secret not in described + target[0].output().read_text(), "the password is shown")


def move_running(scene, source, target, types, switch):
    """Ten groups of each type and a producer run during the switch, and then start at the target."""
    application = Application(scene, "Java", "busy", [f"{type}-{n}" for type in types for n in range(GROUPS)])
    scene.kalda("topics", source, "--create", "--topic", "busy", "--partitions", 3, "--replication-factor", len(source))
    for group in (it for it in application.groups if it.startswith("share")):
        scene.kalda("configs", source, "--alter", "--group", group, "--add-config", "share.auto.offset.reset=earliest")
    with application.running(servers(source)):
        application.await_progress()
        scene.kalda("mirror", target, "start", "--source", servers(source))
        application.await_progress()
        switch()
    refused = len(application.numbers["failed"])
    expect(refused > 0, "the producer has not met the fence")
    with application.running(servers(target)):
        application.await_progress()
    application.expect_stored(servers(target))
    application.expect_read_once()
    expect(len(application.numbers["failed"]) == refused, "the target has refused records")


def fenced(scene, target):
    return [scene.binary, "mirror", "switch", "--bootstrap-server", servers(target), "--all", "--quiet-time", "3s", "--timeout", "1m"]


def running_from_apache(version, scene):
    types = ["classic", "consumer", "share", "streams"] if version == KAFKA_TOOLS else ["classic"]
    with apache(scene, version) as source, scene.nodes("target", 1) as target:
        move_running(scene, source, target, types, lambda: call(fenced(scene, target)))


def running_with_kills(scene):
    with scene.nodes("source", 3) as source, scene.nodes("target", 3) as target:
        state = lambda nodes: scene.kalda("topics", nodes, "--describe", "--topic", "busy", check=False).stdout

        def switch():
            with background(fenced(scene, target)):
                until("fence", lambda: "mirror.state=switching" in state(source))
            with background(fenced(scene, target)) as tool:
                for node in (source[0], target[0]):
                    kill(node)
                tool.communicate(timeout=120)
            for node in (source[0], target[0]):
                node.start()
                node.await_ready()
            # The same command continues, unless it has succeeded.
            until("switch", lambda: "mirror.state" not in state(target) or call(fenced(scene, target), check=False).returncode == 0)

        move_running(scene, source, target, ["classic"], switch)


@contextlib.contextmanager
def forwarding(leads_to):
    """An address for the first connection of clients, like a name in the DNS."""
    def copy(one, other):
        with contextlib.suppress(OSError):
            while data := one.recv(65536):
                other.sendall(data)
        with contextlib.suppress(OSError):
            other.shutdown(socket.SHUT_RDWR)

    def accept(listener):
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                host, port = leads_to().split(":")
                broker = socket.create_connection((host, int(port)))
                for pair in ((client, broker), (broker, client)):
                    threading.Thread(target=copy, args=pair, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


def without_restart(scene):
    application = Application(scene, "Java", "busy", ["classic", "consumer", "streams"])
    with scene.nodes("source", 1) as source, scene.nodes("target", 1) as target:
        current = source
        scene.kalda("topics", source, "--create", "--topic", "busy", "--partitions", 3)
        # The leader epochs of the source are above 0.
        kill(source[0])
        source[0].start()
        source[0].await_ready()
        with forwarding(lambda: servers(current)) as address, application.running(address):
            scene.kalda("mirror", target, "start", "--source", servers(source))
            application.await_progress()
            call(fenced(scene, target))
            current, copied = target, max(application.numbers["ok"])
            kill(source[0])
            application.await_progress(400)
        source[0].start()
        application.expect_stored(servers(target))
    # A member can read in the target before it has joined there, and then goes back to its commit.
    application.expect_read_once(up_to=copied)
    expect(not application.numbers["failed"], "records have failed")


def over_tls(scene):
    home, (secure, metrics) = scene.folder("certificates"), free_ports(2)
    subprocess.run(["sh", "-e", ROOM / "data/certificates/pem.sh"], cwd=home, check=True, capture_output=True)
    settings = [f"listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},SSL://127.0.0.1:{secure}", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL", "ssl.client.auth=required"]
    (home / "login").write_text("security.protocol=SSL\n" + (home / "client.properties").read_text())
    with scene.nodes("source", 1, settings + (home / "server.properties").read_text().split()) as source, scene.nodes("target", 1, [f"metrics.listener=127.0.0.1:{metrics}"]) as target:
        scene.kalda("topics", source, "--create", "--topic", "t")
        scene.kcat(servers(source), "-P", "-t", "t", stdin="a\nb\n")
        scene.kalda("mirror", target, "start", "--source", f"127.0.0.1:{secure}", "--source-config", home / "login")
        page = lambda: urllib.request.urlopen(f"http://127.0.0.1:{metrics}/metrics").read().decode()
        until("metrics", lambda: 'kalda_mirror_lag{topic="t"} 0' in page() and "kalda_mirror_problems 0" in page())
        scene.kalda("mirror", target, "switch", "--all", "--fence", "--source-config", home / "login", "--quiet-time", "1s", "--timeout", "1m")
        expect(scene.read(servers(target), "t") == scene.read(servers(source), "t"), "the records differ")


CHECKS = {
    **{f"Apache Kafka {it}: applications move with their transactions and offsets": Full(functools.partial(from_apache, it)) for it in (KAFKA_TOOLS, "3.9.2", *UNDER_ZOOKEEPER)},
    **{f"Apache Kafka {it}: a fenced switch while a producer and ten groups of each type run": Full(functools.partial(running_from_apache, it), alone=True) for it in (KAFKA_TOOLS, "3.9.2", *UNDER_ZOOKEEPER)},
    **replicated_sources.CHECKS,
    "slow store: empty responses below the high watermark get a longer wait, and then are a problem": Full(slow_source.with_a_slow_store),
    "fence with kills: the tool and a node of each cluster are killed during the switch": Full(running_with_kills),
    "no restart: a Java producer and consumers follow their bootstrap address to the target": Full(without_restart),
    "TLS: a source that needs a certificate; the lag is a metric": Full(over_tls),
    "kills: the same between two Kalda clusters, while a node of each is killed": Full(with_kills),
    "groups: share, classic and consumer groups move first; Apache Kafka starts on the directory of a running mirror": Full(groups_and_back),
    "logins: a wrong password and missing rights are named; ACLs move; no password is shown": Full(with_logins),
}
