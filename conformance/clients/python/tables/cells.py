"""`cells.py CATALOG SQL` prints each row that DuckDB finds as an array of JSON."""
import json
import sys

import readers  # type: ignore[import-not-found]

catalog, query = sys.argv[1:]
for row in readers.sql(catalog).sql(query).fetchall():
    print(json.dumps(row))
