"""Testcontainers' classes for Kafka with another image: containers.py IMAGE CLASS."""
import sys
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from testcontainers.community.kafka import KafkaContainer, RedpandaContainer

RECORDS = 10


def container(image, name):
    if name == "RedpandaContainer":
        return RedpandaContainer(image)
    return KafkaContainer(image).with_kraft() if name.endswith("with_kraft") else KafkaContainer(image)


def use(bootstrap):
    """Creates a topic, and sends and reads records through the mapped port."""
    common = {"bootstrap.servers": bootstrap}
    admin = AdminClient(common)
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(30)
    producer = Producer(common)
    for number in range(RECORDS):
        producer.produce("orders", f"value {number}")
    assert producer.flush(30) == 0, "records were not delivered"
    consumer = Consumer({**common, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    read, end = [], time.monotonic() + 30
    while len(read) < RECORDS and time.monotonic() < end:
        message = consumer.poll(0.5)
        if message:
            assert not message.error(), message.error()
            read.append(message.value().decode())
    consumer.close()
    assert read == [f"value {number}" for number in range(RECORDS)], read


with container(*sys.argv[1:]) as started:
    use(started.get_bootstrap_server())
