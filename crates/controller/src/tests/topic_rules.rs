//! Each way to create or change a topic meets the rules.

use kalda_model::WallMs;
use kalda_protocol::messages::alter_configs::{self, AlterConfigsRequest};
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsTopic, ShrinkStep,
};
use kalda_protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::cluster::{Cluster, topic};

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

/// The text of a refusal, which must be POLICY_VIOLATION. Empty for a success.
fn outcome(code: i16, message: Option<String>) -> String {
    assert!([0, 44].contains(&code), "{code} {message:?}");
    message.unwrap_or_default()
}

impl Cluster {
    fn with_rules(rules: &[(&str, &str)]) -> Self {
        let mut cluster = Self::with_brokers(3);
        for (prefix, rule) in rules {
            assert_eq!(
                cluster.change((BROKER, ""), &format!("topic.rule.{prefix}"), Some(rule)).0,
                0
            );
        }
        cluster
    }

    pub(super) fn change(
        &mut self,
        (resource_type, name): (i8, &str),
        setting: &str,
        value: Option<&str>,
    ) -> (i16, Option<String>) {
        let config = AlterableConfig {
            name: setting.into(),
            config_operation: value.is_none().into(),
            value: value.map(str::to_owned),
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: vec![config],
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let result =
            self.decide(|it, _, _| it.incremental_alter_configs(&request)).responses.remove(0);
        (result.error_code, result.error_message)
    }

    pub(super) fn tune(&mut self, name: &str, setting: &str, value: Option<&str>) -> String {
        let (code, message) = self.change((TOPIC, name), setting, value);
        outcome(code, message)
    }

    /// The old AlterConfigs without a setting.
    pub(super) fn reset(&mut self, resource_type: i8, name: &str) -> String {
        let resource = alter_configs::AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: Vec::new(),
        };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        let result = self.decide(|it, _, _| it.alter_configs(&request)).responses.remove(0);
        outcome(result.error_code, result.error_message)
    }

    fn make(&mut self, topics: Vec<CreatableTopic>) -> Vec<String> {
        self.create(topics).into_iter().map(|(_, code, message)| outcome(code, message)).collect()
    }

    fn grow_to(&mut self, name: &str, count: i32) -> String {
        let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None }];
        let request = CreatePartitionsRequest { topics, ..Default::default() };
        let result = self.decide(|it, _, _| it.create_partitions(&request)).results.remove(0);
        outcome(result.error_code, result.error_message)
    }

    fn shrink_to(&mut self, name: &str, count: i32) -> String {
        let (topic_id, staging) =
            (self.image.topics.by_name(name).unwrap().id, "__shrink-1".into());
        let step = ShrinkStep {
            name: name.into(),
            topic_id,
            staging,
            count,
            action: ShrinkStep::BEGIN,
            ..Default::default()
        };
        let result = self.decide(|it, _, _| it.shrink(&step, WallMs(0))).results.remove(0);
        outcome(result.error_code, result.error_message)
    }

    fn move_to(&mut self, name: &str, replicas: &[i32]) -> String {
        let partitions =
            vec![ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) }];
        let topics = vec![ReassignableTopic { name: name.into(), partitions }];
        let request = AlterPartitionReassignmentsRequest {
            topics,
            allow_replication_factor_change: true,
            ..Default::default()
        };
        let mut response = self.decide(|it, _, _| it.alter_partition_reassignments(&request));
        let result = response.responses[0].partitions.remove(0);
        outcome(result.error_code, result.error_message)
    }
}

fn retained(name: &str, ms: &str) -> CreatableTopic {
    let configs =
        vec![CreatableTopicConfig { name: "retention.ms".into(), value: Some(ms.into()) }];
    CreatableTopic { configs, ..topic(name, 1, 1) }
}

#[test]
fn the_longest_prefix_with_a_limit_decides() {
    let mut cluster = Cluster::with_rules(&[
        ("", r"names=\w+\.\w+; replicas=3.."),
        ("tmp.", "replicas=1..; partitions=..2"),
    ]);
    cluster.static_config.insert("default.replication.factor".into(), "1".into());
    let topics = [
        ("a.b", 9, 3),
        ("tmp.a", 2, 1),
        ("a.c", 1, -1),
        ("tmp.b", 3, 1),
        ("tmp.a-b", 1, 1),
        ("__mine", 1, 3),
        ("__consumer_offsets", 1, 1),
        ("_schemas", 1, 1),
    ];
    assert_eq!(
        cluster
            .make(topics.map(|(name, partitions, factor)| topic(name, partitions, factor)).into()),
        [
            "",
            "",
            "a.c would have replicas=1: the rule for all topics has replicas=3..",
            "tmp.b would have partitions=3: the rule for the prefix 'tmp.' has partitions=..2",
            r"The name tmp.a-b is not allowed: the rule for all topics has names=\w+\.\w+",
            r"The name __mine is not allowed: the rule for all topics has names=\w+\.\w+",
            "",
            "",
        ]
    );
    assert_eq!(cluster.image.topics.iter().count(), 4);
}

#[test]
fn the_totals_of_all_prefixes_hold_within_one_request() {
    let mut cluster = Cluster::with_rules(&[("a", "max-partitions=6"), ("ab", "max-topics=2")]);
    let made = cluster.make(
        [("ab1", 2), ("ab2", 5), ("ab3", 2), ("ab4", 1), ("ac", 1), ("b", 9)]
            .map(|it| topic(it.0, it.1, 1))
            .into(),
    );
    assert_eq!(
        made[1],
        "With ab2 there would be 7 partitions: the rule for the prefix 'a' has max-partitions=6"
    );
    assert_eq!(
        made[3],
        "With ab4 there would be 3 topics: the rule for the prefix 'ab' has max-topics=2"
    );
    assert_eq!(made.iter().filter(|it| it.is_empty()).count(), 4);
    assert!(cluster.grow_to("ac", 3).contains("7 partitions"));
    assert_eq!(cluster.grow_to("ac", 2), "");
}

#[test]
fn a_default_counts_like_a_value_of_the_topic() {
    let mut cluster = Cluster::with_rules(&[("", "retention.ms=..1000; local.retention.ms=..500")]);
    let made = cluster.make(vec![
        topic("a", 1, 1),
        retained("b", "-1"),
        retained("c", "600"),
        retained("t", "500"),
    ]);
    assert_eq!(Vec::from_iter(made.iter().map(String::is_empty)), [false, false, false, true]);
    assert!(cluster.tune("t", "retention.ms", Some("1001")).contains("t would have"));
    assert!(cluster.tune("t", "retention.ms", None).contains("=604800000"));
    assert!(cluster.reset(TOPIC, "t").contains("=604800000"));
    assert_eq!(cluster.tune("t", "retention.ms", Some("9")), "");
    assert_eq!(cluster.reset(BROKER, ""), "");
    assert_ne!(cluster.make(vec![topic("a", 1, 1)]), [""], "the old AlterConfigs keeps the rules");
}

#[test]
fn an_earlier_topic_can_only_move_toward_its_rule() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.create_at("t", &[&[1, 2][..]; 6]);
    cluster.set_broker_default(
        "topic.rule.",
        "names=x; partitions=2..4; replicas=4; retention.ms=..1000; max-topics=0",
    );
    assert_eq!(cluster.tune("t", "segment.ms", Some("5")), "");
    assert_eq!(cluster.tune("t", "retention.ms", Some("5000")), "");
    assert_ne!(cluster.tune("t", "retention.ms", Some("5001")), "");
    assert_ne!(cluster.grow_to("t", 7), "");
    assert!(cluster.move_to("t", &[1]).contains("replicas=1"));
    assert_eq!([cluster.move_to("t", &[1, 3]), cluster.move_to("t", &[1, 2, 3])], ["", ""]);
    assert_eq!(
        cluster.shrink_to("t", 3),
        "",
        "the copy has a name and settings that the rule forbids"
    );
    cluster.set_broker_default("topic.rule.", "partitions=4..");
    assert!(cluster.shrink_to("t", 3).contains("partitions=3"));
}

#[test]
fn an_invalid_rule_is_refused_and_a_stored_one_lets_nothing_pass() {
    let mut cluster = Cluster::with_brokers(1);
    for (broker, name, text) in [
        ("", "topic.rule.a", "replica=3"),
        ("", "topic.rule.a*", "replicas=3"),
        ("1", "topic.rule.a", "replicas=3"),
    ] {
        assert_eq!(
            cluster.change((BROKER, broker), name, Some(text)).0,
            40,
            "{broker} {name} {text}"
        );
    }
    cluster.set_broker_default("topic.rule.a", "replica=3");
    assert!(
        cluster.make(vec![topic("a", 1, 1)])[0].starts_with("The setting topic.rule.a is invalid")
    );
    assert_eq!(cluster.change((BROKER, ""), "topic.rule.a", None).0, 0);
    assert_eq!(cluster.make(vec![topic("a", 1, 1)]), [""]);
}

#[test]
fn a_suffix_decides_before_every_prefix() {
    let mut cluster = Cluster::with_rules(&[
        ("shop.", "retention.ms=..9; partitions=1"),
        ("*-repartition", "retention.ms=5.."),
        ("*n", "retention.ms=1"),
    ]);
    assert_eq!(cluster.make(vec![retained("shop.a-repartition", "-1")]), [""]);
    assert!(
        cluster.make(vec![retained("shop.a-repartitions", "-1")])[0].contains("prefix 'shop.'")
    );
    assert!(
        cluster
            .tune("shop.a-repartition", "retention.ms", Some("1"))
            .contains("suffix '-repartition'")
    );
    assert!(cluster.grow_to("shop.a-repartition", 2).contains("prefix 'shop.'"));
    for (name, rule) in [("*", "replicas=1"), ("a*b", "replicas=1"), ("*b", "max-topics=1")] {
        assert_eq!(cluster.change((BROKER, ""), &format!("topic.rule.{name}"), Some(rule)).0, 40);
    }
}
