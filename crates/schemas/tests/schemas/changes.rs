//! Each rule of compatibility: a change that it refuses, and the nearest one that it accepts.

use kalda_schemas::Format::{self, Avro, Json, Protobuf};
use kalda_schemas::Style::Standard;
use kalda_schemas::{Change, Policy, Schema};

use crate::{checked, encode};

/// The writer's schema, the reader's, and the code of the finding; empty if there is none.
type Case = (&'static str, &'static str, &'static str);

#[track_caller]
fn check(format: Format, cases: &[Case], whole: fn(&str) -> String) {
    for (old, new, code) in cases {
        let [writer, reader] = &[old, new].map(|it| checked(format, &whole(it)).unwrap());
        let found = Schema::compare(Change { writer, reader }, Policy::Strict).unwrap();
        assert_eq!(found.first().map_or("", |it| it.code), *code, "{old} is read as {new}");
    }
}

/// <https://avro.apache.org/docs/1.12.0/specification/#schema-resolution>
#[test]
fn avro_follows_the_rules_of_resolution() {
    #[rustfmt::skip]
    let types = [
        (r#""int""#, r#""long""#, ""),
        (r#""long""#, r#""float""#, ""),
        (r#""float""#, r#""double""#, ""),
        (r#""string""#, r#""bytes""#, ""),
        (r#""long""#, r#""int""#, "TYPE_MISMATCH"),
        (r#""double""#, r#""float""#, "TYPE_MISMATCH"),
        (r#""int""#, r#"["null","long"]"#, ""),
        (r#""int""#, r#"["null","string"]"#, "MISSING_UNION_BRANCH"),
        (r#"["int","long"]"#, r#""long""#, ""),
        (r#"{"type":"array","items":"int"}"#, r#"{"type":"array","items":"long"}"#, ""),
        (r#"{"type":"map","values":"long"}"#, r#"{"type":"map","values":"int"}"#, "TYPE_MISMATCH"),
        (r#"{"type":"fixed","name":"F","size":1}"#, r#"{"type":"fixed","name":"F","size":2}"#, "FIXED_SIZE_MISMATCH"),
        (r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#, r#"{"type":"bytes","logicalType":"decimal","precision":4}"#, "TYPE_MISMATCH"),
        (r#"{"type":"bytes","logicalType":"decimal","precision":4}"#, r#"{"type":"bytes","logicalType":"decimal","precision":9}"#, ""),
        (r#"{"type":"fixed","name":"F","size":1}"#, r#"{"type":"fixed","name":"G","size":1}"#, "NAME_MISMATCH"),
        (r#"{"type":"fixed","name":"F","size":1}"#, r#"{"type":"fixed","name":"G","aliases":["F"],"size":1}"#, ""),
        (r#"{"type":"enum","name":"E","symbols":["A","B"]}"#, r#"{"type":"enum","name":"E","symbols":["A"]}"#, "MISSING_ENUM_SYMBOLS"),
        (r#"{"type":"enum","name":"E","symbols":["A","B"]}"#, r#"{"type":"enum","name":"E","symbols":["A"],"default":"A"}"#, ""),
    ];
    check(Avro, &types, str::to_owned);
    #[rustfmt::skip]
    let fields = [
        (r#"{"name":"a","type":"int"}"#, "", ""),
        ("", r#"{"name":"a","type":"int"}"#, "READER_FIELD_MISSING_DEFAULT_VALUE"),
        ("", r#"{"name":"a","type":"int","default":0}"#, ""),
        (r#"{"name":"a","type":"int"}"#, r#"{"name":"b","aliases":["a"],"type":"int"}"#, ""),
    ];
    check(Avro, &fields, |fields| format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#));
}

/// <https://protobuf.dev/programming-guides/proto3/#updating>
#[test]
fn protobuf_compares_numbers_and_encodings() {
    #[rustfmt::skip]
    let cases = [
        ("int32 a = 1;", "int64 b = 1;", ""),
        ("int32 a = 1;", "bool a = 1;", ""),
        ("string a = 1;", "bytes a = 1;", ""),
        ("int32 a = 1;", "string b = 2;", ""),
        ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("fixed32 a = 1;", "fixed64 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("int32 a = 1;", "M a = 1;", "FIELD_KIND_CHANGED"),
        ("repeated int32 a = 1;", "int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("repeated string a = 1;", "string a = 1;", ""),
        ("message N {} N a = 1;", "message N {} M a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("message N {}", "", "MESSAGE_REMOVED"),
        ("int32 a = 1;", "oneof o { int32 a = 1; }", ""),
        ("int32 a = 1; int32 b = 2;", "oneof o { int32 a = 1; int32 b = 2; }", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        ("oneof o { int32 a = 1; } int32 b = 2;", "oneof o { int32 a = 1; int32 b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF"),
        ("oneof o { int32 a = 1; int32 b = 2; }", "oneof o { int32 a = 1; }", "ONEOF_FIELD_REMOVED"),
    ];
    check(Protobuf, &cases, |body| format!(r#"syntax = "proto3"; message M {{ {body} }}"#));
    let cases = [
        ("", "required int32 a = 1;", "REQUIRED_FIELD_ADDED"),
        ("required int32 a = 1;", "", "REQUIRED_FIELD_REMOVED"),
        ("", "optional int32 a = 1;", ""),
    ];
    check(Protobuf, &cases, |body| format!(r#"syntax = "proto2"; message M {{ {body} }}"#));
}

/// Each case has a value that proves it: the wider schema accepts the value, and the narrower one does not.
#[test]
fn json_schema_may_widen_but_not_narrow() {
    #[rustfmt::skip]
    let cases = [
        (r#""type":"number""#, r#""type":"integer""#, "1.5", "TYPE_CHANGED"),
        (r#""type":"number""#, r#""type":"number","maximum":5"#, "6", "MAXIMUM_ADDED"),
        (r#""type":"number","maximum":6"#, r#""type":"number","maximum":5"#, "6", "MAXIMUM_DECREASED"),
        (r#""type":"number","minimum":5"#, r#""type":"number","minimum":6"#, "5", "MINIMUM_INCREASED"),
        (r#""type":"number""#, r#""type":"number","exclusiveMinimum":5"#, "5", "EXCLUSIVE_MINIMUM_ADDED"),
        (r#""type":"number","multipleOf":2"#, r#""type":"number","multipleOf":4"#, "2", "MULTIPLE_OF_CHANGED"),
        (r#""type":"string","maxLength":2"#, r#""type":"string","maxLength":1"#, r#""éé""#, "MAX_LENGTH_DECREASED"),
        (r#""type":"string""#, r#""type":"string","minLength":1"#, r#""""#, "MIN_LENGTH_ADDED"),
        (r#""type":"string""#, r#""type":"string","pattern":"^a""#, r#""b""#, "PATTERN_ADDED"),
        (r#""enum":[1,2]"#, r#""enum":[1]"#, "2", "ENUM_ARRAY_NARROWED"),
        (r#""type":"array""#, r#""type":"array","maxItems":1"#, "[1,2]", "MAX_ITEMS_ADDED"),
        (r#""type":"array","minItems":1"#, r#""type":"array","minItems":2"#, "[1]", "MIN_ITEMS_INCREASED"),
        (r#""type":"array""#, r#""type":"array","uniqueItems":true"#, "[1,1.0]", "UNIQUE_ITEMS_ADDED"),
        (r#""type":"object""#, r#""type":"object","maxProperties":0"#, r#"{"a":1}"#, "MAX_PROPERTIES_ADDED"),
        (r#""type":"object","properties":{"a":{}}"#, r#""type":"object","properties":{"a":{}},"required":["a"]"#, "{}", "REQUIRED_ATTRIBUTE_ADDED"),
        (r#""type":"object""#, r#""type":"object","properties":{"a":{"type":"string"}}"#, r#"{"a":1}"#, "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (r#""type":"object","additionalProperties":false,"properties":{"a":{}}"#, r#""type":"object","additionalProperties":false"#, r#"{"a":1}"#, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
    ];
    let whole = |keywords: &str| format!("{{{keywords}}}");
    for (wide, narrow, proof, code) in cases {
        check(Json, &[(wide, narrow, code), (narrow, wide, "")], whole);
        let accepts =
            |keywords| encode(&checked(Json, &whole(keywords)).unwrap(), proof, Standard).is_ok();
        assert_eq!((accepts(wide), accepts(narrow)), (true, false), "{proof} for {narrow}");
    }
}

#[test]
fn another_format_is_never_compatible() {
    let (writer, reader) = (&checked(Avro, r#""string""#).unwrap(), &checked(Json, "{}").unwrap());
    let found = Schema::compare(Change { writer, reader }, Policy::Lenient).unwrap();
    assert_eq!(found[0].code, "SCHEMA_TYPE_CHANGED");
}
