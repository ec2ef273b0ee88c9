"""A model test with only three names, so that topics take each other's names all the time.

Each record has the number of the topic that it was written to. No operation may touch a record of another topic than
the one that is meant.
"""

import dataclasses
import json
import random
import re
import shlex
from typing import Any

import pytest

from checks.backups import Scene, servers, until

NAMES = ["a", "b", "c"]
KEYS = ["anna", "bob"]
STEPS = 60


@dataclasses.dataclass(eq=False)
class Topic:
    """One topic, through all its names."""

    id: str
    name: str
    # That of the topic which the records were written to. A restored topic has the number of its original.
    number: int
    is_deleted: bool = False
    # Each value begins with the number and the key.
    values: set[str] = dataclasses.field(default_factory=set)
    erased: set[str] = dataclasses.field(default_factory=set)

    def erase(self, key: str) -> None:
        self.erased |= {value for value in self.values if value.split()[1] == key}
        self.values -= self.erased


class Model:
    def __init__(self, scene: Scene, nodes: Any, seed: int) -> None:
        self.scene, self.nodes, self.random = scene, nodes, random.Random(seed)
        self.topics: list[Topic] = []
        self.undos: list[tuple[Topic, list[str]]] = []
        self.backups: list[tuple[str, Topic, str]] = []
        self.count = 0
        self.kalda("topic create dlq.all -c errors.deadletterqueue.group.enable=true")

    def kalda(self, line: str, check: bool = True) -> Any:
        print("kalda", line)
        tool, *arguments = shlex.split(line)
        return self.scene.kalda(tool, self.nodes, *arguments, check=check)

    def next(self) -> int:
        self.count += 1
        return self.count

    def ids(self) -> dict[str, str]:
        """The name of each topic that exists, by its id."""
        text = self.scene.kalda("topics", self.nodes, "--describe").stdout
        return {found: name for name, found in re.findall(r"Topic: (\S+)\s+TopicId: (\S+)", text) if name in NAMES}

    def add(self, name: str, number: int) -> Topic:
        until("the new topic", lambda: name in self.ids().values())
        self.topics.append(Topic(next(found for found, own in self.ids().items() if own == name), name, number))
        return self.topics[-1]

    def remember_undo(self, topic: Topic) -> None:
        changes = json.loads(self.kalda("changes --json").stdout)
        last = [change for change in changes if f" the topic {topic.name}:" in change["change"]][-1]
        self.undos.extend((topic, shlex.split(line)[1:]) for line in last["undo"])

    def step(self) -> None:
        name = self.random.choice(NAMES)
        topic = next((topic for topic in self.topics if topic.name == name and not topic.is_deleted), None)
        if self.random.random() < 0.25:
            self.random.choice([self.undo, self.redrive])()
        elif topic:
            self.random.choice([self.write, self.delete, self.delete, self.erase, self.fail, self.save])(topic)
        else:
            self.random.choice([self.create, self.undelete, self.undelete, self.restore])(name)

    def create(self, name: str) -> None:
        self.kalda(f"topic create {name}")
        topic = self.add(name, self.next())
        self.remember_undo(topic)
        self.write(topic)

    def write(self, topic: Topic) -> None:
        values = {key: f"{topic.number} {key} {self.next()}" for key in KEYS}
        lines = "".join(f"{key}:{value}\n" for key, value in values.items())
        self.scene.kcat(servers(self.nodes), "-P", "-t", topic.name, "-K:", stdin=lines)
        topic.values |= set(values.values())

    def delete(self, topic: Topic) -> None:
        self.kalda(f"topic delete {topic.name}")
        topic.is_deleted = True
        self.remember_undo(topic)

    def undelete(self, name: str) -> None:
        deleted = [topic for topic in self.topics if topic.is_deleted]
        if not deleted:
            return self.create(name)
        topic = self.random.choice(deleted)
        self.kalda(f"topic undelete {topic.name} --id={topic.id} --as {name}")
        topic.name, topic.is_deleted = name, False
        self.kalda(f"topic erase {name} --resume", check=False)

    def erase(self, topic: Topic) -> None:
        key = self.random.choice(KEYS)
        assert self.kalda(f"topic erase {topic.name} --key {key}", check=False).returncode in (0, 4)
        # That includes the deleted topics of this name.
        for namesake in self.topics:
            if namesake.name == topic.name:
                namesake.erase(key)

    def fail(self, topic: Topic) -> None:
        """Rejects a record into a dead letter, with or without a copy."""
        self.write(topic)
        queue, copies = f"q{self.next()}", self.random.choice(["true", "false"])
        letters = f"-c errors.deadletterqueue.topic.name=dlq.all -c errors.deadletterqueue.copy.record.enable={copies}"
        self.kalda(f"queue create {queue} -t {topic.name} {letters}")
        self.kalda(f"console-share-consumer --group {queue} --topic {topic.name} --reject --max-messages 1")
        until("the dead letter", lambda: f"group={queue}," in self.kalda("consume dlq.all -e -f %h").stdout)

    def redrive(self) -> None:
        self.kalda("topic redrive dlq.all", check=False)

    def save(self, topic: Topic) -> None:
        url = f"file://{self.scene.directory}/backup-{self.next()}"
        self.kalda(f"backup --to {url} --topic {topic.name}")
        self.backups.append((url, topic, topic.name))

    def restore(self, name: str) -> None:
        if not self.backups:
            return self.create(name)
        url, original, saved = self.random.choice(self.backups)
        self.kalda(f"restore --from {url} --topic {saved} --rename {saved}={name} --skip groups")
        topic = self.add(name, original.number)
        topic.values = self.read(name)

    def undo(self) -> None:
        if not self.undos:
            return
        topic, words = self.random.choice(self.undos)
        options = [word for word in words if not word.startswith("--bootstrap-server")]
        if self.kalda(shlex.join(options), check=False).returncode == 0:
            topic.is_deleted = words[1] == "delete"
            if not topic.is_deleted:
                topic.name = words[2]
                self.kalda(f"topic erase {topic.name} --resume", check=False)

    def read(self, name: str) -> set[str]:
        return set(self.scene.read(servers(self.nodes), name, r"%s\n"))

    def check(self) -> None:
        live = [topic for topic in self.topics if not topic.is_deleted]
        until("the topics of the model", lambda: self.ids() == {topic.id: topic.name for topic in live})
        for topic in live:
            found = self.read(topic.name)
            assert {int(value.split()[0]) for value in found} <= {topic.number}, f"{topic.name} has foreign records"
            assert topic.values <= found, f"{topic.name} has lost records"
            assert not topic.erased & found, f"{topic.name} has erased records"
        kept = {row["id"] for row in json.loads(self.kalda("topic list --deleted --json").stdout)}
        assert kept == {topic.id for topic in self.topics if topic.is_deleted}


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.full) for seed in range(2, 7))])
def test_no_operation_touches_a_record_of_another_topic(scene: Scene, seed: int) -> None:
    with scene.nodes("cluster", 3, ["share.coordinator.state.topic.num.partitions=1"]) as nodes:
        model = Model(scene, nodes, seed)
        for _ in range(STEPS):
            model.step()
            model.check()
