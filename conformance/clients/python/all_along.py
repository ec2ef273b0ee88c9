"""A producer and a consumer of the topic `orders`. The first line of the standard input has their settings as JSON.

They end when the input does. Then the topic is read again, and the figures are printed as JSON.
"""
import json
import select
import sys
import time
import uuid
from typing import Any

from confluent_kafka import Consumer, Producer

PATIENCE_SECONDS = 120
SETTINGS = json.loads(sys.stdin.readline())
RUN = uuid.uuid4().hex
# The seconds that each acknowledged value has taken.
acknowledged: dict[bytes, float] = {}
errors: list[str] = []


class Reader:
    def __init__(self) -> None:
        self.consumer = Consumer(SETTINGS | {"group.id": uuid.uuid4().hex, "auto.offset.reset": "earliest"})
        self.consumer.subscribe(["orders"])
        # By partition and offset.
        self.values: dict[object, bytes] = {}

    def poll(self) -> None:
        for message in self.consumer.consume(1000, 0.1):
            if (value := message.value()) and value.startswith(RUN.encode()):
                self.values[message.partition(), message.offset()] = value

    def missing(self) -> int:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while (left := acknowledged.keys() - self.values.values()) and time.monotonic() < deadline:
            self.poll()
        return len(left)


def delivered(error: Any, message: Any) -> None:
    if error:
        errors.append(str(error))
    else:
        acknowledged[message.value()] = message.latency()


def main() -> None:
    producer = Producer(SETTINGS | {"enable.idempotence": True, "delivery.timeout.ms": PATIENCE_SECONDS * 1000})
    reader = Reader()
    producer.produce("orders", RUN, on_delivery=delivered)
    producer.flush()
    if errors or reader.missing():
        sys.exit(f"the first record has not arrived: {errors}")
    # Its time includes the login.
    acknowledged[RUN.encode()] = 0
    print("working", flush=True)
    number = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        producer.produce("orders", f"{RUN} {number}", key=str(number), on_delivery=delivered)
        producer.poll(0)
        reader.poll()
        number += 1
    producer.flush()
    again = Reader()
    seen = {"acknowledged": len(acknowledged), "failed": errors[:3], "unread": reader.missing(), "lost": again.missing()}
    twice = len(again.values) - len(set(again.values.values()))
    print(json.dumps(seen | {"twice": twice, "seconds": round(max(acknowledged.values()), 2)}))


main()
