"""Three nodes become five and three again, and no client sees an error."""
import pathlib

import pytest

from checks import balancing, upgrade
from fixtures.cache import Cache


@pytest.mark.alone
def test_three_five_three(cache: Cache, binary: str, directory: pathlib.Path) -> None:
    seen = balancing.grow_and_shrink(binary, directory, cache.python([upgrade.CONFLUENT]))
    assert not seen["errors"] and not upgrade.problem_of(seen), seen
