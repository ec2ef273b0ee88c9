"""Switches from two brokers of Apache Kafka, whose leaders have acknowledged more than their followers have."""
import base64
import concurrent.futures
import contextlib
import functools
import re
import threading
import types
import uuid
from collections.abc import Callable, Iterator, Sequence

from fixtures.broker import await_ready, free_ports
from fixtures.check import Full, expect, expect_contains
from fixtures.jvm import QUICK_START

from .backups import Scene, call, servers, until
from .checks import KAFKA_TOOLS
from .mixed import Node

# Before 2.6, followers apply `max.message.bytes` too.
OLD = "2.4.1"
TOPIC = "orders"
# A follower gets new records only every eight seconds, and stays in sync. The high watermark stands still in between.
SLOW_FOLLOWERS = ["replica.fetch.min.bytes=100000000", "replica.fetch.wait.max.ms=8000", "replica.lag.time.max.ms=60000"]
JAVA = ["java", "-Xmx256m", *QUICK_START]
SWITCH = ["switch", "--all", "--quiet-time", "1s", "--timeout", "1m"]

Brokers = list[types.SimpleNamespace]


@contextlib.contextmanager
def brokers(scene: Scene, version: str, count: int, settings: Sequence[str]) -> Iterator[Brokers]:
    home, (quorum, *ports) = scene.folder("source"), free_ports(count + 1)
    cluster_id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
    with contextlib.ExitStack() as stack:

        def start(name: str, path: str, main: str, lines: Callable[[Node], list[str]]) -> None:
            node = Node(name, home, None, None)
            file = node.home / "server.properties"
            file.write_text("".join(f"{line}\n" for line in lines(node)))
            if version != OLD:
                call([*JAVA, "-cp", path, "kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", file])
            node.command = [*JAVA, "-cp", path, main, file]
            node.start()
            stack.callback(node.end, 9)

        def of_broker(number: int, node: Node) -> list[str]:
            listener = f"listeners=PLAINTEXT://127.0.0.1:{ports[number]}"
            common = [f"log.dirs={node.data}", "log.cleaner.dedupe.buffer.size=4000000", "offsets.topic.replication.factor=1"]
            if version == OLD:
                keeper = [f"zookeeper.connect=127.0.0.1:{quorum}", "zookeeper.connection.timeout.ms=60000"]
                return [f"broker.id={number}", listener, *keeper, "zookeeper.session.timeout.ms=30000", *common, *settings]
            return [
                f"node.id={number}",
                "process.roles=broker" + ("" if number else ",controller"),
                listener + ("" if number else f",CONTROLLER://127.0.0.1:{quorum}"),
                f"controller.quorum.voters=0@127.0.0.1:{quorum}",
                "controller.listener.names=CONTROLLER",
                *common,
                *settings,
            ]

        if version == OLD:
            jars = scene.cache.jars(f"kafka-{OLD}", [f"org.apache.kafka:kafka_2.12:{OLD}"])
            keeper = [f"clientPort={quorum}", "clientPortAddress=127.0.0.1", "admin.enableServer=false"]
            main = "org.apache.zookeeper.server.ZooKeeperServerMain"
            start("zookeeper", f"{scene.cache.kafka_jars('3.9.2')}/jars/*", main, lambda it: [f"dataDir={it.data}", *keeper])
        else:
            jars = scene.cache.kafka_jars(version)
        for number in range(count):
            start(str(number), f"{jars}/jars/*", "kafka.Kafka", functools.partial(of_broker, number))
        source = [types.SimpleNamespace(bootstrap=f"127.0.0.1:{port}") for port in ports]
        for broker in source:
            await_ready(broker.bootstrap, lambda: None)
        yield source


def write(scene: Scene, source: Brokers) -> set[str]:
    """Returns the partition and the offset of each record that was acknowledged."""
    records = "".join(f"key-{number}:{'v' * 100}\n" for number in range(20))
    done = scene.kcat(servers(source), "-P", "-t", TOPIC, "-K", ":", "-X", "acks=1", "-vvv", stdin=records, check=False)
    return {" ".join(place) for place in re.findall(r"delivered to partition (\d+) \(offset (\d+)\)", done.stderr)}


@contextlib.contextmanager
def producing(scene: Scene, source: Brokers, acknowledged: set[str]) -> Iterator[None]:
    ended = threading.Event()

    def produce() -> None:
        while not ended.wait(0.05):
            acknowledged.update(write(scene, source))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        producer = pool.submit(produce)
        try:
            until("acknowledgements", lambda: len(acknowledged) > 200)
            yield
        finally:
            ended.set()
        producer.result()


def switch_with_acks_1(version: str, scene: Scene) -> None:
    acknowledged: set[str] = set()
    with brokers(scene, version, 2, SLOW_FOLLOWERS) as source, scene.nodes("target", 1) as target:
        create = ["--create", "--topic", TOPIC, "--partitions", 4, "--replication-factor", 2]
        until("the topic", lambda: scene.kalda("topics", source, *create, check=False).returncode == 0)
        scene.kalda("mirror", target, "start", "--source", servers(source))
        with producing(scene, source, acknowledged):
            fenced = scene.kalda("mirror", target, *SWITCH, check=False)
        if fenced.returncode != 0:
            expect(version == OLD, fenced.stderr)
            expect_contains(fenced.stderr, "before 2.6", "--no-fence")
            described = scene.kalda("topics", source, "--describe", "--topic", TOPIC).stdout
            expect("max.message.bytes" not in described and len(re.findall(r"Isr: \d,\d", described)) == 4, described)
            acknowledged.update(write(scene, source))
            scene.kalda("mirror", target, *SWITCH, "--no-fence")
        lost = acknowledged - set(scene.read(servers(target), TOPIC, "%p %o\n"))
        expect(not lost, f"the target lacks {len(lost)} of {len(acknowledged)} acknowledged records")


def without_describe(scene: Scene) -> None:
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with (
        brokers(scene, KAFKA_TOOLS, 1, [authorizer, "allow.everyone.if.no.acl.found=true"]) as source,
        scene.nodes("target", 1) as target,
    ):
        scene.kalda("topics", source, "--create", "--topic", TOPIC)
        # The broker is this user too.
        scene.kalda("acls", source, "--add", "--allow-principal=User:ANONYMOUS", "--operation=ClusterAction", "--cluster")
        until("the ACL", lambda: "authoriz" in str(scene.kalda("acls", source, "--list", check=False)).lower())
        begun = scene.kalda("mirror", target, "start", "--source", servers(source))
        expect_contains(begun.stderr, "The source does not show its SCRAM users")


CHECKS: dict[str, Callable[[Scene], None]] = {
    **{
        f"replicated Kafka {it}: a switch loses no record of a producer with acks=1":
            Full(functools.partial(switch_with_acks_1, it))
        for it in (OLD, KAFKA_TOOLS)
    },
    "rights: a login without Describe on Apache Kafka's cluster starts a mirror": Full(without_describe),
}
