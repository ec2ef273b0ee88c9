"""The cluster as a file, users, and the console with few rights and with thousands of topics."""

import pytest

from checks import operations
from fixtures.check import Check, Rig
from plugins.cases import cases


@pytest.mark.parametrize("check", cases(operations.CHECKS))
def test_operations(check: Check, rig: Rig) -> None:
    check.work(rig)
