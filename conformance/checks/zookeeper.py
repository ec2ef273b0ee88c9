"""A cluster that begins under ZooKeeper, moves to KRaft with Apache Kafka 3.9, and goes on with Kalda: the way that
`docs/migrating-from-kafka.md` describes. Before it has moved, Kalda must leave the broker's directory alone.
"""
import hashlib
import re
import subprocess

from fixtures.broker import free_ports
from fixtures.check import expect, expect_contains

from .mixed import Cluster, Node, eventually

# The last release with ZooKeeper.
VERSION = "3.9.2"
BROKER = 1
CONTROLLER = 3000
LINES = [f"line {number}" for number in range(50)]


def tree(directory):
    """The digest of every file; the lock file is of no matter."""
    files = (path for path in directory.rglob("*") if path.is_file() and path.name != ".lock")
    return {str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


class FromZookeeper:
    def __init__(self, cache, binary, home):
        self.cluster = Cluster(cache.kafka_jars(VERSION), binary)
        self.binary = binary
        self.home = home
        self.zookeeper, self.client, self.controller = free_ports(3)
        self.keeper = Node("zookeeper", home, None, None)
        self.broker = Node(BROKER, home, self.client, None)
        self.quorum = Node(CONTROLLER, home, None, None)
        self.processes = [self.broker, self.quorum, self.keeper]
        self.common = [
            f"controller.quorum.voters={CONTROLLER}@127.0.0.1:{self.controller}",
            "controller.listener.names=CONTROLLER",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ]
        self.migrating = [f"zookeeper.connect=127.0.0.1:{self.zookeeper}", "zookeeper.metadata.migration.enable=true"]
        self.of_broker = [
            f"listeners=PLAINTEXT://127.0.0.1:{self.client}",
            "inter.broker.listener.name=PLAINTEXT",
            f"log.dirs={self.broker.data}",
            "offsets.topic.num.partitions=1",
            "offsets.topic.replication.factor=1",
            "group.initial.rebalance.delay.ms=0",
        ]
        self.of_controller = ["process.roles=controller", f"node.id={CONTROLLER}", f"listeners=CONTROLLER://127.0.0.1:{self.controller}", f"log.dirs={self.quorum.data}"]

    def properties(self, node, lines):
        path = node.home / "server.properties"
        path.write_text("".join(f"{line}\n" for line in lines))
        return str(path)

    def kafka(self, node, lines, main="kafka.Kafka"):
        node.end()
        java = [*self.cluster.java("-Xmx256m")[:-3], f"-Dlog4j2.configurationFile={self.cluster.jars / 'server.properties'}", *self.cluster.java()[-2:]]
        node.command = [*java, main, self.properties(node, lines)]
        node.start()

    def kalda(self, node, lines):
        node.end()
        node.command = [self.binary, "start", self.properties(node, lines)]
        node.start()

    def tool(self, name, *arguments, stdin=""):
        command = [self.binary, name, "--bootstrap-server", f"127.0.0.1:{self.client}", *arguments]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60)

    def read(self):
        done = self.tool("console-consumer", "--topic", "kept", "--from-beginning", "--max-messages", str(len(LINES)), "--timeout-ms", "10000")
        return done.stdout.splitlines() == LINES

    def under_zookeeper(self):
        self.kafka(self.keeper, [f"dataDir={self.keeper.data}", f"clientPort={self.zookeeper}", "admin.enableServer=false"], "org.apache.zookeeper.server.quorum.QuorumPeerMain")
        self.kafka(self.broker, [f"broker.id={BROKER}", self.migrating[0], *self.of_broker])
        eventually(lambda: self.tool("topics", "--create", "--topic", "kept", "--partitions", "1").returncode == 0, "the topic")
        text = "".join(f"{line}\n" for line in LINES)
        expect(self.tool("console-producer", "--topic", "kept", stdin=text).returncode == 0, "nothing was written")
        eventually(self.read, "the lines")

    def left_alone(self):
        self.broker.end()
        before = tree(self.broker.data)
        path = self.properties(self.broker, [f"broker.id={BROKER}", self.migrating[0], *self.of_broker])
        done = subprocess.run([self.binary, "start", path], capture_output=True, text=True, timeout=60)
        expect(done.returncode == 1, f"it ended with exit code {done.returncode}")
        expect_contains(done.stdout + done.stderr, "migrate its cluster to KRaft with Kafka 3.9 first")
        expect(tree(self.broker.data) == before, "its files are others")

    def to_kraft(self):
        cluster_id = re.search("cluster.id=(.*)", (self.broker.data / "meta.properties").read_text()).group(1).replace("\\", "")
        controller = [*self.of_controller, *self.common]
        self.cluster.tool("kafka-storage", "format", f"--cluster-id={cluster_id}", "-c", self.properties(self.quorum, [*controller, *self.migrating]))
        self.kafka(self.quorum, [*controller, *self.migrating])
        self.kafka(self.broker, [f"broker.id={BROKER}", "inter.broker.protocol.version=3.9", *self.of_broker, *self.common, *self.migrating])
        eventually(lambda: "Completed migration of metadata from ZooKeeper to KRaft" in self.quorum.output(), "the migration")
        self.kafka(self.broker, self.as_broker())
        eventually(self.read, "the lines")
        self.refused_at_each_start(self.broker, self.as_broker())
        self.refused_at_each_start(self.quorum, controller)
        self.kafka(self.broker, self.as_broker())
        self.kafka(self.quorum, controller)
        eventually(lambda: "Completing the ZK migration" in self.quorum.output(), "the end of the migration")
        self.keeper.end()

    def refused_at_each_start(self, node: Node, lines: list[str]) -> None:
        node.end()
        for _ in range(2):
            done = subprocess.run([self.binary, "start", self.properties(node, lines)], capture_output=True, text=True, timeout=60)
            expect(done.returncode == 1, f"it ended with exit code {done.returncode}")
            expect_contains(done.stdout + done.stderr, "from ZooKeeper")

    def as_broker(self):
        return ["process.roles=broker", f"node.id={BROKER}", *self.of_broker, *self.common]

    def to_kalda(self):
        self.kalda(self.broker, self.as_broker())
        eventually(self.read, "the lines at Kalda's broker")
        self.kalda(self.quorum, [*self.of_controller, *self.common])
        eventually(lambda: self.tool("topics", "--create", "--topic", "new", "--partitions", "1").returncode == 0, "a topic of Kalda's controller")
        expect(self.read(), "the lines are others")

    def and_back(self):
        self.kafka(self.quorum, [*self.of_controller, *self.common])
        self.kafka(self.broker, self.as_broker())
        eventually(self.read, "the lines at Kafka's broker")

    def steps(self):
        return [
            ("kafka is filled", self.under_zookeeper),
            ("kalda leaves the directory alone", self.left_alone),
            ("kafka moves to kraft", self.to_kraft),
            ("kalda has all of it", self.to_kalda),
            ("kafka has all of it again", self.and_back),
        ]

    def end(self):
        for node in self.processes:
            node.end()
