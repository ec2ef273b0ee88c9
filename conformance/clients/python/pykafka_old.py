"""Checks pykafka, which sends the requests of Kafka 0.8 to 0.9: pykafka_old.py BOOTSTRAP TOPIC."""
import sys

from pykafka import KafkaClient
from pykafka.common import CompressionType, OffsetType

COUNT = 50

bootstrap, topic = sys.argv[1:]
client = KafkaClient(hosts=bootstrap)
topic = client.topics[topic]
expected = []
for codec in (CompressionType.NONE, CompressionType.GZIP):
    with topic.get_producer(compression=codec, linger_ms=10, required_acks=-1) as producer:
        for number in range(COUNT):
            expected.append(b"v%d" % len(expected))
            producer.produce(expected[-1])

settings = {"auto_offset_reset": OffsetType.EARLIEST, "consumer_timeout_ms": 20_000}
for attempt, consumer in enumerate((
    topic.get_simple_consumer(**settings),
    topic.get_balanced_consumer(topic.name + b"-group", managed=True, **settings),
)):
    seen = []
    for message in consumer:
        seen.append(message.value)
        if len(seen) == len(expected):
            break
    if seen != expected:
        sys.exit(f"consumer {attempt} read {len(seen)} of {len(expected)} records, or in another order")
    if attempt == 1:
        consumer.commit_offsets()
    consumer.stop()
