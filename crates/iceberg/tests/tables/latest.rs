//! Tables with one row for each key.

use std::collections::BTreeMap;

use kalda_bucket::Fault;
use kalda_env::Rng as _;
use kalda_extensions::state::erasure::ErasureTarget;
use kalda_inspect::schemas::Format::{Avro, Json, Protobuf};

use super::columns::{avro, record, show};
use super::erasures::{erasure, finish, traces};
use super::*;

pub(crate) async fn scene() -> Scene {
    let mut scene = Scene::new().await;
    scene.wish.settings.rows = Rows::Latest;
    scene
}

/// For keys with schemas, and values without.
async fn with_any_values() -> Scene {
    let mut scene = Scene::with_schemas().await;
    (scene.wish.settings.rows, scene.wish.settings.errors) = (Rows::Latest, Errors::Continue);
    scene
}

pub(crate) async fn offsets(scene: &Scene) -> Vec<i64> {
    let mut all = Vec::new();
    scene
        .warehouse()
        .rows(&scene.wish.settings.name, |row| all.push(row.place.unwrap().1))
        .await
        .unwrap();
    all.sort_unstable();
    all
}

#[tokio::test]
async fn the_table_equals_a_map_through_faults_merges_and_erasures() {
    equals_a_map("file").await;
}

#[tokio::test]
async fn the_table_equals_a_map_with_shared_delete_files() {
    equals_a_map("partition").await;
}

async fn equals_a_map(granularity: &str) {
    let (scene, rng) = (scene().await, SeededRng::new(4));
    scene.turn().await.unwrap();
    scene.set_granularity(granularity).await;
    let (writer, warehouse, mut model, mut end) =
        (scene.writer(), scene.warehouse(), BTreeMap::new(), 0);
    for round in 0..21 {
        for _ in 0..12 {
            let key = rng.below(150).to_string();
            let (record, is_deleted) =
                (Record::to("t").partition(0).key(key.clone()).timestamp(1), rng.below(5) == 0);
            drop(
                scene
                    .producer
                    .send(if is_deleted { record } else { record.value("v") })
                    .await
                    .unwrap(),
            );
            if is_deleted {
                model.remove(&key)
            } else {
                model.insert(key, end)
            };
            end += 1;
        }
        scene.producer.flush().await.unwrap();
        scene.clock.advance(HOUR_MS);
        scene
            .bucket
            .set_fault_after(rng.below(60), [Fault::Unavailable, Fault::LoseResponse][round % 2]);
        let _any = writer.turn(&warehouse, &scene.wish).await;
        scene.bucket.set_fault(None);
        if round % 5 == 4 {
            scene.turn().await.unwrap();
        }
        writer.turn(&warehouse, &scene.wish).await.unwrap();
        if round % 7 == 6 {
            let target = ErasureTarget::key(model.pop_first().unwrap().0.as_bytes(), [1; 16]);
            finish(&mut erasure(&scene, target, end), &scene).await.unwrap();
        }
        let mut expected = Vec::from_iter(model.values().copied());
        expected.sort_unstable();
        assert_eq!(offsets(&scene).await, expected, "round {round}");
    }
    scene.clock.advance(HOUR_MS);
    scene.turn().await.unwrap();
    assert!(scene.objects(".parquet").len() < 20);
}

#[tokio::test]
async fn an_erasure_finds_a_deleted_row_in_its_file_and_in_earlier_snapshots() {
    for (keys, delete_files) in [("a b zsecret", 1), ("a zsecret", 0)] {
        let scene = scene().await;
        scene.write(0, keys).await;
        scene.turn().await.unwrap();
        scene.send(Record::to("t").partition(0).key("zsecret")).await;
        scene.turn().await.unwrap();
        assert_eq!(scene.objects("deletes.parquet").len(), delete_files);
        finish(&mut erasure(&scene, ErasureTarget::key(b"zsecret", [1; 16]), 4), &scene)
            .await
            .unwrap();
        assert_eq!((scene.keys().await + " zsecret", traces(&scene)), (keys.to_owned(), vec![]));
    }
}

#[tokio::test]
async fn offsets_decide_within_a_partition_and_timestamps_between_two() {
    let scene = scene().await;
    for (partition, timestamp, offset) in [(0, 9, 0), (0, 8, 1), (0, 5, 2), (1, 4, 2), (1, 6, 1)] {
        scene
            .send(Record::to("t").partition(partition).key("k").value("v").timestamp(timestamp))
            .await;
        scene.turn().await.unwrap();
        assert_eq!(offsets(&scene).await, [offset]);
    }
}

#[tokio::test]
async fn a_tombstone_also_deletes_an_older_value_that_is_read_later() {
    let mut scene = scene().await;
    scene.send(Record::to("t").partition(0).key("k").timestamp(2)).await;
    scene.send(Record::to("t").partition(1).key("bad").value(vec![0xff])).await;
    scene.send(Record::to("t").partition(1).key("k").value("v").timestamp(1)).await;
    scene.pause().await;
    scene.wish.settings.errors = Errors::Continue;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "bad");
}

#[tokio::test]
async fn a_forgotten_tombstone_also_deletes_an_older_value_that_is_written_later() {
    let scene = scene().await;
    let record = |partition, key| Record::to("t").partition(partition).key(key);
    for key in ["old", "new"] {
        scene.send(record(0, key).timestamp(5)).await;
    }
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "");
    for (key, timestamp) in [("old", 4), ("other", 4), ("new", 6)] {
        scene.send(record(1, key).value("v").timestamp(timestamp)).await;
    }
    scene.turn().await.unwrap();
    assert_eq!(offsets(&scene).await, [1, 2]);
    // Within its partition, the offset decides.
    scene.send(record(0, "old").value("v").timestamp(1)).await;
    scene.turn().await.unwrap();
    assert_eq!(offsets(&scene).await, [1, 2, 2]);
    // The key has a row again, so its tombstone no longer counts.
    scene.send(record(1, "old").value("v").timestamp(2)).await;
    scene.turn().await.unwrap();
    assert_eq!(offsets(&scene).await, [1, 2, 3]);
}

#[tokio::test]
async fn only_the_last_record_of_a_partition_can_delete_a_late_value() {
    let scene = scene().await;
    let record = |partition, key, ms| Record::to("t").partition(partition).key(key).timestamp(ms);
    let first = [record(0, "a", 100), record(0, "b", 100).value("v"), record(0, "b", 50)];
    let second = [record(0, "a", 20), record(1, "a", 50), record(1, "b", 70)];
    for records in [first, second.map(|record| record.value("v"))] {
        for record in records {
            scene.send(record).await;
        }
        scene.turn().await.unwrap();
    }
    assert_eq!(offsets(&scene).await, [0, 1]);
}

#[tokio::test]
async fn a_value_that_does_not_decode_replaces_no_row() {
    let scene = scene().await;
    scene.write(0, "k").await;
    scene.send(Record::to("t").partition(0).key("k").value(vec![0xff])).await;
    assert!(scene.pause().await.starts_with("offset 1 of partition 0: the value is no text"));
    assert_eq!(offsets(&scene).await, [0]);
}

/// As Connect's `JsonConverter` writes a struct by default.
fn with_schema(fields: &Value, payload: &Value) -> String {
    json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string()
}

#[tokio::test]
async fn events_of_debezium_with_their_schema_need_no_subject() {
    let price = json!({"field": "price", "type": "bytes", "optional": true,
        "name": "org.apache.kafka.connect.data.Decimal",
        "parameters": {"scale": "2", "connect.decimal.precision": "10"}});
    let point = json!({"field": "at", "type": "struct", "name": "io.debezium.data.geometry.Point",
        "fields": [{"field": "x", "type": "double"}]});
    let row = json!({"type": "struct", "name": "shop.orders.Value", "fields": [price, point]});
    let document = json!({"type": "string", "name": "io.debezium.data.Json"});
    for (kind, after, shown) in [
        (row, json!({"price": "B88=", "at": {"x": "NaN"}}), "at.x=NaN price=19.99"),
        (document, json!(r#"{"_id": 1}"#), r#"after={"_id": 1}"#),
    ] {
        let mut scene = scene().await;
        (scene.wish.settings.mode, scene.wish.settings.envelope) =
            (Mode::Schema, Envelope::Debezium);
        let mut fields = json!([kind, kind, {"field": "op", "type": "string"}]);
        for (at, name) in ["before", "after"].into_iter().enumerate() {
            (fields[at]["field"], fields[at]["optional"]) = (name.into(), true.into());
        }
        let event = |id_type: &str, payload: Value| {
            let key = with_schema(&json!([{"field": "id", "type": id_type}]), &json!({"id": 1}));
            Record::to("t").partition(0).key(key).value(with_schema(&fields, &payload))
        };
        let created = scene.row_of(event("int32", json!({"after": after, "op": "c"}))).await;
        assert_eq!((&*show(&created), &*created["_kafka_key_json"]), (shown, r#"{"id":1}"#));
        scene.send(event("int64", json!({"before": after, "op": "d"}))).await;
        scene.turn().await.unwrap();
        assert!(offsets(&scene).await.is_empty());
    }
}

#[tokio::test]
async fn an_event_of_debezium_deletes_a_late_value_without_a_tombstone() {
    let mut scene = scene().await;
    (scene.wish.settings.mode, scene.wish.settings.envelope) = (Mode::Schema, Envelope::Debezium);
    let row = |name: &str| {
        json!({"field": name, "type": "struct", "optional": true, "name": "Value",
            "fields": [{"field": "n", "type": "int32"}]})
    };
    let fields = json!([row("before"), row("after"), {"field": "op", "type": "string"}]);
    let event = |partition, key, payload: Value, ms| {
        let value = with_schema(&fields, &payload);
        Record::to("t").partition(partition).key(key).value(value).timestamp(ms)
    };
    scene.send(event(0, "gone", json!({"before": {"n": 1}, "op": "d"}), 5)).await;
    scene.turn().await.unwrap();
    for key in ["gone", "other"] {
        scene.send(event(1, key, json!({"after": {"n": 1}, "op": "c"}), 4)).await;
    }
    scene.turn().await.unwrap();
    assert_eq!(offsets(&scene).await, [1]);
}

#[tokio::test]
async fn a_table_keeps_its_kind_of_rows() {
    let mut scene = scene().await;
    assert_eq!(
        show(&scene.row_of(Record::to("t").value("v")).await),
        "_kafka_error=the record has no key"
    );
    scene.wish.settings.rows = Rows::All;
    assert!(scene.pause().await.starts_with("the table continues only with iceberg.rows=latest"));
}

#[tokio::test]
async fn events_of_debezium_change_one_row_whatever_the_schema_of_its_key() {
    let mut scene = Scene::with_schemas().await;
    (scene.wish.settings.rows, scene.wish.settings.envelope) = (Rows::Latest, Envelope::Debezium);
    let row = record("Value", json!({"tags": {"type": "array", "items": "string"}}));
    let schema = avro(json!({"before": ["null", row], "after": ["null", "Value"], "op": "string"}));
    let event = async |kind: &str, operation: &str, tag: Option<&str>| {
        let key = scene.encode("t-key", Avro, &avro(json!({"id": kind})), &json!({"id": 1})).await;
        let value = json!({"before": {"tags": ["old"]}, "after": tag.map(|it| json!({"tags": [it]})), "op": operation});
        Record::to("t")
            .partition(0)
            .key(key)
            .value(scene.encode("t-value", Avro, &schema, &value).await)
    };
    assert_eq!(show(&scene.row_of(event("int", "c", Some("a")).await).await), "tags.0=a");
    assert_eq!(show(&scene.row_of(event("long", "u", Some("b")).await).await), "tags.0=b");
    assert_eq!(offsets(&scene).await, [1]);
    scene.send(event("int", "d", None).await).await;
    scene.send(event("int", "t", None).await).await;
    assert!(scene.pause().await.contains("the source was truncated"));
    assert!(offsets(&scene).await.is_empty());
}

#[tokio::test]
async fn a_tombstone_also_deletes_an_older_value_behind_an_open_transaction() {
    let scene = scene().await;
    let client = scene.broker.client().set("transactional.id", "x").build().unwrap();
    let producer = client.producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    write(&producer, 1, "late").await;
    scene.send(Record::to("t").partition(1).key("k").value("v").timestamp(1)).await;
    for key in ["k", "other"] {
        scene.send(Record::to("t").partition(0).key(key).timestamp(2)).await;
    }
    scene.turn().await.unwrap();
    assert!(!scene.keys().await.contains("other"));
    producer.commit_transaction().await.unwrap();
    while scene.turn().await.unwrap().rows == 0 {}
    assert_eq!(scene.keys().await, "late");
}

#[tokio::test]
async fn compaction_during_the_first_backlog_pauses_the_table() {
    let mut scene = scene().await;
    scene.set(&[("internal.segment.bytes", "300"), ("delete.retention.ms", "0")]).await;
    scene.write(0, "k").await;
    scene.send(Record::to("t").partition(0).key("bad").value(vec![0xff])).await;
    scene.send(Record::to("t").partition(0).key("k")).await;
    scene.wish.settings.errors = Errors::Pause;
    scene.write(0, &"z".repeat(90)).await;
    scene.pause().await;
    scene.set(&[("cleanup.policy", "compact")]).await;
    while !scene.is_compacted().await {}
    scene.wish.settings.errors = Errors::Keep;
    assert!(scene.pause().await.contains("were compacted before the table got them"));

    // What was compacted before a table began is no loss.
    scene.wish.settings.name = Name::parse("new").unwrap();
    for _ in 0..2 {
        assert!(scene.pause().await.contains("no text in UTF-8"));
    }
}

#[tokio::test]
async fn keys_of_different_messages_differ() {
    let scene = with_any_values().await;
    let schema =
        r#"syntax = "proto3"; message User { int32 id = 1; } message Shop { int32 id = 1; }"#;
    let user = scene.encode("t-key", Protobuf, schema, &json!({"id": 1})).await;
    let shop = [&user[..5], &[2, 2], &user[6..]].concat();
    scene.row_of(Record::to("t").key(user).value("v")).await;
    let row = scene.row_of(Record::to("t").key(shop).value("v")).await;
    assert_eq!(offsets(&scene).await, [0, 1]);
    assert_eq!(row["_kafka_key_json"], r#"{"Shop":{"id":1}}"#);
}

#[tokio::test]
async fn keys_of_different_records_differ_whatever_their_namespace() {
    let scene = with_any_values().await;
    for name in ["Customer", "Order", "shop.Customer"] {
        let schema = record(name, json!({"id": "int"})).to_string();
        let key = scene.encode("t-key", Avro, &schema, &json!({"id": 1})).await;
        scene.row_of(Record::to("t").key(key).value("v")).await;
    }
    assert_eq!(offsets(&scene).await, [1, 2]);
}

#[tokio::test]
async fn a_key_stays_the_same_while_aliases_rename_its_record() {
    let scene = with_any_values().await;
    for names in ["Customer", "Order", "Client Customer", "Sale Order", "Buyer Client", "Buyer"] {
        let names = Vec::from_iter(names.split(' '));
        let mut schema = record(names[0], json!({"id": "int"}));
        schema["aliases"] = json!(names[1..]);
        let key = scene.encode("t-key", Avro, &schema.to_string(), &json!({"id": 1})).await;
        scene.row_of(Record::to("t").key(key).value("v")).await;
    }
    assert_eq!(offsets(&scene).await, [3, 5]);
}

#[tokio::test]
async fn a_key_stays_the_same_when_its_schema_gains_a_field() {
    let scene = with_any_values().await;
    let older = record("Key", json!({"id": "int"}));
    let mut newer = older.clone();
    newer["fields"]
        .as_array_mut()
        .unwrap()
        .push(json!({"name": "region", "type": "string", "default": "eu"}));
    let key = async |schema: &serde_json::Value, key| {
        Record::to("t")
            .partition(0)
            .key(scene.encode("t-key", Avro, &schema.to_string(), &key).await)
    };
    scene.row_of(key(&older, json!({"id": 1})).await.value("v")).await;
    for (id, region) in [(2, "eu"), (1, "us")] {
        scene.row_of(key(&newer, json!({"id": id, "region": region})).await.value("v")).await;
    }
    scene.send(key(&newer, json!({"id": 1, "region": "eu"})).await).await;
    scene.row_of(key(&older, json!({"id": 2})).await.value("v")).await;
    assert_eq!(offsets(&scene).await, [2, 4]);
}

#[tokio::test]
async fn a_missing_field_of_a_key_has_its_first_default() {
    let avro = |default: Option<&str>| {
        let mut schema = record("Key", json!({"id": "int"}));
        let region =
            default.map(|text| json!({"name": "region", "type": "string", "default": text}));
        schema["fields"].as_array_mut().unwrap().extend(region);
        schema
    };
    let json_schema = |default: Option<&str>| match default {
        Some(text) => json!({"properties": {"region": {"default": text}}}),
        None => json!({}),
    };
    let defaults = [None, Some("eu"), Some("us")];
    for (format, versions) in [(Avro, defaults.map(avro)), (Json, defaults.map(json_schema))] {
        let scene = with_any_values().await;
        for (version, key) in [
            (0, json!({"id": 1})),
            (1, json!({"id": 2, "region": "eu"})),
            (2, json!({"id": 1, "region": "us"})),
            (2, json!({"id": 2, "region": "us"})),
            (2, json!({"id": 1, "region": "eu"})),
            (0, json!({"id": 2})),
        ] {
            let key = scene.encode("t-key", format, &versions[version].to_string(), &key).await;
            scene.row_of(Record::to("t").partition(0).key(key).value("v")).await;
        }
        assert_eq!(offsets(&scene).await, [2, 3, 4, 5], "{format:?}");
    }
}

#[tokio::test]
async fn of_keys_that_a_new_default_makes_equal_the_newest_stays() {
    let (bare, full) = (|id| json!({"id": id}), |id| json!({"id": id, "region": "eu"}));
    let json_schemas = [json!({}), json!({"properties": {"region": {"default": "eu"}}})];
    let message =
        |label| format!("syntax = 'proto3'; message K {{ int32 id = 1; {label} int32 n = 2; }}");
    let zero = |id| json!({"id": id, "n": 0});
    let formats: [(_, _, &dyn Fn(i32) -> Value); 2] = [
        (Json, json_schemas.map(|schema| schema.to_string()), &full),
        (Protobuf, ["optional", ""].map(message), &zero),
    ];
    for (format, versions, full) in formats {
        let scene = with_any_values().await;
        let write = async |version: usize, key: Value| {
            let key = scene.encode("t-key", format, &versions[version], &key).await;
            scene.row_of(Record::to("t").key(key).value("v")).await;
        };
        for key in [bare(1), full(2), full(1), bare(2), bare(3)] {
            write(0, key).await;
        }
        assert_eq!(offsets(&scene).await, [0, 1, 2, 3, 4], "{format:?}");
        write(1, bare(4)).await;
        assert_eq!(offsets(&scene).await, [2, 3, 4, 5], "{format:?}");
    }
}

#[tokio::test]
async fn a_row_that_a_new_default_removes_outdates_no_new_record() {
    let versions = [json!({}), json!({"properties": {"n": {"default": 7}}})];
    // The partition and the timestamp of each record. Each wins against the next or the previous one.
    for (places, offset) in [([(0, 3), (1, 2), (0, 1)], 1), ([(0, 3), (0, 1), (1, 2)], 0)] {
        let scene = with_any_values().await;
        let keys = [(0, json!({"id": 1})), (0, json!({"id": 1, "n": 7})), (1, json!({"id": 1}))];
        for ((partition, timestamp), (version, key)) in places.into_iter().zip(keys) {
            let key = scene.encode("t-key", Json, &versions[version].to_string(), &key).await;
            let record = Record::to("t").partition(partition).timestamp(timestamp);
            scene.send(record.key(key).value("v")).await;
            scene.turn().await.unwrap();
        }
        assert_eq!(offsets(&scene).await, [offset], "{places:?}");
    }
}

#[tokio::test]
async fn a_name_that_goes_to_another_field_of_the_key_pauses_the_table() {
    let mut scene = with_any_values().await;
    scene.wish.settings.errors = Errors::Keep;
    for fields in ["int32 id = 1;", "int32 old = 1; int32 id = 2;"] {
        let schema = format!("syntax = 'proto3'; message K {{ {fields} }}");
        let key = scene.encode("t-key", Protobuf, &schema, &json!({"id": 7})).await;
        scene.send(Record::to("t").partition(0).key(key)).await;
    }
    assert!(scene.pause().await.starts_with("id names different fields"));
}

#[tokio::test]
async fn the_order_of_a_map_in_a_key_does_not_count() {
    let scene = with_any_values().await;
    let schema = record("Key", json!({"tags": {"type": "map", "values": "int"}})).to_string();
    let id = &scene.encode("t-key", Avro, &schema, &json!({"tags": {}})).await[..5];
    for map in
        [b"\x04\x02a\x02\x02b\x04\0", b"\x04\x02b\x04\x02a\x02\0", b"\x04\x02b\x02\x02a\x04\0"]
    {
        scene.row_of(Record::to("t").partition(0).key([id, map].concat()).value("v")).await;
    }
    assert_eq!(offsets(&scene).await, [1, 2]);
}

#[tokio::test]
async fn keys_without_a_schema_are_equal_if_a_user_sees_them_alike() {
    let scene = with_any_values().await;
    let pairs: [[&[u8]; 2]; 5] = [
        [br#"{"a":1.0}"#, br#"{"a":1e0}"#],
        [br#"a"b"#, br#""a\"b""#],
        [br#"{"a":1,"b":2}"#, br#"{"b": 2, "a": 1}"#],
        [&7_i32.to_be_bytes(), &7_i64.to_be_bytes()],
        [b"anna", br#""anna""#],
    ];
    for key in pairs.concat() {
        scene.row_of(Record::to("t").partition(0).key(key.to_vec()).value("v")).await;
    }
    assert_eq!(offsets(&scene).await, [1, 3, 5, 7, 9]);
}

#[tokio::test]
async fn events_of_debezium_mend_and_delete_a_row_that_does_not_fit() {
    let zoned = json!({"type": "string", "connect.name": "io.debezium.time.ZonedTimestamp"});
    let row = record("Value", json!({"at": zoned}));
    let in_avro =
        avro(json!({"before": ["null", row], "after": ["null", "Value"], "op": "string"}));
    let row = json!({"properties": {"at": {"type": "string", "format": "date-time"}}});
    let in_json = json!({"properties": {"before": row, "after": row, "op": {"type": "string"}}});
    for (format, schema) in [(Avro, in_avro), (Json, in_json.to_string())] {
        let mut scene = Scene::with_schemas().await;
        (scene.wish.settings.rows, scene.wish.settings.envelope) =
            (Rows::Latest, Envelope::Debezium);
        scene.wish.settings.errors = Errors::Continue;
        let event = async |operation: &str, at: Option<&str>| {
            let value = json!({"before": {"at": "soon"}, "after": at.map(|it| json!({"at": it})), "op": operation});
            Record::to("t")
                .partition(0)
                .key("k")
                .value(scene.encode("t-value", format, &schema, &value).await)
        };
        assert!(
            show(&scene.row_of(event("u", Some("later")).await).await).starts_with("_kafka_error=")
        );
        let mended = scene.row_of(event("u", Some("2026-03-01T12:00:00Z")).await).await;
        assert!(show(&mended).starts_with("at="), "{mended:?}");
        scene.send(event("d", None).await).await;
        scene.turn().await.unwrap();
        assert!(offsets(&scene).await.is_empty());
    }
}

#[tokio::test]
async fn no_placeholder_of_debezium_replaces_a_value() {
    let mut scene = Scene::with_schemas().await;
    (scene.wish.settings.rows, scene.wish.settings.envelope) = (Rows::Latest, Envelope::Debezium);
    let text = json!({"type": "string"});
    let row = json!({"text": text, "numbers": {"type": "array", "items": {"type": "integer"}}});
    let schema = json!({"properties": {"after": {"properties": row}, "op": text}});
    scene.encode("t-value", Json, &schema.to_string(), &json!({})).await;
    let update = |row: Value| {
        Record::to("t").partition(0).key("k").value(json!({"after": row, "op": "u"}).to_string())
    };
    let word = "__debezium_unavailable_value";
    let lacking = [
        json!({"text": "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="}),
        json!({"text": word}),
        json!({"added": word}),
        json!({"added": ["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]}),
        json!({"numbers": word.as_bytes()}),
    ];
    for (round, row) in (0..).zip(lacking) {
        scene.send(update(json!({"text": format!("about {word}")}))).await;
        scene.send(update(row)).await;
        scene.wish.settings.errors = Errors::Keep;
        assert!(scene.pause().await.contains("REPLICA IDENTITY FULL"));
        assert_eq!(offsets(&scene).await, [round * 2]);
        scene.wish.settings.errors = Errors::Continue;
        scene.turn().await.unwrap();
    }
}

#[tokio::test]
async fn another_programs_delete_files_pause_the_table_before_it_writes_a_file() {
    let scene = scene().await;
    for keys in ["a b c d", "a"] {
        scene.write(0, keys).await;
        scene.turn().await.unwrap();
    }
    // No file has the UUID of the table in its name now.
    scene.change_metadata(|it| it["table-uuid"] = "other".into()).await;
    scene.write(0, "b").await;
    let before = scene.objects("");
    assert!(scene.pause().await.starts_with("it has delete files"));
    assert_eq!(scene.objects(""), before);
}

#[tokio::test]
async fn a_view_that_hides_changes_of_a_key_pauses_the_table() {
    let mut scene = scene().await;
    scene.wish.hides_updates = true;
    scene.write(0, "a").await;
    assert!(scene.pause().await.contains("Add else=tombstone"));
}
