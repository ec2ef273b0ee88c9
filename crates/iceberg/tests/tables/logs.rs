//! What happens to a table when its topic changes.

use kalda_extensions::state::erasure::ErasureTarget;
use kalda_inspect::schemas::Schemas;

use super::*;

#[tokio::test]
async fn a_table_has_the_committed_records_of_old_and_new_partitions() {
    let scene = Scene::new().await;
    let producer =
        scene.broker.client().set("transactional.id", "x").build().unwrap().producer().unwrap();
    producer.init_transactions().await.unwrap();
    scene.write(0, "deleted a").await;
    scene.admin.delete_records(&TopicPartition::new("t", 0), 1).await.unwrap();
    producer.begin_transaction().unwrap();
    write(&producer, 0, "aborted").await;
    producer.abort_transaction().await.unwrap();
    producer.begin_transaction().unwrap();
    write(&producer, 0, "b").await;
    scene.write(0, "c").await;
    assert_eq!(scene.turn().await, Ok(Progress { rows: 1, lag: 0 }));
    producer.commit_transaction().await.unwrap();
    // The markers are written when the next transaction can add a partition.
    producer.begin_transaction().unwrap();
    write(&producer, 1, "open").await;
    scene.admin.create_partitions("t", 3, &[]).await.unwrap();
    write(&scene.broker.client().build().unwrap().producer().unwrap(), 2, "d").await;
    assert_eq!(scene.turn().await, Ok(Progress { rows: 3, lag: 0 }));
    assert_eq!(scene.keys().await, "a b c d");
    let objects = scene.bucket.objects();
    assert_eq!(scene.turn().await, Ok(Progress { rows: 0, lag: 0 }));
    assert_eq!(scene.bucket.objects(), objects);
}

#[tokio::test]
async fn a_table_names_the_transaction_that_it_waits_for() {
    let scene = Scene::new().await;
    let client = scene.broker.client().set("transactional.id", "x").build().unwrap();
    let (producer, writer) = (client.producer().unwrap(), scene.writer());
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    write(&producer, 1, "open").await;
    for expected in [None, Some((1, 0))] {
        scene.clock.advance(1000);
        writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
        assert_eq!(
            writer.open_transaction(&scene.wish).map(|it| (it.partition, it.offset)),
            expected
        );
    }
}

#[tokio::test]
async fn compaction_that_overtakes_a_table_pauses_it_but_no_new_one() {
    let mut scene = Scene::new().await;
    scene.set(&[("cleanup.policy", "compact"), ("internal.segment.bytes", "300")]).await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    while !scene.is_compacted().await {
        scene.write(0, "b").await;
    }
    assert!(scene.pause().await.contains("of t-0 were compacted before the table got them"));
    assert_eq!(scene.keys().await, "a");
    scene.wish.settings.errors = Errors::Continue;
    assert!(scene.turn().await.unwrap().rows > 0);
    scene.wish.settings.errors = Errors::Keep;
    scene.wish.settings.name = Name::parse("new").unwrap();
    assert!(scene.turn().await.unwrap().rows > 0);
}

#[tokio::test]
async fn retention_that_overtakes_the_table_pauses_it() {
    let mut scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    scene.write(0, "b c d").await;
    scene.admin.delete_records(&TopicPartition::new("t", 0), 3).await.unwrap();
    assert!(scene.pause().await.starts_with("the offsets 1 to 2 of t-0 were deleted"));
    scene.wish.settings.errors = Errors::Continue;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "a d");
}

#[tokio::test]
async fn a_topic_that_is_created_again_needs_another_table() {
    let mut scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    scene.admin.delete_topic("t").await.unwrap();
    let wish = create(&scene.admin).await;
    write(&scene.broker.client().build().unwrap().producer().unwrap(), 0, "b c").await;
    assert!(matches!(scene.turn().await, Err(Error::Unavailable(_))));
    scene.wish = wish;
    assert!(scene.pause().await.starts_with("the table belongs to an earlier topic"));
    assert_eq!(scene.keys().await, "a");
    scene.wish.settings.name = Name::parse("again").unwrap();
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "b c");
}

/// With a start after the copy of the disk, the lost record has the leader epoch that the next one gets.
#[tokio::test]
async fn a_log_that_has_lost_records_pauses_the_table_also_after_it_has_grown() {
    for starts in [0, 1] {
        let mut scene = Scene::new().await;
        let producer = |scene: &Scene| scene.broker.client().build().unwrap().producer().unwrap();
        scene.write(0, "a").await;
        scene.broker.save();
        for _ in 0..starts {
            scene.broker.restart().await;
        }
        write(&producer(&scene), 0, "lost").await;
        scene.turn().await.unwrap();
        scene.broker.crash_to_saved().await;
        assert!(scene.pause().await.starts_with("t-0 has lost records"));
        write(&producer(&scene), 0, "b c").await;
        assert!(scene.pause().await.starts_with("t-0 has lost records"));
        // Now no record is left to compare.
        scene.admin.delete_records(&TopicPartition::new("t", 0), 2).await.unwrap();
        assert!(scene.pause().await.starts_with("t-0 has lost records"));
        erasures::finish(&mut erasures::erasure(&scene, ErasureTarget::Offset, 2), &scene)
            .await
            .unwrap();
        assert_eq!(scene.keys().await, "a lost");
        erasures::finish(
            &mut erasures::erasure(&scene, ErasureTarget::key(b"lost", [1; 16]), 1),
            &scene,
        )
        .await
        .unwrap();
        assert_eq!(scene.keys().await, "a");
    }
}

#[tokio::test]
async fn each_kind_of_bad_value_follows_the_setting() {
    let mut scene = Scene::new().await;
    let client = scene.broker.client().build().unwrap();
    for (subject, count) in [("first-R", 1), ("second-R", 2001)] {
        let fields = Value::from_iter(
            (0..count).map(|it| json!({"name": format!("n{it}"), "type": "long"})),
        );
        let schema = json!({"type": "record", "name": "R", "fields": fields});
        let body = json!({"schema": schema.to_string()});
        Schemas::send(&client, "POST", &format!("/subjects/{subject}/versions"), Some(&body))
            .await
            .unwrap();
    }
    let values: [(&str, &[u8]); 5] = [
        ("fits", b"\0\0\0\0\x01\x02"),
        ("plain", b"no schema"),
        ("unknown", b"\0\0\0\0\x09\x02"),
        ("other", b"\0\0\0\0\x02\x02x"),
        ("last", b"\0\0\0\0\x01\x04"),
    ];
    for (key, value) in values {
        scene
            .producer
            .send(Record::to("t").partition(0).key(key).value(value))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    (scene.wish.settings.mode, scene.wish.settings.errors) = (Mode::Schema, Errors::Pause);
    assert!(scene.pause().await.starts_with("offset 1 of partition 0: the value names no schema"));
    assert_eq!(scene.keys().await, "fits");
    scene.wish.settings.errors = Errors::Keep;
    assert!(scene.pause().await.contains("the limit of 2000 columns"));
    assert_eq!(scene.keys().await, "fits plain unknown");
    scene.wish.settings.errors = Errors::Continue;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "fits plain unknown other last");
}

#[tokio::test]
async fn a_table_that_was_paused_for_records_that_the_log_has_continues() {
    let mut scene = Scene::new().await;
    let verdict =
        |it: &mut Value| it["properties"]["kalda.diverged"] = "t-0 has lost records".into();
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    scene.change_metadata(verdict).await;
    scene.write(0, "b").await;
    scene.turn().await.unwrap();
    assert_eq!(scene.metadata().1["properties"].get("kalda.diverged"), None);
    // Without a record to compare, only the operator can tell.
    scene.change_metadata(verdict).await;
    scene.write(0, "c").await;
    scene.admin.delete_records(&TopicPartition::new("t", 0), 2).await.unwrap();
    assert!(scene.pause().await.starts_with("t-0 has lost records"));
    scene.wish.settings.errors = Errors::Continue;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "a b c");
}

#[tokio::test]
async fn a_leader_of_an_earlier_epoch_than_the_table_changes_nothing() {
    let scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    let of_successor = json!({"0": {"next": 2, "epoch": 1, "last": [1, 0]}}).to_string();
    scene.change_metadata(|it| it["properties"]["kalda.positions"] = of_successor.into()).await;
    let before = scene.bucket.objects();
    assert!(matches!(scene.turn().await, Err(Error::Unavailable(_))));
    assert_eq!(scene.bucket.objects(), before);
}

#[tokio::test]
async fn an_earlier_epoch_shows_old_disks_when_no_record_is_left_to_compare() {
    let mut scene = Scene::new().await;
    scene.write(0, "a").await;
    scene.turn().await.unwrap();
    let on_lost_disks = json!({"0": {"next": 2, "epoch": 1, "last": [1, 0]}}).to_string();
    scene.change_metadata(|it| it["properties"]["kalda.positions"] = on_lost_disks.into()).await;
    scene.write(0, "missed b").await;
    scene.admin.delete_records(&TopicPartition::new("t", 0), 2).await.unwrap();
    assert!(scene.pause().await.starts_with("t-0 has lost records"));
    scene.wish.settings.errors = Errors::Continue;
    scene.turn().await.unwrap();
    assert_eq!(scene.keys().await, "a b");
}
