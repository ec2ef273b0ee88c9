"""`kalda apply` and `kalda export-config` with clusters that have logins and ACLs."""
import contextlib
import json
import pathlib
import re
import tempfile
import time

from fixtures.broker import free_ports
from fixtures.cache import ROOM
from fixtures.check import expect, expect_contains
from fixtures.cluster import create, running
from fixtures.prometheus import await_value

SETTINGS = [
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=SCRAM-SHA-512",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "auto.create.topics.enable=false",
    "http.listener=",
    "schema.registry.listener=",
    "audit.log.file=audit.log",
    "audit.log.changes=true",
    "console.write.enable=true",
    "console.cluster.name=production-eu",
]
PASSWORDS = {"PASSWORD_BILLING": "billings-secret"}


class Cluster:
    """Tools use the port without a login, as the super user. Users log in at other ports."""

    def __init__(self, rig, count):
        self.rig = rig
        self.home = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        self.nodes = create(rig.broker.binary, self.home, count, SETTINGS)
        taken = {address for node in self.nodes for address in (node.bootstrap, node.controller)}
        free = [address for port in free_ports(4 * count) if (address := f"127.0.0.1:{port}") not in taken]
        self.users, self.console = free[:count], f"http://{free[count]}"
        for node, users, http in zip(self.nodes, self.users, free[count:]):
            node.command = [f"{part},USERS://{users}" if part.startswith("listeners=") else part for part in node.command]
            node.command += ["--override", f"metrics.listener={http}"]

    def call(self, *words, **options):
        command = [self.rig.broker.binary, *words, "--bootstrap-server", self.nodes[0].bootstrap]
        return self.rig.call(command, env=PASSWORDS, cwd=self.home, **options)

    def tool(self, *words):
        return self.call(*words).stdout

    def apply(self, text, *options, check=True):
        (self.home / "cluster.yaml").write_text(text)
        return self.call("apply", "-f", "cluster.yaml", *options, check=check)

    def await_equal(self, text):
        """Brokers learn of a change a moment after the controller."""
        plan = lambda: self.apply(text, "--dry-run", "--delete", "all", check=False)
        await_value(lambda: plan().stdout == "Nothing to change.\n", lambda: str(plan()))

    def kcat(self, password):
        """What librdkafka sees as the user `billing`."""
        settings = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=billing", f"sasl.password={password}"]
        options = [part for setting in settings for part in ("-X", setting)]
        return json.loads(self.rig.call([self.rig.cache.program("kcat"), "-b", self.users[-1], "-L", "-J", *options]).stdout)


@contextlib.contextmanager
def secured(rig, count):
    cluster = Cluster(rig, count)
    with running(cluster.nodes):
        brokers = lambda: cluster.tool("broker-api-versions").count("(id: ")
        await_value(lambda: brokers() == count, lambda: "not all brokers run")
        yield cluster


def round_trip(rig):
    example = re.search(r"```yaml\n(.*?)```", (ROOM.parent / "docs" / "cluster-file.md").read_text(), re.S)[1]
    with secured(rig, 3) as first:
        first.apply(example)
        first.await_equal(example)
        first.tool("configs", "--alter", "--broker", 2, "--add-config", "max.connections=999")
        await_value(lambda: "max.connections: 999" in first.tool("export-config"), lambda: "a setting is not exported")
        exported = first.tool("export-config")
    expect_contains(exported, "cleanup.policy: compact", "interval.ms: 30000", "consumer_byte_rate: 10485760", "timeout.ms: 50000", "deny: All")
    with secured(rig, 3) as second:

        def await_shape(partitions, replicas):
            def shape():
                topics = second.kcat(PASSWORDS["PASSWORD_BILLING"])["topics"]
                return {topic["topic"]: [len(it["isrs"]) for it in topic["partitions"]] for topic in topics}

            await_value(lambda: shape() == {"shop.orders": [replicas] * partitions}, lambda: f"kcat sees {shape()}")

        second.apply(exported)
        await_value(lambda: second.tool("export-config") == exported, lambda: second.tool("export-config"))
        await_shape(6, 3)
        second.call("console-producer", "--topic", "shop.orders", stdin="kept\n")
        fewer = json.dumps({"topics": {"shop.orders": {"replicas": 2}}})
        expect_contains(second.apply(fewer, check=False).stderr, "the rule for the prefix 'shop.' has replicas=3..")
        second.apply("topic-rules:\n", "--delete", "topic-rules")
        for partitions, replicas in [(7, 2), (8, 3)]:
            second.apply(json.dumps({"topics": {"shop.orders": {"partitions": partitions, "replicas": replicas}}}))
            await_shape(partitions, replicas)
        expect_contains(second.tool("consume", "-t", "shop.orders", "-e"), "kept")
        empty = "topics:\ngroups:\nclient-metrics:\nusers:\nquotas:\nacls:\n"
        expect_contains(second.apply(empty).stdout, "Nothing to change.", "--delete topics: 2")
        second.apply(empty, "--delete", "all")
        second.await_equal(empty)
        expect_contains(second.tool("export-config"), "max.connections: 999")


def refusals(rig):
    with secured(rig, 1) as cluster:

        def refused(text, *options):
            before = cluster.tool("export-config")
            done = cluster.apply(text, *options, check=False)
            expect(done.returncode == 1 and cluster.tool("export-config") == before, f"not refused: {text}")
            return done.stderr

        cluster.apply("topics: {old: {partitions: 2}}")
        for rest, line, word in [
            (" b:\n  configs:\n   segment.ms: 9000\n   retension.ms: 1", 6, "retension.ms"),
            (" old:\n  configs:\n   retention.ms: soon", 5, "soon"),
            (" old:\n  partitions: 1", 4, "cannot go down"),
            (" old:\n  replicas: 2", 4, "more brokers"),
            (" b:\n  replicas: 1\n  configs: {min.insync.replicas: 2}", 5, "min.insync.replicas is 2"),
            (" b.c:\n b_c:", 3, "collides"),
            ("brokers:\n <default>:\n  log.retension.ms: 1", 5, "did you mean log.retention.ms"),
            ("brokers:\n 7: {log.retention.ms: 1}", 4, "no running broker"),
            ("groups:\n g:\n  colour: red", 5, "colour"),
            ("client-metrics:\n m:\n  interval.ms: often", 5, "often"),
            ("users:\n bob: {password-env: NOT_SET}", 4, "NOT_SET"),
            ("acls:\n- {principal: a, topic: t, deny: Read}\n- {principal: a, topic: t, allow: Read}", 5, "cluster.yaml:4 denies"),
        ]:
            expect_contains(refused(f"topics:\n a:\n{rest}\n"), f"cluster.yaml:{line}: ", word)
        file = ["topics: {new: {}}", "--delete", "topics"]
        plan = lambda: json.loads(cluster.apply(*file, "--dry-run", "--json").stdout)["id"]
        stale = plan()
        # The same name and settings, but other records.
        cluster.tool("topics", "--delete", "--topic", "old")
        cluster.apply("topics: {old: {partitions: 2}}")
        expect_contains(refused(*file, "--expect", stale), "changed since the plan")
        cluster.apply(*file, "--expect", plan())
        expect(cluster.tool("topics", "--list").split() == ["new"], "the plan was not applied")


def many_topics(rig):
    """Prints the time, which depends on the machine."""
    text = "topics:\n" + "".join(f"  t-{number}:\n    configs:\n      retention.ms: {100_000 + number}\n" for number in range(10_000))
    with secured(rig, 1) as cluster:
        cluster.apply(text)
        began = time.monotonic()
        plan = cluster.apply(text.replace("109999", "1"), "--dry-run").stdout
        print(f"    compared in {time.monotonic() - began:.2f} s")
        expect_contains(plan, "retention.ms: 109999 -> 1", "0 to create, 1 to change")
