"""Nodes of Kalda and Apache Kafka form one cluster, and replicate each other's topics byte for byte."""
import pathlib
from typing import Any

import pytest

from checks import mixed, shortened
from plugins.cases import first_in_gate, take_steps


@pytest.mark.parametrize("voters", first_in_gate(["dynamic", "static"]))
@pytest.mark.parametrize("controllers", first_in_gate([mixed.KaldaControllers, mixed.KafkaController]))
def test_one_cluster(controllers: type[Any], voters: str, nodes: mixed.Cluster, directory: pathlib.Path) -> None:
    take_steps(controllers(nodes, nodes.binary, directory, voters == "dynamic").checks())


@pytest.mark.full
def test_shortened_metadata_log(nodes: mixed.Cluster, directory: pathlib.Path) -> None:
    take_steps(shortened.ShortenedLog(nodes, directory).checks())
