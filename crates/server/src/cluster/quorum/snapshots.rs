//! Writes snapshots of the metadata, and deletes the records that they cover.
//!
//! A large snapshot takes seconds. It is written on its own thread from an immutable image, so that
//! the loop keeps responding. Otherwise the quorum would elect another leader.

use kalda_raft::SnapshotId;
use kalda_raft::quorum::Input;
use kalda_storage::StorageError;

use super::driver::QuorumLoop;
use super::handle::Event;
use super::writes::Step;

/// Records age, and the free space changes. Kafka looks as often.
const SHORTEN_EVERY_MS: i64 = 60_000;

impl QuorumLoop {
    /// Starts to write a snapshot of the committed metadata if one is due.
    pub(super) fn snapshot_if_due(&mut self) {
        let is_ahead_of_log = self.committed_end > self.quorum.high_watermark();
        if self.is_writing_snapshot || is_ahead_of_log || self.loader.is_in_transaction() {
            return;
        }
        let wall_ms = self.cluster.node.clock.wall_ms();
        let mut log = self.log.log.lock();
        if !log.is_snapshot_due(self.committed_end, wall_ms) {
            return;
        }
        let id = SnapshotId { end_offset: self.committed_end, epoch: self.committed_epoch };
        let view = self.quorum.log();
        let kraft_version = view.kraft_version_at(id.end_offset);
        let voters =
            (kraft_version > 0).then(|| (view.voters_at(id.end_offset).clone(), kraft_version));
        let job = log.begin_snapshot(id, voters, wall_ms);
        drop(log);
        let (image, quorum) = (self.loader.image().clone(), self.cluster.quorum.clone());
        let run = move || quorum.send(Event::SnapshotWritten(job.write(image.to_records())));
        match self.cluster.node.threads.run("kalda-snapshot", Box::new(run)) {
            Ok(_) => self.is_writing_snapshot = true,
            Err(error) => tracing::error!(%error, "cannot start a thread for a metadata snapshot"),
        }
    }

    pub(super) fn on_snapshot_written(&mut self, written: Result<SnapshotId, StorageError>) {
        self.is_writing_snapshot = false;
        match written {
            Ok(id) => {
                tracing::info!("wrote metadata snapshot {id}");
                // Responses that are queued already may still need the records before the snapshot.
                self.steps.push_back(Step::FinishSnapshot(id));
                if id.end_offset > self.quorum.log().start_offset() {
                    self.handle(Input::SnapshotTaken(id));
                }
                self.shorten();
            }
            Err(error) => self.directory.fail(&error),
        }
    }

    /// Applies the retention to the log, after the effects that wait.
    pub(super) fn shorten(&mut self) {
        self.shorten_at = self.now_ms() + SHORTEN_EVERY_MS;
        self.steps.push_back(Step::Shorten(self.cluster.node.config.settings.controller.retention));
        self.perform_steps();
    }
}
