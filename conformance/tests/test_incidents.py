"""Real clients cause incidents in a secured cluster of three. The log, `describe` and `doctor` explain each."""

import contextlib
import json
import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from checks import operations, web_console
from checks.checks import CONFLUENT_KAFKA, KAFKAJS
from checks.cluster_file import Cluster
from fixtures.cache import ROOM
from fixtures.check import Rig
from fixtures.cluster import await_whole, running
from fixtures.prometheus import await_value

SETTINGS = [
    "group.min.session.timeout.ms=1000",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.session.timeout.ms=6000",
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "offsets.topic.num.partitions=3",
    "offsets.retention.minutes=1",
    "offsets.retention.check.interval.ms=1000",
    "transaction.state.log.num.partitions=3",
    "transaction.max.timeout.ms=10000",
    "transaction.partition.verification.enable=false",
    "replica.lag.time.max.ms=3000",
]
PASSWORD = "secret-password"
PROTOCOLS: dict[str, dict[str, Any]] = {
    "classic": {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500, "max.poll.interval.ms": 6000},
    "consumer": {"group.protocol": "consumer", "max.poll.interval.ms": 6000},
}


def client(name: str) -> str:
    return f'client "{name}" of user app at 127.0.0.1'


class Site:
    """The user app makes the mistakes, and the viewer watcher asks why."""

    def __init__(self, rig: Rig, stack: contextlib.ExitStack) -> None:
        self.rig, self.stack, self.cluster = rig, stack, Cluster(rig, 3)
        self.python = rig.cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"])
        for node in self.cluster.nodes:
            node.command += [part for setting in SETTINGS for part in ("--override", setting)]
        stack.enter_context(running(self.cluster.nodes))
        self.tool: Callable[..., str] = self.cluster.tool
        await_value(lambda: self.tool("broker-api-versions").count("(id: ") == 3, lambda: "not all brokers run")
        (self.cluster.home / "password").write_text(PASSWORD)
        self.tool("user", "create", "app", "--password-file", "password", "--role", "admin", "--prefix", "shop.")
        self.tool("user", "create", "watcher", "--password-file", "password", "--role", "viewer")

    def login(self, user: str) -> dict[str, str]:
        return {
            "bootstrap.servers": ",".join(self.cluster.users),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": PASSWORD,
        }

    def start(self, mistake: str, topic: str, name: str, settings: dict[str, Any]) -> subprocess.Popen[str]:
        own = json.dumps({**self.login("app"), "client.id": name, "log_level": 0, **settings})
        command = [self.python, ROOM / "clients/python/incidents.py", mistake, topic, own]
        process = self.stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        self.stack.callback(process.kill)
        return process

    def member(self, topic: str, name: str, settings: dict[str, Any]) -> subprocess.Popen[str]:
        """A consumer that has got its partitions."""
        process = self.start("consume", topic, name, settings)
        assert process.stdout and process.stdout.readline() == "assigned\n"
        return process

    def ask(self, *words: str, user: str = "watcher") -> Any:
        options = [part for name, value in self.login(user).items() for part in ("-X", f"{name}={value}")]
        return self.rig.call([self.rig.broker.binary, *words, *options], check=False)

    def log(self) -> str:
        return "".join(path.read_text() for node in self.cluster.nodes for path in node.directory.glob("life-*.log"))

    def finds(self, pattern: str, *words: str) -> None:
        """Waits until the command prints the pattern."""

        def printed() -> str:
            done = self.ask(*words)
            return str(done.stdout + done.stderr)

        await_value(lambda: re.search(pattern, printed()), lambda: f"{pattern!r} is not in:\n{printed()}")

    def explains(self, pattern: str, *words: str) -> None:
        """The command and the log have the pattern."""
        self.finds(pattern, *words)
        assert re.search(pattern, self.log())


@pytest.fixture
def site(rig: Rig) -> Iterator[Site]:
    with contextlib.ExitStack() as stack:
        yield Site(rig, stack)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_group_says_why_it_rebalances(site: Site, protocol: str) -> None:
    def of(group: str, more: dict[str, Any] | None = None) -> dict[str, Any]:
        return {"group.id": f"shop.{group}", **PROTOCOLS[protocol], **(more or {})}

    def explains(group: str, pattern: str) -> None:
        site.explains(pattern, "group", "describe", f"shop.{group}", "--events")

    site.tool("topic", "create", "shop.a", "shop.b", "-p", "4")
    site.cluster.call("produce", "shop.a", "-p", "0", stdin="order\n" * 20)
    site.start("slow handler", "shop.a", "slow", of("slow"))
    site.member("shop.a", "victim", of("killed")).kill()
    for name in ["one", "two"]:
        site.start("consume", "shop.a", name, of("twins", {"group.instance.id": "same"}))
    assignor = "partition.assignment.strategy" if protocol == "classic" else "group.remote.assignor"
    site.member("shop.a", "first", of("mixed", {assignor: "range"}))
    site.member("shop.b", "other-topic", of("mixed", {assignor: "range"}))
    site.start("consume", "shop.a", "other-assignor", of("mixed", {assignor: "roundrobin"}))

    explains("killed", rf"rebalanced in .* 1 member\(s\), 4 moved\), because {client('victim')} joined")
    explains("killed", rf"{client('victim')} sent no heartbeat within .*session.timeout.ms \(6 s\)")
    explains("twins", rf'{client("(one|two)")} is refused, because {client("(one|two)")} has the same group.instance.id "same"')
    explains("mixed", "subscribes to shop.[ab], but client .* to shop.[ab]")
    explains("mixed", f"{client('other-assignor')} cannot join.* roundrobin")
    explains("slow", rf"{client('slow')} left.* within max.poll.interval.ms \(6 s\)")
    site.finds(f"The group shop.slow keeps rebalancing .*{client('slow')}.*\n.*Lower max.poll.records", "doctor")
    described = site.ask("group", "describe", "shop.slow")
    assert "rebalanced in" in described.stderr and "rebalanced" not in described.stdout
    assert site.log().count("max.poll.interval.ms (6 s). Lower") <= 2, "repetitions are summed up"


def test_a_producer_and_a_connection_learn_why_they_fail(site: Site) -> None:
    site.tool("topic", "create", "shop.a", "other")
    site.tool("topic", "create", "shop.small", "-c", "max.message.bytes=1000")
    site.tool("topic", "create", "shop.keyed", "-c", "cleanup.policy=compact")
    site.tool("acl", "allow", "app", "describe", "-t", "other")
    site.tool("configs", "--alter", "--user", "app", "--client", "greedy", "--add-config", "producer_byte_rate=1000")
    for name in ["one", "two"]:
        site.start("transact", "shop.a", name, {"transactional.id": "shop.same", "transaction.timeout.ms": 10000})
    site.start("slow transaction", "shop.a", "slow", {"transactional.id": "shop.slow", "transaction.timeout.ms": 2000})
    for topic, name in [("shop.small", "large"), ("shop.keyed", "keyless"), ("shop.a", "greedy"), ("other", "line\nbreak")]:
        site.start("produce", topic, name, {})
    site.start("produce", "shop.a", "forgetful", {"sasl.password": "wrong"})
    site.start("produce", "shop.a", "plain", {"security.protocol": "PLAINTEXT"})

    small = ["topic", "describe", "shop.small"]
    site.explains(f"{client('large')} got MESSAGE_TOO_LARGE for partition 0: .*1000", *small)
    site.explains(f"{client('keyless')} got INVALID_RECORD .* without key", "topic", "describe", "shop.keyed")
    site.explains(re.escape(client("line\\nbreak")) + " lacks the right (?i:Write) on Topic:other", "topic", "describe", "other")
    site.explains(f"{client('greedy')} must wait .* producer_byte_rate=1000", "events")
    site.explains('client "forgetful" at 127.0.0.1 cannot log in to listener USERS as app', "events")
    site.explains('client "plain" at 127.0.0.1 has lost its connection: .* security.protocol=SASL_PLAINTEXT', "events")
    site.explains(f"{client('(one|two)')} is fenced, because {client('(one|two)')} has started", "events", "--match=shop.same")
    site.explains(rf"{client('slow')} did not end its transaction within transaction.timeout.ms \(2 s\)", "events")
    site.finds("transactional id shop.same has producers that keep fencing each other .*\n.*own transactional.id", "doctor")
    site.finds(f"topic shop.small keeps refusing a producer .*{client('large')}.*\n.*max.message.bytes", "doctor")
    assert "shop.slow has producers" not in site.ask("doctor").stdout, "a timeout is no second instance"
    assert site.log().count("is Denied") <= 2 and site.log().count("got MESSAGE_TOO_LARGE") <= 2

    own = site.ask("events", user="app").stdout
    assert "shop.small" in own and "forgetful" not in own, "logins need Describe on the cluster"
    site.tool("acl", "deny", "watcher", "describe", "-t", "shop.keyed")
    await_value(lambda: "keyless" not in site.ask("events").stdout, lambda: "the events of a hidden topic are shown")
    assert site.ask("changes").returncode == 1, "the history names the hidden topic"
    site.tool("topic", "delete", "shop.small", "--yes")
    site.tool("topic", "create", "shop.small")
    site.finds("No events since", *small, "--events")


def test_a_topic_says_why_its_replicas_change(site: Site) -> None:
    def explains(pattern: str) -> None:
        site.explains(pattern, "topic", "describe", "shop.a", "--events")

    _, leader, follower = site.cluster.nodes
    site.tool("topics", "--create", "--topic", "shop.a", "--replica-assignment", "2:3", "--config", "min.insync.replicas=2")
    site.cluster.call("produce", "shop.a", stdin="first\n")
    follower.process.send_signal(signal.SIGSTOP)
    site.stack.callback(follower.process.send_signal, signal.SIGCONT)
    direct = {"bootstrap.servers": site.cluster.users[1]}
    strict = site.start("produce", "shop.a", "strict", {**direct, "request.timeout.ms": 1000})
    hasty = site.start("produce", "shop.a", "hasty", {**direct, "acks": 0})
    for pattern in [
        "broker 3 has left the ISR, because .*(replica.lag.time.max.ms|broker.session.timeout.ms)",
        rf"{client('strict')} got NOT_ENOUGH_REPLICAS .* only the replicas \[2\] are in sync",
    ]:
        await_value(lambda pattern=pattern: re.search(pattern, site.log()), site.log)
    for process in [strict, hasty, leader.process]:
        process.kill()
        process.wait()
    follower.process.send_signal(signal.SIGCONT)
    explains("broker 3 has left the ISR")
    explains("because broker 2 has lost its connection to the controller")
    explains("broker 3 leads")
    incomplete = site.ask("topic", "describe", "shop.a", "--events")
    assert incomplete.returncode == 4 and "Broker 2 does not respond" in incomplete.stderr
    leader.start()
    await_whole(site.rig.broker.binary, site.cluster.nodes)
    explains(r"the replica on broker 2 has dropped the offsets \d+ to \d+, because the new leader, broker 3, lacks them")


@pytest.mark.full
def test_slow_incidents_and_the_console(site: Site) -> None:
    site.tool("topic", "create", "shop.a", "shop.b", "shop.payments")
    modules = site.rig.cache.node([f"kafkajs@{KAFKAJS}"]) / "node_modules"
    hang = ["node", ROOM / "clients/node/hanging.js", site.cluster.nodes[0].bootstrap, "shop.payments"]
    site.rig.call(hang, env={"NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1"})
    for topic in ["shop.a", "shop.b"]:
        site.cluster.call("produce", topic, stdin=f"order-17 in {topic}\n" * 20)
        site.tool("consume", topic, "-G", topic, "-c", "2")
    site.tool("topic", "trim", "shop.a", "--before", "10", "--yes")
    site.explains("the offsets 2 to 9 of shop.a-0 were deleted before the group", "group", "describe", "shop.a")
    site.member("shop.a", "late", {"group.id": "shop.a"})
    site.explains(f"{client('late')} has asked for offset 2 of partition 0", "topic", "describe", "shop.a")
    site.start("slow handler", "shop.a", "slow", {"group.id": "shop.slow", **PROTOCOLS["classic"]})
    site.explains('client "kafkajs" .* has left a transaction open .* offset 0 of partition 0', "events")
    site.finds('A transaction of client "kafkajs" .* in shop.payments-0 never ends', "doctor")
    site.finds("The group shop.slow keeps rebalancing", "doctor")
    site.explains(r"its offsets in shop.b have expired, .* offsets.retention.minutes \(60 s\)", "group", "describe", "shop.b")
    web_console.browse(site.rig, operations.PACKAGES, "console_events.js", site.cluster.console, PASSWORD)
