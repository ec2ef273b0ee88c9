//! Copiers that compaction waits for, and backups that it or a deletion overtakes.

use kalda_moves::hold::{Hold, Needs};

use super::*;

const COMPACTED: [(&str, &str); 3] = [("cleanup.policy", "compact"), SMALL_SEGMENTS, ALWAYS_DIRTY];

impl Cluster {
    /// Writes other records until compaction has removed all records below `offset` that have this key.
    pub(super) async fn compact(&self, topic: &str, key: &str, offset: i64) {
        let producer = self.producer();
        until(async || {
            write(&producer, topic, "- - - -").await;
            let read = self.read(topic).await;
            read.iter().all(|it| it.0 >= offset || it.2.as_deref() != Some(key.as_bytes()))
        })
        .await;
    }

    /// Returns when the cleaner has looked at every partition.
    async fn await_cleaner(&self) {
        // No running backup holds a new topic.
        self.create("witness", 1, &COMPACTED).await;
        for _ in 0..2 {
            let end = self.offset("witness", OffsetSpec::Latest).await;
            self.compact("witness", "-", end + 1).await;
        }
    }

    /// Makes a backup that stands still during `work`, after it has read the offsets of the groups.
    async fn save_around(&self, bucket: &MemoryBucket, work: impl Future<Output = ()>) {
        self.commit("g", "t", 1).await;
        let mut saving = Box::pin(self.save(bucket));
        let has_begun = async {
            while !bucket.objects().keys().any(|key| key.starts_with("records/")) {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = has_begun => work.await,
            saved = &mut saving => panic!("{saved:?}"),
        }
        assert_eq!(saving.await.unwrap().lacking, 0);
    }
}

async fn with_compacted_topic(settings: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start(&[CLEANER, settings].concat()).await;
    cluster.create("t", 1, &COMPACTED).await;
    cluster
}

#[tokio::test]
async fn compaction_stops_at_a_hold_through_a_restart_and_goes_on_when_it_expires() {
    let mut cluster = with_compacted_topic(&[]).await;
    let id = cluster.admin.describe_topic(&"t".into(), 1).await.unwrap().id;
    let needs = Needs::from([((id, 0), 8)]);
    let mut hold = Hold::new(&cluster.admin, "copier".into(), Hold::LONG);
    hold.update(&needs).await;
    assert!(hold.is_accepted());
    cluster.broker.crash().await;
    write(&cluster.producer(), "t", "a a a a a a a k k k k k k k k k k k").await;
    cluster.compact("t", "a", 1).await;
    cluster.await_cleaner().await;
    assert_eq!(cluster.values("t").await.matches('k').count(), 11);
    Hold::new(&cluster.admin, "copier".into(), Duration::from_millis(100)).update(&needs).await;
    cluster.compact("t", "k", 17).await;
}

#[tokio::test]
async fn a_backup_has_a_key_that_a_later_transaction_replaces() {
    for (limit_ms, first_offset) in [("86400000", 0), ("0", 1)] {
        let cluster = with_compacted_topic(&[("log.cleaner.hold.max.ms", limit_ms)]).await;
        let bucket = MemoryBucket::new();
        write(&cluster.producer(), "t", "k").await;
        let replace = async {
            let transaction = cluster.transaction("id").await;
            write(&transaction, "t", "k").await;
            transaction.commit_transaction().await.unwrap();
            // This waits for the marker.
            cluster.read("t").await;
            write(&cluster.producer(), "t", "- - - - - - - -").await;
            cluster.await_cleaner().await;
            assert_eq!(cluster.read("t").await[0].0, first_offset);
        };
        cluster.save_around(&bucket, replace).await;
        cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
        assert!(cluster.values("copy").await.starts_with('k'), "{limit_ms}");
        cluster.compact("t", "k", 1).await;
    }
}

#[tokio::test]
async fn a_backup_has_the_commit_after_which_an_application_has_deleted_its_records() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&cluster.producer(), "t", "a b c").await;
    let purge = async {
        cluster.commit("g", "t", 3).await;
        cluster.admin.delete_records(&first("t"), 2).await.unwrap();
    };
    cluster.save_around(&bucket, purge).await;
    let target = Cluster::start(&[]).await;
    target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    assert_eq!(target.values("t").await, "c");
    assert_eq!(target.committed("g", "t").await, Some(3));
}

#[tokio::test]
async fn compaction_waits_for_a_table_and_then_follows_it() {
    let cluster = with_compacted_topic(&[]).await;
    let topic = ConfigResource::topic("t");
    cluster.alter(&topic, "iceberg.commit.ms", Some("3600000")).await;
    cluster.alter(&topic, "max.compaction.lag.ms", Some("1")).await;
    cluster.alter(&topic, "iceberg.mode", Some("text")).await;
    // The new location makes the writer read once more.
    until(async || {
        let names = ["t".to_owned()];
        let locations = cluster.admin.topic_config(&names, "iceberg.locations").await.unwrap();
        locations.into_iter().any(|(_, location)| !location.is_empty())
    })
    .await;
    until(async || {
        let jobs = kalda_moves::jobs::list(&cluster.admin).await.unwrap().jobs;
        jobs.iter().any(|job| job.detail.starts_with("has all records"))
    })
    .await;
    write(&cluster.producer(), "t", "k k k k k k k k").await;
    cluster.await_cleaner().await;
    assert_eq!(cluster.read("t").await.len(), 8);
    cluster.alter(&topic, "iceberg.commit.ms", Some("1000")).await;
    cluster.compact("t", "k", 1).await;
}
