//! What keeps records without a setting, and what `deletion.protection` adds.

use kalda_extensions::settings::DELETION_PROTECTION;
use kalda_metadata::BROKER_RELEASE;
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;

use super::cluster::{Cluster, Shutdown};
use super::topic_rules::{BROKER, TOPIC};

/// Creates a topic, and returns the numbers of its replicas and of those in sync, and its `min.insync.replicas`.
fn create(cluster: &mut Cluster, name: &str, replication_factor: i16) -> [usize; 3] {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let result =
        cluster.decide(|controller, _, _| controller.create_topics(&request)).topics.remove(0);
    assert_eq!(result.error_message, None);
    let mut settings = result.configs.unwrap().into_iter();
    let needed = settings.find(|setting| setting.name == "min.insync.replicas").unwrap().value;
    let partition = &cluster.image.topics.by_name(name).unwrap().partitions[&0];
    [partition.replicas.len(), partition.isr.len(), needed.unwrap().parse().unwrap()]
}

fn delete(cluster: &mut Cluster, name: &str) -> i16 {
    let request = DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() };
    cluster.decide(|controller, _, _| controller.delete_topics(&request)).responses[0].error_code
}

#[test]
fn a_topic_gets_three_replicas_unless_somebody_names_a_number() {
    for (brokers, expected) in [(1, [1, 1, 1]), (2, [2, 2, 1]), (3, [3, 3, 2]), (5, [3, 3, 2])] {
        assert_eq!(create(&mut Cluster::with_brokers(brokers), "t", -1), expected);
    }
    let mut cluster = Cluster::with_brokers(3);
    assert_eq!(create(&mut cluster, "one", 1), [1, 1, 1]);
    cluster.heartbeat(3, |request| request.want_shut_down = true);
    assert_eq!(create(&mut cluster, "while-stopping", -1), [3, 2, 2]);
    cluster.fence(3);
    assert_eq!(create(&mut cluster, "while-down", -1), [3, 2, 2]);
    cluster.static_config.insert("default.replication.factor".into(), "1".into());
    assert_eq!(create(&mut cluster, "named", -1), [1, 1, 1]);
}

#[test]
fn a_protected_topic_is_neither_deleted_nor_given_a_shorter_retention() {
    let mut cluster = Cluster::with_brokers(1);
    create(&mut cluster, "t", 1);
    let (_, refusal) = cluster.change((TOPIC, "t"), DELETION_PROTECTION, Some("true"));
    assert!(refusal.unwrap().contains("also on node 1"));
    cluster.own_features.extend(BROKER_RELEASE);
    cluster.start(1, Shutdown::Clean);
    assert_eq!(cluster.tune("t", DELETION_PROTECTION, Some("true")), "");
    assert_eq!(cluster.reset(TOPIC, "t"), "", "the old AlterConfigs leaves the protection");
    assert_eq!(delete(&mut cluster, "t"), 44);
    assert_eq!(cluster.change((BROKER, ""), "log.retention.ms", Some("1000")).0, 44);
    for (setting, value, is_refused) in [
        ("retention.ms", Some("1000"), true),
        ("retention.bytes", Some("1000"), true),
        ("cleanup.policy", Some("compact"), true),
        ("max.message.bytes", Some("1000"), false),
        ("retention.ms", Some("-1"), false),
        ("retention.ms", None, true),
    ] {
        let refusal = cluster.tune("t", setting, value);
        assert_eq!(refusal.contains("is protected"), is_refused, "{setting}: {refusal}");
    }
    assert_eq!(cluster.change((BROKER, ""), "log.retention.ms", Some("1000")).0, 0);
    assert_eq!(cluster.tune("t", DELETION_PROTECTION, None), "");
    assert_eq!(delete(&mut cluster, "t"), 0);
}

#[test]
fn a_protected_topic_keeps_its_tiered_records() {
    let mut cluster = Cluster::with_brokers(1);
    create(&mut cluster, "t", 1);
    for setting in [DELETION_PROTECTION, "remote.storage.enable", "remote.log.delete.on.disable"] {
        cluster.set("t", setting, "true");
    }
    let refusal = cluster.tune("t", "remote.storage.enable", Some("false"));
    assert!(refusal.contains("tiered records cannot be deleted"), "{refusal}");
}

#[test]
fn a_topic_with_the_default_number_of_replicas_grows_as_brokers_join() {
    let mut cluster = Cluster::with_brokers(1);
    create(&mut cluster, "early", -1);
    create(&mut cluster, "chosen", 1);
    (2..=4).for_each(|id| cluster.start(id, Shutdown::Clean));
    for _ in 0..4 {
        cluster.heartbeat(1, |_| {});
        let replicas = &cluster.partition("early", 0).replicas;
        let replicas = Vec::from_iter(replicas.iter().map(|id| id.0));
        cluster.set_isr("early", 0, &replicas);
    }
    assert_eq!(["early", "chosen"].map(|name| cluster.partition(name, 0).replicas.len()), [3, 1]);
}
