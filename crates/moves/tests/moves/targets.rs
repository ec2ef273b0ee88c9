//! What a restore does to its target beside the records: settings, and room on the disks.

use kalda_bucket::Bucket as _;
use kalda_client::admin::{Operation, Permission, ResourceKind, ResourceType};
use parking_lot::Mutex;

use super::parts::{files, with_store};
use super::restores::{AUTHORIZER, acl};
use super::*;

const DRY: fn() -> RestoreOptions<'static> =
    || RestoreOptions { is_dry_run: true, ..Default::default() };

async fn value(cluster: &Cluster, topic: &str, name: &str) -> String {
    let all = cluster.admin.describe_configs(&ConfigResource::topic(topic)).await.unwrap();
    all.into_iter().find(|it| it.name == name).unwrap().value.unwrap()
}

#[tokio::test]
async fn the_defaults_of_the_source_reach_no_topic_of_the_target_and_are_listed() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    for (name, value) in
        [("log.retention.ms", "1000"), ("log.roll.ms", "7200000"), ("max.connections", "999")]
    {
        source.alter(&brokers, name, Some(value)).await;
    }
    source.create("t", 1, &[]).await;
    source.save(&bucket).await.unwrap();
    // Each target has log.retention.ms=-1 in its file.
    for (file, has_ledger, segment_ms) in [
        (&[("log.roll.hours", "3")][..], false, "10800000"),
        (&[], true, "604800000"),
        (&[], false, "7200000"),
    ] {
        let target = Cluster::start(file).await;
        if has_ledger {
            target.create("ledger", 1, &[]).await;
        }
        let listed = target.restore(&bucket, &DRY()).await.unwrap().settings;
        assert_eq!(
            target.restore(&bucket, &RestoreOptions::default()).await.unwrap().settings,
            listed
        );
        assert_eq!(Vec::from_iter(listed["topic t"].values()), ["1000", "7200000"]);
        assert_eq!(listed["all brokers"]["max.connections"], "999");
        assert_eq!(listed["all brokers"].contains_key("log.roll.ms"), segment_ms == "7200000");
        if !has_ledger {
            target.create("ledger", 1, &[]).await;
        }
        assert_eq!(value(&target, "ledger", "retention.ms").await, "-1");
        assert_eq!(value(&target, "ledger", "segment.ms").await, segment_ms);
        assert_eq!(value(&target, "t", "segment.ms").await, "7200000");
    }
}

#[tokio::test]
async fn a_dry_run_finds_too_little_room_lost_packs_and_expired_records() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&source.producer(), "large", &vec!["x".repeat(300_000); 3].join(" ")).await;
    source.create("old", 1, &[("retention.ms", "604800000")]).await;
    source.producer().send(record("old", "a").timestamp(1)).await.unwrap().await.unwrap();
    source.save(&bucket).await.unwrap();
    let expiring = RestoreOptions { keeps_retention: true, ..DRY() };
    for limit in [("log.retention.total.bytes", "1500000"), ("log.dir.free.bytes.min", "1000TB")] {
        let error = Cluster::start(&[limit]).await.restore(&bucket, &expiring).await.unwrap_err();
        assert!(error.to_string().contains("the restore needs 180"), "{error}");
    }
    let (target, notes) = (Cluster::start(&[]).await, Mutex::new(Vec::new()));
    let note = |note| notes.lock().push(note);
    let error = target.restore(&bucket, &DRY()).await.unwrap_err();
    assert!(error.to_string().contains("can delete restored records of old at once"), "{error}");
    kalda_moves::restore(&target.admin, &repository(&bucket), &expiring, &note).await.unwrap();
    assert_eq!(
        *notes.lock(),
        ["Retention will soon delete records of old; --config retention.ms=-1 keeps them."]
    );
    for key in bucket.objects().keys().filter(|key| key.starts_with("records/")) {
        bucket.delete(key).await.unwrap();
    }
    let error = target.restore(&bucket, &DRY()).await.unwrap_err();
    assert!(error.to_string().contains("--exclude large,old"), "{error}");
}

#[tokio::test]
async fn a_fresh_backup_is_refused_if_a_topic_has_just_passed_its_retention() {
    let target = Cluster::start(&[]).await;
    for (setting, limit) in [("retention.ms", "3600000"), ("retention.bytes", "50")] {
        let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
        source.create("t", 1, &[(setting, limit)]).await;
        let now_ms = source.admin.environment().clock.wall_ms().0;
        let old = record("t", "a").timestamp(now_ms - 3_660_000);
        source.producer().send(old).await.unwrap().await.unwrap();
        source.save(&bucket).await.unwrap();
        let error = target.restore(&bucket, &DRY()).await.unwrap_err().to_string();
        assert!(error.contains(&format!("{setting}={limit} can delete")), "{error}");
        for (own, is_enough) in [("60", false), ("-1", true)] {
            let settings = [(setting.to_owned(), own.to_owned())].into();
            let restored = target.restore(&bucket, &RestoreOptions { settings, ..DRY() }).await;
            assert_eq!(restored.is_ok(), is_enough, "{setting}={own}");
        }
    }
}

#[tokio::test]
async fn a_leader_keeps_its_reserve_against_an_import() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 1, &[]).await;
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    cluster.alter(&brokers, "log.dir.free.bytes.min", Some("1000TB")).await;
    let storage_error = kalda_client::ErrorCode::KafkaStorageError.code();
    until(async || imports::import(&cluster, "t", 0, &[]).await.error_code == storage_error).await;
}

#[tokio::test]
async fn a_diskless_topic_is_restored_into_the_store() {
    let (source, bucket) = (Cluster::start(CLEANER).await, MemoryBucket::new());
    source.create("table", 1, &[("cleanup.policy", "compact"), SMALL_SEGMENTS, ALWAYS_DIRTY]).await;
    source.create("t", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
    let producer =
        source.broker.client().set("linger.ms", "10000").build().unwrap().producer().unwrap();
    for keys in ["a b c d", "b d", "e", "f", "g", "h", "i"] {
        for key in keys.split(' ') {
            drop(producer.send(record("table", &format!("secret-{key}")).key(key)).await.unwrap());
        }
        producer.flush().await.unwrap();
    }
    // The first batch keeps its first and its third record.
    until(async || source.read("table").await[1].0 == 2).await;
    let transaction = source.transaction("id").await;
    write(&transaction, "t", "secret-aborted").await;
    transaction.abort_transaction().await.unwrap();
    write(&source.producer(), "t", &format!("secret {}", vec!["x".repeat(300_000); 5].join(" ")))
        .await;
    source.save(&bucket).await.unwrap();

    let store = tempfile::tempdir().unwrap();
    let mut target = with_store(store.path(), &[("log.retention.total.bytes", "1000000")]).await;
    let settings = [("diskless.enable".to_owned(), "true".to_owned())].into();
    target.restore(&bucket, &RestoreOptions { settings, ..Default::default() }).await.unwrap();
    target.broker.restart().await;
    for topic in ["t", "table"] {
        assert!(target.read(topic).await == source.read(topic).await, "{topic}");
    }
    let has_values = |file: &std::path::PathBuf| {
        std::fs::read(file).unwrap().windows(6).any(|it| it == b"secret")
    };
    assert!(!files(target.broker.directory(), "log").iter().any(has_values));
    assert!(files(store.path(), "batches").iter().any(has_values));
}

#[tokio::test]
async fn a_dry_run_names_a_missing_right() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&source.producer(), "t", "a").await;
    source.commit("g", "t", 1).await;
    source.save(&bucket).await.unwrap();
    let target = Cluster::start(AUTHORIZER).await;
    for (kind, name, operation, wanted) in [
        (ResourceKind::Group, "g", Operation::Read, "lacks Read on the group g"),
        (ResourceKind::Topic, "t", Operation::Write, "lacks Write on the topic t"),
        (ResourceKind::Cluster, "kafka-cluster", Operation::Alter, "lacks Alter on the cluster"),
    ] {
        let acls = [
            acl(kind, name, Operation::All, Permission::Allow),
            acl(kind, name, operation, Permission::Deny),
        ];
        target.admin.create_acls(&acls).await.unwrap();
        let error = target.restore(&bucket, &DRY()).await.unwrap_err();
        assert!(error.to_string().contains(wanted), "{error}");
    }
}
