"""The schema registry: foreign serializers, the console's page, and a secured cluster that loses its leaders."""
import base64
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import pathlib
import queue
import re
import threading

from fixtures import cluster
from fixtures.broker import READY_SECONDS_MAX, free_ports
from fixtures.cache import ROOM
from fixtures.check import Check, Full, expect, expect_contains
from fixtures.processes import until

from . import web_console

CONFLUENT_GO = "2.16.1"
NODE_CLIENTS = ["@confluentinc/schemaregistry@1.10.1", "@kafkajs/confluent-schema-registry@4.1.0"]
SCHEMAS = ROOM / "data/schemas"
WRITERS = 10
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="{}" password="secret"'


def checks(confluent, kafkajs):
    def python(rig):
        interpreter = rig.cache.python([f"confluent-kafka[avro,json,protobuf]=={confluent}"])
        with node(rig, "python") as (url, bootstrap, _):
            rig.call([interpreter, ROOM / "clients/python/schema_registry.py", url, bootstrap, SCHEMAS, rig.broker.binary])

    def javascript(rig):
        modules = rig.cache.node(NODE_CLIENTS) / "node_modules"
        with node(rig, "node") as (url, _, _):
            rig.call(["node", ROOM / "clients/node/schema_registry.js", url, SCHEMAS], env={"NODE_PATH": str(modules)})

    def go(rig):
        program = rig.cache.go("schemas", None, CONFLUENT_GO)
        with node(rig, "go") as (url, _, _):
            rig.call([program, url])

    works = {
        f"serializers of confluent-kafka {confluent}, and a topic that checks their ids": python,
        " and ".join(NODE_CLIENTS): Full(javascript),
        f"serializers of confluent-kafka-go {CONFLUENT_GO}, and sr of franz-go": Full(go),
        "versions and a change in Chromium": Full(lambda rig: page(rig, kafkajs)),
        "logins, ACLs and ten writers on three nodes whose leaders are killed": failover,
    }
    return [Check("schema registry", what, work, needs_binary=True, alone=work is failover) for what, work in works.items()]


def request(url, line, body=None, user=None):
    """`line` is the method and the path. Returns the status and the JSON."""
    headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
    if user:
        headers["Authorization"] = "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()
    with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=30)) as connection:
        connection.request(*line.split(" "), None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, json.load(response)


@contextlib.contextmanager
def node(rig, name):
    port, registry, console = free_ports(3)
    bootstrap = f"127.0.0.1:{port}"
    settings = [f"listeners=PLAINTEXT://{bootstrap}", f"schema.registry.listener=127.0.0.1:{registry}", "http.listener="]
    settings.append("console.write.enable=true")
    with web_console.node(rig, f"schemas-{name}", bootstrap, console, settings):
        yield f"http://127.0.0.1:{registry}", bootstrap, f"http://localhost:{console}"


def page(rig, kafkajs):
    with node(rig, "page") as (url, bootstrap, console):
        file = SCHEMAS / "order.avsc"
        rig.call([rig.broker.binary, "produce", "-b", bootstrap, "-t", "orders", "--schema-file", file], stdin='{"id": 1, "counts": {}}')
        request(url, "POST /subjects/orders-value/versions", {"schema": json.dumps({**json.loads(file.read_text()), "doc": "<b>bold</b>"})})
        web_console.browse(rig, web_console.node_packages(kafkajs), "console_schemas.js", console)


def failover(rig):
    directory = pathlib.Path(rig.directory) / "schemas-failover"
    directory.mkdir()
    settings = [
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        f'listener.name.users.plain.sasl.jaas.config={LOGIN.format("alice")} user_alice="secret" user_bob="secret";',
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "http.listener=",
        "metrics.listener=",
    ]
    nodes, ports = cluster.create(rig.broker.binary, directory, 3, settings), free_ports(6)
    for each, registry, users in zip(nodes, ports, ports[3:]):
        each.command = [f"{part},USERS://127.0.0.1:{users}" if part.startswith("listeners=") else part for part in each.command]
        each.command += ["--override", f"schema.registry.listener=127.0.0.1:{registry}"]
    urls = [f"http://127.0.0.1:{port}" for port in ports[:3]]

    def kalda(line, bootstrap=nodes[0].bootstrap, *more, **options):
        return rig.call([rig.broker.binary, *line.split(), *more, "--bootstrap-server", bootstrap], **options)

    with cluster.running(nodes):
        kalda("acls --add --allow-principal User:alice --operation Write --topic shop. --resource-pattern-type prefixed")
        kalda("topics --create --topic shop.checked --partitions 3 --config confluent.value.schema.validation=true")
        until("each node has the ACL", lambda: all(request(it, "POST /subjects/shop.first-value/versions", {"schema": '"long"'}, "alice")[0] == 200 for it in urls))
        with writing(urls) as (acknowledged, await_progress):
            for _ in range(3):
                await_progress()
                leader = nodes[int(re.search(r"Leader: (\d)", kalda("topics --describe --topic _schemas").stdout)[1]) - 1]
                leader.process.kill()
                leader.process.wait()
                await_progress()
                leader.start()
                leader.await_ready()
                cluster.await_whole(rig.broker.binary, nodes)
        for url in urls:
            status, listed = request(url, "GET /schemas", user="alice")
            expect(status == 200, f"{url}: {listed}")
            stored = {(it["subject"], it["id"], it["schema"]) for it in listed}
            expect(acknowledged <= stored, f"{url} lacks {acknowledged - stored}")
            expect(len({it[1] for it in stored}) == len({it[2] for it in stored}) == len({it[1:] for it in stored}), f"ids are not unique: {stored}")
            statuses = [request(url, "GET /schemas/ids/1", user=user)[0] for user in (None, "bob", "alice")]
            statuses.append(request(url, "POST /subjects/other-value/versions", {"schema": '"int"'}, "alice")[0])
            expect(statuses == [401, 403, 200, 403], f"{url} responds with {statuses}")
        for user, partition in [("alice", 0), ("alice", 1), ("alice", 2), ("bob", 0)]:
            line = f"produce -t shop.checked -p {partition} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X"
            more = [f"sasl.jaas.config={LOGIN.format(user)};", "--schema-file", SCHEMAS / "order.proto"]
            sent = kalda(line, f"127.0.0.1:{ports[3]}", *more, stdin='{"id": 1}', check=user == "alice")
        expect_contains(sent.stderr, "User is denied")


@contextlib.contextmanager
def writing(urls):
    """Writers register schemas at all nodes, two of them the same ones, and read each at the next node."""
    acknowledged, progress, ended = set(), queue.SimpleQueue(), threading.Event()

    def write(writer):
        for turn in itertools.takewhile(lambda _: not ended.is_set(), itertools.count()):
            subject, schema = f"shop.{writer}.{turn}-value", f'{{"type":"fixed","name":"F{writer // 2}","size":{turn}}}'
            with contextlib.suppress(OSError, http.client.HTTPException):
                status, body = request(urls[(writer + turn) % 3], f"POST /subjects/{subject}/versions", {"schema": schema}, "alice")
                expect(status in (200, 500, 503), f"{status} {body}")
                if status == 200:
                    acknowledged.add((subject, body["id"], schema))
                    progress.put(None)
                    status, body = request(urls[(writer + turn + 1) % 3], f"GET /schemas/ids/{body['id']}", user="alice")
                    expect(status >= 500 or body.get("schema") == schema, f"{schema} is read as {body}")

    def await_progress():
        for _ in range(progress.qsize() + 5 * WRITERS):
            progress.get(timeout=READY_SECONDS_MAX)

    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        writers = pool.map(write, range(WRITERS))
        try:
            yield acknowledged, await_progress
        finally:
            ended.set()
            list(writers)
