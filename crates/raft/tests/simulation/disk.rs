//! The disk of a node, its power cuts, and the log view after a restart.

use kalda_model::{DirectoryId, Offset};
use kalda_raft::quorum::{Batch, Body, Control, LogView, OffsetAndEpoch, VoterSet};
use kalda_raft::{QuorumState, SnapshotId};

use kalda_env::SeededRng;

/// A snapshot: its voters, and a digest instead of its records.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Snapshot {
    pub(crate) id: SnapshotId,
    pub(crate) voters: VoterSet,
    pub(crate) kraft_version: i16,
    pub(crate) digest: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Disk {
    pub(crate) directory: DirectoryId,
    pub(crate) quorum_state: Option<QuorumState>,
    pub(crate) copied_state: Option<QuorumState>,
    pub(crate) batches: Vec<Batch>,
    /// The number of batches that survive a power cut.
    pub(crate) flushed: usize,
    pub(crate) snapshot: Option<Snapshot>,
    /// The voters and the `kraft.version` of the configuration or of the format command.
    pub(crate) formatted: (VoterSet, i16),
}

impl Disk {
    pub(crate) fn new(directory: DirectoryId, formatted: (VoterSet, i16)) -> Self {
        Self {
            directory,
            quorum_state: None,
            copied_state: None,
            batches: Vec::new(),
            flushed: 0,
            snapshot: None,
            formatted,
        }
    }

    pub(crate) fn start_offset(&self) -> Offset {
        self.snapshot.as_ref().map_or(Offset::ZERO, |snapshot| snapshot.id.end_offset)
    }

    pub(crate) fn end_offset(&self) -> Offset {
        self.batches.last().map_or(self.start_offset(), Batch::end_offset)
    }

    pub(crate) fn end(&self) -> Option<OffsetAndEpoch> {
        let last = self.batches.last()?;
        Some(OffsetAndEpoch { epoch: last.epoch, offset: last.end_offset() })
    }

    pub(crate) fn truncate(&mut self, to: Offset) {
        assert!(to >= self.start_offset());
        self.batches.retain(|batch| batch.base_offset < to);
        assert_eq!(self.end_offset(), to, "truncations are between batches");
        self.flushed = self.flushed.min(self.batches.len());
    }

    /// Ends a flush that began when the log ended at `end`.
    pub(crate) fn on_flushed(&mut self, end: OffsetAndEpoch) {
        let is_end = |batch: &Batch| batch.end_offset() == end.offset && batch.epoch == end.epoch;
        if let Some(index) = self.batches.iter().rposition(is_end) {
            self.flushed = self.flushed.max(index + 1);
        }
    }

    /// Cuts the power: a random prefix of the unflushed batches is kept.
    pub(crate) fn crash(&mut self, chance: &SeededRng) {
        let unflushed = self.batches.len() - self.flushed;
        let kept = self.flushed + chance.index(unflushed + 1);
        self.batches.truncate(kept);
        self.flushed = kept;
    }

    pub(crate) fn snapshot_at(&mut self, snapshot: Snapshot) {
        let before = self.batches.len();
        let end = snapshot.id.end_offset;
        self.batches.retain(|batch| batch.base_offset >= end);
        self.flushed = self.flushed.saturating_sub(before - self.batches.len());
        self.snapshot = Some(snapshot);
    }

    pub(crate) fn install(&mut self, snapshot: Snapshot) -> LogView {
        self.batches.clear();
        self.flushed = 0;
        self.snapshot = Some(snapshot);
        self.view()
    }

    pub(crate) fn view(&self) -> LogView {
        let mut view = match &self.snapshot {
            // A snapshot does not contain static voters.
            Some(at) if at.kraft_version == 0 => {
                LogView::from_snapshot(at.id, self.formatted.0.clone(), 0)
            }
            Some(at) => LogView::from_snapshot(at.id, at.voters.clone(), at.kraft_version),
            None => LogView::new(self.formatted.0.clone(), self.formatted.1),
        };
        for batch in &self.batches {
            view.restore(batch);
        }
        view
    }

    /// Whether `batches` have fewer voters than this log.
    pub(crate) fn loses_voter(&self, batches: &[Batch]) -> bool {
        batches.iter().any(|batch| match &batch.body {
            Body::Control(records) => matches!(&records[..], [Control::Voters(voters)] if voters.len() < self.view().voters().len()),
            Body::Data(_) => false,
        })
    }

    /// Whether all batches up to `batch` are flushed on this disk.
    pub(crate) fn has_durably(&self, batch: &Batch) -> bool {
        if batch.end_offset() <= self.start_offset() {
            return true;
        }
        let found = self.batches.binary_search_by_key(&batch.base_offset, |own| own.base_offset);
        found.is_ok_and(|index| index < self.flushed && self.batches[index] == *batch)
    }
}
