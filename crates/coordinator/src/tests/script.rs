//! Runs the scripts in `testdata/`. Lines without indentation are events. The indented lines after
//! an event are its expected results; `KALDA_REWRITE=1 cargo test` updates them.
//!
//! After every event, a shard that loads the log must equal the live one.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use kalda_model::{ProducerId, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use kalda_protocol::messages::heartbeat::HeartbeatRequest;
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use kalda_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use kalda_protocol::messages::list_groups::ListGroupsRequest;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kalda_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kalda_protocol::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use kalda_protocol::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::harness::{AnyRequest, Entry, Harness, any, eager};
use super::render;
use crate::{
    Caller, Coordinator, Decision, DeleteGroup, DescribeConsumerGroup, DescribeGroup, FetchOffsets,
    Growth, MigrationPolicy, ShardRequest, Token, TopicRights,
};

const TOPICS: &[(&str, i32)] = &[("logs", 4), ("clicks", 2)];

#[test]
fn scripts_produce_the_expected_results() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    let mut scripts: Vec<_> =
        std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    scripts.sort();
    assert!(!scripts.is_empty());
    for path in scripts {
        let written = std::fs::read_to_string(&path).unwrap();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let actual = Run::new().all(&written);
        if std::env::var_os("KALDA_REWRITE").is_some() {
            std::fs::write(&path, actual).unwrap();
        } else {
            assert_eq!(actual, written, "{name}; KALDA_REWRITE=1 updates the expected results");
        }
    }
}

/// The scripts end with an abandoned group, whose id is as long as a UUID with a prefix.
#[test]
fn an_abandoned_group_of_any_protocol_takes_less_than_500_bytes() {
    for script in [
        "commit s1 ID logs-0=1",
        "join a1 ID v=3 protocols=range:@logs\nwait 3000\nsync a2 ID member=c-1 generation=1 assign=c-1:A\n\
         commit a3 ID member=c-1 generation=1 logs-0=5\nleave a4 ID members=c-1",
        "consumer a1 ID member=a topics=logs\ncommit a2 ID member=a generation=2 logs-0=5\nwait 60000",
    ] {
        let id = "lambda-0b1f3c52-6c1e-4f0a-9d57-2f6f6d1c8e90";
        let mut run = Run::new();
        script.replace("ID", id).lines().for_each(|line| run.event(&Line::new(line)));
        for mut shard in [run.harness.reloaded(), run.harness.shard] {
            assert_eq!(shard.summary(id).unwrap().offsets.len(), 1, "{}", run.out);
            let bytes = shard.settle();
            assert!((200..500).contains(&bytes), "{bytes} bytes after {script}");
        }
    }
}

#[test]
fn only_what_a_group_lacks_counts_as_its_growth() {
    let mut run = Run::new();
    run.event(&Line::new("consumer a1 g member=a topics=logs"));
    run.event(&Line::new("commit s1 simple logs-0=1"));
    let shard = &run.harness.shard;
    let addition = |id| Growth::Addition { held_bytes: shard.group_bytes(id) };
    let beat = |id: &str, line| consumer(id.to_owned(), &Line::new(line)).growth(shard);
    assert_eq!(beat("new", "member=a topics=logs"), Growth::New);
    assert_eq!(beat("simple", "member=a topics=logs"), addition("simple"));
    assert_eq!(beat("g", "member=b topics=logs"), addition("g"));
    assert_eq!(beat("g", "member=a epoch=2 topics=clicks"), Growth::Change);
    assert_eq!(beat("g", "member=a epoch=2"), Growth::None);
    assert_eq!(beat("g", "member=a epoch=-1"), Growth::None);
    let commit = |id: &str, partition_index| {
        let partitions =
            vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
        let topic =
            OffsetCommitRequestTopic { name: "logs".to_owned(), partitions, ..Default::default() };
        OffsetCommitRequest { group_id: id.to_owned(), topics: vec![topic], ..Default::default() }
            .growth(shard)
    };
    assert_eq!(
        [commit("new", 0), commit("simple", 1), commit("simple", 0)],
        [Growth::New, addition("simple"), Growth::None]
    );
}

/// The topics that each subject may describe.
type Rights = Arc<Mutex<BTreeMap<String, Vec<String>>>>;

#[derive(Debug)]
struct RightsOf {
    subject: String,
    rights: Rights,
}

impl TopicRights for RightsOf {
    fn subject(&self) -> String {
        self.subject.clone()
    }

    fn allow(&self, topic: &str) -> bool {
        self.rights.lock().unwrap()[&self.subject].iter().any(|allowed| allowed == topic)
    }
}

struct Run {
    harness: Harness,
    rights: Rights,
    /// Request tokens by their names in the script.
    tokens: BTreeMap<String, Token>,
    out: String,
}

/// An event: a verb, plain words and `key=value` pairs.
struct Line<'a> {
    text: &'a str,
    words: Vec<&'a str>,
    pairs: BTreeMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    fn new(text: &'a str) -> Self {
        let (pairs, words): (Vec<&str>, Vec<&str>) =
            text.split_whitespace().partition(|word| word.contains('='));
        let pairs = pairs.into_iter().filter_map(|pair| pair.split_once('=')).collect();
        Self { text, words, pairs }
    }

    fn word(&self, index: usize) -> &'a str {
        self.words.get(index).unwrap_or_else(|| panic!("a word is missing: {}", self.text))
    }

    fn text(&self, key: &str) -> String {
        self.pairs.get(key).copied().unwrap_or_default().to_owned()
    }

    fn optional(&self, key: &str) -> Option<String> {
        self.pairs.get(key).map(|value| (*value).to_owned())
    }

    fn number<N: std::str::FromStr>(&self, key: &str, default: N) -> N {
        let Some(value) = self.pairs.get(key) else { return default };
        value.parse().unwrap_or_else(|_| panic!("{key} is no number: {}", self.text))
    }

    /// The comma-separated values of a key; empty if the key is missing.
    fn list(&self, key: &str) -> Vec<&'a str> {
        let list = self.pairs.get(key).copied().unwrap_or_default();
        list.split(',').filter(|item| !item.is_empty()).collect()
    }

    /// The keys that name partitions, with their values.
    fn partitions(&self) -> Vec<(&'a str, i32, &'a str)> {
        let split = |(key, value): (&&'a str, &&'a str)| {
            let (topic, partition) = key.rsplit_once('-')?;
            Some((topic, partition.parse().ok()?, *value))
        };
        self.pairs.iter().filter_map(split).collect()
    }
}

impl Run {
    fn new() -> Self {
        let harness = Harness::new(eager(), TOPICS);
        Self { harness, rights: Rights::default(), tokens: BTreeMap::new(), out: String::new() }
    }

    fn rights_of(&self, subject: String) -> Arc<dyn TopicRights> {
        Arc::new(RightsOf { subject, rights: Arc::clone(&self.rights) })
    }

    fn all(mut self, script: &str) -> String {
        for text in script.lines().filter(|text| !text.starts_with("  ")) {
            self.out += text;
            self.out += "\n";
            if !text.is_empty() && !text.starts_with('#') {
                self.event(&Line::new(text));
                self.harness.assert_reload_equals_live();
            }
        }
        for (name, token) in &self.tokens {
            if self.harness.waiting.contains(token) {
                self.out += &format!("  {name} still waits\n");
            }
        }
        self.out
    }

    fn event(&mut self, line: &Line<'_>) {
        match line.word(0) {
            "max-size" => {
                self.harness.settings.max_group_size = line.word(1).parse().unwrap();
                self.harness.shard = self.harness.reloaded();
            }
            "max-metadata" => {
                self.harness.settings.offset_metadata_max_bytes = line.word(1).parse().unwrap();
                self.harness.shard = self.harness.reloaded();
            }
            "unload" => {
                let responses = self.harness.shard.unload();
                self.harness.on_responses(&responses);
                self.show(&Decision { responses, ..Decision::default() });
                assert_eq!(self.harness.shard.next_timer_ms(), None, "no timer is left");
            }
            "policy" => {
                let policy = MigrationPolicy::from_name(line.word(1));
                self.harness.settings.consumer_migration_policy = policy.unwrap();
                self.harness.shard = self.harness.reloaded();
            }
            "assignment-interval" => {
                let interval = &mut self.harness.settings.consumer_assignment_interval_ms;
                interval.default = line.word(1).parse().unwrap();
                self.harness.shard = self.harness.reloaded();
            }
            "topic" => self.harness.put_topic(line.word(1), line.word(2).parse().unwrap()),
            "wait" => {
                let until_ms = self.harness.now_ms + line.word(1).parse::<i64>().unwrap();
                let mut seen = Vec::new();
                self.harness.pass_until(until_ms, |now_ms, decision| {
                    seen.push((now_ms, decision));
                });
                for (now_ms, decision) in seen {
                    if !decision.is_empty() {
                        self.out += &format!("  at {now_ms}\n");
                        self.show(&decision);
                    }
                }
            }
            // Changes the metadata, as every new access control entry.
            "rights" => {
                let topics = line.list("topics").into_iter().map(str::to_owned).collect();
                self.rights.lock().unwrap().insert(line.word(1).to_owned(), topics);
                self.harness.set_topics(self.harness.topics.clone());
            }
            "events" => {
                self.out.extend(self.harness.events.drain(..).map(|event| format!("  {event}\n")))
            }
            "wall" => self.harness.wall_ahead_ms = line.word(1).parse().unwrap(),
            "fail" => {
                let named = |error: &&ErrorCode| error.name() == line.word(1);
                self.harness.fail_next = ErrorCode::ALL.iter().find(named).copied();
                assert!(self.harness.fail_next.is_some());
            }
            "reload" => {
                let responses = self.harness.shard.unload();
                self.harness.on_responses(&responses);
                self.show(&Decision { responses, ..Decision::default() });
                self.harness.shard = self.harness.reloaded();
            }
            "marker" => {
                let producer = ProducerId(line.number("producer", 0));
                self.harness.append_entry(Entry::Marker(producer, line.word(1) == "commit"));
            }
            "delete-topic" => {
                let decision = self.harness.delete_topic(line.word(1));
                self.show(&decision);
            }
            verb => {
                let token = Token(self.tokens.len() as u64);
                let name = line.word(1).to_owned();
                assert!(
                    self.tokens.insert(name, token).is_none(),
                    "name used twice: {}",
                    line.text
                );
                let caller = Caller {
                    connected_ms: kalda_model::MonotonicMs(line.number("connected", 0)),
                    user: "u".into(),
                    client_id: line.optional("client").unwrap_or_else(|| "c".to_owned()),
                    client_host: "/127.0.0.1".to_owned(),
                    api_version: line.number("v", default_version(verb)),
                    topics: line.optional("as").map(|subject| self.rights_of(subject)),
                };
                let request = request(verb, line);
                let decision = request(&mut self.harness, token, &caller);
                self.show(&decision);
            }
        }
    }

    fn show(&mut self, decision: &Decision) {
        for record in &decision.records {
            self.out += &format!("  log {}\n", render::record(record));
        }
        for (token, response) in &decision.responses {
            let name = self.tokens.iter().find(|(_, named)| *named == token).unwrap().0;
            let line = format!("  {name} <- {}", render::response(&**response));
            self.out += line.trim_end();
            self.out += "\n";
        }
    }
}

fn default_version(verb: &str) -> i16 {
    match verb {
        "join" | "commit" | "seek" | "fetch" => 9,
        "describe" => 6,
        "heartbeat" => 4,
        "consumer" => 1,
        _ => 5,
    }
}

fn request(verb: &str, line: &Line<'_>) -> AnyRequest {
    let group_id = || line.word(2).trim_matches('"').to_owned();
    match verb {
        "join" => any(join(group_id(), line)),
        "sync" => any(SyncGroupRequest {
            group_id: group_id(),
            generation_id: line.number("generation", 0),
            member_id: line.text("member"),
            group_instance_id: line.optional("instance"),
            protocol_type: line.optional("type"),
            protocol_name: line.optional("protocol"),
            assignments: line
                .list("assign")
                .into_iter()
                .filter_map(|item| item.split_once(':'))
                .map(|(member_id, assignment)| SyncGroupRequestAssignment {
                    member_id: member_id.to_owned(),
                    assignment: render::metadata(assignment),
                })
                .collect(),
        }),
        "heartbeat" => any(HeartbeatRequest {
            group_id: group_id(),
            generation_id: line.number("generation", 0),
            member_id: line.text("member"),
            group_instance_id: line.optional("instance"),
        }),
        "leave" => any(LeaveGroupRequest {
            group_id: group_id(),
            member_id: line.text("member"),
            members: line.list("members").into_iter().map(identity).collect(),
        }),
        "describe" => any(DescribeGroup(group_id())),
        "list" => any(crate::ListGroups {
            bytes_max: usize::MAX,
            request: ListGroupsRequest {
                kalda_group: String::new(),
                states_filter: line.list("states").into_iter().map(str::to_owned).collect(),
                types_filter: line.list("types").into_iter().map(str::to_owned).collect(),
            },
        }),
        "delete" => any(DeleteGroup(group_id())),
        "consumer-describe" => any(DescribeConsumerGroup(group_id())),
        "consumer" => any(consumer(group_id(), line)),
        _ => offset_request(verb, group_id(), line),
    }
}

fn join(group_id: String, line: &Line<'_>) -> JoinGroupRequest {
    let protocols = line.list("protocols").into_iter().filter_map(|item| item.split_once(':'));
    JoinGroupRequest {
        group_id,
        session_timeout_ms: line.number("session", 10_000),
        rebalance_timeout_ms: line.number("rebalance", 60_000),
        member_id: line.text("member"),
        group_instance_id: line.optional("instance"),
        protocol_type: line.optional("type").unwrap_or_else(|| "consumer".to_owned()),
        protocols: protocols
            .map(|(name, metadata)| JoinGroupRequestProtocol {
                name: name.to_owned(),
                metadata: render::metadata(metadata),
            })
            .collect(),
        reason: None,
    }
}

/// Owned partitions are written as `1-0,1-3`: the number of the topic and the partition.
fn consumer(group_id: String, line: &Line<'_>) -> ConsumerGroupHeartbeatRequest {
    let joins = line.number("epoch", 0) == 0;
    let owned = line.list("owned").into_iter().filter_map(|item| item.split_once('-'));
    let owned = owned.map(|(topic, partition)| TopicPartitions {
        topic_id: Uuid::from_bytes([topic.parse().unwrap(); 16]),
        partitions: vec![partition.parse().unwrap()],
    });
    let topics = line.optional("topics");
    ConsumerGroupHeartbeatRequest {
        group_id,
        member_id: line.text("member"),
        member_epoch: line.number("epoch", 0),
        instance_id: line.optional("instance"),
        rebalance_timeout_ms: line.number("rebalance", if joins { 60_000 } else { -1 }),
        subscribed_topic_names: topics.map(|topics| {
            topics.split('+').filter(|name| !name.is_empty()).map(str::to_owned).collect()
        }),
        subscribed_topic_regex: line.optional("regex"),
        rack_id: line.optional("rack"),
        server_assignor: line.optional("assignor"),
        topic_partitions: (joins || line.pairs.contains_key("owned")).then(|| owned.collect()),
    }
}

/// `member`, `member/instance` or `/instance`.
fn identity(text: &str) -> MemberIdentity {
    let (member, instance) = match text.split_once('/') {
        Some((member, instance)) => (member, Some(instance.to_owned())),
        None => (text, None),
    };
    MemberIdentity {
        member_id: member.to_owned(),
        group_instance_id: instance,
        ..MemberIdentity::default()
    }
}

fn offset_request(verb: &str, group_id: String, line: &Line<'_>) -> AnyRequest {
    match verb {
        "commit" | "seek" => any(OffsetCommitRequest {
            kalda_removes_members: verb == "seek",
            group_id,
            generation_id_or_member_epoch: line.number("generation", -1),
            member_id: line.text("member"),
            group_instance_id: line.optional("instance"),
            retention_time_ms: line.number("retention", -1),
            topics: line
                .partitions()
                .into_iter()
                .map(|(topic, partition, offset)| OffsetCommitRequestTopic {
                    name: topic.to_owned(),
                    partitions: vec![OffsetCommitRequestPartition {
                        partition_index: partition,
                        committed_offset: offset.parse().unwrap(),
                        committed_leader_epoch: line.number("epoch", -1),
                        commit_timestamp: line.number("timestamp", -1),
                        committed_metadata: line.optional("metadata"),
                    }],
                    ..OffsetCommitRequestTopic::default()
                })
                .collect(),
        }),
        "txn-commit" => any(TxnOffsetCommitRequest {
            transactional_id: "txn".to_owned(),
            group_id,
            producer_id: line.number("producer", 0),
            producer_epoch: 0,
            generation_id: line.number("generation", -1),
            member_id: line.text("member"),
            group_instance_id: line.optional("instance"),
            topics: line
                .partitions()
                .into_iter()
                .map(|(topic, partition, offset)| TxnOffsetCommitRequestTopic {
                    name: topic.to_owned(),
                    topic_id: kalda_model::Uuid::ZERO,
                    partitions: vec![TxnOffsetCommitRequestPartition {
                        partition_index: partition,
                        committed_offset: offset.parse().unwrap(),
                        committed_leader_epoch: line.number("epoch", -1),
                        committed_metadata: line.optional("metadata"),
                    }],
                })
                .collect(),
        }),
        "fetch" => {
            let named: Vec<_> = line
                .partitions()
                .into_iter()
                .map(|(topic, partition, _)| OffsetFetchRequestTopics {
                    name: topic.to_owned(),
                    partition_indexes: vec![partition],
                    ..OffsetFetchRequestTopics::default()
                })
                .collect();
            any(FetchOffsets {
                group: OffsetFetchRequestGroup {
                    group_id,
                    member_id: line.optional("member"),
                    member_epoch: line.number("generation", -1),
                    topics: (!named.is_empty()).then_some(named),
                },
                require_stable: line.words.contains(&"stable"),
            })
        }
        "delete-offsets" => any(OffsetDeleteRequest {
            group_id,
            topics: line
                .partitions()
                .into_iter()
                .map(|(topic, partition, _)| OffsetDeleteRequestTopic {
                    name: topic.to_owned(),
                    partitions: vec![OffsetDeleteRequestPartition { partition_index: partition }],
                })
                .collect(),
        }),
        other => panic!("unknown event: {other}"),
    }
}
