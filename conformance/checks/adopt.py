"""Apache Kafka, Kalda in its place on the same directories, and Apache Kafka again: all nodes at once, or one after
the other while clients go on. After each step everything that the cluster holds is compared with what it held.
"""
import base64
import contextlib
import dataclasses
import re
import signal
import subprocess
import time
import uuid

from fixtures.broker import BrokerFailed, await_ready, free_ports
from fixtures.check import Failed, expect
from fixtures.jvm import QUICK_START

from .mixed import eventually

# Kalda must start on the directories of old releases too.
VERSIONS = ["3.9.2", "4.1.2", "4.4.0"]
CLIENTS = "4.4.0"
STOP_SECONDS_MAX = 60
READY_SECONDS_MAX = 90
SETTINGS = [
    "process.roles=broker,controller",
    "controller.listener.names=CONTROLLER",
    "inter.broker.listener.name=PLAINTEXT",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
    "share.coordinator.state.topic.num.partitions=4",
    "group.initial.rebalance.delay.ms=0",
    "log.retention.ms=-1",
    # Each finds what the other has written in a snapshot, and in the log behind it.
    "metadata.log.max.record.bytes.between.snapshots=3000",
    "log.flush.start.offset.checkpoint.interval.ms=500",
    "log.cleaner.backoff.ms=300",
    "log.cleaner.dedupe.buffer.size=10485760",
    "broker.session.timeout.ms=4000",
    "broker.heartbeat.interval.ms=500",
]
# Kalda does not start with an authorizer, because it has no ACLs yet. It keeps the stored entries.
SECURITY = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "allow.everyone.if.no.acl.found=true",
]
NOT_SERVED_BY_KALDA = re.compile("^(quota|scram|acl) ")
# Clients go on while nodes are replaced, and check these themselves.
CHANGING = re.compile(r"live|open|^offset (classic|newer)")


@dataclasses.dataclass(frozen=True)
class Scenario:
    version: str
    nodes: int
    voters: str
    how: str

    def name(self):
        size = "one node" if self.nodes == 1 else f"{self.nodes} nodes"
        return f"kafka {self.version}, {size}, {self.voters} voters, {self.how}"


def scenarios():
    for version in VERSIONS:
        yield Scenario(version, 1, "dynamic", "clean stop")
        yield Scenario(version, 1, "static", "kill -9")
        yield Scenario(version, 3, "static", "clean stop")
        yield Scenario(version, 3, "dynamic", "kill -9")
        yield Scenario(version, 3, "static", "rolling")
        yield Scenario(version, 3, "dynamic", "rolling")


class Place:
    """Where a node lives: its directories, its addresses, and what runs there now."""

    def __init__(self, cluster, number, port, controller):
        self.cluster = cluster
        self.number = number
        self.port = port
        self.controller = controller
        self.home = cluster.home / f"node-{number}"
        self.home.mkdir()
        self.process = None

    def write_settings(self):
        own = [
            f"node.id={self.number}",
            f"listeners=PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller}",
            f"log.dirs={self.home / 'first'},{self.home / 'second'}",
        ]
        if self.cluster.scenario.voters == "static":
            own.append(f"metadata.log.dir={self.home / 'metadata'}")
        lines = [*own, *SETTINGS, *self.cluster.settings]
        (self.home / "kalda.properties").write_text("".join(f"{line}\n" for line in lines))
        (self.home / "kafka.properties").write_text("".join(f"{line}\n" for line in [*lines, *SECURITY]))

    def start(self, which):
        command = {
            "kafka": [*self.cluster.java("server"), "kafka.Kafka", str(self.home / "kafka.properties")],
            "kalda": [self.cluster.binary, "start", str(self.home / "kalda.properties")],
        }[which]
        with open(self.home / "log", "ab") as log:
            log.write(f"--- {which}\n".encode())
            log.flush()
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.home)

    def has_log_starts(self):
        return any("shortened" in path.read_text() for path in self.home.glob("*/log-start-offset-checkpoint"))

    def await_ready(self):
        def complain_if_ended():
            if self.process.poll() is not None:
                raise BrokerFailed(f"node {self.number} ended with exit code {self.process.returncode}")

        await_ready(f"127.0.0.1:{self.port}", complain_if_ended)

    def end(self, how=signal.SIGTERM):
        if self.process is None:
            return
        self.process.send_signal(how)
        try:
            self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise Failed(f"node {self.number} did not end in {STOP_SECONDS_MAX} s") from None
        finally:
            self.process = None


class Cluster:
    def __init__(self, scenario, cache, binary, home):
        self.scenario = scenario
        self.jars = cache.kafka_jars(scenario.version)
        self.binary = binary
        self.home = home
        count = scenario.nodes
        ports = free_ports(2 * count)
        self.places = [Place(self, index + 1, ports[index], ports[count + index]) for index in range(count)]
        controllers = [f"127.0.0.1:{place.controller}" for place in self.places]
        voters = ",".join(f"{place.number}@{address}" for place, address in zip(self.places, controllers))
        if scenario.voters == "dynamic":
            self.settings = [f"controller.quorum.bootstrap.servers={','.join(controllers)}"]
        else:
            self.settings = [f"controller.quorum.voters={voters}"]
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            self.settings.append(f"{topic}.replication.factor={count}")
        self.settings += [f"transaction.state.log.min.isr={min(count, 2)}", f"share.coordinator.state.topic.min.isr={min(count, 2)}"]
        self.bootstrap = ",".join(f"127.0.0.1:{place.port}" for place in self.places)

    def java(self, logging, memory="-Xmx384m"):
        where = f"-Dlog4j2.configurationFile={self.jars / logging}.properties"
        return ["java", *QUICK_START, memory, where, "-cp", f"{self.jars / 'jars'}/*"]

    def format(self):
        """As the quick start of Kafka does it, on all nodes at once."""
        identity = lambda: base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=").replace("-", "a", 1)
        voters = []
        if self.scenario.voters == "dynamic":
            initial = ",".join(f"{place.number}@127.0.0.1:{place.controller}:{identity()}" for place in self.places)
            voters = ["--standalone"] if self.scenario.nodes == 1 else ["--initial-controllers", initial]
        cluster_id = identity()
        running = []
        for place in self.places:
            place.write_settings()
            command = [*self.java("tools"), "kafka.tools.StorageTool", "format", "--cluster-id", cluster_id, "-c", place.home / "kafka.properties", *voters]
            running.append(subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        for process in running:
            printed = process.communicate()[0]
            expect(process.returncode == 0, f"kafka-storage format: {printed}")

    def start(self, which):
        for place in self.places:
            place.start(which)
        for place in self.places:
            place.await_ready()
        self.await_in_sync()

    def end(self, how=signal.SIGTERM):
        running = [place for place in self.places if place.process is not None]
        # All of them are asked before the first is waited for: the last ones would wait for a majority.
        for place in running:
            place.process.send_signal(how)
        for place in running:
            place.end(how)

    def await_in_sync(self):
        """Until every partition has a leader and all of its replicas."""
        deadline = time.monotonic() + READY_SECONDS_MAX
        command = [self.binary, "topics", "--bootstrap-server", self.bootstrap, "--describe", "--under-replicated-partitions"]
        while True:
            done = subprocess.run(command, capture_output=True, text=True)
            if done.returncode == 0 and "Partition: " not in done.stdout:
                return
            expect(time.monotonic() < deadline, f"not in sync after {READY_SECONDS_MAX} s:\n{done.stdout}{done.stderr}")
            time.sleep(0.3)


class Clients:
    """The process that `conformance/clients/java/adopt` is, which outlives every broker."""

    def __init__(self, cache, cluster):
        jars = cache.kafka_jars(CLIENTS)
        classes = cache.compiled("adopt", CLIENTS, jars)
        version = tuple(int(part) for part in cluster.scenario.version.split("."))
        features = [name for name, since in (("consumer", (4, 0)), ("share", (4, 2))) if version >= since]
        logging = f"-Dlog4j2.configurationFile={jars / 'tools.properties'}"
        command = ["java", *QUICK_START, "-Xmx256m", logging, "-cp", f"{classes}:{jars / 'jars'}/*"]
        command += ["Adoption", cluster.bootstrap, str(cluster.scenario.nodes), *features]
        self.home = cluster.home
        self.states = 0
        self.errors = open(cluster.home / "clients.log", "wb")
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors, text=True)

    def ask(self, command):
        self.process.stdin.write(f"{command}\n")
        self.process.stdin.flush()
        response = self.process.stdout.readline().strip()
        expect(response == "done", f"{command}: {response or 'the clients ended'}")

    def state(self):
        self.states += 1
        path = self.home / f"state-{self.states}"
        self.ask(f"state {path}")
        return path.read_text().splitlines()

    def end(self):
        self.process.kill()
        self.process.wait()
        self.errors.close()


def expect_same(before, after, but=None):
    """Both hold the same lines, apart from those that match `but`."""
    kept = lambda lines: [line for line in lines if not (but and but.search(line))]
    before, after = kept(before), kept(after)
    lost = [f"-{line}" for line in before if line not in after]
    new = [f"+{line}" for line in after if line not in before]
    expect(not lost and not new, "\n".join([f"{len(lost)} lines are gone, {len(new)} are new"] + (lost + new)[:20]))


class Filled:
    """A cluster of Apache Kafka with something of everything in it."""

    def __init__(self, scenario, cache, binary, home):
        self.cluster = Cluster(scenario, cache, binary, home)
        self.clients = Clients(cache, self.cluster)
        self.how = signal.SIGKILL if scenario.how == "kill -9" else signal.SIGTERM

    def fill(self):
        self.cluster.format()
        self.cluster.start("kafka")
        self.clients.ask("fill")
        self.first = self.clients.state()

    def end(self):
        self.clients.end()
        with contextlib.suppress(Failed):
            self.cluster.end(signal.SIGKILL)


class Takeover(Filled):
    """All nodes at once."""

    def take_over(self):
        if self.how == signal.SIGKILL:
            # Kafka writes down where logs begin for the first time after half a minute, and not when it is killed.
            eventually(lambda: all(place.has_log_starts() for place in self.cluster.places), "the checkpoint of the log starts")
        self.cluster.end(self.how)
        self.cluster.start("kalda")
        self.clients.ask("await-prepared")
        expect_same(self.first, self.clients.state(), NOT_SERVED_BY_KALDA)

    def go_on(self):
        self.clients.ask("go-on")
        self.second = self.clients.state()

    def give_back(self):
        self.cluster.end(self.how)
        self.cluster.start("kafka")
        after = self.clients.state()
        expect_same(self.second, after, NOT_SERVED_BY_KALDA)
        secured = lambda lines: [line for line in lines if NOT_SERVED_BY_KALDA.search(line)]
        expect_same(secured(self.first), secured(after))
        self.clients.ask("go-on")

    def steps(self):
        return [
            ("kafka is filled", self.fill),
            ("kalda has all of it", self.take_over),
            ("clients go on at kalda", self.go_on),
            ("kafka has all of it again, and clients go on", self.give_back),
        ]


class Rolling(Filled):
    """One node after the other, while clients go on."""

    def replace(self, which):
        for place in self.cluster.places:
            place.end()
            place.start(which)
            place.await_ready()
            self.cluster.await_in_sync()
            self.clients.ask("go-on")

    def to_kalda(self):
        self.replace("kalda")
        self.clients.ask("await-prepared")
        but = re.compile(f"{NOT_SERVED_BY_KALDA.pattern}|{CHANGING.pattern}")
        expect_same(self.first, self.clients.state(), but)

    def to_kafka(self):
        self.replace("kafka")
        expect_same(self.first, self.clients.state(), CHANGING)

    def steps(self):
        return [
            ("kafka is filled", self.fill),
            ("node by node to kalda", self.to_kalda),
            ("node by node to kafka again", self.to_kafka),
        ]
