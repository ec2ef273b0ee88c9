"""Records without a session: lines, pages and server-sent events."""
import concurrent.futures
import http.client
import json
import pathlib
import re

from fixtures.broker import free_ports
from fixtures.check import expect

from .. import web_console
from .client import V3, Api, await_started, folder, nodes, same, until

# Far less than what is sent, and more than all buffers together.
GROWTH_MIB_MAX = 64


def pages(rig):
    with nodes(rig, "http.max.readers=2") as [node]:
        api, path, file = Api(node.url), "/topics/t/records", folder(rig) / "lines"
        file.write_bytes(b'\xef\xbb\xbfplain\r\n\r\n{"n": 1}\r\n\xff\x00')
        curl = [rig.cache.program("curl"), "--silent", "--fail-with-body", "--noproxy", "*"]
        same(json.loads(rig.call([*curl, "--data-binary", f"@{file}", f"{node.url}/topics/file"]).stdout)["records"], 3)
        read = json.loads(rig.call([*curl, f"{node.url}/topics/file/records"]).stdout)
        same([(it["value"], it["value_format"]) for it in read], [("plain", "text"), ({"n": 1}, "json"), ("/wA=", "binary")])
        failed = api("POST", "/topics/file", "1\n\n{\n2", 400, content_type="application/x-ndjson")
        same((failed["line"], failed["records"]), (3, 1))
        api.create("t", 3)
        api("POST", f"{path}?key.separator=:", "".join(f"k{number}:{number}\n" for number in range(250)))
        values = api.values(path)
        while api.last.headers["Kalda-End"] != "complete":
            values += api.values(f"{path}?limit=7&position={api.last.headers['Kalda-Position']}")
        same(sorted(values), list(range(250)))
        end = api.last.headers["Kalda-Position"]
        same(len(api.open("GET", path, accept="application/x-ndjson").readlines()), 250)
        for query, wanted in [("key=k24", [24]), ("q=key:k24+9", [249]), ("q=nothing", []), ("timestamp=2999-01-01T00:00:00Z", []), ("offset=latest&timeout=10", [])]:
            same(api.values(f"{path}?{query}"), wanted)
        same(len(api.values("/topics/t/partitions/1/records?offset=-2")), 2)
        with api.open("GET", f"{path}?follow=true") as live, concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(Api(node.url).values, f"{path}?position={end}&timeout=30000")
            api.write("t", [{"value": "new"}])
            same((waiting.result(), json.loads(live.readline())["value"]), (["new"], "new"))
            with api.open("GET", f"{path}?follow=true"):
                api("GET", path, code=42901)
            until("the place of a reader that left", lambda: api.open("GET", path).status == 200)
            api("PATCH", f"{V3}/topics/t", {"partitions_count": 4})
            api.write("t/partitions/3", [{"value": "added"}])
            same(json.loads(live.readline())["value"], "added")


def browser(rig):
    allowed, other = free_ports(2)
    modules = rig.cache.node([f"playwright-core@{web_console.PLAYWRIGHT}"]) / "node_modules"
    with nodes(rig, f"http.allowed.origins=http://127.0.0.1:{allowed}") as [node], concurrent.futures.ThreadPoolExecutor() as pool:
        api = Api(node.url)
        api.create("live", 2)
        api.write("live", [{"value": "old"}])
        command = ["node", web_console.ROOM / "clients/node/event_source.js", node.url, allowed, other, rig.cache.program("chromium")]
        page = pool.submit(rig.call, command, env={"NODE_PATH": str(modules)})
        until("the first records", lambda: page.done() or "restart" in api("GET", "/topics"))
        # The records of the break are written while the node has no HTTP port.
        node.stop()
        node.command.append("--override=http.listener=")
        node.start()
        await_started(node)
        rig.call([rig.broker.binary, "console-producer", "--bootstrap-server", node.bootstrap, "--topic", "live"], stdin="3\n4\n")
        node.stop()
        node.command.pop()
        node.start()
        await_started(node)
        same(json.loads(page.result().stdout), [1, 2, 3, 4, 5])


def flat_memory(rig, megabytes):
    with nodes(rig) as [node], concurrent.futures.ThreadPoolExecutor() as pool:
        api, count = Api(node.url), megabytes * 100
        api.write("warm", [{"value": 1}])
        before = peak_mib(node)
        line = b"x" * 9_999 + b"\n"
        same(api("POST", "/topics/lines", (line * 10 for _ in range(count // 10)), content_type="text/plain")["records"], count)
        record = json.dumps({"value": {"type": "STRING", "data": "x" * 10_000}}).encode()
        connection = api.connect()
        connection.connect()
        sending = pool.submit(connection.request, "POST", f"{V3}/topics/objects/records", (record * 10 for _ in range(count // 10)))
        reports = http.client.HTTPResponse(connection.sock)
        reports.begin()
        same([json.loads(report)["offset"] for report in reports], list(range(count)))
        sending.result()
        same(sum(1 for _ in api.open("GET", "/topics/lines/records?format=text", accept="application/x-ndjson")), count)
        growth = peak_mib(node) - before
        print(f"    {megabytes} MB as lines, as a stream of v3, and back: the peak of memory grew by {growth} MiB")
        expect(growth < GROWTH_MIB_MAX, "memory grows with the size of a request")


def peak_mib(node):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.process.pid}/status").read_text())[1]) // 1024
