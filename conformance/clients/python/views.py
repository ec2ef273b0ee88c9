"""librdkafka with views: `views.py BOOTSTRAP CHECK`. The topic `live` has the alias `renamed` and the view `rare`."""
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

SECONDS_MAX = 60


def consumer(bootstrap: str, group: str) -> Consumer:
    return Consumer({"bootstrap.servers": bootstrap, "group.id": group, "fetch.wait.max.ms": 50})


def read_until(reader: Consumer, last: bytes) -> list[bytes | None]:
    values: list[bytes | None] = []
    deadline = time.monotonic() + SECONDS_MAX
    while last not in values:
        assert time.monotonic() < deadline, values
        if (message := reader.poll(0.1)) is not None:
            assert message.error() is None, message.error()
            values.append(message.value())
    return values


def both_names(bootstrap: str) -> None:
    """An idempotent and a transactional producer alternate between the names."""
    wanted: list[bytes] = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for number in range(20):
        wanted.append(b"plain-%d" % number)
        producer.produce(["live", "renamed"][number % 2], wanted[-1])
        producer.flush()
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "both"})
    producer.init_transactions()
    for outcome in (b"committed", b"aborted", b"last"):
        producer.begin_transaction()
        for name in ("live", "renamed"):
            producer.produce(name, outcome + name.encode())
            producer.flush()
        if outcome == b"aborted":
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            wanted += [outcome + b"live", outcome + b"renamed"]
    reader = consumer(bootstrap, "both")
    reader.assign([TopicPartition("live", 0, 0)])
    values = read_until(reader, wanted[-1])
    assert values == wanted, values
    reader.close()


def live_consumer(bootstrap: str) -> None:
    """Each record without a match comes in a fetch of its own, and the group commits past it."""
    producer, reader = Producer({"bootstrap.servers": bootstrap}), consumer(bootstrap, "rare")
    partition = TopicPartition("rare", 0)
    end = reader.get_watermark_offsets(partition, SECONDS_MAX)[1]
    reader.assign([TopicPartition("rare", 0, end)])
    for offset in range(end, end + 15):
        producer.produce("live", "hidden", "us")
        producer.flush()
        deadline = time.monotonic() + SECONDS_MAX
        while reader.position([partition])[0].offset <= offset:
            assert reader.poll(0.02) is None and time.monotonic() < deadline, offset
    reader.commit(asynchronous=False)
    assert reader.committed([partition])[0].offset == end + 15
    producer.produce("live", "shown", "eu")
    producer.flush()
    assert read_until(reader, b"shown") == [b"shown"]
    reader.close()


if __name__ == "__main__":
    {"both-names": both_names, "live-consumer": live_consumer}[sys.argv[2]](sys.argv[1])
