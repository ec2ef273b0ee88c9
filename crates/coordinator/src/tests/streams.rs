//! Streams groups: membership, topologies, tasks and offsets. The application `g` counts words: it reads
//! `in`, repartitions to `g-r`, and keeps its state in `g-c`.

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::CreatableTopic;
use kalda_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kalda_protocol::messages::streams_group_heartbeat::{
    CopartitionGroup, Endpoint, KeyValue, StreamsGroupHeartbeatRequest as Heartbeat, Subtopology,
    TaskIds, TaskOffset, TopicInfo, Topology,
};

use super::harness::{Entry, Harness, eager};
use crate::shard::GroupShard;
use crate::streams::{DescribeStreamsGroup, StreamsHeartbeat};
use crate::{Caller, CoordinatorRecord, DeleteGroup, GroupSettings, ShardRequest, Token};

pub(super) const ALL_TOPICS: [(&str, i32); 3] = [("in", 2), ("g-r", 2), ("g-c", 2)];

pub(super) struct Group {
    pub(super) harness: Harness,
    next_token: u64,
    api_version: i16,
}

pub(super) fn settings(change: impl FnOnce(&mut GroupSettings)) -> GroupSettings {
    let mut settings = eager();
    settings.streams.initial_rebalance_delay_ms.default = 0;
    change(&mut settings);
    settings
}

fn topology(epoch: i32) -> Topology {
    let topic = |name: &str| TopicInfo { name: name.to_owned(), ..TopicInfo::default() };
    let read = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["in".to_owned()],
        repartition_sink_topics: vec!["g-r".to_owned()],
        ..Subtopology::default()
    };
    let count = Subtopology {
        subtopology_id: "1".to_owned(),
        repartition_source_topics: vec![topic("g-r")],
        state_changelog_topics: vec![topic("g-c")],
        ..Subtopology::default()
    };
    Topology { epoch, subtopologies: vec![read, count] }
}

/// A first heartbeat. The process is the first letter of the member id.
pub(super) fn join(member: &str) -> Heartbeat {
    Heartbeat {
        group_id: "g".to_owned(),
        member_id: member.to_owned(),
        rebalance_timeout_ms: 60_000,
        topology: Some(topology(0)),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member[..1].to_owned()),
        ..Heartbeat::default()
    }
}

/// A later heartbeat.
pub(super) fn beat(member: &str, epoch: i32) -> Heartbeat {
    let (group_id, member_id) = ("g".to_owned(), member.to_owned());
    Heartbeat { group_id, member_id, member_epoch: epoch, ..Heartbeat::default() }
}

/// A heartbeat with these active and standby tasks, as `0_1 1_0`.
fn owning(member: &str, epoch: i32, active: &str, standby: &str) -> Heartbeat {
    let read = |tasks: &str| {
        let tasks = tasks.split_whitespace().filter_map(|task| task.split_once('_'));
        let ids = tasks.map(|(id, partition)| TaskIds {
            subtopology_id: id.to_owned(),
            partitions: vec![partition.parse().unwrap()],
        });
        Some(ids.collect())
    };
    Heartbeat {
        active_tasks: read(active),
        standby_tasks: read(standby),
        warmup_tasks: read(""),
        ..beat(member, epoch)
    }
}

impl Group {
    pub(super) fn new(topics: &[(&str, i32)], settings: GroupSettings) -> Self {
        Self { harness: Harness::new(settings, topics), next_token: 0, api_version: 1 }
    }

    fn ready() -> Self {
        Self::new(&ALL_TOPICS, settings(|_| {}))
    }

    pub(super) fn ask<R: ShardRequest<GroupShard>>(&mut self, request: R) -> R::Response {
        let client_host = "/127.0.0.1".to_owned();
        let caller = Caller {
            connected_ms: Default::default(),
            user: "u".into(),
            client_id: "c".to_owned(),
            client_host,
            api_version: self.api_version,
            topics: None,
        };
        self.next_token += 1;
        let mut decision = self.harness.request(Token(self.next_token), &caller, request);
        self.harness.assert_reload_equals_live();
        decision.responses.pop().unwrap().1.into_type()
    }

    /// The response as `EPOCH TASKS !STATUS`.
    fn send(&mut self, request: Heartbeat) -> String {
        words(&self.ask(request))
    }

    fn state(&mut self) -> String {
        let described = self.describe();
        format!(
            "{} {} {}",
            described.group_state, described.group_epoch, described.assignment_epoch
        )
    }

    pub(super) fn describe(
        &mut self,
    ) -> kalda_protocol::messages::streams_group_describe::DescribedGroup {
        let group = "g".to_owned();
        self.ask(DescribeStreamsGroup { group, with_topology_description: true })
    }

    fn commit(&mut self, member: &str, epoch: i32, topic: &str, partition: i32) -> ErrorCode {
        let partition = OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: 1,
            ..OffsetCommitRequestPartition::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: topic.to_owned(),
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        };
        self.api_version = 9;
        let response = self.ask(OffsetCommitRequest {
            group_id: "g".to_owned(),
            generation_id_or_member_epoch: epoch,
            member_id: member.to_owned(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        });
        self.api_version = 1;
        ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
    }
}

fn tasks(kind: &str, ids: Option<&Vec<TaskIds>>) -> String {
    let ids = ids.into_iter().flatten();
    let ids =
        ids.flat_map(|it| it.partitions.iter().map(|at| format!(" {}_{at}", it.subtopology_id)));
    let ids: String = ids.collect();
    if ids.is_empty() { ids } else { format!(" {kind}:{ids}") }
}

fn words(heartbeat: &StreamsHeartbeat) -> String {
    let response = &heartbeat.response;
    if response.error_code != 0 {
        return format!("{:?}", ErrorCode::from_code(response.error_code).unwrap());
    }
    let same = if response.active_tasks.is_none() { " same" } else { "" };
    let statuses =
        response.status.iter().flatten().map(|status| format!(" !{}", status.status_code));
    format!(
        "{}{same}{}{}{}{}",
        response.member_epoch,
        tasks("active", response.active_tasks.as_ref()),
        tasks("standby", response.standby_tasks.as_ref()),
        tasks("warmup", response.warmup_tasks.as_ref()),
        statuses.collect::<String>()
    )
}

#[test]
fn the_first_member_decides_the_topology_and_gets_all_tasks() {
    let mut group = Group::new(&[("in", 3)], settings(|_| {}));
    let first = group.ask(join("a"));
    assert_eq!(words(&first), "2 !3");
    let wanted = |topic: &CreatableTopic| (topic.name.clone(), topic.num_partitions);
    let wanted: Vec<_> = first.to_create.iter().map(wanted).collect();
    assert_eq!(wanted, [("g-r".to_owned(), 3), ("g-c".to_owned(), 3)]);
    assert_eq!(group.state(), "NotReady 2 2");
    group.harness.put_topic("g-r", 3);
    group.harness.put_topic("g-c", 3);
    assert_eq!(group.send(beat("a", 2)), "3 active: 0_0 0_1 0_2 1_0 1_1 1_2");
    assert_eq!(group.state(), "Stable 3 3");
    assert_eq!(group.send(beat("a", 3)), "3 same");

    let other = Topology { subtopologies: topology(0).subtopologies[..1].to_vec(), epoch: 0 };
    let newer = Heartbeat { topology: Some(other), ..join("b") };
    assert_eq!(
        group.send(newer),
        "InvalidRequest",
        "a changed topology needs a new application id"
    );
}

#[test]
fn topics_with_wrong_partitions_are_reported() {
    let mut group = Group::new(&[("g-r", 2), ("g-c", 2)], settings(|_| {}));
    assert_eq!(group.send(join("a")), "2 !1", "there is no source topic");
    group.harness.put_topic("in", 5);
    assert_eq!(group.send(beat("a", 2)), "3 !2", "the repartition topic has two partitions");
    group.harness.put_topic("g-r", 5);
    group.harness.put_topic("g-c", 5);
    assert!(group.send(beat("a", 3)).starts_with("4 active: 0_0"));
}

#[test]
fn joined_topics_must_have_equally_many_partitions() {
    let mut group = Group::new(&[("x", 2), ("y", 3)], settings(|_| {}));
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let joins = |sources: &[&str], repartition: &[&str]| Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: names(sources),
        repartition_source_topics: repartition
            .iter()
            .map(|name| TopicInfo { name: (*name).to_owned(), ..TopicInfo::default() })
            .collect(),
        repartition_sink_topics: names(repartition),
        copartition_groups: vec![CopartitionGroup {
            source_topics: (0..).take(sources.len()).collect(),
            source_topic_regex: Vec::new(),
            repartition_source_topics: (0..).take(repartition.len()).collect(),
        }],
        ..Subtopology::default()
    };
    let with = |subtopology| {
        let topology = Some(Topology { epoch: 0, subtopologies: vec![subtopology] });
        Heartbeat { topology, ..join("a") }
    };
    assert_eq!(group.send(with(joins(&["x", "y"], &[]))), "2 !2");
    // A repartition topic follows the topic that it is joined with.
    let mut group = Group::new(&[("x", 2), ("y", 3)], settings(|_| {}));
    let joined = group.ask(with(joins(&["x"], &["r"])));
    assert_eq!(joined.to_create[0].num_partitions, 2);
    let wrong = CopartitionGroup { source_topics: vec![9], ..CopartitionGroup::default() };
    let wrong = Subtopology { copartition_groups: vec![wrong], ..joins(&["x"], &[]) };
    assert_eq!(group.send(with(wrong)), "StreamsInvalidTopology");
}

/// A member gives up a task before another one gets it.
#[test]
fn tasks_move_without_two_owners() {
    let mut group = Group::ready();
    assert_eq!(group.send(join("a")), "2 active: 0_0 0_1 1_0 1_1");
    assert_eq!(group.send(join("b")), "3", "all tasks have an owner");
    assert_eq!(group.state(), "Reconciling 3 3");
    let kept = group.send(beat("a", 2));
    assert_eq!(kept, "2 active: 0_0 1_0");
    assert_eq!(group.send(beat("b", 3)), "3 same");
    assert_eq!(group.send(owning("a", 2, "0_0 1_0", "")), "3 active: 0_0 1_0");
    assert_eq!(group.send(beat("b", 3)), "3 active: 0_1 1_1");
    assert_eq!(group.state(), "Stable 3 3");
    // The member that leaves releases its tasks.
    assert_eq!(group.send(beat("b", -1)), "-1 same");
    assert_eq!(group.send(beat("a", 3)), "4 active: 0_0 0_1 1_0 1_1");
}

#[test]
fn a_member_that_does_not_revoke_is_removed() {
    let mut group = Group::ready();
    group.send(join("a"));
    group.send(join("b"));
    group.send(beat("a", 2));
    for _ in 0..2 {
        group.harness.pass_until(group.harness.now_ms + 20_000, |_, _| {});
        assert_eq!(group.send(beat("a", 2)), "2 same", "it does not report its tasks");
        group.send(beat("b", 3));
    }
    group.harness.pass_until(group.harness.now_ms + 20_000, |_, _| {});
    assert_eq!(group.send(beat("a", 2)), "UnknownMemberId");
    assert_eq!(group.send(beat("b", 3)), "4 active: 0_0 0_1 1_0 1_1");
}

/// KAFKA-19233: a fenced member could not join again.
#[test]
fn a_fenced_member_can_join_again() {
    let mut group = Group::ready();
    assert_eq!(group.send(join("a")), "2 active: 0_0 0_1 1_0 1_1");
    assert_eq!(group.send(beat("a", 7)), "FencedMemberEpoch");
    assert_eq!(group.send(join("a")), "2 active: 0_0 0_1 1_0 1_1");
    assert_eq!(group.send(beat("x", 2)), "UnknownMemberId");
    // The response was lost. The member repeats its request with the previous epoch.
    group.send(join("b"));
    group.send(beat("a", 2));
    assert_eq!(group.send(owning("a", 2, "0_0 1_0", "")), "3 active: 0_0 1_0");
    assert_eq!(group.send(owning("a", 2, "0_0 1_0", "")), "3 active: 0_0 1_0");
    assert_eq!(group.send(owning("a", 2, "0_0 0_1 1_0", "")), "FencedMemberEpoch");
}

/// KAFKA-20442: the epochs of an empty group were different.
#[test]
fn an_empty_group_has_equal_epochs() {
    let mut group = Group::ready();
    group.send(join("a"));
    assert_eq!(group.ask(DeleteGroup("g".to_owned())).error_code, ErrorCode::NonEmptyGroup.code());
    group.send(beat("a", -1));
    assert_eq!(group.state(), "Empty 3 3");
    assert_eq!(group.ask(DeleteGroup("g".to_owned())).error_code, 0);
    assert_eq!(group.describe().error_code, ErrorCode::GroupIdNotFound.code());
}

/// KAFKA-20254: after compaction, offsets precede the records of the group. Loading failed.
#[test]
fn offsets_before_the_records_of_the_group_do_no_harm() {
    let mut group = Group::ready();
    group.send(join("a"));
    assert_eq!(group.commit("a", 2, "in", 0), ErrorCode::None);
    let offset = group.harness.log.pop().unwrap();
    group.harness.log.insert(0, offset);
    group.harness.shard = group.harness.reloaded();
    assert!(group.harness.shard.groups.is_empty());
    assert_eq!(group.send(beat("a", 2)), "2 same");
}

/// KAFKA-19779: a commit with a slightly old epoch was refused.
#[test]
fn members_commit_what_they_had_in_their_epoch() {
    let mut group = Group::ready();
    group.send(join("a"));
    group.send(join("b"));
    group.send(beat("a", 2));
    group.send(owning("a", 2, "0_0 1_0", ""));
    group.send(beat("b", 3));
    assert_eq!(group.commit("a", 2, "in", 0), ErrorCode::None, "it has had the task since epoch 2");
    assert_eq!(group.commit("a", 2, "in", 1), ErrorCode::StaleMemberEpoch, "it gave the task up");
    assert_eq!(group.commit("b", 2, "in", 1), ErrorCode::StaleMemberEpoch, "it got it in epoch 3");
    assert_eq!(group.commit("b", 3, "g-r", 1), ErrorCode::None);
    assert_eq!(group.commit("x", 3, "in", 1), ErrorCode::UnknownMemberId);
    assert_eq!(group.commit("", -1, "in", 1), ErrorCode::UnknownMemberId, "the group has members");
}

/// KAFKA-19765: a changed number of standby replicas was ignored.
#[test]
fn new_settings_start_a_new_assignment() {
    let mut group = Group::ready();
    group.send(join("a"));
    group.send(join("b"));
    group.send(beat("a", 2));
    group.send(owning("a", 2, "0_0 1_0", ""));
    group.send(beat("b", 3));
    group.harness.settings.streams.standby_replicas.default = 1;
    group.harness.shard = group.harness.reloaded();
    assert_eq!(group.send(beat("a", 3)), "4 active: 0_0 1_0 standby: 1_1");
    assert_eq!(group.send(beat("b", 3)), "4 active: 0_1 1_1 standby: 1_0");
}

/// KAFKA-20899: a standby task had no place although a process was free.
#[test]
fn every_state_has_a_copy_in_another_process() {
    let mut group = Group::new(&ALL_TOPICS, settings(|it| it.streams.standby_replicas.default = 2));
    for member in ["a1", "a2", "a3", "b1", "c1"] {
        group.send(join(member));
    }
    let described = group.describe();
    for partition in 0..2 {
        let has = |tasks: &[TaskIds]| {
            tasks.iter().any(|it| it.subtopology_id == "1" && it.partitions.contains(&partition))
        };
        let holders = described.members.iter().filter(|member| {
            has(&member.target_assignment.active_tasks)
                || has(&member.target_assignment.standby_tasks)
        });
        let mut processes: Vec<&str> = holders.map(|it| it.process_id.as_str()).collect();
        processes.sort_unstable();
        assert_eq!(processes, ["a", "b", "c"], "task 1_{partition}");
    }
}

/// KAFKA-21060: tasks with a state gathered on one member.
#[test]
fn tasks_with_a_state_are_spread() {
    let mut group = Group::ready();
    group.send(join("a"));
    group.send(join("b"));
    for member in group.describe().members {
        let active = member.target_assignment.active_tasks;
        let count = |id: &str| {
            let tasks = active.iter().filter(|tasks| tasks.subtopology_id == id);
            tasks.map(|tasks| tasks.partitions.len()).sum::<usize>()
        };
        assert_eq!((count("0"), count("1")), (1, 1), "{}", member.member_id);
    }
}

/// KAFKA-20719: a process that has the state on its disk gets the task.
#[test]
fn a_restarted_process_gets_the_tasks_whose_state_it_has() {
    let mut group = Group::new(
        &ALL_TOPICS,
        settings(|it| it.streams.initial_rebalance_delay_ms.default = 3_000),
    );
    let restored = |partition| {
        let offset = TaskOffset { subtopology_id: "1".to_owned(), partition, offset: 500 };
        Some(vec![offset])
    };
    assert_eq!(group.send(Heartbeat { task_offsets: restored(1), ..join("a") }), "1 !5");
    assert_eq!(group.send(Heartbeat { task_offsets: restored(0), ..join("b") }), "1 !5");
    let waiting = group.ask(beat("a", 1)).response;
    assert_eq!(waiting.heartbeat_interval_ms, 3_000, "it learns its tasks as soon as possible");
    group.harness.now_ms += 3_000;
    assert_eq!(group.send(beat("a", 1)), "3 active: 0_0 1_1");
    assert_eq!(group.send(beat("b", 1)), "3 active: 0_1 1_0");
}

/// An active task with a large state stays where it is until the new process has restored the state.
#[test]
fn a_process_warms_up_before_it_gets_a_task() {
    let mut group = Group::ready();
    group.send(join("a"));
    let offsets = |offset| {
        let of = |partition| TaskOffset { subtopology_id: "1".to_owned(), partition, offset };
        Some(vec![of(0), of(1)])
    };
    group.send(Heartbeat { task_end_offsets: offsets(50_000), ..beat("a", 2) });
    assert_eq!(group.send(join("b")), "3 warmup: 1_1");
    assert_eq!(group.send(beat("a", 2)), "2 active: 0_0 1_0 1_1");
    assert_eq!(group.send(owning("a", 2, "0_0 1_0 1_1", "")), "3 active: 0_0 1_0 1_1");
    assert_eq!(group.send(beat("b", 3)), "3 active: 0_1 warmup: 1_1");
    let cold = Heartbeat { task_offsets: offsets(39_999), ..beat("b", 3) };
    assert_eq!(group.send(cold), "3 same");
    // Another 10,000 records are acceptable.
    let warm = Heartbeat { task_offsets: offsets(40_000), ..beat("b", 3) };
    assert_eq!(group.send(warm), "3 active: 0_1");
    assert_eq!(group.send(beat("a", 3)), "3 active: 0_0 1_0");
    assert_eq!(group.send(owning("a", 3, "0_0 1_0", "")), "4 active: 0_0 1_0");
    assert_eq!(group.send(owning("b", 3, "0_1", "")), "4 active: 0_1 1_1");
}

/// KAFKA-20744: the status for missing tags confused clients that do not know it.
#[test]
fn old_clients_do_not_get_the_status_for_missing_tags() {
    let tags = |it: &mut GroupSettings| {
        it.streams.rack_aware_assignment_tags = vec!["zone".to_owned()];
        it.streams.standby_replicas.default = 1;
    };
    let mut group = Group::new(&ALL_TOPICS, settings(tags));
    assert!(group.send(join("a")).ends_with(" !6"));
    group.api_version = 0;
    assert!(!group.send(join("a")).contains('!'));
    group.api_version = 1;
    // The copies are in different zones.
    let in_zone = |member: &str, zone: &str| {
        let tag = KeyValue { key: "zone".to_owned(), value: zone.to_owned() };
        Heartbeat { client_tags: Some(vec![tag]), ..join(member) }
    };
    group.send(in_zone("a", "1"));
    group.send(in_zone("b", "1"));
    group.send(in_zone("c", "2"));
    let described = group.describe();
    let zone = |member: &str| if member == "c" { 2 } else { 1 };
    for partition in 0..2 {
        let has = |tasks: &[TaskIds]| {
            tasks.iter().any(|it| it.subtopology_id == "1" && it.partitions.contains(&partition))
        };
        let members = described.members.iter();
        let active = members.clone().find(|it| has(&it.target_assignment.active_tasks)).unwrap();
        let standby = members.clone().find(|it| has(&it.target_assignment.standby_tasks)).unwrap();
        assert_ne!(zone(&active.member_id), zone(&standby.member_id), "1_{partition}");
    }
}

/// apache/kafka#20854: new members got a wrong endpoint epoch.
#[test]
fn members_learn_the_endpoints_of_others() {
    let mut group = Group::ready();
    let at = |port| Some(Endpoint { host: "h".to_owned(), port });
    let first = group.ask(Heartbeat { user_endpoint: at(1), ..join("a") }).response;
    let topics = |response: &kalda_protocol::messages::streams_group_heartbeat::StreamsGroupHeartbeatResponse| {
        let endpoints = response.partitions_by_user_endpoint.iter().flatten();
        let all = endpoints.flat_map(|it| {
            it.active_partitions.iter().map(|topic| (it.user_endpoint.port, topic.topic.clone()))
        });
        all.collect::<Vec<_>>()
    };
    assert_eq!(topics(&first), [(1, "g-r".to_owned()), (1, "in".to_owned())]);
    let known = first.endpoint_information_epoch;
    let again = Heartbeat { endpoint_information_epoch: known, ..beat("a", 2) };
    assert_eq!(group.ask(again.clone()).response.partitions_by_user_endpoint, None);
    let second = group.ask(join("b")).response;
    assert_eq!(topics(&second).len(), 2);
    // Another coordinator has the same epoch for the same endpoints.
    group.harness.shard = group.harness.reloaded();
    let response =
        group.ask(Heartbeat { endpoint_information_epoch: known, ..beat("b", 3) }).response;
    assert_eq!(response.endpoint_information_epoch, known);
}

#[test]
fn one_member_can_end_the_application() {
    let mut group = Group::ready();
    group.send(join("a"));
    group.send(join("b"));
    group.send(Heartbeat { shutdown_application: true, ..beat("a", -1) });
    assert!(group.send(beat("b", 3)).ends_with(" !4"));
    group.send(beat("b", -1));
    assert!(!group.send(join("a")).contains('!'), "the next start is not affected");
}

/// A static member keeps its tasks while it restarts.
#[test]
fn a_static_member_returns_with_another_id() {
    let mut group = Group::ready();
    let fixed = |request: Heartbeat| Heartbeat { instance_id: Some("i".to_owned()), ..request };
    assert_eq!(group.send(fixed(join("a"))), "2 active: 0_0 0_1 1_0 1_1");
    assert_eq!(group.send(fixed(join("b"))), "UnreleasedInstanceId");
    assert_eq!(group.send(fixed(beat("a", -2))), "-2 same");
    assert!(group.send(fixed(join("b"))).contains("active: 0_0 0_1 1_0 1_1"));
    assert_eq!(group.send(fixed(beat("a", 2))), "FencedInstanceId");
}

/// A classic group without members becomes a streams group and back. Its offsets stay.
#[test]
fn an_empty_group_changes_its_protocol() {
    let mut group = Group::ready();
    let protocol = JoinGroupRequestProtocol { name: "stream".to_owned(), metadata: Bytes::new() };
    let classic = JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol],
        ..JoinGroupRequest::default()
    };
    assert_eq!(group.commit("", -1, "in", 0), ErrorCode::None);
    group.send(join("a"));
    assert_eq!(group.ask(classic.clone()).error_code, ErrorCode::InconsistentGroupProtocol.code());
    group.send(beat("a", -1));
    assert!(group.harness.shard.offsets.has_offsets("g"));
    let client_host = "/127.0.0.1".to_owned();
    let caller = Caller {
        connected_ms: Default::default(),
        user: "u".into(),
        client_id: "c".to_owned(),
        client_host,
        api_version: 3,
        topics: None,
    };
    group.harness.request(Token(1_000), &caller, classic);
    assert!(group.harness.shard.streams.is_empty());
    assert_eq!(group.send(join("a")), "GroupIdNotFound", "the classic group has a member");
    assert!(group.harness.shard.offsets.has_offsets("g"));
}

#[test]
fn a_failed_append_leaves_no_group() {
    let mut group = Group::ready();
    group.harness.fail_next = Some(ErrorCode::NotLeaderOrFollower);
    assert_eq!(group.send(join("a")), "NotCoordinator");
    assert!(group.harness.shard.streams.is_empty());
    assert_eq!(group.send(join("a")), "2 active: 0_0 0_1 1_0 1_1");
}

/// The record of a group as Kafka 4.4 writes it, with all tagged fields.
#[test]
fn records_of_kafka_are_kept() {
    let mut group = Group::ready();
    let key = Bytes::from_static(b"\0\x11\0\x01g");
    let value = b"\0\0\0\0\0\x05\0\0\0\0\0\0\0\x07\x02\0\x04\0\0\0\0\x02\x04\0\0\0\x03\0";
    let record =
        CoordinatorRecord { key, value: Some(Bytes::from_static(&value[..value.len() - 1])) };
    group.harness.append_entry(Entry::Plain(record));
    let metadata = &group.harness.shard.streams["g"].state.group.metadata;
    assert_eq!((metadata.epoch, metadata.stored_description_topology_epoch), (5, 3));
}
