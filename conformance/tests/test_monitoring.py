"""Prometheus finds data for the dashboards, a collector receives spans, and `kalda doctor` finds real faults."""
import contextlib
import pathlib
import shutil
import warnings
from collections.abc import Iterator

import pytest

from checks import monitoring
from fixtures.cache import Cache
from fixtures.check import Check, Rig
from plugins.cases import cases

# The checks share their clusters.
pytestmark = pytest.mark.xdist_group("monitoring")


def checks_of(scene: monitoring.Scene, config: pytest.Config) -> dict[str, Check]:
    return {it.line(): it for it in monitoring.all_checks(scene, map(pathlib.Path, config.option.dashboard))}


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    metafunc.parametrize("check", cases(checks_of(monitoring.Scene(None, None, None, None), metafunc.config).values()))


@pytest.fixture(scope="module")
def bound(pytestconfig: pytest.Config, cache: Cache, binary: str, module_directory: pathlib.Path) -> Iterator[dict[str, Check]]:
    """The same checks, with clusters to work on."""
    for name in monitoring.EXPORTERS:
        if not shutil.which(name):
            warnings.warn(f"{name} is not compared with Kalda, because it is not on the PATH", stacklevel=1)
    with contextlib.ExitStack() as stack:
        yield checks_of(monitoring.Scene(cache, binary, module_directory, stack), pytestconfig)


def test_monitoring(check: Check, bound: dict[str, Check], rig: Rig) -> None:
    bound[check.line()].work(rig)
