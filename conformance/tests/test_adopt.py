"""Kalda starts on the directories of Apache Kafka, and Kafka starts on them again, while clients work."""
import contextlib

import pytest

from checks import adopt, zookeeper
from checks.backups import Scene
from checks.checks import KAFKA_TOOLS
from plugins.cases import first_in_gate, take_steps

SCENARIOS = dict.fromkeys([adopt.Scenario(KAFKA_TOOLS, 1, "dynamic", "clean stop"), *adopt.scenarios()])


@pytest.mark.parametrize("scenario", first_in_gate(SCENARIOS), ids=adopt.Scenario.name)
def test_there_and_back(scenario: adopt.Scenario, scene: Scene, stack: contextlib.ExitStack) -> None:
    kind = adopt.Rolling if scenario.how == "rolling" else adopt.Takeover
    subject = kind(scenario, scene.cache, scene.binary, scene.directory)
    stack.callback(subject.end)
    take_steps(subject.steps())


@pytest.mark.full
def test_from_zookeeper(scene: Scene, stack: contextlib.ExitStack) -> None:
    subject = zookeeper.FromZookeeper(scene.cache, scene.binary, scene.directory)
    stack.callback(subject.end)
    take_steps(subject.steps())
