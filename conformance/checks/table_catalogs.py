"""Tables beside imitations of other catalogs."""
import contextlib
import dataclasses
import http.server
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

from fixtures import cluster
from fixtures.cache import ROOM
from fixtures.check import Full, expect, expect_contains

from .backups import Scene, call, until
from .keys import SECRET, erase
from .tables import Lake


@dataclasses.dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: str


@contextlib.contextmanager
def imitation(respond: Callable[[Request], tuple[int, Any]]) -> Iterator[str]:
    """Yields the URL of a server that responds with a status and JSON."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            status, value = respond(Request(self.command, self.path, dict(self.headers), body))
            self.send_response(status)
            self.send_header("etag", "1")
            self.end_headers()
            self.wfile.write(json.dumps(value).encode())

        do_POST = do_PUT = do_GET

        def log_message(self, format: str, *arguments: object) -> None:
            """Prints nothing."""

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def glue(scene: Scene) -> None:
    signed: list[Request] = []

    def respond(request: Request) -> tuple[int, Any]:
        if not request.path.startswith("/iceberg/"):
            return 200, {}
        signed.append(request)
        return (200, {"overrides": {"prefix": "catalogs/123:a%2Fb"}}) if "/config" in request.path else (404, {})

    with imitation(respond) as url:
        options = scene.directory / "store.properties"
        options.write_text(f"endpoint={url}\naccess_key_id=made-up\nsecret_access_key=made/up+secret\nsession_token=session\n")
        catalog = [f"iceberg.catalog.{it}" for it in (f"uri={url}/iceberg", "warehouse=123:a/b", "glue.region=eu-west-1")]
        lake = Lake(scene, 1, "iceberg.store.url=s3://lake", f"iceberg.store.config.file={options}", *catalog)
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=text")
            until("request for a new table", lambda: any(it.path.endswith("/tables") for it in signed))
    program = [scene.cache.python(["botocore==1.44.5"]), ROOM / "clients/python/tables/signature.py"]
    call(program, json.dumps([dataclasses.asdict(it) for it in signed]))


def hidden_history(scene: Scene) -> None:
    """Like Nessie, the catalog shows one snapshot. Like Polaris, it needs a realm."""
    table: dict[str, Any] = {}
    tokens: list[str] = []

    def respond(request: Request) -> tuple[int, Any]:
        if request.headers.get("polaris-realm") != "own":
            return 400, {}
        if request.path.endswith("/tokens"):
            tokens.append(f"t{len(tokens)}")
            return 200, {"access_token": tokens[-1], "expires_in": 1}
        if "/tables" not in request.path:
            return 200, {}
        body = json.loads(request.body or "{}")
        if "location" in body:
            table.update({"format-version": 2, "table-uuid": "u", "partition-specs": [{"spec-id": 0, "fields": []}]})
            table.update(location=body["location"] + "_u", schemas=[body["schema"]], properties=body["properties"])
        for update in body.get("updates", []):
            table["properties"].update(update.get("updates", {}))
            if snapshot := update.get("snapshot"):
                table.update({"snapshots": [snapshot], "current-snapshot-id": snapshot["snapshot-id"]})
        return (200, {"metadata-location": "none", "metadata": table}) if table else (404, {})

    with imitation(respond) as url:
        lake = Lake(scene, 1, *(f"iceberg.catalog.{it}" for it in (f"uri={url}", "credential=a:b", "headers=Polaris-Realm:own")))
        with cluster.running(lake.nodes):
            lake.configure("create", "orders", "iceberg.mode=bytes", "iceberg.commit.ms=100")
            lake.write(2)
            lake.await_rows("orders", 2)
            files = set(lake.directory.rglob("u-*"))
            report = erase(scene, lake.nodes, "orders", "--key", SECRET, check=False)
            expect_contains(report.stdout + report.stderr, "which its catalog keeps")
            expect(files and all(it.exists() for it in files), "files of hidden snapshots were deleted")
            until("new token without a refusal", lambda: len(tokens) > 2)


CHECKS = {
    "catalogs: requests to Glue have the signatures of AWS's signer": Full(glue),
    "catalogs: hidden snapshots keep their files, and tokens are renewed in time": Full(hidden_history),
}
