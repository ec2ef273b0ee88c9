"""The options of all tests, and the fixtures that most of them use."""
import contextlib
import os
import pathlib
import shutil
import signal
import tempfile
import unittest.mock
from collections.abc import Generator, Iterator

import pytest

from checks import mixed
from checks.backups import Scene
from checks.checks import KAFKA_TOOLS
from fixtures.broker import Broker
from fixtures.cache import ROOM, Cache
from fixtures.check import Rig
from fixtures.object_stores import SERVERS, Store

pytest_plugins = ["plugins.alone", "plugins.client_table", "plugins.minutes", "plugins.resume"]
pytest.register_assert_rewrite("fixtures.production")

DIRECTORY = pytest.StashKey[pathlib.Path]()
# Where the fixtures put the output of nodes.
NODE_LOGS = ["broker.log", "*/broker.log", "[0-9]/log*", "*-[0-9]/log", "*/life-*.log", "*/node-*/life-*.log"]


def absolute(path: str) -> str:
    """`run` has changed the working directory."""
    return os.path.abspath(os.path.join(os.environ.get("KALDA_CALLED_FROM", ""), path))


def pytest_addoption(parser: pytest.Parser) -> None:
    add, root = parser.getgroup("kalda").addoption, ROOM.parent
    add("--kalda", type=absolute, metavar="BINARY", default=f"{root}/target/debug/kalda", help="default: target/debug/kalda")
    add("--upgrade-from", type=absolute, metavar="BINARY", help="default: the last release, built from the history")
    add("--packages", type=absolute, metavar="DIRECTORY", default=f"{root}/dist", help="the output of `cargo xtask dist`")
    add("--bootstrap", metavar="HOST:PORT", help="test the clients with a broker that already runs")
    add("--kubeconfig", type=absolute, metavar="FILE", help="test the chart on this cluster, whose pods and DNS must be in reach")
    add("--image", metavar="NAME:TAG", help="the image `kalda` in a registry of that cluster")
    add("--apache", action="store_true", help="test the clients and the tools with Apache Kafka instead of Kalda")
    add("--apache-version", metavar="VERSION", default=KAFKA_TOOLS, help="default: %(default)s")
    add("--aiven-plugin", type=absolute, metavar="DIRECTORY", help="the jars of Aiven's plugin for tiered storage")
    add("--dashboard", type=absolute, metavar="FILE", action="append", default=[], help="also run this dashboard's queries")
    add("--file-system", choices=["xfs", "ext4"], default="xfs", help="of imitated disks (default: %(default)s)")
    add("--megabytes", type=int, help="the amount of data in tests under load")
    add("--minutes", type=float, help="the length of the long-running tests")
    add("--rewrite", action="store_true", help="write the pages that the selected tests generate")
    add("--resume", type=absolute, metavar="FILE", help="record results here, and skip tests that it lists as passed")
    add("--keep", action="store_true", help="keep the directories of the tests")


def pytest_configure() -> None:
    # The fixtures stop their processes after an interrupt.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # No request may leave the machine, even if the login for a store is missing.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Shows the last lines of each node below a failure."""
    report = yield
    if report.failed and (home := item.stash.get(DIRECTORY, None)):
        for log in sorted(log for pattern in NODE_LOGS for log in home.glob(pattern) if log.is_file()):
            lines = log.read_text(errors="replace").splitlines()[-15:]
            report.sections.append((str(log.relative_to(home)), "\n".join(line[:300] for line in lines)))
    return report


@pytest.fixture(autouse=True)
def own_environment() -> Iterator[None]:
    with unittest.mock.patch.dict(os.environ):
        yield


@pytest.fixture(scope="session")
def binary(pytestconfig: pytest.Config) -> str:
    found: str = pytestconfig.option.kalda
    assert os.access(found, os.X_OK), f"{found} is missing. Run `cargo build`, or use --kalda=BINARY."
    return found


@pytest.fixture(scope="session")
def cache() -> Cache:
    return Cache()


def temporary(request: pytest.FixtureRequest) -> Iterator[pathlib.Path]:
    """The paths of pytest's own directories are too long for Podman's sockets."""
    home = request.node.stash[DIRECTORY] = pathlib.Path(tempfile.mkdtemp(prefix="kalda-"))
    yield home
    if request.config.option.keep:
        print(f"kept {home}")
    else:
        shutil.rmtree(home, ignore_errors=True)


directory = pytest.fixture(temporary, name="directory")
module_directory = pytest.fixture(temporary, name="module_directory", scope="module")


@pytest.fixture
def stack(directory: pathlib.Path) -> Iterator[contextlib.ExitStack]:
    """Stops what a test has started, before its directory is removed."""
    with contextlib.ExitStack() as started:
        yield started


@pytest.fixture
def rig(cache: Cache, binary: str, directory: pathlib.Path) -> Rig:
    """For checks that start their own nodes."""
    return Rig(cache, Broker("", binary=binary), directory)


@pytest.fixture
def scene(pytestconfig: pytest.Config, cache: Cache, binary: str, directory: pathlib.Path) -> Scene:
    return Scene(binary, pytestconfig.option.megabytes or 100, cache, directory)


@pytest.fixture
def nodes(cache: Cache, binary: str, stack: contextlib.ExitStack) -> Iterator[mixed.Cluster]:
    """A cluster to which a check adds nodes of Kalda and Apache Kafka. They stop before what is on the stack."""
    cluster = mixed.Cluster(cache.kafka_jars(KAFKA_TOOLS), binary)
    yield cluster
    cluster.end()


@pytest.fixture
def store(request: pytest.FixtureRequest, cache: Cache, directory: pathlib.Path, stack: contextlib.ExitStack) -> Store:
    """SeaweedFS, unless the test names another server as a parameter."""
    started: Store = stack.enter_context(SERVERS[getattr(request, "param", "SeaweedFS")](cache, directory))
    return started
