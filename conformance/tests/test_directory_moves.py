"""Transactions of librdkafka continue while their partition moves between slow log directories."""
import concurrent.futures
import json
import pathlib
import threading

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from fixtures.cluster import Node, create, running
from fixtures.processes import call, until

# The end of a move needs about ten syncs, and so holds the partition's lock for far more than 100 ms.
SYNC_MS = 30
PRODUCERS = 4
MOVES = 6


def commit_until(is_over: threading.Event, servers: str, name: str) -> list[str]:
    """Returns the committed values. Raises an error if a transaction fails."""
    producer = Producer({"bootstrap.servers": servers, "transactional.id": name, "linger.ms": 0})
    producer.init_transactions(60)
    committed: list[str] = []
    while not is_over.is_set():
        value = f"{name} {len(committed)}"
        producer.begin_transaction()
        producer.produce("t", value)
        producer.commit_transaction(60)
        committed.append(value)
    return committed


def move(binary: str, nodes: list[Node], target: str) -> None:
    paths = [node.directory / target for node in nodes]
    partition = {"topic": "t", "partition": 0, "replicas": [node.id for node in nodes], "log_dirs": list(map(str, paths))}
    plan = nodes[0].directory / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [partition]}))
    call(binary, "reassign-partitions", "--bootstrap-server", nodes[0].bootstrap, "--execute", "--reassignment-json-file", plan)
    until(f"all replicas are in {target}", lambda: all(list(it.parent.glob("*/t-0")) == [it / "t-0"] for it in paths))


@pytest.mark.full
def test_no_transaction_fails_during_a_move(binary: str, directory: pathlib.Path) -> None:
    nodes = create(binary, directory, 3, ["transaction.state.log.num.partitions=1"])
    for node in nodes:
        node.command += ["--override", f"log.dirs={node.directory / 'a'},{node.directory / 'b'}"]
        node.environment["KALDA_BENCH_SYNC_MS"] = str(SYNC_MS)
    servers, is_over = ",".join(node.bootstrap for node in nodes), threading.Event()
    with running(nodes), concurrent.futures.ThreadPoolExecutor(PRODUCERS) as pool:
        call(binary, "topics", "--bootstrap-server", servers, "--create", "--topic", "t", "--replica-assignment", "1:2:3")
        consumer = Consumer({"bootstrap.servers": servers, "group.id": "g", "enable.auto.commit": False})
        consumer.assign([TopicPartition("t", 0, 0)])
        read: list[str] = []

        def has_read(count: int) -> bool:
            for message in consumer.consume(1000, 0.1):
                assert message.error() is None, message.error()
                read.append((message.value() or b"").decode())
            return len(read) >= count

        producers = [pool.submit(commit_until, is_over, servers, f"p{n}") for n in range(PRODUCERS)]
        try:
            until("the first transactions", lambda: has_read(PRODUCERS))
            for number in range(MOVES):
                move(binary, nodes, "ab"[number % 2])
        finally:
            is_over.set()
        committed = [value for producer in producers for value in producer.result()]
        until("all records", lambda: has_read(len(committed)))
        consumer.close()
    assert sorted(read, key=lambda value: value.split()[0]) == committed
