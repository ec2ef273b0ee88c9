"""Backups and restores are complete while kcat and Java clients work and nodes are killed."""
from collections.abc import Callable

import pytest

from checks import backups
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(backups.CHECKS))
def test_backup(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
