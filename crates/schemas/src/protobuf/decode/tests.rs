//! Protobuf data as JSON, also invalid and hostile data.

use super::*;

const SHOP: &str = r#"
        syntax = "proto3"; // comment
        package shop;
        import "google/protobuf/timestamp.proto";
        option java_package = "a;b";
        message Ignored { reserved 1 to 5, 9; }
        /* comment */
        message Order {
          option (shop.internal) = { a: "}" };
          enum State { OPEN = 0; PAID = 1 [deprecated = true]; }
          message Item { string sku = 1; repeated sint32 counts = 2 [packed = true]; }
          int64 id = 1;
          State state = 2;
          repeated Order.Item items = 3;
          map<string, double> rates = 4;
          oneof paid { google.protobuf.Timestamp at = 5; .shop.Order before = 6; }
          optional fixed32 code = 7;
        }
        service Orders { rpc Get(Order) returns (Order) { option idempotency_level = NO_SIDE_EFFECTS; } }"#;

fn decode(data: &[u8]) -> Option<String> {
    Protobuf::parse(SHOP, &[]).unwrap().to_json(None, data, Style::Readable)
}

#[test]
fn values_become_json_in_the_order_of_the_schema() {
    let mut order = vec![2, 2, 0x10, 1, 0x1a, 7, 0x0a, 1, b'a', 0x12, 2, 1, 4];
    order.extend([0x22, 12, 0x0a, 1, b'k', 0x11]);
    order.extend(1.5_f64.to_le_bytes());
    order.extend([0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]);
    order.extend([0x2a, 2, 0x08, 1, 0x3d, 1, 1, 0, 0, 0x78, 1]);
    assert_eq!(
        decode(&order).unwrap(),
        r#"{"id":-1,"state":"PAID","items":[{"sku":"a","counts":[-1,2]}],"rates":{"k":1.5},"at":"1970-01-01T00:00:01.000Z","code":257}"#
    );
    // The nested message Order.Item.
    assert_eq!(decode(&[4, 2, 0, 0x0a, 1, b'b']).unwrap(), r#"{"sku":"b"}"#);
    assert_eq!(decode(&order[..order.len() - 1]), None);
    assert_eq!(decode(&[2, 14]), None);
}

#[test]
fn missing_parts_of_map_entries_are_defaults() {
    let schema = "syntax = \"proto3\"; message Shop { map<string, int32> errors = 1; map<int32, string> names = 2; \
                      map<bool, Shop> shops = 3; map<string, State> states = 4; } enum State { OPEN = 0; }";
    let schema = Protobuf::parse(schema, &[]).unwrap();
    let entries = [0, 0x0a, 2, 0x0a, 0, 0x12, 0, 0x1a, 0, 0x22, 0];
    assert_eq!(
        schema.to_json(None, &entries, Style::Readable).unwrap(),
        r#"{"errors":{"":0},"names":{"0":""},"shops":{"false":{}},"states":{"":"OPEN"}}"#
    );
}

#[test]
fn types_of_registries_are_known_and_others_cost_only_their_field() {
    let schema = r#"import "google/type/date.proto"; import "other.proto"; message Row {
            google.type.Date day = 1; confluent.type.Decimal price = 2; other.Thing thing = 3; int32 id = 4;
            google.protobuf.FieldDescriptorProto.Type type = 5; }"#;
    let schema = Protobuf::parse(schema, &[]).unwrap();
    let mut row = vec![0, 0x0a, 5, 0x08, 0xea, 0x0f, 0x10, 12];
    row.extend([0x12, 6, 0x0a, 2, 0xfb, 0x2e, 0x18, 2]);
    row.extend([0x1a, 1, b'x', 0x20, 7, 0x28, 9]);
    assert_eq!(
        schema.to_json(None, &row, Style::Readable).unwrap(),
        r#"{"day":{"year":2026,"month":12},"price":-12.34,"thing":"x","id":7,"type":"TYPE_STRING"}"#
    );
}

#[test]
fn a_single_field_has_the_last_of_packed_values() {
    let schema = Protobuf::parse("message Row { int32 a = 1; int32 b = 2; }", &[]).unwrap();
    let row = [0, 0x0a, 3, 7, 8, 9, 0x12, 0];
    assert_eq!(schema.to_json(None, &row, Style::Readable).unwrap(), r#"{"a":9}"#);
}

#[test]
fn groups_of_old_schemas_are_messages() {
    let schema = "message Found { repeated group Result = 1 { required string url = 2; } optional int32 n = 3; }";
    let schema = Protobuf::parse(schema, &[]).unwrap();
    let mut found = vec![0, 0x0b, 0x12, 1, b'a', 0x0c, 0x0b, 0x12, 1, b'b', 0x0c, 0x18, 2];
    assert_eq!(
        schema.to_json(None, &found, Style::Readable).unwrap(),
        r#"{"result":[{"url":"a"},{"url":"b"}],"n":2}"#
    );
    found.truncate(found.len() - 3);
    assert_eq!(schema.to_json(None, &found, Style::Readable), None, "the second group has no end");
}

proptest::proptest! {
    #[test]
    fn any_data_becomes_json_or_is_refused(data: Vec<u8>) {
        let json = decode(&[&[2, 2], &*data].concat());
        assert!(json.is_none_or(|json| serde_json::from_str::<serde_json::Value>(&json).is_ok()));
    }

    #[test]
    fn any_schema_is_read_or_refused(text in "(message |enum |[a-z]|[{}=;<>,]| 1|\"|map<|oneof |//|/\\*){0,40}") {
        let _parsed = Protobuf::parse(&text, &[]);
    }
}

#[test]
fn data_cannot_exhaust_the_stack() {
    let mut nested = Vec::new();
    for _ in 0..1_000 {
        let mut outer = vec![0x32];
        let mut size = nested.len();
        while size > 127 {
            outer.push(size as u8 | 0x80);
            size >>= 7;
        }
        outer.push(size as u8);
        outer.extend(nested);
        nested = outer;
    }
    assert_eq!(decode(&[&[2, 2], &*nested].concat()), None);
}
