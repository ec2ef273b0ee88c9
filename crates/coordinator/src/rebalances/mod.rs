//! Follows each rebalance from its first cause until the group is settled, and turns it into events.
//!
//! Owned by the shard, and not logged. Nothing here changes a decision. Share groups are not followed, because their
//! members never stop for a rebalance.

mod cause;
mod members;
mod refusals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use kalda_extensions::events::{Actor, Event, Kind, Rebalance};
use kalda_model::MonotonicMs;

use crate::decision::{Context, Decision};
use crate::request::Caller;
use crate::shard::GroupShard;
use members::Owners;

pub(crate) use cause::{Cause, Reason, resumed};
pub(crate) use refusals::{Refused, fenced};

/// How many members that have left a shard remembers.
const DEPARTURES_MAX: usize = 128;

/// The rebalances of one shard.
#[derive(Debug, Default)]
pub(crate) struct Rebalances {
    running: BTreeMap<String, Running>,
    /// The groups among them that have got a record or a cause since the last look.
    changed: BTreeSet<String>,
    departures: VecDeque<Departure>,
    /// The time of the last decision.
    now_ms: MonotonicMs,
    pub(crate) events: Vec<Event>,
}

#[derive(Debug)]
struct Running {
    begun_ms: MonotonicMs,
    /// Its first cause, or the first one that is a fault.
    cause: Event,
    is_fault: bool,
    more_causes: usize,
    generation: i32,
    before: Option<Owners>,
}

/// A member that has left without a reason, after it had been connected for its `max.poll.interval.ms`.
#[derive(Debug)]
struct Departure {
    /// A hash of its group and its connection.
    connection: u64,
    at_ms: MonotonicMs,
    interval_ms: i32,
}

impl Rebalances {
    pub(crate) fn on_replayed(&mut self, group: &str) {
        if self.running.contains_key(group) && !self.changed.contains(group) {
            self.changed.insert(group.to_owned());
        }
    }

    /// Only the Java client with the classic protocol says that it leaves because of a slow handler. Other consumers
    /// show it by coming back: one that was closed has a new connection.
    fn refine(&mut self, group: &str, reason: Reason, caller: &Caller) -> Reason {
        let connection =
            hash((group, &caller.client_id, &caller.client_host, caller.connected_ms.0));
        match reason {
            Reason::Left { said: None, interval_ms }
                if self.now_ms - caller.connected_ms >= interval_ms.into() =>
            {
                self.departures.truncate(DEPARTURES_MAX - 1);
                self.departures.push_front(Departure {
                    connection,
                    at_ms: self.now_ms,
                    interval_ms,
                });
                reason
            }
            Reason::Joined => {
                let at = self.departures.iter().position(|left| left.connection == connection);
                at.and_then(|at| self.departures.remove(at)).map_or(reason, |left| {
                    Reason::Returned {
                        interval_ms: left.interval_ms,
                        away_ms: self.now_ms - left.at_ms,
                    }
                })
            }
            _ => reason,
        }
    }
}

impl GroupShard {
    /// Takes the causes out of a decision. Its records are not replayed yet, so the logged state is the old one.
    pub(crate) fn follow(&mut self, out: &mut Decision, caller: Option<&Caller>, cx: &Context<'_>) {
        self.rebalances.now_ms = cx.now_ms;
        self.rebalances.events.append(&mut out.events);
        for Cause { group, member, mut reason } in std::mem::take(&mut out.causes) {
            if let Some(caller) = caller {
                reason = self.rebalances.refine(&group, reason, caller);
            }
            self.on_cause(group, member.or_else(|| caller.map(Caller::actor)).as_ref(), &reason);
        }
    }

    fn on_cause(&mut self, group: String, actor: Option<&Actor>, reason: &Reason) {
        let removal = reason.removal(&group, actor);
        let (cause, is_fault) = (reason.event(Kind::Rebalance, &group, actor), removal.is_some());
        self.rebalances.events.extend(removal);
        self.rebalances.changed.insert(group.clone());
        if let Some(running) = self.rebalances.running.get_mut(&group) {
            running.more_causes += 1;
            if is_fault && !running.is_fault {
                (running.cause, running.is_fault) = (cause, true);
            }
            return;
        }
        let (begun_ms, generation) = (self.rebalances.now_ms, self.logged_generation(&group));
        let before = self.owners(&group);
        let running = Running { begun_ms, cause, is_fault, more_causes: 0, generation, before };
        self.rebalances.running.insert(group, running);
    }

    /// Ends the rebalances of the groups that are settled now, and returns all events since the last call.
    pub(crate) fn end_rebalances(&mut self) -> Vec<Event> {
        while let Some(group) = self.rebalances.changed.pop_first() {
            let Some(members) = self.settled_members(&group) else { continue };
            let Some(running) = self.rebalances.running.remove(&group) else { continue };
            let generation = self.logged_generation(&group);
            // The append has failed, or the group is gone.
            if generation == running.generation || !self.is_known(&group) {
                continue;
            }
            let moved = running.before.zip(self.owners(&group));
            let moved = moved.and_then(|(before, after)| after.moved_since(&before));
            let duration_ms = self.rebalances.now_ms - running.begun_ms;
            let rebalance = Some(Rebalance { duration_ms, moved, members, generation });
            let mut event = Event { rebalance, ..running.cause };
            if running.more_causes > 0 {
                event.text += &format!(", with {} more change(s)", running.more_causes);
            }
            self.rebalances.events.push(event);
            self.rebalances.events.extend(self.difference(&group));
        }
        std::mem::take(&mut self.rebalances.events)
    }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
