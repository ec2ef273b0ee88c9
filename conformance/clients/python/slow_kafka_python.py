"""A consumer whose handler is slow once, and that commits the offset of each record.

Arguments: the brokers, the topic, the group, and the seconds for offset 5.
"""

import sys
import time

from kafka import KafkaConsumer, OffsetAndMetadata, TopicPartition
from kafka.errors import KafkaError


def main(brokers: str, topic: str, group: str, seconds: str) -> None:
    consumer = KafkaConsumer(
        topic, bootstrap_servers=brokers.split(","), group_id=group, enable_auto_commit=False, auto_offset_reset="earliest"
    )
    pause = int(seconds)
    for record in consumer:
        print(record.offset, flush=True)
        if record.offset == 5:
            time.sleep(pause)
            pause = 0
        try:
            consumer.commit({TopicPartition(topic, record.partition): OffsetAndMetadata(record.offset + 1, "", -1)})
        except KafkaError as refused:
            print(refused, file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
