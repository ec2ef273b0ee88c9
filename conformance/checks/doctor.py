"""`kalda doctor` in real clusters. Each check brings in one fault, which the tool must then name. Where the tool prints
a command that repairs it, the check runs it and expects a healthy cluster again.
"""
import contextlib
import functools
import json
import re
import shlex
import time

from fixtures.broker import free_ports, started
from fixtures.cache import ROOM
from fixtures.check import Check, expect
from fixtures.cluster import create
from fixtures.prometheus import await_value

from . import checks as versions

HOUR_MS = 3_600_000


def checks(scene):
    ward = Ward(scene)
    faults = {
        "no fault": healthy,
        "a topic with one replica": single_replica,
        "a group that stopped reading": stalled_group,
        "a transaction that never ends": hanging_transaction,
        "a dead node: partitions without a leader": lambda ward: ward.with_dead_node("Partitions without a leader: alone-0"),
        "a dead node: partitions under min.insync.replicas": lambda ward: ward.with_dead_node("refuse records with acks=all.*: strict-0"),
        "a dead node: a broker without heartbeats": lambda ward: ward.with_dead_node("Broker 3 .* sends no heartbeats"),
        "a dead node: a controller that does not follow": lambda ward: ward.with_dead_node("Controller 3 does not follow"),
        "an address that clients cannot reach": advertised_address,
        "a certificate that expires": certificate,
        "a disk that is almost full": full_disk,
        "a low limit of open files": few_descriptors,
        "a wrong clock": wrong_clock,
        "a cluster that uses old features": old_features,
    }
    for what, work in faults.items():
        yield Check("kalda doctor", f"names {what}", functools.partial(lambda work, _: work(ward), work))


class Ward:
    """The clusters of the checks. One of three nodes is used for several faults."""

    def __init__(self, scene):
        self.cache, self.binary, self.directory, self.running = scene.cache, scene.binary, scene.directory, scene.running
        self.call = scene.call

    @functools.cached_property
    def nodes(self):
        home = self.directory / "ward"
        home.mkdir()
        nodes = create(self.binary, home, 3)
        for node in nodes:
            # So that a client can leave a hanging transaction.
            node.command += ["--override", "transaction.partition.verification.enable=false", "--override", "metrics.listener="]
            node.start()
            self.running.callback(node.stop)
        for node in nodes:
            node.await_ready()
        return nodes

    @functools.cached_property
    def bootstrap(self):
        return ",".join(node.bootstrap for node in self.nodes)

    def kalda(self, tool, *arguments, **options):
        return self.call([self.binary, tool, "--bootstrap-server", self.bootstrap, *arguments], **options)

    def findings(self, *options, bootstrap=None):
        """The problems and their fixes."""
        done = self.call([self.binary, "doctor", "--bootstrap-server", bootstrap or self.bootstrap, "--json", *options], check=False)
        expect(done.stdout.startswith("{"), f"printed:\n{done.stdout}{done.stderr}")
        found = json.loads(done.stdout)["findings"]
        expect(done.returncode == bool(found), f"exit code {done.returncode} with {found}")
        return found

    def finds(self, pattern, *options, bootstrap=None):
        """Waits until the tool finds the problem. Returns the fix."""
        find = lambda: [it for it in self.findings(*options, bootstrap=bootstrap) if re.search(pattern, it["problem"])]
        found = await_value(find, lambda: f"{pattern!r} was not found, but {self.findings(*options, bootstrap=bootstrap)}")
        expect(len(found) == 1, f"found {found}")
        return found[0]["fix"]

    def repair(self, fix, pattern, bootstrap=None):
        """Runs the printed command, after which the problem must be gone."""
        command = shlex.split(fix)
        expect(command[0] == "kalda", f"the fix is {fix!r}")
        self.call([self.binary, *command[1:]])
        is_gone = lambda: not any(re.search(pattern, it["problem"]) for it in self.findings(bootstrap=bootstrap))
        await_value(is_gone, lambda: f"{pattern!r} is still found after {fix!r}")

    def create(self, topic, replicas, *settings):
        self.kalda("topics", "--create", "--topic", topic, "--replica-assignment", replicas, *(part for setting in settings for part in ("--config", setting)))

    @functools.cached_property
    def dead_node(self):
        self.create("alone", "3")
        self.create("strict", "1:3", "min.insync.replicas=2")
        self.nodes[2].process.kill()

    def with_dead_node(self, pattern):
        self.dead_node
        self.finds(pattern)

    @contextlib.contextmanager
    def node(self, name, *settings, before=(), bootstrap=None, environment=None):
        """A node of its own."""
        home = self.directory / name
        home.mkdir(exist_ok=True)
        bootstrap = bootstrap or f"127.0.0.1:{free_ports(1)[0]}"
        settings = [f"listeners=PLAINTEXT://{bootstrap}", f"log.dirs={home}/data", "metrics.listener=", *settings]
        command = [*before, self.binary, "start", *(part for setting in settings for part in ("--override", setting))]
        with started(command, home, bootstrap, environment):
            yield bootstrap


def healthy(ward):
    of_machine = ("Disks", "This machine")
    found = [it for it in ward.findings() if it["check"] not in of_machine]
    expect(not found, f"found in a healthy cluster: {found}")


def single_replica(ward):
    ward.create("single", "1")
    ward.finds("Topics with one replica.*: single")
    ward.kalda("topics", "--delete", "--topic", "single")


def stalled_group(ward):
    ward.create("late", "1:2:3")
    ward.kalda("verifiable-producer", "--topic", "late", "--max-messages", 10, "--message-create-time", round(time.time() * 1000) - HOUR_MS)
    ward.kalda("console-consumer", "--topic", "late", "--group", "readers", "--from-beginning", "--max-messages", 3)
    pattern = "Group readers .* late-0"
    ward.finds(pattern)
    ward.kalda("console-consumer", "--topic", "late", "--group", "readers", "--max-messages", 7)
    await_value(lambda: not any(re.search(pattern, it["problem"]) for it in ward.findings()), lambda: "the group has read everything")


def hanging_transaction(ward):
    ward.create("payments", "1:2:3")
    modules = ward.cache.node([f"kafkajs@{versions.KAFKAJS}"]) / "node_modules"
    environment = {"NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
    ward.call(["node", ROOM / "clients/node" / "hanging.js", ward.bootstrap, "payments"], env=environment)
    pattern = "A transaction in payments-0 never ends"
    ward.repair(ward.finds(pattern), pattern)


def advertised_address(ward):
    nowhere = free_ports(1)[0]
    with ward.node("advertised", f"advertised.listeners=PLAINTEXT://127.0.0.1:{nowhere}") as bootstrap:
        fix = ward.finds(f"Clients cannot use broker 1 at 127.0.0.1:{nowhere}", bootstrap=bootstrap)
        expect("advertised.listeners" in fix, f"the fix is {fix!r}")


def certificate(ward):
    secure = ward.directory / "secure"
    ward.call([ward.binary, "secure", "--dir", secure, "--hosts", "localhost", "--days", 7])
    trust = f"ssl.truststore.type=PEM\nssl.truststore.location={secure}/ca.pem\nsecurity.protocol=SSL\n"
    (secure / "client.properties").write_text(trust)
    port, plain = free_ports(2)
    settings = [
        f"listeners=PLAINTEXT://127.0.0.1:{plain},SSL://localhost:{port}",
        "ssl.keystore.type=PEM", f"ssl.keystore.location={secure}/localhost.pem",
    ]
    with ward.node("certificate", *settings, bootstrap=f"127.0.0.1:{plain}"):
        ward.finds("The certificate of broker 1 expires in 6 days", "--command-config", secure / "client.properties", bootstrap=f"localhost:{port}")


def full_disk(ward):
    home = ward.directory / "disk"
    disk = home / "data"
    disk.mkdir(parents=True)
    # The file system exists only for this process.
    fill = f'mount -t tmpfs -o size=200m none "{disk}" && head -c 180M /dev/zero > "{disk}/other" && exec "$@"'
    before = ["unshare", "--user", "--map-root-user", "--mount", "bash", "-c", fill, "bash"]
    with ward.node("disk", f"log.dirs={disk}/kalda", before=before) as bootstrap:
        ward.finds(f"The disk of {disk}/kalda on broker 1 has 1\\d MiB left", bootstrap=bootstrap)


def few_descriptors(ward):
    with ward.node("descriptors", before=["bash", "-c", 'ulimit -n 200 && exec "$@"', "bash"]) as bootstrap:
        ward.finds("may open only 200 files", bootstrap=bootstrap)


def wrong_clock(ward):
    # Without the wrapper, which does not pass on signals.
    preload = ward.call([ward.cache.program("faketime"), "-f", "+1h", "printenv", "LD_PRELOAD"]).stdout.strip()
    with ward.node("clock", environment={"LD_PRELOAD": preload, "FAKETIME": "+1h"}) as bootstrap:
        ward.finds("The clock of node 1 is (3599|3600) s ahead", bootstrap=bootstrap)


def old_features(ward):
    home = ward.directory / "features"
    home.mkdir()
    port, controller = free_ports(2)
    settings = [
        "process.roles=broker,controller", "node.id=1", f"log.dirs={home}/data",
        f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.listener.names=CONTROLLER", f"controller.quorum.voters=1@127.0.0.1:{controller}",
    ]
    (home / "server.properties").write_text("\n".join(settings))
    ward.call([ward.binary, "storage", "format", "--config", home / "server.properties", "--cluster-id", "4L6g3nShT-eMCtK--X86sw", "--release-version", "4.0"])
    with ward.node("features", *settings, bootstrap=f"127.0.0.1:{port}") as bootstrap:
        pattern = "The cluster uses metadata.version 4.0"
        ward.repair(ward.finds(pattern, bootstrap=bootstrap), pattern, bootstrap)
