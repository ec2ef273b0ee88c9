"""The table of clients, and the commands that each of their programs understands.

A program reads lines "SESSION COMMAND ARGUMENT…". It has a producer and a consumer for each session, and serves sessions
side by side. It ends a command with "SESSION done RESULT…" or "SESSION failed TEXT". It prints "SESSION error TEXT" for each
error that the client reports in another way. A value "-" is null, and times are milliseconds.

producer SERVERS [ID]                Replaces the producer. It is idempotent, and with a transactional id transactional.
send (TOPIC PARTITION TIME KEY VALUE)…   Sends all records, and then waits. Returns their offsets.
begin                                Begins a transaction.
end commit|abort                     Ends it.
consumer SERVERS GROUP TOPIC [ID]    Joins with read_committed. With an id, it also replaces the producer by one that adds
                                     the consumer's position to each transaction.
poll                                 Returns PARTITION OFFSET TIME KEY VALUE of one record, or nothing after 100 ms.
seek TIME PARTITION…                 Moves each partition to its first record from that time on.
commit                               Commits the position behind the records that poll has returned.
leave                                Closes the consumer without a commit.
close                                Closes the producer.

The variable PRODUCER_SETTINGS has further settings of producers: "NAME=VALUE…". Those of franz-go are durations.
"""
import collections
import contextlib
import dataclasses
import pathlib
import queue
import subprocess
import threading
from collections.abc import Callable, Iterator

from fixtures.cache import ROOM, Cache
from fixtures.check import CLIENT_SECONDS_MAX, Failed, expect

from ..checks import CONFLUENT_KAFKA, FRANZ_GO, KAFKA_CLIENTS, SARAMA
from ..java_clients import java


@dataclasses.dataclass(frozen=True)
class Client:
    """`disconnected` is a pattern for the errors that only tell of a broker that is down. The client recovers by itself."""

    name: str
    version: str
    command: Callable[[Cache], list[object]]
    disconnected: str | None = None


def in_java(cache: Cache) -> list[object]:
    jars = cache.client_jars(KAFKA_CLIENTS[-1])
    return [*java(jars, cache.compiled("kinds", KAFKA_CLIENTS[-1], jars)), "Sessions"]


def in_python(cache: Cache) -> list[object]:
    return [cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"]), "-B", ROOM / "clients/python/kinds.py"]


def in_go(client: str) -> Callable[[Cache], list[object]]:
    return lambda cache: [cache.go("kinds", None, f"{FRANZ_GO}-{SARAMA[-1]}"), client]


# What Go says of a connection that is refused or closed.
GO_DISCONNECTED = r".*(\bEOF|connection refused|connection reset by peer|broken pipe|use of closed network connection)"
CLIENTS = [
    Client("java", KAFKA_CLIENTS[-1], in_java),
    # They are informational: rd_kafka_conf_set_error_cb in https://github.com/confluentinc/librdkafka/blob/master/src/rdkafka.h
    Client("librdkafka", CONFLUENT_KAFKA, in_python, r"(_TRANSPORT|_ALL_BROKERS_DOWN) .*"),
    Client("franz-go", FRANZ_GO, in_go("franz-go"), f"unable to join group session: {GO_DISCONNECTED}"),
    Client("sarama", SARAMA[-1], in_go("sarama"), f"{GO_DISCONNECTED}|.*kafka: broker not connected"),
]


class Program:
    """The process of a client."""

    def __init__(self, process: subprocess.Popen[str], log: pathlib.Path) -> None:
        assert process.stdin and process.stdout
        self.process, self.log, self.input, self.output = process, log, process.stdin, process.stdout
        self.lock = threading.Lock()
        self.replies: dict[str, queue.SimpleQueue[tuple[str, str]]] = collections.defaultdict(queue.SimpleQueue)

    def read(self) -> None:
        for line in self.output:
            session, _, reply = line.rstrip().partition(" ")
            outcome, _, text = reply.partition(" ")
            with self.lock:
                self.replies[session].put((outcome, text))
        with self.lock:
            for replies in self.replies.values():
                replies.put(("failed", self.last_words()))

    def last_words(self) -> str:
        return f"the program has ended\n{self.log.read_text(errors='replace')[-2000:]}"

    def call(self, session: str, words: list[str]) -> tuple[list[str], list[str]]:
        """Returns the result of a command, and the errors that the client has reported since the last one."""
        with self.lock:
            replies = self.replies[session]
            try:
                print(session, *words, file=self.input, flush=True)
            except OSError:
                raise Failed(self.last_words()) from None
        errors: list[str] = []
        while True:
            try:
                outcome, text = replies.get(timeout=CLIENT_SECONDS_MAX)
            except queue.Empty:
                outcome, text = "failed", f"no result after {CLIENT_SECONDS_MAX} s"
            expect(outcome != "failed", "\n".join([*errors, f"{words[0]}: {text}"]))
            if outcome == "done":
                return text.split(), errors
            errors.append(text)


@contextlib.contextmanager
def running(client: Client, cache: Cache, directory: pathlib.Path) -> Iterator[Program]:
    command, log = [str(part) for part in client.command(cache)], directory / f"{client.name}.log"
    with log.open("w") as errors:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)
    program = Program(process, log)
    reader = threading.Thread(target=program.read)
    reader.start()
    try:
        yield program
    finally:
        process.kill()
        process.wait()
        reader.join()
