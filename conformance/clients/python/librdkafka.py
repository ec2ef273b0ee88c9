"""Logs in with librdkafka and writes a record: `librdkafka.py BOOTSTRAP TOPIC KEY=VALUE...`, with its own settings."""
import sys

from confluent_kafka import Producer

settings = dict(pair.split("=", 1) for pair in sys.argv[3:])
producer = Producer({"bootstrap.servers": sys.argv[1], "message.timeout.ms": 20_000, **settings})
producer.produce(sys.argv[2], b"v", on_delivery=lambda error, _: error and sys.exit(str(error)))
if producer.flush(30):
    sys.exit("the record was not delivered")
