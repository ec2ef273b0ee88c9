"""Views and diskless topics with foreign clients, and Apache Kafka on the directories afterwards.

The Java producer writes committed and aborted records. Every reader prints "PARTITION OFFSET KEY" for each record.
"""
import json
import os
import signal
import subprocess
import time

from fixtures.broker import free_ports
from fixtures.cache import ROOM
from fixtures.check import expect, expect_contains

from . import checks, mixed, tiered
from .java_clients import java
from .mixed import eventually

COUNT = 600


def call(command, stdin="", **environment):
    done = subprocess.run([str(it) for it in command], input=stdin, capture_output=True, text=True, timeout=120, env={**os.environ, **environment})
    expect(done.returncode == 0, f"{command[0]} … {command[-4:]}: {done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done.stdout.splitlines()


class Clients:
    """The foreign clients, and Kalda's tools."""

    def __init__(self, cluster, cache):
        self.cluster, self.cache, self.written = cluster, cache, 0

    def kalda(self, tool, *arguments):
        return call([self.cluster.binary, *tool.split(), "--bootstrap-server", self.cluster.bootstrap(), *arguments])

    def create(self, topic, *settings, shape=()):
        arguments = ["--create", "--if-not-exists", "--topic", topic, *shape, *(f"--config={it}" for it in settings)]
        eventually(lambda: self.kalda("topics", *arguments) is not None, topic)

    def kcat(self, topic, *arguments, stdin=""):
        return call([self.cache.program("kcat"), "-q", "-b", self.cluster.bootstrap(), *arguments, *(["-t", topic] if topic else [])], stdin)

    def java(self, topic, *arguments):
        version = checks.KAFKA_CLIENTS[-1]
        jars = self.cache.jars(f"kafka-streams-{version}", [f"org.apache.kafka:kafka-streams:{version}"])
        return call([*java(jars, self.cache.compiled("views", version, jars)), "Views", self.cluster.bootstrap(), topic, *arguments])

    def write(self, topic):
        self.java(topic, "write", self.written, COUNT)
        self.written += COUNT

    def everything(self, topic):
        """The committed records, when all markers are written."""
        def whole():
            lines = self.kcat(topic, "-C", "-e", "-o", "beginning", "-X", "check.crcs=true", "-f", "%p %o %k\n")
            return len(lines) >= self.written and sorted(lines)
        lines = eventually(whole, f"the records of {topic}")
        numbers = sorted(line.split("-", 1)[1] for line in lines)
        expect(numbers == sorted(map(str, range(self.written))), f"{topic} has {len(lines)} records, or other ones")
        return lines

    def readers(self):
        """Each reads a number of records in a group."""
        servers = self.cluster.bootstrap
        franz = lambda: self.cache.go("franz", None, checks.FRANZ_GO)
        sarama = lambda: self.cache.go("sarama", None, checks.SARAMA[-1])
        yield "franz-go", lambda topic, group, count: call([franz(), servers(), topic, "read", group, count])
        yield "sarama", lambda topic, group, count: call([sarama(), servers(), topic, "print", "max"], CONFORMANCE_GROUP=group, CONFORMANCE_COUNT=str(count))
        yield "librdkafka", lambda topic, group, count: self.kcat(None, "-X", "auto.offset.reset=earliest", "-c", count, "-f", "%p %o %k\n", "-G", group, topic)
        for protocol in ("classic", "consumer"):
            yield f"java-{protocol}", lambda topic, group, count, protocol=protocol: self.java(topic, "read", group, count, protocol)

    def all_read(self, topic, wanted):
        for name, read in self.readers():
            lines = sorted(read(topic, f"{name}-{topic}", len(wanted)))
            expect(lines == wanted, f"{name} read {len(lines)} of {len(wanted)} records, first other: {sorted(set(lines) ^ set(wanted))[:3]}")

    def share(self, topic, wanted):
        self.kalda("configs", "--alter", "--group", "queue", "--add-config", "share.auto.offset.reset=earliest,share.isolation.level=read_committed")
        lines = sorted(self.java(topic, "share", "queue", len(wanted)))
        expect(lines == wanted, f"the share group read {len(lines)} of {len(wanted)} records, or other ones")


class OneNode:
    """One directory, on which Kalda has views and a diskless topic, and Apache Kafka starts afterwards."""

    def __init__(self, cluster, directory, cache):
        self.clients, store = Clients(cluster, cache), directory / "store"
        store.mkdir()
        port, controller = free_ports(2)
        single = ["offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr"]
        single += ["share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr"]
        few = ["offsets.topic.num.partitions", "transaction.state.log.num.partitions", "share.coordinator.state.topic.num.partitions"]
        self.node = mixed.kafka(cluster, 1, directory, port, [
            "process.roles=broker,controller", f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
            "controller.listener.names=CONTROLLER", f"controller.quorum.voters=1@127.0.0.1:{controller}", "broker.session.timeout.ms=30000",
            "group.initial.rebalance.delay.ms=0", *(f"{name}=1" for name in single + few),
        ])
        self.kafka = self.node.command
        with_store = ["remote.log.storage.system.enable=true", f"rsm.config.storage.url=file://{store}"]
        self.node.command = [cluster.binary, "start", self.node.home / "server.properties", *(it for one in with_store for it in ("--override", one))]
        self.node.start()

    def checks(self):
        yield "a transactional producer writes to the alias of a diskless topic", self.write
        yield "five clients read a filtered view in groups, with the offsets of the source", self.read
        yield "the groups continue after a kill", self.go_on
        yield "a group has its own lag on a view", self.lag
        yield "a share group reads the alias", lambda: self.clients.share("new", self.clients.everything("orders"))
        yield "a share group reads the filtered view", lambda: self.clients.share("eu", self.of_eu(30))
        yield "Kafka Streams reads a view as a table", self.table
        yield "one producer writes to a topic and to its alias", lambda: self.librdkafka("both-names")
        yield "a live consumer passes records without a match", lambda: self.librdkafka("live-consumer")
        yield "doctor lists the diskless topic, and a command converts it", self.convert
        yield "Apache Kafka starts on the directory, and serves the sources", self.hand_over

    def write(self):
        self.clients.create("orders", "diskless.enable=true", shape=["--partitions", 3])
        self.clients.create("new", "view.source=orders")
        self.clients.create("eu", "view.source=orders", "view.filter=key^=eu- $.number>=30")
        self.clients.write("new")
        expect(self.clients.everything("new") == self.clients.everything("orders"), "the alias has other records")

    def of_eu(self, first):
        return [line for line in self.clients.everything("orders") if " eu-" in line and int(line.split("-")[1]) >= first]

    def read(self):
        self.clients.all_read("eu", self.of_eu(30))

    def go_on(self):
        self.node.end(signal.SIGKILL)
        self.node.start()
        self.clients.write("orders")
        self.clients.all_read("eu", self.of_eu(COUNT))

    def lag(self):
        def lag():
            rows = [line.split() for line in self.clients.kalda("consumer-groups", "--describe", "--group", "java-classic-eu")]
            return sum(int(row[5]) for row in rows if row[1:2] == ["eu"])
        before = lag()
        self.clients.write("orders")
        expect(before < 20 and lag() >= before + 2 * COUNT, f"the lag was {before}, and is {lag()}")

    def table(self):
        self.clients.create("users", "cleanup.policy=compact")
        self.clients.create("adults", "view.source=users", "view.filter=$.age>=18 else=tombstone")
        self.clients.kcat("users", "-P", "-K", "=", "-Z", stdin='a={"age":30}\nb={"age":9}\nc={"age":40}\na={"age":31}\nc=\nz={"age":18}\n')
        table = self.clients.java("adults", "table", "z")
        expect(table == ['a {"age":31}', 'z {"age":18}'], f"the table is {table}")

    def librdkafka(self, check):
        self.clients.create("live")
        self.clients.create("renamed", "view.source=live")
        self.clients.create("rare", "view.source=live", "view.filter=key=eu")
        python = self.clients.cache.python([f"confluent-kafka=={checks.CONFLUENT_KAFKA}"])
        call([python, ROOM / "clients/python/views.py", self.clients.cluster.bootstrap(), check])

    def convert(self):
        doctor = [self.clients.cluster.binary, "doctor", "--bootstrap-server", self.clients.cluster.bootstrap()]
        expect_contains(subprocess.run(doctor, capture_output=True, text=True).stdout, "diskless topics: orders.", "kalda diskless convert")
        expect(self.clients.kalda("diskless convert", "--all") == ["Converted 1 topic."], "convert printed something else")
        expect(self.clients.kalda("diskless list") == ["No topic is diskless."], "a topic is left")

    def hand_over(self):
        wanted = self.clients.everything("orders")
        self.node.end()
        self.node.command = self.kafka
        self.node.start()
        expect(self.clients.everything("orders") == wanted, "Apache Kafka serves other records")
        self.clients.write("orders")
        self.clients.everything("orders")


class ThreeNodes(tiered.ThreeNodes):
    """A diskless topic with three replicas in a real object store."""

    def __init__(self, cluster, directory, cache, store, megabytes):
        super().__init__(cluster, directory, cache.program("kcat"), store, megabytes)
        self.clients = Clients(cluster, cache)

    def checks(self):
        yield "at most 2 % of the records travel between brokers", self.travel
        yield "transactions go on while each node is killed", self.kill
        yield "kcat reads every committed record once", self.records.read
        yield "an idle topic causes no request", self.idle
        yield "a backup has the records themselves", self.restore
        yield "retention deletes the objects", self.expire

    def travel(self):
        self.clients.create(tiered.TOPIC, "diskless.enable=true", shape=["--partitions", tiered.PARTITIONS, "--replication-factor", 3])
        self.await_in_sync()
        # SeaweedFS takes its first object 15 s after its start.
        self.clients.create("warm", "diskless.enable=true")
        self.clients.kcat("warm", "-P", stdin="up\n")
        self.records.write(self.megabytes / 2)
        share = self.metric("kalda_topic_replica_bytes_out_total") / (self.megabytes / 2 * 1e6)
        listed = json.loads("".join(self.clients.kalda("diskless list", "--json")))["topics"][0]
        print(f"    {share:.3%} travelled; {listed}", flush=True)
        expect(0 < share <= 0.02 and listed["localSize"] < 0.02 * listed["storedSize"], "that is too much")

    def kill(self):
        self.records.write(2, aborts=True)
        for number in (1, 2, 3):
            self.await_in_sync()
            self.cluster.nodes[number].end(signal.SIGKILL)
            self.records.write(self.megabytes / 6)
            self.cluster.nodes[number].start()

    def idle(self):
        """Each node has several rounds in this time. The store's own log is not read, so listings are not counted."""
        def is_quiet():
            before = self.metric("kalda_diskless_(?:uploads|fetches|deletes)_total")
            time.sleep(3)
            return self.metric("kalda_diskless_(?:uploads|fetches|deletes)_total") == before
        self.await_in_sync()
        eventually(is_quiet, "three quiet seconds")

    def expire(self):
        self.records.kalda("configs", "--alter", "--topic", tiered.TOPIC, "--add-config", "retention.ms=1")
        eventually(lambda: self.records.offsets("earliest") == self.records.offsets("latest"), "an empty topic")
        eventually(lambda: self.metric("kalda_diskless_deletes_total") >= self.megabytes / 16, "the deletions")
