//! Keeps one coordinator within the broker's memory: refuses growth, and loads what was left out when it is needed.

use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::{Caller, Growth};
use kalda_protocol::ErrorCode;

use super::{Active, Hosted, LiveShard};
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::left_out::Reload;

/// The shortest time between two loads of a coordinator that lacks groups. It serves no request during a load.
const RELOAD_PAUSE: Duration = Duration::from_secs(2);
/// Each load begins the sessions of members anew. After so many that clients have caused, dead members get time to expire.
const STREAK_MAX: u32 = 8;
/// That time, which is above the default session timeouts.
const EXPIRY_PAUSE: Duration = Duration::from_secs(60);
/// How many coordinators load again at a time, only because there is room.
const RELOADS_MAX: usize = 4;

impl<C: Hosted> Active<C> {
    /// Follows the size of the state. Called after each replay.
    pub(super) fn settle(&mut self) {
        self.memory.resize(self.shard.settle() + self.left_out.size_bytes());
    }

    /// Checks whether a request about `key` may be decided. Returns whether it adds a group, a member or an offset.
    pub(super) fn admit(
        &mut self,
        coordinators: &Coordinators,
        caller: &Caller,
        key: &str,
        growth: impl FnOnce(&C) -> Growth,
    ) -> Result<bool, ErrorCode> {
        if self.left_out.on_request(&self.shard, key) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let memory = &coordinators.memory;
        if !memory.is_watched() {
            return Ok(false);
        }
        let growth = growth(&self.shard);
        if memory.admits(growth) {
            return Ok(matches!(growth, Growth::New | Growth::Addition { .. }));
        }
        memory.on_refused(caller, key);
        if memory.take_warning(coordinators.node.clock.monotonic_ms()) {
            tracing::warn!("this broker {}. `kalda doctor` says what to do", memory.describe(0));
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

impl<C: Hosted> LiveShard<C> {
    /// The memory of the state.
    pub(crate) fn size_bytes(&self) -> usize {
        self.state.lock().active().map_or(0, |active| active.memory.bytes())
    }

    /// How many keys the coordinator has not loaded.
    pub(crate) fn left_out(&self) -> usize {
        self.state.lock().active().map_or(0, |active| active.left_out.len())
    }

    /// As [`LiveShard::observe`], unless the key is left out.
    pub(in super::super) fn observe_key<T>(
        &self,
        key: &str,
        look: impl FnOnce(&C) -> T,
    ) -> Option<T> {
        let mut state = self.state.lock();
        let active = state.active().ok()?;
        (!active.left_out.contains(key)).then(|| look(&active.shard))
    }

    /// As [`LiveShard::observe`], unless any key is left out.
    pub(crate) fn observe_whole<T>(&self, look: impl FnOnce(&C) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let active = state.active().ok()?;
        (active.left_out.len() == 0).then(|| look(&active.shard))
    }

    /// If keys are left out: loads the coordinator again when a client needs one of them, or when more would fit.
    pub(super) async fn load_the_rest(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        streak: u32,
    ) {
        let count = self.left_out();
        if count == 0 {
            return;
        }
        let shards = C::shards(coordinators);
        let memory = &coordinators.memory;
        if memory.take_warning(coordinators.node.clock.monotonic_ms()) {
            tracing::warn!(
                "{}-{} has {count} groups or ids more than fit into this broker's memory. Each is loaded when a client needs it. `kalda doctor` says what to do",
                self.partition.topic,
                self.partition.index
            );
        }
        let loaded_bytes = self.size_bytes();
        let mut waited = Duration::ZERO;
        loop {
            tokio::select! {
                biased;
                () = self.closed() => return,
                () = tokio::time::sleep(RELOAD_PAUSE) => {}
            }
            waited += RELOAD_PAUSE;
            let streak = if waited < EXPIRY_PAUSE { streak } else { 0 };
            // After deletions, it takes its room back even if other coordinators have most of the memory.
            let has_shrunk = self.size_bytes() < loaded_bytes / 2;
            let used_max = if has_shrunk { memory.load_max } else { memory.load_max / 4 * 3 };
            // The room of a coordinator that is loading is not free.
            let has_room = memory.budget.used() < used_max
                && shards.all().iter().filter(|shard| shard.is_loading()).count() < RELOADS_MAX;
            let wanted = match self.state.lock().active() {
                Ok(active) if has_room || (active.left_out.is_missed() && streak < STREAK_MAX) => {
                    active.left_out.wanted()
                }
                _ => continue,
            };
            let streak = streak + u32::from(!has_room);
            shards.reloads.lock().insert(self.partition.index, Reload { wanted, streak });
            return shards.reload(coordinators, self);
        }
    }
}
