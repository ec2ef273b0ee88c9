"""Tables beside imitations of other catalogs, and the tokens of the own one."""
import base64
import contextlib
import dataclasses
import http.server
import json
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

from fixtures import cluster
from fixtures.broker import free_ports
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
            if isinstance(value, dict) and "__type" in value:
                self.send_header("x-amzn-ErrorType", value["__type"])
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
    program = [scene.cache.python(["botocore==1.45.14"]), ROOM / "clients/python/tables/signature.py"]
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


def own_tokens(scene: Scene) -> None:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    lake = Lake(
        scene,
        2,
        "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},USERS://127.0.0.1:0",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        f"listener.name.users.plain.sasl.jaas.config={module} user_alice=secret;",
    )
    other = f"http://127.0.0.1:{free_ports(1)[0]}"
    lake.nodes[1].command += ["--override", f"http.listener={other}"]
    tokens, config = f"{lake.catalog}/v1/oauth/tokens", f"{other}/iceberg/v1/config"

    def ask(url: str, login: str, form: bytes | None = None) -> Any:
        """Returns None if the login is refused."""
        try:
            with urllib.request.urlopen(urllib.request.Request(url, form, {"authorization": login})) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            expect(error.code == 401, f"{url}: {error}")
            return None

    def basic(pair: str) -> str:
        return f"Basic {base64.b64encode(pair.encode()).decode()}"

    def set_password(password: str) -> None:
        scene.kalda("configs", lake.nodes, "--alter", "--user", "bob", "--add-config", f"SCRAM-SHA-256=[password={password}]")
        until("new password", lambda: ask(config, basic(f"bob:{password}")) and ask(tokens, basic(f"bob:{password}"), b""))

    with cluster.running(lake.nodes):
        set_password("secret")
        for user in ("alice", "bob"):
            token = ask(tokens, "", f"client_id={user}&client_secret=secret".encode())["access_token"]
            expect(basic(f"{user}:secret").split()[1] not in token, "the token has the password")
            expect(ask(config, f"Bearer {token}"), "another node refuses the token")
            expect(ask(tokens, f"Bearer {token}", b"")["expires_in"], "the token cannot be renewed")
            expect(ask(f"{other}/v3/clusters", f"Bearer {token}") is None, "the token opens more than the catalog")
        set_password("changed")
        expect(ask(config, f"Bearer {token}") is None, "the token outlasts the password")


CHECKS = {
    "catalogs: a token has no password, works on each node, and ends with the password": Full(own_tokens),
    "catalogs: requests to Glue have the signatures of AWS's signer": Full(glue),
    "catalogs: hidden snapshots keep their files, and tokens are renewed in time": Full(hidden_history),
}
