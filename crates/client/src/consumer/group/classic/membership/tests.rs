//! Events in, steps out.

use kalda_protocol::messages::join_group::JoinGroupResponseMember;
use kalda_protocol::stored::consumer_protocol::ConsumerProtocolSubscription;
use kalda_protocol::stored::encode_versioned;

use super::*;
use crate::config::GroupProtocol;

fn membership() -> Membership {
    let config = GroupConfig {
        group_id: "g".to_owned(),
        instance_id: None,
        session_timeout_ms: 45_000,
        heartbeat_interval_ms: 3000,
        max_poll_interval_ms: 300_000,
        auto_commit_interval_ms: Some(5000),
        assignors: vec![Assignor::Range],
        protocol: GroupProtocol::Classic,
        remote_assignor: None,
        marks_offsets: false,
    };
    Membership::new(config, Topics::new("t".into(), 60_000).unwrap(), None, 60_000)
}

fn refusal<T>(code: ErrorCode) -> Result<T> {
    Err(Error::from(code))
}

fn joined(member: &str, leader: &str, members: &[&str]) -> JoinGroupResponse {
    let subscription =
        ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
    let metadata = encode_versioned(&subscription, 1).unwrap();
    JoinGroupResponse {
        generation_id: 1,
        protocol_name: Some("range".to_owned()),
        leader: leader.to_owned(),
        member_id: member.to_owned(),
        members: members
            .iter()
            .map(|id| JoinGroupResponseMember {
                member_id: (*id).to_owned(),
                group_instance_id: None,
                metadata: metadata.clone(),
            })
            .collect(),
        ..Default::default()
    }
}

fn assignment(partitions: &[i32]) -> Bytes {
    let partitions = partitions.iter().map(|index| TopicPartition::new("t", *index)).collect();
    encode_assignment(("m".to_owned(), partitions)).unwrap().assignment
}

fn counts(count: i32) -> PartitionCounts {
    [("t".to_owned(), count)].into()
}

/// A follower that has read `t-0` since time 0.
fn stable() -> Membership {
    let mut member = membership();
    assert_eq!(member.next(MonotonicMs(0)), Step::FindCoordinator);
    member.on_found(Ok(()));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Join(_)));
    member.on_joined(MonotonicMs(0), Ok(joined("m", "other", &[])));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Sync(_)));
    member.on_synced(MonotonicMs(0), Ok(assignment(&[0])));
    assert_eq!(member.next(MonotonicMs(0)), Step::Assign(vec![TopicPartition::new("t", 0)]));
    member
}

/// The leader of two members, which has assigned three partitions at time 0.
fn leading() -> Membership {
    let mut member = membership();
    member.on_found(Ok(()));
    member.on_joined(MonotonicMs(0), Ok(joined("m", "m", &["m", "n"])));
    assert_eq!(member.next(MonotonicMs(0)), Step::Count(vec!["t".to_owned()]));
    member.on_counts(MonotonicMs(0), Ok(counts(3)));
    member
}

#[test]
fn a_new_member_joins_again_with_its_assigned_id() {
    let mut member = membership();
    member.on_found(Ok(()));
    let Step::Join(first) = member.next(MonotonicMs(0)) else { panic!("expected a join") };
    assert_eq!((first.member_id.as_str(), first.protocol_type.as_str()), ("", "consumer"));
    assert_eq!(first.protocols[0].name, "range");
    let mut response = joined("m-1", "", &[]);
    response.error_code = ErrorCode::MemberIdRequired.code();
    member.on_joined(MonotonicMs(0), Ok(response));
    let Step::Join(second) = member.next(MonotonicMs(0)) else { panic!("expected another join") };
    assert_eq!(second.member_id, "m-1");
}

#[test]
fn the_leader_assigns_partitions_to_all_members() {
    let mut member = leading();
    let Step::Sync(request) = member.next(MonotonicMs(0)) else { panic!("expected a sync") };
    assert_eq!((request.generation_id, request.member_id.as_str()), (1, "m"));
    let assigned: Vec<_> = request
        .assignments
        .iter()
        .map(|it| (it.member_id.as_str(), decode_assignment(it.assignment.clone()).unwrap()))
        .collect();
    let partition = |index| TopicPartition::new("t", index);
    assert_eq!(assigned, [("m", vec![partition(0), partition(1)]), ("n", vec![partition(2)])]);
}

#[test]
fn the_leader_rejoins_when_a_topic_gets_more_partitions() {
    let mut member = leading();
    member.on_synced(MonotonicMs(0), Ok(assignment(&[0, 1])));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Assign(_)));
    for time in [60_000, 120_000] {
        member.on_poll(MonotonicMs(time));
        assert!(matches!(member.next(MonotonicMs(time)), Step::Heartbeat(_)));
        member.on_heartbeat(MonotonicMs(time), Ok(()));
        assert_eq!(member.next(MonotonicMs(time)), Step::Count(vec!["t".to_owned()]));
        member.on_counts(MonotonicMs(time), Ok(counts(3)));
    }
    member.on_heartbeat(MonotonicMs(180_000), Ok(()));
    assert_eq!(member.next(MonotonicMs(180_000)), Step::Count(vec!["t".to_owned()]));
    member.on_counts(MonotonicMs(180_000), Ok(counts(4)));
    assert_eq!(member.next(MonotonicMs(180_000)), Step::Revoke(Revocation::Graceful));
}

#[test]
fn the_leader_counts_again_at_once_if_its_client_knows_another_count() {
    let mut member = leading();
    member.on_synced(MonotonicMs(0), Ok(assignment(&[0, 1])));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Assign(_)));
    for count in [None, Some(3)] {
        member.on_metadata(MonotonicMs(10), |_| count);
        assert_eq!(member.next(MonotonicMs(10)), Step::Wait(MonotonicMs(3000)));
    }
    member.on_metadata(MonotonicMs(10), |_| Some(2));
    assert_eq!(member.next(MonotonicMs(10)), Step::Count(vec!["t".to_owned()]));
    member.on_counts(MonotonicMs(10), Ok(counts(3)));
    member.on_metadata(MonotonicMs(10), |_| Some(2));
    assert_eq!(member.next(MonotonicMs(10)), Step::Wait(MonotonicMs(3000)));
}

#[test]
fn the_leader_soon_checks_again_for_a_missing_topic() {
    let mut member = membership();
    member.on_found(Ok(()));
    member.on_joined(MonotonicMs(0), Ok(joined("m", "m", &["m"])));
    member.on_counts(MonotonicMs(0), Ok(PartitionCounts::new()));
    member.on_synced(MonotonicMs(0), Ok(assignment(&[])));
    assert_eq!(member.next(MonotonicMs(0)), Step::Assign(vec![]));
    assert_eq!(member.next(MonotonicMs(0)), Step::Wait(MonotonicMs(1000)));
    assert_eq!(member.next(MonotonicMs(1000)), Step::Count(vec!["t".to_owned()]));
}

#[test]
fn heartbeats_are_sent_at_their_interval() {
    let mut member = stable();
    assert_eq!(member.next(MonotonicMs(0)), Step::Wait(MonotonicMs(3000)));
    let Step::Heartbeat(request) = member.next(MonotonicMs(3000)) else {
        panic!("expected a heartbeat")
    };
    assert_eq!((request.generation_id, request.member_id.as_str()), (1, "m"));
    member.on_heartbeat(MonotonicMs(3010), Ok(()));
    assert_eq!(member.next(MonotonicMs(3010)), Step::Wait(MonotonicMs(6010)));
}

#[test]
fn a_member_revokes_its_partitions_before_it_rejoins() {
    let mut member = stable();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::RebalanceInProgress));
    assert_eq!(member.next(MonotonicMs(3000)), Step::Revoke(Revocation::Graceful));
    // Heartbeats continue while the consumer commits.
    assert_eq!(member.next(MonotonicMs(3000)), Step::Wait(MonotonicMs(6000)));
    assert!(matches!(member.next(MonotonicMs(6000)), Step::Heartbeat(_)));
    member.on_heartbeat(MonotonicMs(6000), refusal(ErrorCode::RebalanceInProgress));
    assert_eq!(member.committer().generation, 1);
    member.on_applied();
    let Step::Join(request) = member.next(MonotonicMs(6000)) else { panic!("expected a join") };
    assert_eq!(request.member_id, "m");
}

#[test]
fn a_removed_member_loses_its_partitions() {
    let mut member = stable();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::UnknownMemberId));
    assert_eq!(member.next(MonotonicMs(3000)), Step::Revoke(Revocation::Lost));
    // There is no session to keep alive.
    assert_eq!(member.next(MonotonicMs(9000)), Step::Wait(MonotonicMs(i64::MAX)));
    member.on_applied();
    let Step::Join(request) = member.next(MonotonicMs(9000)) else { panic!("expected a join") };
    assert_eq!(request.member_id, "");
    let mut late = stable();
    late.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::IllegalGeneration));
    assert_eq!(late.next(MonotonicMs(3000)), Step::Revoke(Revocation::Lost));
    late.on_applied();
    let Step::Join(request) = late.next(MonotonicMs(3000)) else { panic!("expected a join") };
    assert_eq!(request.member_id, "m");
}

#[test]
fn a_moved_coordinator_is_looked_up_again_after_a_backoff() {
    let mut member = stable();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::NotCoordinator));
    assert_eq!(member.next(MonotonicMs(3000)), Step::BackOff(1));
    assert_eq!(member.next(MonotonicMs(3100)), Step::FindCoordinator);
    member.on_found(refusal(ErrorCode::CoordinatorNotAvailable));
    assert_eq!(member.next(MonotonicMs(3100)), Step::BackOff(2));
    member.on_found(Ok(()));
    assert!(matches!(member.next(MonotonicMs(6000)), Step::Heartbeat(_)));
    member.on_heartbeat(MonotonicMs(6000), Ok(()));
    assert_eq!(member.next(MonotonicMs(6000)), Step::Wait(MonotonicMs(9000)));
}

#[test]
fn a_late_sync_leads_to_another_join() {
    let mut member = leading();
    member.on_synced(MonotonicMs(10), refusal(ErrorCode::RebalanceInProgress));
    assert!(matches!(member.next(MonotonicMs(10)), Step::Join(_)));
}

#[test]
fn a_fatal_error_ends_the_membership() {
    let mut member = stable();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::FencedInstanceId));
    assert_eq!(member.next(MonotonicMs(3000)), Step::Fail(ErrorCode::FencedInstanceId.into()));
    let mut joining = membership();
    joining.on_found(Ok(()));
    joining.on_joined(MonotonicMs(0), refusal(ErrorCode::InconsistentGroupProtocol));
    assert_eq!(
        joining.next(MonotonicMs(0)),
        Step::Fail(ErrorCode::InconsistentGroupProtocol.into())
    );
}

#[test]
fn a_member_leaves_without_polls_and_rejoins_with_the_next_one() {
    let mut member = stable();
    member.on_poll(MonotonicMs(10));
    let Step::Leave(request) = member.next(MonotonicMs(300_011)) else {
        panic!("expected a leave")
    };
    assert_eq!(request.members[0].member_id, "m");
    assert_eq!(member.next(MonotonicMs(300_011)), Step::Wait(MonotonicMs(i64::MAX)));
    member.on_poll(MonotonicMs(10));
    assert_eq!(member.next(MonotonicMs(400_000)), Step::Wait(MonotonicMs(i64::MAX)));
    member.on_poll(MonotonicMs(400_001));
    assert_eq!(member.next(MonotonicMs(400_001)), Step::Revoke(Revocation::Lost));
    member.on_applied();
    assert!(matches!(member.next(MonotonicMs(400_001)), Step::Join(_)));
}

#[test]
fn static_members_do_not_leave_on_close() {
    let mut member = stable();
    assert_eq!(member.leave().map(|request| request.member_id), Some("m".to_owned()));
    member.config.instance_id = Some("i".to_owned());
    assert_eq!(member.leave(), None);
    assert_eq!(membership().leave(), None);
}

/// A member that uses only cooperative rebalancing, and reads `t-0` and `t-1` since time 0.
fn cooperative() -> Membership {
    let mut member = membership();
    member.config.assignors = vec![Assignor::CooperativeSticky];
    member.on_found(Ok(()));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Join(_)));
    member.on_joined(MonotonicMs(0), Ok(joined("m", "other", &[])));
    member.on_synced(MonotonicMs(0), Ok(assignment(&[0, 1])));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Assign(_)));
    member
}

#[test]
fn a_cooperative_member_reads_on_and_revokes_only_what_moves() {
    let mut member = cooperative();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::RebalanceInProgress));
    let Step::Join(request) = member.next(MonotonicMs(3000)) else { panic!("expected a join") };
    let subscription: ConsumerProtocolSubscription =
        kalda_protocol::stored::decode_versioned(request.protocols[0].metadata.clone()).unwrap();
    assert_eq!(subscription.owned_partitions[0].partitions, [0, 1]);
    assert_eq!(subscription.generation_id, 1);
    assert!(member.is_rebalancing());
    member.on_joined(MonotonicMs(3000), Ok(joined("m", "other", &[])));
    member.on_synced(MonotonicMs(3000), Ok(assignment(&[1])));
    assert_eq!(member.next(MonotonicMs(3000)), Step::Assign(vec![TopicPartition::new("t", 1)]));
    // The consumer revokes t-0. Then the member joins again, so that another one gets it.
    assert_eq!(member.next(MonotonicMs(3000)), Step::Wait(MonotonicMs(6000)));
    member.on_applied();
    assert!(matches!(member.next(MonotonicMs(3000)), Step::Join(_)));
}

#[test]
fn a_cooperative_member_that_was_removed_loses_everything_before_it_joins() {
    let mut member = cooperative();
    member.on_heartbeat(MonotonicMs(3000), refusal(ErrorCode::RebalanceInProgress));
    member.on_joined(MonotonicMs(3000), refusal(ErrorCode::UnknownMemberId));
    assert_eq!(member.next(MonotonicMs(3000)), Step::Revoke(Revocation::Lost));
    member.on_applied();
    let Step::Join(request) = member.next(MonotonicMs(3000)) else { panic!("expected a join") };
    let subscription: ConsumerProtocolSubscription =
        kalda_protocol::stored::decode_versioned(request.protocols[0].metadata.clone()).unwrap();
    assert!(subscription.owned_partitions.is_empty());
}

#[test]
fn a_new_topic_that_matches_the_pattern_leads_to_another_join() {
    let mut member = membership();
    member.topics = Topics::new(crate::Subscription::pattern("t.*"), 60_000).unwrap();
    member.on_found(Ok(()));
    assert_eq!(member.next(MonotonicMs(0)), Step::List);
    member.on_listed(MonotonicMs(0), Ok(vec!["t".to_owned(), "u".to_owned()]));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Join(_)));
    member.on_joined(MonotonicMs(0), Ok(joined("m", "other", &[])));
    member.on_synced(MonotonicMs(0), Ok(assignment(&[0])));
    assert!(matches!(member.next(MonotonicMs(0)), Step::Assign(_)));
    member.on_heartbeat(MonotonicMs(60_000), Ok(()));
    assert_eq!(member.next(MonotonicMs(60_000)), Step::List);
    member.on_listed(MonotonicMs(60_000), Ok(vec!["t".to_owned(), "t2".to_owned()]));
    assert_eq!(member.next(MonotonicMs(60_000)), Step::Revoke(Revocation::Graceful));
}
