//! A time between two backups, after which the cluster has changed.

use kalda_moves::verify;

use super::*;

/// The topic `t` has `a` in backup 1, whose time is returned.
async fn saved(settings: &[(&str, &str)]) -> (Cluster, MemoryBucket, i64) {
    let (cluster, bucket) = (Cluster::start(CLEANER).await, MemoryBucket::new());
    cluster.create("t", 1, settings).await;
    write(&cluster.producer(), "t", "a").await;
    let time_ms = cluster.save(&bucket).await.unwrap().time_ms;
    (cluster, bucket, time_ms)
}

/// Makes the second backup, and restores the time into a new cluster.
async fn restored_at(source: &Cluster, bucket: &MemoryBucket, at_ms: i64) -> (Cluster, Restored) {
    source.save(bucket).await.unwrap();
    let target = Cluster::start(&[]).await;
    let options = RestoreOptions { point: Point::Time(at_ms), ..Default::default() };
    let restored = target.restore(bucket, &options).await.unwrap();
    (target, restored)
}

async fn write_at(producer: &Producer, topic: &str, value: &str, time_ms: i64) {
    producer.send(record(topic, value).timestamp(time_ms)).await.unwrap().await.unwrap();
}

#[tokio::test]
async fn records_that_were_deleted_before_a_backup_saw_them_are_named() {
    for is_topic_deleted in [true, false] {
        let (cluster, bucket, saved_ms) = saved(&[]).await;
        cluster.create("whole", 1, &[]).await;
        write(&cluster.producer(), "t", "b").await;
        write(&cluster.producer(), "whole", "x").await;
        let at_ms = cluster.now_ms().await;
        match is_topic_deleted {
            true => cluster.admin.delete_topic("t").await.unwrap(),
            false => drop(cluster.admin.delete_records(&first("t"), 2).await.unwrap()),
        }
        let (target, restored) = restored_at(&cluster, &bucket, at_ms).await;
        assert_eq!(reaches(&restored), [("t-0".into(), Some(saved_ms))]);
        assert_eq!([target.values("t").await, target.values("whole").await], ["a", "x"]);
        let gaps = verify(&repository(&bucket), None).await.unwrap().gaps;
        assert!(gaps.len() == 1 && gaps[0].starts_with("backup 2, t"), "{gaps:?}");
    }
}

#[tokio::test]
async fn a_topic_that_was_made_again_is_the_one_of_that_time() {
    let (cluster, bucket, saved_ms) = saved(&[]).await;
    let before_ms = cluster.now_ms().await;
    cluster.admin.delete_topic("t").await.unwrap();
    cluster.create("t", 1, &[]).await;
    write_at(&cluster.producer(), "t", "refilled", saved_ms).await;
    let after_ms = cluster.now_ms().await;
    let (target, restored) = restored_at(&cluster, &bucket, before_ms).await;
    assert_eq!(
        (&*target.values("t").await, reaches(&restored)),
        ("a", vec![("t-0".into(), Some(saved_ms))])
    );
    let (target, restored) = restored_at(&cluster, &bucket, after_ms).await;
    assert_eq!((&*target.values("t").await, reaches(&restored)), ("refilled", vec![]));
}

#[tokio::test]
async fn topics_and_partitions_count_by_their_creation_and_not_by_their_records() {
    let (cluster, bucket, saved_ms) = saved(&[]).await;
    cluster.create("new", 1, &[]).await;
    cluster.create("empty", 1, &[]).await;
    cluster.admin.create_partitions("t", 2, &[]).await.unwrap();
    let transaction = cluster.transaction("id").await;
    write(&transaction, "t", "b").await;
    write_at(&transaction, "new", "ahead", saved_ms + 600_000).await;
    transaction.commit_transaction().await.unwrap();
    let at_ms = cluster.now_ms().await;
    cluster.admin.create_partitions("t", 3, &[]).await.unwrap();
    cluster.create("later", 1, &[]).await;
    write_at(&cluster.producer(), "later", "backdated", saved_ms).await;
    let (target, restored) = restored_at(&cluster, &bucket, at_ms).await;
    assert_eq!(
        (&restored.topics, reaches(&restored)),
        (&["empty", "new", "t"].map(String::from).into(), vec![])
    );
    assert_eq!([target.values("t").await, target.values("new").await], ["a b", "ahead"]);
    assert_eq!(target.admin.describe_topic(&"t".into(), 10).await.unwrap().partitions.len(), 2);
}

#[tokio::test]
async fn a_transaction_that_has_lost_a_part_is_left_out_everywhere() {
    let (cluster, bucket, _) = saved(&[]).await;
    cluster.create("deleted", 1, &[]).await;
    let saved_ms = cluster.save(&bucket).await.unwrap().time_ms;
    let transaction = cluster.transaction("id").await;
    write(&transaction, "t", "half").await;
    write(&transaction, "deleted", "half").await;
    transaction.commit_transaction().await.unwrap();
    write(&cluster.producer(), "t", "plain").await;
    let at_ms = cluster.now_ms().await;
    cluster.admin.delete_topic("deleted").await.unwrap();
    let (target, restored) = restored_at(&cluster, &bucket, at_ms).await;
    assert_eq!(target.values("t").await, "a plain");
    assert_eq!(reaches(&restored), ["deleted-0", "t-0"].map(|it| (it.into(), Some(saved_ms))));
    assert_eq!(
        reaches(&target.restore_as(&bucket, Point::Time(at_ms), "alone").await.unwrap()),
        []
    );
    assert_eq!(target.values("alone").await, "a half plain");
}

#[tokio::test]
async fn a_value_that_compaction_has_removed_is_named() {
    let compacted = [("cleanup.policy", "compact"), SMALL_SEGMENTS, ALWAYS_DIRTY];
    let (cluster, bucket, saved_ms) = saved(&compacted).await;
    write(&cluster.producer(), "t", "a").await;
    let at_ms = cluster.now_ms().await;
    write(&cluster.producer(), "t", "a b c d e f g h").await;
    until(async || cluster.read("t").await[0].0 == 2).await;
    let (_, restored) = restored_at(&cluster, &bucket, at_ms).await;
    assert_eq!(reaches(&restored), [("t-0".into(), Some(saved_ms))]);
}

#[tokio::test]
async fn older_records_behind_one_that_is_dated_ahead_are_named() {
    let (cluster, bucket, saved_ms) = saved(&[]).await;
    let (producer, older_ms) = (cluster.producer(), cluster.now_ms().await + 1);
    write_at(&producer, "t", "ahead", saved_ms + 600_000).await;
    write_at(&producer, "t", "behind", older_ms).await;
    let (target, restored) = restored_at(&cluster, &bucket, cluster.now_ms().await).await;
    assert_eq!(
        (&*target.values("t").await, reaches(&restored)),
        ("a", vec![("t-0".into(), Some(older_ms - 1))])
    );
    assert!(restored.shortfalls[0].cause.contains("offset 1 has a later timestamp, and 1 older"));
}

#[tokio::test]
async fn a_time_after_the_newest_backup_is_not_reached() {
    let (cluster, bucket, saved_ms) = saved(&[]).await;
    assert_eq!(
        reaches(&cluster.restore_as(&bucket, Point::Time(saved_ms), "exact").await.unwrap()),
        []
    );
    let restored = cluster.restore_as(&bucket, Point::Time(saved_ms + 1), "later").await.unwrap();
    assert_eq!(reaches(&restored), [("t-0".into(), Some(saved_ms))]);
}
