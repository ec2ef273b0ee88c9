"""Records are found by key, erased while nodes are killed, and sent again."""
from collections.abc import Callable

import pytest

from checks import keys
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(keys.CHECKS))
def test_keys(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
