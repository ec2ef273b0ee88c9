//! Explores every order of a few events on a quorum of three, with `stateright` and the real quorum
//! code. The simulation covers longer runs, at random.

mod state;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::model::state::{Broken, NODES, Packet, State};

/// The initial state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Begin {
    /// No node has received a message.
    Unattached,
    /// Node 0 is the leader of the first epoch, and the others follow it.
    Led,
}

/// How long a step takes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Pace {
    Immediate,
    /// Other events can happen in the meantime.
    Slow,
}

/// Limits on the events that multiply the number of states.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Bounds {
    begin: Begin,
    timeouts: u8,
    writes: u8,
    crashes: u8,
    /// How many messages can arrive after a later request on the same connection.
    late: u8,
    disks: Pace,
    responses: Pace,
}

const NOTHING: Bounds = Bounds {
    begin: Begin::Led,
    timeouts: 0,
    writes: 0,
    crashes: 0,
    late: 0,
    disks: Pace::Immediate,
    responses: Pace::Immediate,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Deliver(Packet),
    /// All timeouts of this node expire.
    Timeout(usize),
    Flush(usize),
    Write(usize),
    Crash {
        index: usize,
        keeps_unflushed: bool,
    },
}

#[derive(Clone, Copy)]
struct Three(Bounds);

/// The number of epochs to explore. More epochs show nothing new.
const EPOCHS_MAX: i32 = 3;

impl Model for Three {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![match self.0.begin {
            Begin::Unattached => State::new(self.0),
            Begin::Led => State::led(self.0),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(state.packets().map(Action::Deliver));
        let (left, all) = (state.left, 0..NODES);
        actions.extend(all.clone().filter(|it| state.is_flushing(*it)).map(Action::Flush));
        if left.timeouts > 0 {
            actions.extend(all.clone().map(Action::Timeout));
        }
        if left.writes > 0 {
            actions.extend(all.clone().filter(|it| state.leads(*it)).map(Action::Write));
        }
        if left.crashes > 0 {
            let kept = |index| Action::Crash { index, keeps_unflushed: true };
            let lost = |index| Action::Crash { index, keeps_unflushed: false };
            actions.extend(all.clone().map(kept));
            actions.extend(all.filter(|it| state.has_unflushed(*it)).map(lost));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Deliver(packet) => next.deliver(packet),
            Action::Timeout(index) => next.pass_timeout(index),
            Action::Flush(index) => next.flush(index),
            Action::Write(index) => next.write(index),
            Action::Crash { index, keeps_unflushed } => next.crash(index, keeps_unflushed),
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one leader per epoch", |_, state| !is(state, Broken::TwoLeaders)),
            Property::always("one vote per epoch", |_, state| !is(state, Broken::TwoVotes)),
            Property::always("committed records do not change", |_, state| {
                !is(state, Broken::CommittedChanged)
            }),
            Property::always("a majority has flushed all committed records", |_, state| {
                !is(state, Broken::CommittedTooEarly)
            }),
            Property::always("the leader has all committed records", |_, state| {
                !is(state, Broken::LeaderLacks)
            }),
            Property::always("high watermarks do not decrease", |_, state| {
                !is(state, Broken::WatermarkBack)
            }),
            Property::always("no node reports a fault", |_, state| !is(state, Broken::Fault)),
            // Shows that the other properties are not trivially true.
            Property::sometimes("a new leader commits", |model: &Self, state: &State| {
                state.commits_of_leaders_after(model.0.begin) > 0
            }),
        ]
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.newest_epoch().0 <= EPOCHS_MAX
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

#[test]
fn in_any_order_the_first_election_is_safe() {
    check(Bounds { begin: Begin::Unattached, timeouts: 2, ..NOTHING });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn in_any_order_committed_records_survive_two_more_elections() {
    check(Bounds { timeouts: 2, ..NOTHING });
}

#[test]
fn in_any_order_committed_records_survive_a_power_cut() {
    check(Bounds { timeouts: 1, writes: 1, crashes: 1, ..NOTHING });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn in_any_order_slow_disks_and_late_messages_do_no_harm() {
    check(Bounds { timeouts: 1, crashes: 1, late: 1, disks: Pace::Slow, ..NOTHING });
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn in_any_order_delayed_responses_do_no_harm() {
    check(Bounds { timeouts: 1, late: 1, responses: Pace::Slow, ..NOTHING });
}

/// Explores the bounds in `KALDA_MODEL=timeouts,writes,crashes,late`. Append `d` for slow disks and
/// `r` for delayed responses.
#[test]
#[ignore = "takes as long as its bounds say"]
fn in_any_order_within_the_given_bounds() {
    let text = std::env::var("KALDA_MODEL").expect("KALDA_MODEL=timeouts,writes,crashes,late");
    let numbers = text.trim_end_matches(['d', 'r']).split(',').map(|it| it.parse().unwrap());
    let [timeouts, writes, crashes, late] = numbers.collect::<Vec<u8>>()[..] else {
        panic!("four numbers")
    };
    let pace = |letter| if text.contains(letter) { Pace::Slow } else { Pace::Immediate };
    let (disks, responses) = (pace('d'), pace('r'));
    check(Bounds { begin: Begin::Led, timeouts, writes, crashes, late, disks, responses });
}
