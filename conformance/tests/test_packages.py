"""The packages of `cargo xtask dist` install, and their brokers serve foreign clients."""
import pathlib

import pytest

from checks import packages
from fixtures.broker import Broker
from fixtures.cache import Cache
from fixtures.check import Check, Rig
from plugins.cases import cases


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    metafunc.parametrize("check", cases(packages.checks(packages.Packages(pathlib.Path(metafunc.config.option.packages)))))


def test_package(check: Check, cache: Cache, directory: pathlib.Path) -> None:
    check.work(Rig(cache, Broker(""), directory))
