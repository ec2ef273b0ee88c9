//! Every call of `Admin` against a broker, with the results that Apache Kafka returns.

use std::collections::BTreeMap;

use kalda_client::admin::{
    Acl, AclFilter, Admin, AlterOp, ConfigChange, ConfigResource, ElectionType, FactorChange,
    FeatureUpdate, Host, NewTopic, Operation, PatternKind, Permission, Principal, QuotaMatch,
    QuotaPart, ResourceKind, ResourceType, ScramChange, ScramMechanism, TopicRef,
    TransactionFilter,
};
use kalda_client::{CommittedOffset, Error, ErrorCode, OffsetSpec, Record, Result, TopicPartition};
use kalda_testing::Broker;

use crate::client::{LONG, create, produce, read};

fn code<T>(result: Result<T>) -> Option<ErrorCode> {
    result.err().as_ref().and_then(Error::code)
}

fn change(name: &str, value: Option<&str>) -> ConfigChange {
    let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
    ConfigChange { name: name.to_owned(), value: value.map(str::to_owned), op }
}

async fn setting(admin: &Admin, resource: &ConfigResource, name: &str) -> Option<String> {
    let configs = admin.describe_configs(resource).await.unwrap();
    configs.into_iter().find(|config| config.name == name)?.value
}

#[tokio::test]
async fn topics_are_created_changed_and_deleted() {
    let broker = Broker::start().await;
    let admin = broker.client().build().unwrap().admin();
    let configs = BTreeMap::from([("retention.ms".to_owned(), "1000000".to_owned())]);
    let topic = NewTopic { configs, ..NewTopic::new("t", 2) };
    admin.create_topic(&topic, true).await.unwrap();
    assert!(admin.list_topics().await.unwrap().is_empty());
    admin.create_topic(&topic, false).await.unwrap();
    let again = admin.create_topic(&topic, false).await;
    assert_eq!(code(again), Some(ErrorCode::TopicAlreadyExists));
    admin.check_partitions("t", 3, &[]).await.unwrap();
    assert!(admin.check_partitions("t", 1, &[]).await.is_err());
    admin.create_partitions("t", 3, &[]).await.unwrap();
    // Kafka's brokers learn it a moment later.
    while admin.partition_counts(&["t".to_owned()]).await.unwrap()["t"] != 3 {}
    let described = admin.describe_topic(&"t".into(), 2).await.unwrap();
    assert_eq!((described.partitions.len(), described.is_internal), (3, false));
    let by_id = admin.describe_topic(&TopicRef::Id(described.id), 2).await.unwrap();
    assert_eq!((by_id.name.as_str(), by_id.id), ("t", described.id));
    assert_eq!(admin.describe_all_topics().await.unwrap().len(), 1);

    let resource = ConfigResource::topic("t");
    assert_eq!(setting(&admin, &resource, "retention.ms").await.as_deref(), Some("1000000"));
    let changes = [change("retention.ms", None), change("cleanup.policy", Some("compact"))];
    admin.check_configs(&resource, &changes).await.unwrap();
    assert_eq!(setting(&admin, &resource, "retention.ms").await.as_deref(), Some("1000000"));
    admin.alter_configs(&resource, &changes).await.unwrap();
    assert_eq!(setting(&admin, &resource, "cleanup.policy").await.as_deref(), Some("compact"));
    let overrides = admin.topic_overrides(&["t".to_owned()]).await.unwrap();
    assert!(overrides["t"].contains(&("cleanup.policy".to_owned(), "compact".to_owned())));
    let policy = admin.topic_config(&["t".to_owned()], "cleanup.policy").await.unwrap();
    assert_eq!(policy["t"], "compact");
    let invalid = admin.alter_configs(&resource, &[change("retention.ms", Some("x"))]).await;
    assert_eq!(code(invalid), Some(ErrorCode::InvalidConfig));
    let listed = admin.list_config_resources(ResourceType::Topic).await.unwrap();
    assert_eq!(listed, [resource]);

    admin.delete_topic(described.id).await.unwrap();
    assert_eq!(code(admin.delete_topic(described.id).await), Some(ErrorCode::UnknownTopicId));
    assert!(admin.describe_topic(&"t".into(), 2).await.is_err());
}

#[tokio::test]
async fn partitions_have_offsets_producers_and_places() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().build().unwrap();
    produce(&client, "t", 1, 0..5).await;
    let (admin, partition) = (client.admin(), TopicPartition::new("t", 0));
    let only = std::slice::from_ref(&partition);
    let offset = async |spec| {
        let listed = admin.list_offsets(&[(partition.clone(), spec)].into()).await.unwrap();
        listed[&partition].clone().unwrap().offset.map(|offset| offset.0)
    };
    assert_eq!(offset(OffsetSpec::Latest).await, Some(5));
    assert_eq!(offset(OffsetSpec::EarliestLocal).await, Some(0));
    assert_eq!(offset(OffsetSpec::LatestTiered).await, None);
    assert!(offset(OffsetSpec::MaxTimestamp).await.is_some());
    assert_eq!(admin.delete_records(&partition, 3).await.unwrap().0, 3);
    assert_eq!(offset(OffsetSpec::Earliest).await, Some(3));
    let beyond = admin.delete_records(&partition, 9).await;
    assert_eq!(code(beyond), Some(ErrorCode::OffsetOutOfRange));

    let producers = admin.describe_producers(&partition, None).await.unwrap();
    assert_eq!(producers.iter().map(|it| it.last_sequence).collect::<Vec<_>>(), [4]);
    let elected = admin.elect_leaders(ElectionType::Preferred, Some(only)).await.unwrap();
    assert_eq!(code(elected[&partition].clone()), Some(ErrorCode::ElectionNotNeeded));
    assert!(admin.reassignments().await.unwrap().is_empty());
    let node = admin.nodes().await.unwrap()[0].id;
    for (target, expected) in [
        (Some(vec![node.0]), None),
        (Some(vec![99]), Some(ErrorCode::InvalidReplicaAssignment)),
        (None, Some(ErrorCode::NoReassignmentInProgress)),
    ] {
        let targets = [(partition.clone(), target)].into();
        let outcomes = admin.alter_reassignments(&targets, FactorChange::Allowed).await.unwrap();
        assert_eq!(code(outcomes[&partition].clone()), expected);
    }
    let places = admin.describe_replica_log_dirs(node, only).await.unwrap();
    let place = &places[&partition];
    assert!(place.current.as_ref().is_some_and(|path| path.ends_with("data")), "{place:?}");
    let elsewhere = [(partition.clone(), "/not a directory of the broker".to_owned())].into();
    let moved = admin.alter_replica_log_dirs(node, &elsewhere).await.unwrap();
    assert_eq!(code(moved[&partition].clone()), Some(ErrorCode::LogDirNotFound));
}

#[tokio::test]
async fn groups_are_described_emptied_and_deleted() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let partition = TopicPartition::new("t", 0);
    for protocol in ["classic", "consumer"] {
        let settings = [
            ("group.id", protocol),
            ("group.protocol", protocol),
            ("group.instance.id", "one"),
            ("auto.offset.reset", "earliest"),
        ];
        let client =
            settings.into_iter().fold(broker.client(), |it, (key, value)| it.set(key, value));
        let client = client.build().unwrap();
        produce(&client, "t", 1, 0..2).await;
        let mut consumer = client.group_consumer("t").unwrap();
        read(&mut consumer, if protocol == "classic" { 2 } else { 4 }).await;
        consumer.commit().await.unwrap();
        let admin = client.admin();
        let listed = admin.list_groups().await.unwrap();
        let listed = listed.iter().find(|group| group.group_id == protocol).unwrap();
        assert!(listed.is_of_consumers() && listed.group_type.eq_ignore_ascii_case(protocol));
        let described = admin.describe_group(protocol).await.unwrap();
        assert_eq!(described.state, "Stable");
        assert_eq!(described.members[0].assignment, std::slice::from_ref(&partition));
        let in_classic = admin.describe_classic_group(protocol).await;
        assert_eq!(in_classic.is_ok(), protocol == "classic", "{in_classic:?}");
        let to = [(partition.clone(), CommittedOffset::at(1))].into();
        let refused = admin.alter_group_offsets(protocol, &to).await;
        assert_eq!(code(refused), Some(ErrorCode::UnknownMemberId));
        assert_eq!(code(admin.delete_group(protocol).await), Some(ErrorCode::NonEmptyGroup));
        let unknown = admin.remove_static_members(protocol, &["two".to_owned()]).await;
        assert_eq!(code(unknown), Some(ErrorCode::UnknownMemberId));
        if protocol == "classic" {
            admin.remove_static_members(protocol, &["one".to_owned()]).await.unwrap();
        } else {
            // A static member leaves for good only after its session.
            drop(consumer);
            continue;
        }
        admin.alter_group_offsets(protocol, &to).await.unwrap();
        assert_eq!(admin.list_group_offsets(protocol).await.unwrap()[&partition].offset, 1);
        let only = std::slice::from_ref(&partition);
        let deleted = admin.delete_group_offsets(protocol, only).await.unwrap();
        assert_eq!(deleted[&partition], Ok(()));
        admin.alter_group_offsets(protocol, &to).await.unwrap();
        admin.delete_group(protocol).await.unwrap();
        assert_eq!(code(admin.delete_group(protocol).await), Some(ErrorCode::GroupIdNotFound));
    }
}

#[tokio::test]
async fn share_groups_have_offsets_of_their_own() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("group.id", "g").build().unwrap();
    let (admin, partition) = (client.admin(), TopicPartition::new("t", 0));
    let earliest = ConfigResource { kind: ResourceType::Group, name: "g".to_owned() };
    let changes = [change("share.auto.offset.reset", Some("earliest"))];
    admin.alter_configs(&earliest, &changes).await.unwrap();
    produce(&client, "t", 1, 0..3).await;
    let mut consumer = client.share_consumer(["t"]).unwrap();
    assert!(!consumer.poll(LONG).await.unwrap().is_empty());
    consumer.commit().await.unwrap();
    let described = admin.describe_share_group("g").await.unwrap();
    assert_eq!((described.members.len(), described.state.as_str()), (1, "Stable"));
    consumer.close().await.unwrap();
    admin.alter_share_group_offsets("g", &[(partition.clone(), 1)].into()).await.unwrap();
    let offsets = admin.list_share_group_offsets("g").await.unwrap();
    assert_eq!(offsets[0].start_offset, Some(1));
    let deleted = admin.delete_share_group_offsets("g", &["t".to_owned()]).await.unwrap();
    assert_eq!(deleted["t"], Ok(()));
    admin.delete_group("g").await.unwrap();
    assert_eq!(code(admin.describe_streams_group("g").await), Some(ErrorCode::GroupIdNotFound));
}

#[tokio::test]
async fn open_transactions_are_found_and_their_producers_fenced() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("transactional.id", "x").build().unwrap();
    let (admin, producer) = (client.admin(), client.producer().unwrap());
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("x")).await.unwrap().await.unwrap();
    let filter = TransactionFilter { id_pattern: Some("x|y".to_owned()), ..Default::default() };
    let listed = admin.list_transactions(&filter).await.unwrap();
    let states: Vec<_> = listed.iter().map(|it| (&*it.transactional_id, &*it.state)).collect();
    assert_eq!(states, [("x", "Ongoing")]);
    let described = admin.describe_transaction("x").await.unwrap().unwrap();
    assert_eq!(described.partitions, [TopicPartition::new("t", 0)]);
    assert_eq!(admin.describe_transaction("y").await.unwrap(), None);
    let fenced = admin.fence_producers(&["x".to_owned()]).await.unwrap();
    assert_eq!(fenced["x"].0, described.producer_id);
    assert!(producer.commit_transaction().await.is_err());
}

#[tokio::test]
async fn the_cluster_has_features_a_quorum_and_quotas() {
    let broker = Broker::start().await;
    let admin = broker.client().build().unwrap().admin();
    let cluster = admin.describe_cluster().await.unwrap();
    let endpoints = admin.endpoints(true).await.unwrap();
    assert_eq!(cluster.cluster_id, Some(endpoints.cluster_id));
    assert_eq!(endpoints.nodes[0].node, cluster.nodes[0]);
    let versions = admin.api_versions().await.unwrap();
    assert!(versions[0].versions.as_ref().unwrap().offered().len() > 50);

    let features = admin.describe_features(None).await.unwrap();
    let group = features.features.iter().find(|it| it.name == "group.version").unwrap();
    assert!(group.finalized >= 1, "{group:?}");
    let too_high = [("group.version".to_owned(), 99)].into();
    let checked = admin.check_feature_update(&too_high, FeatureUpdate::Upgrade).await.unwrap();
    assert!(checked["group.version"].is_err());
    let quorum = admin.describe_quorum().await.unwrap();
    assert_eq!((quorum.voters.len(), quorum.leader_replica().is_some()), (1, true));
    let voter = &quorum.voters[0];
    let unknown = kalda_client::Uuid(7);
    assert!(admin.remove_voter(voter.id, unknown).await.is_err());
    assert!(admin.unregister_broker(kalda_client::BrokerId(99)).await.is_err());

    let alice = [(QuotaPart::User, Some("alice".to_owned()))].into();
    let rate = ("producer_byte_rate".to_owned(), Some(1000.0));
    admin.alter_client_quotas(&alice, &[rate]).await.unwrap();
    let all = [(QuotaPart::User, QuotaMatch::Any)];
    // Kafka's brokers learn it a moment later.
    while admin.describe_client_quotas(&all).await.unwrap().is_empty() {}
    let found = admin.describe_client_quotas(&all).await.unwrap();
    assert_eq!(found, [(alice, [("producer_byte_rate".to_owned(), 1000.0)].into())]);
}

#[tokio::test]
async fn users_have_passwords_and_rights() {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    let broker = Broker::start_with(&settings).await;
    let admin = broker.client().build().unwrap().admin();
    create(&broker, "t", 1).await;
    let (mechanism, iterations) = (ScramMechanism::Sha256, 4096);
    let set = ScramChange::Set { mechanism, iterations, password: "secret".to_owned() };
    admin.alter_scram_credentials("alice", &[set]).await.unwrap();
    let users = admin.describe_scram_credentials(None).await.unwrap();
    assert_eq!(users[0].credentials, [(mechanism, iterations)]);
    admin.alter_scram_credentials("alice", &[ScramChange::Remove(mechanism)]).await.unwrap();
    assert!(admin.describe_scram_credentials(Some("alice")).await.unwrap().is_empty());

    let acl = Acl {
        resource: ResourceKind::Topic,
        pattern: PatternKind::Prefixed,
        name: "public-".into(),
        principal: Principal::user("alice"),
        host: Host::new("*"),
        operation: Operation::Read,
        permission: Permission::Allow,
    };
    let acls = [acl];
    admin.create_acls(&acls).await.unwrap();
    assert_eq!(admin.describe_acls(&AclFilter::ANY).await.unwrap(), acls);
    assert_eq!(admin.delete_acls(&[AclFilter::ANY]).await.unwrap(), acls);
    assert!(admin.describe_acls(&AclFilter::ANY).await.unwrap().is_empty());
    for kind in [ResourceKind::Topic, ResourceKind::Group, ResourceKind::Cluster] {
        let allowed = admin.allowed_operations(kind, "t").await.unwrap();
        let mut expected = kind.operations().to_vec();
        expected.sort();
        assert_eq!(allowed, expected, "{kind}");
    }
    assert!(admin.allowed_operations(ResourceKind::User, "alice").await.is_err());

    // Only clients that have logged in get tokens.
    let not_allowed = Some(ErrorCode::DelegationTokenRequestNotAllowed);
    assert_eq!(code(admin.create_delegation_token(None, &[], None).await), not_allowed);
    assert_eq!(code(admin.renew_delegation_token("AAAA", None).await), not_allowed);
    assert_eq!(code(admin.expire_delegation_token("AAAA", None).await), not_allowed);
    assert_eq!(code(admin.describe_delegation_tokens(&[]).await), not_allowed);
}

#[tokio::test]
async fn the_first_call_of_a_client_can_name_a_broker() {
    let broker = Broker::start().await;
    let fresh = || broker.client().build().unwrap().admin();
    fresh().create_topic(&NewTopic::new("t", 1), false).await.unwrap();
    let id = fresh().nodes().await.unwrap()[0].id;
    let producers = fresh().describe_producers(&TopicPartition::new("t", 0), Some(id)).await;
    assert!(producers.unwrap().is_empty());
    assert_eq!(fresh().describe_log_dirs(&[id]).await.unwrap()[&id].len(), 1);
}
