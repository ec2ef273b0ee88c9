//! The columns and the values that each format gives.

use super::*;
use crate::{Format, Style};

/// The columns and the values of one record, as text.
fn read(format: Format, schema: &str, json: &str) -> (Vec<Type>, String) {
    let (schema, mut encoded) = (Schema::parse(format, schema, &[]).unwrap(), Vec::new());
    schema.encode(json, Style::Readable, &mut encoded).unwrap();
    read_data(&schema, &encoded).unwrap()
}

fn read_data(schema: &Schema, mut data: &[u8]) -> Result<(Vec<Type>, String), String> {
    let mut out = Cells::default();
    let columns = schema.columns(schema.message(None, &mut data).unwrap()).unwrap();
    schema.read_cells(&columns, data, &mut out)?;
    let mut bytes = &out.bytes[..];
    let show = |cell: &Cell| match cell {
        Cell::Bytes(len) => String::from_utf8_lossy(bytes.split_off(..*len).unwrap()).into_owned(),
        Cell::Integer(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    let shown = Vec::from_iter(out.cells.iter().map(show)).join(" ");
    assert!(bytes.is_empty());
    Ok((columns.fields.into_iter().map(|it| it.kind).collect(), shown))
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
    assert_eq!(shown, format!("2000 Decimal(-150) Null x Items(2) a Null {inner}"));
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
fn protobuf_data_that_follows_other_data_is_merged_into_it() {
    let text = r#"syntax = "proto3"; message A { B inner = 1; oneof o { B one = 2; string other = 3; }
        map<string, string> more = 4; } message B { int32 x = 1; int32 y = 2; }"#;
    let (schema, mut data) = (Schema::parse(Format::Protobuf, text, &[]).unwrap(), vec![0]);
    for json in [
        r#"{"inner":{"x":1,"y":1},"one":{"x":1},"more":{"a":"old"}}"#,
        r#"{"inner":{"y":2},"other":"gone","more":{"bb":"stays"}}"#,
        r#"{"one":{"y":3},"more":{"a":"newer"}}"#,
    ] {
        let mut part = Vec::new();
        schema.encode(json, Style::Readable, &mut part).unwrap();
        data.extend(&part[1..]);
    }
    let (_, shown) = read_data(&schema, &data).unwrap();
    assert_eq!(shown, "Struct 1 2 Struct 0 3 Null Items(2) bb stays a newer");
}

#[test]
fn an_avro_map_has_each_key_once() {
    let schema = Schema::parse(Format::Avro, r#"{"type": "map", "values": "int"}"#, &[]).unwrap();
    let (_, shown) = read_data(&schema, b"\x04\x02a\x02\x02b\x04\x02\x02a\x06\0").unwrap();
    assert_eq!(shown, "Items(2) b 2 a 3");
}

#[test]
fn a_time_outside_of_a_day_does_not_decode() {
    let text = r#"{"type": "long", "logicalType": "time-micros"}"#;
    let schema = Schema::parse(Format::Avro, text, &[]).unwrap();
    for (micros, fits) in
        [(-1_i64, false), (0, true), (86_399_999_999, true), (86_400_000_000, false)]
    {
        let (plain, mut data) =
            (Schema::parse(Format::Avro, r#""long""#, &[]).unwrap(), Vec::new());
        plain.encode(&micros.to_string(), Style::Readable, &mut data).unwrap();
        assert_eq!(read_data(&schema, &data).is_ok(), fits, "{micros}");
    }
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
fn what_generators_of_json_schema_write_gets_plain_types() {
    for (schema, json, kind, shown) in [
        (r#"{"enum": ["NEW", "PAID", null]}"#, r#""PAID""#, Type::Text, "PAID"),
        (r#"{"const": 100}"#, "100", Type::Long, "100"),
        (
            r#"{"anyOf": [{"type": "number"}, {"type": "string"}]}"#,
            r#""19.99""#,
            Type::Scalar,
            "19.99",
        ),
        (r#"{"anyOf": [{}, {"type": "string"}]}"#, r#""a""#, Type::Json, r#""a""#),
        (r#"{"type": "string", "format": "date"}"#, r#""1969-12-31""#, Type::Date, "-1"),
        (
            r#"{"type": "string", "format": "date-time"}"#,
            r#""1970-01-01T01:00:01+01:00""#,
            Type::Timestamp,
            "1000000",
        ),
        (
            r#"{"type": "string", "format": "date-time"}"#,
            r#""1970-01-01T00:00:00.5""#,
            Type::Timestamp,
            "500000",
        ),
    ] {
        assert_eq!(read(Format::Json, schema, json), (vec![kind], shown.to_owned()), "{schema}");
    }
    let parts =
        r#"[{"properties": {"a": {"type": "integer"}}}, {"properties": {"b": {"const": "x"}}}]"#;
    for keyword in ["allOf", "anyOf"] {
        let schema = format!(r#"{{"{keyword}": {parts}}}"#);
        assert_eq!(read(Format::Json, &schema, r#"{"a":1,"b":"x"}"#).1, "1 x Null");
        let schema = Schema::parse(Format::Json, &schema, &[]).unwrap();
        assert_eq!(
            read_data(&schema, br#"{"a":"secret"}"#).unwrap_err(),
            "a: expected an integer of 64 bits"
        );
    }
}

#[test]
fn what_connect_writes_in_avro_gets_times_and_numbers() {
    let time =
        |base, name| format!(r#"{{"type": "{base}", "connect.name": "io.debezium.time.{name}"}}"#);
    let decimal = |digits, scale| {
        format!(
            r#"{{"type": "bytes", "logicalType": "decimal", "precision": {digits}, "scale": {scale}}}"#
        )
    };
    let variable = r#"{"type": "record", "name": "io.debezium.data.VariableScaleDecimal",
        "fields": [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]}"#;
    for (schema, json, kind, shown) in [
        (time("int", "Date"), "3", Type::Date, "3"),
        (time("int", "Date"), "2146033979", Type::Date, "2147483647"),
        (time("int", "Date"), "-2147472691", Type::Date, "-2147483647"),
        (
            time("long", "MicroTimestamp"),
            "-9223372036854775808",
            Type::LocalTimestamp,
            "-9223372036854775807",
        ),
        (
            time("string", "ZonedTimestamp"),
            r#""-0043-03-15T00:00:00Z""#,
            Type::Timestamp,
            "-63517824000000000",
        ),
        (time("long", "Timestamp"), "3", Type::LocalTimestamp, "3000"),
        (time("long", "MicroTimestamp"), "3", Type::LocalTimestamp, "3"),
        (
            time("string", "ZonedTimestamp"),
            r#""1970-01-01T00:00:00.000003Z""#,
            Type::Timestamp,
            "3",
        ),
        (r#"{"type": "int", "logicalType": "time-millis"}"#.into(), "3", Type::Long, "3000"),
        (decimal(64, 2), "19.99", Type::Decimal(38, 2), "Decimal(1999)"),
        (decimal(50, 4), "-0.0256", Type::Text, "-0.0256"),
        (variable.into(), r#"{"scale":2,"value":"0x07cf"}"#, Type::Text, "19.99"),
        (variable.into(), r#"{"scale":-2,"value":"0xff"}"#, Type::Text, "-100"),
    ] {
        assert_eq!(read(Format::Avro, &schema, json), (vec![kind], shown.to_owned()), "{schema}");
    }
}

#[test]
fn an_inferred_schema_has_a_column_for_each_value_of_its_sample() {
    let first =
        r#"{"at":"1970-01-01T00:00:01Z","id":18446744073709551615,"n":1,"tags":[],"x":null}"#;
    let mut sample = crate::Sample::default();
    assert_eq!(
        [first, r#"{"n":1.5,"tags":["a"]}"#, "7"].map(|it| sample.add(it.as_bytes())),
        [true, true, false]
    );
    let (_, shown) = read(Format::Json, &sample.schema().to_string(), first);
    assert_eq!(shown, "1000000 18446744073709551615 Float(1.0) Items(0) Null Null");
}

#[test]
fn a_later_sample_keeps_what_the_earlier_one_had() {
    let mut earlier = crate::Sample::default();
    earlier.add(br#"{"coupon":"X","note":"hi","price":1.5,"lines":[{"on":"2020-01-01"}]}"#);
    let mut later = crate::Sample::of_schema(&earlier.schema()).unwrap();
    later.add(br#"{"note":null,"price":2,"lines":[]}"#);
    assert_eq!(later.schema(), earlier.schema());
    let by_hand = serde_json::json!({"type": "object", "required": ["id"]});
    assert!(crate::Sample::of_schema(&by_hand).is_none());
}

#[test]
fn names_that_are_data_become_no_columns() {
    let mut sample = crate::Sample::default();
    sample.add(br#"{"anna@example.com":1,"@type":"a","votes":{"anna@example.com":1}}"#);
    for user in 0..8 {
        sample.add(format!(r#"{{"seen":{{"user-{user}":1}},"fixed":{{"a":1}}}}"#).as_bytes());
    }
    let schema = sample.schema().to_string();
    assert!(!schema.contains("anna") && !schema.contains("user-"), "{schema}");
    assert!(
        ["@type", "votes", "seen", r#""a":"#].iter().all(|name| schema.contains(name)),
        "{schema}"
    );
}

#[test]
fn an_inferred_schema_fits_into_a_table() {
    let mut sample = crate::Sample::default();
    for key in 0..450 {
        let counts = r#"{"a":1,"b":2,"c":3,"d":4}"#;
        sample.add(format!(r#"{{"sum":{counts},"by":{{"{key}":{counts}}}}}"#).as_bytes());
    }
    let schema = sample.schema();
    Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap().columns(0).unwrap();
    assert!(schema["properties"]["sum"]["properties"]["a"].is_object());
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
