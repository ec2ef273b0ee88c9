//! Performs the effects of the quorum in order, and those that change the metadata log on another thread.
//!
//! Later effects wait meanwhile, so a vote is still durable before it is sent. The loop goes on with heartbeats and
//! probes, and must not lock the log.

use std::sync::Arc;

use kalda_model::WallMs;
use kalda_net::task::spawn_local;
use kalda_partitions::DataDirectory;
use kalda_raft::quorum::Effect;
use kalda_raft::{CarryOutError, Outcome, Retention, SnapshotId};
use kalda_storage::Checkpoint;

use super::driver::QuorumLoop;
use super::handle::Event;
use super::shared_log::SharedMetadataLog;
use crate::node::checkpoints::write_checkpoint;

/// What waits for its place in the order.
pub(super) enum Step {
    Effect(Effect),
    /// Replaces the older snapshots with a new one.
    FinishSnapshot(SnapshotId),
    /// Deletes the old segments that the snapshot covers.
    Shorten(Retention),
}

pub(super) struct Written {
    step: Step,
    outcome: Result<Option<Outcome>, CarryOutError>,
}

impl QuorumLoop {
    pub(super) fn perform(&mut self, effects: Vec<Effect>) {
        // A former leader must not take its successor's high watermark for the commit of its own decisions.
        if effects.iter().any(|effect| matches!(effect, Effect::Resigned { .. })) {
            self.deactivate();
        }
        self.steps.extend(effects.into_iter().map(Step::Effect));
        self.perform_steps();
    }

    /// Whether the log is as the quorum sees it, and can be read.
    pub(super) fn is_log_current(&self) -> bool {
        !self.is_writing && self.steps.is_empty()
    }

    pub(super) fn perform_steps(&mut self) {
        while !self.has_failed
            && !self.is_writing
            && self.retry_at.is_none()
            && let Some(step) = self.steps.pop_front()
        {
            // The later state contains the earlier one, and no message lies between them.
            if step.persists() && self.steps.front().is_some_and(Step::persists) {
                continue;
            }
            let wall_ms = self.cluster.node.clock.wall_ms();
            if !step.writes() {
                let outcome = step.perform(&self.log, &self.directory, wall_ms);
                self.on_performed(Written { step, outcome });
                continue;
            }
            self.is_writing = true;
            let thread = if step.persists() { "kalda-vote" } else { "kalda-metadata" };
            let (log, directory) = (Arc::clone(&self.log), Arc::clone(&self.directory));
            let write = move || Written { outcome: step.perform(&log, &directory, wall_ms), step };
            let cluster = Arc::clone(&self.cluster);
            spawn_local(async move {
                cluster
                    .quorum
                    .send(Event::Written(Box::new(cluster.node.on_disk(thread, write).await)));
            });
        }
    }

    pub(super) fn on_written(&mut self, written: Written) {
        self.is_writing = false;
        self.on_performed(written);
        self.perform_steps();
        // The next event may begin another write.
        self.advance();
    }

    fn on_performed(&mut self, Written { step, outcome }: Written) {
        let done = outcome.and_then(|outcome| outcome.map_or(Ok(()), |outcome| self.act(outcome)));
        if let Err(error) = done
            && self.retry_later(error)
        {
            let appends = matches!(step, Step::Effect(Effect::Append(_)));
            self.steps.push_front(step);
            // The log may keep the space that it lacks.
            if appends {
                let retention = self.cluster.node.config.settings.controller.retention;
                self.steps.push_front(Step::Shorten(retention));
            }
        }
    }
}

impl Step {
    fn persists(&self) -> bool {
        matches!(self, Self::Effect(Effect::Persist(_)))
    }

    fn writes(&self) -> bool {
        use Effect::{Append, Persist, Truncate, WriteSnapshot};
        matches!(
            self,
            Self::FinishSnapshot(_)
                | Self::Shorten(_)
                | Self::Effect(Append(_) | Persist(_) | Truncate(_) | WriteSnapshot { .. })
        )
    }

    fn perform(
        &self,
        shared: &SharedMetadataLog,
        directory: &DataDirectory,
        wall_ms: WallMs,
    ) -> Result<Option<Outcome>, CarryOutError> {
        match self {
            Self::FinishSnapshot(id) => {
                let finished = shared.log.lock().finish_snapshot(*id);
                finished.err().inspect(|error| directory.fail(error));
                Ok(None)
            }
            Self::Shorten(retention) => {
                let shortened = shared.log.lock().shorten(*retention, wall_ms);
                match shortened {
                    Ok(0) => {}
                    Ok(bytes) => tracing::info!(
                        "deleted {bytes} bytes of the metadata log that a snapshot covers"
                    ),
                    Err(error) => directory.fail(&error),
                }
                Ok(None)
            }
            // A node does not start if its metadata log ends below the recovery point in the checkpoint.
            Self::Effect(effect @ Effect::Truncate(to)) => {
                shared.log.lock().log_mut().announce_truncation(*to);
                write_checkpoint(directory, Checkpoint::RecoveryPoint)?;
                let outcome = shared.log.lock().carry_out(effect, wall_ms)?;
                write_checkpoint(directory, Checkpoint::RecoveryPoint)?;
                Ok(outcome)
            }
            // The log that a fetched snapshot replaces can be longer than the snapshot.
            Self::Effect(effect @ Effect::WriteSnapshot { id, is_last: true, .. }) => {
                shared.log.lock().log_mut().announce_truncation(id.end_offset);
                if shared.log.lock().end_offset() > id.end_offset {
                    write_checkpoint(directory, Checkpoint::RecoveryPoint)?;
                }
                let outcome = shared.log.lock().carry_out(effect, wall_ms)?;
                // The log stays if the snapshot is unusable.
                shared.log.lock().log_mut().cancel_truncation();
                Ok(outcome)
            }
            Self::Effect(effect) => shared.log.lock().carry_out(effect, wall_ms),
        }
    }
}
