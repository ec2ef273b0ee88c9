//! The memory of this broker's groups, transactional ids and share state: who may add to it, and who has done so.
//!
//! Each coordinator keeps a grant as large as its state. See `docs/decisions/0065-coordinators-share-a-budget.md`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kalda_coordinator::{Caller, Growth};
use kalda_extensions::calls::node::{COORDINATOR_PERCENT_MAX, CoordinatorMemory};
use kalda_model::MonotonicMs;
use kalda_net::memory::Budget;
use parking_lot::Mutex;

use crate::config::settings::Memory;
use crate::coordinators::Coordinators;

/// How many of the latest additions tell who causes the growth.
const ADDITIONS_MAX: usize = 256;
/// Clients choose their names, which can have 32 KiB.
const NAME_BYTES_MAX: usize = 120;
/// The shortest time between two warnings.
const WARNING_PAUSE_MS: i64 = 60_000;

/// The budget of all coordinators.
#[derive(Debug)]
pub(crate) struct StateMemory {
    /// At its limit, new groups and transactional ids are refused.
    pub(crate) budget: Arc<Budget>,
    /// A load takes further groups up to here.
    pub(super) load_max: usize,
    /// Nothing grows above this.
    pub(super) growth_max: usize,
    causes: Mutex<Causes>,
}

#[derive(Debug, Default)]
struct Causes {
    /// The latest requests that have added to the state below the limit, each with its bytes.
    additions: VecDeque<(Sender, usize)>,
    refused: Option<Sender>,
    warned_ms: Option<MonotonicMs>,
}

/// The client of a request, and the group or transactional id that it has named.
#[derive(Debug)]
struct Sender {
    user: String,
    host: String,
    client_id: String,
    key: String,
}

impl StateMemory {
    pub(super) fn new(memory: Memory) -> Self {
        Self {
            budget: Budget::new(memory.for_coordinators()),
            load_max: memory.loadable_coordinators(),
            growth_max: memory.coordinators_max(),
            causes: Mutex::default(),
        }
    }

    /// Below half of the limit, requests need not say what they add.
    pub(super) fn is_watched(&self) -> bool {
        self.budget.used() >= self.budget.limit() / 2
    }

    /// At the limit, existing groups go on, unless one has a quarter of it alone. Their members must be able to restart.
    pub(super) fn admits(&self, growth: Growth) -> bool {
        let used = self.budget.used();
        let limit = self.budget.limit();
        match growth {
            Growth::None => true,
            _ if used < limit => true,
            Growth::New => false,
            Growth::Addition { held_bytes } if held_bytes > limit / 4 => false,
            Growth::Addition { .. } | Growth::Change => used < self.growth_max,
        }
    }

    /// Notes who has added a group, a member or an offset.
    pub(super) fn on_added(&self, caller: &Caller, key: &str, bytes: usize) {
        // Above the limit, the members that restart would push the cause out of the list.
        if bytes == 0 || self.budget.used().saturating_sub(bytes) >= self.budget.limit() {
            return;
        }
        let additions = &mut self.causes.lock().additions;
        if additions.len() == ADDITIONS_MAX {
            additions.pop_front();
        }
        additions.push_back((Sender::new(caller, key), bytes));
    }

    pub(super) fn on_refused(&self, caller: &Caller, key: &str) {
        self.causes.lock().refused = Some(Sender::new(caller, key));
    }

    /// Whether it is time for a warning. The next one is due a minute later.
    pub(super) fn take_warning(&self, now_ms: MonotonicMs) -> bool {
        let warned_ms = &mut self.causes.lock().warned_ms;
        let is_due = warned_ms.is_none_or(|at_ms| now_ms >= at_ms + WARNING_PAUSE_MS);
        if is_due {
            *warned_ms = Some(now_ms);
        }
        is_due
    }

    /// The state of the budget, with `left_out` groups and ids that are not loaded.
    pub(super) fn describe(&self, left_out: usize) -> CoordinatorMemory {
        let cause = self.causes.lock().clause();
        CoordinatorMemory {
            used_bytes: self.budget.used(),
            max_bytes: self.budget.limit(),
            left_out,
            cause,
        }
    }
}

impl Causes {
    /// Client ids often contain the group id, so the user and the host identify a client.
    fn clause(&self) -> Option<String> {
        let mut by_client = BTreeMap::<_, (usize, &Sender)>::new();
        for (sender, bytes) in &self.additions {
            let (sum, latest) =
                by_client.entry((&sender.user, &sender.host)).or_insert((0, sender));
            *sum += bytes;
            *latest = sender;
        }
        match by_client.into_values().max_by_key(|(sum, _)| *sum) {
            Some((_, sender)) => Some(format!("most of the latest growth comes from {sender}")),
            // The broker has loaded the state, so it has not seen who added it.
            None => self.refused.as_ref().map(|sender| format!("the last refusal was to {sender}")),
        }
    }
}

impl Sender {
    fn new(caller: &Caller, key: &str) -> Self {
        let short = |name: &str| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        Self {
            user: short(&caller.user),
            host: caller.client_host.trim_start_matches('/').to_owned(),
            client_id: short(&caller.client_id),
            key: short(key),
        }
    }
}

impl std::fmt::Display for Sender {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { user, host, client_id, key } = self;
        if host.is_empty() {
            return write!(to, "this broker, for {key:?}");
        }
        write!(
            to,
            "the user {user:?} at {host} (client id {client_id:?}), with names such as {key:?}"
        )
    }
}

impl Coordinators {
    /// How many groups, transactional ids and share partitions are not loaded.
    pub(crate) fn left_out(&self) -> usize {
        self.groups.left_out() + self.transactions.left_out() + self.shares.left_out()
    }

    /// The state of the budget, if it is nearly used up.
    pub(crate) fn short_memory(&self) -> Option<CoordinatorMemory> {
        let left_out = self.left_out();
        let memory = self.memory.describe(left_out);
        let is_short = memory.used_bytes * 100 >= memory.max_bytes * COORDINATOR_PERCENT_MAX;
        (is_short || left_out > 0).then_some(memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory() -> StateMemory {
        let causes = Mutex::default();
        StateMemory { budget: Budget::new(1_000), load_max: 3_200, growth_max: 4_000, causes }
    }

    #[test]
    fn new_groups_are_refused_first_and_existing_ones_last() {
        let memory = memory();
        let small = Growth::Addition { held_bytes: 250 };
        let large = Growth::Addition { held_bytes: 251 };
        let all = [Growth::New, large, small, Growth::Change, Growth::None];
        for (used, refused) in [(999, 0), (1_000, 2), (3_999, 2), (4_000, 4)] {
            let _used = memory.budget.charge(used);
            assert_eq!(
                all.map(|it| memory.admits(it)),
                [0, 1, 2, 3, 4].map(|at| at >= refused),
                "{used}"
            );
        }
    }

    #[test]
    fn the_client_that_has_filled_the_memory_is_named_and_not_those_that_suffer() {
        let memory = memory();
        let caller = |user: &str, client_id: String| Caller {
            user: user.into(),
            client_host: "/10.0.0.7".to_owned(),
            client_id,
            ..Caller::default()
        };
        for number in 0..1_000 {
            memory.on_added(
                &caller("lambda", format!("c\n{number}")),
                &format!("run-{number}"),
                300,
            );
        }
        let shop = caller("shop", "shop".to_owned());
        memory.on_added(&shop, "orders", 8_000);
        let _full = memory.budget.charge(2_000);
        for second in 0..1_000 {
            memory.on_added(&shop, "orders", 500);
            memory.on_refused(&shop, "new");
            assert_eq!(memory.take_warning(MonotonicMs(second * 1_000)), second % 60 == 0);
        }
        assert_eq!(
            memory.describe(0).cause.unwrap(),
            r#"most of the latest growth comes from the user "lambda" at 10.0.0.7 (client id "c\n999"), with names such as "run-999""#
        );
    }
}
