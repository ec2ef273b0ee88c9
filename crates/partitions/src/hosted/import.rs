//! Appends of batches that keep the offsets and producers of another log, for restores and mirrors.
//!
//! An import names the end offset that the log must have. So a repeated or late request appends
//! nothing, and neither does one that meets the records of a producer. From there on the batches
//! are replicated and flushed like any others.

use std::sync::Arc;

use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{ImportedBatches, InvalidImport};
use kalda_replication::Acks;

use super::waits::{ProduceWait, ProduceWaits};
use super::{Count, HostedPartition, refused};
use crate::topic_settings::Writer;

/// The state of a log after an import.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Imported {
    /// False if the log had another end offset than the batches expect.
    pub is_appended: bool,
    /// The log end offset.
    pub end: Offset,
}

impl HostedPartition {
    /// Validates batches for [`HostedPartition::import`], without the lock.
    ///
    /// # Errors
    /// A batch is not valid, or does not continue a log that ends at `after`.
    pub fn validate_import(
        &self,
        records: &[u8],
        after: Offset,
    ) -> Result<ImportedBatches, InvalidImport> {
        let bytes_max = self.settings.read().log.max_decompressed_bytes;
        ImportedBatches::validate(records, after, bytes_max)
    }

    /// Appends batches if the log ends where they expect it. In both cases it registers a wait until
    /// the end offset in the result is committed.
    ///
    /// # Errors
    /// POLICY_VIOLATION if `writer` may not write to the topic. Anyone may learn the end offset
    /// during a switch.
    pub fn import(
        self: &Arc<Self>,
        writer: Writer,
        mut batches: ImportedBatches,
        now_ms: WallMs,
        waits: &ProduceWaits,
        slot: usize,
    ) -> Result<Imported, ErrorCode> {
        let mut state = self.serving()?;
        state.partition.check_append(Acks::All).map_err(refused)?;
        let is_look = state.writer == Writer::Neither && batches.end() == batches.after();
        let is_restore = (state.writer, writer) == (Writer::Restore, Writer::Clients);
        if state.writer != writer && !is_restore && !is_look {
            return Err(ErrorCode::PolicyViolation);
        }
        let before = state.log.log_end_offset();
        let is_appended = before == batches.after();
        let mut written = Ok(before);
        if is_appended && batches.end() > before {
            let count = batches.count();
            let bytes = batches.stamped(state.partition.leader_epoch());
            written = state.log.append_as_follower(bytes, now_ms);
            // If the disk fills up between two segments, the log contains the first batches.
            if state.log.log_end_offset() > before {
                self.traffic.add(Count::RecordsIn, count);
                self.traffic.add(Count::BytesIn, bytes.len());
                let effects = state.on_grown(bytes.len());
                self.perform(&mut state, effects);
            }
        }
        let end = written.map_err(|error| self.append_failed(&mut state, error).error);
        if let Ok(end) = end
            && !state.partition.is_acknowledged(end, Acks::All)
        {
            state.produce_waits.push(ProduceWait::new(end, Acks::All, waits, slot));
        }
        let next = state.plan_flush(|| self.directory().now_ms());
        drop(state);
        self.start_flush(next);
        Ok(Imported { is_appended, end: end? })
    }

    /// Gives an imported log the start offset of its source, with any `cleanup.policy`.
    ///
    /// # Errors
    /// This broker is not the leader, or the offset is above the high watermark.
    pub fn import_log_start(&self, start: Offset, now_ms: WallMs) -> Result<(), ErrorCode> {
        self.try_leader_log(LeaderEpoch::UNKNOWN, |log, partition| {
            if start > partition.high_watermark() {
                return Ok(Err(ErrorCode::OffsetNotAvailable));
            }
            log.delete_records_before(start, now_ms).map(|_| Ok(()))
        })??;
        self.directory().note_removal();
        Ok(())
    }
}
