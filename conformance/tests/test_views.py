"""Views and diskless topics work, and Apache Kafka starts on the directories afterwards."""
import pathlib

import pytest

from checks import mixed, views
from checks.backups import Scene
from fixtures.cache import Cache
from fixtures.object_stores import SERVERS, Store
from plugins.cases import take_steps


def test_one_node(nodes: mixed.Cluster, cache: Cache, directory: pathlib.Path) -> None:
    take_steps(views.OneNode(nodes, directory, cache).checks())


@pytest.mark.full
@pytest.mark.parametrize("store", SERVERS, indirect=True)
def test_diskless(pytestconfig: pytest.Config, store: Store, nodes: mixed.Cluster, scene: Scene) -> None:
    take_steps(views.ThreeNodes(nodes, scene.directory, scene.cache, store, pytestconfig.option.megabytes or 60).checks())
