"""Leaders change on purpose while sarama and librdkafka write with acks=1. No acknowledged record may be lost.

The pauses are printed, and not checked: they depend on the machine.
"""
import collections
import contextlib
import json
import pathlib
import subprocess
import time
from collections.abc import Callable, Iterator

from fixtures.broker import BrokerFailed
from fixtures.cluster import create

CLIENTS = ("sarama", "librdkafka")
PARTITIONS = 3
SECONDS_MAX = 120
SETTINGS = ["metrics.listener=", "balance=off", "auto.leader.rebalance.enable=false", "min.insync.replicas=1"]


class Cluster:
    """Three nodes, and a topic for each client."""

    def __init__(self, binary: str, directory: pathlib.Path) -> None:
        self.binary, self.directory = binary, directory
        self.nodes = create(binary, directory, 3, SETTINGS)
        self.bootstrap = ",".join(node.bootstrap for node in self.nodes)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self.binary, *arguments, "--bootstrap-server", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)

    def kalda(self, *arguments: str) -> str:
        """Repeats a command until it succeeds, because it may come before the cluster is ready for it."""
        deadline = time.monotonic() + SECONDS_MAX
        while (done := self.run(*arguments)).returncode != 0:
            if time.monotonic() > deadline:
                raise BrokerFailed(f"{arguments}:\n{done.stdout}{done.stderr}")
            time.sleep(0.1)
        return done.stdout

    def reassign(self, turn: int, count: int) -> None:
        """Gives each partition `count` replicas, beginning with another broker in each turn."""
        partitions = [
            {"topic": topic, "partition": index, "replicas": [(turn + index + at) % 3 + 1 for at in range(count)]}
            for topic in CLIENTS
            for index in range(PARTITIONS)
        ]
        plan = self.directory / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": partitions}))
        self.kalda("reassign-partitions", "--execute", "--reassignment-json-file", str(plan))
        while "No partition reassignments" not in self.kalda("reassign-partitions", "--list"):
            time.sleep(0.05)

    def elect(self) -> None:
        self.kalda("leader-election", "--election-type", "preferred", "--all-topic-partitions")

    def move_by_election(self, turn: int) -> None:
        self.reassign(turn, 3)
        self.elect()

    def move_by_reassignment(self, turn: int) -> None:
        self.reassign(turn, 2)

    def restart(self, turn: int) -> None:
        node = self.nodes[turn % 3]
        node.stop()
        node.start()
        node.await_ready()
        self.kalda("cluster", "health")
        self.elect()

    def drain(self, turn: int) -> None:
        self.kalda("broker", "drain", str(turn % 3 + 1))
        self.kalda("broker", "undrain", str(turn % 3 + 1))
        self.elect()

    def stored(self, topic: str) -> collections.Counter[int]:
        self.kalda("cluster", "health")
        return collections.Counter(map(int, self.kalda("consume", "-t", topic, "-e", "-o", "beginning").split()))


@contextlib.contextmanager
def producing(command: list[str], output: pathlib.Path) -> Iterator[None]:
    with output.open("a") as lines, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=lines) as producer:
        size = output.stat().st_size
        while output.stat().st_size == size and producer.poll() is None:
            time.sleep(0.05)
        yield
    if producer.returncode != 0:
        raise BrokerFailed(f"{command[0]} ended with exit code {producer.returncode}")


def check(cluster: Cluster, programs: dict[str, list[str]], change: Callable[[int], None], count: int) -> bool:
    """Prints what each client saw during `count` changes. Returns whether no record was lost."""
    for topic in CLIENTS:
        cluster.kalda("topics", "--create", "--topic", topic, "--partitions", str(PARTITIONS), "--replication-factor", "3")
    outputs = {client: cluster.directory / f"{change.__name__}-{client}" for client in CLIENTS}
    with contextlib.ExitStack() as stack:
        for client in CLIENTS:
            stack.enter_context(producing([*programs[client], cluster.bootstrap, client], outputs[client]))
        for turn in range(count):
            change(turn)
            # The producers find the new leaders and write to them.
            time.sleep(0.3)
    is_whole = True
    for client in CLIENTS:
        rows = [line.split() for line in outputs[client].read_text().splitlines()]
        acknowledged = {int(number) for outcome, number, _ in rows if outcome == "ok"}
        stored, waits = cluster.stored(client), sorted(int(row[2]) for row in rows)
        lost = acknowledged - set(stored)
        is_whole &= not lost and bool(acknowledged)
        print(
            f"{'FAIL' if lost or not acknowledged else 'ok'}  {client}  {count} x {change.__name__}: "
            f"{len(acknowledged)} acknowledged, {len(lost)} lost, {stored.total() - len(stored)} twice, "
            f"{len(rows) - len(acknowledged)} failed; longest wait {waits[-1]} ms, p99 {waits[len(waits) * 99 // 100]} ms",
            flush=True,
        )
        cluster.kalda("topics", "--delete", "--topic", client)
    return is_whole
