//! A change of the voters must leave a majority that is alive.

use kalda_model::{BrokerId, LeaderEpoch, Offset};
use kalda_raft::quorum::{Effect, FetchRequest, Input, Refusal, Request, ResponseBody, RoleName};

use super::one::{One, key, voters};
use super::{end, fetch};

/// Voter 1 leads three, and the others have fetched a moment ago.
fn leader() -> One {
    let mut one = One::new(1, voters(3));
    one.elect();
    one.flush();
    for id in [2, 3] {
        one.request(fetch(id, 1, end(3, 1)));
    }
    one.tick_at(one.now + 1);
    one
}

fn silent_voters(one: &One, effects: &[Effect]) -> Option<ResponseBody> {
    let mut responses = one.responses(effects).into_iter();
    Some(responses.find(|response| response.refusal == Some(Refusal::NoMajority))?.body)
}

#[test]
fn a_live_voter_is_not_removed_while_another_is_silent() {
    let mut one = leader();
    one.request(Request::RemoveVoter { voter: key(2) });
    one.request(fetch(2, 1, end(3, 1)));
    let effects = one.tick_at(one.now + 2000);
    assert_eq!(silent_voters(&one, &effects), Some(ResponseBody::SilentVoters(vec![BrokerId(3)])));
    assert_eq!(one.quorum.log().voters().len(), 3);
}

#[test]
fn a_silent_voter_is_removed_when_the_others_have_fetched() {
    let mut one = leader();
    one.request(Request::RemoveVoter { voter: key(3) });
    assert_eq!(one.quorum.log().voters().len(), 3, "voter 2 may have ended since its fetch");
    one.request(fetch(2, 1, end(3, 1)));
    one.tick_at(one.now + 1);
    assert_eq!(one.quorum.log().voters().len(), 2);
}

#[test]
fn a_removed_leader_asks_for_its_successor_once_all_voters_know_its_resignation() {
    let mut one = leader();
    one.request(Request::RemoveVoter { voter: key(1) });
    for offset in [3, 4] {
        for id in [2, 3] {
            one.request(fetch(id, 1, end(offset, 1)));
        }
        one.tick_at(one.now + 1);
        one.flush();
    }
    one.respond(2, 1, Some(1), ResponseBody::Plain);
    assert_eq!(one.quorum.role(), RoleName::Resigned, "voter 3 does not know it yet");
    one.respond(3, 1, Some(1), ResponseBody::Plain);
    assert!(matches!(one.take_sent()[..], [(_, _, Request::Fetch(_))]));
}

#[test]
fn no_voter_is_added_to_silent_ones() {
    let mut one = leader();
    one.tick_at(one.now + 2100);
    one.request(fetch(4, 1, end(3, 1)));
    let voter = voters(4).voter(BrokerId(4)).unwrap().clone();
    let effects = one.request(Request::AddVoter { voter, timeout_ms: 1000, until_committed: true });
    let silent = ResponseBody::SilentVoters(vec![BrokerId(2), BrokerId(3)]);
    assert_eq!(silent_voters(&one, &effects), Some(silent));
    assert_eq!(one.quorum.log().voters().len(), 3);
}

#[test]
fn a_roll_call_and_a_removal_end_the_waiting_fetches_of_voters_only() {
    let calls: [fn(&mut One) -> Vec<Effect>; 2] = [
        |one| one.input(Input::RollCall),
        |one| one.request(Request::RemoveVoter { voter: key(3) }),
    ];
    for call in calls {
        let mut one = leader();
        for id in [2, 3, 7] {
            let (replica, epoch, high_watermark) = (key(id), LeaderEpoch(1), Offset(3));
            let waiting =
                FetchRequest { replica, epoch, end: end(3, 1), high_watermark, wait_ms_max: 500 };
            let effects = one.request(Request::Fetch(waiting));
            assert_eq!(one.responses(&effects).len(), 0);
        }
        one.tick_at(one.now + 1);
        let effects = call(&mut one);
        assert_eq!(one.responses(&effects).len(), 2);
    }
}
