"""A refusal ends between two batches that a producer has in flight. Both must reach the log, once and in order."""
import itertools
import json
import subprocess
from collections.abc import Callable
from typing import Protocol

import pytest
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient

from checks.checks import KAFKA_CLIENTS
from fixtures.broker import free_ports
from fixtures.held_link import LARGE_BYTES, Held, HeldLinks
from fixtures.jvm import QUICK_START
from fixtures.processes import call, until
from fixtures.production.cluster import BROKERS, Production, Site
from fixtures.production.node import Node
from fixtures.production.users import jaas

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

OF_TOPIC = {"restore": "store.restoring=backup", "shrink": "shrink.paused=1", "fence": "mirror.state=switching"}
OF_BROKERS = {"full-disk": "log.dir.free.bytes.min=100%", "producer-limit": "producer.state.max.bytes=1"}
CAUSES = [*OF_TOPIC, *OF_BROKERS, "handover"]


class Linked(Production):
    """Its brokers have a second listener, which clients reach through links that hold batches back."""

    def __init__(self, site: Site) -> None:
        self.links, self.linked_ports = HeldLinks(), list[int]()
        super().__init__(site, "linked")
        self.linked = ",".join(f"127.0.0.1:{port}" for port in self.linked_ports)

    def add_node(self, id: int, settings: list[str]) -> Node:
        if id in BROKERS:
            (port,) = free_ports(1)
            self.linked_ports.append(self.site.stack.enter_context(self.links.to(port)))
            own = f"SECURE://127.0.0.1:{self.ports[id]}"
            settings = [
                *settings,
                f"listeners={own},LINKED://127.0.0.1:{port}",
                f"advertised.listeners={own},LINKED://127.0.0.1:{self.linked_ports[-1]}",
                "listener.security.protocol.map=SECURE:SASL_SSL,LINKED:SASL_SSL,CONTROLLER:SASL_SSL",
                f"listener.name.linked.scram-sha-256.sasl.jaas.config={jaas('node')}",
            ]
        return super().add_node(id, [*settings, "balance=off"])

    def lead(self, topic: str, broker: int) -> None:
        replicas = sorted(BROKERS, key=lambda id: id != broker)
        plan = self.site.directory / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}))
        self.kalda(f"reassign-partitions --execute --reassignment-json-file {plan}")
        self.kalda(f"leader-election --election-type preferred --topic {topic} --partition 0")
        only = AdminClient({**self.client("admin"), "bootstrap.servers": f"127.0.0.1:{self.ports[broker]}"})
        until("the new leader", lambda: only.list_topics(topic, 30).topics[topic].partitions[0].leader == broker)

    def refuse(self, cause: str, topic: str, is_on: bool) -> None:
        """Returns when the leader, broker 1, has begun or ended to refuse. Partition 1 shows that."""
        if cause == "handover":
            return self.lead(topic, 2 if is_on else 1)
        setting = OF_TOPIC.get(cause) or OF_BROKERS[cause]
        change = f"--add-config {setting}" if is_on else f"--delete-config {setting.split('=')[0]}"
        self.kalda(f"configs --alter {f'--topic {topic}' if cause in OF_TOPIC else '--broker-defaults'} {change}")
        until(f"{cause}: {is_on}", lambda: self.is_refused(topic, 1) == is_on)

    def is_refused(self, topic: str, partition: int) -> bool:
        errors: list[KafkaError | None] = []
        impatient = {"enable.idempotence": True, "retries": 1, "retry.backoff.ms": 1, "log_level": 0}
        producer = Producer({**self.client("admin"), **impatient})
        producer.produce(topic, "", "other", partition, on_delivery=lambda error, _: errors.append(error))
        assert not producer.flush(120)
        return errors[0] is not None

    def stored(self, topic: str, isolation: str) -> list[str]:
        login = [f"-X{key}={value}" for key, value in self.client("admin").items()]
        keys = ["-C", "-e", "-q", "-t", topic, "-p", "0", "-f", "%k\n"]
        return call("kcat", *login, f"-Xisolation.level={isolation}", *keys).split()

    def await_keys(self, topic: str, expected: list[str]) -> None:
        """The markers of a transaction are written after its commit has returned."""
        until(f"{topic} has its last record", lambda: expected[-1] in self.stored(topic, "read_committed"), 30)
        assert self.stored(topic, "read_committed") == expected, topic


class Client(Protocol):
    def open(self, topic: str, is_transactional: bool) -> None: ...
    def send(self, key: str) -> None: ...
    def flush(self) -> None:
        """Fails unless the client reports all records as delivered."""
    def close(self) -> None: ...


class Librdkafka:
    def __init__(self, cluster: Linked) -> None:
        self.settings = {**cluster.client("admin"), "bootstrap.servers": cluster.linked, "enable.idempotence": True}
        self.errors: list[KafkaError | None] = []

    def open(self, topic: str, is_transactional: bool) -> None:
        self.topic, self.is_transactional = topic, is_transactional
        self.producer = Producer({**self.settings, **({"transactional.id": topic} if is_transactional else {})})
        if is_transactional:
            self.producer.init_transactions(120)
            self.producer.begin_transaction()

    def send(self, key: str) -> None:
        self.producer.produce(self.topic, "x" * LARGE_BYTES, key, 0, on_delivery=lambda error, _: self.errors.append(error))

    def flush(self) -> None:
        assert not self.producer.flush(120) and not any(self.errors), self.errors

    def close(self) -> None:
        if self.is_transactional:
            self.producer.commit_transaction(120)


class Java:
    def __init__(self, cluster: Linked) -> None:
        cluster.kalda("topics --create --topic everywhere --replica-assignment 1:2:3,2:3:1,3:1:2")
        cache = cluster.site.cache
        jars = cache.client_jars(KAFKA_CLIENTS[-1])
        path = f"{cache.compiled('refusals', KAFKA_CLIENTS[-1], jars)}:{jars}/jars/*"
        command = ["java", *QUICK_START, "-cp", path, "Pipeline", cluster.linked, str(cluster.login_file("admin"))]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cluster.site.stack.callback(self.process.kill)

    def ask(self, line: str) -> str:
        assert self.process.stdin and self.process.stdout
        print(line, file=self.process.stdin, flush=True)
        reply: str = self.process.stdout.readline()
        assert reply, f"the client has failed at {line}"
        return reply.strip()

    def open(self, topic: str, is_transactional: bool) -> None:
        self.ask(f"open {topic} {is_transactional}")

    def send(self, key: str) -> None:
        self.ask(f"send {key} {LARGE_BYTES}")

    def flush(self) -> None:
        self.ask("flush")

    def close(self) -> None:
        self.ask("close")


def send_held(cluster: Linked, client: Client, key: str) -> Held:
    count = len(cluster.links.held)
    client.send(key)
    until(f"the batch {key} is in flight", lambda: len(cluster.links.held) > count)
    return cluster.links.held[count]


def let_pass(request: Held) -> None:
    request.passes.set()
    assert request.answered.wait(60)


def refuse_the_first(cluster: Linked, client: Client, topic: str, cause: str) -> None:
    first, second = (send_held(cluster, client, key) for key in ["first", "second"])
    cluster.refuse(cause, topic, True)
    let_pass(first)
    cluster.refuse(cause, topic, False)
    assert "first" not in cluster.stored(topic, "read_uncommitted"), "the first batch was not refused"
    let_pass(second)


def overtake_at_a_new_leader(cluster: Linked, client: Client, topic: str, _: str) -> None:
    """Java sends to a new leader while a batch to the former one is in flight. librdkafka waits."""
    send_held(cluster, client, "first")
    cluster.lead(topic, 2)
    assert isinstance(client, Java)
    until("the client knows the new leader", lambda: client.ask("leader") == "2")
    let_pass(send_held(cluster, client, "second"))


@pytest.mark.parametrize("kind", [Librdkafka, Java])
def test_no_batch_overtakes_a_refused_one(kind: Callable[[Linked], Client], site: Site) -> None:
    cluster = Linked(site)
    client = kind(cluster)
    plays = [(refuse_the_first, cause) for cause in CAUSES] + [(overtake_at_a_new_leader, "new-leader")] * (kind is Java)
    for (play, cause), past, is_transactional in itertools.product(plays, ["empty", "filled", "known"], [False, True]):
        # The limit refuses only new producers, in partitions that have others.
        if cause == "producer-limit" and past != "filled":
            continue
        topic = f"{cause}-{past}-{is_transactional}"
        cluster.kalda(f"topics --create --topic {topic} --replica-assignment 1:2:3,1:2:3")
        assert not cluster.is_refused(topic, 1) and not (past == "filled" and cluster.is_refused(topic, 0))
        client.open(topic, is_transactional)
        if past == "known":
            client.send("known")
            client.flush()
        cluster.links.hold()
        play(cluster, client, topic, cause)
        cluster.links.release()
        client.flush()
        client.close()
        expected = [*{"empty": [], "filled": ["other"], "known": ["known"]}[past], "first", "second"]
        cluster.await_keys(topic, expected)
