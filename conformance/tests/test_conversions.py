"""On slow disks, the conversion of a diskless topic hides no replica, and ends only when the disks have all records."""
import concurrent.futures
import json
import pathlib

import pytest
from confluent_kafka import Producer

from fixtures.cluster import Node, create, running
from fixtures.processes import call, started, until

# Each converted segment holds the partition's lock through a sync.
SYNC_MS = 30
SEGMENTS = 20


def nodes_with_store(binary: str, directory: pathlib.Path) -> list[Node]:
    store = directory / "store"
    store.mkdir()
    nodes: list[Node] = create(binary, directory, 3, [
        "remote.log.storage.system.enable=true",
        f"rsm.config.storage.url={store.as_uri()}",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "diskless.append.commit.interval.ms=1",
    ])
    return nodes


def reported_replicas(binary: str, servers: str) -> int:
    output = call(binary, "log-dirs", "--bootstrap-server", servers, "--describe", "--topic-list", "t")
    brokers = json.loads(output.splitlines()[-1])["brokers"]
    return sum(len(log_dir["partitions"]) for broker in brokers for log_dir in broker["logDirs"])


@pytest.mark.full
def test_conversion_on_slow_disks(binary: str, directory: pathlib.Path) -> None:
    nodes = nodes_with_store(binary, directory)
    for node in nodes:
        node.environment["KALDA_BENCH_SYNC_MS"] = str(SYNC_MS)
    servers, values = ",".join(node.bootstrap for node in nodes), [str(number) for number in range(SEGMENTS)]
    with concurrent.futures.ThreadPoolExecutor(1) as pool, running(nodes):
        call(binary, "topics", "--bootstrap-server", servers, "--create", "--topic", "t", "--replica-assignment", "1:2:3",
             "--config", "diskless.enable=true", "--config", "internal.segment.bytes=200")
        producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        for value in values:
            producer.produce("t", value)
            assert producer.flush(60) == 0
        conversion = pool.submit(call, "timeout", "300", binary, "diskless", "convert", "--all", "--bootstrap-server", servers)
        counts: set[int] = set()
        while not conversion.done():
            counts.add(reported_replicas(binary, servers))
        assert conversion.result() == "Converted 1 topic."
        assert list(directory.glob("node-*/data/t-0/diskless")) == []
        assert counts == {len(nodes)}

    objects = list((directory / "store").rglob("*.batches"))
    assert objects
    for path in objects:
        path.unlink()
    with running(nodes):
        assert call("kcat", "-b", servers, "-C", "-t", "t", "-c", str(len(values))).split() == values


@pytest.mark.full
def test_all_waits_for_a_broker_that_has_missed_the_removal_of_the_setting(binary: str, directory: pathlib.Path) -> None:
    with running(nodes_with_store(binary, directory)) as nodes:
        server, output = ["--bootstrap-server", nodes[0].bootstrap], directory / "convert.out"
        call(binary, "topics", *server, "--create", "--topic", "t", "--replica-assignment", "3",
             "--config", "diskless.enable=true")
        producer = Producer({"bootstrap.servers": nodes[0].bootstrap})
        producer.produce("t", "a")
        assert producer.flush(60) == 0
        nodes[2].stop()
        marker = nodes[2].directory / "data/t-0/diskless"
        assert marker.exists()
        call(binary, "configs", *server, "--alter", "--topic", "t", "--delete-config", "diskless.enable")
        with started([binary, "diskless", "convert", "--all", *server], output) as tool:
            errors = output.with_suffix(".err")
            until("the tool waits or ends", lambda: tool.poll() is not None or "broker 3" in errors.read_text())
            assert tool.poll() is None, output.read_text()
            nodes[2].start()
            assert tool.wait(120) == 0
        assert not marker.exists()


@pytest.mark.full
def test_all_waits_for_a_replica_that_its_broker_cannot_open(binary: str, directory: pathlib.Path) -> None:
    with running(nodes_with_store(binary, directory)) as nodes:
        server, output = ["--bootstrap-server", nodes[0].bootstrap], directory / "convert.out"
        call(binary, "topics", *server, "--create", "--topic", "t", "--replica-assignment", "3",
             "--config", "diskless.enable=true")
        producer = Producer({"bootstrap.servers": nodes[0].bootstrap})
        producer.produce("t", "a")
        assert producer.flush(60) == 0
        nodes[2].stop()
        call(binary, "configs", *server, "--alter", "--topic", "t", "--delete-config", "diskless.enable")
        segment = max((nodes[2].directory / "data/t-0").glob("*.log"))
        kept = segment.rename(directory / "kept")
        segment.mkdir()
        nodes[2].start()
        until("broker 3 is registered", lambda: nodes[2].bootstrap in call("kcat", "-L", "-b", nodes[0].bootstrap))
        with started([binary, "diskless", "convert", "--all", *server], output) as tool:
            errors = output.with_suffix(".err")
            until("the tool waits or ends", lambda: tool.poll() is not None or "broker 3" in errors.read_text())
            assert tool.poll() is None, output.read_text()
            nodes[2].stop()
            segment.rmdir()
            kept.rename(segment)
            nodes[2].start()
            assert tool.wait(120) == 0
        assert not segment.with_name("diskless").exists()


def test_a_topic_is_listed_while_its_only_broker_is_down(binary: str, directory: pathlib.Path) -> None:
    with running(nodes_with_store(binary, directory)) as nodes:
        server = ["--bootstrap-server", nodes[0].bootstrap]
        call(binary, "topics", *server, "--create", "--topic", "t", "--replica-assignment", "3",
             "--config", "diskless.enable=true")
        nodes[2].stop()
        until("broker 3 has left", lambda: nodes[2].bootstrap not in call("kcat", "-L", "-b", nodes[0].bootstrap))
        [topic] = json.loads(call(binary, "diskless", "list", "--json", *server))["topics"]
        assert (topic["topic"], topic["error"]) == ("t", "no running broker reports its records")
        nodes[2].start()


@pytest.mark.full
def test_a_view_has_nothing_to_wait_for(binary: str, directory: pathlib.Path) -> None:
    with running(create(binary, directory, 3, ["default.replication.factor=1"])) as nodes:
        server = ["--bootstrap-server", nodes[0].bootstrap]
        call(binary, "topic", "create", "t", *server)
        # The controller spreads the views, so some are not on the broker of their source.
        for view in "abcdef":
            call(binary, "topic", "create", view, "-c", "view.source=t", *server)
            assert call("timeout", "30", binary, "diskless", "convert", "--topic", view, *server) == "Converted 1 topic."
        assert call("timeout", "30", binary, "diskless", "convert", "--all", *server) == "Converted 0 topics."
