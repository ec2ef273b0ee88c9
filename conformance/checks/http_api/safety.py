"""Which ports open, and who may use them."""
import base64
import contextlib
import json
import re
import socket
import ssl
import subprocess
import urllib.parse

from fixtures.broker import free_ports
from fixtures.check import Failed, expect, expect_contains
from fixtures.issuer import AUDIENCE, Issuer

from .client import V3, Api, folder, nodes, same, until

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret"'
SPREAD = [{"value": number, "partition": number} for number in range(3)]


@contextlib.contextmanager
def output_of(rig, arguments, last):
    """What `kalda start` prints up to the line with `last`."""
    command = [rig.broker.binary, "start", "--override=metrics.listener=", *arguments]
    with subprocess.Popen(command, cwd=folder(rig), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            text = ""
            while last not in text and (line := process.stdout.readline()):
                text += line
            expect_contains(text, last)
            yield text
        finally:
            process.terminate()


def defaults(rig):
    listener, started = "--override=listeners=PLAINTEXT://127.0.0.1:0", "Kafka Server started"
    file = folder(rig) / "server.properties"
    file.touch()
    with output_of(rig, [listener], started) as first, output_of(rig, [listener], started) as second:
        for title, port in [("schema registry", 8081), ("HTTP API", 8082)]:
            taken = f"no port for the {title}: cannot listen on localhost:{port}"
            # Another program may have the port.
            expect(taken in first or (f"{title} is at http://127.0.0.1:{port}" in first and taken in second), first + second)
    with output_of(rig, [file, listener], started) as text:
        expect("HTTP API" not in text and "registry" not in text, text)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for value, why in [(f"127.0.0.1:{taken.getsockname()[1]}", "cannot listen"), ("https://127.0.0.1:0", "has no TLS")]:
            with output_of(rig, [file, listener, f"--override=http.listener={value}"], "kalda: http.listener") as text:
                expect_contains(text, why)
    console = f"127.0.0.1:{free_ports(1)[0]}"
    with output_of(rig, ["--temporary", "--nodes=1", f"--override=metrics.listener={console}"], "Ctrl-C") as text:
        expect_contains(text, f"The console is at http://{console}/")
    with output_of(rig, ["--temporary", "--nodes=2", "--json"], '"ready"') as text:
        ready = json.loads(text.splitlines()[-1])
        same(len({*ready["httpUrls"], *ready["schemaRegistryUrls"]}), 4)
        for api, path in [(Api(ready["schemaRegistryUrls"][1]), "/subjects"), (Api(ready["httpUrls"][1]), "/topics")]:
            same(json.load(api.open("GET", path)), [])
            api("GET", path, code=40301, host="other.example")
            api("GET", path, code=40301, origin="https://other.example")


def certificates(rig, *names):
    """A file with key and certificate for each name, and the settings of nodes that use the first one."""
    home = folder(rig)
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    rig.call([*new, "-subj", "/CN=authority", "-addext", "keyUsage=keyCertSign", "-keyout", "ca.key", "-out", "ca.pem"], cwd=home)
    for name in names:
        own = ["-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
        (home / name).write_text(rig.call([*new, *own, "-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", "-"], cwd=home).stdout)
    stores = [f"ssl.keystore.location={home / names[0]}", f"ssl.truststore.location={home / 'ca.pem'}"]
    return home, [*stores, "ssl.keystore.type=PEM", "ssl.truststore.type=PEM", AUTHORIZER, "super.users=User:admin;User:ANONYMOUS"]


def entry(user, operation, **more):
    return {"resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL", "principal": f"User:{user}", "host": "*", "operation": operation, "permission": "ALLOW", **more}


def rights(admin, alice):
    """Each of the three leaders must see the user and the user's address, not the node."""
    def statuses(api, method):
        paths = [f"/topics/t/partitions/{number}{'/records' if method == 'GET' else ''}" for number in range(3)]
        return {api.open(method, path, "1" if method == "POST" else None, content_type="text/plain").status for path in paths}

    until("all brokers", lambda: admin("GET", "/brokers") == {"brokers": [1, 2, 3]})
    admin.create("t", None, replicas_assignments={"0": [1, 2], "1": [2, 3], "2": [3, 1]})
    admin.write("t", SPREAD)
    same(alice("GET", "/topics"), [])
    alice("POST", f"{V3}/topics", {"topic_name": "own"}, 40301)
    admin("POST", f"{V3}/acls:batch", {"data": [entry("alice", "DESCRIBE"), entry("alice", "WRITE", resource_name="other")]}, 201)
    until("the right to describe", lambda: alice("GET", "/topics") == ["t"])
    alice.write("t", SPREAD, code=40301)
    same(statuses(alice, "POST") | statuses(alice, "GET"), {403})
    same(len(admin.values("/topics/t/records")), 3)
    granted = entry("alice", "ALL", host="127.0.0.2")
    admin("POST", f"{V3}/acls", granted, 201)
    there = Api(alice.url, alice.headers, alice.tls, source="127.0.0.2")
    until("the right of one host", lambda: statuses(there, "POST") | statuses(there, "GET") == {200})
    same(statuses(alice, "POST"), {403})
    same(len(admin("GET", f"{V3}/acls?principal=User:alice")["data"]), 3)
    admin("DELETE", f"{V3}/acls", code=400)
    same(len(admin("DELETE", f"{V3}/acls?{urllib.parse.urlencode(granted)}")["data"]), 1)
    until("the end of the right", lambda: statuses(there, "POST") == {403})
    alice("GET", admin.session("g") + "/subscription", code=40403)


def client_certificates(rig):
    home, settings = certificates(rig, "admin", "alice")
    settings += ["listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT", "ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/"]
    admin, alice, untrusted = (ssl.create_default_context(cafile=home / "ca.pem") for _ in range(3))
    admin.load_cert_chain(home / "admin")
    alice.load_cert_chain(home / "alice")
    with nodes(rig, *settings, "audit.log.file=audit", count=3, scheme="https") as [node, other, _]:
        rights(Api(node.url, tls=admin), Api(node.url, tls=alice))
        audit = (other.directory / "audit").read_text()
        expect(re.search("User:admin is Allowed .* User:LITERAL:User:alice", audit) and "User:alice is Denied" in audit, audit)
        same(Api(node.registry, tls=admin).open("GET", "/subjects").status, 200)
        for url in (node.url, node.registry):
            with contextlib.suppress(OSError):
                raise Failed(f"status {Api(url, tls=untrusted).open('GET', '/').status} without a certificate")


def logins(rig):
    home, settings = certificates(rig, "node")
    issuer, tls = Issuer(home, *free_ports(1)), ssl.create_default_context(cafile=home / "ca.pem")
    (home / "keys").write_text(json.dumps(issuer.keys))
    account = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", f"sasl.jaas.config={PLAIN};"]
    (home / "admin").write_text("\n".join(account + [it for it in settings if it.startswith("ssl.trust")]))
    settings += [
        "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        f'listener.name.plaintext.plain.sasl.jaas.config={PLAIN} user_admin="secret";',
        f"sasl.oauthbearer.jwks.endpoint.url=file://{home}/keys",
        f"org.apache.kafka.sasl.oauthbearer.allowed.urls=file://{home}/keys",
        f"sasl.oauthbearer.expected.issuer={issuer.url}",
        f"sasl.oauthbearer.expected.audience={AUDIENCE}",
    ]
    with nodes(rig, *settings, count=3, scheme="https") as [node, *_]:
        def basic(pair, url=node.url):
            return Api(url, {"Authorization": "Basic " + base64.b64encode(pair.encode()).decode()}, tls)

        def set_password(password):
            tool = [rig.broker.binary, "configs", "--bootstrap-server", node.bootstrap, "--command-config", home / "admin"]
            rig.call([*tool, "--alter", "--user", "alice", "--add-config", f"SCRAM-SHA-512=[password={password}]"])
            until("the password", lambda: basic(f"alice:{password}").open("GET", "/").status == 200)

        set_password("first:ä")
        rights(basic("admin:secret"), basic("alice:first:ä"))
        set_password("second")
        bearer = f"Bearer {issuer.token('alice')}"
        same(Api(node.url, tls=tls)("GET", "/topics", authorization=bearer), ["t"])
        for url, code in [(node.url, 40101), (node.registry, 401)]:
            for wrong in [Api(url, tls=tls), basic("alice:first:ä", url), basic("untrusted:", url), Api(url, {"Authorization": bearer[:-8]}, tls)]:
                wrong("GET", "/", code=code)
                same([it.split()[0] for it in wrong.last.headers.get_all("WWW-Authenticate")], ["Basic", "Bearer"])
        register = ("POST", "/subjects/t-value/versions", {"schema": '"int"'})
        same([basic(pair, node.registry).open(*register).status for pair in ("alice:second", "admin:secret")], [403, 200])


def quotas(rig):
    [metrics] = free_ports(1)
    users = [
        "listeners=PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{controller}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        f'listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_alice="x" user_bob="x";',
    ]
    with nodes(rig, *users, f"metrics.listener=127.0.0.1:{metrics}", "metrics.anonymous.enable=true") as [node]:
        rig.call([rig.broker.binary, "configs", "--bootstrap-server", node.bootstrap, "--alter", "--user", "alice", "--add-config", "producer_byte_rate=10000,consumer_byte_rate=10000"])
        alice, bob = (Api(node.url, {"Authorization": "Basic " + base64.b64encode(pair).decode()}) for pair in (b"alice:x", b"bob:x"))
        for api, is_throttled in [(bob, False), (alice, True)]:
            api.write("t", [{"value": "x" * 500_000}])
            page = Api(f"http://127.0.0.1:{metrics}").open("GET", "/metrics").read().decode()
            same(any(float(it) for it in re.findall(r"^kalda\w*throttle\w*_total.* (\S+)$", page, re.M)), is_throttled)
        # Each read has new connections, and must not get a new quota with them.
        bob.write("small", [{"value": 1}])
        alice.values("/topics/t/records?limit=1")
        connection = alice.connect()
        connection.timeout = 1
        connection.request("GET", "/topics/small/records", headers=alice.headers)
        same(bob.values("/topics/small/records"), [1])
        with contextlib.suppress(TimeoutError):
            raise Failed(f"above the quota: {connection.getresponse().read()}")
