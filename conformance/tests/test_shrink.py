"""Four clients run through a shrink, while the tool and nodes are killed at each step."""
from collections.abc import Callable

import pytest

from checks import shrinks
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(shrinks.CHECKS))
def test_shrink(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
