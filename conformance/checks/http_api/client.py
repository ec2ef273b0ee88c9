"""Nodes with HTTP ports, and a client that compares each response with the node's /openapi.json."""
import contextlib
import http.client
import json
import pathlib
import re
import tempfile
import time
import urllib.parse

from fixtures import cluster
from fixtures.broker import free_ports
from fixtures.check import Failed, expect

V3 = "/v3/clusters/any"
TYPES = {"string": str, "integer": int, "boolean": bool, "array": list, "object": dict}


def kind(format):
    return f"application/vnd.kafka.{format}.v2+json"


def same(found, wanted):
    expect(found == wanted, f"expected {str(wanted)[:1000]}\nbut got  {str(found)[:1000]}")


def until(what, attempt):
    """The first result of `attempt` that is true."""
    deadline = time.monotonic() + 60
    while not (result := attempt()):
        expect(time.monotonic() < deadline, f"waited in vain for {what}")
        time.sleep(0.05)
    return result


class Api:
    description = None
    # The operations of the description that have succeeded.
    used = set()

    def __init__(self, url, headers=None, tls=None, source=None):
        self.url, self.headers, self.tls, self.source = url, headers or {}, tls, source and (source, 0)

    def connect(self):
        address = urllib.parse.urlsplit(self.url).netloc
        if self.tls:
            return http.client.HTTPSConnection(address, timeout=60, source_address=self.source, context=self.tls)
        return http.client.HTTPConnection(address, timeout=60, source_address=self.source)

    def open(self, method, path, body=None, **headers):
        """The response, of which nothing is read yet."""
        headers = {"Content-Type": "application/json", **self.headers, **{name.title().replace("_", "-"): it for name, it in headers.items()}}
        connection = self.connect()
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
        return connection.getresponse()

    def __call__(self, method, path, body=None, code=200, **headers):
        """The JSON of the response. `code` is its status, or its error_code."""
        path = path.removeprefix(self.url)
        with self.open(method, path, body, **headers) as self.last:
            status, text = self.last.status, self.last.read()
        value = json.loads(text) if text else None
        fits = status == int(str(code)[:3]) and (status < 400 or value["error_code"] == code)
        expect(fits, f"{method} {path}: expected {code}, but got {status} {text[:500]}")
        if status < 400:
            self.compare(method.lower(), path.split("?")[0].removeprefix("/kafka"), status, value)
        return value

    def compare(self, method, path, status, value):
        Api.description = Api.description or json.load(self.open("GET", "/openapi.json"))
        paths = Api.description["paths"]
        pattern = next(it for it in paths if method in paths[it] and re.fullmatch(re.sub("{.*?}", "[^/]+", it), path))
        Api.used.add((method, pattern))
        contents = list(resolved(paths[pattern][method]["responses"][str(status)]).get("content", {}).values())
        expect(matches(contents[0]["schema"], value) if contents else value is None, f"{method} {path} differs from openapi.json: {value}")

    def create(self, topic, partitions=1, **more):
        return self("POST", f"{V3}/topics", {"topic_name": topic, "partitions_count": partitions, **more}, 201)

    def write(self, topic, records, format="json", code=200, **more):
        return self("POST", f"/topics/{topic}", {"records": records, **more}, code, content_type=kind(format))

    def values(self, path):
        return [record["value"] for record in self("GET", path)]

    def session(self, group, topic=None, **settings):
        base = self("POST", f"/consumers/{group}", {"format": "json", "auto.offset.reset": "earliest", **settings})["base_uri"]
        if topic:
            self("POST", f"{base}/subscription", {"topics": [topic]}, 204)
        return base

    def poll(self, base, count, query=""):
        values = []
        until(f"{count} records", lambda: values.extend(self.values(f"{base}/records{query}")) or len(values) >= count)
        return values


def resolved(item):
    if "$ref" not in item:
        return item
    _, _, group, name = item["$ref"].split("/")
    return Api.description["components"][group][name]


def matches(schema, value):
    """Stricter than OpenAPI: a field that is not described does not match."""
    schema = resolved(schema)
    if "oneOf" in schema:
        return any(matches(one, value) for one in schema["oneOf"])
    if value is None or "type" not in schema:
        return schema.get("nullable", False)
    if not isinstance(value, TYPES[schema["type"]]) or value not in schema.get("enum", [value]):
        return False
    if "properties" in schema:
        fields = schema["properties"]
        return set(schema.get("required", [])) <= set(value) <= set(fields) and all(matches(fields[name], value[name]) for name in value)
    return "items" not in schema or all(matches(schema["items"], item) for item in value)


def folder(rig):
    return pathlib.Path(tempfile.mkdtemp(dir=rig.directory))


@contextlib.contextmanager
def nodes(rig, *settings, count=1, scheme="http"):
    """Running nodes with `url` and `registry`. Settings can have {port} and {controller}."""
    created = cluster.create(rig.broker.binary, folder(rig), count, ["metrics.listener=", "offsets.topic.num.partitions=3", *settings])
    with contextlib.ExitStack() as stack:
        for node in created:
            api, registry = free_ports(2)
            node.url, node.registry = f"{scheme}://127.0.0.1:{api}", f"{scheme}://127.0.0.1:{registry}"
            node.command += [f"--override=http.listener=127.0.0.1:{api}", f"--override=schema.registry.listener=127.0.0.1:{registry}"]
            node.start()
            stack.callback(node.stop)
        for node in created:
            await_started(node)
        try:
            yield created
        except Failed as failed:
            raise Failed(f"{created[0].output().read_text()[-600:]}\n{failed}") from None
    for node in created:
        expect(node.process.returncode == 0 and "panicked" not in node.output().read_text(), node.output().read_text())


def await_started(node):
    until("the start", lambda: node.complain_if_ended() or "Kafka Server started" in node.output().read_text())
