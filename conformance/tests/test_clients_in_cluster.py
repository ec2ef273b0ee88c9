"""The checks of test_clients.py with three nodes, also while one node after the other is killed."""
import os
import pathlib
import tempfile
from collections.abc import Iterator
from typing import Any

import pytest

from checks.attempts import left_out, outcome
from checks.checks import all_checks
from fixtures.broker import Broker
from fixtures.cache import Cache
from fixtures.check import Check, Rig
from fixtures.cluster import kalda_cluster
from plugins.cases import cases

pytestmark = pytest.mark.full


def possible(*, is_killed: bool) -> list[Any]:
    return cases(it for it in all_checks() if not left_out(it, Broker("", nodes=3, is_killed=is_killed)))


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, binary: str, module_directory: pathlib.Path) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory(dir=module_directory) as home, kalda_cluster(binary, home, 3, request.param) as it:
        yield it


@pytest.fixture
def rig(cache: Cache, cluster: Broker, directory: pathlib.Path) -> Rig:
    # The clients create the topics.
    os.environ["CONFORMANCE_REPLICAS"] = "3"
    return Rig(cache, cluster, directory)


@pytest.mark.parametrize("cluster", [False], ids=["calm"], indirect=True)
@pytest.mark.parametrize("check", possible(is_killed=False))
def test_client(check: Check, rig: Rig) -> None:
    check.work(rig)


@pytest.mark.parametrize("cluster", [True], ids=["killed"], indirect=True)
@pytest.mark.parametrize("check", possible(is_killed=True))
def test_client_with_kills(check: Check, rig: Rig) -> None:
    os.environ["CONFORMANCE_SECONDS"] = "80"
    if problem := outcome(check, rig):
        pytest.fail(problem)
