"""`query.py CATALOG TABLE SQL` runs a query on the table `t`, and prints its rows if all three readers agree."""
import sys

import readers  # type: ignore[import-not-found]

catalog, name, query = sys.argv[1:]
connection = readers.sql(catalog)
connection.sql(f"CREATE TEMP VIEW t AS FROM lake.{name}")
rows = sorted(" ".join(map(str, row)) for row in connection.sql(query).fetchall())
for reader in ("pyiceberg", "polars"):
    connection = readers.sql(catalog)
    connection.register("t", readers.arrow(reader, catalog, name))
    found = sorted(" ".join(map(str, row)) for row in connection.sql(query).fetchall())
    assert found == rows, f"{reader} finds {found}, and DuckDB {rows}"
print(*rows, sep="\n")
