#!/usr/bin/env python3
"""Sends a fixed list of requests to an empty schema registry, and prints a line for each response.

    registry_record.py URL > crates/registry/tests/api/karapace/responses.jsonl
"""
import json
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from checks.schema_registry import request


def send(line, body=None):
    try:
        print(json.dumps([line, body, *request(sys.argv[1], line, body)], separators=(",", ":")))
    except json.JSONDecodeError:
        print(f"left out, because the registry fails: {line}", file=sys.stderr)


def body(kind, schema, **more):
    text = f'syntax = "proto3"; {schema}' if kind == "PROTOBUF" else json.dumps(schema)
    return {"schemaType": kind, "schema": text, **more}


def record(*fields, name="R", **more):
    return {"type": "record", "name": name, "fields": list(fields), **more}


def field(name, kind="int", **more):
    return {"name": name, "type": kind, **more}


def enum(symbols, **more):
    return {"type": "enum", "name": "E", "symbols": list(symbols), **more}


def typed(kind, **more):
    return {"type": kind, **more}


def closed(names, **more):
    return typed("object", **{"properties": {name: typed("string") for name in names}, "additionalProperties": False, **more})


def message(fields):
    return f"message M {{ {fields} }}"


A, TEXT = field("a"), typed("string")
# Each pair is compared in both directions. The first one is compatible.
PAIRS = {
    "AVRO": {
        "default": (record(A), record(A, field("b", default=1))),
        "field": (record(A), record(A, field("b"))),
        "alias": (record(A), record(field("b", aliases=["a"]))),
        "name": (record(A), record(A, name="S")),
        "renamed": (record(A), record(A, name="S", aliases=["R"])),
        "namespace": (record(A), record(A, namespace="n")),
        "symbol": (enum("AB"), enum("ABC")),
        "fallback": (enum("AB", default="A"), enum("ABC")),
        "fixed": tuple(typed("fixed", name="F", size=size) for size in (1, 2)),
        "array": tuple(typed("array", items=kind) for kind in ("int", "long")),
        "map": tuple(typed("map", values=kind) for kind in ("float", "double")),
        "nullable": ("int", ["null", "int"]),
        "union": (["null", "int"], ["long", "string", "null"]),
        "list": tuple(record(field("next", ["null", "R"]), field("a", kind)) for kind in ("int", "long")),
        "float": ("long", "float"),
        "bytes": ("string", "bytes"),
        "flag": ("boolean", "int"),
    },
    "JSON": {
        "closed": (closed("a"), closed("ab")),
        "open": tuple(closed(names, additionalProperties=True) for names in ("a", "ab")),
        "opened": (closed("a"), closed("a", additionalProperties=True)),
        "partly": tuple(closed(names, additionalProperties=TEXT) for names in ("a", "ab")),
        "required": (closed("a"), closed("a", required=["a"])),
        "number": (typed("integer"), typed("number")),
        "type": (TEXT, typed("boolean")),
        "title": (TEXT, typed("string", title="T")),
        "pattern": (TEXT, typed("string", pattern="^a")),
        "enum": (typed("string", enum=["a"]), typed("string", enum=["a", "b"])),
        "choice": ({"anyOf": [TEXT]}, {"anyOf": [TEXT, typed("number")]}),
        "items": tuple(typed("array", items=typed(kind)) for kind in ("integer", "number")),
        **{
            bound: (typed(kind, **{bound: 2}), typed(kind, **{bound: 4}))
            for kind, ending in [("string", "Length"), ("number", "imum"), ("array", "Items"), ("object", "Properties")]
            for bound in ("min" + ending, "max" + ending)
        },
    },
    "PROTOBUF": {
        "field": (message("int32 a = 1;"), 'option java_package = "p"; ' + message("reserved 9; int32 a = 1; enum E { X = 0; } oneof o { E b = 2 [deprecated = true]; }")),
        "renamed": (message("int32 a = 1;"), message("int32 b = 1;")),
        "message": (message("int32 a = 1;"), message("int32 a = 1;") + "message N { int32 a = 1; }"),
        "package": tuple(f"package {name}; " + message("int32 a = 1;") for name in "pq"),
        "moved": (message("int32 a = 1; int32 b = 2;"), message("oneof o { int32 a = 1; int32 b = 2; }")),
        "member": (message("oneof o { int32 a = 1; }"), message("oneof o { int32 a = 1; int32 b = 2; }")),
        "repeated": (message("string a = 1;"), message("repeated string a = 1;")),
        **{
            f"{one}-{other}": (message(f"{one} a = 1;"), message(f"{other} a = 1;"))
            for one, other in [("int32", "uint64"), ("int32", "sint32"), ("string", "bytes"), ("float", "double"), ("fixed32", "sfixed32"), ("string", "M")]
        },
    },
}


def life(kind, number):
    """From a missing subject to its removal. The schemas get the id `number` and the next one."""
    first, second = (body(kind, schema) for schema in next(iter(PAIRS[kind].values())))
    subject = f"/subjects/gone-{kind}"

    def look():
        for path in ["", "?deleted=true", "/1", "/latest", "/3"]:
            send(f"GET {subject}/versions{path}")
        send(f"POST {subject}", second)
        send("GET /subjects")

    look()
    for schema in (first, first, second):
        send(f"POST {subject}/versions", schema)
    for schema in (first, second):
        send(f"POST /subjects/copy-{kind}/versions", schema)
    send(f"POST {subject}/versions", {"schemaType": kind, "schema": "{ broken"})
    for path in (number, number + 1, 999):
        send(f"GET /schemas/ids/{path}")
    for path in ("0", "x", "-1", "1/referencedby"):
        send(f"GET {subject}/versions/{path}")
    for path in ("/versions/2", ""):
        for query in ("?permanent=true", "", ""):
            send(f"DELETE {subject}{path}{query}")
        look()
        send(f"DELETE {subject}{path}?permanent=true")
    send(f"GET /schemas/ids/{number}/versions")


def levels():
    steps = [record(A), record(A, field("b", default=1)), record(A, field("b")), record(field("b", default=1))]
    for level in ["NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE"]:
        send(f"PUT /config/{level}", {"compatibility": level})
        for schema in steps:
            send(f"POST /subjects/{level}/versions", body("AVRO", schema))
        send(f"GET /config/{level}")
    for level in ("FULL", "SIDEWAYS", "BACKWARD"):
        send("PUT /config", {"compatibility": level})
        send("GET /config")
    for path in ["/", "/mode", "/schemas/types", "/config/copy-AVRO", "/config/copy-AVRO?defaultToGlobal=true"]:
        send(f"GET {path}")


def references():
    for kind, name, used, user in [
        ("PROTOBUF", "used.proto", "message U { int32 a = 1; }", 'import "used.proto"; ' + message("U u = 1;")),
        ("AVRO", "U", record(A, name="U"), record(field("u", "U"))),
    ]:
        send(f"POST /subjects/used-{kind}/versions", body(kind, used))
        for version in (2, 1):
            send(f"POST /subjects/user-{kind}/versions", body(kind, user, references=[{"name": name, "subject": f"used-{kind}", "version": version}]))
        send(f"GET /subjects/user-{kind}/versions/1")
        send(f"GET /subjects/used-{kind}/versions/1/referencedby")
        send(f"DELETE /subjects/used-{kind}/versions/1")
        send(f"DELETE /subjects/used-{kind}")


def main():
    for at, kind in enumerate(PAIRS):
        life(kind, 2 * at + 1)
    levels()
    for kind, pairs in PAIRS.items():
        for name, pair in pairs.items():
            for subject, (old, new) in [(f"{kind}-{name}", pair), (f"{kind}-{name}-back", pair[::-1])]:
                send(f"POST /subjects/{subject}/versions", body(kind, old))
                send(f"POST /compatibility/subjects/{subject}/versions/latest", body(kind, new))
    references()


main()
