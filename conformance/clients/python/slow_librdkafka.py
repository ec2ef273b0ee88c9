"""A consumer whose handler is slow once, and that commits the offset of each record.

Arguments: `committed`, or `own` to ignore the committed offsets; the brokers, the topic, the group, and the seconds for offset 5.
"""

import sys
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition


def main(start: str, brokers: str, topic: str, group: str, seconds: str) -> None:
    consumer = Consumer(
        {"bootstrap.servers": brokers, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    )

    def on_assign(_: Consumer, partitions: list[TopicPartition]) -> None:
        if start == "own":
            consumer.assign([TopicPartition(topic, partition.partition, 0) for partition in partitions])

    consumer.subscribe([topic], on_assign=on_assign)
    pause = int(seconds)
    while True:
        message = consumer.poll(1)
        if message is None or message.error():
            continue
        print(message.offset(), flush=True)
        if message.offset() == 5:
            time.sleep(pause)
            pause = 0
        try:
            consumer.commit(message=message, asynchronous=False)
        except KafkaException as refused:
            print(refused, file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
