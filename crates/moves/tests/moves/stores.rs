//! Damage, wrong keys, other clusters and other processes at the place of the backups.

use kalda_bucket::{Bucket, BucketError, Object, Pending, Upload};
use kalda_moves::{Keep, verify};

use super::*;

async fn saved() -> (Cluster, MemoryBucket) {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "a b").await;
    cluster.save(&bucket).await.unwrap();
    (cluster, bucket)
}

#[tokio::test]
async fn a_changed_cut_or_missing_object_is_reported_and_never_restored() {
    let (cluster, bucket) = saved().await;
    for (key, content) in bucket.objects().into_iter().filter(|(key, _)| key.contains('/')) {
        let mut flipped = content.to_vec();
        flipped[content.len() - 40] ^= 1;
        for damaged in [flipped.into(), content.slice(..content.len() - 1), Bytes::new()] {
            bucket.put(&key, damaged).await.unwrap();
            let problems = verify(&repository(&bucket), None).await.unwrap().problems;
            assert!(problems.len() == 1 && problems[0].contains(&key), "{problems:?}");
            assert!(cluster.restore_as(&bucket, Point::Newest, "copy").await.is_err());
        }
        bucket.put(&key, content).await.unwrap();
    }
    let pack = bucket.objects().into_keys().find(|key| key.starts_with("records/")).unwrap();
    bucket.delete(&pack).await.unwrap();
    cluster.save(&bucket).await.unwrap();
    let problems = verify(&repository(&bucket), None).await.unwrap().problems;
    assert_eq!(
        problems,
        [format!("backups 1 to 1, t-0, offsets 0 to 1: the object {pack} does not exist")]
    );
    cluster.restore_as(&bucket, Point::Newest, "healed").await.unwrap();
    assert_eq!(cluster.values("healed").await, "a b");
}

#[tokio::test]
async fn another_key_or_another_cluster_changes_nothing() {
    let (cluster, bucket) = saved().await;
    let before = bucket.objects();
    for (key, expected) in [(None, "are encrypted"), (Key::new(&[b'x'; 32]).ok(), "not the key")] {
        let other = Repository::new(Arc::new(bucket.clone()), key);
        let error = kalda_moves::save(&cluster.admin, &other, SMALL, &drop).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    let error = Cluster::start(&[]).await.save(&bucket).await.unwrap_err();
    assert!(error.to_string().contains("the backups of the cluster"), "{error}");
    assert_eq!(bucket.objects(), before);
}

#[tokio::test]
async fn backups_at_the_same_time_never_remove_what_a_kept_one_uses() {
    let (cluster, bucket) = saved().await;
    bucket.put("records/notes.txt", "of an operator".into()).await.unwrap();
    let producer = cluster.producer();
    let repeat = async |word| {
        let mut lost_races = 0;
        for _ in 0..5 {
            write(&producer, "t", word).await;
            match cluster.save(&bucket).await {
                Ok(_) => drop(repository(&bucket).prune(Some(Keep::Count(1))).await.unwrap()),
                Err(error) => {
                    lost_races += usize::from(error.to_string().contains("another process"))
                }
            }
            assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);
        }
        lost_races
    };
    let (one, other) = tokio::join!(repeat("x"), repeat("y"));
    assert!(one + other > 0);
    assert_eq!(repository(&bucket).list().await.unwrap().len(), 1);
    assert!(bucket.objects().contains_key("records/notes.txt"));
}

#[tokio::test]
async fn every_kept_backup_stays_whole_while_records_come_and_go() {
    let (cluster, bucket) = saved().await;
    let producer = cluster.producer();
    for round in 0..8 {
        write(&producer, "t", "c").await;
        cluster.admin.delete_records(&first("t"), round).await.unwrap();
        let options = SaveOptions { is_full: round == 4, ..SMALL };
        kalda_moves::save(&cluster.admin, &repository(&bucket), options, &drop).await.unwrap();
        repository(&bucket).prune(Some(Keep::Count(4))).await.unwrap();
        let verified = verify(&repository(&bucket), None).await.unwrap();
        assert_eq!((verified.backups, verified.problems.len()), (4.min(round as usize + 2), 0));
        let packs = bucket.objects().into_iter().filter(|(key, _)| key.starts_with("records/"));
        assert_eq!(packs.map(|(_, content)| content.len() as u64).sum::<u64>(), verified.bytes);
    }
}

#[tokio::test]
async fn backups_and_their_key_survive_the_loss_of_the_descriptor() {
    let (cluster, bucket) = saved().await;
    bucket.delete("kalda-backup.json").await.unwrap();
    let before = bucket.objects();
    for (key, expected) in [(None, "are encrypted"), (Key::new(&[b'x'; 32]).ok(), "not the key")] {
        let other = Repository::new(Arc::new(bucket.clone()), key);
        let error = kalda_moves::save(&cluster.admin, &other, SMALL, &drop).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
    let error = Cluster::start(&[]).await.save(&bucket).await.unwrap_err();
    assert!(error.to_string().contains("the backups of the cluster"), "{error}");
    assert_eq!(bucket.objects(), before);
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    cluster.save(&bucket).await.unwrap();
    assert!(bucket.objects().contains_key("kalda-backup.json"));
}

#[tokio::test]
async fn expired_records_leave_a_pack_that_another_topic_uses() {
    let cluster = Cluster::start(&[("log.initial.task.delay.ms", "3600000")]).await;
    let bucket = MemoryBucket::new();
    cluster.create("expiring", 1, &[("retention.ms", "1")]).await;
    let noise = (0..9000_u64).map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string());
    write(&cluster.producer(), "expiring", &noise.collect::<String>()).await;
    write(&cluster.producer(), "t", "a").await;
    let stored_bytes = async || {
        let repository = repository(&bucket);
        kalda_moves::save(&cluster.admin, &repository, SaveOptions::default(), &drop)
            .await
            .unwrap();
        repository.prune(Some(Keep::Count(1))).await.unwrap();
        bucket.objects().values().map(Bytes::len).sum::<usize>()
    };
    assert!(stored_bytes().await > 50_000);
    cluster.admin.delete_records(&first("expiring"), 1).await.unwrap();
    assert!(stored_bytes().await < 5_000);
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    assert_eq!(cluster.values("copy").await, "a");
}

/// A store without conditional writes. It holds a manifest back until the rival of its writer has got as far.
#[derive(Debug)]
struct Unconditional {
    bucket: MemoryBucket,
    /// Its response to a condition, if it does not ignore it.
    refusal: Option<&'static str>,
    rivals: Option<tokio::sync::Barrier>,
}

impl Bucket for Unconditional {
    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        match self.refusal {
            Some(text) => Box::pin(async move { Err(BucketError::Unconditional(text.to_owned())) }),
            None => self.put(key, content),
        }
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        Box::pin(async move {
            let is_last_step = key.starts_with("backups/") || key.starts_with("writers/");
            let written = self.bucket.put(key, content);
            if let Some(rivals) = self.rivals.as_ref().filter(|_| is_last_step) {
                let has_met = self.bucket.objects().keys().any(|it| it.starts_with("writers/"));
                if !has_met {
                    rivals.wait().await;
                }
            }
            written.await
        })
    }

    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        self.bucket.read(key)
    }

    fn read_range<'a>(&'a self, key: &'a str, range: std::ops::Range<u64>) -> Pending<'a, Bytes> {
        self.bucket.read_range(key, range)
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.bucket.size(key)
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        self.bucket.upload(key)
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        self.bucket.list(prefix)
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.bucket.delete(key)
    }
}

#[tokio::test]
async fn a_store_without_conditional_writes_takes_backups_and_never_two_with_one_number() {
    let cluster = Cluster::start(&[]).await;
    write(&cluster.producer(), "t", "a").await;
    for refusal in [None, Some("status code: 501 Not Implemented")] {
        let bucket = MemoryBucket::new();
        let open = |rivals| {
            Repository::new(
                Arc::new(Unconditional { bucket: bucket.clone(), refusal, rivals }),
                None,
            )
        };
        let (alone, shared) = (open(None), open(Some(tokio::sync::Barrier::new(2))));
        let save =
            async |repository| kalda_moves::save(&cluster.admin, repository, SMALL, &drop).await;
        save(&alone).await.unwrap();
        let (one, other) = tokio::join!(save(&shared), save(&shared));
        assert!(one.is_err() || other.is_err());
        save(&alone).await.unwrap();
        assert_eq!(verify(&alone, None).await.unwrap().problems, [""; 0]);
    }
}
