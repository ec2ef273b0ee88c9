//! An erasure reaches all tables of a topic.

use kalda_bucket::Fault;
use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order, SetAside};
use kalda_iceberg::{Erasure, missing};

use super::*;

pub(crate) fn erasure(scene: &Scene, target: ErasureTarget, end: i64) -> Erasure {
    let bounds = [(0, Bound { end, epoch: 0 })].into();
    let order =
        Order { id: 1, time_ms: 0, by: String::new(), target, bounds, set_aside: SetAside::Await };
    Erasure::new(order, "t", vec![scene.wish.source_id.clone()])
}

pub(crate) async fn finish(erasure: &mut Erasure, scene: &Scene) -> Result<(), Error> {
    while !erasure.step(&scene.warehouse()).await? {}
    Ok(())
}

/// The footer of a data file and a manifest both have the lowest and the highest value as plain text.
pub(crate) fn traces(scene: &Scene) -> Vec<String> {
    let all = scene.bucket.objects().into_iter();
    all.filter(|it| it.1.windows(7).any(|it| it == b"zsecret")).map(|it| it.0).collect()
}

#[tokio::test]
async fn no_object_keeps_a_trace_although_the_erasure_fails_at_any_request() {
    let mut scene = Scene::new().await;
    for keys in ["a zsecret b", "zsecret", "c"] {
        scene.write(0, keys).await;
        scene.turn().await.unwrap();
    }
    assert!(traces(&scene).iter().any(|it| it.ends_with(".avro")));
    let (before, target) = (scene.bucket.clone(), ErasureTarget::key(b"zsecret", [1; 16]));
    for fault in [Fault::Unavailable, Fault::LoseResponse] {
        for step in 0.. {
            scene.copy(&before).await;
            scene.bucket.set_fault_after(step, fault);
            let mut erasure = erasure(&scene, target, 5);
            let is_whole = finish(&mut erasure, &scene).await.is_ok();
            scene.bucket.set_fault(None);
            finish(&mut erasure, &scene).await.unwrap();
            assert_eq!(
                (scene.keys().await, traces(&scene)),
                ("a b c".to_owned(), vec![]),
                "{fault:?} at {step}"
            );
            assert_eq!((erasure.count, erasure.unreached), (2, vec![]));
            if is_whole {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_json_key_is_found_with_its_fields_in_any_order() {
    let scene = Scene::new().await;
    scene.write(0, r#"{"y":2,"x":1} {"y":1,"x":2}"#).await;
    scene.turn().await.unwrap();
    let mut erasure = erasure(&scene, ErasureTarget::key(br#"{"x":1,"y":2}"#, [1; 16]), 2);
    finish(&mut erasure, &scene).await.unwrap();
    assert_eq!(scene.keys().await, r#"{"y":1,"x":2}"#);
}

#[tokio::test]
async fn only_a_key_is_found_in_the_table_of_an_earlier_topic() {
    let mut scene = Scene::new().await;
    scene.write(0, "a b").await;
    scene.write(1, "zsecret").await;
    scene.turn().await.unwrap();
    finish(&mut erasure(&scene, ErasureTarget::Offset, 2), &scene).await.unwrap();
    assert_eq!(scene.keys().await, "a zsecret");
    scene.wish.source_id = "later".to_owned();
    let mut by_offset = erasure(&scene, ErasureTarget::Offset, 1);
    finish(&mut by_offset, &scene).await.unwrap();
    assert!(by_offset.unreached[0].starts_with("the table kalda.t has an earlier topic"));
    finish(&mut erasure(&scene, ErasureTarget::key(b"zsecret", [1; 16]), 1), &scene).await.unwrap();
    assert_eq!((scene.keys().await, traces(&scene)), ("a".to_owned(), vec![]));
}

#[tokio::test]
async fn the_files_of_a_dropped_table_are_named() {
    let scene = Scene::new().await;
    scene.write(0, "zsecret").await;
    scene.turn().await.unwrap();
    for key in [scene.objects(".json"), scene.objects(".text")].concat() {
        scene.bucket.delete(&key).await.unwrap();
    }
    for gone in [Vec::new(), scene.objects(".parquet")] {
        for key in gone {
            scene.bucket.delete(&key).await.unwrap();
        }
        let mut erasure = erasure(&scene, ErasureTarget::Offset, 1);
        finish(&mut erasure, &scene).await.unwrap();
        assert_eq!(erasure.unreached, ["the files of the dropped table kalda.t"]);
    }
}

#[tokio::test]
async fn a_noted_table_is_found_without_its_marker_and_missed_without_its_metadata() {
    let scene = Scene::new().await;
    scene.write(0, "zsecret").await;
    scene.turn().await.unwrap();
    let (warehouse, noted) = (scene.warehouse(), ["s3://lake/of/kalda/t".to_owned()]);
    scene.bucket.delete("topic-tables/of-t/of-t/kalda.t").await.unwrap();
    assert_eq!(warehouse.find_all("t", &[], &noted).await, Ok(true));
    finish(&mut erasure(&scene, ErasureTarget::Offset, 1), &scene).await.unwrap();
    assert_eq!(scene.keys().await, "");
    let elsewhere = "s3://other/kalda/t".to_owned();
    assert_eq!(
        warehouse.find_all("t", &[], std::slice::from_ref(&elsewhere)).await,
        Err(missing(&elsewhere, "t"))
    );
    for key in [scene.objects(".json"), scene.objects(".text")].concat() {
        scene.bucket.delete(&key).await.unwrap();
    }
    assert_eq!(warehouse.find_all("t", &[], &noted).await, Err(missing(&noted[0], "t")));
}

#[tokio::test]
async fn an_erasure_that_finds_nothing_keeps_the_snapshots() {
    let scene = Scene::new().await;
    for key in ["a", "b"] {
        scene.write(0, key).await;
        scene.turn().await.unwrap();
    }
    finish(&mut erasure(&scene, ErasureTarget::key(b"zsecret", [1; 16]), 2), &scene).await.unwrap();
    assert_eq!(scene.objects("list.avro").len(), 3);
}

#[tokio::test]
async fn a_dropped_table_is_named_in_the_folder_that_its_catalog_has_chosen() {
    let scene = Scene::new().await;
    scene.turn().await.unwrap();
    scene
        .change_metadata(|it| {
            it["location"] = "s3://lake/of/kalda/t_1".into();
            ["snapshots", "refs", "current-snapshot-id"]
                .iter()
                .for_each(|name| _ = it.as_object_mut().unwrap().remove(*name));
        })
        .await;
    scene.write(0, "zsecret").await;
    scene.turn().await.unwrap();
    for key in [scene.objects(".json"), scene.objects(".text")].concat() {
        scene.bucket.delete(&key).await.unwrap();
    }
    let mut erasure = erasure(&scene, ErasureTarget::Offset, 1);
    finish(&mut erasure, &scene).await.unwrap();
    assert_eq!(erasure.unreached, ["the files of the dropped table kalda.t"]);
}

#[tokio::test]
async fn a_table_that_forbids_deletions_keeps_the_files_that_it_does_not_show() {
    let scene = Scene::new().await;
    for key in ["a", "b"] {
        scene.write(0, key).await;
        scene.turn().await.unwrap();
    }
    scene
        .change_metadata(|it| {
            it["properties"]["gc.enabled"] = "false".into();
            it["snapshots"].as_array_mut().unwrap().remove(0);
        })
        .await;
    let (before, mut erasure) = (scene.objects(""), erasure(&scene, ErasureTarget::Offset, 1));
    scene.turn().await.unwrap();
    finish(&mut erasure, &scene).await.unwrap();
    assert!(before.iter().all(|it| scene.bucket.objects().contains_key(it)));
    assert!(erasure.unreached[0].starts_with("the earlier snapshots of the table kalda.t"));
}

#[tokio::test]
async fn a_rollback_pauses_the_table_also_after_an_erasure() {
    let mut scene = Scene::new().await;
    for keys in ["a zsecret", "b"] {
        scene.write(0, keys).await;
        scene.turn().await.unwrap();
    }
    let choose = |number: usize| {
        move |it: &mut Value| {
            it["current-snapshot-id"] = it["snapshots"][number]["snapshot-id"].clone();
            it["refs"]["main"]["snapshot-id"] = it["current-snapshot-id"].clone();
        }
    };
    scene.change_metadata(choose(0)).await;
    assert!(scene.pause().await.contains("rolled back"));
    scene.change_metadata(choose(1)).await;
    scene.turn().await.unwrap();
    scene.change_metadata(choose(0)).await;
    finish(&mut erasure(&scene, ErasureTarget::Offset, 2), &scene).await.unwrap();
    assert_eq!(traces(&scene), [""; 0]);
    assert!(scene.pause().await.contains("rolled back"));
    for errors in [Errors::Continue, Errors::Keep] {
        scene.wish.settings.errors = errors;
        scene.turn().await.unwrap();
    }
}
