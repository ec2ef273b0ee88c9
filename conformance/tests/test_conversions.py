"""On slow disks, the conversion of a diskless topic hides no replica, and ends only when the disks have all records."""
import concurrent.futures
import json
import pathlib

import pytest
from confluent_kafka import Producer

from fixtures.cluster import create, running
from fixtures.processes import call

# Each converted segment holds the partition's lock through a sync.
SYNC_MS = 30
SEGMENTS = 20


def reported_replicas(binary: str, servers: str) -> int:
    output = call(binary, "log-dirs", "--bootstrap-server", servers, "--describe", "--topic-list", "t")
    brokers = json.loads(output.splitlines()[-1])["brokers"]
    return sum(len(log_dir["partitions"]) for broker in brokers for log_dir in broker["logDirs"])


@pytest.mark.full
def test_conversion_on_slow_disks(binary: str, directory: pathlib.Path) -> None:
    store = directory / "store"
    store.mkdir()
    nodes = create(binary, directory, 3, [
        "remote.log.storage.system.enable=true",
        f"rsm.config.storage.url={store.as_uri()}",
        "rlmm.config.remote.log.metadata.topic.num.partitions=1",
        "diskless.append.commit.interval.ms=1",
    ])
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

    objects = list(store.rglob("*.batches"))
    assert objects
    for path in objects:
        path.unlink()
    with running(nodes):
        assert call("kcat", "-b", servers, "-C", "-t", "t", "-c", str(len(values))).split() == values


@pytest.mark.full
def test_a_view_has_nothing_to_wait_for(binary: str, directory: pathlib.Path) -> None:
    with running(create(binary, directory, 3, ["default.replication.factor=1"])) as nodes:
        server = ["--bootstrap-server", nodes[0].bootstrap]
        call(binary, "topic", "create", "t", *server)
        # The controller spreads the views, so some are not on the broker of their source.
        for view in "abcdef":
            call(binary, "topic", "create", view, "-c", "view.source=t", *server)
            assert call("timeout", "30", binary, "diskless", "convert", "--topic", view, *server) == "Converted 1 topic."
