//! Files and snapshots stay few.

use kalda_iceberg::Owner;

use super::*;

/// `cargo xtask bench --only tables` has a whole day.
#[tokio::test]
async fn many_commits_leave_few_files_and_snapshots() {
    let mut scene = Scene::new().await;
    scene.wish.settings.retention_ms = 300_000;
    let (warehouse, writer, keys) =
        (scene.warehouse(), scene.writer(), Vec::from_iter((0..120).map(|it| it.to_string())));
    for key in &keys {
        scene.write(0, key).await;
        scene.clock.advance(60_000);
        writer.turn(&warehouse, &scene.wish).await.unwrap();
        assert!(scene.metadata().1["snapshots"].as_array().unwrap().len() < 15);
        // The lists of five expired snapshots wait for the next cleanup.
        assert!(scene.objects("list.avro").len() < 20 && scene.objects(".json").len() <= 10);
    }
    assert!(scene.objects("list.avro").len() > 5, "the snapshots of the last five minutes stay");
    for _ in 0..2 {
        scene.clock.advance(HOUR_MS);
        writer.turn(&warehouse, &scene.wish).await.unwrap();
    }
    assert_eq!(scene.keys().await, keys.join(" "));
    assert!(scene.objects(".parquet").len() < 12, "{:?}", scene.objects(".parquet"));
    assert_eq!(scene.objects(".avro").len(), 2);
}

#[tokio::test]
async fn manifests_outlast_a_cleanup_after_another_program_has_expired_their_snapshots() {
    for row_retention_ms in [None, Some(100 * HOUR_MS)] {
        let mut scene = Scene::new().await;
        scene.wish.settings.row_retention_ms = row_retention_ms;
        expire_beside_the_writer(&scene).await;
    }
}

async fn expire_beside_the_writer(scene: &Scene) {
    let (warehouse, writer) = (scene.warehouse(), scene.writer());
    for key in ["a", "b", "c"] {
        scene.write(0, key).await;
        writer.turn(&warehouse, &scene.wish).await.unwrap();
    }
    let before = scene.objects("list.avro");
    let left = || scene.objects("list.avro").iter().filter(|it| before.contains(it)).count();
    scene.change_metadata(|it| _ = it["snapshots"].as_array_mut().unwrap().drain(..2)).await;
    scene.clock.advance(HOUR_MS);
    writer.turn(&warehouse, &scene.wish).await.unwrap();
    assert_eq!(left(), 3);
    // An idle table comes to rest: manifests that wait cause no further snapshots.
    for _ in 0..3 {
        scene.clock.advance(HOUR_MS);
        writer.turn(&warehouse, &scene.wish).await.unwrap();
    }
    assert_eq!((left(), scene.objects("list.avro").len()), (0, 1));
    assert_eq!(scene.keys().await, "a b c");
}

#[tokio::test]
async fn a_new_writer_deletes_the_manifests_that_its_predecessor_has_left() {
    let scene = Scene::new().await;
    let writer = scene.writer();
    for key in ["a", "b", "c"] {
        scene.write(0, key).await;
        writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
    }
    scene.clock.advance(2 * HOUR_MS);
    writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
    assert_eq!(scene.objects("list.avro").len(), 3);
    for _ in 0..3 {
        scene.turn().await.unwrap();
        assert_eq!(scene.objects("list.avro").len(), 2);
    }
}

#[tokio::test]
async fn a_file_of_another_program_stays() {
    let scene = Scene::new().await;
    scene
        .bucket
        .put("kalda/t/data/00000-of-spark.parquet", "not committed yet".into())
        .await
        .unwrap();
    scene.turn().await.unwrap();
    assert_eq!(scene.objects(".parquet").len(), 1);
}

#[tokio::test]
async fn old_rows_leave_also_a_file_that_has_newer_ones() {
    let mut scene = Scene::new().await;
    scene.wish.settings.row_retention_ms = Some(5 * HOUR_MS);
    for (key, hour) in [("zsecret", 1), ("future", 1000), ("b", 4)] {
        scene
            .send(Record::to("t").partition(0).key(key).value(key).timestamp(hour * HOUR_MS))
            .await;
    }
    let writer = scene.writer();
    for left in ["zsecret future b", "zsecret future b", "future b", "future", "future"] {
        writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
        assert_eq!(scene.keys().await, left);
        scene.clock.advance(3 * HOUR_MS);
    }
    assert_eq!(erasures::traces(&scene), [""; 0]);
}

#[tokio::test]
async fn merges_go_on_after_another_program_has_dropped_a_column() {
    let scene = Scene::new().await;
    let writer = scene.writer();
    for round in 0..12 {
        scene.write(0, "a").await;
        writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
        if round == 0 {
            scene
                .change_metadata(|it| _ = it["schemas"][1]["fields"].as_array_mut().unwrap().pop())
                .await;
        }
    }
    let snapshots = scene.metadata().1["snapshots"].take();
    assert_eq!(snapshots.as_array().unwrap().last().unwrap()["summary"]["total-data-files"], "3");
}

#[tokio::test]
async fn the_bytes_of_old_rows_leave_a_paused_table() {
    let mut scene = Scene::new().await;
    scene.wish.settings.row_retention_ms = Some(HOUR_MS);
    scene.send(Record::to("t").partition(0).key("zsecret").value("v").timestamp(HOUR_MS)).await;
    scene.turn().await.unwrap();
    scene.write(0, "a b").await;
    scene.admin.delete_records(&TopicPartition::new("t", 0), 2).await.unwrap();
    for _ in 0..2 {
        scene.clock.advance(3 * HOUR_MS);
        assert!(scene.pause().await.contains("were deleted before the table got them"));
    }
    assert_eq!(scene.objects(".parquet"), [""; 0]);
}

#[tokio::test]
async fn old_rows_leave_the_table_of_a_deleted_topic_by_its_last_retention() {
    for (owner, is_removed) in
        [(Owner::Unknown, true), (Owner::Deleted(None), false), (Owner::Present, false)]
    {
        let mut scene = Scene::new().await;
        scene.send(Record::to("t").partition(0).key("zsecret").value("v").timestamp(HOUR_MS)).await;
        scene.turn().await.unwrap();
        scene.wish.settings.row_retention_ms = Some(HOUR_MS);
        scene.turn().await.unwrap();
        // Later looks know nothing about the topic.
        for owner in [owner, Owner::Unknown] {
            scene.clock.advance(3 * HOUR_MS);
            scene.warehouse().retain(&scene.wish.settings.name, |_| owner).await.unwrap();
        }
        assert_eq!(scene.objects(".parquet").is_empty(), is_removed, "{owner:?}");
    }
}

#[tokio::test]
async fn old_rows_leave_the_table_of_an_earlier_topic_of_the_same_name() {
    let mut scene = Scene::new().await;
    scene.wish.settings.row_retention_ms = Some(HOUR_MS);
    scene.send(Record::to("t").partition(0).key("a").value("v").timestamp(HOUR_MS)).await;
    scene.turn().await.unwrap();
    scene.change_metadata(|all| all["properties"]["kalda.topic-id"] = "earlier".into()).await;
    scene.wish.settings.row_retention_ms = None;
    scene.clock.advance(3 * HOUR_MS);
    assert!(scene.pause().await.contains("an earlier topic of this name"));
    assert_eq!(scene.keys().await, "");
}
