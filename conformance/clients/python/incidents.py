"""A client of librdkafka that makes one mistake again and again, until it is killed.

Arguments: the mistake, the topic, and the client's settings as JSON.
"""

import contextlib
import json
import sys
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer

Settings = dict[str, Any]
# Longer than max.poll.interval.ms and transaction.timeout.ms in the test.
PAUSE_SECONDS = 8


def consume(topic: str, settings: Settings, handler_seconds: float = 0) -> None:
    consumer = Consumer({"auto.offset.reset": "earliest", **settings})
    consumer.subscribe([topic], on_assign=lambda *_: print("assigned", flush=True))
    while True:
        message = consumer.poll(0.2)
        if message is not None and not message.error():
            time.sleep(handler_seconds)


def transact(topic: str, settings: Settings, open_seconds: float = 0.2) -> None:
    """Starts again after each error, as under a supervisor."""
    while True:
        with contextlib.suppress(KafkaException, SystemError):
            producer = Producer(settings)
            producer.init_transactions(30)
            while True:
                producer.begin_transaction()
                producer.produce(topic, b"in a transaction")
                producer.flush(10)
                time.sleep(open_seconds)
                producer.commit_transaction(10)
        time.sleep(1)


def produce(topic: str, settings: Settings) -> None:
    producer = Producer(settings)
    while True:
        producer.produce(topic, b"x" * 20_000)
        producer.flush(10)
        time.sleep(0.2)


MISTAKES: dict[str, Callable[[str, Settings], None]] = {
    "consume": consume,
    "slow handler": lambda topic, settings: consume(topic, settings, PAUSE_SECONDS),
    "transact": transact,
    "slow transaction": lambda topic, settings: transact(topic, settings, PAUSE_SECONDS),
    "produce": produce,
}

if __name__ == "__main__":
    MISTAKES[sys.argv[1]](sys.argv[2], json.loads(sys.argv[3]))
