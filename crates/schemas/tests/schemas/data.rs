//! JSON becomes data, and the same JSON again.

use kalda_schemas::Format::{Avro, Json, Protobuf};
use kalda_schemas::Schema;
use kalda_schemas::Style::{Readable, Standard};

use crate::{assert_refused, checked, encode};

#[track_caller]
fn assert_same_data(schema: &Schema, [readable, standard]: [&str; 2]) {
    let data = encode(schema, readable, Readable).unwrap();
    assert_eq!(schema.decode(None, &data, Readable).unwrap(), readable);
    assert_eq!(schema.decode(None, &data, Standard).unwrap(), standard);
    assert_eq!(encode(schema, standard, Standard).unwrap(), data);
}

#[test]
fn avro_loses_nothing() {
    let text = r#"{"type": "record", "name": "R", "fields": [
        {"name": "n", "type": ["null", "float", "long"]}, {"name": "b", "type": "bytes", "default": "ÿ"},
        {"name": "d", "type": {"type": "fixed", "name": "D", "size": 2, "logicalType": "decimal", "precision": 4, "scale": 2}}]}"#;
    let schema = checked(Avro, text).unwrap();
    assert_same_data(
        &schema,
        [
            r#"{"n":9007199254740993,"b":"0x30786666","d":-0.01}"#,
            r#"{"n":{"long":9007199254740993},"b":"0xff","d":"ÿÿ"}"#,
        ],
    );
    assert_eq!(
        encode(&schema, r#"{"n":null,"d":"1.280"}"#, Readable).unwrap(),
        [0, 2, 0xff, 0, 128]
    );
    for (json, words) in [
        (r#"{"n":1,"d":0.001}"#, "d: expected a decimal(4, 2)"),
        (r#"{"n":1,"d":100}"#, "d: expected a decimal(4, 2)"),
        (r#"{"n":"one","d":1}"#, "n: expected"),
        (r#"{"n":1}"#, "d: the field is missing"),
        (r#"{"n":1,"d":1,"B":""}"#, "B: the schema has no such field"),
    ] {
        assert_refused(encode(&schema, json, Readable), words);
    }
}

#[test]
fn protobuf_loses_nothing() {
    let text = r#"syntax = "proto3"; import 'google/protobuf/timestamp.proto'; import 'google/protobuf/struct.proto';
        message R { uint64 big_id = 1; google.protobuf.Timestamp at = 2; bytes b = 3;
        google.protobuf.Struct any = 4; repeated sint32 n = 5; oneof o { int32 x = 6; int32 y = 7; } }"#;
    let schema = checked(Protobuf, text).unwrap();
    assert_same_data(
        &schema,
        [
            r#"{"big_id":18446744073709551615,"at":"2024-02-29T23:59:59.000000001Z","b":"0xff","any":{"fields":{"k":{"bool_value":false}}},"x":0}"#,
            r#"{"bigId":"18446744073709551615","at":"2024-02-29T23:59:59.000000001Z","b":"/w==","any":{"k":false},"n":[],"x":0}"#,
        ],
    );
    let json = r#"{"n":[-1,1],"big_id":0,"at":"1970-01-01T01:00:07+01:00"}"#;
    assert_eq!(encode(&schema, json, Readable).unwrap(), [0, 0x12, 2, 8, 7, 0x2a, 2, 1, 2]);
    for (json, words) in [
        (r#"{"x":1,"y":1}"#, "oneof"),
        (r#"{"x":2147483648}"#, "x: expected int32"),
        (r#"{"at":"2023-02-29T00:00:00Z"}"#, "at: expected"),
    ] {
        assert_refused(encode(&schema, json, Readable), words);
    }
}

#[test]
fn json_is_validated() {
    for [schema, valid, invalid] in [
        [r#"{"multipleOf":0.01}"#, "0.07", "0.075"],
        [r#"{"maximum":9007199254740992}"#, "9007199254740992", "9007199254740993"],
        [r#"{"minimum":1,"exclusiveMinimum":true}"#, "2", "1"],
        [r#"{"pattern":"^(?!x)[\\w.-]{1,255}$"}"#, r#""a-1""#, r#""ä""#],
        [r#"{"uniqueItems":true}"#, "[1,10]", "[1,1.0]"],
        [r#"{"oneOf":[{"type":"integer"},{"minimum":2}]}"#, "1", "2"],
        [r#"{"items":[true],"additionalItems":false}"#, "[1]", "[1,2]"],
        [r##"{"type":"array","items":{"$ref":"#"}}"##, "[[[]]]", "[[1]]"],
        [
            r#"{"allOf":[{"properties":{"a":true}}],"unevaluatedProperties":false}"#,
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ],
        [r#"{"if":{"required":["a"]},"then":{"required":["b"]}}"#, "{}", r#"{"a":1}"#],
    ] {
        let parsed = checked(Json, schema).unwrap();
        assert_eq!(encode(&parsed, valid, Standard), Ok(valid.into()), "{schema}");
        assert!(encode(&parsed, invalid, Standard).is_err(), "{schema}");
    }
}
