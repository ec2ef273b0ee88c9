"""Clients that work while a cluster is upgraded: `during_upgrade.py BOOTSTRAP [steady]`.

Ends when the standard input does, and prints what they saw as JSON. A producer numbers its records, groups of both protocols read
them, and topics are created and deleted, unless the load is steady.
"""
import json
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BOOTSTRAP = sys.argv[1]
TOPIC, PARTITIONS = "orders", 6
ended = threading.Event()
# What the producer and the consumers have reported to the application.
errors = set()


def produce(acknowledged):
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True, "linger.ms": 5, "delivery.timeout.ms": 120_000})

    def delivered(error, message):
        if error is None:
            acknowledged.append(int(message.value()))
        else:
            errors.add(str(error))

    number = 0
    while not ended.is_set():
        producer.produce(TOPIC, str(number), key=str(number), on_delivery=delivered)
        producer.poll(0)
        number += 1
        time.sleep(0.002)
    producer.flush(120)


def consume(group, protocol, pauses):
    """Notes how long the group got no record at a time, although the producer never stops."""
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer(settings)
    consumer.subscribe([TOPIC])
    last = None
    while not ended.is_set():
        message = consumer.poll(0.1)
        if message is not None and message.error() is None:
            now = time.monotonic()
            if last is not None:
                pauses[group] = max(pauses[group], now - last)
            last = now
        elif message is not None:
            errors.add(str(message.error()))
    if last is not None:
        pauses[group] = max(pauses[group], time.monotonic() - last)
    consumer.close()


def create_and_delete(problems):
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    round = 0
    while not ended.is_set():
        names = [f"short-{round}-{n}" for n in range(10)]
        try:
            for created in admin.create_topics([NewTopic(name, 3, 3) for name in names], operation_timeout=30).values():
                created.result()
            for deleted in admin.delete_topics(names, operation_timeout=30).values():
                deleted.result()
        except KafkaException as problem:
            # A controller that stops may leave the outcome open.
            problems.append(str(problem))
        round += 1
        ended.wait(0.5)


def stored():
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "check", "auto.offset.reset": "earliest", "enable.partition.eof": True})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    numbers, at_end = [], set()
    while len(at_end) < PARTITIONS:
        message = consumer.poll(30)
        if message is None:
            sys.exit("a partition cannot be read")
        if message.error():
            at_end.add(message.partition())
        else:
            numbers.append(int(message.value()))
    consumer.close()
    return numbers


def main():
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3)])[TOPIC].result(60)
    acknowledged, problems = [], []
    # Several, because each node coordinates some.
    groups = {f"{protocol}-{number}": protocol for protocol in ("classic", "consumer") for number in range(4)}
    pauses = dict.fromkeys(groups, 0.0)
    work = [(produce, acknowledged), *((consume, group, protocol, pauses) for group, protocol in groups.items())]
    if "steady" not in sys.argv:
        work.append((create_and_delete, problems))
    threads = [threading.Thread(target=run, args=arguments) for run, *arguments in work]
    for thread in threads:
        thread.start()
    print("working", flush=True)
    sys.stdin.read()
    ended.set()
    for thread in threads:
        thread.join()
    numbers = stored()
    seen = {
        "acknowledged": len(acknowledged),
        "lost": len(set(acknowledged) - set(numbers)),
        "twice": len(numbers) - len(set(numbers)),
        "pause": round(max(pauses.values()), 1),
        "errors": sorted(errors),
        "refused": sorted({text.split(",")[0] for text in problems}),
    }
    print(json.dumps(seen), flush=True)


main()
