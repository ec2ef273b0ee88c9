//! Static voters: their upgrade to `kraft.version` 1, and nodes with different sets.

use std::collections::BTreeSet;

use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_raft::QuorumState;
use kalda_raft::quorum::{
    Batch, Body, Control, Effect, Fault, FetchResponse, LogView, OtherVoters, QuorumSettings,
    Refusal, ReplicaKey, Request, Response, ResponseBody, Restored, RoleName, UpgradeRefused,
    VoteRequest, Voter, VoterEndpoint,
};

use super::one::{One, key, static_voters};
use crate::bugs::{begin, data, end, fetch, fetched, high_watermarks, vote};

#[test]
fn static_voters_become_a_record_once_all_have_sent_their_data() {
    let endpoint = VoterEndpoint { listener: "C".to_owned(), host: "h".to_owned(), port: 9093 };
    let settings =
        QuorumSettings { endpoints: vec![endpoint.clone()], ..QuorumSettings::default() };
    let mut one = One::with_settings(1, static_voters(3), settings);
    assert_eq!(one.upgrade(1).unwrap_err(), UpgradeRefused::NotLeader);
    one.elect();
    one.flush();
    let epoch = one.quorum.epoch();
    let update = |one: &mut One, id: i32, kraft_versions: (i16, i16)| {
        let voter = Voter { key: key(id), endpoints: vec![endpoint.clone()], kraft_versions };
        let effects = one.request(Request::UpdateVoter { epoch, voter });
        one.responses(&effects)[0].refusal
    };
    assert_eq!(update(&mut one, 2, (0, 1)), None);
    assert_eq!(update(&mut one, 3, (0, 0)), None, "it does not support version 1");
    assert_eq!(update(&mut one, 4, (0, 1)), Some(Refusal::VoterNotFound));
    assert_eq!(update(&mut one, 2, (1, 1)), Some(Refusal::InvalidRequest));
    let missing = vec![BrokerId(3)];
    assert_eq!(one.upgrade(1).unwrap_err(), UpgradeRefused::NotSupported { to: 1, missing });
    assert_eq!(update(&mut one, 3, (0, 1)), None);
    assert_eq!(
        one.upgrade(1).unwrap_err(),
        UpgradeRefused::Changing(1),
        "no record of this epoch is committed"
    );
    one.request(fetch(2, epoch.0, one.quorum.log().end()));
    let end = one.upgrade(1).unwrap();
    assert_eq!(one.quorum.log().kraft_version(), 1);
    let keys: Vec<_> = one.quorum.log().voters().iter().map(|voter| voter.key).collect();
    assert_eq!(keys, [key(1), key(2), key(3)], "with their directories");
    assert_eq!(one.quorum.log().kraft_version_at(Offset(1)), 0, "for an earlier snapshot");
    one.flush();
    let effects = one.request(fetch(2, epoch.0, one.quorum.log().end()));
    assert_eq!(high_watermarks(&effects), [end.0]);
    assert_eq!(one.upgrade(1), Ok(end), "there is nothing to do");
    assert_eq!(one.upgrade(0).unwrap_err(), UpgradeRefused::Downgrade { from: 1, to: 0 });
    let one = one.restart();
    assert_eq!(one.quorum.log().kraft_version(), 1);
}

/// The first record of leader 1, elected by voters 1 to `count`.
fn election(base_offset: i64, epoch: i32, count: i32) -> Batch {
    let change = Control::LeaderChange {
        leader: BrokerId(1),
        voters: static_voters(count).iter().map(|voter| voter.key).collect(),
        granting: vec![BrokerId(1), BrokerId(2)],
    };
    Batch { body: Body::Control(vec![change]), ..data(base_offset, 1, epoch) }
}

/// Leader 1 sends `batches`, and all records are committed.
fn follow(one: &mut One, epoch: i32, batches: Vec<Batch>) -> Vec<Effect> {
    one.request(begin(1, 3, epoch));
    let high_watermark = batches.last().map_or(one.quorum.log().end_offset(), Batch::end_offset);
    let body = FetchResponse { batches, high_watermark, ..FetchResponse::default() };
    let effects = fetched(one, 1, epoch, body);
    one.flush();
    effects
}

fn ids(count: i32) -> BTreeSet<BrokerId> {
    (1..=count).map(BrokerId).collect()
}

/// A voter that follows leader 1 since epoch 4 and knows the voters of the quorum.
fn settled() -> One {
    let mut log = LogView::new(static_voters(3), 0);
    log.restore(&election(0, 4, 3));
    log.restore(&data(1, 5, 4));
    let state = QuorumState {
        epoch: LeaderEpoch(4),
        leader: Some(BrokerId(1)),
        voted: None,
        is_newcomer: false,
        static_voters: ids(3),
    };
    One::start(3, log, Some(state), 0, QuorumSettings::default())
}

fn excluded(effects: &[Effect]) -> Option<&OtherVoters> {
    effects.iter().find_map(|effect| match effect {
        Effect::Fault(Fault::OtherVoters(other)) => Some(other),
        _ => None,
    })
}

#[test]
fn a_new_voter_with_other_voters_than_its_leader_stops() {
    let mut one = One::new(3, static_voters(5));
    let effects = follow(&mut one, 4, vec![election(0, 4, 3), data(1, 5, 4)]);
    let other = excluded(&effects).unwrap();
    assert_eq!((&other.configured, &other.quorum), (&ids(5), &Some(ids(3))));
    let text = other.to_string();
    assert!(text.contains("controller.quorum.voters") && text.contains("1, 2 and 3"), "{text}");
    assert!(!text.contains('\n'), "{text}");
    one.now += 60_000;
    one.tick_at(one.now);
    assert_ne!(one.quorum.role(), RoleName::Prospective);
    let effects = one.request(vote(2, 3, 9, end(100, 8), false));
    assert_eq!(one.responses(&effects)[0].body, ResponseBody::Vote { granted: false });
}

/// A snapshot has replaced the record of the election.
#[test]
fn a_voter_that_its_leader_does_not_know_stops() {
    let endpoint = VoterEndpoint { listener: "C".to_owned(), host: "h".to_owned(), port: 9093 };
    let settings = QuorumSettings { endpoints: vec![endpoint], ..QuorumSettings::default() };
    let mut one = One::with_settings(3, static_voters(5), settings);
    follow(&mut one, 4, vec![data(0, 5, 4)]);
    let refused = Response {
        refusal: Some(Refusal::VoterNotFound),
        epoch: one.quorum.epoch(),
        leader: Some(BrokerId(1)),
        body: ResponseBody::Plain,
    };
    let effects = one.respond_with(1, refused);
    assert_eq!(excluded(&effects).unwrap().quorum, None);
}

#[test]
fn a_voter_whose_configuration_was_edited_stops_at_its_start() {
    let mut one = One::new(3, static_voters(3));
    assert_eq!(excluded(&follow(&mut one, 4, vec![election(0, 4, 3), data(1, 5, 4)])), None);
    let edited = |count: i32| {
        let mut log = LogView::new(static_voters(count), 0);
        log.restore(&data(0, 6, 4));
        Restored {
            id: BrokerId(3),
            directory: key(3).directory.unwrap(),
            quorum_state: one.state.clone(),
            copied_state: one.state.clone(),
            log,
            committed: Offset::ZERO,
        }
    };
    assert_eq!(edited(3).check_voters(), Ok(()));
    assert_eq!(edited(5).check_voters().unwrap_err().quorum, Some(ids(3)));
    // Removing `quorum-state` is the way to start a quorum whose majority is lost.
    assert_eq!(Restored { quorum_state: None, ..edited(5) }.check_voters(), Ok(()));
}

/// Earlier releases did not remember the voters.
#[test]
fn the_last_election_in_the_log_names_the_voters() {
    let mut log = LogView::new(static_voters(5), 0);
    log.restore(&election(0, 4, 2));
    log.restore(&election(1, 5, 3));
    let state = QuorumState {
        epoch: LeaderEpoch(5),
        leader: Some(BrokerId(1)),
        voted: None,
        is_newcomer: false,
        static_voters: BTreeSet::new(),
    };
    let directory = key(3).directory.unwrap();
    let quorum_state = Some(state);
    let restored = Restored {
        id: BrokerId(3),
        directory,
        quorum_state,
        copied_state: None,
        log,
        committed: Offset::ZERO,
    };
    assert_eq!(restored.check_voters().unwrap_err().quorum, Some(ids(3)));
    assert_eq!(Restored { id: BrokerId(9), ..restored }.check_voters(), Ok(()), "it does not vote");
}

/// An Apache Kafka controller with an edited configuration was elected.
#[test]
fn a_voter_does_not_help_a_leader_with_other_voters() {
    let mut one = settled();
    one.take_sent();
    let effects = follow(&mut one, 5, vec![election(6, 5, 5)]);
    assert_eq!(excluded(&effects), None, "it continues");
    assert!(effects.iter().any(|it| matches!(it, Effect::RejectedLeader(_))));
    one.take_sent();
    let mut one = one.restart();
    one.tick_at(one.now + 1000);
    let sent = one.take_sent();
    assert!(!sent.iter().any(|(_, _, it)| matches!(it, Request::Fetch(_))), "no acknowledgement");
    one.wait_for_election();
}

#[test]
fn only_static_voters_get_the_votes_of_static_voters() {
    let mut one = settled();
    let mut is_granted = |voter: ReplicaKey, epoch: i32| {
        let (candidate, epoch) = (key(4), LeaderEpoch(epoch));
        let last = end(100, 5);
        let request = VoteRequest { voter, candidate, epoch, last, pre_vote: false };
        let effects = one.request(Request::Vote(request));
        one.responses(&effects)[0].body == ResponseBody::Vote { granted: true }
    };
    assert!(!is_granted(ReplicaKey { directory: None, ..key(3) }, 7));
    assert!(is_granted(key(3), 8), "the voters are dynamic, and this one lacks the record");
}
