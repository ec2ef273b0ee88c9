"""Three brokers, each on an imitated cloud disk whose latency can be changed, and producers that run all along."""
import contextlib
import dataclasses
import pathlib
import re
import subprocess

from fixtures.broker import free_ports
from fixtures.cache import Cache
from fixtures.check import expect
from fixtures.cloud_disk import Disk, DiskKind
from fixtures.processes import call, started, until

BROKERS = [1, 2, 3]


@dataclasses.dataclass(frozen=True)
class Shape:
    has_own_controllers: bool
    disk: DiskKind
    settings: tuple[str, ...] = ()
    # `{}` stands for the id of the node.
    host: str = "127.0.0.1"
    launcher: tuple[str, ...] = ()


class Cluster:
    def __init__(self, stack: contextlib.ExitStack, cache: Cache, binary: str, directory: pathlib.Path, shape: Shape) -> None:
        self.binary, self.directory = binary, directory
        voters = [4, 5, 6] if shape.has_own_controllers else BROKERS
        free = iter(free_ports(12))
        clients, controllers = {id: next(free) for id in BROKERS}, {id: next(free) for id in voters}
        self.metrics = {id: next(free) for id in sorted({*BROKERS, *voters})}
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in clients.values())
        self.disks = {id: Disk(stack, cache, directory / str(id), shape.disk) for id in self.metrics}
        self.processes: dict[int, subprocess.Popen[str]] = {}
        for id, disk in self.disks.items():
            own = [it for it in [("broker", "PLAINTEXT", clients), ("controller", "CONTROLLER", controllers)] if id in it[2]]
            settings = [
                f"node.id={id}",
                "process.roles=" + ",".join(role for role, _, _ in own),
                "listeners=" + ",".join(f"{name}://{shape.host.format(id)}:{ports[id]}" for _, name, ports in own),
                "controller.listener.names=CONTROLLER",
                "controller.quorum.voters=" + ",".join(f"{it}@{shape.host.format(it)}:{controllers[it]}" for it in voters),
                f"metrics.listener=127.0.0.1:{self.metrics[id]}",
                f"log.dirs={disk.path / 'data'}",
                "min.insync.replicas=2",
                "http.listener=",
                "schema.registry.listener=",
                *shape.settings,
            ]
            command = [*shape.launcher, binary, "start", *(part for setting in settings for part in ("--override", setting))]
            self.processes[id] = stack.enter_context(started(command, directory / str(id) / "log"))
        until("three brokers serve", lambda: "3 of 3" in self.kalda("cluster", "health").stdout)

    def kalda(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, *arguments, "--bootstrap-server", self.bootstrap], capture_output=True, text=True)

    def create(self, topic: str, partitions: int, *settings: str) -> None:
        configs = (part for setting in settings for part in ("--config", setting))
        sizes = ["--partitions", str(partitions), "--replication-factor", "3"]
        created = self.kalda("topics", "--create", "--topic", topic, *sizes, *configs)
        expect(created.returncode == 0, created.stderr)

    def settle(self) -> None:
        """Waits until all replicas are in sync, and gives each broker its partitions back."""
        until("the cluster is healthy", lambda: self.kalda("cluster", "health").returncode == 0)
        self.kalda("leader-election", "--election-type", "preferred", "--all-topic-partitions")

    def logged(self, pattern: str) -> list[str]:
        """The matching lines of all nodes, each after the id of its node."""
        lines = (f"{log.parent.name} {line}" for log in self.directory.glob("*/log*") for line in log.read_text().splitlines())
        return [line for line in lines if re.search(pattern, line)]

    def controller(self) -> int:
        elections = self.logged(r"is the active controller \(epoch")
        return int(max(elections, key=lambda line: int(re.findall(r"epoch (\d+)", line)[0])).split()[0])


@dataclasses.dataclass(frozen=True)
class Acknowledged:
    key: str
    sent: float
    acknowledged: float


@dataclasses.dataclass(frozen=True)
class Load:
    topic: str
    partitions: int
    acks: str
    rate: int = 100
    size: int = 100


class Producer:
    def __init__(self, stack: contextlib.ExitStack, cluster: Cluster, client: str, program: list[str], load: Load) -> None:
        self.cluster, self.load, self.name = cluster, load, f"{client}-{load.topic}-acks-{load.acks}"
        self.output = cluster.directory / self.name
        arguments = [cluster.bootstrap, load.topic, load.partitions, load.acks, load.rate, self.name, load.size]
        self.process = stack.enter_context(started([*program, *map(str, arguments)], self.output))

    def records(self) -> list[Acknowledged]:
        lines = [line.split() for line in self.output.read_text().split("\n")[:-1]]
        failed = [line for line in lines if line[0] == "failed"]
        expect(not failed, f"{self.name}: {len(failed)} records {failed[:1]}")
        return [Acknowledged(key, float(sent), float(acknowledged)) for key, sent, acknowledged in lines]

    def latency(self, begin: float, end: float) -> str:
        """Of the records that were sent in this time."""
        times = sorted(1000 * (it.acknowledged - it.sent) for it in self.records() if begin <= it.sent < end) or [float("nan")]
        return f"p50 {times[len(times) // 2]:.1f}, p99 {times[len(times) * 99 // 100]:.1f}, max {times[-1]:.0f} ms"

    def stop(self) -> None:
        self.process.communicate("\n", timeout=180)
        expect(self.process.returncode == 0, f"{self.name} has failed: {self.output.with_suffix('.err').read_text()[-1000:]}")

    def check(self) -> None:
        """The topic has every acknowledged record."""
        keys = {it.key for it in self.records()}
        stored = call("kcat", "-C", "-q", "-e", "-f", "%k\n", "-b", self.cluster.bootstrap, "-t", self.load.topic).split()
        lost = keys.difference(stored)
        expect(keys and not lost, f"{self.name}: {len(lost)} of {len(keys)} acknowledged records are lost")
