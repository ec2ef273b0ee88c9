"""A librdkafka producer with acks=1 that runs until its input ends, as conformance/clients/go/handover."""
import functools
import itertools
import select
import sys
import time

from confluent_kafka import KafkaError, Message, Producer


def report(number: int, begun: float, error: KafkaError | None, _: Message) -> None:
    print("failed" if error else "ok", number, round(1000 * (time.monotonic() - begun)), flush=True)


def main(bootstrap: str, topic: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "acks": 1, "log_level": 0})
    for number in itertools.count():
        # The key spreads the records over all partitions.
        producer.produce(topic, str(number), str(number), on_delivery=functools.partial(report, number, time.monotonic()))
        producer.poll(0)
        if select.select([sys.stdin], [], [], 0.002)[0]:
            break
    producer.flush()


if __name__ == "__main__":
    main(*sys.argv[1:])
