"""A mirror obeys only its source, leaves alone what is switched, and misses nothing in silence."""
import contextlib
import shutil
import signal
from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from checks.checks import KAFKA_TOOLS
from checks.ledger import CHANGELOG, OUTPUT, Ledger, committed, ledger_in
from fixtures.broker import apache_broker
from fixtures.processes import until
from fixtures.production import users
from fixtures.production.cluster import Production, Site

WRITER = "--allow-principal User:application --operation Write --topic orders"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0"}


class Pair:
    """Two clusters. The application may write to the topic `orders` of the source."""

    def __init__(self, site: Site) -> None:
        self.source, self.target = Production(site, "source"), Production(site, "target")
        self.source.kalda("topic create orders --partitions 1")
        self.source.kalda(f"acls --add {WRITER}")

    def start(self, user: str = "mirror-source") -> None:
        self.login = f"--source-config {self.source.login_file(user)}"
        self.switch = f"mirror switch {self.login} --quiet-time 1s"
        self.target.kalda(f"mirror start --source {self.source.bootstrap} {self.login}", "mirror")

    def compare(self, new_topic: str) -> None:
        """A new topic lets the mirror compare the ACLs at once."""
        self.source.kalda(f"topic create {new_topic}")
        await_status(self.target, f"\n{new_topic}")


@pytest.fixture
def pair(site: Site) -> Pair:
    return Pair(site)


def await_status(target: Production, text: str) -> None:
    until(f"the status has {text}", lambda: text in target.attempt("mirror status", "mirror").stdout, 90)


def send(client: dict[str, Any], topic: str) -> None:
    producer, errors = Producer({**client, "enable.idempotence": True}), []
    producer.produce(topic, b"v", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None]


@contextlib.contextmanager
def stopped(cluster: Production) -> Iterator[None]:
    cluster.stop()
    yield
    cluster.start()
    cluster.await_health()


@contextlib.contextmanager
def apache(site: Site) -> Iterator[dict[str, Any]]:
    with apache_broker(site.cache.kafka_jars(KAFKA_TOOLS), KAFKA_TOOLS, site.directory) as broker:
        yield {"bootstrap.servers": broker.bootstrap}


def test_switched_topic_keeps_its_acls_and_gets_new_producer_ids(pair: Pair) -> None:
    source, target = pair.source, pair.target
    # Some brokers have a block of producer ids.
    target.kalda("topic create trial --partitions 1")
    for _ in range(3):
        send(target.client("admin"), "trial")
    send(source.client("application"), "orders")
    pair.start()
    target.kalda(f"{pair.switch} --topic orders --fence", "mirror")
    source.kalda(f"acls --remove --force {WRITER}")
    pair.compare("later")
    for _ in range(3):
        send(target.client("application"), "orders")
    producers = target.kalda("transactions describe-producers --topic orders --partition 0").splitlines()[1:]
    assert [int(it.split()[0]) > 2**32 for it in producers] == [True] * 4
    assert "mirror.state=switching" in source.kalda("topics --describe --topic orders"), "producers fail instead of waiting"


@pytest.mark.full
def test_producers_wait_at_the_fence(pair: Pair) -> None:
    pair.start()
    pair.target.kalda(f"{pair.switch} --topic orders --fence", "mirror")
    errors: list[Any] = []
    producer = Producer({**pair.source.client("application"), "message.timeout.ms": 5000})
    producer.produce("orders", b"v", on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors[0].name() == "_MSG_TIMED_OUT"


@pytest.mark.full
def test_no_producer_id_of_the_source_is_given_out_again(pair: Pair) -> None:
    def new_ids(cluster: Production, topic: str) -> set[str]:
        cluster.kalda(f"topic create {topic} --partitions 1")
        for _ in range(12 if cluster is pair.source else 4):
            send(cluster.client("admin"), topic)
        rows = cluster.kalda(f"transactions describe-producers --topic {topic} --partition 0").splitlines()[1:]
        return {it.split()[0] for it in rows}

    new_ids(pair.target, "trial")
    used = new_ids(pair.source, "early")
    pair.start()
    pair.target.kalda(f"{pair.switch} --all", "mirror")
    assert used and not used & new_ids(pair.target, "late")


@pytest.mark.full
def test_source_on_empty_disks_stops_the_mirror(pair: Pair) -> None:
    source, target = pair.source, pair.target
    source.kalda("configs --alter --user application --add-config producer_byte_rate=1000000")
    pair.start("admin")
    with stopped(source):
        for volume in (it for node in source.nodes.values() for it in node.volumes):
            shutil.rmtree(volume)
    await_status(target, "has started on empty disks")
    target.brokers[0].process.kill()
    target.await_health()
    await_status(target, "topics and groups are not compared: the source has its old cluster id")
    assert target.attempt("jobs").returncode != 0
    target.kalda("mirror accept", "mirror")
    pair.compare("later")
    target.kalda("mirror switch --all --force", "mirror")
    send(target.client("application"), "orders")
    assert "producer_byte_rate" in target.kalda("configs --describe --user application")


@pytest.mark.full
def test_topic_keeps_its_replicas_while_a_broker_restarts(pair: Pair) -> None:
    pair.start()
    pair.target.brokers[2].stop(signal.SIGTERM)
    pair.compare("later")
    assert "ReplicationFactor: 3" in pair.target.kalda("topics --describe --topic later")


@pytest.mark.full
def test_dry_run_meets_the_refusals_of_the_switch(pair: Pair) -> None:
    source, target = pair.source, pair.target
    source.kalda("topic create secret")
    target.grant({"store": [users.on_cluster("CREATE DESCRIBE_CONFIGS")]})
    start = f"mirror start --source {source.bootstrap} --source-config {source.login_file('mirror-source')} --dry-run"
    assert "the settings of all brokers" in target.attempt(start, "store").stderr
    pair.start()
    await_status(target, "\nsecret")
    for cluster, denial, refusal in [
        (source, "mirror-source --operation Describe --topic secret", "hides 1 of its topics"),
        (source, "mirror-source --operation AlterConfigs --topic orders", "of orders in the source"),
        (target, "mirror --operation Write --topic orders", "the right Write on orders"),
    ]:
        cluster.kalda(f"acls --add --deny-principal User:{denial}")
        for more in ["--dry-run", ""]:
            done = target.attempt(f"{pair.switch} --all --fence {more}", "mirror")
            assert done.returncode == 1 and refusal in done.stderr
        cluster.kalda(f"acls --remove --force --deny-principal User:{denial}")
    send(source.client("application"), "orders")


@pytest.mark.full
def test_hidden_coordinators_of_the_source_cause_a_warning(pair: Pair) -> None:
    pair.start()
    await_status(pair.target, "\norders")
    commands, warning = [f"mirror verify {pair.login}", f"{pair.switch} --all --dry-run"], "may not describe __consumer_offsets"
    for command in commands:
        assert warning not in pair.target.attempt(command, "mirror").stderr
    pair.source.kalda("acls --add --deny-principal User:mirror-source --operation Describe --cluster --topic __consumer_offsets")
    for command in commands:
        assert warning in pair.target.attempt(command, "mirror").stderr


@pytest.mark.full
def test_tombstone_that_apache_kafka_has_removed_pauses_the_mirror(production: Production) -> None:
    with apache(production.site) as client:
        admin, producer = AdminClient(client), Producer(client)
        admin.create_topics([NewTopic("state", 1, config=COMPACTED)])["state"].result()

        def write(key: bytes, value: bytes | None) -> set[bytes]:
            producer.produce("state", value, key)
            producer.flush(60)
            return {it.key() for it in committed(client, "state")}

        write(b"anna", b"v")
        production.kalda(f"mirror start --source {client['bootstrap.servers']}", "mirror")
        until("the copy", lambda: bool(committed(production.client("admin"), "state")))
        with stopped(production):
            write(b"anna", None)
            until("the tombstone is gone", lambda: write(b"bob", b"v") == {b"bob"})
        await_status(production, "has missed a tombstone")
        assert "tombstone" in production.attempt("mirror switch --all --timeout 5s", "mirror").stderr
        assert production.attempt("mirror verify", "mirror").stdout.startswith("The clusters differ.")
        production.kalda("topic delete state")
        production.kalda("mirror switch --all --quiet-time 3s", "mirror")
    assert {it.key() for it in committed(production.client("admin"), "state")} == {b"bob"}


@pytest.mark.full
@pytest.mark.parametrize("product", ["kalda", "apache"])
def test_switch_ends_a_transaction_whose_marker_the_source_has_deleted(site: Site, product: str) -> None:
    target, topic = Production(site, "target"), "ledger-repartition"
    if product == "kalda":
        source = Production(site, "source")
        client, login = source.client("admin"), f"--source-config {source.login_file('mirror-source')}"
    else:
        client, login = site.stack.enter_context(apache(site)), ""
    admin = AdminClient(client)
    producer = Producer({**client, "transactional.id": "overtaken", "transaction.timeout.ms": 600_000})
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"deleted")
    assert not producer.flush(60)
    target.kalda(f"mirror start --source {client['bootstrap.servers']} {login}", "mirror")
    until("the copy", lambda: f"{topic}:0:1" in target.attempt(f"get-offsets --topic {topic}").stdout)
    with stopped(target):
        producer.commit_transaction(60)
        until("the marker", lambda: bool(committed(client, topic)))
        send(client, topic)
        for deleted in admin.delete_records([TopicPartition(topic, 0, 2)]).values():
            deleted.result(60)
    switched = target.kalda(f"mirror switch --all --fence --quiet-time 1s --timeout 1m {login}", "mirror")
    assert "Aborted 1 open transaction" in switched
    send(target.client("admin"), topic)
    assert [it.offset() for it in committed(target.client("admin"), topic)] == [2, 4]


@pytest.mark.full
@pytest.mark.parametrize("manner", ["--fence --quiet-time 1s", "--force"])
def test_switch_ends_a_transaction_that_only_followers_know(pair: Pair, manner: str) -> None:
    source, target, topic = pair.source, pair.target, "ledger-repartition"
    client = source.client("admin")
    admin = AdminClient(client)
    source.kalda(f"topic create {topic} --partitions 3")
    producer = Producer({**client, "transactional.id": "overtaken", "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    for partition in range(3):
        producer.produce(topic, b"deleted", partition=partition)
    assert not producer.flush(60)

    def await_ends(cluster: Production, end: int) -> None:
        until("the ends", lambda: cluster.attempt(f"get-offsets --topic {topic}").stdout.count(f":{end}\n") == 3)

    def write(cluster: Production, value: bytes) -> None:
        plain = Producer(cluster.client("admin"))
        for partition in range(3):
            plain.produce(topic, value, partition=partition)
        assert not plain.flush(60)

    pair.start()
    await_ends(target, 1)
    target.stop()
    producer.commit_transaction(60)
    await_ends(source, 2)
    write(source, b"copied")
    for deleted in admin.delete_records([TopicPartition(topic, it, 2) for it in range(3)]).values():
        deleted.result(60)
    # This broker returns after the log start has passed its end, and then leads one partition.
    late = target.brokers[2]
    for node in target.nodes.values():
        if node is not late:
            node.start()
    await_ends(target, 3)
    until("the starts", lambda: target.attempt(f"get-offsets --topic {topic} --time earliest").stdout.count(":2\n") == 3)
    late.start()
    target.await_health()

    def is_leading() -> bool:
        target.attempt("leader-election --election-type preferred --all-topic-partitions")
        return "Leader: 3" in target.kalda(f"topics --describe --topic {topic}")

    until("the late broker to lead", is_leading)
    assert "Aborted 3 open transactions" in target.attempt(f"mirror switch --all {pair.login} {manner}", "mirror").stdout
    late.stop(signal.SIGTERM)
    write(target, b"new")
    assert sorted(it.value() or b"" for it in committed(target.client("admin"), topic)) == [b"copied"] * 3 + [b"new"] * 3


@pytest.mark.full
def test_end_of_an_interrupted_switch_claims_no_fence(pair: Pair) -> None:
    # A switch leaves this if it is killed after it has removed the plan.
    pair.target.kalda("topic create orders")
    pair.target.kalda("configs --alter --topic orders --add-config mirror.state=switched")
    ended = pair.target.attempt("mirror switch --all --fence", "mirror")
    assert "The mirror has ended" in ended.stdout and "refusing" not in ended.stdout
    assert "did not check the source's fence" in ended.stderr


@pytest.mark.full
@pytest.mark.parametrize("product", ["kalda", "apache"])
def test_streams_has_its_exact_state_after_a_switch(site: Site, product: str) -> None:
    target = Production(site, "target")
    if product == "kalda":
        source = Production(site, "source")
        ledger, login = ledger_in(source), f"--source-config {source.login_file('mirror-source')}"
    else:
        ledger, login = Ledger(site.cache, site.directory, site.stack.enter_context(apache(site))), ""
    ledger.create()
    with ledger.running():
        with ledger.fed():
            ledger.await_compaction()
            target.kalda(f"mirror start --source {ledger.client['bootstrap.servers']} {login}", "mirror")
            until("the copy", lambda: bool(committed(target.client("admin"), CHANGELOG)))
            with stopped(target):
                counted = len(committed(ledger.client, OUTPUT))
                until("all counts are replaced", lambda: len(committed(ledger.client, OUTPUT)) > counted + 1500)
        target.kalda(f"mirror switch --all --fence --quiet-time 5s --timeout 2m {login}", "mirror")
    ledger_in(target).expect_exact()
