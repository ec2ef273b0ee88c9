"""Tiered topics: three nodes with a real object store, and Apache Kafka and Kalda on each other's tier.

kcat writes and reads. Every value names its partition and its number, so a reader knows what it must get.
"""
import base64
import json
import os
import re
import signal
import subprocess
import urllib.request

from fixtures import object_stores
from fixtures.broker import free_ports
from fixtures.check import Failed, expect, expect_contains

from . import mixed
from .mixed import eventually

TOPIC = "old"
PARTITIONS = 2
VALUE_BYTES = 1000
QUICK = [
    "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=500",
    "log.retention.check.interval.ms=500", "log.initial.task.delay.ms=0", "log.segment.delete.delay.ms=0",
    "rlmm.config.remote.log.metadata.topic.num.partitions=5", "store.delete.delay.ms=0",
]
SECRETS = {"access_key_id": "aws.access.key.id", "secret_access_key": "aws.secret.access.key", "connection_string": "azure.connection.string"}
FILES = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
PLUGIN = "io.aiven.kafka.tieredstorage.RemoteStorageManager"


class Records:
    """The topic, as kcat and Kalda's tools see it."""

    def __init__(self, cluster, kcat):
        self.cluster = cluster
        self.kcat = kcat
        self.counts = [0] * PARTITIONS

    def kalda(self, tool, *arguments):
        command = [self.cluster.binary, tool, *map(str, arguments), "--bootstrap-server", self.cluster.bootstrap()]
        return subprocess.run(command, capture_output=True, text=True, timeout=mixed.TOOL_SECONDS_MAX)

    def create(self, replicas, segment_bytes):
        settings = ["remote.storage.enable=true", f"segment.bytes={segment_bytes}", "local.retention.bytes=1"]
        arguments = ["--create", "--if-not-exists", "--topic", TOPIC, "--partitions", PARTITIONS, "--replication-factor", replicas]
        eventually(lambda: self.kalda("topics", *arguments, *(f"--config={it}" for it in settings)).returncode == 0, "the topic")

    def command(self, *arguments):
        return [self.kcat, "-q", "-b", self.cluster.bootstrap(), "-t", TOPIC, *map(str, arguments)]

    def write(self, megabytes, aborts=False):
        """Each partition gets one transaction. A second producer with the same id aborts an open one."""
        count = int(megabytes * 1e6 / VALUE_BYTES / PARTITIONS)
        for partition, first in enumerate(self.counts):
            settings = ["-m", "60", "-X", "transactional.id=writer", "-X", "transaction.timeout.ms=600000", "-X", "enable.idempotence=true"]
            before = self.offsets(-1)[partition]
            with subprocess.Popen(self.command("-P", "-p", partition, *settings), stdin=subprocess.PIPE, stderr=subprocess.PIPE) as writer:
                for number in range(first, first + count):
                    writer.stdin.write(value(partition, -1 if aborts else number) + b"\n")
                if aborts:
                    writer.stdin.flush()
                    eventually(lambda: self.offsets(-1)[partition] > before + count // 2, "the records to abort")
                    writer.kill()
                    continue
                problem = writer.communicate()[1]
                expect(writer.returncode == 0, f"kcat: {problem.decode()}")
            self.counts[partition] += count

    def read(self):
        """Every committed record once and in order, and no other one."""
        seen = [0] * PARTITIONS
        with subprocess.Popen(["timeout", "900", *self.command("-C", "-e", "-o", "beginning", "-X", "check.crcs=true")], stdout=subprocess.PIPE) as reader:
            for line in reader.stdout:
                partition = int(line[:1])
                if line[:-1] != value(partition, seen[partition]):
                    reader.terminate()
                    raise Failed(f"record {seen[partition]} of partition {partition} is {line[:30]}")
                seen[partition] += 1
        expect(seen == self.counts, f"read {seen} of {self.counts} records")

    def offsets(self, position):
        def listed():
            lines = self.kalda("get-offsets", "--topic", TOPIC, f"--time={position}").stdout.split()
            return len(lines) == PARTITIONS and [int(line.rsplit(":", 1)[1]) for line in lines]
        return eventually(listed, f"the offsets at {position}")

    def await_tiered(self, beyond):
        eventually(lambda: all(now > then for now, then in zip(self.offsets("earliest-local"), beyond)), "segments to leave the disk")

    def find_times(self):
        """The timestamp of a tiered record leads to it, or to an earlier one with the same timestamp."""
        middle = self.offsets("earliest-local")[0] // 2
        fields = ["-C", "-p", 0, "-c", 1, "-f", "%o %T", "-X", "isolation.level=read_uncommitted"]
        first = lambda at: [int(it) for it in subprocess.run(self.command(*fields, "-o", at), capture_output=True, timeout=60).stdout.split()]
        offset, timestamp = first(middle)
        found = first(f"s@{timestamp}")
        expect(found[0] <= offset and found[1] == timestamp, f"offset {offset} has the time {timestamp}, which leads to {found}")


def value(partition, number):
    return f"{partition} {number} ".encode().ljust(VALUE_BYTES, b"abcdefghij"[number % 10:][:1])


class ThreeNodes:
    """Kalda with an object store."""

    def __init__(self, cluster, directory, kcat, store, megabytes):
        self.cluster, self.records, self.megabytes = cluster, Records(cluster, kcat), megabytes
        self.directory, self.store = directory, store
        ports = free_ports(9)
        self.metrics = ports[6:]
        voters = ",".join(f"{number}@127.0.0.1:{port}" for number, port in zip((1, 2, 3), ports[3:]))
        url = f"{store.url}?" + "&".join(f"{name}={urllib.request.quote(it, safe='')}" for name, it in store.options.items() if name not in SECRETS)
        secrets = [f"rsm.config.storage.{SECRETS[name]}={it}" for name, it in store.options.items() if name in SECRETS]
        self.secrets = [it for name, it in store.options.items() if name in SECRETS and name != "access_key_id"]
        cluster_id = base64.urlsafe_b64encode(b"a" + os.urandom(15)).decode().rstrip("=")
        for number in (1, 2, 3):
            node = mixed.kalda(cluster, cluster.binary, number, directory, ports[number - 1], [
                f"listeners=PLAINTEXT://127.0.0.1:{ports[number - 1]},CONTROLLER://127.0.0.1:{ports[number + 2]}",
                "controller.listener.names=CONTROLLER", f"controller.quorum.voters={voters}",
                f"metrics.listener=127.0.0.1:{ports[number + 5]}", *QUICK, f"rsm.config.storage.url={url}", *secrets,
            ])
            node.command = ["env", f"CLUSTER_ID={cluster_id}", *node.command]
            node.start()

    def checks(self):
        yield "segments leave the disks while a node is killed", self.tier
        yield "kcat reads every committed record once", self.records.read
        yield "a timestamp leads to a tiered record", self.records.find_times
        yield "log-dirs and the metrics show the tier", self.show
        yield "neither the log nor a client sees the login of the store", self.keep_secrets
        yield "an empty cluster gets all of it from a backup, while nodes are killed", self.restore
        yield "a node with an empty disk joins without the tiered records, and serves them", self.replace_disk
        yield "retention removes the segments", self.expire

    def metric(self, name):
        pages = (urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode() for port in self.metrics)
        return sum(float(it) for page in pages for it in re.findall(rf"^{name}\S* (\S+)$", page, re.MULTILINE))

    def await_in_sync(self):
        described = lambda: self.records.kalda("topics", "--describe", "--under-replicated-partitions")
        eventually(lambda: (done := described()).returncode == 0 and not done.stdout, "all replicas")

    def tier(self):
        self.records.create(3, max(10 << 20, min(1 << 30, self.megabytes << 15)))
        self.records.write(2, aborts=True)
        for number in (1, 2, 3):
            self.records.write(self.megabytes / 3)
            self.await_in_sync()
            self.cluster.nodes[number].end(signal.SIGKILL)
            self.cluster.nodes[number].start()
        self.records.await_tiered([count // 2 for count in self.records.counts])

    def show(self):
        def shown():
            brokers = json.loads(self.records.kalda("log-dirs", "--describe", "--json", "--topic-list", TOPIC).stdout)["brokers"]
            replicas = [it for broker in brokers for directory in broker["logDirs"] for it in directory["partitions"]]
            return len(replicas) == 3 * PARTITIONS and all(it["tieredSize"] > it["size"] and it["copyLag"] == 0 for it in replicas)
        self.await_in_sync()
        eventually(shown, "the sizes of all replicas")
        expect(self.metric("kalda_tier_size_bytes") > self.megabytes * 5e5, "kalda_tier_size_bytes is too small")
        expect(self.metric("kalda_tier_up") == 3, "kalda_tier_up is not 1 on all nodes")

    def keep_secrets(self):
        described = self.records.kalda("configs", "--describe", "--all", "--broker", 1).stdout
        expect_contains(described, "remote.log.storage.system.enable=true")
        shown = [it for it in self.secrets if it in described + self.cluster.nodes[1].output()]
        expect(not shown, f"{shown} can be seen")

    def while_killed(self, *arguments):
        """Runs a tool, and kills a leader when the tool has moved a hundredth of the records."""
        self.await_in_sync()
        command = [self.cluster.binary, *map(str, arguments), "--bootstrap-server", self.cluster.bootstrap()]
        traffic = lambda: self.metric("kalda_topic_bytes_in_total") + self.metric("kalda_topic_bytes_out_total")
        before = traffic()
        with subprocess.Popen(["timeout", "1800", *command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as tool:
            eventually(lambda: tool.poll() is not None or traffic() > before + self.megabytes * 1e4, "the tool to begin")
            node = self.cluster.nodes[int(self.cluster.partition(TOPIC)[0])]
            node.end(signal.SIGKILL)
            node.start()
            printed = tool.communicate()[0]
        expect(tool.returncode == 0, printed)

    def restore(self):
        first = lambda records, *at: subprocess.run([*records.command("-C", "-c", 1, *at)], capture_output=True, timeout=60).stdout
        middle, backups, home = self.records.counts[0] // 2, self.directory / "backups", self.directory / "restored"
        self.records.kalda("consumer-groups", "--group", "reader", "--topic", f"{TOPIC}:0", "--reset-offsets", "--to-offset", middle, "--execute")
        backups.mkdir()
        self.while_killed("backup", "--to", f"file://{backups}")
        home.mkdir()
        other = mixed.Cluster(self.cluster.jars, self.cluster.binary)
        try:
            restored = ThreeNodes(other, home, self.records.kcat, object_stores.Store(f"{self.store.url}-restored", self.store.options), self.megabytes)
            restored.while_killed("restore", "--from", f"file://{backups}")
            restored.await_in_sync()
            restored.records.counts = self.records.counts
            restored.records.read()
            continued = first(restored.records, "-p", 0, "-o", "stored", "-X", "group.id=reader")
            expect(continued and continued == first(self.records, "-p", 0, "-o", middle), f"the group continues with {continued[:30]}")
        finally:
            other.end()

    def replace_disk(self):
        node = self.cluster.nodes[3]
        node.end()
        for replica in node.data.glob(f"{TOPIC}-*"):
            replica.rename(node.home / replica.name)
        node.start()
        eventually(lambda: node.output().count("after its tiered records") >= PARTITIONS, "the new replicas")
        self.await_in_sync()
        plan = {"version": 1, "partitions": [{"topic": TOPIC, "partition": it, "replicas": [3]} for it in range(PARTITIONS)]}
        (node.home / "plan.json").write_text(json.dumps(plan))
        self.records.kalda("reassign-partitions", "--execute", "--reassignment-json-file", node.home / "plan.json")
        eventually(lambda: self.cluster.partition(TOPIC)[1] == [3], "the move")
        self.records.read()

    def expire(self):
        self.records.kalda("configs", "--alter", "--topic", TOPIC, "--add-config", "retention.ms=1")
        eventually(lambda: self.records.offsets("earliest") == self.records.offsets("latest"), "an empty topic")
        eventually(lambda: self.metric("kalda_tier_segments") == 0, "an empty tier")


class ThereAndBack:
    """One directory and one tier, on which Apache Kafka and Kalda take turns."""

    def __init__(self, cluster, directory, kcat, store_settings):
        self.cluster, self.records, self.tier = cluster, Records(cluster, kcat), directory / "tier"
        self.tier.mkdir()
        port, controller = free_ports(2)
        single = ["offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr", "transaction.state.log.num.partitions"]
        single += [f"rlmm.config.remote.log.metadata.topic.{name}" for name in ("replication.factor", "min.isr")]
        self.node = mixed.kafka(cluster, 1, directory, port, [
            "process.roles=broker,controller", f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
            "controller.listener.names=CONTROLLER", f"controller.quorum.voters=1@127.0.0.1:{controller}", "broker.session.timeout.ms=30000",
            *(f"{name}=1" for name in single), *QUICK, "remote.log.metadata.manager.listener.name=PLAINTEXT",
            *(setting.format(tier=self.tier) for setting in store_settings),
        ])
        self.kafka = self.node.command
        self.kalda = [cluster.binary, "start", self.node.home / "server.properties"]

    def checks(self):
        yield "Kafka tiers a topic", lambda: self.turn(self.kafka)
        yield "Kalda serves that tier, and adds to it", lambda: self.turn(self.kalda)
        yield "Kalda erases a record from an object of Kafka", self.erase
        yield "Kafka serves both parts, and adds to them", lambda: self.turn(self.kafka)
        yield "both dump-log tools print the same metadata", self.dump
        yield "Kalda serves all of it, and deletes it with the topic", self.delete

    def turn(self, command):
        self.node.end()
        self.node.command = command
        self.node.start()
        self.records.create(1, 1 << 20)
        before = self.records.offsets("latest")
        self.records.write(1, aborts=True)
        self.records.write(8)
        self.records.await_tiered([offset + 2000 for offset in before])
        self.records.read()
        self.records.find_times()

    def erase(self):
        """It is an aborted one, so that the next turns expect the same records."""
        done = self.records.kalda("topic", "erase", TOPIC, "--partition", 0, "--offset", 5, "--timeout", 60)
        expect_contains(done.stdout + done.stderr, "1 from partition 0 in the object store")
        fields = ["-C", "-p", 0, "-o", 4, "-c", 2, "-f", "%o ", "-X", "isolation.level=read_uncommitted"]
        offsets = subprocess.run(self.records.command(*fields), capture_output=True, timeout=60).stdout.split()
        expect(offsets == [b"4", b"6"], f"the offsets from 4 on are {offsets}")

    def dump(self):
        files = ",".join(str(it) for it in sorted(self.node.data.glob("__remote_log_metadata-*/*.log")))
        self.node.end()
        arguments = ["--remote-log-metadata-decoder", "--files", files]
        ours = subprocess.run([self.cluster.binary, "dump-log", *arguments], capture_output=True, text=True).stdout
        expect_contains(ours, "COPY_SEGMENT_FINISHED", "txnIdxEmpty=false")
        theirs = self.cluster.tool("kafka-dump-log", *arguments)
        different = [pair for pair in zip(ours.splitlines(), theirs.splitlines()) if pair[0] != pair[1]]
        expect(ours == theirs, "\n".join(different[0]) if different else "one of them prints more")

    def delete(self):
        self.turn(self.kalda)
        self.records.kalda("topics", "--delete", "--topic", TOPIC)
        self.records.kalda("topic", "purge", TOPIC)
        eventually(lambda: not any(it.is_file() and not it.name.startswith(("owner.", "receipt-")) for it in self.tier.rglob("*")), "an empty store")
