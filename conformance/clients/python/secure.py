"""Produces and consumes one record over TLS: `secure.py BOOTSTRAP TOPIC LIBRARY`.

The mechanism, the account and the CA come from the environment. Exits with code 1 and one line if something differs.
"""
import asyncio
import os
import ssl
import sys

MECHANISM, USER, PASSWORD, CA = (os.environ[f"CONFORMANCE_{name}"] for name in ("MECHANISM", "USER", "PASSWORD", "CA"))
PATIENCE = 30


def expect(value):
    if value != b"secret":
        sys.exit(f"consumed {value!r}")


def confluent(bootstrap, topic):
    from confluent_kafka import Consumer, Producer

    common = {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanisms": MECHANISM,
        "ssl.ca.location": CA,
    }
    if MECHANISM == "OAUTHBEARER":
        common |= {
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": USER,
            "sasl.oauthbearer.client.secret": PASSWORD,
            "sasl.oauthbearer.token.endpoint.url": os.environ["CONFORMANCE_ISSUER"],
        }
    else:
        common |= {"sasl.username": USER, "sasl.password": PASSWORD}
    producer = Producer(common)
    producer.produce(topic, b"secret")
    if producer.flush(PATIENCE):
        sys.exit("the record was not delivered")
    consumer = Consumer({**common, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll(PATIENCE)
    if message is None or message.error():
        sys.exit(f"no record: {message and message.error()}")
    expect(message.value())
    consumer.close()


def kafka_python(bootstrap, topic):
    from kafka import KafkaConsumer, KafkaProducer
    try:
        from kafka.net.sasl.oauth import AbstractTokenProvider
    except ImportError:
        from kafka.oauth.abstract import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        def token(self):
            return os.environ["CONFORMANCE_TOKEN"]

    common = {
        "bootstrap_servers": bootstrap,
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": MECHANISM,
        "sasl_plain_username": USER,
        "sasl_plain_password": PASSWORD,
        "sasl_oauth_token_provider": Provider(),
        "ssl_cafile": CA,
    }
    producer = KafkaProducer(**common)
    producer.send(topic, b"secret").get(PATIENCE)
    producer.close()
    consumer = KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", consumer_timeout_ms=PATIENCE * 1000, **common)
    expect(next(consumer).value)
    consumer.close()


def aiokafka(bootstrap, topic):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Provider(AbstractTokenProvider):
        async def token(self):
            return os.environ["CONFORMANCE_TOKEN"]

    common = {
        "bootstrap_servers": bootstrap,
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": MECHANISM,
        "sasl_plain_username": USER,
        "sasl_plain_password": PASSWORD,
        "sasl_oauth_token_provider": Provider(),
        "ssl_context": ssl.create_default_context(cafile=CA),
    }

    async def work():
        producer = AIOKafkaProducer(**common)
        await producer.start()
        await producer.send_and_wait(topic, b"secret")
        await producer.stop()
        consumer = AIOKafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **common)
        await consumer.start()
        expect((await asyncio.wait_for(consumer.getone(), PATIENCE)).value)
        await consumer.stop()

    asyncio.run(work())


if __name__ == "__main__":
    {"confluent-kafka": confluent, "kafka-python": kafka_python, "aiokafka": aiokafka}[sys.argv[3]](sys.argv[1], sys.argv[2])
