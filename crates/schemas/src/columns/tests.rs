//! The columns and the values that each format gives.

use super::*;
use crate::{Format, Style};

/// The columns and the values of one record, as text.
fn read(format: Format, schema: &str, json: &str) -> (Vec<Type>, String) {
    let (schema, mut encoded) = (Schema::parse(format, schema, &[]).unwrap(), Vec::new());
    schema.encode(json, Style::Readable, &mut encoded).unwrap();
    let (mut data, mut out) = (&encoded[..], Cells::default());
    let columns = schema.columns(schema.message(None, &mut data).unwrap()).unwrap();
    schema.read_cells(&columns, data, &mut out).unwrap();
    let mut bytes = &out.bytes[..];
    let show = |cell: &Cell| match cell {
        Cell::Bytes(len) => String::from_utf8_lossy(bytes.split_off(..*len).unwrap()).into_owned(),
        Cell::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let shown = Vec::from_iter(out.cells.iter().map(show)).join(" ");
    (columns.fields.into_iter().map(|it| it.kind).collect(), shown)
}

const AVRO: &str = r#"{"type": "record", "name": "A", "fields": [
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "sum", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}},
    {"name": "either", "type": ["null", "int", "string"]},
    {"name": "tags", "type": {"type": "array", "items": ["null", "string"]}},
    {"name": "next", "type": ["null", "A"], "default": null}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
    message A { uint64 id = 1; optional int32 n = 2; repeated sint32 all = 3; map<string, A> more = 4;
    google.protobuf.Timestamp at = 5; string name = 6; }"#;

#[test]
fn avro_has_logical_types_a_field_for_each_branch_and_recursion_as_json() {
    let inner = r#"{"at":0,"sum":0.00,"either":null,"tags":[],"next":null}"#;
    let json = format!(r#"{{"at":2,"sum":-1.5,"either":"x","tags":["a",null],"next":{inner}}}"#);
    let (types, shown) = read(Format::Avro, AVRO, &json);
    assert_eq!(types[..2], [Type::Timestamp, Type::Decimal(4, 2)]);
    assert_eq!(shown, format!("2000 Decimal(-150) Struct Null x Items(2) a Null {inner}"));
}

#[test]
fn protobuf_has_zeros_for_implicit_fields_only() {
    let json = r#"{"id":18446744073709551615,"all":[-1,2],"more":{"k":{"n":1}},"at":"1970-01-01T00:00:01Z"}"#;
    let (_, shown) = read(Format::Protobuf, PROTOBUF, json);
    assert_eq!(
        shown,
        r#"Decimal(18446744073709551615) Null Items(2) -1 2 Items(1) k {"n":1} 1000000 "#
    );
}

#[test]
fn an_open_object_keeps_its_other_properties() {
    let schema =
        r#"{"properties": {"n": {"oneOf": [{"type": "null"}, {"type": "integer"}]}, "any": {}}}"#;
    let (types, shown) = read(Format::Json, schema, r#"{"n":7,"any":[1],"new":true}"#);
    assert_eq!(types, [Type::Json, Type::Long, Type::Json]);
    assert_eq!(shown, r#"[1] 7 {"new":true}"#);
}

#[test]
fn types_that_multiply_meet_the_limit() {
    let pair = |inner: String, level: usize| {
        let second = if level == 0 { "int".to_owned() } else { format!("T{}", level - 1) };
        format!(
            r#"{{"type":"record","name":"T{level}","fields":[{{"name":"a","type":{inner}}},{{"name":"b","type":"{second}"}}]}}"#
        )
    };
    let schema = Schema::parse(Format::Avro, &(0..30).fold(r#""int""#.to_owned(), pair), &[]);
    assert_eq!(schema.unwrap().columns(0).unwrap_err(), "the limit of 2000 columns is exceeded");
}

proptest::proptest! {
    #[test]
    fn any_data_is_read_or_refused(data: Vec<u8>, is_avro: bool) {
        let (format, text) = if is_avro { (Format::Avro, AVRO) } else { (Format::Protobuf, PROTOBUF) };
        let (schema, mut out) = (Schema::parse(format, text, &[]).unwrap(), Cells::default());
        let columns = schema.columns(schema.message(Some(&[0]), &mut &[][..]).unwrap()).unwrap();
        let is_read = schema.read_cells(&columns, &data, &mut out).is_ok();
        assert!(!is_read || out.cells.len() >= columns.fields.len());
    }
}
