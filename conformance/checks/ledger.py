"""An exactly-once application of Kafka Streams with a repartition topic, and a changelog that is compacted all the time."""
import collections
import contextlib
import dataclasses
import pathlib
import tempfile
import threading
from collections.abc import Iterator
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from fixtures.cache import Cache
from fixtures.processes import started, until
from fixtures.production.cluster import Production

from .checks import KAFKA_TOOLS
from .java_clients import java

INPUT, OUTPUT, CHANGELOG = "payments", "balances", "ledger-counts-changelog"
ACCOUNTS = 50
SECONDS_MAX = 60
# Java starts slowly on a busy machine.
START_SECONDS_MAX = 300


@dataclasses.dataclass(frozen=True)
class Ledger:
    """The application in one cluster."""

    cache: Cache
    directory: pathlib.Path
    # The settings of librdkafka, and the lines with which Java logs in.
    client: dict[str, Any]
    login: str = ""

    def create(self) -> None:
        admin = AdminClient(self.client)
        for created in admin.create_topics([NewTopic(name, 2) for name in (INPUT, OUTPUT)]).values():
            created.result()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Starts it without a local state, and kills it at the end."""
        jars = self.cache.jars(f"kafka-streams-{KAFKA_TOOLS}", [f"org.apache.kafka:kafka-streams:{KAFKA_TOOLS}"])
        home = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        file = home / "streams.properties"
        file.write_text(f"bootstrap.servers={self.client['bootstrap.servers']}\nstate.dir={home}\n{self.login}")
        with started([*java(jars, self.cache.compiled("streams", KAFKA_TOOLS, jars)), "Ledger", str(file)], home / "log"):
            yield

    @contextlib.contextmanager
    def fed(self) -> Iterator[None]:
        """Pays into every account at least once, and twice a second."""
        producer, ended = Producer({**self.client, "enable.idempotence": True}), threading.Event()

        def feed() -> None:
            while True:
                for account in range(ACCOUNTS):
                    producer.produce(INPUT, str(account))
                if ended.wait(0.5):
                    return

        feeder = threading.Thread(target=feed)
        feeder.start()
        try:
            yield
        finally:
            ended.set()
            feeder.join()
        assert producer.flush(SECONDS_MAX) == 0

    def await_compaction(self) -> None:
        until("the application counts", lambda: bool(committed(self.client, OUTPUT)), START_SECONDS_MAX)
        until("the changelog is compacted", lambda: len(committed(self.client, OUTPUT)) > len(committed(self.client, CHANGELOG)))

    def expect_exact(self) -> None:
        """Runs it with new payments, which show its state. Each account must count up to its payments, once."""
        with self.fed():
            pass
        payments = collections.Counter(it.value() for it in committed(self.client, INPUT))

        def is_complete() -> bool:
            counts: collections.Counter[bytes] = collections.Counter()
            for it in committed(self.client, OUTPUT):
                counts[it.key()] += 1
                assert int(it.value()) == counts[it.key()], f"account {it.key()} has {it.value()} instead of {counts[it.key()]}"
            return counts == payments

        with self.running():
            until("each payment is counted", is_complete, START_SECONDS_MAX)


def ledger_in(cluster: Production) -> Ledger:
    return Ledger(cluster.site.cache, cluster.site.directory, cluster.client("admin"), cluster.login_file("admin").read_text())


def committed(client: dict[str, Any], topic: str) -> list[Any]:
    """The messages up to the first end that each partition reaches."""
    settings = {"group.id": "unused", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 20}
    consumer: Any = Consumer({**client, **settings})
    with contextlib.closing(consumer):
        unread, messages = set(consumer.list_topics(timeout=SECONDS_MAX).topics[topic].partitions), []
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unread])
        while unread:
            message = consumer.poll(SECONDS_MAX)
            assert message is not None, f"no end of {topic}"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unread.discard(message.partition())
            else:
                messages.append(message)
        return messages
