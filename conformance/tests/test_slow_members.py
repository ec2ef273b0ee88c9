"""`kalda group seek` holds against members whose handlers are slow, or says that it cannot."""

import contextlib
import json
import signal
import subprocess
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from checks.backups import Scene, servers, until
from checks.checks import CONFLUENT_KAFKA, FRANZ_GO, KAFKA_GO, KAFKA_PYTHON, KAFKA_TOOLS
from checks.java_clients import java
from fixtures.cache import ROOM

# Longer than a heartbeat and a rebalance take, so that a client can rejoin in the background.
SLOW_SECONDS = 10
CLASSIC = ["Java classic", "librdkafka", "franz-go", "kafka-go", "kafka-python"]
# The gate has the two that rejoin in the background in different ways.
IN_GATE = ["Java consumer", "franz-go"]


def command(scene: Scene, client: str) -> list[Any]:
    scripts = ROOM / "clients/python"
    if client.startswith("Java"):
        jars = scene.cache.client_jars(KAFKA_TOOLS)
        return [*java(jars, scene.cache.compiled("slow", KAFKA_TOOLS, jars)), "Slow", client.split()[1]]
    if client.startswith("librdkafka"):
        start = "own" if client.endswith("own offsets") else "committed"
        return [scene.cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"]), scripts / "slow_librdkafka.py", start]
    if client == "kafka-python":
        return [scene.cache.python([f"kafka-python=={KAFKA_PYTHON[-1]}"]), scripts / "slow_kafka_python.py"]
    return [scene.cache.go("slow", None, f"{FRANZ_GO}-{KAFKA_GO[-1]}"), client]


class Group:
    """The group g on the topic t, which has ten records."""

    def __init__(self, scene: Scene, nodes: Any, stack: contextlib.ExitStack) -> None:
        self.scene, self.nodes, self.stack = scene, nodes, stack
        self.offsets: list[int] = []
        scene.kalda("topic", nodes, "create", "t")
        self.write(10)

    def write(self, count: int) -> None:
        self.scene.kcat(servers(self.nodes), "-P", "-t", "t", stdin="record\n" * count)

    def join(self, client: str, seconds: int) -> subprocess.Popen[str]:
        arguments = [str(part) for part in [*command(self.scene, client), servers(self.nodes), "t", "g", seconds]]
        member = self.stack.enter_context(subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True))
        self.stack.callback(member.kill)
        threading.Thread(target=lambda: self.offsets.extend(map(int, member.stdout or [])), daemon=True).start()
        return member

    def seek(self, to: str) -> Any:
        return self.scene.kalda("group", self.nodes, "seek", "g", "--to", to, check=False)

    def committed(self) -> int:
        return int(self.scene.committed(self.nodes, "g", "t")[0])

    def state(self) -> str:
        return str(json.loads(self.scene.kalda("group", self.nodes, "list", "--json").stdout)[0]["state"])


@pytest.fixture
def group(scene: Scene) -> Iterator[Group]:
    with scene.nodes("cluster", 3) as nodes, contextlib.ExitStack() as stack:
        yield Group(scene, nodes, stack)


def cases() -> Iterator[Any]:
    for client in [*CLASSIC, "Java consumer"]:
        for to in ["end", "2"]:
            yield pytest.param(client, to, marks=[] if client in IN_GATE and to == "end" else [pytest.mark.full])


@pytest.mark.parametrize(("client", "to"), list(cases()))
def test_a_slow_handler_does_not_undo_a_seek(group: Group, client: str, to: str) -> None:
    group.join(client, SLOW_SECONDS)
    until("the slow record", lambda: 5 in group.offsets)
    seek = group.seek(to)
    assert seek.returncode == 0, seek.stderr
    group.write(1)

    def has_caught_up() -> bool:
        committed = group.committed()
        assert to != "end" or committed >= 10, "a restart would deliver the skipped records"
        return committed == 11

    until("the commit of the next record", has_caught_up)
    assert group.offsets.count(2) == (1 if to == "end" else 2), group.offsets


@pytest.mark.full
@pytest.mark.parametrize("client", CLASSIC)
def test_a_seek_during_a_rebalance_is_refused(group: Group, client: str) -> None:
    frozen = group.join(client, 0)
    until("all records", lambda: 9 in group.offsets and group.committed() == 10)
    frozen.send_signal(signal.SIGSTOP)
    group.join(client, 0)
    until("the rebalance", lambda: group.state() == "PreparingRebalance")
    seek = group.seek("2")
    assert seek.returncode == 1
    assert "is rebalancing" in seek.stderr
    assert group.committed() == 10


@pytest.mark.full
def test_a_client_that_keeps_its_own_offsets_is_named_and_not_locked_out(group: Group) -> None:
    group.join("librdkafka with its own offsets", 0)
    until("all records", lambda: 9 in group.offsets and group.committed() == 10)
    seek = group.seek("2")
    assert seek.returncode == 1
    assert "the client rdkafka" in seek.stderr
    until("its commits", lambda: group.committed() == 10)


@pytest.mark.full
def test_another_program_with_the_same_client_id_can_commit(group: Group) -> None:
    member = group.join("librdkafka", 0)
    until("all records", lambda: 9 in group.offsets and group.committed() == 10)
    member.kill()
    assert "No member has read" in group.seek("2").stderr
    program = (
        "import sys, confluent_kafka as k; c = k.Consumer({'bootstrap.servers': sys.argv[1], 'group.id': 'g'});"
        "c.commit(offsets=[k.TopicPartition('t', 0, 7)], asynchronous=False)"
    )
    subprocess.run([command(group.scene, "librdkafka")[0], "-c", program, servers(group.nodes)], check=True)
    assert group.committed() == 7


@pytest.mark.full
def test_a_seek_covers_the_partitions_without_a_commit(group: Group) -> None:
    group.scene.kalda("topic", group.nodes, "alter", "t", "-p", 3)
    group.scene.kcat(servers(group.nodes), "-P", "-t", "t", "-p", 1, stdin="unread\n")
    group.scene.kalda("group", group.nodes, "seek", "g", "-t", "t:0", "--to", "end", "--new")
    # With librdkafka's defaults, a member begins at the end of a partition without a commit.
    arguments = [group.scene.cache.program("kcat"), "-b", servers(group.nodes), "-G", "g", "-u", "-q", "t"]
    member = group.stack.enter_context(subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True))
    group.stack.callback(member.kill)
    until("the member", lambda: group.state() == "Stable")
    of_one = group.scene.kalda("group", group.nodes, "seek", "g", "-t", "t:0", "--to", "start", check=False)
    assert of_one.returncode == 1
    assert "t-1 without a commit" in of_one.stderr
    assert group.seek("start").returncode == 0
    assert member.stdout
    assert "unread\n" in [member.stdout.readline() for _ in range(11)]
