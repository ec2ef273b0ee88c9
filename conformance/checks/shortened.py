"""Apache Kafka starts on a metadata log that Kalda has shortened, leads with it, and joins a cluster that has one."""
import functools
import os
import pathlib
import re
import signal
import subprocess
from collections.abc import Callable

from fixtures.broker import free_ports
from fixtures.check import expect

from .mixed import CLUSTER_ID, KAFKA, TOOL_SECONDS_MAX, Cluster, Node, eventually, kafka, kalda

VOTERS = (1, 2, 3)


class ShortenedLog:
    """Three controllers of Kalda. Kafka joins as a broker, and then replaces one of them."""

    def __init__(self, cluster: Cluster, directory: pathlib.Path) -> None:
        self.cluster = cluster
        self.directory = directory
        self.lines: list[str] = []
        ports = free_ports(7)
        self.ports = dict(zip((*VOTERS, KAFKA), ports[:4], strict=True))
        self.controllers = dict(zip(VOTERS, ports[4:], strict=True))
        os.environ["CLUSTER_ID"] = CLUSTER_ID
        for number in VOTERS:
            self.start_kalda(number)

    def settings(self, number: int) -> list[str]:
        controller = f",CONTROLLER://127.0.0.1:{self.controllers[number]}" if number in VOTERS else ""
        return [
            "process.roles=broker,controller" if number in VOTERS else "process.roles=broker",
            f"listeners=PLAINTEXT://127.0.0.1:{self.ports[number]}{controller}",
            "controller.quorum.voters=" + ",".join(f"{voter}@127.0.0.1:{port}" for voter, port in self.controllers.items()),
            "controller.listener.names=CONTROLLER",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "metadata.max.retention.bytes=300000",
            "metadata.log.max.record.bytes.between.snapshots=100000",
        ]

    def start_kalda(self, number: int) -> None:
        kalda(self.cluster, self.cluster.binary, number, self.directory, self.ports[number], self.settings(number)).start()

    def start_kafka(self, number: int) -> None:
        kafka(self.cluster, number, self.directory, self.ports[number], self.settings(number), ["--ignore-formatted"]).start()

    def tool(self, name: str, *arguments: str) -> str:
        """Kalda's own tools start faster."""
        command = [self.cluster.binary, name, "--bootstrap-server", self.cluster.bootstrap(), *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TOOL_SECONDS_MAX)
        expect(done.returncode == 0, f"{name}: {done.stdout}{done.stderr}")
        return done.stdout

    def create(self, topic: str, replicas: str) -> None:
        arguments = ["--create", "--topic", topic, "--replica-assignment", replicas]
        eventually(lambda: self.tool("topics", *arguments), f"the brokers {replicas}")

    def outgrow(self, *numbers: int) -> None:
        """Changes a setting until these nodes have deleted all the metadata records that they had."""
        nodes = [self.cluster.nodes[number] for number in numbers]
        before = [max(bases(node)) for node in nodes]
        for change in range(100, 130):
            value = ",".join(f"{index}:{change}" for index in range(1000, 4000))
            arguments = ["--alter", "--topic", "changing", "--add-config", f"leader.replication.throttled.replicas=[{value}]"]
            eventually(functools.partial(self.tool, "configs", *arguments), "a change")
        eventually(lambda: all(min(bases(node)) > last for node, last in zip(nodes, before, strict=True)), "shorter logs")

    def serves_with(self, *numbers: int) -> None:
        eventually(lambda: self.cluster.partition("kept")[2] == list(numbers), f"the ISR {numbers}")
        self.lines.append(f"line {len(self.lines)}")
        self.cluster.produce("kept", self.lines[-1:])
        expect(self.cluster.consume("kept", len(self.lines)) == self.lines, "other lines were read")

    def leader(self) -> int:
        found = re.search(r"^LeaderId: +(\d+)$", self.tool("metadata-quorum", "describe", "--status"), re.MULTILINE)
        return int(found.group(1)) if found else 0

    def joins(self) -> None:
        self.create("changing", "1:2:3")
        self.outgrow(*VOTERS)
        self.start_kafka(KAFKA)
        self.create("kept", f"{KAFKA}:1:2:3")
        self.serves_with(*VOTERS, KAFKA)

    def returns(self) -> None:
        broker = self.cluster.nodes[KAFKA]
        broker.end()
        self.outgrow(*VOTERS)
        start = min(min(bases(self.cluster.nodes[number])) for number in VOTERS)
        broker.start()
        self.serves_with(*VOTERS, KAFKA)
        expect(min(bases(broker)) >= start, "no snapshot has replaced its log")
        broker.end()

    def takes_over(self) -> None:
        self.outgrow(*VOTERS)
        self.cluster.nodes[3].end(signal.SIGKILL)
        eventually(lambda: self.cluster.partition("kept")[2] == [1, 2], "the killed node to leave the ISR")
        self.start_kafka(3)
        self.serves_with(*VOTERS)

    def leads(self) -> None:
        """Only Kafka has the newest records when the voter that is behind returns, so no other node can be elected."""
        self.cluster.nodes[1].end()
        self.outgrow(2)
        self.cluster.nodes[2].end(signal.SIGKILL)
        self.start_kalda(1)
        eventually(lambda: self.leader() == 3, "Kafka to lead the quorum")
        self.start_kalda(2)
        self.serves_with(*VOTERS)
        self.outgrow(1, 2)

    def checks(self) -> list[tuple[str, Callable[[], None]]]:
        return [
            ("a new broker of Kafka joins", self.joins),
            ("it returns from behind the start of the log", self.returns),
            ("Kafka starts as a voter on the shortened log of a killed Kalda", self.takes_over),
            ("it leads with that log, and Kalda's voters shorten theirs", self.leads),
        ]


def bases(node: Node) -> list[int]:
    """The base offsets of the segments of its metadata log."""
    return [int(path.stem) for path in node.data.glob("__cluster_metadata-0/*.log")]
