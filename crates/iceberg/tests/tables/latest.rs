//! Tables with one row for each key.

use std::collections::BTreeMap;

use kalda_bucket::Fault;
use kalda_env::Rng as _;
use kalda_extensions::state::erasure::ErasureTarget;
use kalda_inspect::schemas::Format::Avro;

use super::columns::{avro, record, show};
use super::erasures::{erasure, finish, traces};
use super::*;

async fn scene() -> Scene {
    let mut scene = Scene::new().await;
    scene.wish.settings.rows = Rows::Latest;
    scene
}

async fn offsets(scene: &Scene) -> Vec<i64> {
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
    let (scene, rng) = (scene().await, SeededRng::new(4));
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
        scene.producer.flush().await;
        scene.clock.advance(HOUR_MS);
        scene
            .bucket
            .set_fault_after(rng.below(60), [Fault::Unavailable, Fault::LoseResponse][round % 2]);
        let _any = writer.turn(&warehouse, &scene.wish).await;
        scene.bucket.set_fault(None);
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
    scene.wish.settings.errors = Errors::Pause;
    scene.pause().await;
    scene.wish.settings.errors = Errors::Keep;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "bad");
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
    let lacking =
        scene.row_of(event("long", "u", Some("__debezium_unavailable_value")).await).await;
    assert!(lacking["_kafka_error"].ends_with("REPLICA IDENTITY FULL"));
    assert_eq!(offsets(&scene).await, [1]);
    scene.send(event("int", "d", None).await).await;
    scene.send(event("int", "t", None).await).await;
    assert!(scene.pause().await.contains("the source was truncated"));
    assert!(offsets(&scene).await.is_empty());
}
