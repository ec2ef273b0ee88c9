//! Erasures in backups, and what a replica serves while it erases.

use kalda_bucket::{Bucket as _, Fault};
use kalda_moves::erase::{self, ErasureReport, Order, Wanted};
use kalda_moves::verify;

use super::*;

async fn order(cluster: &Cluster, key: &str) -> Order {
    let wanted = Wanted::Key(key.as_bytes(), None);
    erase::prepare(&cluster.admin, "t", wanted, &kalda_env::OsRng).await.unwrap()
}

/// Returns the id of the order, which stays open.
pub(super) async fn sweep_key(cluster: &Cluster, key: &[u8]) -> u64 {
    let admin = &cluster.admin;
    let order =
        erase::prepare(admin, "t", Wanted::Key(key, None), &kalda_env::OsRng).await.unwrap();
    let mut report = ErasureReport::new("t", erase::place(admin, "t", &order).await.unwrap());
    while !report.is_complete() {
        report.ask_all(admin).await.unwrap();
    }
    order.id
}

pub(super) async fn erase_key(cluster: &Cluster, key: &[u8]) {
    erase::close(&cluster.admin, "t", sweep_key(cluster, key).await).await.unwrap();
}

fn topic_of((cluster_id, id): &(String, String)) -> erase::ErasedTopic<'_> {
    erase::ErasedTopic { cluster_id, name: "t", id, earlier_ids: &[] }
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
    let (order, ids) = (order(&source, "secret").await, ids(&source).await);
    for fault in [Fault::Unavailable, Fault::LoseResponse] {
        for step in 0.. {
            let bucket = MemoryBucket::new();
            for (key, content) in before.objects() {
                bucket.put(&key, content).await.unwrap();
            }
            bucket.set_fault_after(step, fault);
            let outcome = repository(&bucket).erase(topic_of(&ids), &order).await;
            bucket.set_fault(None);
            assert_eq!(verify(&repository(&bucket), None).await.unwrap().problems, [""; 0]);

            // In the end, the packs have the other records, and zeros.
            repository(&bucket).erase(topic_of(&ids), &order).await.unwrap();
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
            if let Ok(erase::ErasedInBackups { count, .. }) = outcome {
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
    let (order, ids) = (order(&source, "secret").await, ids(&source).await);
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
    repository(&bucket).erase(topic_of(&ids), &order).await.unwrap();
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

    let mut report = ErasureReport::new("t", order);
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

/// The files below `home` that have these bytes.
fn files_with(home: &std::path::Path, bytes: &[u8]) -> Vec<std::path::PathBuf> {
    let all = std::fs::read_dir(home).unwrap().map(|entry| entry.unwrap().path());
    all.flat_map(|path| match std::fs::read(&path) {
        Ok(content) => {
            Vec::from_iter(content.windows(bytes.len()).any(|it| it == bytes).then_some(path))
        }
        Err(_) if path.is_dir() => files_with(&path, bytes),
        Err(_) => Vec::new(),
    })
    .collect()
}

async fn complete(cluster: &Cluster, order: &Order) {
    let mut report =
        ErasureReport::new("t", erase::place(&cluster.admin, "t", order).await.unwrap());
    while !report.is_complete() {
        report.ask_all(&cluster.admin).await.unwrap();
    }
    erase::close(&cluster.admin, "t", order.id).await.unwrap();
}

#[tokio::test]
async fn an_erasure_by_key_reaches_the_topic_before_its_shrink_or_deletion() {
    for is_shrunk in [true, false] {
        let settings =
            [("log.segment.delete.delay.ms", "3600000"), ("deleted.topic.retention.ms", "0")];
        let source = Cluster::start(&settings).await;
        let (target, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
        source.create("t", 4, &[]).await;
        for word in ["secret", "other"] {
            let record = record("t", word).partition(3).key(word);
            source.producer().send(record).await.unwrap().await.unwrap();
        }
        source.save(&bucket).await.unwrap();
        if is_shrunk {
            let shrink =
                kalda_moves::shrink::Shrink::prepare(&source.admin, crate::shrinks::options(1));
            shrink.await.unwrap().run(&drop).await.unwrap();
        } else {
            source.admin.delete_topic("t").await.unwrap();
            source.create("t", 1, &[]).await;
        }
        write(&source.producer(), "t", "new").await;
        let (order, ids) = (order(&source, "secret").await, ids(&source).await);
        complete(&source, &order).await;
        assert_eq!(
            files_with(source.broker.directory(), b"secret"),
            [] as [std::path::PathBuf; 0],
            "{is_shrunk}"
        );

        let by_offset = Order { target: erase::ErasureTarget::Offset, ..order.clone() };
        let erased = repository(&bucket).erase(topic_of(&ids), &by_offset).await.unwrap();
        assert_eq!((erased.count, erased.unreached), (0, [1].into()));
        let erased = repository(&bucket).erase(topic_of(&ids), &order).await.unwrap();
        assert_eq!((erased.count, erased.unreached), (1, [].into()));
        target.restore_as(&bucket, Point::Backup(1), "u").await.unwrap();
        assert!(files_with(target.broker.directory(), b"secret").is_empty());
        assert!(!files_with(target.broker.directory(), b"other").is_empty());
    }
}

#[tokio::test]
async fn a_topic_stays_until_its_erasure_is_closed() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "secret").await;
    let order = erase::place(&cluster.admin, "t", &order(&cluster, "secret").await).await.unwrap();
    let refused = cluster.admin.delete_topic("t").await.unwrap_err();
    assert!(refused.to_string().contains("--resume"), "{refused}");
    complete(&cluster, &order).await;
    cluster.admin.delete_topic("t").await.unwrap();
}

#[tokio::test]
async fn an_erasure_waits_for_a_stray_of_another_partition_and_never_removes_it() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "secret").await;
    let log = files_with(cluster.broker.directory(), b"secret")
        .into_iter()
        .find(|it| it.parent().unwrap().ends_with("t-0"));
    let stray =
        log.unwrap().parent().unwrap().with_file_name(format!("t-3.{}-stray", "0".repeat(32)));
    std::fs::create_dir(&stray).unwrap();
    let order = Order { set_aside: erase::SetAside::Remove, ..order(&cluster, "secret").await };
    let mut report =
        ErasureReport::new("t", erase::place(&cluster.admin, "t", &order).await.unwrap());
    report.ask_all(&cluster.admin).await.unwrap();
    assert!(
        report.open().any(|(_, place)| place.waits_for.contains("-stray was set aside")),
        "{report:?}"
    );
    std::fs::remove_dir(&stray).expect("it is still there");
    complete(&cluster, &order).await;
}

#[tokio::test]
async fn an_erasure_removes_only_its_own_copies_of_abandoned_shrinks_and_waits_for_unknown_ones() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 2, &[]).await;
    cluster.create("u", 1, &[]).await;
    cluster.create("__shrink-of-a-user", 1, &[]).await;
    let (_, before) = ids(&cluster).await;
    let shrink = kalda_moves::shrink::Shrink::prepare(&cluster.admin, crate::shrinks::options(1));
    shrink.await.unwrap().run(&drop).await.unwrap();
    write(&cluster.producer(), "t", "secret").await;
    let (_, current) = ids(&cluster).await;
    let other = cluster.admin.describe_topic(&"u".into(), 10).await.unwrap().id.to_string();
    let gone = "AAAAAAAAAAAAAAAAAAAAQQ";
    let logs = files_with(cluster.broker.directory(), b"secret");
    let log = logs.iter().filter_map(|it| it.parent()).find(|it| it.ends_with("t-0")).unwrap();
    let create = |name: String| {
        std::fs::create_dir(log.with_file_name(&name)).unwrap();
        log.with_file_name(name)
    };
    let stray = |id: &str| create(format!("__shrink-{id}-7-0.{}-stray", "0".repeat(32)));
    let [before, current, other, unknown] = [&before, &current, &other, gone].map(stray);
    let leased = create(format!("__shrink-{gone}-8-0"));

    let order = Order { set_aside: erase::SetAside::Remove, ..order(&cluster, "secret").await };
    let mut report =
        ErasureReport::new("t", erase::place(&cluster.admin, "t", &order).await.unwrap());
    report.ask_all(&cluster.admin).await.unwrap();
    for awaited in [&unknown, &leased] {
        let name = awaited.file_name().unwrap().to_str().unwrap();
        assert!(report.open().any(|(_, place)| place.waits_for.contains(name)), "{report:?}");
        std::fs::remove_dir(awaited).expect("it is still there");
    }
    complete(&cluster, &order).await;
    assert_eq!([before, current, other].map(|it| it.exists()), [false, false, true]);
}

#[tokio::test]
async fn a_restore_leaves_out_what_the_cluster_has_erased_since_the_backup() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "a secret withdrawn").await;
    cluster.save(&bucket).await.unwrap();
    erase_key(&cluster, b"secret").await;
    erase::withdraw(&cluster.admin, "t", sweep_key(&cluster, b"withdrawn").await).await.unwrap();
    write(&cluster.producer(), "t", "secret").await;
    let later = MemoryBucket::new();
    cluster.save(&later).await.unwrap();

    for (bucket, name, expected) in [(&bucket, "old", "a withdrawn"), (&later, "new", "a secret")] {
        assert_eq!(cluster.restore_as(bucket, Point::Newest, name).await.unwrap().shortfalls, []);
        assert_eq!(cluster.values(name).await, expected);
    }

    // A restored topic has another id.
    cluster.admin.delete_topic("t").await.unwrap();
    cluster.restore_as(&bucket, Point::Newest, "t").await.unwrap();
    erase_key(&cluster, b"a").await;
    cluster.restore_as(&bucket, Point::Newest, "again").await.unwrap();
    assert_eq!(cluster.values("again").await, "withdrawn");

    let renames = [("t".to_owned(), "all".to_owned())].into();
    let (filter, skipped) = (|name: &str| name == "t", [kalda_moves::Part::Erasures].into());
    let options = RestoreOptions { filter: Some(&filter), renames, skipped, ..Default::default() };
    cluster.restore(&bucket, &options).await.unwrap();
    assert_eq!(cluster.values("all").await, "a secret withdrawn");
}
