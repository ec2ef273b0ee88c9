//! Empty voters beside a node that has the metadata.

use kalda_model::{BrokerId, Offset};
use kalda_raft::quorum::{
    Effect, Fault, FetchRequest, FetchResponse, Input, LogView, QuorumSettings, Request,
    ResponseBody, Restored, RoleName,
};

use super::one::{One, key, static_voters, voters};
use crate::bugs::{begin, data, end, fetch, fetched, vote};

fn with_a_majority(mut one: One) -> One {
    one.wait_for_election();
    one.grant(2);
    assert_eq!(one.quorum.role(), RoleName::Prospective, "voter 3 has not responded");
    one
}

#[test]
fn two_empty_voters_begin_a_cluster_only_without_the_third() {
    for set in [static_voters(3), voters(3)] {
        let mut rejected = with_a_majority(One::new(1, set.clone()));
        rejected.reject(3);
        rejected.tick_at(rejected.now + 1_000);
        assert_eq!(rejected.quorum.role(), RoleName::Unattached);

        let mut silent = with_a_majority(One::new(1, set.clone()));
        silent.tick_at(silent.now + 1_000);
        assert_eq!(silent.quorum.role(), RoleName::Candidate);

        let mut down = with_a_majority(One::new(1, set));
        let (to, correlation, _) = down.take_sent().remove(0);
        down.input(Input::SendFailed { to, correlation });
        assert_eq!(down.quorum.role(), RoleName::Candidate);
    }
}

#[test]
fn empty_voters_begin_no_cluster_while_a_broker_has_committed_metadata() {
    let grants = |one: &mut One| {
        let effects = one.request(vote(2, 1, 0, end(0, 0), true));
        one.responses(&effects)[0].body == ResponseBody::Vote { granted: true }
    };
    let mut one = One::new(1, static_voters(3));
    let Request::Fetch(uncommitted) = fetch(9, 4, end(50, 4)) else { unreachable!() };
    one.request(Request::Fetch(uncommitted.clone()));
    assert!(grants(&mut one));
    one.request(Request::Fetch(FetchRequest { high_watermark: Offset(1), ..uncommitted }));
    assert!(!grants(&mut one));
    let mut one = with_a_majority(one);
    one.grant(3);
    assert_eq!(one.quorum.objector(), Some(BrokerId(9)));
    one.tick_at(60_000);
    assert_eq!(one.quorum.role(), RoleName::Candidate, "the broker was stopped");
}

#[test]
fn records_that_were_committed_before_a_restart_are_not_truncated() {
    let mut log = LogView::new(static_voters(3), 0);
    log.restore(&data(0, 5, 1));
    let restored = Restored {
        id: BrokerId(1),
        directory: key(1).directory.unwrap(),
        quorum_state: None,
        copied_state: None,
        log,
        committed: Offset(5),
    };
    let mut one = One::of(restored, 0, QuorumSettings::default());
    one.request(begin(2, 1, 2));
    let diverging = FetchResponse { diverging: Some(end(0, 0)), ..FetchResponse::default() };
    let fault = Fault::BelowHighWatermark { to: Offset(0), high_watermark: Offset(5) };
    assert_eq!(fetched(&mut one, 2, 2, diverging), [Effect::Fault(fault)]);
}
