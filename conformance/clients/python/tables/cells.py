"""`cells.py READER CATALOG TABLE` prints the rows as JSON, in the order of their offsets. Each cell is its type and its value."""
import json
import sys

import readers  # type: ignore[import-not-found]

found = readers.arrow(*sys.argv[1:]).sort_by("_kafka_offset")
print(json.dumps([{it.name: f"{it.type} {row[it.name]!r}" for it in found.schema} for row in found.to_pylist()]))
