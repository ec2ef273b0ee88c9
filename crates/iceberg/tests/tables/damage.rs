//! Random damage in records and in the store, from a fixed seed.

use kalda_env::Rng as _;
use kalda_extensions::state::erasure::ErasureTarget;
use kalda_inspect::schemas::{Format, Schema, Schemas, Style};

use super::*;

const VALUE: &str =
    r#"{"id": 7, "tags": ["a", "b"], "inner": {"id": 8, "tags": []}, "sums": {"x": 1.5}}"#;
const SCHEMAS: [(&str, &str); 3] = [
    (
        "AVRO",
        r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": ["null", "long", "string"]},
        {"name": "tags", "type": {"type": "array", "items": "string"}}, {"name": "inner", "type": ["null", "R"], "default": null},
        {"name": "sums", "type": {"type": "map", "values": "double"}, "default": {}}]}"#,
    ),
    (
        "PROTOBUF",
        r#"syntax = "proto3"; message R { oneof o { uint64 id = 1; string text = 5; } repeated string tags = 2; I inner = 3;
        map<string, double> sums = 4; } message I { sint32 id = 1; repeated bool tags = 2; }"#,
    ),
    (
        "JSON",
        r#"{"type": "object", "properties": {"id": {"type": "integer"}, "tags": {"type": "array", "items": {"type": "string"}},
        "inner": {"$ref": "\u0023"}, "sums": {"type": "object", "additionalProperties": {"type": "number"}}}}"#,
    ),
];

fn damage(bytes: &mut Vec<u8>, rng: &SeededRng) {
    let at = rng.below(bytes.len() as u64) as usize;
    match rng.below(8) {
        0 => drop(bytes.remove(at)),
        1 => bytes.insert(at, 0xff),
        2 => bytes[at] = rng.below(256) as u8,
        _ => bytes[at] ^= 1 << rng.below(8),
    }
}

#[tokio::test]
async fn every_damaged_value_becomes_one_row() {
    let rng = SeededRng::new(1);
    for (format, text) in SCHEMAS {
        let mut scene = Scene::new().await;
        let (client, body) =
            (scene.broker.client().build().unwrap(), json!({"schemaType": format, "schema": text}));
        Schemas::send(&client, "POST", "/subjects/t-value/versions", Some(&body)).await.unwrap();
        let mut whole = Vec::new();
        Schema::parse(Format::named(format).unwrap(), text, &[])
            .unwrap()
            .encode(VALUE, Style::Readable, &mut whole)
            .unwrap();
        for _ in 0..5000 {
            let mut value = whole.clone();
            (0..=rng.below(3)).for_each(|_| damage(&mut value, &rng));
            drop(
                scene
                    .producer
                    .send(Record::to("t").value([&[0, 0, 0, 0, 1], &value[..]].concat()))
                    .await
                    .unwrap(),
            );
        }
        scene.producer.flush().await.unwrap();
        scene.wish.settings.mode = Mode::Schema;
        assert_eq!(scene.turn().await, Ok(Progress { rows: 5000, lag: 0 }), "{format}");
    }
}

/// Only data files have checksums, so a change can go unnoticed. But it must not end the process, or cost another file.
#[tokio::test]
async fn a_damaged_object_costs_no_data_file() {
    let (mut scene, rng) = (Scene::new().await, SeededRng::new(2));
    for key in ["a", "b", "c"] {
        // With fixed timestamps, the seed hits the same bytes in each run.
        let record = Record::to("t").partition(0).key(key).value(key).timestamp(HOUR_MS);
        scene.producer.send(record).await.unwrap().await.unwrap();
    }
    scene.turn().await.unwrap();
    let (before, data, writer) = (scene.bucket.clone(), scene.objects(".parquet"), scene.writer());
    for end in ["v2.metadata.json", "list.avro", "open.avro", ".parquet"] {
        let (key, whole) = before.objects().into_iter().find(|it| it.0.ends_with(end)).unwrap();
        for _ in 0..kalda_env::seeded::affordable(250) {
            scene.copy(&before).await;
            // The schema in the header of an Avro file would get most of the damage.
            let (mut content, skipped) =
                (whole.to_vec(), whole.len().saturating_sub(400) * rng.below(2) as usize);
            let mut tail = content.split_off(skipped);
            damage(&mut tail, &rng);
            scene.bucket.put(&key, [content, tail].concat().into()).await.unwrap();
            writer.forget(&scene.wish);
            let _any = writer.turn(&scene.warehouse(), &scene.wish).await;
            assert!(
                scene.objects(".parquet").contains(&data[0]),
                "{:?}",
                scene.bucket.objects()[&key]
            );
            let _any =
                erasures::finish(&mut erasures::erasure(&scene, ErasureTarget::Offset, 2), &scene)
                    .await;
        }
    }
}

#[tokio::test]
async fn a_data_file_that_was_cut_pauses_its_table() {
    let scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    scene.bucket.put(&scene.objects(".parquet")[0], "PAR1".into()).await.unwrap();
    assert!(scene.pause().await.contains("is damaged: it has 4 bytes"));
}

#[tokio::test]
async fn metadata_without_its_current_snapshot_pauses_the_table() {
    let scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    let (key, data) = (scene.objects("v2.metadata.json").remove(0), scene.objects(".parquet"));
    let whole = String::from_utf8(scene.bucket.objects()[&key].to_vec()).unwrap();
    for (old, new) in [
        ("snapshots", "sna0shots"),
        ("current-snapshot-id", "current-sna0shot-id"),
        (r#""current-snapshot-id":"#, r#""current-snapshot-id":-"#),
    ] {
        scene.bucket.put(&key, whole.replace(old, new).into()).await.unwrap();
        assert!(scene.pause().await.contains("lacks its current snapshot"), "{new}");
        assert_eq!(scene.objects(".parquet"), data);
    }
}

#[tokio::test]
async fn a_changed_byte_in_a_data_file_is_found_without_a_reader() {
    let scene = Scene::new().await;
    let (writer, warehouse) = (scene.writer(), scene.warehouse());
    scene.write(0, "a").await;
    writer.turn(&warehouse, &scene.wish).await.unwrap();
    let key = &scene.objects(".parquet")[0];
    let mut content = scene.bucket.objects()[key].to_vec();
    scene.clock.advance(HOUR_MS);
    for is_damaged in [true, false] {
        content[30] ^= 1;
        scene.bucket.put(key, content.clone().into()).await.unwrap();
        for _ in 0..2 {
            let error = writer.turn(&warehouse, &scene.wish).await.err();
            assert_eq!(
                error.map(|it| it.to_string().contains("its bytes have changed")),
                is_damaged.then_some(true)
            );
        }
    }
}
