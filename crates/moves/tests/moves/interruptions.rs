//! Backups and restores that end at each of their requests to the store.

use kalda_bucket::{Bucket as _, Fault};
use kalda_moves::{Keep, verify};

use super::*;

async fn copy(bucket: &MemoryBucket) -> MemoryBucket {
    let copy = MemoryBucket::new();
    for (key, content) in bucket.objects() {
        copy.put(&key, content).await.unwrap();
    }
    copy
}

#[tokio::test]
async fn a_backup_that_is_interrupted_at_any_step_leaves_one_that_can_be_restored() {
    let (source, target) = (Cluster::start(&[]).await, Cluster::start(&[]).await);
    let (before, producer) = (MemoryBucket::new(), source.producer());
    for topic in ["t", "u", "v"] {
        // With this limit, an emptied partition does not keep its backup.
        source.create(topic, 1, &[("retention.bytes", "1000000")]).await;
        write(&producer, topic, "a").await;
    }
    source.commit("g", "t", 1).await;
    source.save(&before).await.unwrap();
    for topic in ["t", "u", "v"] {
        write(&producer, topic, "b").await;
    }
    source.commit("g", "t", 2).await;
    source.admin.delete_records(&first("u"), 1).await.unwrap();
    let back_up = async |bucket: &MemoryBucket| {
        source.save(bucket).await?;
        repository(bucket).prune(Some(Keep::Count(1))).await
    };
    for fault in [Fault::Unavailable, Fault::LoseResponse] {
        let mut seen = [0; 2];
        for step in 0.. {
            let bucket = copy(&before).await;
            bucket.set_fault_after(step, fault);
            let is_complete = back_up(&bucket).await.is_ok();
            bucket.set_fault(None);
            assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);
            let name = format!("{fault:?}-{step}");
            let number = target.restore_as(&bucket, Point::Newest, &name).await.unwrap().backups[0];
            let expected = if number == 1 { ("a", Some(1)) } else { ("a b", Some(2)) };
            assert_eq!(
                (&*target.values(&name).await, target.committed("g", &name).await),
                expected
            );
            seen[number as usize - 1] += 1;

            // The next backup is complete, and nothing of the interrupted one remains.
            back_up(&bucket).await.unwrap();
            let verified = verify(&repository(&bucket), None).await.unwrap();
            let packs = bucket.objects().into_iter().filter(|(key, _)| key.starts_with("records/"));
            assert_eq!(packs.map(|(_, content)| content.len() as u64).sum::<u64>(), verified.bytes);
            assert_eq!((verified.backups, verified.records, verified.problems.len()), (1, 7, 0));
            if is_complete {
                break;
            }
        }
        assert!(seen[0] > 8 && seen[1] > 2, "{seen:?}");
    }
}

#[tokio::test]
async fn an_interrupted_backup_does_not_copy_its_records_again() {
    let (cluster, whole) = (Cluster::start(&[]).await, MemoryBucket::new());
    for topic in ["t", "u", "v", "w"] {
        cluster.create(topic, 1, &[]).await;
        write(&cluster.producer(), topic, "a").await;
    }
    cluster.save(&whole).await.unwrap();
    let bucket = MemoryBucket::new();
    bucket.set_fault_after(whole.requests() - 1, Fault::Unavailable);
    cluster.save(&bucket).await.unwrap_err();
    bucket.set_fault(None);
    let objects = bucket.objects().len();
    assert_eq!(cluster.save(&bucket).await.unwrap().number, 1);
    assert_eq!(bucket.objects().len(), objects + 1);
}

/// A backup of `t` with several pieces, and a transaction across them that is larger than a request.
async fn large_backup(cluster: &Cluster) -> MemoryBucket {
    let (bucket, large) = (MemoryBucket::new(), vec!["x".repeat(400_000); 3].join(" "));
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", &large).await;
    cluster.save(&bucket).await.unwrap();
    let transaction = cluster.transaction("id").await;
    for _ in 0..2 {
        write(&transaction, "t", &large).await;
        cluster.save(&bucket).await.unwrap();
    }
    transaction.commit_transaction().await.unwrap();
    cluster.commit("g", "t", 4).await;
    cluster.save(&bucket).await.unwrap();
    bucket
}

#[tokio::test]
async fn a_restore_that_is_interrupted_at_any_step_continues() {
    let cluster = Cluster::start(&[]).await;
    let bucket = large_backup(&cluster).await;
    let (expected, mut half_done) = (cluster.read("t").await, 0);
    for step in 0.. {
        let name = format!("copy-{step}");
        bucket.set_fault_after(step, Fault::Unavailable);
        let is_complete = cluster.restore_as(&bucket, Point::Newest, &name).await.is_ok();
        bucket.set_fault(None);
        if !is_complete {
            let exists =
                cluster.admin.list_topics().await.unwrap().iter().any(|it| it.name == name);
            half_done += usize::from(exists && cluster.offset(&name, OffsetSpec::Latest).await > 0);
            cluster.restore_as(&bucket, Point::Newest, &name).await.unwrap();
        }
        assert!(cluster.read(&name).await == expected, "step {step}");
        assert_eq!(cluster.committed("g", &name).await, Some(4));
        if is_complete {
            break;
        }
    }
    assert!(half_done >= 3, "{half_done}");
}

#[tokio::test]
async fn a_restore_does_not_continue_a_log_that_a_client_has_written_to() {
    let cluster = Cluster::start(&[]).await;
    let bucket = large_backup(&cluster).await;
    let before = bucket.requests();
    cluster.restore_as(&bucket, Point::Newest, "whole").await.unwrap();
    bucket.set_fault_after(bucket.requests() - before - 2, Fault::Unavailable);
    cluster.restore_as(&bucket, Point::Newest, "half").await.unwrap_err();
    bucket.set_fault(None);
    let client = cluster.broker.client().set("enable.idempotence", "false").set("retries", "0");
    let impatient = client.build().unwrap().producer().unwrap();
    let refused = impatient.send(record("half", "early")).await.unwrap().await.unwrap_err();
    assert_eq!(refused.code(), Some(kalda_client::ErrorCode::NotEnoughReplicas));
    cluster.alter(&ConfigResource::topic("half"), "store.restoring", None).await;
    write(&cluster.producer(), "half", "foreign").await;
    let error = cluster.restore_as(&bucket, Point::Newest, "half").await.unwrap_err();
    assert!(error.to_string().contains("a client has written to half-0"), "{error}");
}
