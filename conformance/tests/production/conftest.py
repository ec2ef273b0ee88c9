"""The fixtures of the tests on the production shape. They need root, for the disks."""
import contextlib
import pathlib

import pytest

from fixtures.cache import Cache
from fixtures.cloud_disk import DiskKind
from fixtures.object_stores import seaweedfs
from fixtures.production.application import Application
from fixtures.production.cluster import Production, Site
from fixtures.production.comparison import State, observe


@pytest.fixture
def site(pytestconfig: pytest.Config, binary: str, cache: Cache, directory: pathlib.Path, stack: contextlib.ExitStack) -> Site:
    store = stack.enter_context(seaweedfs(cache, directory, "anonymous"))
    return Site(binary, cache, directory, stack, DiskKind(pytestconfig.option.file_system), store.options["endpoint"])


@pytest.fixture
def production(site: Site) -> Production:
    return Production(site, "production", [f"iceberg.store.url={site.url('tables')}"])


@pytest.fixture
def application(production: Production) -> Application:
    return Application(production)


@pytest.fixture
def before(production: Production, application: Application) -> State:
    """The state at the beginning. The application goes on writing."""
    application.pause()
    state = observe(production)
    application.advance(1)
    return state
