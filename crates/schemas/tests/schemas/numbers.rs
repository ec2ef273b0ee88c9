//! A number keeps its digits, or is refused.

use kalda_schemas::Form;
use kalda_schemas::Format::{Avro, Json, Protobuf};
use kalda_schemas::Style::{Readable, Standard};
use proptest::proptest;

use crate::{assert_refused, checked, encode, seeded};

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":38,"scale":18}"#;

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn json_schema_stores_the_digits_that_came(number in r"-?(0|[1-9][0-9]{0,30})(\.[0-9]{1,30})?([eE][+-]?[0-9]{1,3})?") {
        let text = format!(r#"{{"maximum":{number},"minimum":{number},"properties":{{"n":{{"const":{number}}}}}}}"#);
        let schema = checked(Json, &text).unwrap();
        assert_eq!(schema.print(Form::Canonical).unwrap(), text);
        for json in [format!(r#"{{"n":{number}}}"#), number] {
            assert_eq!(encode(&schema, &json, Readable), Ok(json.into()));
        }
    }

    #[test]
    fn json_schema_tells_neighbours_apart(stem in r"[1-9][0-9]{16,30}(\.[0-9]{0,9})?") {
        let [below, limit, above] = [1, 2, 3].map(|last| format!("{stem}{last}"));
        for (keyword, wrong) in [("maximum", &above), ("minimum", &below), ("const", &above)] {
            let schema = checked(Json, &format!(r#"{{"{keyword}":{limit}}}"#)).unwrap();
            assert!(encode(&schema, &limit, Readable).is_ok() && encode(&schema, wrong, Readable).is_err());
        }
        let integer = checked(Json, r#"{"type":"integer"}"#).unwrap();
        assert_eq!(encode(&integer, &limit, Readable).is_ok(), !stem.contains('.'));
    }

    #[test]
    fn a_decimal_is_exact_or_refused(number in r"-?[1-9][0-9]{0,19}\.(0{17}|[0-9]{17})[1-9]") {
        let avro = checked(Avro, DECIMAL).unwrap();
        let union = checked(Avro, &format!(r#"["null","double",{DECIMAL}]"#)).unwrap();
        let protobuf = checked(Protobuf, r#"syntax = "proto3"; message M { confluent.type.Decimal d = 1; }"#).unwrap();
        for (schema, json) in [(&avro, &number), (&union, &number), (&protobuf, &format!(r#"{{"d":{number}}}"#))] {
            let data = encode(schema, json, Readable).unwrap();
            assert_eq!(&schema.decode(None, &data, Readable).unwrap(), json);
        }
        assert_eq!(encode(&avro, &format!("{number}000000"), Standard), encode(&avro, &number, Readable));
        assert!(encode(&avro, &format!("{number}1"), Readable).is_err());
    }

    #[test]
    fn an_integer_is_exact_or_refused(number: i64) {
        let avro = checked(Avro, r#""long""#).unwrap();
        let protobuf = checked(Protobuf, "message M { optional int64 n = 1; }").unwrap();
        for (schema, form) in [(avro, "@"), (protobuf, r#"{"n":@}"#)] {
            let json = form.replace('@', &number.to_string());
            assert_eq!(schema.decode(None, &encode(&schema, &json, Readable).unwrap(), Readable), Ok(json));
            let almost = form.replace('@', &format!("{}.00000000000000000001", number % 1000));
            assert!(encode(&schema, &almost, Readable).is_err());
        }
    }
}

#[test]
fn a_string_with_an_amount_is_never_the_bytes_of_a_decimal() {
    let cents = r#"{"type":"bytes","logicalType":"decimal","precision":18,"scale":2}"#;
    let schema = checked(Avro, &format!(r#"["null",{cents}]"#)).unwrap();
    for json in [r#""12.34""#, r#"{"bytes":"12.34"}"#] {
        assert_refused(encode(&schema, json, Standard), "it means 2112952860.68");
    }
    for json in ["12.34", r#"{"bytes":"\u0004\u00d2"}"#] {
        assert_eq!(encode(&schema, json, Standard).unwrap(), [2, 4, 4, 0xd2]);
    }
}

#[test]
fn a_union_prefers_the_branch_that_keeps_the_digits() {
    let schema = checked(Avro, r#"["float","double"]"#).unwrap();
    let data = encode(&schema, "16777217", Readable).unwrap();
    assert_eq!(schema.decode(None, &data, Readable).unwrap(), "16777217");
}

#[test]
fn a_decimal_of_protobuf_can_have_a_negative_scale() {
    let text = r#"syntax = "proto3"; message M { confluent.type.Decimal d = 1; }"#;
    let schema = checked(Protobuf, text).unwrap();
    let data = encode(&schema, r#"{"d":{"value":"0x07","scale":-2}}"#, Readable).unwrap();
    assert_eq!(schema.decode(None, &data, Readable).unwrap(), r#"{"d":7e2}"#);
}
