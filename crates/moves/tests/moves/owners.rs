//! Clusters that have lost their disks or have gone back, and what `--keep` leaves.

use kalda_bucket::Bucket as _;
use kalda_moves::{Keep, has_own_backup, needed_take_over, take_over, verify};

use super::*;

async fn saved() -> (Cluster, MemoryBucket) {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "a b").await;
    cluster.save(&bucket).await.unwrap();
    (cluster, bucket)
}

/// Starts the broker again with nothing but its cluster id.
pub(crate) async fn lose_disk(cluster: &mut Cluster) {
    cluster.broker.stop().await;
    for entry in std::fs::read_dir(cluster.broker.directory().join("data")).unwrap() {
        match entry.unwrap().path() {
            path if path.is_dir() => std::fs::remove_dir_all(path).unwrap(),
            path if path.ends_with("meta.properties") => {}
            path => std::fs::remove_file(path).unwrap(),
        }
    }
    cluster.broker.restart().await;
    cluster.admin = cluster.broker.client().build().unwrap().admin();
}

pub(crate) async fn expect_refusal(
    cluster: &Cluster,
    repository: &Repository,
    bucket: &MemoryBucket,
    finding: &str,
) {
    let before = bucket.objects();
    let error =
        kalda_moves::save(&cluster.admin, repository, SMALL, &drop).await.unwrap_err().to_string();
    assert!(error.contains(finding) && error.contains("kalda backup take-over"), "{error}");
    assert!(has_own_backup(&cluster.admin, repository).await.is_err());
    assert_eq!(bucket.objects(), before);
}

/// Makes a backup and keeps only that. Returns the backups that are left.
async fn keep_one(cluster: &Cluster, bucket: &MemoryBucket) -> Vec<u64> {
    cluster.save(bucket).await.unwrap();
    repository(bucket).prune(Some(Keep::Count(1))).await.unwrap();
    assert_eq!(verify(&repository(bucket), None).await.unwrap().problems, [""; 0]);
    numbers(bucket).await
}

#[tokio::test]
async fn a_cluster_that_has_lost_its_disk_is_restored_and_then_goes_on() {
    let (mut cluster, bucket) = saved().await;
    cluster.broker.restart().await;
    cluster.save(&bucket).await.unwrap();
    assert_eq!(needed_take_over(&cluster.admin, &repository(&bucket)).await, None);
    lose_disk(&mut cluster).await;
    expect_refusal(&cluster, &repository(&bucket), &bucket, "empty disks").await;
    // A lifecycle rule takes the oldest objects first.
    for key in ["owner", "kalda-backup.json"] {
        bucket.delete(key).await.unwrap();
    }
    cluster.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    expect_refusal(&cluster, &repository(&bucket), &bucket, "empty disks").await;
    assert!(needed_take_over(&cluster.admin, &repository(&bucket)).await.is_some());
    assert_eq!(take_over(&cluster.admin, &repository(&bucket)).await.unwrap().missing, [""; 0]);
    assert!(!has_own_backup(&cluster.admin, &repository(&bucket)).await.unwrap());
    write(&cluster.producer(), "t", "c").await;
    assert_eq!(keep_one(&cluster, &bucket).await, [3]);
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    assert_eq!(cluster.values("copy").await, "a b c");
}

#[tokio::test]
async fn an_empty_cluster_that_takes_over_removes_no_records_and_restores_nothing_in_silence() {
    let (mut cluster, bucket) = saved().await;
    lose_disk(&mut cluster).await;
    assert_eq!(take_over(&cluster.admin, &repository(&bucket)).await.unwrap().missing, ["t"]);
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
    let error = cluster.restore(&bucket, &RestoreOptions::default()).await.unwrap_err();
    assert!(error.to_string().contains("--backup 1 is the last with topics"), "{error}");
    let named = RestoreOptions { point: Point::Backup(2), ..Default::default() };
    assert_eq!(
        reaches(&cluster.restore(&bucket, &named).await.unwrap()),
        [("all topics".into(), None)]
    );
    // A producer has made the topic again, and has written more than it had.
    write(&cluster.producer(), "t", "x y z").await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 3]);
    cluster.restore_as(&bucket, Point::Backup(1), "old").await.unwrap();
    assert_eq!(cluster.values("old").await, "a b");
    assert!(repository(&bucket).remove(3).await.is_err());
    repository(&bucket).remove(1).await.unwrap();
    assert!(!bucket.objects().keys().any(|key| key.contains("0000000001")));
    assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);
}

#[tokio::test]
async fn a_cluster_that_has_gone_back_to_a_snapshot_needs_a_take_over() {
    // The log stays shorter, gets the same length again, or grows beyond it.
    for rewritten in [&[][..], &["c"], &["c", "d"]] {
        let (mut cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
        cluster.create("t", 1, &[]).await;
        let producer = cluster.producer();
        write(&producer, "t", "a").await;
        cluster.broker.save();
        write(&producer, "t", "lost").await;
        cluster.save(&bucket).await.unwrap();
        cluster.broker.crash_to_saved().await;
        for word in rewritten {
            write(&cluster.producer(), "t", word).await;
        }
        expect_refusal(&cluster, &repository(&bucket), &bucket, "has gone back").await;
        take_over(&cluster.admin, &repository(&bucket)).await.unwrap();
        assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
        cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
        assert_eq!(cluster.values("copy").await, [&["a"], rewritten].concat().join(" "));
    }
}

#[tokio::test]
async fn a_snapshot_that_only_lacks_a_topic_is_no_deletion() {
    let (mut cluster, bucket) = saved().await;
    cluster.broker.save();
    cluster.create("later", 1, &[]).await;
    cluster.save(&bucket).await.unwrap();
    cluster.broker.crash_to_saved().await;
    expect_refusal(&cluster, &repository(&bucket), &bucket, "has gone back").await;
}

#[tokio::test]
async fn a_topic_that_allows_unclean_elections_may_lose_records() {
    let (mut cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[("unclean.leader.election.enable", "true")]).await;
    let producer = cluster.producer();
    write(&producer, "t", "a").await;
    cluster.broker.save();
    write(&producer, "t", "lost").await;
    cluster.save(&bucket).await.unwrap();
    cluster.broker.crash_to_saved().await;
    write(&cluster.producer(), "t", "b c").await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    assert_eq!(cluster.values("copy").await, "a b c");
}

#[tokio::test]
async fn the_last_backup_of_a_deleted_or_emptied_topic_stays_until_its_retention_ends() {
    let (cluster, bucket) = saved().await;
    cluster.admin.delete_records(&first("t"), 2).await.unwrap();
    cluster.create("u", 1, &[]).await;
    write(&cluster.producer(), "u", "x").await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
    cluster.admin.delete_topic("u").await.unwrap();
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2, 3]);
    cluster.alter(&ConfigResource::topic("t"), "retention.ms", Some("1")).await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2, 4]);
    // These records are saved with the short retention.
    write(&cluster.producer(), "t", "c").await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2, 5]);
    cluster.admin.delete_topic("t").await.unwrap();
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2, 6]);
}

#[tokio::test]
async fn new_records_do_not_hide_that_a_topic_was_emptied() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    for (topic, kept) in [("app-repartition", &[2][..]), ("t", &[3, 4])] {
        write(&cluster.producer(), topic, "a").await;
        cluster.save(&bucket).await.unwrap();
        cluster.admin.delete_records(&first(topic), 1).await.unwrap();
        write(&cluster.producer(), topic, "b").await;
        assert_eq!(keep_one(&cluster, &bucket).await, kept);
    }
}

#[tokio::test]
async fn a_backup_with_a_shorter_retention_does_not_replace_the_one_before() {
    let (cluster, bucket) = saved().await;
    cluster.alter(&ConfigResource::topic("t"), "retention.ms", Some("60000")).await;
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
    assert_eq!(keep_one(&cluster, &bucket).await, [1, 3]);
}

#[tokio::test]
async fn no_backup_is_removed_during_a_restore_unless_that_has_died() {
    let (cluster, bucket) = saved().await;
    let restore = async {
        assert_eq!(keep_one(&cluster, &bucket).await, [1, 2]);
        bucket.set_now_ms(2 * 3_600_000);
        Ok(keep_one(&cluster, &bucket).await)
    };
    assert_eq!(repository(&bucket).while_restoring(restore).await.unwrap(), [3]);
    repository(&bucket).while_restoring(async { Ok(()) }).await.unwrap();
    assert_eq!(keep_one(&cluster, &bucket).await, [4]);
}

#[tokio::test]
async fn a_lost_record_is_found_among_hundreds_of_partitions() {
    let (mut cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("busy", 256, &[]).await;
    let producer = cluster.producer();
    for partition in 0..256 {
        drop(producer.send(record("busy", "x").partition(partition)).await.unwrap());
    }
    producer.flush().await.unwrap();
    write(&producer, "t", "a").await;
    cluster.broker.save();
    write(&producer, "t", "lost").await;
    kalda_moves::save(&cluster.admin, &repository(&bucket), SaveOptions::default(), &drop)
        .await
        .unwrap();
    cluster.broker.crash_to_saved().await;
    write(&cluster.producer(), "t", "b").await;
    expect_refusal(&cluster, &repository(&bucket), &bucket, "t-0 has lost records").await;
}
