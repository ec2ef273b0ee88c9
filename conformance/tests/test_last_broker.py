"""A producer of librdkafka outlives the restart of the only broker."""
import contextlib
import pathlib

import pytest
from confluent_kafka import Producer

from fixtures.cluster import create, running

# The broker is fenced only for a moment before its end, and the client must fetch metadata just then.
RESTARTS = 50
EAGER = {"topic.metadata.refresh.interval.ms": 1, "metadata.max.age.ms": 900_000}


@pytest.mark.full
def test_producer_returns_to_the_only_broker(binary: str, directory: pathlib.Path) -> None:
    controller, broker = create(binary, directory, 2, ["default.replication.factor=1", "min.insync.replicas=1"], controllers=1)
    controller.command += ["--override", "process.roles=controller", "--override", f"listeners=CONTROLLER://{controller.controller}"]
    with contextlib.ExitStack() as stack:
        controller.start()
        stack.callback(controller.stop)
        stack.enter_context(running([broker]))
        for _ in range(RESTARTS):
            producer = Producer({"bootstrap.servers": broker.bootstrap, **EAGER})
            producer.produce("orders", "before")
            assert not producer.flush(60)
            broker.process.terminate()
            while broker.process.poll() is None:
                producer.produce("orders", "meanwhile")
                producer.poll(0.001)
            broker.start()
            producer.produce("orders", "after")
            assert not producer.flush(60)
