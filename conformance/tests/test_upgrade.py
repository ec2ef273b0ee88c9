"""A rolling upgrade from the last release loses no record while clients work."""
import pathlib

import pytest

from checks import upgrade
from fixtures import last_release
from fixtures.cache import Cache


# The limit includes the build of the last release.
@pytest.mark.timeout(2400)
@pytest.mark.alone
def test_rolling_upgrade(pytestconfig: pytest.Config, cache: Cache, binary: str, directory: pathlib.Path) -> None:
    old = pytestconfig.option.upgrade_from or last_release.binary(cache)
    seen = upgrade.upgrade(old, binary, directory, cache.python([upgrade.CONFLUENT]))
    assert not upgrade.problem_of(seen), seen
