"""pyiceberg, DuckDB, Polars and Spark read Iceberg tables, and find the records and values that were written."""
from collections.abc import Callable

import pytest

from checks import tables
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(tables.CHECKS))
def test_tables(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
