//! Each schema is compatible with itself, and an unchanged part never blocks a change elsewhere.

use kalda_schemas::Format::{Avro, Json, Protobuf};
use kalda_schemas::{Change, Format, Policy, Schema};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use crate::{checked, seeded};

fn findings(format: Format, Change { writer, reader }: Change<&str>) -> Vec<&'static str> {
    let [writer, reader] = &[writer, reader].map(|it| checked(format, it).unwrap());
    let found = Schema::compare(Change { writer, reader }, Policy::Strict).unwrap();
    found.into_iter().map(|it| it.code).collect()
}

fn json_findings(Change { writer, reader }: Change<&Value>) -> Vec<&'static str> {
    findings(Json, Change { writer: &writer.to_string(), reader: &reader.to_string() })
}

fn json_schema() -> impl Strategy<Value = Value> {
    let leaves = json!([
        true, false, {}, {"type": "null"}, {"type": ["string", "integer"]}, {"enum": [1, "a"]}, {"minimum": 0.1},
        {"type": "string", "pattern": "^a"}, {"required": ["a"]}, {"$ref": "#/$defs/part"}, {"multipleOf": 0.01},
    ]);
    select(leaves.as_array().unwrap().clone()).prop_recursive(4, 24, 3, |inner| {
        let keyword = (0..12_usize, vec(inner, 1..4)).prop_map(|(at, all)| match at {
            0..6 => (["anyOf", "oneOf", "anyOf", "oneOf", "allOf", "prefixItems"][at], all.into()),
            6..11 => {
                (["not", "items", "additionalProperties", "if", "then"][at - 6], all[0].clone())
            }
            _ => ("properties", ["a", "b", "c"].into_iter().zip(all).collect()),
        });
        vec(keyword, 1..3).prop_map(Value::from_iter)
    })
}

/// Each `@` stands for a new name.
fn avro_type() -> impl Strategy<Value = String> {
    let leaves = [
        r#""null""#,
        r#""int""#,
        r#""bytes""#,
        r#""Root""#,
        r#"{"type":"enum","name":"n@.E","symbols":["A"]}"#,
        r#"{"type":"fixed","name":"n@.E","size":1}"#,
    ];
    select(leaves.to_vec()).prop_map(String::from).prop_recursive(4, 24, 3, |inner| {
        (0..4, vec(inner, 1..4)).prop_map(|(kind, all)| {
            let record = |it: &String| {
                format!(r#"{{"type":"record","name":"n@.R","fields":[{{"name":"f","aliases":["g"],"type":{it}}},{{"name":"g","type":"long"}}]}}"#)
            };
            match kind {
                0 => format!(r#"{{"type":"array","items":{}}}"#, all[0]),
                1 => format!(r#"{{"type":"map","values":{}}}"#, all[0]),
                2 => record(&all[0]),
                _ => format!(r#"["null",{}]"#, all.iter().map(record).collect::<Vec<_>>().join(",")),
            }
        })
    })
}

/// Each `@` stands for a new number.
fn protobuf_fields() -> impl Strategy<Value = String> {
    let leaves = [
        "required int32 f@ = @;",
        "repeated sint64 f@ = @ [packed = true];",
        "optional .Root f@ = @;",
        "map<string, .Root> f@ = @;",
        "optional google.protobuf.Struct f@ = @;",
        "oneof o@ { string f@ = @; .Root f@ = @; }",
        "enum E@ { V@ = 0; } reserved @;",
    ];
    select(leaves.to_vec()).prop_map(String::from).prop_recursive(3, 24, 4, |inner| {
        (select(vec!["@@", "message M@ { @@ }", "repeated group G@ = @ { @@ }"]), vec(inner, 1..5))
            .prop_map(|(form, all)| form.replace("@@", &all.join(" ")))
    })
}

fn numbered(text: &str) -> String {
    let mut parts = text.split('@');
    let first = parts.next().unwrap().to_owned();
    parts.zip(1..).fold(first, |out, (part, number)| format!("{out}{number}{part}"))
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn json_schema_is_compatible_with_itself(part in json_schema(), used in json_schema()) {
        let with = |title: &str, max: i32| json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema", "title": title, "$defs": {"part": part},
            "properties": {"x": used, "n": {"maximum": max}},
        });
        for reader in [with("old", 1), with("new", 1), with("old", 2)] {
            assert_eq!(json_findings(Change { writer: &with("old", 1), reader: &reader }), [""; 0]);
        }
        assert_eq!(json_findings(Change { writer: &with("old", 1), reader: &with("old", 0) }), ["MAXIMUM_DECREASED"]);
    }

    #[test]
    fn avro_is_compatible_with_itself(kind in avro_type()) {
        let text = numbered(&format!(r#"{{"type":"record","name":"Root","fields":[{{"name":"f","type":{kind}}}]}}"#));
        assert_eq!(findings(Avro, Change { writer: &text, reader: &text }), [""; 0]);
    }

    #[test]
    fn protobuf_is_compatible_with_itself(fields in protobuf_fields()) {
        let text = numbered(&format!("import 'google/protobuf/struct.proto'; message Root {{ {fields} }}"));
        assert_eq!(findings(Protobuf, Change { writer: &text, reader: &text }), [""; 0]);
    }
}

#[test]
fn branches_are_compared_in_pairs() {
    let [text, number, none] = ["string", "integer", "null"].map(|it| json!({"type": it}));
    for (narrow, wide) in [
        (
            json!({"oneOf": [{"anyOf": [text, number]}, none]}),
            json!({"oneOf": [none, {"anyOf": [text, {"type": "number"}]}]}),
        ),
        (json!({"anyOf": [text, number]}), json!({"oneOf": [{"anyOf": [text, number]}, none]})),
        (json!({"oneOf": [{}, none]}), json!({"anyOf": [{}, text]})),
        (json!({"not": {"oneOf": [text, number, none]}}), json!({"not": {"oneOf": [none, text]}})),
    ] {
        assert_eq!(json_findings(Change { writer: &narrow, reader: &wide }), [""; 0], "{wide}");
        assert_ne!(json_findings(Change { writer: &wide, reader: &narrow }), [""; 0], "{wide}");
    }
    let optional = json!({"anyOf": [{}, none]});
    assert_eq!(json_findings(Change { writer: &json!({}), reader: &optional }), [""; 0]);
}

#[test]
fn many_branches_stay_within_the_steps() {
    let events = |numbers: &mut dyn Iterator<Item = i32>, max: i32| {
        let event = |it| json!({"type": "object", "properties": {"kind": {"const": it}, "n": {"maximum": max}}});
        json!({"oneOf": numbers.map(event).collect::<Value>()})
    };
    let writer = &events(&mut (0..1_000), 1);
    for reader in &[writer.clone(), events(&mut (0..1_001).rev(), 1), events(&mut (-1..1_000), 2)] {
        assert_eq!(json_findings(Change { writer, reader }), [""; 0]);
    }
    assert_ne!(json_findings(Change { writer, reader: &events(&mut (1..1_000), 1) }), [""; 0]);
    let records =
        (0..2_100).map(|it| json!({"type": "record", "name": format!("R{it}"), "fields": []}));
    let text = &records.collect::<Value>().to_string();
    assert_eq!(findings(Avro, Change { writer: text, reader: text }), [""; 0]);
}
