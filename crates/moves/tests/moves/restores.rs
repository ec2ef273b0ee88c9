//! What comes back.

use kalda_client::admin::{
    Acl, AclFilter, AlterOp, ConfigChange, ConfigResource, ConfigSource, Host, Operation,
    PatternFilter, PatternKind, Permission, QuotaMatch, QuotaPart, ResourceKind, ResourceType,
    ScramChange, ScramMechanism,
};
use kalda_client::{BrokerId, ConsumerGroupMetadata, ErrorCode};
use kalda_inspect::calls;
use kalda_moves::Part;
use kalda_moves::query::{self, Credential, Query};

use super::*;

pub(crate) const AUTHORIZER: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

async fn producers(cluster: &Cluster, topic: &str) -> Vec<(i64, i32, i32)> {
    let states = cluster.admin.describe_producers(&first(topic), None).await.unwrap();
    states.into_iter().map(|it| (it.producer_id, it.producer_epoch, it.last_sequence)).collect()
}

pub(crate) fn acl(
    resource: ResourceKind,
    name: &str,
    operation: Operation,
    permission: Permission,
) -> Acl {
    let (principal, host) = ("User:ANONYMOUS".parse().unwrap(), Host::new("*"));
    Acl {
        resource,
        pattern: PatternKind::Literal,
        name: name.into(),
        principal,
        host,
        operation,
        permission,
    }
}

#[tokio::test]
async fn a_view_comes_back_over_its_source_and_adds_no_records_to_the_backup() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    source.create("t", 2, &[]).await;
    write(&source.producer(), "t", "a b c").await;
    source.save(&bucket).await.unwrap();
    source.create("alias", 2, &[("view.source", "t")]).await;
    source.create("b", 2, &[("view.source", "t"), ("view.filter", "key=b")]).await;
    source.commit("g", "alias", 2).await;
    source.save(&bucket).await.unwrap();
    let verified = kalda_moves::verify(&repository(&bucket), None).await.unwrap();
    // The three records, and the commit.
    assert_eq!((verified.records, verified.problems), (4, vec![]));

    let target = Cluster::start(&[]).await;
    let renames = [("t".to_owned(), "u".to_owned())].into();
    target.restore(&bucket, &RestoreOptions { renames, ..Default::default() }).await.unwrap();
    write(&target.producer(), "u", "d").await;
    assert_eq!(target.values("alias").await, "a b c d");
    assert_eq!(target.committed("g", "alias").await, Some(2));
    let filter = target.admin.describe_configs(&ConfigResource::topic("b")).await.unwrap();
    assert!(filter.iter().any(|it| it.value.as_deref() == Some("key=b")));
    let again = target.restore(&bucket, &RestoreOptions::default()).await.unwrap_err();
    assert!(again.to_string().contains("alias exists and is no view of t"), "{again}");
}

#[tokio::test]
async fn an_empty_cluster_gets_the_same_records_producers_and_groups() {
    let (source, bucket) =
        (Cluster::start(&[("log.retention.ms", "-1")]).await, MemoryBucket::new());
    source.create("t", 2, &[("segment.ms", "1234567")]).await;
    source.create("emptied", 1, &[]).await;
    let producer = source.producer();
    write(&producer, "t", "gone a b").await;
    write(&producer, "emptied", "x y z").await;
    let first_backup = source.save(&bucket).await.unwrap();
    let transaction = source.transaction("id").await;
    write(&transaction, "t", "aborted").await;
    transaction.abort_transaction().await.unwrap();
    transaction.begin_transaction().unwrap();
    write(&transaction, "t", "c").await;
    transaction.commit_transaction().await.unwrap();
    source.admin.delete_records(&first("t"), 1).await.unwrap();
    source.admin.delete_records(&first("emptied"), 3).await.unwrap();
    source.commit("g", "t", 2).await;
    source.admin.alter_share_group_offsets("queue", &[(first("t"), 2)].into()).await.unwrap();
    let second = source.save(&bucket).await.unwrap();
    assert!(
        second.bytes > second.new_bytes && second.bytes - second.new_bytes < first_backup.bytes
    );
    assert_eq!(source.save(&bucket).await.unwrap().new_bytes, 0);

    let target = Cluster::start(&[("log.retention.ms", "3600000")]).await;
    target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    assert_eq!(target.values("t").await, "a b c");
    assert_eq!(target.read("t").await, source.read("t").await);
    assert_eq!(producers(&target, "t").await, producers(&source, "t").await);
    assert_eq!(target.committed("g", "t").await, Some(2));
    assert_eq!(
        target.admin.list_share_group_offsets("queue").await.unwrap()[0].start_offset,
        Some(2)
    );
    assert_eq!(target.admin.list_groups().await.unwrap().len(), 2);
    let mut settings = target.admin.describe_configs(&ConfigResource::topic("t")).await.unwrap();
    settings.retain(|it| it.source == ConfigSource::DynamicTopic);
    let settings = settings.iter().map(|it| (it.name.as_str(), it.value.as_deref().unwrap()));
    assert_eq!(
        BTreeMap::from_iter(settings),
        [("retention.ms", "-1"), ("segment.ms", "1234567")].into()
    );
    // With a restored producer's id, this batch would be dropped as a duplicate.
    write(&target.producer(), "t", "d").await;
    assert_eq!(target.values("t").await, "a b c d");
    write(&target.producer(), "emptied", "new").await;
    assert_eq!(target.read("emptied").await.iter().map(|it| it.0).collect::<Vec<_>>(), [3]);
    let again = target.restore(&bucket, &RestoreOptions::default()).await.unwrap_err();
    assert!(again.to_string().contains("exists and has been written to"), "{again}");
}

#[tokio::test]
async fn a_running_producer_of_the_target_never_meets_its_own_id() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    let producer = cluster.producer();
    write(&producer, "t", "a").await;
    cluster.save(&bucket).await.unwrap();
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    write(&producer, "copy", "b").await;
    assert_eq!(cluster.values("copy").await, "a b");
}

#[tokio::test]
async fn a_share_group_that_has_got_no_record_yet_skips_none() {
    let (source, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&source.producer(), "t", "before").await;
    source.start_share_group("g", "t").await;
    write(&source.producer(), "t", "a b").await;
    source.save(&bucket).await.unwrap();
    let target = Cluster::start(&[]).await;
    target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    assert_eq!(target.admin.list_share_group_offsets("g").await.unwrap()[0].start_offset, Some(1));
}

#[tokio::test]
async fn a_queue_keeps_its_failed_waiting_and_finished_records() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    write(&cluster.producer(), "t", "a b c").await;
    cluster.work_queue().await;
    cluster.save(&bucket).await.unwrap();
    let restored = cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    assert!(restored.shortfalls.is_empty(), "{:?}", restored.shortfalls);
    cluster.check_queue("copy").await;
}

#[tokio::test]
async fn a_transaction_comes_back_with_its_offsets_or_not_at_all() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    let open = cluster.transaction("open").await;
    write(&open, "t", "late").await;
    let offsets = [(first("t"), CommittedOffset::at(1))].into();
    open.send_offsets(&offsets, &ConsumerGroupMetadata::without_member("g")).await.unwrap();
    let other = cluster.transaction("other").await;
    write(&other, "t", "early").await;
    other.commit_transaction().await.unwrap();
    cluster.save(&bucket).await.unwrap();
    open.commit_transaction().await.unwrap();
    cluster.save(&bucket).await.unwrap();
    for (number, values, offset) in [(1, "early", None), (2, "late early", Some(1))] {
        let name = format!("t{number}");
        cluster.restore_as(&bucket, Point::Backup(number), &name).await.unwrap();
        assert_eq!(
            (&*cluster.values(&name).await, cluster.committed("g", &name).await),
            (values, offset)
        );
    }
}

#[tokio::test]
async fn a_time_between_backups_has_what_was_there_then() {
    let (cluster, bucket) = (Cluster::start(&[]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    write(&cluster.producer(), "t", "a").await;
    cluster.commit("g", "t", 0).await;
    cluster.save(&bucket).await.unwrap();
    cluster.commit("g", "t", 1).await;
    // A backup ends after its time has passed, so this one serves as a clock.
    let at_ms = cluster.save(&MemoryBucket::new()).await.unwrap().time_ms;
    let producer =
        cluster.broker.client().set("linger.ms", "10000").build().unwrap().producer().unwrap();
    for (value, time_ms) in [("b", at_ms), ("bad", at_ms + 1), ("worse", at_ms)] {
        drop(producer.send(record("t", value).timestamp(time_ms)).await.unwrap());
    }
    producer.flush().await.unwrap();
    cluster.commit("g", "t", 2).await;
    cluster.admin.delete_records(&first("t"), 1).await.unwrap();
    let last_ms = cluster.save(&bucket).await.unwrap().time_ms;
    cluster.admin.delete_topic("t").await.unwrap();
    cluster.save(&bucket).await.unwrap();

    let restored = cluster.restore_as(&bucket, Point::Time(at_ms), "then").await.unwrap();
    assert_eq!(restored.backups, [1, 2]);
    assert_eq!(
        (&*cluster.values("then").await, cluster.committed("g", "then").await),
        ("a b", Some(1))
    );
    cluster.restore_as(&bucket, Point::Time(last_ms + 1), "deleted").await.unwrap();
    assert_eq!(cluster.values("deleted").await, "b bad worse");
    assert!(cluster.restore_as(&bucket, Point::Newest, "none").await.is_err());
}

#[tokio::test]
async fn a_dead_letter_topic_that_the_target_refuses_keeps_out_nothing_else() {
    let prefix = [("errors.deadletterqueue.topic.name.prefix", "failed.")];
    let (source, bucket) = (Cluster::start(&prefix).await, MemoryBucket::new());
    let group = ConfigResource { kind: ResourceType::Group, name: "g".into() };
    let changes = [
        ("errors.deadletterqueue.topic.name", "failed.g"),
        ("share.auto.offset.reset", "earliest"),
    ]
    .map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        op: AlterOp::Set,
    });
    source.admin.alter_configs(&group, &changes).await.unwrap();
    source.save(&bucket).await.unwrap();

    let target = Cluster::start(&[]).await;
    let restored = target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    let [shortfall] = &restored.shortfalls[..] else { panic!("{:?}", restored.shortfalls) };
    assert!(shortfall.cause.contains("must start with `dlq.`"), "{shortfall:?}");
    let settings = target.admin.describe_configs(&group).await.unwrap();
    let is_set = |change: ConfigChange| {
        settings.iter().any(|it| it.name == change.name && it.value == change.value)
    };
    assert_eq!(changes.map(is_set), [false, true]);
}

#[tokio::test]
async fn users_quotas_settings_and_acls_come_back_and_acls_need_an_authorizer() {
    let (source, bucket) = (Cluster::start(AUTHORIZER).await, MemoryBucket::new());
    let password = |password: &str| {
        [ScramChange::Set {
            mechanism: ScramMechanism::Sha256,
            iterations: 4096,
            password: password.into(),
        }]
    };
    for user in ["alice", "admin"] {
        source.admin.alter_scram_credentials(user, &password("old")).await.unwrap();
    }
    let entity = [(QuotaPart::User, None), (QuotaPart::ClientId, Some("app".to_owned()))].into();
    source
        .admin
        .alter_client_quotas(&entity, &[("producer_byte_rate".into(), Some(5e6))])
        .await
        .unwrap();
    let acls = [acl(ResourceKind::Topic, "secret", Operation::Read, Permission::Deny)];
    source.admin.create_acls(&acls).await.unwrap();
    let group = ConfigResource { kind: ResourceType::Group, name: "g".into() };
    let (name, value) = ("share.auto.offset.reset".to_owned(), Some("earliest".to_owned()));
    let change = ConfigChange { name, value, op: AlterOp::Set };
    source.admin.alter_configs(&group, std::slice::from_ref(&change)).await.unwrap();
    source.save(&bucket).await.unwrap();

    let open = Cluster::start(&[]).await;
    let error = open.restore(&bucket, &RestoreOptions::default()).await.unwrap_err();
    assert!(error.to_string().contains("no authorizer"), "{error}");
    assert_eq!(open.admin.describe_scram_credentials(None).await.unwrap(), []);
    open.restore(&bucket, &RestoreOptions { skipped: [Part::Acls].into(), ..Default::default() })
        .await
        .unwrap();

    let target = Cluster::start(AUTHORIZER).await;
    target.admin.alter_scram_credentials("admin", &password("new")).await.unwrap();
    target.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    let keys = async |cluster: &Cluster, user: &str| {
        let all = calls::ask(&cluster.admin, BrokerId(1), &query::credentials()).await;
        let all: Vec<Credential> = all.unwrap().unwrap();
        all.into_iter()
            .find(|it| it.name == user)
            .map(|it| (it.salt, it.stored_key, it.server_key))
            .unwrap()
    };
    assert_eq!(keys(&target, "alice").await, keys(&source, "alice").await);
    assert_ne!(keys(&target, "admin").await, keys(&source, "admin").await);
    let parts = [(QuotaPart::User, QuotaMatch::Default), (QuotaPart::ClientId, QuotaMatch::Any)];
    let quotas = target.admin.describe_client_quotas(&parts).await.unwrap();
    assert_eq!(quotas, [(entity, [("producer_byte_rate".to_owned(), 5e6)].into())]);
    let settings = target.admin.describe_configs(&group).await.unwrap();
    assert!(settings.iter().any(|it| it.name == change.name && it.value == change.value));
    let (resource, name, principal, host, operation, permission) = Default::default();
    let all = AclFilter {
        resource,
        name,
        pattern: PatternFilter::Any,
        principal,
        host,
        operation,
        permission,
    };
    assert_eq!(target.admin.describe_acls(&all).await.unwrap(), acls);
}

#[tokio::test]
async fn missing_rights_fail_a_backup_instead_of_shrinking_it() {
    let (cluster, bucket) = (Cluster::start(AUTHORIZER).await, MemoryBucket::new());
    cluster.create("secret", 1, &[]).await;
    let denied = acl(ResourceKind::Topic, "secret", Operation::All, Permission::Deny);
    cluster.admin.create_acls(&[denied]).await.unwrap();
    let error = cluster.save(&bucket).await.unwrap_err();
    assert!(error.to_string().contains("may not describe 1"), "{error}");
}

#[tokio::test]
async fn keys_imports_and_schedules_need_alter_on_the_cluster() {
    let cluster = Cluster::start(AUTHORIZER).await;
    cluster.create("t", 1, &[]).await;
    let allowed = [Operation::AlterConfigs, Operation::Describe];
    let acls = allowed.map(|it| acl(ResourceKind::Cluster, "kafka-cluster", it, Permission::Allow));
    cluster.admin.create_acls(&acls).await.unwrap();
    let refused = Some(ErrorCode::ClusterAuthorizationFailed);
    for query in [Query::Credentials, Query::Reserve { first: None, count: 1 }] {
        assert_eq!(
            cluster.admin.query_kalda(BrokerId(1), &query.text()).await.unwrap_err().code(),
            refused
        );
    }
    assert_eq!(
        ErrorCode::from_code(imports::import(&cluster, "t", 0, &[]).await.error_code),
        refused
    );
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    for (name, value, expected) in
        [("backup.keep", "1", refused), ("log.retention.ms", "1000000", None)]
    {
        let change =
            ConfigChange { name: name.into(), value: Some(value.into()), op: AlterOp::Set };
        assert_eq!(
            cluster.admin.alter_configs(&brokers, &[change]).await.err().and_then(|it| it.code()),
            expected
        );
    }
}
