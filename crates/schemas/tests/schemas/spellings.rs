//! Schemas and values as other programs and people write them.

use kalda_schemas::Format::{Avro, Protobuf};
use kalda_schemas::Style::{Readable, Standard};
use kalda_schemas::{Form, Import, Schema};

use crate::{assert_refused, checked, encode};

fn record(fields: &[&str]) -> String {
    let fields =
        fields.iter().zip('a'..).map(|(it, name)| format!(r#"{{"name":"{name}","type":{it}}}"#));
    format!(
        r#"{{"type":"record","name":"R","namespace":"n","fields":[{}]}}"#,
        Vec::from_iter(fields).join(",")
    )
}

fn printed(text: &str) -> String {
    checked(Avro, text).unwrap().print(Form::Canonical).unwrap()
}

#[test]
fn avro_may_have_comments() {
    let plain = r#"{"type":"int","see":"http://a/*\"*/"}"#;
    assert_eq!(printed(&format!("/* \" */ // ü\r{plain} // end")), printed(plain));
    assert_refused(checked(Avro, r#"/* "int""#), "invalid JSON");
}

#[test]
fn an_avro_type_may_be_used_early_and_defined_again() {
    let (name, kind) = (r#""E""#, r#"{"type":"enum","name":"E","symbols":["A"]}"#);
    let usual = printed(&record(&[kind, name]));
    assert_eq!(printed(&record(&[name, kind])), usual);
    assert_eq!(printed(&record(&[kind, kind])), usual);
    assert_refused(checked(Avro, &record(&[kind, &kind.replace('A', "B")])), "defined twice");
    assert_refused(checked(Avro, &record(&[name])), "E is unknown");
}

#[test]
fn a_chain_of_early_uses_cannot_exhaust_the_stack() {
    let link = |at: u32| {
        format!(
            r#"{{"type":"record","name":"T{at}","fields":[{{"name":"a","type":"T{}"}}]}}"#,
            (at + 1) % 9_000
        )
    };
    let text = format!("[{}]", Vec::from_iter((0..9_000).map(link)).join(","));
    assert_refused(checked(Avro, &text), "levels of nesting");
}

#[test]
fn people_may_spell_integers_and_times() {
    let logical = |kind: &str, name: &str| format!(r#"{{"type":"{kind}","logicalType":"{name}"}}"#);
    let (time, date) = (logical("long", "timestamp-millis"), logical("int", "date"));
    let schema =
        checked(Avro, &record(&[r#""long""#, &time, &date, r#"["long","string"]"#])).unwrap();
    let typed =
        r#"{"a":"9007199254740993","b":"1970-01-01T01:00:01.5+01:00","c":"1969-12-30","d":"7"}"#;
    let read = |json: &str| schema.decode(None, &encode(&schema, json, Readable)?, Readable);
    assert_eq!(read(typed).unwrap(), r#"{"a":9007199254740993,"b":1500,"c":-2,"d":"7"}"#);
    assert_eq!(read(r#"{"a":1.0,"b":0,"c":0,"d":7}"#).unwrap(), r#"{"a":1,"b":0,"c":0,"d":7}"#);
    assert_refused(read(r#"{"a":1.5,"b":0,"c":0,"d":7}"#), "a: expected long");
    assert_refused(read(&typed.replace(".5", ".0005")), "b: expected a timestamp-millis like");
    for day in ["46082", "20260301", "01.03.2026"] {
        assert_refused(
            read(&typed.replace("1969-12-30", day)),
            "c: expected a date like 2026-03-01",
        );
    }
    assert_refused(encode(&schema, typed, Standard), "a: expected long");
}

#[test]
fn a_time_without_a_zone_may_be_its_text() {
    for (name, text, number) in [
        ("time-micros", r#""00:01:00.5""#, "60500000"),
        ("local-timestamp-millis", r#""1970-01-02T00:00:00""#, "86400000"),
    ] {
        let schema =
            checked(Avro, &format!(r#"{{"type":"long","logicalType":"{name}"}}"#)).unwrap();
        assert_eq!(
            encode(&schema, text, Readable).unwrap(),
            encode(&schema, number, Standard).unwrap()
        );
    }
}

fn well_known() -> Schema {
    let text = "syntax = \"proto3\"; import 'google/protobuf/any.proto'; import 'google/protobuf/field_mask.proto'; \
                import 'google/protobuf/struct.proto'; \
                message M { google.protobuf.Any any = 1; google.protobuf.FieldMask mask = 2; \
                google.protobuf.Struct free = 3; } message N { string n = 1; }";
    checked(Protobuf, text).unwrap()
}

/// The bytes are those of Google's library for Python.
#[test]
fn protobuf_has_the_standard_json_of_well_known_types() {
    let schema = well_known();
    for (json, data) in [
        (r#"{"any":{"@type":"a/N","n":"x"}}"#, &b"\n\n\n\x03a/N\x12\x03\n\x01x"[..]),
        (
            r#"{"any":{"@type":"a/google.protobuf.Duration","value":"0s"}}"#,
            b"\n\x1c\n\x1aa/google.protobuf.Duration",
        ),
        (r#"{"mask":"a.orderId,b"}"#, b"\x12\x0f\n\na.order_id\n\x01b"),
        (
            r#"{"free":{"k":{"boolValue":true}}}"#,
            b"\x1a\x1a\n\x18\n\x01k\x12\x13*\x11\n\x0f\n\tboolValue\x12\x02 \x01",
        ),
    ] {
        let data = [&[0], data].concat();
        for style in [Standard, Readable] {
            assert_eq!(encode(&schema, json, style).unwrap(), data, "{json}");
        }
        assert_eq!(schema.decode(None, &data, Standard).unwrap(), json);
    }
}

#[test]
fn an_any_of_an_unknown_type_stays_bytes() {
    let (schema, json) = (well_known(), r#"{"any":{"typeUrl":"a/Other","value":"aGk="}}"#);
    let data = encode(&schema, json, Standard).unwrap();
    assert_eq!(schema.decode(None, &data, Standard).unwrap(), json);
    assert_refused(
        encode(&schema, r#"{"any":{"@type":"a/Other"}}"#, Standard),
        "lacks the message",
    );
}

#[test]
fn protobuf_that_no_compiler_takes_is_refused() {
    for (body, words) in [
        ("map<double, string> a = 1;", "keys of M.a"),
        ("enum E { A = 1; }", "lacks the value 0"),
        ("oneof o { repeated int32 a = 1; }", "oneof"),
        ("int32 a = 19000;", "reserved for Protobuf"),
    ] {
        assert_refused(
            checked(Protobuf, &format!("syntax = \"proto3\"; message M {{ {body} }}")),
            words,
        );
    }
}

#[test]
fn wrong_imports_and_options_are_flaws_of_a_schema_that_still_loads() {
    let references = [Import { name: "a.proto", text: "import public 'google/type/money.proto';" }];
    let check = |text: &str| Schema::parse(Protobuf, text, &references).unwrap().check();
    let with = |kind: &str| format!("message M {{ map<string, google.{kind}> a = 1; }}");
    for (kind, file) in [
        ("type.PostalAddress", "type/postal_address"),
        ("type.DayOfWeek", "type/dayofweek"),
        ("type.PhoneNumber.ShortCode", "type/phone_number"),
        ("protobuf.FieldMask", "protobuf/field_mask"),
        ("protobuf.NullValue", "protobuf/struct"),
        ("protobuf.Int64Value", "protobuf/wrappers"),
    ] {
        let import = format!("import \"google/{file}.proto\";");
        assert_refused(check(&with(kind)), &import);
        assert_eq!(check(&(import + &with(kind))), Ok(()));
    }
    assert_eq!(check(&format!("import 'a.proto'; {}", with("type.Money"))), Ok(()));
    for (text, words) in [
        ("import 'b.proto';", "b.proto needs a reference"),
        ("option java_package = 1;", "java_package takes a string"),
        ("message M { message N { repeated int32 a = 1 [packed = 'x']; } }", "packed takes a bool"),
    ] {
        assert_refused(check(text), words);
    }
}
