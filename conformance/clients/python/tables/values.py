"""`values.py write|check BOOTSTRAP REGISTRY CATALOG`: values of all types, and what pyarrow makes of the same values."""
import datetime
import decimal
import io
import json
import sys
import urllib.request
from typing import Any

import fastavro  # type: ignore[import-not-found]
import pyarrow as pa  # type: ignore[import-not-found]
import readers  # type: ignore[import-not-found]
from confluent_kafka import Producer

UTC, Decimal = datetime.UTC, decimal.Decimal


def record(name: str, **fields: Any) -> dict[str, Any]:
    return {"type": "record", "name": name, "fields": [{"name": it, "type": kind} for it, kind in fields.items()]}


def logical(base: str, name: str, **more: int) -> dict[str, Any]:
    return {"type": base, "logicalType": name, **more}


def array(items: Any) -> dict[str, Any]:
    return {"type": "array", "items": items}


LINE = record("Line", sku="string", tags=["null", array(["null", "string"])])
# The type in Avro, the type in Arrow, and the value in each of three rows.
AVRO: dict[str, tuple[Any, Any, list[Any]]] = {
    "flag": ("boolean", pa.bool_(), [True, False, True]),
    "count": ("int", pa.int64(), [-(2**31), 0, 2**31 - 1]),
    "ratio": ("float", pa.float32(), [1.5, -0.25, float("inf")]),
    "text": (["null", "string"], pa.string(), ["", None, "消息 " * 40]),
    "raw": ("bytes", pa.binary(), [b"", b"\xff\x00", b"0x41"]),
    "state": ({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, pa.string(), ["PAID", "NEW", "NEW"]),
    "cents": (logical("bytes", "decimal", precision=9, scale=2), pa.decimal128(9, 2), ["-0.01", "9999999.99", "0"]),
    "sum": (logical("bytes", "decimal", precision=18, scale=0), pa.decimal128(18, 0), ["-" + "9" * 18, "128", "0"]),
    "huge": (logical("bytes", "decimal", precision=38, scale=9), pa.decimal128(38, 9), ["-1.5", "9" * 29, "0.000000001"]),
    "day": (logical("int", "date"), pa.date32(), [datetime.date(year, 2, 28) for year in (1, 1969, 9999)]),
    "time": (logical("int", "time-millis"), pa.int64(), [0, 1, 86_399_999]),
    "at": (
        logical("long", "timestamp-millis"),
        pa.timestamp("us", "UTC"),
        [datetime.datetime(year, 1, 2, 3, 4, 5, 6000, UTC) for year in (1601, 2026, 9000)],
    ),
    "lines": (
        ["null", array(["null", LINE])],
        pa.list_(pa.struct([("sku", pa.string()), ("tags", pa.list_(pa.string()))])),
        [None, [], [None, {"sku": "a", "tags": None}, {"sku": "b", "tags": []}, {"sku": "c", "tags": [None, "x"]}]],
    ),
    "grid": (array(array("long")), pa.list_(pa.list_(pa.int64())), [[[]], [[1], [], [2, 3]], []]),
    "labels": ({"type": "map", "values": ["null", "long"]}, pa.map_(pa.string(), pa.int64()), [{}, {"a": None}, {"b": 1}]),
}
ROWS = [{name: Decimal(it[2][at]) if pa.types.is_decimal(it[1]) else it[2][at] for name, it in AVRO.items()} for at in range(3)]
FIRST = record("Order", **{name: it[0] for name, it in AVRO.items()})
SECOND = record("Order", added="string", count="long")
PROTOBUF = 'syntax = "proto3"; message M { uint64 big = 1; repeated sint32 list = 2; M self = 3; optional string note = 4; }'
JSON_SCHEMA = {"type": "object", "properties": {"id": {"type": "integer"}, "free": {}, "list": array({"type": "number"})}}


def write(bootstrap: str, registry: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})

    def header(subject: str, kind: str, schema: str) -> bytes:
        body = json.dumps({"schemaType": kind, "schema": schema}).encode()
        request = urllib.request.Request(f"{registry}/subjects/{subject}/versions", body, {"content-type": "application/json"})
        with urllib.request.urlopen(request) as response:
            return b"\0" + int(json.load(response)["id"]).to_bytes(4, "big")

    for subject, schema, rows in [("a-Order", FIRST, ROWS), ("b-Order", SECOND, [{"added": "new", "count": 2**40}])]:
        for row in rows:
            value = io.BytesIO()
            fastavro.schemaless_writer(value, schema, row)
            producer.produce("avro", header(subject, "AVRO", json.dumps(schema)) + value.getvalue())
    producer.produce("avro", b"\0\0\0\0\1cut", headers=[("a", b"1"), ("a", None)], timestamp=1000)
    producer.produce("avro", None, b"tombstone")
    message = b"\0\x08" + b"\xff" * 9 + b"\x01" + b"\x12\x02\x01\x04" + b"\x1a\x03\x22\x01x"
    producer.produce("protobuf", header("protobuf-value", "PROTOBUF", PROTOBUF) + message)
    document = b'{"id": 7, "free": {"a": [1]}, "list": [1, 2.5]}'
    producer.produce("json", header("json", "JSON", json.dumps(JSON_SCHEMA)) + document)
    assert producer.flush(60) == 0


def check(catalog: str) -> None:
    columns = pa.schema([*((name, it[1]) for name, it in AVRO.items()), ("added", pa.string())])
    rows = [{**row, "time": row["time"] * 1000} for row in ROWS]
    expected = pa.Table.from_pylist([*rows, {"added": "new", "count": 2**40}, {}, {}], columns)
    for reader in ("pyiceberg", "duckdb", "polars"):
        found = readers.arrow(reader, catalog, "kalda.avro").sort_by("_kafka_offset")
        for name in columns.names:
            column, wanted = found[name].to_pylist(), expected[name].to_pylist()
            # Polars has no maps. pyiceberg makes an empty list of each null one whose elements are structs, in its
            # way around https://github.com/apache/arrow/issues/38809.
            if (reader, name) not in [("polars", "labels"), ("pyiceberg", "lines")]:
                assert column == wanted, f"{reader}: {name} is {column}, not {wanted}"
        bad, tombstone = found.to_pylist()[4:]
        assert (bad["_kafka_value"], bad["_kafka_timestamp"].timestamp()) == (b"\0\0\0\0\1cut", 1), bad
        assert bad["_kafka_headers"] == [{"key": "a", "value": b"1"}, {"key": "a", "value": None}], bad
        assert bad["_kafka_error"].startswith("schema 1: ") and tombstone["_kafka_error"] is None, (bad, tombstone)
        (row,) = readers.arrow(reader, catalog, "kalda.protobuf").to_pylist()
        assert (row["big"], row["list"], json.loads(row["self"]), row["note"]) == (2**64 - 1, [-1, 2], {"note": "x"}, None), row
        (row,) = readers.arrow(reader, catalog, "kalda.json").to_pylist()
        assert (row["id"], json.loads(row["free"]), row["list"]) == (7, {"a": [1]}, [1.0, 2.5]), row
    # The bounds of a file must rule out no row that it has, and must rule out the other file.
    table, sql = readers.table(catalog, "kalda.avro"), readers.sql(catalog)
    for condition in ["count < 0", f"count > {2**32}", "state = 'PAID'", "day < '1000-01-01'", "text = ''", "added = 'new'"]:
        assert table.scan(condition).to_arrow().num_rows == 1, condition
        assert sql.sql(f"SELECT count(*) FROM lake.kalda.avro WHERE {condition}").fetchall() == [(1,)], condition
    assert [len(list(table.scan(it).plan_files())) for it in ("count < 0", "_kafka_offset >= 0")] == [1, 2]
    assert table.inspect.entries().num_rows == 2
    assert [table.current_snapshot().summary[f"total-{it}-deletes"] for it in ("equality", "position")] == ["0", "0"]


if sys.argv[1] == "write":
    write(sys.argv[2], sys.argv[3])
else:
    check(sys.argv[4])
