"""Every kind of HTTP request passes Debian's tinyproxy, to a server whose certificate only the company trusts.

Kalda sends nothing for `localhost` to a proxy. So the programs get an /etc/hosts of their own, with other names for it.
"""
import base64
import contextlib
import dataclasses
import http.server
import json
import os
import pathlib
import socket
import ssl
import subprocess
import threading
import urllib.parse
from collections.abc import Iterator
from http.client import HTTPConnection

import pytest

from fixtures.broker import free_ports, started
from fixtures.cache import Cache
from fixtures.issuer import AUDIENCE, SECRET, Issuer
from fixtures.object_stores import Store, serving
from fixtures.processes import call, until

pytestmark = pytest.mark.full

HOST = "service.company.test"
# The address from which the proxy connects.
OF_PROXY = "127.0.0.2"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"


@dataclasses.dataclass(frozen=True)
class Seen:
    path: str
    sender: str
    headers: dict[str, str]


class Service(http.server.ThreadingHTTPServer):
    """Issues tokens, refuses everything else, and remembers all requests."""

    def __init__(self, directory: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.seen: list[Seen] = []
        self.issuer = Issuer(directory, self.server_port)
        self.url = self.issuer.url = f"https://{HOST}:{self.server_port}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(directory / "service.pem")
        self.socket = context.wrap_socket(self.socket, server_side=True)

    def first(self, path: str) -> Seen:
        until(f"a request for {path}", lambda: any(it.path.startswith(path) for it in self.seen))
        return next(it for it in self.seen if it.path.startswith(path))


class Handler(http.server.BaseHTTPRequestHandler):
    server: Service

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append(Seen(self.path, self.client_address[0], dict(self.headers)))
        url, issuer = self.server.url, self.server.issuer
        body: object
        status, body = 403, {"message": "Ask the platform team"}
        if self.path == "/token":
            status, body = issuer.respond(self.headers["Authorization"])
        elif self.path == "/keys":
            status, body = 200, issuer.keys
        elif self.path == "/.well-known/openid-configuration":
            status, body = 200, {"issuer": url, "authorization_endpoint": f"{url}/login", "token_endpoint": f"{url}/token"}
        self.send_response(status)
        self.send_header("Content-Length", str(len(json.dumps(body))))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_POST = do_PUT = do_GET


def with_hosts(directory: pathlib.Path, *command: str) -> list[str]:
    return ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', f"{directory}/hosts", *command]


@dataclasses.dataclass(frozen=True)
class Kalda:
    binary: str
    directory: pathlib.Path
    bootstrap: str

    def start(self, *settings: str) -> contextlib.AbstractContextManager[object]:
        own = [f"listeners=PLAINTEXT://{self.bootstrap}", f"log.dirs={self.directory}/data"]
        own += ["schema.registry.listener=127.0.0.1:0"]
        command = with_hosts(self.directory, self.binary, "start", *(f"--override={it}" for it in [*own, *settings]))
        node: contextlib.AbstractContextManager[object] = started(command, self.directory, self.bootstrap)
        return node

    def run(self, line: str, code: int = 0, stdin: str = "", env: dict[str, str] | None = None) -> str:
        command = with_hosts(self.directory, self.binary, *line.split(), "-b", self.bootstrap)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=os.environ | (env or {}), check=False)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr


@pytest.fixture
def kalda(binary: str, cache: Cache, directory: pathlib.Path) -> Iterator[Kalda]:
    """Its environment names a proxy that demands a login."""
    port, broker = free_ports(2)
    (directory / "hosts").write_text(f"127.0.0.1 localhost {HOST} {socket.gethostname()}\n")
    home = directory / "proxy"
    home.mkdir()
    lines = [f"Port {port}", "Listen 127.0.0.1", f"Bind {OF_PROXY}", "BasicAuth kalda pass-word", f'LogFile "{home}/log"', ""]
    (home / "conf").write_text("\n".join(lines))
    command = with_hosts(directory, cache.program("tinyproxy", "tinyproxy-bin"), "-d", "-c", f"{home}/conf")
    with serving(command, home, lambda: socket.create_connection(("127.0.0.1", port)).close()):
        url = f"http://kalda:pass%2Dword@127.0.0.1:{port}"
        os.environ.update(HTTPS_PROXY=url, HTTP_PROXY=url, NO_PROXY="", no_proxy="")
        yield Kalda(binary, directory, f"127.0.0.1:{broker}")


@pytest.fixture
def service(directory: pathlib.Path) -> Iterator[Service]:
    def certify(name: str, *options: str) -> None:
        file = directory / f"{name}.pem"
        call("openssl", "req", "-x509", "-nodes", "-days", "1", "-subj", f"/CN={name}", "-keyout", file, "-out", file, *options)

    certify("company")
    certify("stranger")
    extensions = ["-addext", f"subjectAltName=DNS:{HOST}", "-addext", "basicConstraints=CA:FALSE"]
    certify("service", "-CA", f"{directory}/company.pem", *extensions)
    os.environ["SSL_CERT_FILE"] = f"{directory}/company.pem"
    os.environ.pop("AWS_CA_BUNDLE", None)
    with Service(directory) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_a_node_reaches_its_services(kalda: Kalda, service: Service, directory: pathlib.Path) -> None:
    (users, expiring, console), url = free_ports(3), service.url
    (directory / "account").write_text("of-the-pod\n")
    (directory / "app").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
        "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n"
        f'sasl.jaas.config={MODULE} oauth.client.id="app" oauth.client.secret="{SECRET}" oauth.token.endpoint.uri="{url}/token";'
    )
    with kalda.start(
        f"listeners=PLAINTEXT://{kalda.bootstrap},SASL_PLAINTEXT://127.0.0.1:{users},SSL://127.0.0.1:{expiring}",
        # The end of this certificate is the alert.
        "ssl.keystore.type=PEM",
        f"ssl.keystore.location={directory}/service.pem",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        f'listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={MODULE} oauth.jwks.endpoint.uri="{url}/keys" '
        f'oauth.valid.issuer.uri="{url}" oauth.check.access.token.type="false" '
        f'oauth.server.bearer.token.location="{directory}/account";',
        "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="
        "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        f"metrics.listener=127.0.0.1:{console}",
        f"console.oidc.client.id={AUDIENCE}",
        f"alerts.webhook.url={url.replace('//', '//u:p%2Fw@')}/alerts",
        f"iceberg.store.url=file://{directory}/lake",
        f"iceberg.catalog.uri={url}/catalog",
        f"traces.endpoint={url}/v1/traces",
        "traces.sample.ratio=1",
    ):
        dataclasses.replace(kalda, bootstrap=f"127.0.0.1:{users}").run(f"topic create t -c iceberg.mode=text -F {directory}/app")
        kalda.run("produce t", stdin="a\n")
        with contextlib.closing(HTTPConnection("127.0.0.1", console)) as browser:
            browser.request("GET", "/login/start")
            assert browser.getresponse().headers["Location"].startswith(f"{url}/login?")
        assert service.first("/keys").headers["authorization"] == "Bearer of-the-pod"
        assert service.first("/alerts").headers["authorization"] == "Basic " + base64.b64encode(b"u:p/w").decode()
        service.first("/v1/traces")
        service.first("/catalog")
    for it in service.seen:
        assert it.sender == OF_PROXY and it.headers["user-agent"].startswith("kalda/") and "proxy-authorization" not in it.headers


@pytest.mark.parametrize("line", ["schema copy {}", "backup --to s3://b/p?anonymous=true&endpoint={}"], ids=["registry", "store"])
def test_commands_follow_the_variables(line: str, kalda: Kalda, service: Service, directory: pathlib.Path) -> None:
    through = "through the proxy 127.0.0.1"
    with kalda.start():
        for variables, senders, texts in [
            ({}, {OF_PROXY}, ["Ask the platform team"]),
            ({"NO_PROXY": ".company.test"}, {"127.0.0.1"}, ["Ask the platform team"]),
            ({"HTTPS_PROXY": os.environ["HTTPS_PROXY"].split("@")[1]}, set(), [through, "407"]),
            ({"SSL_CERT_FILE": f"{directory}/stranger.pem"}, set(), [through, "UnknownIssuer"]),
        ]:
            if not senders and line.startswith("backup"):
                continue  # It waits minutes for a store that it cannot reach.
            service.seen.clear()
            printed = kalda.run(line.format(service.url), code=1, env=variables)
            assert {it.sender for it in service.seen} == senders, printed
            assert all(it in printed for it in texts) and "word" not in printed, printed


def test_a_backup_comes_back_through_the_proxy(store: Store, kalda: Kalda, directory: pathlib.Path) -> None:
    os.environ.update({f"AWS_{name.upper()}": store.options[name] for name in ["access_key_id", "secret_access_key"]})
    endpoint = f"http://{HOST}:{urllib.parse.urlsplit(store.options['endpoint']).port}"
    url, records = f"{store.url}?endpoint={endpoint}", base64.encodebytes(os.urandom(500_000)).decode()
    with kalda.start():
        kalda.run("topic create t")
        kalda.run("produce t", stdin=records)
        kalda.run(f"backup --to {url}")
        kalda.run("topic delete t")
        kalda.run(f"restore --from {url} --topic t")
        assert kalda.run("consume t -e").startswith(records)
    assert f"PUT {endpoint}/" in (directory / "proxy/log").read_text()
