"""On imitated cloud disks, Java and librdkafka lose no record while partitions roll, leaders pause, and a disk is sick."""
import contextlib
from collections.abc import Callable

import pytest

from checks.backups import Scene
from checks.checks import CONFLUENT_KAFKA, KAFKA_CLIENTS
from checks.java_clients import java
from checks.slowness import checks, lookups
from checks.slowness.checks import Programs
from checks.slowness.rig import Cluster, Shape
from fixtures.cache import ROOM, Cache
from fixtures.cloud_disk import DiskKind
from plugins.cases import first_in_gate

pytestmark = pytest.mark.alone
BUSY = ("log.retention.check.interval.ms=20000", "log.segment.delete.delay.ms=5000")


@pytest.fixture
def programs(cache: Cache) -> Programs:
    jars = cache.client_jars(KAFKA_CLIENTS[-1])
    cache.program("kcat")
    return {
        "librdkafka": [str(cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"])), str(ROOM / "clients/python/steady.py")],
        "java": [*map(str, java(jars, cache.compiled("slowness", KAFKA_CLIENTS[-1], jars))), "Steady"],
    }


@pytest.fixture(params=first_in_gate(["combined", "separate"]))
def shape(request: pytest.FixtureRequest) -> Shape:
    return Shape(request.param == "separate", DiskKind(request.config.option.file_system, is_preallocated=True))


@pytest.mark.parametrize("check", first_in_gate([checks.hanging_disk, checks.slow_disk, checks.pauses, checks.rolls]))
def test_trouble(
    check: Callable[[Cluster, Programs], None], shape: Shape, programs: Programs, scene: Scene, stack: contextlib.ExitStack
) -> None:
    check(Cluster(stack, scene.cache, scene.binary, scene.directory, shape), programs)


@pytest.mark.full
def test_slow_lookups(shape: Shape, programs: Programs, scene: Scene, stack: contextlib.ExitStack) -> None:
    named = lookups.named(stack, scene.directory, shape)
    lookups.lookups(Cluster(stack, scene.cache, scene.binary, scene.directory, named), programs)


@pytest.mark.full
@pytest.mark.minutes(30)
def test_saturated_disks(
    pytestconfig: pytest.Config, minutes: float, programs: Programs, scene: Scene, stack: contextlib.ExitStack
) -> None:
    disk = DiskKind(pytestconfig.option.file_system, writes_per_second=500, mib_per_second=5)
    shape = Shape(has_own_controllers=False, disk=disk, settings=BUSY)
    checks.saturated(Cluster(stack, scene.cache, scene.binary, scene.directory, shape), programs, minutes)
