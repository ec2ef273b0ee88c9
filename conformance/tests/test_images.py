"""Testcontainers, compose files and Strimzi's pods work with `kalda-kafka` in place of other images."""
import pathlib
from collections.abc import Iterator

import pytest

from checks import cramped, images, packages
from fixtures.broker import Broker
from fixtures.cache import Cache
from fixtures.check import Check, Rig
from fixtures.engine import Engine
from plugins.cases import cases

# Two instances of Podman would share the machine's bridge.
pytestmark = pytest.mark.xdist_group("images")


@pytest.fixture(scope="module")
def podman(pytestconfig: pytest.Config, cache: Cache, module_directory: pathlib.Path) -> Iterator[images.Scene]:
    engine = Engine(cache, module_directory)
    image = engine.load(packages.Packages(pathlib.Path(pytestconfig.option.packages)).one("kalda-kafka-*-image-amd64.tar"))
    with engine.service() as variables:
        yield images.Scene(cache, engine, image, variables)


@pytest.mark.parametrize("check", cases(images.all_checks(images.Scene(None, None, None, None))))
def test_image(check: Check, podman: images.Scene, module_directory: pathlib.Path) -> None:
    (bound,) = (it for it in images.all_checks(podman) if it.line() == check.line())
    bound.work(Rig(podman.cache, Broker(""), module_directory))


@pytest.mark.full
def test_first_response(podman: images.Scene) -> None:
    cramped.figures(podman.engine, podman.image)
