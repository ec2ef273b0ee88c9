"""Versions 2 and 3, as clients of Confluent's REST proxy and of Strimzi's bridge use them."""
import json

from fixtures.check import expect, expect_contains

from .client import V3, Api, kind, nodes, same, until

AVRO = json.dumps({"type": "record", "name": "User", "fields": [{"name": "name", "type": ["null", "string"]}]})
SCHEMAS = [
    ("avro", AVRO, {"name": {"string": "Ada"}}),
    ("jsonschema", json.dumps({"type": "object", "properties": {"name": {"type": "string"}}}), {"name": "Ada"}),
    ("protobuf", 'syntax = "proto3"; message User { string name = 1; }', {"name": "Ada"}),
]


def formats(rig):
    with nodes(rig) as [node]:
        api = Api(node.url)
        plain = [("binary", None, "AP8="), ("json", None, {"a": [10**30, "ä"]}), ("text", None, 'a "b"\n')]
        for format, schema, value in plain + SCHEMAS:
            written = api.write(format, [{"value": value}, {"value": None}], format, value_schema=schema)
            same([it["offset"] for it in written["offsets"]], [0, 1])
            api.write(format, [{"value": value}], format, value_schema_id=written["value_schema_id"])
            same(api.poll(api.session(format, format, format=format), 3), [value, None, value])
            same(api.values(f"/topics/{format}/records?format={format}"), [value, None, value])
        for format, schema, value in SCHEMAS:
            api.write(format, [{"value": {"name": [7]}}], format, 42203, value_schema=schema)
            api.write(format, [{"value": value}], format, 42205, value_schema="{")
            api.write(format, [{"value": value}], format, 42202)
            report = api("POST", f"{V3}/topics/{format}/records", {"value": {"data": value}})["value"]
            same((report["type"], report["subject"], report["schema_version"]), (format.upper(), f"{format}-value", 1))
            api("POST", f"/topics/{format}/records?schema=latest", '{"name": "Bob"}')
            same(api.values(f"/topics/{format}/records?q=$.name=Bob"), [{"name": "Bob"}])
        named = {"type": "AVRO", "schema": AVRO, "subject_name_strategy": "TOPIC_RECORD_NAME", "data": {"name": None}}
        api("POST", f"{V3}/topics/avro/records", {"value": named})
        same(sorted(json.load(Api(node.registry).open("GET", "/subjects"))), ["avro-User", "avro-value", "jsonschema-value", "protobuf-value"])
        kcat = [rig.cache.program("kcat"), "-b", node.bootstrap, "-C", "-c", 1, "-q", "-t"]
        same(rig.call([*kcat, "avro"]).stdout, "\0\0\0\0\1\2\6Ada\n")
        api.write("whole", [{"key": {"a": 1}, "value": 2, "timestamp": 1234, "headers": [{"key": "h", "value": "eA=="}]}])
        same(rig.call([*kcat, "whole", "-f", "%k %s %T %h"]).stdout, '{"a":1} 2 1234 h=x')


def errors(rig):
    with nodes(rig, "auto.create.topics.enable=false", "http.request.max.bytes=3000000") as [node]:
        api = Api(node.url)
        api.create("t", configs=[{"name": "max.message.bytes", "value": 2000}])
        api.write("missing", [{"value": 1}], code=40401)
        api.write("t", [{"value": 1, "partition": 1}], code=40402)
        api.write("t", [{"value": 1}, {"valeu": 1}], code=422)
        api.write("t", [{"value": "eA=="}, {"value": "%"}], "binary", 422)
        api.write("t", [{"value": 1}], "xml", 415)
        expect_contains(api.write("t", [{"value": "x" * 9_000_000}], code=413)["message"], "http.request.max.bytes")
        api("POST", "/topics/t/records", b"x" * 9_000_000, 413)
        api("POST", "/topics/t", '{"records": [{"value": ' + "[" * 1_000_000, 400)
        api("POST", "/topics/t", {"records": [{"value": 1}]}, 415, content_type="application/x-www-form-urlencoded")
        api("POST", f"{V3}/topics/t/records", "", 422)
        api("PUT", "/topics", code=405)
        api("GET", f"{V3}/topics/missing", code=40403)
        api("GET", f"{V3}/consumer-groups/missing", code=40405)
        api("GET", "/topics/t/records?ofset=1", code=400)
        same(api.values("/topics/t/records"), [])
        sizes = [900, 900, 900, 5000, 900, 2_000_000, 900]
        written = api.write("t", [{"value": "x" * size} for size in sizes], "text")["offsets"]
        same([it["offset"] for it in written], [0, 1, 2, None, 3, None, 4])
        api.create("keyed", configs=[{"name": "cleanup.policy", "value": "compact"}])
        written = api.write("keyed", [{"key": 1}, {"value": 1}, {"key": 1, "timestamp": 10**15}, {"key": 1}])["offsets"]
        same([it["offset"] for it in written], [0, None, None, 1])
        good, bad = ({"value": {"type": type, "data": "%"}} for type in ("STRING", "BINARY"))
        reports = api.open("POST", f"{V3}/topics/t/records", "".join(map(json.dumps, [good, bad, good])) + "{")
        same([json.loads(line)["error_code"] for line in reports], [200, 422, 200, 400])
        batch = api("POST", f"{V3}/topics/t/records:batch", {"entries": [{"id": "a", **bad}, {"id": "b", **good}]}, 207)
        same((batch["failures"][0]["id"], batch["successes"][0]["offset"]), ("a", 7))
        # Another client deletes the topic and creates it again, while the API keeps its producer.
        topics = [rig.broker.binary, "topics", "--bootstrap-server", node.bootstrap, "--topic", "t"]
        rig.call([*topics, "--delete"])
        rig.call([*topics, "--create", "--config", "max.message.bytes=2000"])
        same(api.write("t", [{"value": 1}])["offsets"][0]["offset"], 0)


def sessions(rig):
    with nodes(rig, "http.max.consumers=2") as [node]:
        api, at = Api(node.url), {"topic": "t", "partition": 0}
        api.write("t/partitions/0", [{"value": number, "timestamp": 1000 * number} for number in range(5)])
        api("POST", "/consumers/g", {"auto.offset.reset": "never"}, 42204)
        base = api.session("a%2Fb", "t", name="x y")
        api("POST", "/consumers/a%2Fb", {"name": "x y"}, 40902)
        api("GET", f"{base}/records", code=40601, accept=kind("binary"))
        api("POST", f"{base}/assignments", {"partitions": [at]}, 40903)
        same(api("GET", f"{base}/subscription"), {"topics": ["t"]})
        same(api.poll(base, 2, "?max_bytes=1"), [0, 1])
        api("DELETE", base, code=204)
        api("GET", f"{base}/records", code=40403)
        # Only what the client has got is committed.
        base = api.session("a%2Fb", **{"auto.commit.enable": "false"})
        api("POST", f"{base}/assignments", {"partitions": [at]}, 204)
        same(api.poll(base, 3), [2, 3, 4])
        for path, body, wanted in [
            ("", {"offsets": [{**at, "offset": 4}]}, [4]),
            ("", {"timestamps": [{**at, "timestamp": "1970-01-01T01:00:03+01:00"}]}, [3, 4]),
            ("/beginning", {"partitions": [at]}, [0, 1, 2, 3, 4]),
            ("/end", {"partitions": [at]}, []),
        ]:
            api("POST", f"{base}/positions{path}", body, 204)
            same(api.poll(base, len(wanted)), wanted)
        of_strimzi, named = api.session("s", **{"enable.auto.commit": False}), {"offsets": [{**at, "offset": 2}]}
        for session, body, wanted in [(base, None, 5), (base, named, 3), (of_strimzi, named, 2)]:
            api("POST", f"{session}/offsets", body)
            same(api("GET", f"{session}/offsets", {"partitions": [at]})["offsets"][0]["offset"], wanted)
        api("POST", "/consumers/g", code=42901)
        api("DELETE", f"{base}/subscription", code=204)
        api("POST", f"{base}/subscription", {"topic_pattern": "t.*"}, 204)
        api.write("t", [{"value": "not JSON"}], "text")
        same(api.poll(base, 2), [3, 4])
        expect_contains(api("GET", f"{base}/records?timeout=30000", code=50002)["message"], "offset 5")


def rebalance(rig):
    with nodes(rig, "http.consumer.idle.ms=3000") as [node]:
        api, read, written = Api(node.url), [], []
        api.create("t", 2)

        def shares(*bases):
            written.append(len(written))
            api.write("t", [{"value": written[-1], "partition": written[-1] % 2}])
            for base in bases:
                read.extend(api.values(f"{base}/records?timeout=10"))
            return [len(api("GET", f"{base}/assignments")["partitions"]) for base in bases]

        first = api.session("g", "t")
        until("the first member", lambda: shares(first) == [2])
        second = api.session("g", "t")
        until("the second member", lambda: shares(first, second) == [1, 1])
        until("the end of the idle session", lambda: shares(first) == [2])
        api("GET", f"{second}/records", code=40403)
        same(sorted(read + api.poll(first, len(written) - len(read))), written)


def administration(rig):
    with nodes(rig, count=3) as all:
        api, topic = Api(all[1].url), f"{V3}/topics/t"
        until("all brokers", lambda: api("GET", "/brokers") == {"brokers": [1, 2, 3]})
        api("POST", f"{V3}/topics", {"topic_name": "t", "validate_only": True})
        same(api.create("t", 2)["replication_factor"], 3)
        api("POST", f"{V3}/topics", {"topic_name": "t"}, 40002)
        same(api("PATCH", topic, {"partitions_count": 3})["partitions_count"], 3)
        for path, name in [(f"{topic}/configs", "retention.ms"), (f"{V3}/brokers/1/configs", "log.retention.ms"), (f"{V3}/broker-configs", "log.retention.ms")]:
            def has(value):
                return (name, value) in [(it["name"], it["value"]) for it in api("GET", path)["data"]]

            api("PUT", f"{path}/{name}", {"value": "7777777"}, 204)
            until("the setting", lambda: has("7777777"))
            same(api("GET", f"{path}/{name}")["is_default"], False)
            api("POST", f"{path}:alter", {"data": [{"name": name, "value": "8888888"}]}, 204)
            until("the change", lambda: has("8888888"))
            api("DELETE", f"{path}/{name}", code=204)
            until("the default", lambda: not has("8888888"))
        api.write("t", [{"value": number, "partition": number} for number in range(3)])
        base = api.session("g", "t")
        same(sorted(api.poll(base, 3)), [0, 1, 2])
        api("POST", f"{base}/offsets")
        api.write("t/partitions/1", [{"value": 3}, {"value": 4}])
        summary = api("GET", f"{V3}/consumer-groups/g/lag-summary")
        same((summary["total_lag"], summary["max_lag_partition_id"]), (2, 1))
        same(api("GET", "/topics/t/partitions/1/offsets"), {"beginning_offset": 0, "end_offset": 3})
        same(api("GET", f"{topic}/partitions/1/offset")["latest_offset"], 3)
        same(api("GET", "/topics/t")["partitions"], api("GET", "/topics/t/partitions"))
        for path in ["/", "/healthy", "/ready", "/openapi.json", "/topics/t/partitions/0", f"{V3}/brokers/-/configs", f"{V3}/topics/-/configs", f"{V3}/consumer-groups/g/lags"]:
            api("GET", path)
        follow(api, api("GET", "/kafka/v3/clusters"), set())
        api("DELETE", topic, code=204)
        until("the deletion", lambda: api("GET", "/topics") == [])
        # A throttled move does not end soon.
        api.create("moved", None, replicas_assignments={"0": [2]})
        api("POST", "/topics/moved/records", ("x" * 500_000 + "\n") * 10, content_type="text/plain")
        plan = all[1].directory / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "moved", "partition": 0, "replicas": [3]}]}))
        rig.call([rig.broker.binary, "reassign-partitions", "--bootstrap-server", all[1].bootstrap, "--execute", "--throttle", 1, "--reassignment-json-file", plan])
        same(api("GET", f"{V3}/topics/moved/partitions/0/reassignment")["adding_replicas"], [3])


def follow(api, value, seen):
    """Follows all links, except to what this cluster does not have, and to each single setting."""
    for item in value.get("data", [value]):
        links = [it.get("related") or it["self"] for it in item.values() if isinstance(it, dict)]
        for link in links:
            is_absent = link.endswith("/acls") or (link.endswith("/reassignment") and "/-/" not in link)
            if link not in seen and not is_absent and "configs/" not in link:
                expect(link.startswith(api.url + "/kafka/v3/"), link)
                seen.add(link)
                follow(api, api("GET", link), seen)
