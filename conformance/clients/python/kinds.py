"""librdkafka for conformance/tests/test_kinds.py. checks/kinds/clients.py describes the commands."""
import os
import sys
import threading

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

SECONDS_MAX = 60
printing = threading.Lock()


class Session:
    """Each command is the method `on_COMMAND`, and returns its result or None."""

    def __init__(self, name: str) -> None:
        self.name, self.topic = name, ""
        self.producer: Producer | None = None
        self.sends_offsets = False

    def say(self, *words: object) -> None:
        with printing:
            print(self.name, *(str(word).replace("\n", " ") for word in words), flush=True)

    def report(self, error: KafkaError) -> None:
        self.say("error", "fatal" if error.fatal() else error.name(), error.str())

    def serve(self, command: str, *arguments: str) -> None:
        try:
            self.say("done", *getattr(self, f"on_{command}")(*arguments) or [])
        except Exception as problem:
            self.say("failed", repr(problem))

    def on_producer(self, servers: str, transactional_id: str = "") -> None:
        self.on_close()
        settings = dict(setting.split("=") for setting in os.environ.get("PRODUCER_SETTINGS", "").split())
        if transactional_id:
            settings["transactional.id"] = transactional_id
        self.producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "error_cb": self.report, **settings})
        self.sends_offsets = False
        if transactional_id:
            self.producer.init_transactions(SECONDS_MAX)

    def on_send(self, *words: str) -> list[int | None]:
        assert self.producer is not None
        offsets: dict[int | None, int | None] = {}

        def note(error: KafkaError | None, message: Message) -> None:
            if error:
                raise KafkaException(error)
            offsets[message.timestamp()[1]] = message.offset()

        for at in range(0, len(words), 5):
            topic, partition, time, key, value = words[at:at + 5]
            self.producer.produce(topic, None if value == "-" else value, key, int(partition), note, timestamp=int(time))
        if self.producer.flush(SECONDS_MAX):
            raise TimeoutError("records are not acknowledged")
        return [offsets[int(time)] for time in words[2::5]]

    def on_begin(self) -> None:
        assert self.producer is not None
        self.producer.begin_transaction()

    def on_end(self, outcome: str) -> None:
        assert self.producer is not None
        if self.sends_offsets:
            positions = self.consumer.position(self.consumer.assignment())
            self.producer.send_offsets_to_transaction(positions, self.consumer.consumer_group_metadata(), SECONDS_MAX)
        (self.producer.commit_transaction if outcome == "commit" else self.producer.abort_transaction)(SECONDS_MAX)

    def on_consumer(self, servers: str, group: str, topic: str, transactional_id: str = "") -> None:
        if transactional_id:
            self.on_producer(servers, transactional_id)
            self.sends_offsets = True
        self.topic = topic
        self.consumer = Consumer({
            "bootstrap.servers": servers, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
            "isolation.level": "read_committed", "check.crcs": True, "error_cb": self.report,
        })
        self.consumer.subscribe([topic])

    def on_poll(self) -> list[object]:
        # The producer reports its errors only when it is called.
        if self.producer is not None:
            self.producer.poll(0)
        if (message := self.consumer.poll(0.1)) is None:
            return []
        if error := message.error():
            self.report(error)
            return []
        texts = ["-" if part is None else part.decode() for part in (message.key(), message.value())]
        return [message.partition(), message.offset(), message.timestamp()[1], *texts]

    def on_seek(self, time: str, *partitions: str) -> None:
        times = [TopicPartition(self.topic, int(partition), int(time)) for partition in partitions]
        for found in checked(self.consumer.offsets_for_times(times, SECONDS_MAX)):
            self.consumer.seek(found)

    def on_commit(self) -> None:
        checked(self.consumer.commit(asynchronous=False))

    def on_leave(self) -> None:
        self.consumer.close()

    def on_close(self) -> None:
        if self.producer is not None:
            self.producer.flush(SECONDS_MAX)
        self.producer = None


def checked(partitions: list[TopicPartition]) -> list[TopicPartition]:
    for partition in partitions:
        if partition.error:
            raise KafkaException(partition.error)
    return partitions


if __name__ == "__main__":
    sessions: dict[str, Session] = {}
    for name, *words in map(str.split, sys.stdin):
        threading.Thread(target=sessions.setdefault(name, Session(name)).serve, args=words, daemon=True).start()
