"""Three nodes lose disks, volumes and time. The commands are those of the runbooks in docs/recovery.md.

kcat writes and compares every record. The objects are listed through S3, without Kalda.
"""
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

from fixtures import object_stores
from fixtures.broker import free_ports
from fixtures.check import expect, expect_contains

from . import mixed
from .mixed import eventually

RECOVERY = pathlib.Path(__file__).resolve().parents[2] / "docs/recovery.md"
TOPICS = {
    "orders": [],
    "clicks": ["remote.storage.enable=true", "internal.segment.bytes=20000", "local.retention.bytes=1"],
    "logs": ["diskless.enable=true"],
}
PARTITIONS = 2
# Whatever the brokers take for unneeded goes at once.
SETTINGS = [
    "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=200",
    "log.initial.task.delay.ms=0", "store.delete.delay.ms=0", "rlmm.config.remote.log.metadata.topic.num.partitions=2",
    "diskless.append.commit.interval.ms=10", "offsets.topic.num.partitions=2", "metrics.listener=",
]
# The lines of each partition, by its topic and its index.
Records = dict[tuple[str, int], list[str]]


def runbook(heading: str) -> list[str]:
    """The commands below a heading."""
    section = RECOVERY.read_text().split(f"\n### {heading}\n")[1].split("\n#")[0]
    return [line for block in re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL) for line in block.splitlines()]


class Drills:
    """A cluster with an ordinary, a tiered and a diskless topic, and with backups."""

    def __init__(self, cluster: Any, directory: pathlib.Path, kcat: str, endpoint: str) -> None:
        self.cluster, self.directory, self.kcat, self.endpoint = cluster, directory, kcat, endpoint
        options = f"?endpoint={urllib.parse.quote(endpoint, safe='')}&anonymous=true"
        self.backups = f"s3://{object_stores.BUCKET}/backups{options}"
        self.store = f"rsm.config.storage.url=s3://{object_stores.BUCKET}/tier{options}"
        self.written = 0
        ports = free_ports(6)
        voters = ",".join(f"{number}@127.0.0.1:{ports[number + 2]}" for number in (1, 2, 3))
        for number in (1, 2, 3):
            node = mixed.kalda(cluster, cluster.binary, number, directory, ports[number - 1], [
                f"listeners=PLAINTEXT://127.0.0.1:{ports[number - 1]},CONTROLLER://127.0.0.1:{ports[number + 2]}",
                "controller.listener.names=CONTROLLER", f"controller.quorum.voters={voters}", self.store, *SETTINGS,
            ])
            node.command = ["env", f"CLUSTER_ID={mixed.CLUSTER_ID}", *node.command]
        self.nodes = list(cluster.nodes.values())

    def checks(self) -> Iterator[tuple[str, Callable[[], None]]]:
        yield "kcat fills the topics, and a backup saves them", self.fill
        yield "one node has lost its disk", self.lose_one_disk
        yield "no node has its volume", self.start_without_volumes
        yield "a second cluster uses the same places", self.start_second_cluster
        yield "the list of tiered segments is lost", self.lose_segment_list
        yield "the cluster starts from an old snapshot", self.start_from_snapshot
        yield "all disks are lost", self.lose_all_disks

    def run(self, line: str, servers: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command as the manual shows it."""
        servers = servers or self.cluster.bootstrap()
        real = {"kalda": self.cluster.binary, "localhost:9092": servers, "s3://backups/kalda": self.backups}
        words = [real.get(word, word) for word in shlex.split(line)]
        environment = {**os.environ, "KALDA_BROKERS": servers}
        return subprocess.run(
            words, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=mixed.TOOL_SECONDS_MAX
        )

    def tool(self, arguments: str) -> subprocess.CompletedProcess[str]:
        return self.run(f"kalda {arguments} --bootstrap-server localhost:9092")

    def follow(self, heading: str) -> None:
        for line in runbook(heading):
            done = self.run(line)
            expect(done.returncode == 0, f"{line}: exit code {done.returncode}\n{done.stdout}{done.stderr}")

    def expect_refusal(self, heading: str, cause: str, servers: str = "") -> None:
        """The runbook's command names the cause, and no backup is made."""
        (line,) = runbook(heading)
        done = self.run(line, servers)
        expect(done.returncode == 1, f"{line}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
        expect_contains(done.stdout, cause)
        done = self.run("kalda backup --bootstrap-server localhost:9092 --to s3://backups/kalda --keep 1", servers)
        expect(done.returncode == 1, f"the backup was not refused: {done.stdout}")

    def start(self) -> None:
        for node in self.nodes:
            node.start()
        self.await_health()

    def await_health(self) -> None:
        eventually(lambda: self.tool("cluster health").returncode == 0, "a healthy cluster")

    def stop(self) -> None:
        for node in self.nodes:
            node.end(signal.SIGKILL)

    def objects(self) -> set[tuple[str, str]]:
        """The key and the checksum of each object with records, and of each backup."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        page = opener.open(f"{self.endpoint}/{object_stores.BUCKET}?list-type=2&max-keys=10000", timeout=30).read().decode()
        expect_contains(page, "<IsTruncated>false")
        found = re.findall(r"<Contents>.*?<Key>(.*?)</Key>.*?<ETag>(.*?)</ETag>", page, re.DOTALL)
        return {it for it in found if re.search(r"\.batches$|\.log$|^backups/(backups|records)/", it[0])}

    def expect_objects(self, before: set[tuple[str, str]]) -> None:
        gone = before - self.objects()
        expect(before and not gone, f"these objects are gone or changed: {sorted(gone)[:5]}")

    def write(self) -> None:
        """Returns when the sealed segments of the tiered topic have left the disks."""
        for topic in TOPICS:
            for index in range(PARTITIONS):
                numbers = range(self.written, self.written + 100)
                lines = "".join(f"k{number}:{topic} {index} {number:>500}\n" for number in numbers)
                options = ["-P", "-p", str(index), "-K", ":", "-X", "enable.idempotence=true", "-X", "batch.size=10000"]
                self.call_kcat(topic, options, lines)
        self.written += 100
        ends = self.offsets("latest")
        eventually(lambda: all(local > ends[at] - 45 for at, local in enumerate(self.offsets("earliest-local"))), "the tier")

    def call_kcat(self, topic: str, options: list[str], lines: str = "") -> str:
        command = [self.kcat, "-q", "-b", self.cluster.bootstrap(), "-t", topic, *options]
        done = subprocess.run(command, input=lines, capture_output=True, text=True, timeout=mixed.TOOL_SECONDS_MAX)
        expect(done.returncode == 0, f"kcat on {topic}: {done.stderr}")
        return done.stdout

    def offsets(self, position: str) -> list[int]:
        lines = self.tool(f"get-offsets --topic clicks --time {position}").stdout.split()
        expect(len(lines) == PARTITIONS, f"the offsets are {lines}")
        return [int(line.rsplit(":", 1)[1]) for line in lines]

    def read(self) -> Records:
        records: Records = {(topic, index): [] for topic in TOPICS for index in range(PARTITIONS)}
        for topic in TOPICS:
            options = ["-C", "-e", "-f", "%p %o %T %k %s\n", "-X", "check.crcs=true", "-X", "fetch.wait.max.ms=20"]
            for line in self.call_kcat(topic, options).splitlines():
                records[topic, int(line[:1])].append(line)
        return records

    def expect_records(self, wanted: Records) -> None:
        for name, lines in self.read().items():
            expect(lines == wanted[name], f"{name} has {len(lines)} records that differ from the {len(wanted[name])} wanted ones")

    def back_up(self) -> None:
        done = self.tool("backup --to s3://backups/kalda")
        expect(done.returncode == 0, done.stderr)

    def fill(self) -> None:
        self.start()
        for topic, settings in TOPICS.items():
            options = "".join(f" --config {it}" for it in settings)
            done = self.tool(f"topics --create --topic {topic} --partitions {PARTITIONS} --replication-factor 3{options}")
            expect_contains(done.stdout, "Created")
        self.write()
        self.back_up()
        expect(all(len(lines) == 100 for lines in self.read().values()), "records are missing")

    def lose_one_disk(self) -> None:
        # A follower removes tiered segments later than its leader. As the new leader, it would serve them from its disk.
        first_segments = [node.data / f"clicks-{index}" / f"{0:020}.log" for node in self.nodes for index in range(PARTITIONS)]
        eventually(lambda: not any(it.exists() for it in first_segments), "all replicas to remove their tiered segments")
        records, objects = self.read(), self.objects()
        self.nodes[0].end(signal.SIGKILL)
        shutil.rmtree(self.nodes[0].data)
        self.nodes[0].start()
        eventually(lambda: self.nodes[0].output().count("after its tiered records") >= PARTITIONS, "the new replicas")
        self.await_health()
        self.follow("One node has lost its disk")
        self.expect_records(records)
        self.expect_objects(objects)

    def move_disks(self, source: str, target: str) -> None:
        for node in self.nodes:
            shutil.rmtree(node.home / target, ignore_errors=True)
            (node.home / source).rename(node.home / target)

    def start_without_volumes(self) -> None:
        records, objects = self.read(), self.objects()
        self.stop()
        self.move_disks("data", "volume")
        self.start()
        self.expect_refusal("A volume is not mounted", "another life")
        self.stop()
        self.move_disks("volume", "data")
        self.start()
        self.follow("A volume is not mounted")
        self.expect_records(records)
        self.expect_objects(objects)
        self.back_up()

    def start_second_cluster(self) -> None:
        records, objects, (port,) = self.read(), self.objects(), free_ports(1)
        other = mixed.Cluster(self.cluster.jars, self.cluster.binary)
        settings = [f"listeners=PLAINTEXT://127.0.0.1:{port}", self.store, *SETTINGS]
        mixed.kalda(other, other.binary, 9, self.directory, port, settings).start()
        try:
            self.expect_refusal("Two clusters use one store", f"belongs to the cluster {mixed.CLUSTER_ID}", other.bootstrap())
        finally:
            other.end()
        self.follow("Two clusters use one store")
        self.expect_records(records)
        self.expect_objects(objects)

    def lose_segment_list(self) -> None:
        records, objects = self.read(), self.objects()
        self.stop()
        for node in self.nodes:
            for partition in node.data.glob("__remote_log_metadata-*"):
                shutil.rmtree(partition)
            # Its copy of the newest records would bring them back.
            for file in [*node.data.glob("kalda-journal-*"), *node.data.glob(".kalda_journal")]:
                file.unlink()
            node.start()
        eventually(lambda: "kalda store repair" in self.tool("jobs").stdout, "the failed job")
        accept = "cluster accept-loss --topic __remote_log_metadata"
        eventually(lambda: self.tool(accept) and self.tool("cluster health").returncode == 0, "a healthy cluster")
        self.follow("The list of tiered segments is lost")
        self.expect_records(records)
        self.expect_objects(objects)

    def start_from_snapshot(self) -> None:
        records = self.read()
        self.stop()
        for node in self.nodes:
            shutil.copytree(node.data, node.home / "snapshot")
        self.start()
        self.write()
        self.back_up()
        objects = self.objects()
        self.stop()
        self.move_disks("snapshot", "data")
        self.start()
        self.expect_refusal("A volume is not mounted", "as after a start from a snapshot")
        self.follow("The cluster has started from an old snapshot")
        self.expect_records(records)
        self.write()
        self.back_up()
        self.expect_objects(objects)
        records = self.read()
        expect_contains(self.tool("store check --remove-orphans").stdout, "removed")
        self.expect_records(records)

    def lose_all_disks(self) -> None:
        records, objects = self.read(), self.objects()
        self.stop()
        self.move_disks("data", "lost")
        self.start()
        self.follow("All disks are lost")
        self.expect_records(records)
        self.write()
        self.back_up()
        self.expect_objects(objects)
        expect(self.tool("jobs").returncode == 0, "a job has failed")
