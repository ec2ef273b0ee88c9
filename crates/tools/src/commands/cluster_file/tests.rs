//! Files in, errors and plans out.

use kalda_client::admin::{PartitionDescription, TopicDescription};

use super::document::parse;
use super::plan::{Consent, DELETABLE, Plan};
use super::replicas::{Racks, resized};
use super::state::{State, Wanted};
use super::{convert, read, write};
use crate::failure::{Failure, Outcome};

fn wanted(text: &str) -> Outcome<Wanted> {
    read::read(&parse("f", text)?)
}

fn state(text: &str) -> State {
    wanted(text).unwrap().state
}

fn plan(current: &str, file: &str, deletes: &[&'static str]) -> String {
    let consent = Consent { deletes: deletes.iter().copied().collect(), sets_passwords: false };
    Plan::new(&state(current), &wanted(file).unwrap(), &consent).text()
}

#[test]
fn an_error_names_its_line() {
    let chain: String = (1..99).map(|n| format!("x-{n}: &a{n} [*a{}]\n", n - 1)).collect();
    let copies = format!("x-a: &a {}\nx-b: [{}]", "a".repeat(100_000), "*a,".repeat(9_000));
    for (text, start) in [
        ("", "f:1: the file is empty"),
        ("\ntopic:", "f:2: topic is unknown; did you mean topics?"),
        ("topics:\n a:\n  partition: 1", "f:3: partition is unknown"),
        ("topics:\n a:\n  partitions: 0", "f:3: partitions takes a number"),
        ("topics:\n a:\n a:", "f:3: a is there twice"),
        ("topics:\n a:\n---\ntopics:\n a:", "f:5: topic a is also at f:2"),
        ("topics:\n a:\n\0 b:", "f:3: the file contains a zero byte"),
        ("topics:\n a:\n  configs:\n   retention.ms:", "f:4: a value is missing"),
        (
            "topics:\n a:\n  configs:\n   retention.bytes: 1G",
            "f:4: retention.bytes takes a size in",
        ),
        ("users:\n a:\n  password: x", "f:3: a password does not belong"),
        ("quotas:\n- user: a\n  producer_byte_rate: fast", "f:3: fast is not a number"),
        ("acls:\n- principal: a\n  topic: t\n  allow: Reed", "f:4: unknown operation Reed"),
        ("acls:\n- {principal: a, role: reader}", "f:2: this role needs a prefix"),
        ("x-a: &a [*a]", "f:1: the alias is a part"),
        (&"- ".repeat(10_000), "f:1: the values are nested too deeply"),
        (&format!("x-0: &a0 x\n{chain}"), "f:33: the aliases make the file too large"),
        (&copies, "f:2: the aliases make the file too large"),
    ] {
        let Err(Failure::Message(error)) = wanted(text) else { panic!("{start}") };
        assert!(error.starts_with(start), "{error}, not {start}");
    }
}

#[test]
fn anchors_give_defaults() {
    let merged = "x-a: &a {partitions: 3, replicas: 2}\ntopics: {t: {partitions: 9, <<: *a}}";
    assert_eq!(state(merged), state("topics: {t: {partitions: 9, replicas: 2}}"));
}

#[test]
fn a_written_file_reads_the_same() {
    let before = state(
        r#"
topics: {"007": {configs: {a: "", b: "010", c: "null", d: [x, y]}}, no: {}}
topic-rules: {<default>: {replicas: 3.., max-topics: 9}, a.: {names: 'a\.\w+', cleanup.policy: [compact, delete]}}
groups: {"a: b\n#": {k: v}}
users: {a.b: {}, a-b: {mechanisms: {SCRAM-SHA-256: 8192}}}
quotas: [{user: <default>, client-id: c, request_percentage: 0.5}]
acls:
- {principal: "User:CN=a,O=b", topic: ["*", "a*", "**"], deny: All, host: 10.0.0.0/8}
- {principal: a, group: "b*", pattern: literal, allow: [Read, Delete]}"#,
    );
    let text = crate::yaml::text(&write::document(&before, &Default::default()));
    assert_eq!(state(&text), before);
    assert!(text.contains("PASSWORD_A_B\n") && text.contains("PASSWORD_A_B_\n"), "{text}");
}

#[test]
fn each_kind_is_deleted_only_on_request() {
    let current = "topics: {a: {partitions: 1, configs: {retention.ms: -1}}, b: {}}";
    let file = "topics: {a: {}}";
    assert!(plan(current, file, &["acls"]).starts_with("Nothing to change.\nNot in the file"));
    let topics = plan(current, file, &["topics"]);
    assert!(topics.starts_with("- topic b, with all its records\n0 to create, 0 to"), "{topics}");
    let configs = plan(current, file, &["configs"]);
    assert!(configs.starts_with("~ topic a\n    - retention.ms: -1\n0 to create"), "{configs}");
}

#[test]
fn spelling_throttles_and_secrets_are_no_difference() {
    let current =
        "brokers: {1: {a: 'x,y', b: 0.5, leader.replication.throttled.rate: 1, c: (hidden)}}";
    let file = "brokers: {1: {a: 'x, y', b: 0.50}}";
    assert_eq!(plan(current, file, &DELETABLE), "Nothing to change.");
    let new = plan(current, "brokers: {1: {ssl.key.password: hunter2}}", &[]);
    assert!(new.contains("+ ssl.key.password: (hidden)"), "{new}");
}

#[test]
fn topics_of_others_are_not_managed() {
    let file = wanted("ignore-topics: [app-]\ntopics: {app-input: {}}").unwrap();
    let managed = ["orders", "app-input", "app-changelog", "_schemas"].map(|it| file.manages(it));
    assert_eq!(managed, [true, true, false, false]);
}

#[test]
fn replicas_that_remain_are_in_sync_and_new_ones_in_other_racks() {
    let racks: Racks = (1..).zip(["a", "a", "a", "b"].map(|rack| Some(rack.to_owned()))).collect();
    let after = |replicas: &[i32], isr: &[i32], factor| {
        let (leader, replicas, isr) = (isr.first().copied(), replicas.to_vec(), isr.to_vec());
        let partitions = vec![PartitionDescription { leader, replicas, isr, ..Default::default() }];
        let (name, id) = ("t".to_owned(), Default::default());
        let topic = TopicDescription { name, id, is_internal: false, partitions };
        resized(&topic, factor, &racks).ok()?.into_values().next()?
    };
    assert_eq!(after(&[1], &[1], 2), Some(vec![1, 4]));
    assert_eq!(after(&[1], &[1], 5), None);
    assert_eq!(after(&[1, 2, 3], &[3], 1), Some(vec![3]));
    assert_eq!(after(&[1, 2, 3], &[3], 2), None);
    assert_eq!(after(&[1, 2, 3], &[], 1), None);
}

#[test]
fn a_descriptor_of_julie_is_converted() {
    let file = "\
context: shop
region: eu
projects:
- name: sales
  rbac: []
  consumers: [{principal: 'User:a', group: 'bill*'}]
  topics: [{name: orders, dataType: avro, plan: big, config: {num.partitions: 4}}]
---
plans: {big: {config: {num.partitions: 9, retention.ms: 5}}}";
    let converted = convert::from("julie", &parse("f", file).unwrap()).unwrap();
    let expected = "
topics: {shop.eu.sales.orders.avro: {partitions: 4, configs: {retention.ms: 5}}}
acls:
- {principal: a, topic: shop.eu.sales.orders.avro, allow: [Read, Describe]}
- {principal: a, group: 'bill*', allow: Read}";
    assert_eq!(converted.wanted.state, state(expected));
    assert_eq!(converted.wanted.left_out, ["f:5: rbac is left out"]);
}

#[test]
fn a_state_of_kafka_gitops_is_converted() {
    let file = "
settings: {topics: {defaults: {replication: 3}}}
topics: {orders: {partitions: 6}}
services: {billing: {type: application, principal: 'User:a', consumes: [orders]}}";
    let converted = convert::from("kafka-gitops", &parse("f", file).unwrap()).unwrap();
    let expected = "
topics: {orders: {partitions: 6, replicas: 3}}
acls: [{principal: a, topic: orders, group: billing, allow: Read}]";
    assert_eq!(converted.wanted.state, state(expected));
}

#[test]
fn all_errors_are_named_at_once() {
    let text = "defaults: 1\ntopics:\n a: {partitions: 0}\n b: {replica: 1}\n c:\nquotas: [{user: a, request_percentage: x}]";
    let Err(Failure::Message(errors)) = wanted(text) else { panic!("it is read") };
    assert_eq!(Vec::from_iter(errors.lines().map(|it| &it[..4])), ["f:1:", "f:3:", "f:4:", "f:6:"]);
    assert!(errors.contains("must begin with x-"), "{errors}");
}

#[test]
fn a_rule_has_units_and_is_replaced_as_a_whole() {
    let (old, new) = (
        "topic-rules: {a: {replicas: 3, max-topics: 5}, b: {replicas: 1}}",
        "topic-rules: {a*: {retention.ms: 1s..1m, replicas: 3}}",
    );
    assert_eq!(
        plan(old, new, &[]),
        "~ rule for the prefix a\n    - max-topics: 5\n    + retention.ms: 1000..60000\n0 to create, 1 to change, 0 to delete.\nNot in the file, and kept without --delete topic-rules: 1"
    );
}

#[test]
fn the_resources_of_strimzi_and_the_values_of_the_chart_mean_the_same_as_a_cluster_file() {
    let head = |kind, name| {
        format!(
            "---\napiVersion: kafka.strimzi.io/v1\nkind: {kind}\nmetadata: {{name: {name}, labels: {{strimzi.io/cluster: c}}}}\n"
        )
    };
    let text = [
        head("KafkaTopic", "a") + "spec: {topicName: A_1, partitions: 3, replicas: 2, config: {retention.ms: 7200000}}",
        head("KafkaTopic", "b") + "status: {topicName: b}",
        head("Kafka", "c") + "spec: {}",
        head("KafkaUser", "u") + "spec: {authentication: {type: scram-sha-512}, quotas: {producerByteRate: 1048576}}",
        head("KafkaUser", "v") + "spec:\n authentication: {type: tls}\n authorization:\n  type: simple\n  acls:",
        "  - {resource: {type: topic, name: a, patternType: prefix}, operations: [Read, DescribeConfigs]}".to_owned(),
        "  - {resource: {type: cluster, patternType: prefix}, operation: Alter, type: deny, host: 10.0.0.1}".to_owned(),
        "---\ntopics: [{name: h, replicationFactor: 3, config: {preallocate: on}}]".to_owned(),
    ];
    let own = "topics: {A_1: {partitions: 3, replicas: 2, configs: {retention.ms: 2h}}, b: {}, h: {replicas: 3, configs: {preallocate: true}}}
users: {u: {mechanisms: {SCRAM-SHA-512: 4096}}}
quotas: [{user: u, producer_byte_rate: 1MiB}]
acls: [{principal: 'User:CN=v', topic: a*, allow: [Read, DescribeConfigs]}, {principal: 'User:CN=v', cluster: kafka-cluster, deny: Alter, host: 10.0.0.1}]";
    let read = wanted(&text.join("\n")).unwrap();
    assert_eq!((read.state, read.left_out.len()), (state(own), 1));
    for (more, why) in [
        (head("KafkaTopic", "x").replace(": c}", ": d}"), "two clusters"),
        (head("KafkaTopics", "x"), "did you mean KafkaTopic?"),
        (head("KAFKATOPIC", "x"), "KAFKATOPIC is unknown"),
        (head("KafkaTopic", "x") + "spec: {partition: 1}", "did you mean partitions?"),
    ] {
        let Err(Failure::Message(error)) = wanted(&format!("{}\n{more}", text[0])) else {
            panic!("{why}")
        };
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_paused_user_of_strimzi_is_neither_changed_nor_deleted() {
    let current = "users: {u: {mechanisms: {SCRAM-SHA-512: 4096}}}
quotas: [{user: u, producer_byte_rate: 1}]
acls: [{principal: u, topic: a, allow: Read}]";
    let file = "{users: {}, quotas: [], acls: []}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: u, annotations: {strimzi.io/pause-reconciliation: 'true'}}
spec: {authorization: {type: simple, acls: [{resource: {type: cluster}, operation: Alter}]}}";
    assert_eq!(plan(current, file, &DELETABLE), "Nothing to change.");
}
