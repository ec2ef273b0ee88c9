//! Erasures in backups, and what a replica serves while it erases.

use kalda_bucket::{Bucket as _, Fault};
use kalda_moves::erase::{self, Order, Report, Wanted};
use kalda_moves::verify;

use super::*;

async fn order(cluster: &Cluster, key: &str) -> Order {
    let wanted = Wanted::Key(key.as_bytes(), None);
    erase::prepare(&cluster.admin, "t", wanted, &kalda_env::OsRng).await.unwrap()
}

/// The ids of the cluster and of the topic `t`.
async fn ids(cluster: &Cluster) -> (String, String) {
    let topic = cluster.admin.describe_topic(&"t".into(), 10).await.unwrap();
    (cluster.admin.describe_cluster().await.unwrap().cluster_id.unwrap(), topic.id.to_string())
}

#[tokio::test]
async fn every_backup_can_be_restored_after_each_step_of_an_erasure() {
    let (source, target) = (Cluster::start(&[]).await, Cluster::start(&[]).await);
    let (before, producer) = (MemoryBucket::new(), source.producer());
    source.create("t", 1, &[]).await;
    source.create("u", 1, &[]).await;
    write(&producer, "u", "secret").await;
    for words in ["a secret b", "secret c"] {
        write(&producer, "t", words).await;
        let options = SaveOptions::default();
        kalda_moves::save(&source.admin, &repository(&before), options, &drop).await.unwrap();
    }
    let (order, (cluster, topic)) = (order(&source, "secret").await, ids(&source).await);
    for fault in [Fault::Unavailable, Fault::LoseResponse] {
        for step in 0.. {
            let bucket = MemoryBucket::new();
            for (key, content) in before.objects() {
                bucket.put(&key, content).await.unwrap();
            }
            bucket.set_fault_after(step, fault);
            let outcome = repository(&bucket).erase(&cluster, &topic, &order).await;
            bucket.set_fault(None);
            assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);

            // In the end, the packs have the other records, and zeros.
            repository(&bucket).erase(&cluster, &topic, &order).await.unwrap();
            let verified = verify(&repository(&bucket), None).await.unwrap();
            let packs = bucket.objects().into_iter().filter(|(key, _)| key.starts_with("records/"));
            let filled = packs.flat_map(|(_, content)| content).filter(|byte| *byte != 0).count();
            assert_eq!(verified.problems, [""; 0], "{fault:?} {step}");
            assert!(filled as u64 <= verified.bytes, "{fault:?} {step}");
            for (number, expected) in [(1, &[0, 2][..]), (2, &[0, 2, 4])] {
                let name = format!("{fault:?}-{step}-{number}");
                target.restore_as(&bucket, Point::Backup(number), &name).await.unwrap();
                let offsets: Vec<i64> = target.read(&name).await.iter().map(|it| it.0).collect();
                assert_eq!(offsets, expected, "{name}");
            }
            if let Ok(count) = outcome {
                // The record of the other topic has the same key.
                assert_eq!((count, verified.records, step > 10), (2, 4, true));
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_backup_that_runs_during_an_erasure_fails_and_the_next_one_is_intact() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    source.create("t", 1, &[]).await;
    write(&source.producer(), "t", "a secret").await;
    source.save(&bucket).await.unwrap();
    let (order, (cluster, topic)) = (order(&source, "secret").await, ids(&source).await);
    // The backup has looked at the store, and waits for the cluster.
    let mut saving = Box::pin(source.save(&bucket));
    let requests = bucket.requests();
    std::future::poll_fn(|context| {
        assert!(saving.as_mut().poll(context).is_pending());
        match bucket.requests() > requests {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        }
    })
    .await;
    repository(&bucket).erase(&cluster, &topic, &order).await.unwrap();
    assert!(saving.await.unwrap_err().to_string().contains("erased"));
    source.save(&bucket).await.unwrap();
    assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);
}

#[tokio::test]
async fn no_fetch_after_the_order_returns_the_record_and_later_ones_stay() {
    let cluster = Cluster::start(&[]).await;
    let (admin, producer) = (&cluster.admin, cluster.producer());
    cluster.create("t", 1, &[]).await;
    write(&producer, "t", "a secret b secret").await;
    let order = order(&cluster, "secret").await;
    write(&producer, "t", "secret").await;
    let order = erase::place(admin, "t", &order).await.unwrap();
    assert_eq!(cluster.values("t").await, "a b secret");
    assert_eq!(erase::place(admin, "t", &order).await.unwrap(), order);
    assert_eq!(erase::open_orders(admin, "t").await.unwrap(), std::slice::from_ref(&order));

    let mut report = Report::new("t", order);
    while !report.is_complete() {
        report.ask_all(admin).await.unwrap();
    }
    assert_eq!(
        (&*report.order.by, &report.places[0].1.offsets[..]),
        ("User:ANONYMOUS", &[1, 3][..])
    );
    erase::close(admin, "t", report.order.id).await.unwrap();
    let settings = admin.topic_overrides(&["t".to_owned()]).await.unwrap();
    assert!(settings["t"].iter().all(|(name, _)| name != "erase.orders"), "{settings:?}");
}

#[tokio::test]
async fn an_erasure_in_a_view_is_refused_with_the_name_of_the_source() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("source", 1, &[]).await;
    cluster.create("t", 1, &[("view.source", "source")]).await;
    write(&cluster.producer(), "source", "secret").await;
    let order = order(&cluster, "secret").await;
    let refused = erase::place(&cluster.admin, "t", &order).await.unwrap_err();
    assert!(refused.to_string().contains("Erase them from 'source'"), "{refused}");
}
