"""The broker for tests of the Python package, with the clients that people use. Run by `conformance/tests/test_packages.py`, in an
environment with the installed wheel.
"""

import asyncio
import pathlib
import subprocess
import sys
import tempfile
import time

import kalda
import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from kafka import KafkaConsumer, KafkaProducer

SECONDS_MAX = 30
# A program that is killed while it uses a broker.
VICTIM = """
import kalda, os, signal
kafka = kalda.Broker().start()
print(kafka._process.pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def directories():
    return set(pathlib.Path(tempfile.gettempdir()).glob("kalda-*"))


def is_running(pid: int) -> bool:
    """A process that has ended stays a zombie until its new parent waits for it."""
    try:
        return "State:\tZ" not in pathlib.Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False


def test_a_broker_has_the_topics_that_it_was_given():
    before = directories()
    with kalda.Broker({"orders": 3}, settings={"auto.create.topics.enable": False}) as kafka:
        topics = AdminClient({"bootstrap.servers": kafka.bootstrap_servers}).list_topics(timeout=SECONDS_MAX).topics
        assert {name: len(topic.partitions) for name, topic in topics.items()} == {"orders": 3}
        producer = Producer({"bootstrap.servers": kafka.bootstrap_servers})
        producer.produce("orders", "hello")
        assert producer.flush(SECONDS_MAX) == 0
        settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "g", "auto.offset.reset": "earliest"}
        consumer = Consumer(settings)
        consumer.subscribe(["orders"])
        message = consumer.poll(SECONDS_MAX)
        consumer.close()
        assert message.value() == b"hello"
    assert directories() == before
    with pytest.raises(kalda.BrokerError):
        kafka.bootstrap_servers


def test_kafka_python_with_the_fixtures(kafka_broker, kafka_topic):
    producer = KafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers)
    producer.send(kafka_topic, b"hello").get(SECONDS_MAX)
    producer.close()
    options = {"auto_offset_reset": "earliest", "consumer_timeout_ms": SECONDS_MAX * 1000}
    consumer = KafkaConsumer(kafka_topic, bootstrap_servers=kafka_broker.bootstrap_servers, **options)
    assert next(consumer).value == b"hello"
    consumer.close()


def test_aiokafka_with_the_fixtures(kafka_broker, kafka_topic):
    async def exchange():
        async with AIOKafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers) as producer:
            await producer.send_and_wait(kafka_topic, b"hello")
        options = {"bootstrap_servers": kafka_broker.bootstrap_servers, "auto_offset_reset": "earliest"}
        async with AIOKafkaConsumer(kafka_topic, **options) as consumer:
            return await asyncio.wait_for(consumer.getone(), SECONDS_MAX)

    assert asyncio.run(exchange()).value == b"hello"


def test_three_nodes_keep_three_replicas():
    with kalda.Broker(nodes=3) as kafka:
        kafka.create_topic("orders", settings={"min.insync.replicas": 2})
        admin, end = AdminClient({"bootstrap.servers": kafka.bootstrap_servers}), time.monotonic() + SECONDS_MAX
        # As with Apache Kafka, the other brokers learn of a topic shortly after its creation.
        while "orders" not in (metadata := admin.list_topics(timeout=SECONDS_MAX)).topics:
            assert time.monotonic() < end
        assert len(metadata.brokers) == 3
        assert len(metadata.topics["orders"].partitions[0].replicas) == 3


def test_a_broker_that_cannot_start_says_why():
    before = directories()
    with pytest.raises(kalda.BrokerError, match="log.retention.hours"):
        kalda.Broker(settings={"log.retention.hours": "soon"}).start()
    with pytest.raises(kalda.BrokerError, match="min.insync.replicas"):
        kalda.Broker(["orders"]).start().create_topic("other", settings={"min.insync.replicas": "many"})
    assert len(directories() - before) <= 1


def test_the_broker_ends_with_a_program_that_is_killed():
    before = directories()
    victim = subprocess.run([sys.executable, "-c", VICTIM], stdout=subprocess.PIPE, text=True, timeout=SECONDS_MAX)
    end = time.monotonic() + SECONDS_MAX
    while is_running(int(victim.stdout)):
        assert time.monotonic() < end, "the broker is still running"
        time.sleep(0.01)
    assert directories() <= before
