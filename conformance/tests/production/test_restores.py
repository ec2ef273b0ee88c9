"""Restores and recoveries on the production shape, beside clients and with brokers or directories missing."""
import shutil
import signal
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from fixtures.processes import until
from fixtures.production import users
from fixtures.production.application import RESTORE, Application
from fixtures.production.cluster import Production, Site
from fixtures.production.comparison import State, expect_same, read


def back_up(production: Production, application: Application) -> str:
    application.leave()
    url = production.site.url("backups")
    production.kalda(f"backup --to {url}", "backup")
    return url


def member(production: Production) -> Any:
    return Consumer({**production.client("application"), "group.id": "of-view"})


def lose_all_disks(production: Production) -> None:
    production.stop()
    for volume in (volume for node in production.nodes.values() for volume in node.volumes):
        shutil.rmtree(volume)
    production.start()
    production.await_health()
    production.grant(users.OPERATORS)


def test_restore_completes_recovered_topics(production: Production, application: Application, before: State) -> None:
    """Scripts from the runbook of earlier releases exclude the recovered topics."""
    production.kalda("topic create view --config view.source=clicks")
    application.pause()
    position = TopicPartition("view", 0, max(it.offset for it in read(production, ["view"])["view"] if it.partition == 0) + 1)
    with member(production) as consumer:
        consumer.commit(offsets=[position], asynchronous=False)
    production.kalda("configs --alter --entity-type brokers --entity-default --add-config log.retention.ms=604800000")
    url = back_up(production, application)
    lose_all_disks(production)
    production.kalda("store recover --dry-run", "store")
    production.kalda("store recover --yes", "store")
    assert "log.retention.ms=604800000" in production.kalda(f"{RESTORE} --from {url} --exclude clicks,logs", "restore")
    production.kalda(f"backup take-over --to {url}", "backup")
    with member(production) as consumer:
        assert consumer.committed([position])[0].offset == position.offset
    application.connect(production)
    application.advance()
    expect_same(production, application, before)


@pytest.mark.full
def test_restore_appends_what_the_tier_lacks(production: Production, application: Application) -> None:
    url = back_up(production, application)
    records = read(production, ["clicks"])["clicks"]
    lose_all_disks(production)
    production.kalda("store recover --yes")
    production.kalda(f"{RESTORE} --from {url} --exclude clicks,logs")
    assert set(read(production, ["clicks"], "admin")["clicks"]) == set(records)


@pytest.mark.full
def test_restore_with_a_tiered_topic_keeps_the_defaults(production: Production, application: Application) -> None:
    defaults = "--entity-type brokers --entity-default"
    production.kalda(f"configs --alter {defaults} --add-config log.retention.ms=-1")
    url = back_up(production, application)
    target = Production(production.site, "target")
    target.kalda(f"{RESTORE} --from {url}", "restore")
    assert "log.retention.ms=-1" in target.kalda(f"configs --describe {defaults}")


@pytest.mark.full
def test_restored_topics_keep_their_replicas(production: Production, application: Application, before: State) -> None:
    url = back_up(production, application)
    production.kalda("topics --delete --topic orders,balances")
    production.kalda("topics --create --topic orders --replica-assignment 1,2")
    production.brokers[2].stop(signal.SIGTERM)
    production.kalda(f"restore --from {url} --topic orders,balances", "restore")
    production.brokers[2].start()
    expect_same(production, application, before)


@pytest.mark.full
def test_producer_waits_for_a_restore(production: Production, application: Application, before: State) -> None:
    url = back_up(production, application)
    production.kalda("topics --delete --topic orders")
    until("the topic is gone", lambda: "orders" not in production.kalda("topics --list"))
    eager = {"topic.metadata.refresh.interval.ms": 10, "metadata.max.age.ms": 60_000}
    eager["topic.metadata.propagation.max.ms"] = 300_000
    producer = Producer({**production.client("application"), **eager, "allow.auto.create.topics": False, "linger.ms": 0})
    producer.produce("orders", str(next(application.numbers)), b"key-0", on_delivery=application.on_delivery)
    production.kalda(f"restore --from {url} --topic orders", "restore")
    assert not producer.flush(120)
    del producer
    application.connect(production)
    expect_same(production, application, before)


@pytest.mark.full
def test_all_directories_of_a_tiered_partition_are_removed(production: Production, application: Application) -> None:
    def offset(position: str) -> int:
        printed = production.attempt(f"get-offsets --topic-partitions clicks:0 --time {position}").stdout
        return int(printed.rpartition(":")[2] or -1)

    application.leave()
    until("a segment has left the disks", lambda: offset("earliest-local") > 0)
    end = offset("earliest-local")
    tiered = {it for it in read(production, ["clicks"])["clicks"] if it.partition == 0 and it.offset < end}
    for broker in production.brokers:
        broker.stop(signal.SIGTERM)
    for broker in production.brokers:
        (directory,) = broker.home.glob("disk/*/clicks-0")
        shutil.rmtree(directory)
        broker.start()
    until("the log continues after the tier", lambda: offset("latest") >= end)
    assert tiered <= set(read(production, ["clicks"])["clicks"])
    until("the loss is reported", lambda: "clicks" in production.attempt("cluster losses").stdout)
    production.kalda("cluster accept-loss --topic clicks")
    production.await_health()


@pytest.mark.full
def test_former_owner_acknowledges_nothing_after_a_claim(site: Site) -> None:
    def is_acknowledged(seconds: int) -> bool:
        errors: list[Any] = []
        producer = Producer({**former.client("admin"), "message.timeout.ms": seconds * 1000})
        producer.produce("logs", b"1", on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        return errors[0] is None

    no_rounds = ["remote.log.manager.task.interval.ms=3600000", "log.retention.check.interval.ms=3600000"]
    former = Production(site, "former", no_rounds)
    former.kalda("topic create logs -p 1 --config diskless.enable=true")
    assert is_acknowledged(60)
    Production(site, "heir", [f"rsm.config.storage.url={site.url(former.name)}"]).kalda("store claim --yes", "store")
    assert not is_acknowledged(10)
