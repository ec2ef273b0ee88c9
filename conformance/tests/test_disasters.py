"""The runbooks for lost disks, snapshots and shared places work, with SeaweedFS."""
import contextlib
import pathlib

import pytest

from checks import disasters, mixed
from fixtures import object_stores
from fixtures.cache import Cache
from plugins.cases import take_steps


@pytest.mark.full
def test_runbooks(nodes: mixed.Cluster, cache: Cache, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
    store = stack.enter_context(object_stores.seaweedfs(cache, directory, "anonymous"))
    take_steps(disasters.Drills(nodes, directory, cache.program("kcat"), store.options["endpoint"]).checks())
