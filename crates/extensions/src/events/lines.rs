//! Decides which events get a line in the log, and sums up the others. Pure.
//!
//! An event is logged at once. Its repetitions get one line at the end of each period. Limits for each owner and each
//! kind stop a client that varies its names.

use std::collections::BTreeMap;

use super::{Actor, Event, Key, Kind};

/// How often [`Lines::end_period`] is due.
pub const PERIOD_MS: u64 = 60_000;
/// The most different events of one kind in a period, for one user on one host.
pub(super) const OF_OWNER_MAX: usize = 20;
/// The same for all together.
pub(super) const OF_KIND_MAX: usize = 200;

/// What the log has got in this period.
#[derive(Debug, Default)]
pub struct Lines {
    kinds: BTreeMap<Kind, OfKind>,
}

#[derive(Debug, Default)]
struct OfKind {
    /// The latest form of each logged event, and its repetitions since its line.
    logged: BTreeMap<Key, (Event, u64)>,
    /// The events above the limits, and the actor of the latest one.
    left_out: (u64, Option<Actor>),
}

/// A line about events that have none of their own.
#[derive(PartialEq, Eq, Debug)]
pub struct Summary {
    /// The line.
    pub text: String,
    /// See [`Event::is_warning`].
    pub is_warning: bool,
}

impl Lines {
    /// Whether the event gets a line now.
    pub fn admit(&mut self, event: &Event) -> bool {
        let OfKind { logged, left_out } = self.kinds.entry(event.kind).or_default();
        let key = event.key();
        if let Some((latest, repeats)) = logged.get_mut(&key) {
            latest.clone_from(event);
            *repeats += 1;
            return false;
        }
        let owner = event.owner();
        let own = logged.values().filter(|(other, _)| owner.is_some() && other.owner() == owner);
        if logged.len() >= OF_KIND_MAX || own.count() >= OF_OWNER_MAX {
            *left_out = (left_out.0 + 1, event.actor.clone());
            return false;
        }
        logged.insert(key, (event.clone(), 0));
        true
    }

    /// The lines for the period that ends. An event that has not come again is logged at once the next time.
    pub fn end_period(&mut self) -> Vec<Summary> {
        let mut lines = Vec::new();
        for (kind, OfKind { logged, left_out }) in &mut self.kinds {
            logged.retain(|_, (_, repeats)| *repeats > 0);
            for (event, repeats) in logged.values_mut() {
                let text =
                    format!("{} more time(s) in the last minute: {event}", std::mem::take(repeats));
                lines.push(Summary { text, is_warning: event.is_warning() });
            }
            if let (count @ 1.., actor) = std::mem::take(left_out) {
                let last =
                    actor.map(|actor| format!(", the last one of {actor}")).unwrap_or_default();
                let text = format!(
                    "the log lacks {count} event(s) of the kind {kind:?} in the last minute{last}. `kalda events` shows the recent ones."
                );
                lines.push(Summary { text, is_warning: false });
            }
        }
        lines
    }
}
