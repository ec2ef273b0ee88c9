"""Produces at a steady rate until its input ends: BOOTSTRAP TOPIC PARTITIONS ACKS RATE NAME BYTES.

Prints the key of each acknowledged record, and when it was sent and acknowledged, in seconds since 1970.
"""
import functools
import select
import sys
import time

from confluent_kafka import KafkaError, Message, Producer

# A saturated disk must write what waits well within `request.timeout.ms`. Otherwise retries add to the load without end.
WAITING_BYTES_MAX = 6 << 20

bootstrap, topic, partitions, acks, rate, name, size = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "acks": acks})
value = b"x" * int(size)


def report(key: str, sent: float, error: KafkaError | None, _: Message) -> None:
    print(f"failed {error}" if error else f"{key} {sent} {time.time()}", flush=True)


number, begun = 0, time.monotonic()
while not select.select([sys.stdin], [], [], 0)[0]:
    early = begun + number / float(rate) - time.monotonic()
    if early > 0 or len(producer) * len(value) > WAITING_BYTES_MAX:
        producer.poll(max(early, 0.001))
        continue
    key = f"{name}-{number}"
    done = functools.partial(report, key, time.time())
    producer.produce(topic, value, key, partition=number % int(partitions), on_delivery=done)
    number += 1
sys.exit(producer.flush(120) > 0)
