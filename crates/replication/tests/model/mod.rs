//! Explores every order of a few events on a partition of three replicas, with `stateright` and the
//! real replication code. The simulation covers longer runs, at random.

mod state;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::model::state::{Broken, NODES, State};

/// Limits on the events that multiply the number of states.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Bounds {
    writes: u8,
    faults: u8,
    kinds: Kinds,
    /// How long a fetch request takes. Its response can always be delayed.
    fetches: Pace,
    /// How long the last replica takes for all its steps.
    last: Pace,
}

/// The kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Kinds {
    /// Power cuts and unnecessary elections.
    OfLeaders,
    /// Lagging followers, fenced brokers, lost responses of the controller.
    OfTheIsr,
    All,
}

/// How long a step takes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Pace {
    Immediate,
    /// Other events can happen in the meantime.
    Slow,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    ReceiveMetadata(usize),
    Write(usize),
    Flush(usize),
    /// A follower sends a fetch; the leader handles it; the response arrives.
    SendFetch(usize),
    HandleFetch(usize),
    HandleResponse(usize),
    Propose {
        index: usize,
        is_lost: bool,
    },
    ExceedLagTime(usize),
    Fence(usize),
    Unfence(usize),
    ElectOther,
    Crash(usize),
}

#[derive(Clone, Copy)]
struct Three(Bounds);

impl Model for Three {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.0)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let has_left = state.left.faults > 0;
        let of_leaders = has_left && state.left.kinds != Kinds::OfTheIsr;
        let of_isr = has_left && state.left.kinds != Kinds::OfLeaders;
        for index in 0..NODES {
            let may = [
                (state.has_new_metadata(index), Action::ReceiveMetadata(index)),
                (state.left.writes > 0 && state.may_write(index), Action::Write(index)),
                (state.has_unflushed(index), Action::Flush(index)),
                (state.can_fetch(index), Action::SendFetch(index)),
                (state.has_request(index), Action::HandleFetch(index)),
                (state.has_response(index), Action::HandleResponse(index)),
                (state.is_proposing(index), Action::Propose { index, is_lost: false }),
                (
                    state.left.faults > 0 && state.is_sent(index),
                    Action::Propose { index, is_lost: true },
                ),
                (state.is_fenced(index), Action::Unfence(index)),
                (of_isr && state.leads(index), Action::ExceedLagTime(index)),
                (of_leaders, Action::Crash(index)),
                (of_isr && !state.is_fenced(index), Action::Fence(index)),
            ];
            actions.extend(may.into_iter().filter(|(may, _)| *may).map(|(_, action)| action));
        }
        if of_leaders {
            actions.push(Action::ElectOther);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::ReceiveMetadata(index) => next.receive_metadata(index),
            Action::Write(index) => next.write(index),
            Action::Flush(index) => next.flush(index),
            Action::SendFetch(index) => next.send_fetch(index),
            Action::HandleFetch(index) => next.handle_fetch(index),
            Action::HandleResponse(index) => next.handle_response(index),
            Action::Propose { index, is_lost } => next.continue_proposal(index, is_lost),
            Action::ExceedLagTime(index) => next.exceed_lag_time(index),
            Action::Fence(index) => next.fence(index),
            Action::Unfence(index) => next.unfence(index),
            Action::ElectOther => next.elect_other(),
            Action::Crash(index) => next.crash(index),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the leader has all committed records", |_, state| {
                !is(state, Broken::LeaderLacks)
            }),
            Property::always("committed records do not change", |_, state| {
                !is(state, Broken::CommittedChanged)
            }),
            Property::always(
                "all members of the ISR have flushed all committed records",
                |_, state| !is(state, Broken::IsrLacks),
            ),
            Property::always("no replica is asked to truncate committed records", |_, state| {
                !is(state, Broken::CommittedAtRisk)
            }),
            // Shows that the other properties are not trivially true.
            Property::sometimes("a new leader commits", |model: &Self, state: &State| {
                state.committed_later || model.0.writes == 0
            }),
        ]
    }
}

fn is(state: &State, broken: Broken) -> bool {
    state.broken == Some(broken)
}

fn check(bounds: Bounds) {
    let checker = Three(bounds).checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs();
    let checker = checker.join();
    let (states, depth) = (checker.unique_state_count(), checker.max_depth());
    println!("{bounds:?}: {states} states, depth {depth}");
    checker.assert_properties();
}

const FEW: Bounds = Bounds {
    writes: 1,
    faults: 1,
    kinds: Kinds::All,
    fetches: Pace::Immediate,
    last: Pace::Immediate,
};

#[test]
fn in_any_order_committed_records_survive_a_change_of_the_leader() {
    check(Bounds { kinds: Kinds::OfLeaders, ..FEW });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn in_any_order_committed_records_survive_a_change_of_the_isr() {
    check(Bounds { kinds: Kinds::OfTheIsr, ..FEW });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn in_any_order_delayed_fetches_do_no_harm() {
    check(Bounds { writes: 0, fetches: Pace::Slow, last: Pace::Slow, ..FEW });
}

/// Explores the bounds in `KALDA_MODEL=writes,faults`. Append `q` for delayed fetch requests and
/// `l` for a slow last replica.
#[test]
#[ignore = "takes as long as its bounds say"]
fn in_any_order_within_the_given_bounds() {
    let text = std::env::var("KALDA_MODEL").expect("KALDA_MODEL=writes,faults");
    let numbers = text.trim_end_matches(['q', 'l']).split(',').map(|it| it.parse().unwrap());
    let [writes, faults] = numbers.collect::<Vec<u8>>()[..] else { panic!("two numbers") };
    let pace = |letter| if text.contains(letter) { Pace::Slow } else { Pace::Immediate };
    check(Bounds { writes, faults, kinds: Kinds::All, fetches: pace('q'), last: pace('l') });
}
