"""Running applications move from Apache Kafka to Kalda, and between Kalda clusters while nodes are killed."""
from collections.abc import Callable

import pytest

from checks import mirror_cost, mirrors
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(mirrors.CHECKS))
def test_mirror(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)


@pytest.mark.full
@pytest.mark.alone
def test_cpu_time(scene: Scene) -> None:
    mirror_cost.measure(scene)
