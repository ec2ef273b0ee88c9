"""pyiceberg, DuckDB, Polars and Spark read Iceberg tables, and find the records and values that were written."""
from collections.abc import Callable

import pytest

from checks import table_alterations, table_catalogs, table_databases, table_rows, table_sources, tables
from checks.backups import Scene
from plugins.cases import titled

CHECKS = tables.CHECKS | table_sources.CHECKS | table_databases.CHECKS | table_rows.CHECKS | table_catalogs.CHECKS
CHECKS |= table_alterations.CHECKS


@pytest.mark.parametrize("check", titled(CHECKS))
def test_tables(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)
