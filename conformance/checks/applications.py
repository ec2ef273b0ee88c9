"""Foreign producers and groups that keep running while a topic is shrunk or a mirror is switched."""
import collections
import contextlib
import math
import subprocess
import tempfile
import threading

from fixtures.cache import ROOM
from fixtures.check import expect

from .backups import until
from .checks import CONFLUENT_KAFKA, FRANZ_GO, KAFKA_TOOLS, SARAMA
from .java_clients import java

END_SECONDS_MAX = 120


def command(scene, client):
    if client == "Java":
        jars = scene.cache.jars(f"kafka-streams-{KAFKA_TOOLS}", [f"org.apache.kafka:kafka-streams:{KAFKA_TOOLS}"])
        virtual_machine = java(jars, scene.cache.compiled("moves", KAFKA_TOOLS, jars))
        return [*virtual_machine, f"-Djava.io.tmpdir={scene.directory}", "Clients"]
    if client == "librdkafka":
        return [scene.cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"]), ROOM / "clients/python/moves.py"]
    return [scene.cache.go("moves", None, f"{FRANZ_GO}-{SARAMA[-1]}"), client]


class Application:
    """What the runs of an application have printed: the numbers under "ok", "failed" and each group."""

    def __init__(self, scene, client, topic, groups):
        self.scene, self.client, self.topic, self.groups = scene, client, topic, groups
        self.numbers = collections.defaultdict(list)

    @contextlib.contextmanager
    def running(self, bootstrap):
        first = max(self.numbers["ok"] + self.numbers["failed"], default=0) + 1000
        arguments = [str(part) for part in [*command(self.scene, self.client), bootstrap, self.topic, first, *self.groups]]
        with tempfile.TemporaryFile("w+") as errors, subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True) as process:
            reader = threading.Thread(target=self.read, args=[process.stdout])
            reader.start()
            try:
                yield
                process.stdin.close()
                expect(process.wait(END_SECONDS_MAX) == 0, f"{self.client} has failed")
            except Exception:
                errors.seek(0)
                print("".join(line[:300].rstrip() + "\n" for line in errors.readlines()[-15:]))
                raise
            finally:
                process.kill()
                reader.join()

    def read(self, lines):
        for what, number in map(str.split, lines):
            self.numbers[what].append(int(number))

    def await_progress(self, count=80):
        """Waits for new acknowledged records, and until every group has read all so far."""
        before = len(self.numbers["ok"])
        until(f"records from {self.client}", lambda: len(self.numbers["ok"]) >= before + count)
        written = set(self.numbers["ok"])
        for group in self.groups:
            until(f"progress of {group} in {self.client}", lambda: written <= set(self.numbers[group]))

    def expect_stored(self, bootstrap):
        """Each acknowledged record is stored once, and those of a key are in order in one partition."""
        stored = sorted(tuple(map(int, line.split())) for line in self.scene.read(bootstrap, self.topic, "%p %o %s\n"))
        values = [value for _, _, value in stored]
        expect(len(set(values)) == len(values), f"{self.client}: records are doubled")
        expect(set(self.numbers["ok"]) <= set(values), f"{self.client}: lost {set(self.numbers['ok']) - set(values)}")
        expect(set(values).isdisjoint(self.numbers["failed"]), f"{self.client}: a failed record is stored")
        for key in range(40):
            own = [(partition, value) for partition, _, value in stored if value % 40 == key]
            expect(own == sorted(own) and len({partition for partition, _ in own}) <= 1, f"{self.client}: the key {key} has {own}")

    def expect_read_once(self, up_to=math.inf):
        for group in self.groups:
            doubled = [number for number, count in collections.Counter(self.numbers[group]).items() if count > 1 and number <= up_to]
            expect(not doubled, f"{self.client}: {group} has read {len(doubled)} records twice: {doubled[:10]}")
