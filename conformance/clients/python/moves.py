"""A producer and a group of librdkafka that run until the input ends, as conformance/clients/java/moves/Clients.java."""
import itertools
import select
import sys

from confluent_kafka import Consumer, KafkaException, Producer

brokers, topic, first, group = sys.argv[1:]
producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "delivery.timeout.ms": 30000})
consumer = Consumer({"bootstrap.servers": brokers, "group.id": group, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500})
consumer.subscribe([topic])
for n in itertools.count(int(first)):
    if select.select([sys.stdin], [], [], 0.025)[0]:
        break
    try:
        producer.produce(topic, str(n), f"key-{n % 40}", on_delivery=lambda error, sent, n=n: print("failed" if error else "ok", n, flush=True))
    except KafkaException as error:
        print(error, file=sys.stderr)
        print("failed", n, flush=True)
    producer.poll(0)
    for record in consumer.consume(1000, 0):
        if record.error():
            print(record.error(), file=sys.stderr)
        else:
            print(group, record.value().decode(), flush=True)
producer.flush()
consumer.close()
