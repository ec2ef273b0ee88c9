"""`logins.py CATALOG`: DuckDB and pyiceberg log in as alice with client credentials, but only with her password."""
import sys

import readers  # type: ignore[import-not-found]
import requests  # type: ignore[import-untyped]
from pyiceberg.catalog import load_catalog  # type: ignore[import-not-found]

catalog = sys.argv[1]
load_catalog("lake", uri=catalog, credential="alice:secret").load_table("kalda.orders")
readers.sql(catalog, login="CLIENT_ID 'alice', CLIENT_SECRET 'secret'").sql("SELECT count(*) FROM lake.kalda.orders").fetchall()
assert requests.post(f"{catalog}/v1/oauth/tokens", {"client_id": "alice", "client_secret": "wrong"}).status_code == 401
