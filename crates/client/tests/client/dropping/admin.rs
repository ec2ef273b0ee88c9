//! The calls of `Admin`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kalda_client::admin::{
    AbortTransaction, AclFilter, AlterOp, ConfigChange, ConfigResource, ElectionType, FactorChange,
    FeatureUpdate, NewTopic, ResourceKind, ResourceType, ScramChange, ScramMechanism,
    TransactionFilter,
};
use kalda_client::{BrokerId, CommittedOffset, Error, OffsetSpec, Uuid};
use tokio::task::{JoinSet, LocalSet};

use super::{at_each_wait, calls_in, far_away, partition};

/// Begins all of these calls at the same time.
macro_rules! begin {
    ($calls:ident, $admin:ident, $($name:ident($($argument:expr),*),)*) => {$(
        let admin = $admin.clone();
        $calls.spawn_local(async move {
            let call = async || admin.$name($($argument),*).await;
            (stringify!($name), at_each_wait(call).await.map(drop))
        });
    )*};
}

fn topics() -> [String; 1] {
    ["t".to_owned()]
}

fn topic() -> ConfigResource {
    ConfigResource { kind: ResourceType::Topic, name: "t".to_owned() }
}

fn change() -> ConfigChange {
    let (name, value) = ("retention.ms".to_owned(), Some("1000000000".to_owned()));
    ConfigChange { name, op: AlterOp::Set, value }
}

/// A broker that does not exist.
const OTHER: BrokerId = BrokerId(9);

fn abort() -> AbortTransaction {
    let partition = partition();
    AbortTransaction { partition, producer_id: 1, producer_epoch: 0, coordinator_epoch: 0 }
}

#[tokio::test]
async fn calls_of_an_admin() {
    let broker = far_away().await;
    let admin = broker.client().build().unwrap().admin();
    let node = admin.nodes().await.unwrap()[0].id;
    let run = async {
        let mut calls = JoinSet::new();
        begin!(
            calls,
            admin,
            describe_acls(&AclFilter::ANY),
            create_acls(&[]),
            delete_acls(&[]),
            allowed_operations(ResourceKind::Topic, "t"),
            endpoints(false),
            query_kalda(node, "alerts"),
            query_kalda_part(node, "alerts", ""),
            unregister_broker(OTHER),
            unregister_controller(OTHER),
            describe_client_quotas(&[]),
            alter_client_quotas(&BTreeMap::new(), &[]),
            describe_configs(&topic()),
            list_config_resources(ResourceType::Topic),
            alter_configs(&topic(), &[change()]),
            check_configs(&topic(), &[change()]),
            topic_config(&topics(), "retention.ms"),
            topic_overrides(&topics()),
            create_delegation_token(None, &[], None),
            renew_delegation_token("AAAA", None),
            expire_delegation_token("AAAA", None),
            describe_delegation_tokens(&[]),
            describe_cluster(),
            api_versions(),
            describe_log_dirs(&[node]),
            describe_tiered_replicas(&[node]),
            describe_diskless_replicas(&[node]),
            describe_replica_log_dirs(node, &[partition()]),
            elect_leaders(ElectionType::Preferred, Some(&[partition()])),
            describe_features(None),
            update_features(&BTreeMap::new(), FeatureUpdate::Upgrade),
            check_feature_update(&BTreeMap::new(), FeatureUpdate::Upgrade),
            list_groups(),
            describe_group("g"),
            describe_classic_group("g"),
            delete_group("g"),
            remove_group_members("g"),
            remove_static_members("g", &["i".to_owned()]),
            list_group_offsets("g"),
            list_offsets_as(
                &[(partition(), OffsetSpec::Latest)].into(),
                kalda_client::config::IsolationLevel::ReadCommitted
            ),
            alter_group_offsets("o", &[(partition(), CommittedOffset::at(1))].into()),
            seek_group("o", &[(partition(), CommittedOffset::at(1))].into()),
            delete_group_offsets("o", &[partition()]),
            partition_leaders(&[partition()]),
            list_offsets(&[(partition(), OffsetSpec::Latest)].into()),
            delete_records(&partition(), 1),
            describe_quorum(),
            add_voter(OTHER, Uuid::ZERO, &[]),
            remove_voter(OTHER, Uuid::ZERO),
            reassignments(),
            describe_balance(),
            alter_reassignments(&[(partition(), None)].into(), FactorChange::Allowed),
            alter_replica_log_dirs(node, &[(partition(), "/none".to_owned())].into()),
            alter_scram_credentials("u", &[ScramChange::Remove(ScramMechanism::Sha256)]),
            describe_scram_credentials(None),
            describe_share_group("s"),
            list_share_group_offsets("s"),
            list_share_group_starts("s"),
            alter_share_group_offsets("s", &[(partition(), 1)].into()),
            list_share_group_progress("s"),
            alter_share_group_progress("s", &[(partition(), (1, Vec::new().into()))].into()),
            delete_share_group_offsets("s", &topics()),
            describe_streams_group("g"),
            create_topic(&NewTopic::new("new", 1), false),
            delete_topic("gone"),
            create_partitions("t", 2, &[]),
            check_partitions("t", 3, &[]),
            list_topics(),
            list_named_or_all_topics(&topics()),
            partition_counts(&topics()),
            describe_topic(&"t".into(), 10),
            describe_all_topics(),
            nodes(),
            list_transactions(&TransactionFilter::default()),
            describe_transaction("x"),
            describe_producers(&partition(), None),
            describe_producers_at(node, &[partition()]),
            describe_topics(&topics()),
            config_values(ResourceType::Topic, &topics(), &["retention.ms"]),
            list_groups_at(node),
            list_some_groups_at(node),
            find_group("g"),
            find_group_at(node, "g"),
            delete_groups_at(node, &["g".to_owned()]),
            abort_transaction(&abort()),
            fence_producers(&["x".to_owned()]),
            connection(node),
            random_connection(),
        );
        let own = admin.clone();
        calls.spawn_local(async move {
            let coordinator = own.nodes().await.unwrap().remove(0);
            let groups = own.list_groups_at(coordinator.id).await.unwrap();
            let call = async || own.describe_groups_at(&coordinator, &groups).await;
            ("describe_groups_at", at_each_wait(call).await.map(drop))
        });
        // It has a result for each partition.
        let own = admin.clone();
        calls.spawn_local(async move {
            let call = async || {
                let mut all = own.list_offsets_of_leaders(&[partition()], OffsetSpec::Latest).await;
                all.remove(&partition()).unwrap()
            };
            ("list_offsets_of_leaders", at_each_wait(call).await.map(drop))
        });
        // It has a result for each group.
        let admin = admin.clone();
        calls.spawn_local(async move {
            let groups = ["g".to_owned()];
            let call = async || admin.list_offsets_of_groups(&groups).await.remove("g").unwrap();
            ("list_offsets_of_groups", at_each_wait(call).await.map(drop))
        });
        calls.join_all().await
    };
    let outcomes = LocalSet::new().run_until(run).await;
    for (name, outcome) in &outcomes {
        // Some have nothing to work on. But none may get stuck.
        let is_stuck =
            matches!(outcome, Err(Error::Timeout(_) | Error::Closed | Error::Disconnected { .. }));
        assert!(!is_stuck, "{name}: {outcome:?}");
    }
    // What a dropped call has begun is done once.
    assert_eq!(admin.partition_counts(&["new".to_owned()]).await.unwrap()["new"], 1);
    assert_eq!(admin.partition_counts(&topics()).await.unwrap()["t"], 2);

    let tested: BTreeSet<String> = outcomes.iter().map(|(name, _)| (*name).to_owned()).collect();
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/admin")).unwrap();
    let calls = files.flat_map(|file| calls_in(Path::new(&file.unwrap().path())));
    assert_eq!(calls.collect::<BTreeSet<_>>(), tested);
}
