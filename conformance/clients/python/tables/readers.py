"""Reads an Iceberg table. `readers.py READER CATALOG TABLE [S3_ENDPOINT]` prints partition, offset and key of each row."""
import sys
from typing import Any

import duckdb  # type: ignore[import-not-found]
import duckdb_extension_avro  # type: ignore[import-not-found]
import duckdb_extension_httpfs  # type: ignore[import-not-found]
import duckdb_extension_iceberg  # type: ignore[import-not-found]
import polars  # type: ignore[import-not-found]
from pyiceberg.catalog import load_catalog  # type: ignore[import-not-found]
from pyiceberg.table import StaticTable  # type: ignore[import-not-found]

# Those of conformance/fixtures/object_stores.py.
KEY, SECRET = "kalda", "not-a-secret"


def table(catalog: str, name: str, s3: str = "") -> Any:
    store = {"s3.endpoint": s3, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET, "s3.region": "us-east-1"}
    if not catalog:
        # Then the name is the table's location.
        return StaticTable.from_metadata(name, store)
    return load_catalog("kalda", type="rest", uri=catalog, **(store if s3 else {})).load_table(name)


def sql(catalog: str, s3: str = "", login: str = "AUTHORIZATION_TYPE 'none'") -> Any:
    """A connection of DuckDB, in which the catalog has the name `lake`."""
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    for package in (duckdb_extension_avro, duckdb_extension_httpfs, duckdb_extension_iceberg):
        name = package.__name__.rsplit("_", 1)[1]
        connection.load_extension(f"{package.__path__[0]}/extensions/v{duckdb.__version__}/{name}.duckdb_extension")
    if s3:
        place = f"ENDPOINT '{s3.removeprefix('http://')}', URL_STYLE 'path', USE_SSL false"
        connection.sql(f"CREATE SECRET (TYPE s3, KEY_ID '{KEY}', SECRET '{SECRET}', {place})")
    connection.sql("SET TimeZone = 'UTC'")
    connection.sql(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{catalog}', {login})")
    return connection


def arrow(reader: str, catalog: str, name: str, s3: str = "") -> Any:
    if reader == "pyiceberg":
        return table(catalog, name, s3).scan().to_arrow()
    if reader == "polars":
        return polars.scan_iceberg(table(catalog, name, s3)).collect().to_arrow()
    if reader == "duckdb-files":
        return sql(catalog, s3).sql(f"FROM iceberg_scan('{table(catalog, name, s3).location()}')").to_arrow_table()
    return sql(catalog, s3).sql(f"FROM lake.{name}").to_arrow_table()


if __name__ == "__main__":
    for row in arrow(*sys.argv[1:]).select(["_kafka_partition", "_kafka_offset", "_kafka_key"]).to_pylist():
        print(row["_kafka_partition"], row["_kafka_offset"], (row["_kafka_key"] or b"").decode())
