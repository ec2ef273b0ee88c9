"""The runbooks of docs/recovery.md on the production shape. The commands are taken from that page."""
import shutil
import signal

import pytest

from checks.disasters import runbook
from fixtures.processes import call, until
from fixtures.production import users
from fixtures.production.application import RESTORE, Application
from fixtures.production.cluster import CONTROLLER, Production
from fixtures.production.comparison import State, expect_same
from fixtures.production.volumes import mount, take_snapshot, unmount

METADATA = "__cluster_metadata-0"


def follow(cluster: Production, heading: str) -> None:
    lines = runbook(heading)
    assert lines, f"{heading} has no commands"
    for line in lines:
        line = line.removeprefix("kalda ").replace(" --bootstrap-server localhost:9092", "")
        tool = line.split()[0]
        line = line.replace(tool, RESTORE, 1) if tool == "restore" else line
        user = tool if tool in users.OPERATORS else "admin"
        cluster.kalda(line.replace("s3://backups/kalda", cluster.site.url("backups")), user)


def back_up(cluster: Production) -> None:
    cluster.kalda(f"backup --to {cluster.site.url('backups')}", "backup")


def go_on(production: Production, application: Application, before: State) -> None:
    application.advance()
    expect_same(production, application, before)


def test_one_node_has_lost_its_disk(production: Production, application: Application, before: State) -> None:
    broker = production.brokers[0]
    broker.stop()
    unmount(broker)
    application.advance()
    broker.start()
    production.await_health()
    follow(production, "One node has lost its disk")
    # The broker serves what it has copied.
    production.kalda("leader-election --election-type preferred --all-topic-partitions")
    go_on(production, application, before)


def lose_all_disks(production: Production, application: Application) -> None:
    def described() -> int:
        return sum("/topics/" in key for key in production.site.keys(f"{production.name}/"))

    # One broker writes them in the background, so a young topic can have segments there, but no settings yet.
    until("the store has the settings of the tiered and the diskless topic", lambda: described() == 2)
    application.leave()
    back_up(production)
    production.stop()
    unmount(*production.nodes.values())
    production.start()
    production.await_health()


@pytest.mark.full
def test_recovery_refuses_topics_that_it_cannot_see(production: Production, application: Application) -> None:
    lose_all_disks(production, application)
    production.grant({"store": [users.on_cluster("ALTER CREATE")]})
    with pytest.raises(AssertionError, match="needs Describe"):
        production.kalda("store recover --yes", "store")
    assert "clicks" not in production.kalda("topics --list")


@pytest.mark.full
def test_all_disks_are_lost(production: Production, application: Application, before: State) -> None:
    lose_all_disks(production, application)
    production.grant(users.OPERATORS)
    follow(production, "All disks are lost")
    expect_same(production, application, before)


@pytest.mark.full
def test_second_volumes_are_not_mounted(production: Production, application: Application, before: State) -> None:
    production.stop()
    for broker in production.brokers:
        broker.volumes[1].rename(broker.volumes[1].with_suffix(".kept"))
    production.start()
    until("all brokers serve", lambda: all(it.output().count("Kafka Server started") > 1 for it in production.brokers))
    for broker in production.brokers:
        broker.stop()
        shutil.rmtree(broker.volumes[1])
        broker.volumes[1].with_suffix(".kept").rename(broker.volumes[1])
        broker.start()
    production.await_health()
    follow(production, "A volume is not mounted")
    go_on(production, application, before)


@pytest.mark.full
def test_no_replica_is_known_to_be_complete(production: Production, application: Application, before: State) -> None:
    production.stop()
    unmount(*production.brokers[:2])
    production.start()
    until("all brokers serve", lambda: all(it.output().count("Kafka Server started") > 1 for it in production.brokers))
    follow(production, "No replica is known to be complete")
    go_on(production, application, before)


@pytest.mark.full
@pytest.mark.parametrize("remedy", ["mount", "rejoin"])
def test_nodes_have_different_histories(remedy: str, production: Production, application: Application, before: State) -> None:
    application.leave()
    production.stop()
    unmount(production.nodes[CONTROLLER])
    production.start()
    until("each broker has refused twice", lambda: all(len(it.endings) > 1 for it in production.brokers))
    production.stop()
    if remedy == "mount":
        mount(production.nodes[CONTROLLER])
    else:
        copy = shutil.copytree(production.brokers[0].volumes[0] / METADATA, production.site.directory / METADATA)
        for node in production.nodes.values():
            options = ["-c", node.home / "server.properties", "--metadata", copy, "--partitions", "set-aside"]
            call(production.site.binary, "storage", "rejoin", *map(str, options))
    for broker in production.brokers:
        assert "another history of this cluster" in broker.output()
        broker.endings.clear()
    production.start()
    production.await_health()
    application.connect(production)
    go_on(production, application, before)


@pytest.mark.full
def test_cluster_has_started_from_an_old_snapshot(production: Production, application: Application, before: State) -> None:
    application.pause()
    production.stop()
    take_snapshot(*production.nodes.values())
    then = {topic: dict(records) for topic, records in application.acknowledged.items()}
    production.start()
    application.advance(60)
    application.leave()
    back_up(production)
    production.stop()
    mount(*production.nodes.values())
    application.acknowledged = then
    production.start()
    production.await_health()
    follow(production, "The cluster has started from an old snapshot")
    application.connect(production)
    go_on(production, application, before)


@pytest.mark.full
def test_two_clusters_use_one_store(production: Production, application: Application, before: State) -> None:
    second = Production(production.site, "second", [f"rsm.config.storage.url={production.site.url(production.name)}"])
    with pytest.raises(AssertionError, match=f"belongs to the cluster {production.id}"):
        follow(second, "Two clusters use one store")
    follow(production, "Two clusters use one store")
    go_on(production, application, before)


@pytest.mark.full
def test_list_of_tiered_segments_is_lost(production: Production, application: Application, before: State) -> None:
    application.advance(60)
    application.pause()
    for broker in production.brokers:
        broker.stop(signal.SIGTERM)
    for broker in production.brokers:
        for partition in broker.home.glob("disk/*/__remote_log_metadata-*"):
            shutil.rmtree(partition)
        broker.start()
    until("a job names the repair", lambda: "kalda store repair" in production.attempt("jobs").stdout)
    follow(production, "The list of tiered segments is lost")
    production.kalda("cluster accept-loss --topic __remote_log_metadata")
    go_on(production, application, before)


@pytest.mark.full
def test_leader_lacks_committed_records(production: Production, application: Application, before: State) -> None:
    *others, old = production.brokers
    old.stop(signal.SIGTERM)
    take_snapshot(old)
    old.start()
    production.await_health()
    application.advance()
    for broker in production.brokers:
        broker.stop(signal.SIGTERM)
    mount(old)
    old.start()
    until("the old copy serves", lambda: old.output().count("Kafka Server started") > 2)
    for broker in others:
        broker.start()
    go_on(production, application, before)


@pytest.mark.full
def test_only_replica_is_lost(production: Production, application: Application, before: State) -> None:
    broker = production.brokers[0]
    production.kalda("topics --create --topic alone --replica-assignment 1")
    application.advance()
    broker.stop()
    unmount(broker)
    broker.start()
    until("the broker serves", lambda: broker.output().count("Kafka Server started") > 1)
    assert "Leader: none" in production.kalda("topics --describe --topic alone")
    production.kalda("topic alter alone --config unclean.leader.election.enable=true")
    broker.stop(signal.SIGTERM)
    broker.start()
    until("the partition has a leader", lambda: "Leader: 1" in production.attempt("topics --describe --topic alone").stdout)
    production.kalda("topics --delete --topic alone")
    go_on(production, application, before)
