//! Logs that compaction or tiered storage has changed.

use super::*;

#[tokio::test]
async fn a_compacted_log_keeps_its_gaps() {
    let (cluster, bucket) =
        (Cluster::start(&[("log.cleaner.backoff.ms", "20")]).await, MemoryBucket::new());
    let compacted = [
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "300"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    cluster.create("t", 1, &compacted).await;
    let transaction = cluster.transaction("id").await;
    write(&transaction, "t", "old aborted").await;
    transaction.abort_transaction().await.unwrap();
    transaction.begin_transaction().unwrap();
    write(&transaction, "t", "old kept").await;
    transaction.commit_transaction().await.unwrap();
    write(&cluster.producer(), "t", "old old old a b c d e f g h").await;
    until(async || cluster.values("t").await == "kept old a b c d e f g h").await;
    cluster.save(&bucket).await.unwrap();
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    assert_eq!(cluster.read("copy").await, cluster.read("t").await);
}

#[tokio::test]
async fn a_tiered_log_is_saved_whole_and_is_tiered_again() {
    let tier = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(&[
        ("remote.log.storage.system.enable", "true"),
        ("rsm.config.storage.url", &format!("file://{}", tier.path().display())),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ("remote.log.manager.task.interval.ms", "50"),
        ("log.retention.check.interval.ms", "50"),
        ("log.initial.task.delay.ms", "0"),
        ("replica.high.watermark.checkpoint.interval.ms", "50"),
    ])
    .await;
    let tiered = [
        ("remote.storage.enable", "true"),
        ("internal.segment.bytes", "300"),
        ("local.retention.bytes", "1"),
    ];
    cluster.create("t", 1, &tiered).await;
    let (producer, transaction) = (cluster.producer(), cluster.transaction("id").await);
    write(&producer, "t", "- - - - - a").await;
    write(&transaction, "t", "aborted").await;
    transaction.abort_transaction().await.unwrap();
    write(&producer, "t", "b c d e f g h i j k").await;
    cluster.admin.delete_records(&first("t"), 5).await.unwrap();
    until(async || cluster.offset("t", OffsetSpec::EarliestLocal).await > 10).await;
    let bucket = MemoryBucket::new();
    assert_eq!(cluster.save(&bucket).await.unwrap().topics, 1);
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    until(async || cluster.offset("copy", OffsetSpec::EarliestLocal).await > 10).await;
    assert_eq!(cluster.values("copy").await, "a b c d e f g h i j k");
    assert_eq!(cluster.read("copy").await, cluster.read("t").await);
}

#[tokio::test]
async fn a_key_whose_tombstone_no_backup_has_seen_stays_deleted() {
    // The setting that allows the purge is gone again at the second backup.
    for policy in ["compact", "delete"] {
        let (cluster, bucket) = (Cluster::start(CLEANER).await, MemoryBucket::new());
        cluster.create("t", 1, &[("cleanup.policy", policy), SMALL_SEGMENTS, ALWAYS_DIRTY]).await;
        let (producer, topic) = (cluster.producer(), ConfigResource::topic("t"));
        write(&producer, "t", "purged kept").await;
        cluster.save(&bucket).await.unwrap();
        producer.send(Record::to("t").partition(0).key("purged")).await.unwrap().await.unwrap();
        cluster.alter(&topic, "cleanup.policy", Some("compact")).await;
        cluster.alter(&topic, "delete.retention.ms", Some("0")).await;
        until(async || {
            write(&producer, "t", "filler").await;
            cluster.read("t").await.iter().all(|it| it.2.as_deref() != Some(b"purged"))
        })
        .await;
        cluster.alter(&topic, "delete.retention.ms", None).await;
        cluster.alter(&topic, "cleanup.policy", Some(policy)).await;
        cluster.save(&bucket).await.unwrap();
        let target = Cluster::start(&[("log.cleaner.enable", "false")]).await;
        target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
        assert!(target.values("t").await.starts_with("kept filler"), "{policy}");
    }
}

#[tokio::test]
async fn a_compacted_topic_that_was_not_cleaned_is_not_read_again() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[("cleanup.policy", "compact"), ("delete.retention.ms", "1")]).await;
    write(&cluster.producer(), "t", "a").await;
    cluster.save(&bucket).await.unwrap();
    assert_eq!(cluster.save(&bucket).await.unwrap().new_bytes, 0);
}
