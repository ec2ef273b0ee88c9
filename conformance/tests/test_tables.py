"""pyiceberg, DuckDB, Polars and Spark read Iceberg tables, and find the records and values that were written."""
from collections.abc import Callable

import pytest

from checks import table_catalogs, table_sources, tables
from checks.backups import Scene
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(tables.CHECKS | table_sources.CHECKS | table_catalogs.CHECKS))
def test_tables(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
