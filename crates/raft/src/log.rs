//! The metadata log of one replica: opening, appending, truncating, reading, snapshots.
//!
//! The quorum decides what happens to the log ([`crate::quorum::Effect`]), and this module does it
//! on disk. It interprets only the quorum's own records.

pub(crate) mod batches;
mod carry_out;
mod retention;
mod snapshots;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kalda_env::Disk;
use kalda_model::{
    BrokerId, CLUSTER_METADATA_TOPIC, DirectoryId, LeaderEpoch, Offset, Uuid, WallMs,
};
use kalda_protocol::stored::metadata::{
    BeginTransactionRecord, EndTransactionRecord, MetadataRecord,
};
use kalda_records::{BatchIter, BatchView};
use kalda_storage::{
    AppendError, Log, LogConfig, OpenOptions, ReadError, ReadOptions, StorageError,
};

use batches::{batch_of, data_batch, is_unreadable_for_kafka, records_of};
pub use batches::{decode_batches, fetched_records};
pub use carry_out::{CarryOutError, Outcome};
pub use retention::Retention;
pub use snapshots::{SnapshotJob, format};

use crate::quorum::{Batch, LogView, OffsetAndEpoch, Restored, VoterSet};
use crate::quorum_state::{QuorumState, QuorumStateError};
use crate::snapshot::{SnapshotContent, SnapshotId};

/// The largest number of records in a batch. A larger decision becomes a metadata transaction
/// (KIP-868).
const RECORDS_PER_BATCH_MAX: usize = 10_000;
/// The number of bytes per read when the log is replayed.
const REPLAY_READ_LEN: usize = 1024 * 1024;
/// The limit for one batch. Batches with the largest number of records are much smaller.
const BATCH_LEN_MAX: usize = 16 * 1024 * 1024;

/// The location and the owner of a metadata log.
#[derive(Clone, Debug)]
pub struct Opening<'a> {
    /// The disk.
    pub disk: &'a Arc<dyn Disk>,
    /// The log directory that contains it (`metadata.log.dir`).
    pub log_dir: &'a Path,
    /// The id of the log directory.
    pub directory_id: DirectoryId,
    /// The id of this node.
    pub node: BrokerId,
    /// Whether the last shutdown was clean.
    pub clean_shutdown: bool,
    /// The offset below which the log was durable (`recovery-point-offset-checkpoint`); 0 if
    /// unknown.
    pub recovery_point: Offset,
    /// The wall-clock time.
    pub now_ms: WallMs,
    /// `controller.quorum.voters`: the voters if no record contains them.
    pub static_voters: VoterSet,
}

/// A committed batch of controller records.
#[derive(Clone, PartialEq, Debug)]
pub struct Committed {
    /// Its records; empty for a control batch.
    pub records: Vec<MetadataRecord>,
    /// The offset after its last record.
    pub end_offset: Offset,
    /// The epoch of the leader that appended it.
    pub epoch: LeaderEpoch,
}

/// Why the metadata log cannot be used. The process must not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed, or a file of the log is damaged.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// `quorum-state` cannot be read.
    #[error(transparent)]
    QuorumState(#[from] QuorumStateError),
    /// Records are missing or unreadable. Skipping them would change the state of the cluster.
    #[error("the metadata log in {} cannot be replayed: {reason}", path.display())]
    Unusable {
        /// The directory of the log.
        path: PathBuf,
        /// The fault and its position.
        reason: String,
    },
    /// A batch could not be written.
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// The log of `__cluster_metadata-0` in one log directory.
#[derive(Debug)]
pub struct MetadataLog {
    log: Log,
    disk: Arc<dyn Disk>,
    snapshot: Option<SnapshotId>,
    bytes_since_snapshot: u64,
    /// When the last snapshot was begun or fetched, or when the log was opened.
    last_snapshot_ms: WallMs,
    /// The voters if no record contains them.
    static_voters: VoterSet,
    /// A snapshot is due as soon as it can end here.
    snapshot_wanted_at: Option<Offset>,
    /// The limits since the last call of [`Self::shorten`].
    limits: Retention,
}

impl MetadataLog {
    /// Opens or creates the log. Records after the newest snapshot may not be committed.
    ///
    /// # Errors
    /// The log cannot be read completely.
    pub fn open(opening: &Opening<'_>) -> Result<(Self, Restored), OpenError> {
        let dir = opening.log_dir.join(format!("{CLUSTER_METADATA_TOPIC}-0"));
        let log = open_log(opening, &dir)?;
        let mut opened = Self {
            log,
            disk: Arc::clone(opening.disk),
            snapshot: None,
            bytes_since_snapshot: 0,
            last_snapshot_ms: opening.now_ms,
            static_voters: opening.static_voters.clone(),
            snapshot_wanted_at: None,
            limits: Retention::UNLIMITED,
        };
        let view = opened.view()?;
        let (disk, dir) = (&**opening.disk, opened.log.dir());
        let quorum_state = QuorumState::load(disk, dir)?;
        if let Some(state) = &quorum_state {
            state.copy(disk, dir)?;
        }
        let restored = Restored {
            id: opening.node,
            directory: opening.directory_id,
            quorum_state,
            copied_state: QuorumState::load_copy(disk, dir)?,
            committed: view.start_offset(),
            log: view,
        };
        Ok((opened, restored))
    }

    /// The offset that the next record gets.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.log.log_end_offset()
    }

    /// The end offset, with the epoch of the last record.
    #[must_use]
    pub fn end(&self) -> OffsetAndEpoch {
        let snapshot = || self.snapshot.map_or(LeaderEpoch(0), |id| id.epoch);
        let epoch = self.log.latest_epoch().unwrap_or_else(snapshot);
        OffsetAndEpoch { offset: self.end_offset(), epoch }
    }

    /// The underlying log, for flushing and closing.
    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    /// Kafka does not read the batches before a snapshot.
    fn note_unreadable(&mut self, batch: &Batch) {
        if is_unreadable_for_kafka(batch) {
            self.want_snapshot_at(batch.end_offset());
        }
    }

    /// Reads some of the committed batches between `from` and `to`, at least one.
    ///
    /// # Errors
    /// The disk failed, or a record cannot be decoded.
    pub fn read_committed(&self, from: Offset, to: Offset) -> Result<Vec<Committed>, OpenError> {
        let bytes = self.read(from, to, REPLAY_READ_LEN)?;
        let mut committed = Vec::new();
        for batch in BatchIter::new(&bytes) {
            let batch = self.intact(batch)?;
            if batch.next_offset() > to {
                break;
            }
            let at = batch.base_offset();
            let records = match batch.is_control() {
                true => Vec::new(),
                false => records_of(&batch)
                    .map_err(|error| self.unusable(format!("offset {at}: {error}")))?,
            };
            let (end_offset, epoch) = (batch.next_offset(), batch.leader_epoch());
            committed.push(Committed { records, end_offset, epoch });
        }
        Ok(committed)
    }

    /// Reads complete batches from `from`: at least one, and no others beyond `max_bytes`.
    fn read(&self, from: Offset, to: Offset, max_bytes: usize) -> Result<Bytes, OpenError> {
        let upper = to.min(self.log.log_end_offset());
        if from >= upper {
            return Ok(Bytes::new());
        }
        let options = ReadOptions { max_bytes, upper, min_one_batch: true };
        let slice = match self.log.read(from, options) {
            Ok(Some(slice)) => slice,
            Ok(None) => return Ok(Bytes::new()),
            Err(ReadError::Storage(error)) => return Err(error.into()),
            Err(error) => return Err(self.unusable(error.to_string())),
        };
        Ok(slice.read_bytes().map_err(|error| self.disk_error(error))?)
    }

    fn intact<'a, E: std::fmt::Display>(
        &self,
        batch: Result<BatchView<'a>, E>,
    ) -> Result<BatchView<'a>, OpenError> {
        let batch = batch.map_err(|error| self.unusable(error.to_string()))?;
        if !batch.is_intact() {
            let at = batch.base_offset();
            return Err(self.unusable(format!("the batch at offset {at} is damaged")));
        }
        Ok(batch)
    }

    /// Builds the [`LogView`] from the disk.
    fn view(&mut self) -> Result<LogView, OpenError> {
        let newest = self.newest_snapshot()?;
        let mut view = match &newest {
            Some((id, content)) if id.end_offset > Offset::ZERO => {
                let voters = content.voters.clone();
                let (voters, version) = voters.unwrap_or_else(|| (self.static_voters.clone(), 0));
                LogView::from_snapshot(*id, voters, version)
            }
            // The directory was formatted and the log is empty: use the voters of the format
            // command.
            Some((_, SnapshotContent { voters: Some((voters, version)), .. })) => {
                LogView::new(voters.clone(), *version)
            }
            _ => LogView::new(self.static_voters.clone(), 0),
        };
        self.snapshot = newest.map(|(id, _)| id).filter(|id| id.end_offset > Offset::ZERO);
        self.finish_installing()?;
        let mut from = view.start_offset();
        if from < self.log.log_start_offset() {
            return Err(self.unusable(format!(
                "the log begins at offset {}, but the newest snapshot ends at {from}",
                self.log.log_start_offset()
            )));
        }
        while from < self.log.log_end_offset() {
            let bytes = self.read(from, Offset(i64::MAX), REPLAY_READ_LEN)?;
            if bytes.is_empty() {
                break;
            }
            self.bytes_since_snapshot += bytes.len() as u64;
            let mut at = 0;
            for batch in BatchIter::new(&bytes) {
                let batch = self.intact(batch)?;
                let encoded = bytes.slice(at..at + batch.size());
                at += batch.size();
                from = batch.next_offset();
                if batch.base_offset() >= view.end_offset() {
                    let batch = batch_of(&batch, encoded).map_err(|why| self.unusable(why))?;
                    // The checksum of a batch covers neither its offset nor its epoch.
                    if batch.base_offset != view.end_offset() || batch.epoch < view.end().epoch {
                        let at = view.end_offset();
                        return Err(self.unusable(format!("a batch near offset {at} is damaged")));
                    }
                    view.restore(&batch);
                    self.note_unreadable(&batch);
                }
            }
        }
        Ok(view)
    }

    fn disk_error(&self, source: std::io::Error) -> StorageError {
        StorageError::Disk { path: self.log.dir().to_owned(), source }
    }

    fn unusable(&self, reason: impl Into<String>) -> OpenError {
        OpenError::Unusable { path: self.log.dir().to_owned(), reason: reason.into() }
    }
}

/// Encodes a decision for offset `end` in `epoch`, in the record versions of `metadata_version`.
/// Returns the record count and the bytes of each batch. A decision with too many records for one
/// batch becomes a metadata transaction, so it is applied completely or not at all.
///
/// # Errors
/// A record cannot be encoded in its version.
pub fn decision_batches(
    records: &[MetadataRecord],
    metadata_version: i16,
    end: Offset,
    epoch: LeaderEpoch,
    now_ms: WallMs,
) -> std::io::Result<Vec<(i64, Bytes)>> {
    let mut batches = Vec::new();
    let mut end = end;
    let mut push = |records: &[MetadataRecord]| {
        let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
        batches.push((count, data_batch(records, metadata_version, end, epoch, now_ms)?));
        end = end.plus(count);
        Ok::<_, std::io::Error>(())
    };
    if records.len() <= RECORDS_PER_BATCH_MAX {
        push(records)?;
        return Ok(batches);
    }
    push(&[MetadataRecord::BeginTransaction(BeginTransactionRecord::default())])?;
    for chunk in records.chunks(RECORDS_PER_BATCH_MAX) {
        push(chunk)?;
    }
    push(&[MetadataRecord::EndTransaction(EndTransactionRecord::default())])?;
    Ok(batches)
}

fn open_log(opening: &Opening<'_>, dir: &Path) -> Result<Log, OpenError> {
    // No retention by time or size: only a snapshot can replace the beginning of the log.
    let config = Arc::new(LogConfig {
        retention_ms: -1,
        retention_bytes: -1,
        retention_min_ms: 0,
        max_message_bytes: BATCH_LEN_MAX,
        ..LogConfig::default()
    });
    if opening.disk.exists(dir) && Log::lacks_last_segment(opening.disk, dir)? {
        // With the shorter log, this voter could elect a controller that lacks committed records.
        let reason = "the file of its last segment is missing".to_owned();
        return Err(OpenError::Unusable { path: dir.to_owned(), reason });
    }
    if !has_segments(opening, dir)? {
        let topic_id = Some(Uuid::METADATA_TOPIC);
        return Ok(Log::create(opening.disk, dir, config, topic_id, opening.now_ms)?);
    }
    let options = OpenOptions {
        clean_shutdown: opening.clean_shutdown,
        recovery_point: opening.recovery_point,
        log_start: Offset::ZERO,
        now_ms: opening.now_ms,
        is_synced: false,
    };
    let list = opening.disk.list(dir);
    let list = list.map_err(|source| StorageError::Disk { path: dir.to_owned(), source })?;
    if let Some(damaged) = list.iter().find(|entry| entry.name.ends_with(".quarantine")) {
        // An earlier start moved damaged bytes out of the log. The rest would look like a complete
        // log with a different state.
        return Err(OpenError::Unusable {
            path: dir.to_owned(),
            reason: format!(
                "{} contains damaged bytes that were removed from the log",
                damaged.name
            ),
        });
    }
    let (log, report) = Log::open(opening.disk, dir, config, options)?;
    if let Some(damaged) = report.quarantined.first() {
        return Err(OpenError::Unusable {
            path: dir.to_owned(),
            reason: format!(
                "{} bytes from offset {} are damaged ({}) and were moved to {}",
                damaged.bytes,
                damaged.from_offset,
                damaged.reason,
                damaged.moved_to.display()
            ),
        });
    }
    if let Some((from, to)) = report.missing {
        let reason = format!("offsets {from} to {to} were durable and are missing");
        return Err(OpenError::Unusable { path: dir.to_owned(), reason });
    }
    if let Some(torn) = &report.torn {
        // These records were never acknowledged: responses are sent only after a flush.
        tracing::info!(
            "removed {} bytes of an incomplete write at offset {} of the metadata log",
            torn.bytes,
            torn.offset
        );
        if let Some(kept) = &torn.kept {
            tracing::warn!("saved the complete batches after it in {}", kept.display());
        }
    }
    Ok(log)
}

/// Whether the log has segments. A directory that was only formatted has none.
fn has_segments(opening: &Opening<'_>, dir: &Path) -> Result<bool, StorageError> {
    if !opening.disk.exists(dir) {
        return Ok(false);
    }
    let entries = opening.disk.list(dir);
    let entries = entries.map_err(|source| StorageError::Disk { path: dir.to_owned(), source })?;
    Ok(entries.iter().any(|entry| entry.name.ends_with(".log")))
}

#[cfg(test)]
mod tests;
