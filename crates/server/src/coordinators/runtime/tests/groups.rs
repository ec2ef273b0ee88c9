//! Group coordinators that move to another leader epoch or broker.

use std::sync::mpsc;

use kalda_coordinator::{DescribeGroup, FetchOffsets, GroupShard, ListGroups, ShardRequest};
use kalda_model::WallMs;
use kalda_partitions::hosted::{Appending, ProduceWaits};
use kalda_protocol::messages::describe_groups::DescribedGroup;
use kalda_protocol::messages::heartbeat::HeartbeatRequest;
use kalda_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use kalda_protocol::messages::list_groups::ListGroupsRequest;
use kalda_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use kalda_protocol::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kalda_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use kalda_records::{BatchBuilder, BatchOptions, ValidBatch};
use kalda_replication::Acks;

use super::*;
use crate::config::settings::OFFSETS_TOPIC;

/// Joins complete at once in tests that do not wait for them.
const NO_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");

pub(super) async fn ask<R: ShardRequest<GroupShard>>(
    rig: &Rig,
    request: R,
    version: i16,
) -> Result<R::Response, ErrorCode> {
    rig.broker
        .coordinators
        .groups
        .ask(&rig.broker.coordinators, "g", &caller(version), request)
        .await
}

pub(super) fn commit_request(offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    };
    OffsetCommitRequest {
        group_id: "g".to_owned(),
        topics: vec![OffsetCommitRequestTopic {
            name: "t".to_owned(),
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    }
}

fn committed_code(response: Result<OffsetCommitResponse, ErrorCode>) -> ErrorCode {
    response.map_or_else(|error| error, |it| code(it.topics[0].partitions[0].error_code))
}

pub(super) async fn commit(rig: &Rig, offset: i64) -> ErrorCode {
    committed_code(ask(rig, commit_request(offset), 9).await)
}

async fn commit_at(rig: &Rig, shard: &Arc<LiveShard<GroupShard>>, offset: i64) -> ErrorCode {
    committed_code(
        shard
            .ask(&rig.broker.coordinators, Some("g"), &caller(9), commit_request(offset), None)
            .await,
    )
}

pub(super) async fn committed(rig: &Rig) -> Result<i64, ErrorCode> {
    let topic = OffsetFetchRequestTopics {
        name: "t".to_owned(),
        partition_indexes: vec![0],
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: "g".to_owned(),
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request = FetchOffsets { group, require_stable: true };
    rig.broker.coordinators.groups.confirm_leadership(&rig.broker.coordinators, "g").await?;
    let response = ask(rig, request, 9).await?;
    match code(response.error_code) {
        ErrorCode::None => Ok(response.topics[0].partitions[0].committed_offset),
        error => Err(error),
    }
}

fn join_request(member_id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        member_id: member_id.to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    }
}

/// Joins with a version in which a new member does not need its id first.
pub(super) async fn join(rig: &Rig, member_id: &str) -> Result<JoinGroupResponse, ErrorCode> {
    ask(rig, join_request(member_id), 3).await
}

pub(super) async fn sync(rig: &Rig, joined: &JoinGroupResponse) -> ErrorCode {
    let assignment = SyncGroupRequestAssignment {
        member_id: joined.member_id.clone(),
        assignment: vec![1, 2, 3].into(),
    };
    let request = SyncGroupRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![assignment],
        ..SyncGroupRequest::default()
    };
    ask(rig, request, 3).await.map_or_else(|error| error, |response| code(response.error_code))
}

pub(super) async fn heartbeat(rig: &Rig, joined: &JoinGroupResponse) -> ErrorCode {
    let request = HeartbeatRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..HeartbeatRequest::default()
    };
    ask(rig, request, 3).await.map_or_else(|error| error, |response| code(response.error_code))
}

pub(super) async fn describe(rig: &Rig) -> DescribedGroup {
    ask(rig, DescribeGroup("g".to_owned()), 5).await.unwrap()
}

async fn find(rig: &Rig) {
    rig.create_topic("t").await;
    let found = rig.broker.coordinators.groups.coordinator_of(&rig.broker.coordinators, "g").await;
    assert_eq!(found, Ok(rig.broker.node.id));
}

/// Each attempt sends a request to the controller and may log an error, so they must not grow with
/// the number of clients.
#[test]
fn a_failed_topic_creation_is_not_repeated_for_each_request() {
    let rig = Rig::start(&[("offsets.topic.replication.factor", "3")]);
    run(async {
        for _ in 0..1000 {
            let found =
                rig.broker.coordinators.groups.coordinator_of(&rig.broker.coordinators, "g").await;
            assert_eq!(found, Err(ErrorCode::CoordinatorNotAvailable));
        }
        let attempts = rig.broker.coordinators.groups.creating.failed_attempts().await;
        // With these pauses 16 attempts take more than a minute.
        assert!((1..16).contains(&attempts), "{attempts}");
    });
}

#[test]
fn a_loaded_coordinator_has_the_same_state_as_before() {
    let rig = Rig::start(&[NO_DELAY]);
    run(async {
        find(&rig).await;
        let joined = join(&rig, "").await.unwrap();
        assert_eq!((joined.error_code, sync(&rig, &joined).await), (0, ErrorCode::None));
        let before = describe(&rig).await;
        assert_eq!((before.group_state.as_str(), before.members.len()), ("Stable", 1));
        let log_end = || rig.hosted(OFFSETS_TOPIC).with_log(|log, _| log.log_end_offset());
        let end = log_end();
        for _ in 0..3 {
            rig.move_to::<GroupShard>(NO_LEADER).await;
            assert_eq!(heartbeat(&rig, &joined).await, ErrorCode::NotCoordinator);
            assert_eq!(committed(&rig).await, Err(ErrorCode::NotCoordinator));
            let led = rig.broker.coordinators.groups.leader_of(&rig.broker.coordinators, "g");
            assert_eq!(led, Err(ErrorCode::CoordinatorNotAvailable));
            rig.move_to::<GroupShard>(rig.broker.node.id.0).await;
            assert_eq!(describe(&rig).await, before);
            assert_eq!(heartbeat(&rig, &joined).await, ErrorCode::None);
        }
        assert_eq!(log_end(), end, "moving a coordinator appends no records");
    });
}

/// KAFKA-20634: waiting clients get an error at once, and the timers of a closed coordinator never
/// run.
#[test]
fn closing_a_coordinator_fails_its_requests_and_stops_its_timers() {
    let rig = Rig::start(&[("group.initial.rebalance.delay.ms", "60000")]);
    run(async {
        find(&rig).await;
        assert_eq!(committed(&rig).await, Ok(-1));
        let shard = rig.live::<GroupShard>();
        assert!(shard.next_timer_ms().is_some());
        let waiting = join(&rig, "");
        let moving = rig.move_to::<GroupShard>(NO_LEADER);
        let (joined, ()) = tokio::join!(biased; waiting, moving);
        let error = joined.map(|joined| code(joined.error_code));
        assert!(
            matches!(error, Ok(ErrorCode::NotCoordinator) | Err(ErrorCode::NotCoordinator)),
            "{error:?}"
        );
        assert!(shard.is_closed());
        assert_eq!(shard.next_timer_ms(), None);
        shard.on_timer(&rig.broker.coordinators);
        assert_eq!(commit_at(&rig, &shard, 1).await, ErrorCode::NotCoordinator);
        rig.move_to::<GroupShard>(rig.broker.node.id.0).await;
        assert!(shard.is_closed(), "a closed coordinator is not used again");
        assert_eq!(committed(&rig).await, Ok(-1));
    });
}

/// KAFKA-20635, KAFKA-15784: a coordinator of an older leader epoch appends nothing, and keeps no
/// state of a failed append.
#[test]
fn a_coordinator_of_an_older_epoch_appends_nothing() {
    let rig = Rig::start(&[]);
    run(async {
        find(&rig).await;
        assert_eq!(commit(&rig, 5).await, ErrorCode::None);
        let hosted = rig.hosted(OFFSETS_TOPIC);
        let epoch = rig.epoch(OFFSETS_TOPIC);
        // This coordinator does not learn that the epoch has ended.
        let old =
            LiveShard::<GroupShard>::load(&rig.broker.coordinators, Arc::clone(&hosted), epoch);
        old.loaded().await;
        rig.move_away_and_back::<GroupShard>().await;
        let end = hosted.with_log(|log, _| log.log_end_offset());
        assert_eq!(commit_at(&rig, &old, 6).await, ErrorCode::NotCoordinator);
        assert_eq!(hosted.with_log(|log, _| log.log_end_offset()), end);
        assert_eq!(committed(&rig).await, Ok(5));
        assert_eq!(commit(&rig, 7).await, ErrorCode::None);
        assert_eq!(committed(&rig).await, Ok(7));
        // It does not respond from memory either.
        let list = ListGroups { request: ListGroupsRequest::default(), bytes_max: usize::MAX };
        let listed = old.ask(&rig.broker.coordinators, None, &caller(5), list, None).await;
        assert_eq!(listed, Ok(Err(ErrorCode::NotCoordinator)));
    });
}

#[test]
fn a_coordinator_reloads_after_another_writer_appends() {
    let rig = Rig::start(&[]);
    run(async {
        find(&rig).await;
        assert_eq!(commit(&rig, 5).await, ErrorCode::None);
        let (hosted, epoch) = (rig.hosted(OFFSETS_TOPIC), rig.epoch(OFFSETS_TOPIC));
        let other = LiveShard::<GroupShard>::load(&rig.broker.coordinators, hosted, epoch);
        assert_eq!(commit_at(&rig, &other, 6).await, ErrorCode::None);
        let stale = rig.live::<GroupShard>();
        assert_eq!(commit(&rig, 4).await, ErrorCode::NotCoordinator);
        stale.closed().await;
        assert_eq!(committed(&rig).await, Ok(6));
        assert_eq!(commit(&rig, 7).await, ErrorCode::None);
    });
}

#[test]
fn clients_get_an_error_while_the_coordinator_loads() {
    let rig = Rig::start(&[]);
    run(async {
        find(&rig).await;
        assert_eq!(commit(&rig, 5).await, ErrorCode::None);
        // All load threads are busy.
        let (release, released) = mpsc::channel::<()>();
        let released = Arc::new(parking_lot::Mutex::new(released));
        for _ in 0..8 {
            let released = Arc::clone(&released);
            rig.broker.coordinators.groups.loads.submit(&*rig.broker.node.threads, move || {
                let _released = released.lock().recv();
            });
        }
        rig.move_away_and_back::<GroupShard>().await;
        assert_eq!(committed(&rig).await, Err(ErrorCode::CoordinatorLoadInProgress));
        assert_eq!(commit(&rig, 6).await, ErrorCode::CoordinatorLoadInProgress);
        let list = ListGroups { request: ListGroupsRequest::default(), bytes_max: usize::MAX };
        let listed = rig
            .broker
            .coordinators
            .groups
            .ask_all(&rig.broker.coordinators, &caller(5), &list)
            .await;
        assert_eq!(listed, [Err(ErrorCode::CoordinatorLoadInProgress)]);
        // Events during the load are handled afterwards.
        let deleted = vec![("t".to_owned(), kalda_model::Uuid(7))];
        rig.broker.coordinators.groups.on_topics_deleted(
            &rig.broker.coordinators,
            deleted,
            Vec::new(),
        );
        drop(release);
        rig.live::<GroupShard>().loaded().await;
        assert_eq!(committed(&rig).await, Ok(-1));
    });
}

/// KAFKA-18672, for a coordinator that moves.
#[test]
fn a_failed_load_is_not_repeated_until_the_leader_changes() {
    let rig = Rig::start(&[]);
    run(async {
        find(&rig).await;
        assert_eq!(commit(&rig, 5).await, ErrorCode::None);
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(1, Some(b"\0\x02\0\x01g"), Some(b"\0\x63what will be"), &[]);
        let waits = ProduceWaits::default();
        let appending = Appending {
            acks: Acks::All,
            now_ms: WallMs(1),
            is_zstd_allowed: true,
            waits: &waits,
            slot: 0,
            guard: None,
        };
        let batch = ValidBatch::own(builder.build().unwrap()).unwrap();
        rig.hosted(OFFSETS_TOPIC).append_valid(batch, &appending).unwrap();
        for _ in 0..2 {
            rig.move_away_and_back::<GroupShard>().await;
            rig.live::<GroupShard>().loaded().await;
            assert_eq!(committed(&rig).await, Err(ErrorCode::CoordinatorNotAvailable));
            assert_eq!(commit(&rig, 6).await, ErrorCode::CoordinatorNotAvailable);
        }
        rig.move_to::<GroupShard>(NO_LEADER).await;
        assert_eq!(commit(&rig, 6).await, ErrorCode::NotCoordinator);
    });
}

#[test]
fn with_too_few_replicas_the_coordinator_is_not_available() {
    let rig = Rig::start(&[NO_DELAY]);
    run(async {
        find(&rig).await;
        assert_eq!(commit(&rig, 5).await, ErrorCode::None);
        let us = rig.broker.node.id.0;
        set_min_isr(&rig, OFFSETS_TOPIC, "2").await;
        let two = PartitionChangeRecord {
            replicas: Some(vec![us, us + 1]),
            ..PartitionChangeRecord::default()
        };
        rig.change(OFFSETS_TOPIC, two).await;
        let refused = ErrorCode::CoordinatorNotAvailable;
        assert_eq!(commit(&rig, 6).await, refused);
        let joined = join(&rig, "").await.unwrap();
        // The group exists in memory, but its record cannot be appended.
        assert_eq!(sync(&rig, &joined).await, refused);
        set_min_isr(&rig, OFFSETS_TOPIC, "1").await;
        assert_eq!(committed(&rig).await, Ok(5));
        assert_eq!(commit(&rig, 6).await, ErrorCode::UnknownMemberId);
    });
}
