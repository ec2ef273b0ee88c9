"""Apache Kafka, on Kalda's directory, delivers the records of a queue that were retried or wait for their pause."""
import pathlib
import subprocess

import pytest

from checks.checks import KAFKA_TOOLS
from fixtures.broker import apache_broker, started
from fixtures.cache import Cache


@pytest.mark.full
def test_apache_kafka_continues_a_queue(cache: Cache, binary: str, directory: pathlib.Path) -> None:
    jars = cache.kafka_jars(KAFKA_TOOLS)
    with apache_broker(jars, KAFKA_TOOLS, directory) as broker:
        bootstrap = broker.bootstrap

    def kalda(line: str, stdin: str = "") -> list[str]:
        command = [binary, *line.split(), "--bootstrap-server", bootstrap]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout.split()

    take = "console-share-consumer --topic jobs --group jobs --max-messages"
    with started([binary, "start", str(directory / "server.properties")], directory, bootstrap):
        kalda("queue create jobs --pauses 1h")
        for job, option in {"failed": "--reject", "retried": "--reject", "done": "", "waiting": "--release", "last": ""}.items():
            kalda("produce jobs -K:", f"{job}:{job}\n")
            assert kalda(f"{take} 1 {option}") == [job]
        kalda("queue retry jobs --match key=retried")
        kalda("produce jobs", "new\n")
    with apache_broker(jars, KAFKA_TOOLS, directory, bootstrap):
        assert sorted(kalda(f"{take} 3")) == ["new", "retried", "waiting"]
