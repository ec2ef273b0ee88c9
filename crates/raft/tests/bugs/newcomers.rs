//! Voters with empty disks.

use kalda_model::{BrokerId, Offset};
use kalda_raft::quorum::{
    Batch, Body, Control, FetchResponse, OffsetAndEpoch, QuorumSettings, ReplicaKey, Request,
    ResponseBody, RoleName, Voter, VoterEndpoint,
};

use super::one::{One, key, static_voters, voters};
use crate::bugs::{begin, data, end, fetched, vote};

fn is_granted(one: &mut One, from: i32, epoch: i32, last: OffsetAndEpoch, pre_vote: bool) -> bool {
    let effects = one.request(vote(from, 3, epoch, last, pre_vote));
    one.responses(&effects)[0].body == ResponseBody::Vote { granted: true }
}

/// The voter may have acknowledged records that the candidate lacks. Kafka elects such a candidate.
#[test]
fn a_voter_with_an_empty_disk_rejects_candidates_that_may_lack_committed_records() {
    let mut one = One::new(3, static_voters(3));
    assert!(!is_granted(&mut one, 2, 7, end(50, 3), true));
    assert!(!is_granted(&mut one, 2, 8, end(50, 3), false));
    let mut one = one.restart();
    assert!(
        !is_granted(&mut one, 2, 9, end(50, 3), false),
        "it is still a newcomer after a restart"
    );
    // The longer log of voter 1 has all committed records.
    assert!(is_granted(&mut one, 1, 9, end(100, 3), true));
    assert!(!is_granted(&mut one, 2, 10, end(50, 3), true));
    assert!(
        !is_granted(&mut one, 1, 9, end(100, 3), false),
        "it may have voted for voter 2 before"
    );
    assert!(is_granted(&mut one, 1, 11, end(100, 3), false));
    assert!(
        !is_granted(&mut one, 2, 12, end(50, 3), false),
        "it is still a newcomer after its vote"
    );
}

/// The leader responds with `batches`, and the follower flushes them.
fn follow(one: &mut One, epoch: i32, batches: Vec<Batch>, high_watermark: i64) {
    let high_watermark = Offset(high_watermark);
    fetched(one, 1, epoch, FetchResponse { batches, high_watermark, ..FetchResponse::default() });
    one.flush();
}

#[test]
fn a_new_disk_votes_normally_once_it_has_the_committed_records_of_the_current_leader() {
    let mut one = One::new(3, static_voters(3));
    one.request(begin(1, 3, 4));
    follow(&mut one, 4, vec![data(0, 60, 4)], 100);
    assert!(!is_granted(&mut one, 2, 5, end(60, 4), false), "40 records are missing");
    one.tick_at(one.now + 60_000);
    assert_eq!(one.quorum.role(), RoleName::Unattached, "it does not start an election");
    one.request(begin(1, 3, 6));
    follow(&mut one, 6, vec![data(60, 40, 4), data(100, 1, 6)], 100);
    assert!(!is_granted(&mut one, 2, 7, end(101, 6), false), "that leader may be outdated");
    one.request(begin(1, 3, 8));
    follow(&mut one, 8, vec![data(101, 1, 8)], 101);
    follow(&mut one, 8, Vec::new(), 102);
    let sent = one.take_sent();
    let is_anonymous = |request: &Request| matches!(request, Request::Fetch(fetch) if fetch.replica.id == BrokerId::NONE);
    assert!(
        sent.iter().any(|(_, _, request)| is_anonymous(request)),
        "the leader must not count it"
    );
    one.tick_at(one.now + 2000);
    follow(&mut one, 8, vec![data(102, 1, 8)], 103);
    let mut one = one.restart();
    assert!(is_granted(&mut one, 2, 9, end(103, 8), false));
    one.wait_for_election();
}

#[test]
fn at_a_first_start_two_of_three_voters_can_elect_several_leaders() {
    let mut one = One::new(3, static_voters(3));
    assert!(is_granted(&mut one, 1, 1, end(0, 0), false));
    // The first leader appended a record that no other voter has, and restarted.
    assert!(is_granted(&mut one, 1, 2, end(1, 1), false));
}

#[test]
fn a_node_with_a_new_disk_joins_as_soon_as_its_old_one_is_removed() {
    let endpoints = vec![VoterEndpoint { listener: "C".into(), host: "c".into(), port: 9093 }];
    let settings = QuorumSettings { endpoints, auto_join: true, ..QuorumSettings::default() };
    let old = Voter {
        key: ReplicaKey { id: BrokerId(3), ..key(9) },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    };
    let mut one = One::with_settings(3, voters(2).with(old).unwrap(), settings);
    one.request(begin(1, 3, 4));
    one.respond(1, 4, Some(1), ResponseBody::Fetch(FetchResponse::default()));
    one.respond(1, 4, Some(1), ResponseBody::Plain);
    let removal = Batch { body: Body::Control(vec![Control::Voters(voters(2))]), ..data(0, 1, 4) };
    follow(&mut one, 4, vec![removal], 1);
    let sent = one.take_sent();
    assert!(matches!(sent[..], [(_, _, Request::AddVoter { .. })]), "{sent:?}");
}

#[test]
fn a_follower_awaits_its_leader_until_a_fetch_succeeds() {
    let mut one = One::new(3, voters(3));
    one.request(begin(1, 3, 4));
    assert!(one.quorum.awaits_leader());
    one.respond(1, 4, Some(1), ResponseBody::Fetch(FetchResponse::default()));
    assert!(!one.quorum.awaits_leader());
}
