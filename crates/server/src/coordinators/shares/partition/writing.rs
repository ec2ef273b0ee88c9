//! Writes the state of a share partition to the share coordinator.

use std::sync::Arc;

use kalda_coordinator::share::partition::StateWrite;
use kalda_coordinator::share::{ShareKeyOf, WriteShareState};
use kalda_net::task::spawn_local;

use super::{LivePartition, State, clock};
use crate::coordinators::Coordinators;
use crate::coordinators::shares::{GroupRules, dead_letters, persister};

impl LivePartition {
    /// Starts to write what has changed, unless that must wait. Also starts to write dead letters.
    pub(super) fn write_changes(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        state: &mut State,
    ) {
        state.measure();
        if !state.writes_dead_letters && state.partition.has_archiving() {
            state.writes_dead_letters = true;
            let (partition, coordinators) = (Arc::clone(self), Arc::clone(coordinators));
            spawn_local(async move {
                dead_letters::write_dead_letters(&coordinators, &partition).await
            });
        }
        if state.is_write_due {
            return;
        }
        let rules = GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group);
        if let Some(write) = state.partition.take_write(&rules.partition, clock(coordinators)) {
            let (partition, coordinators) = (Arc::clone(self), Arc::clone(coordinators));
            spawn_local(async move { partition.write(&coordinators, write).await });
        }
    }

    /// The same when the event loop has served the requests that are ready, so that they share the write.
    pub(super) fn write_soon(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        state: &mut State,
    ) {
        if std::mem::replace(&mut state.is_write_due, true) {
            return;
        }
        let (partition, coordinators) = (Arc::clone(self), Arc::clone(coordinators));
        spawn_local(async move {
            if let Ok(mut state) = partition.lock() {
                state.is_write_due = false;
                partition.write_changes(&coordinators, &mut state);
            }
            partition.leave_if_retired(&coordinators);
        });
    }

    async fn write(self: &Arc<Self>, coordinators: &Arc<Coordinators>, write: StateWrite) {
        let id = write.id;
        let Ok(state_epoch) = self.lock().map(|state| state.state_epoch) else { return };
        let request = WriteShareState {
            key: self.key.clone(),
            state_epoch,
            leader_epoch: self.leader_epoch.0,
            start: Some(write.start),
            done: write.done,
            batches: write.batches,
            marks: write.marks,
            outcomes: write.outcomes,
        };
        let stored =
            persister::ask(coordinators, request).await.map_err(|error| self.refused(error));
        if let Err(error) = stored {
            let ShareKeyOf { group, partition, .. } = &self.key;
            let topic = &self.hosted.topic;
            tracing::debug!(%error, "the state of {group} in {topic}-{partition} is not stored");
        }
        let rules = GroupRules::of(coordinators, &coordinators.node.image(), &self.key.group);
        let Ok(mut state) = self.lock() else { return };
        let now_ms = coordinators.node.clock.monotonic_ms();
        state.partition.on_written(id, stored.is_ok(), &rules.partition, now_ms);
        for (_, sender) in state.acknowledging.extract_if(.., |(write, _)| *write == id) {
            // The client may no longer wait.
            let _gone = sender.send(stored);
        }
        state.measure();
        state.wake_if_available();
        // After a failure, only a request is worth another attempt.
        if stored.is_ok() || !state.acknowledging.is_empty() {
            self.write_changes(coordinators, &mut state);
        }
        drop(state);
        self.leave_if_retired(coordinators);
    }
}
