//! The membership of share groups.

use kalda_model::Offset;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest as Heartbeat;

use super::harness::{Harness, eager};
use crate::shard::GroupShard;
use crate::share::{BeginShareReset, ShareHeartbeat, ShareStateInitialized, ShareTopic};
use crate::{Caller, DeleteGroup, ShardRequest, Token};

struct Group {
    harness: Harness,
    next_token: u64,
}

impl Group {
    fn new(topics: &[(&str, i32)]) -> Self {
        Self { harness: Harness::new(eager(), topics), next_token: 0 }
    }

    fn ask<R: ShardRequest<GroupShard>>(&mut self, request: R) -> R::Response {
        let client_host = "/127.0.0.1".to_owned();
        let caller = Caller {
            connected_ms: Default::default(),
            user: "u".into(),
            client_id: "c".to_owned(),
            client_host,
            api_version: 1,
            topics: None,
        };
        self.next_token += 1;
        let mut decision = self.harness.request(Token(self.next_token), &caller, request);
        self.harness.assert_reload_equals_live();
        decision.responses.pop().unwrap().1.into_type()
    }

    fn heartbeat(&mut self, member: &str, epoch: i32, topics: Option<&[&str]>) -> ShareHeartbeat {
        self.ask(Heartbeat {
            group_id: "g".to_owned(),
            member_id: member.to_owned(),
            member_epoch: epoch,
            rack_id: None,
            subscribed_topic_names: topics
                .map(|topics| topics.iter().map(|it| (*it).to_owned()).collect()),
        })
    }

    fn initialized(&mut self, heartbeat: &ShareHeartbeat) {
        let partitions = heartbeat.to_initialize.iter().map(|(id, index, _)| (*id, *index));
        let group = "g".to_owned();
        self.ask(ShareStateInitialized { group, partitions: partitions.collect() }).unwrap();
    }
}

/// The epoch of a member and its partitions; `-` if the response has none.
fn words(heartbeat: &ShareHeartbeat) -> String {
    let response = &heartbeat.response;
    if response.error_code != 0 {
        return format!("{:?}", ErrorCode::from_code(response.error_code).unwrap());
    }
    let topics = response.assignment.as_ref().map(|it| &it.topic_partitions);
    let words = topics.map(|topics| {
        let topics = topics.iter();
        let topics =
            topics.map(|it| format!("{}{:?}", it.topic_id.0.to_be_bytes()[0], it.partitions));
        topics.collect::<Vec<_>>().join(" ")
    });
    format!("{} {}", response.member_epoch, words.unwrap_or_else(|| "-".to_owned()))
}

#[test]
fn members_get_partitions_that_have_a_state() {
    let mut group = Group::new(&[("t", 3)]);
    let first = group.heartbeat("a", 0, Some(&["t"]));
    assert_eq!((words(&first).as_str(), first.to_initialize.len()), ("2 ", 3));
    assert!(first.to_initialize.iter().all(|(_, _, start)| start.is_none()));
    // A second member does not initialize them again, which would fence the first (KAFKA-19204).
    let second = group.heartbeat("b", 0, Some(&["t"]));
    assert!(second.to_initialize.is_empty());
    group.initialized(&first);
    assert_eq!(words(&group.heartbeat("a", 2, None)), "4 1[0, 2]");
    assert_eq!(words(&group.heartbeat("b", 3, None)), "4 1[1]");
    assert_eq!(words(&group.heartbeat("a", 4, None)), "4 -");
    // The group must not miss the first records of a new partition (KAFKA-20742).
    group.harness.put_topic("t", 4);
    let more = group.heartbeat("a", 4, None);
    let new: Vec<_> = more.to_initialize.iter().map(|(_, index, start)| (*index, *start)).collect();
    assert_eq!(new, [(3, Some(Offset(0)))]);
}

/// KAFKA-19204: if the coordinator died before the states were created, the partitions were never
/// served.
#[test]
fn a_new_coordinator_initializes_what_is_missing() {
    let mut group = Group::new(&[("t", 1)]);
    group.heartbeat("a", 0, Some(&["t"]));
    group.harness.shard = group.harness.reloaded();
    assert_eq!(group.heartbeat("a", 2, None).to_initialize.len(), 1);
    // So does a server that never reports a result.
    assert!(group.heartbeat("a", 2, None).to_initialize.is_empty());
    group.harness.now_ms += 30_000;
    assert_eq!(group.heartbeat("a", 2, None).to_initialize.len(), 1);
}

#[test]
fn members_share_partitions_if_there_are_few() {
    let mut group = Group::new(&[("t", 2)]);
    let first = group.heartbeat("a", 0, Some(&["t"]));
    group.initialized(&first);
    for member in ["b", "c", "d", "e"] {
        let joined = group.heartbeat(member, 0, Some(&["t"]));
        let topics = joined.response.assignment.unwrap().topic_partitions;
        assert_eq!(topics[0].partitions.len(), 1, "{member}");
    }
}

#[test]
fn a_fenced_member_can_join_again() {
    let mut group = Group::new(&[("t", 1)]);
    let first = group.heartbeat("a", 0, Some(&["t"]));
    group.initialized(&first);
    assert_eq!(words(&group.heartbeat("a", 2, None)), "3 1[0]");
    // The response was lost: the previous epoch is valid too.
    assert_eq!(words(&group.heartbeat("a", 2, None)), "3 1[0]");
    assert_eq!(words(&group.heartbeat("a", 7, None)), "FencedMemberEpoch");
    // KAFKA-19233.
    assert_eq!(words(&group.heartbeat("a", 0, Some(&["t"]))), "3 1[0]");
    assert_eq!(words(&group.heartbeat("x", 2, None)), "UnknownMemberId");
    assert_eq!(words(&group.heartbeat("a", 0, None)), "InvalidRequest");
    assert_eq!(words(&group.heartbeat("a", -2, None)), "InvalidRequest");
}

/// KAFKA-20442: the epochs of an empty group were different.
#[test]
fn an_empty_group_has_equal_epochs() {
    let mut group = Group::new(&[("t", 1)]);
    group.heartbeat("a", 0, Some(&["t"]));
    group.heartbeat("b", 0, Some(&["t"]));
    assert_eq!(group.ask(DeleteGroup("g".to_owned())).error_code, ErrorCode::NonEmptyGroup.code());
    assert_eq!(words(&group.heartbeat("a", -1, None)), "-1 -");
    // The session of the other member ends.
    group.harness.pass_until(45_000, |_, _| {});
    let state = &group.harness.shard.shares["g"].state;
    assert!(state.members.is_empty() && state.group.epoch == state.target_epoch);
    assert_eq!(group.ask(DeleteGroup("g".to_owned())).error_code, 0);
    assert!(group.harness.shard.shares.is_empty());
}

#[test]
fn a_reset_starts_a_new_epoch() {
    let mut group = Group::new(&[("t", 1)]);
    let topic = ShareTopic {
        id: group.harness.image.topics.by_name("t").unwrap().id,
        name: "t".to_owned(),
        partitions: [0].into(),
    };
    let reset = || BeginShareReset { group: "g".to_owned(), topics: vec![topic.clone()] };
    assert_eq!(group.ask(reset()), Ok(2));
    assert_eq!(group.ask(reset()), Ok(3));
    group.heartbeat("a", 0, Some(&["t"]));
    assert_eq!(group.ask(reset()), Err(ErrorCode::NonEmptyGroup));
}

#[test]
fn deleted_topics_are_forgotten() {
    let mut group = Group::new(&[("t", 1), ("u", 1)]);
    let first = group.heartbeat("a", 0, Some(&["t", "u"]));
    group.initialized(&first);
    group.harness.delete_topic("t");
    group.harness.assert_reload_equals_live();
    assert_eq!(words(&group.heartbeat("a", 2, None)), "4 2[0]");
    assert_eq!(group.harness.shard.shares["g"].state.group.topics.len(), 1);
}

#[test]
fn a_group_expires_only_without_members_and_topics() {
    const WEEK_MS: i64 = 7 * 86_400_000;
    let mut group = Group::new(&[("jobs", 1)]);
    let first = group.heartbeat("a", 0, Some(&["jobs"]));
    group.initialized(&first);
    group.harness.pass_until(2 * WEEK_MS, |_, _| {});
    assert!(group.harness.shard.exists("g"));
    group.harness.delete_topic("jobs");
    group.harness.pass_until(3 * WEEK_MS, |_, _| {});
    assert!(!group.harness.shard.exists("g"));
    group.harness.assert_reload_equals_live();
}
