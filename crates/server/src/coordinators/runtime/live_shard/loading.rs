//! Loads the coordinator of one partition on another thread, and starts it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_model::LeaderEpoch;
use kalda_net::task::spawn_local;
use kalda_partitions::hosted::HostedPartition;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::{Active, Hosted, LiveShard, State, with_context};
use crate::config::settings::OFFSETS_TOPIC;
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::left_out::{Reload, Selection};
use crate::coordinators::runtime::load::{self, Loaded, NotLoaded};

/// The pause before the load is repeated after a temporary shortage.
const LOAD_RETRY: Duration = Duration::from_millis(500);

impl<C: Hosted> LiveShard<C> {
    /// Starts to load a coordinator.
    pub(in super::super) fn load(
        coordinators: &Arc<Coordinators>,
        partition: Arc<HostedPartition>,
        leader_epoch: LeaderEpoch,
    ) -> Arc<Self> {
        let (state, changed) = (Mutex::new(State::Loading(Vec::new())), Notify::new());
        let shard = Arc::new(Self { partition, leader_epoch, state, changed });
        let empty = C::new(&coordinators.node.config.settings, leader_epoch);
        let reload = C::shards(coordinators).reloads.lock().remove(&shard.partition.index);
        let Reload { wanted, streak } = reload.unwrap_or_default();
        let selection =
            Selection::new(&coordinators.memory, wanted, C::TOPIC.name == OFFSETS_TOPIC);
        let bounds =
            shard.partition.with_log(|log, _| (log.log_start_offset(), log.log_end_offset()));
        if let Ok((start, end)) = bounds
            && start == end
        {
            // Most partitions are empty and need no thread.
            shard.on_loaded(coordinators, Ok(Loaded::new(empty, end, selection)));
            return shard;
        }
        let (done, loaded) = oneshot::channel();
        let (wanted, patches) = (Arc::clone(&shard), shard.partition.patches());
        C::shards(coordinators).loads.submit(&*coordinators.node.threads, move || {
            let loaded = load::replay(&wanted.partition, empty, selection, || !wanted.is_closed());
            // The send fails if the broker has stopped or the coordinator was closed.
            let _gone = done.send(loaded);
        });
        let (loading, coordinators) = (Arc::clone(&shard), Arc::clone(coordinators));
        spawn_local(async move {
            let loaded = tokio::select! {
                biased;
                () = loading.closed() => return,
                loaded = loaded => loaded,
            };
            if let Ok(Err(error)) = &loaded
                && error.is_passing
            {
                tokio::time::sleep(LOAD_RETRY).await;
                return C::shards(&coordinators).reload(&coordinators, &loading);
            }
            let broken =
                || Err("the thread that loads it panicked; see the log above".to_owned().into());
            let has_failed = matches!(loaded, Ok(Err(_)));
            loading.on_loaded(&coordinators, loaded.unwrap_or_else(|_| broken()));
            if has_failed && load::until_patched(&loading.partition, patches).await {
                C::shards(&coordinators).reload(&coordinators, &loading);
            }
            loading.load_the_rest(&coordinators, streak).await;
        });
        shard
    }

    fn on_loaded(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        loaded: Result<Loaded<C>, NotLoaded>,
    ) {
        let mut state = self.state.lock();
        if let State::Loading(events) = &mut *state {
            let events = std::mem::take(events);
            *state = match loaded {
                Ok(Loaded { mut shard, end, memory, left_out }) => {
                    let decision =
                        with_context::<C, _>(&coordinators.node, |cx| shard.on_loaded(cx));
                    let waiting = BTreeMap::new();
                    let mut active = Active {
                        shard,
                        waiting,
                        next_token: 0,
                        next_offset: end,
                        memory,
                        left_out,
                    };
                    self.carry_out(coordinators, &mut active, decision, None);
                    for event in events {
                        let decision = with_context::<C, _>(&coordinators.node, |cx| {
                            event(&mut active.shard, cx)
                        });
                        self.carry_out(coordinators, &mut active, decision, None);
                    }
                    self.run_due_timers(coordinators, &mut active);
                    State::Active(Box::new(active))
                }
                Err(error) => {
                    let is_led = self.partition.with_leader_log(self.leader_epoch, |_, _| ());
                    if is_led.is_ok() {
                        let (topic, index) = (&self.partition.topic, self.partition.index);
                        tracing::error!(
                            "{topic}-{index} cannot be loaded: {error}. What it coordinates is not served; the other partitions are"
                        );
                    }
                    State::Failed
                }
            };
        }
        drop(state);
        self.changed.notify_waiters();
    }
}
