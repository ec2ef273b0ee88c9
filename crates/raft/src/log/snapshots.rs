//! Snapshots of the metadata: written by this node, or fetched from a leader.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kalda_env::{Disk, OpenMode};
use kalda_model::{CLUSTER_METADATA_TOPIC, LeaderEpoch, Offset, WallMs};
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_records::BatchIter;
use kalda_storage::StorageError;

use super::{MetadataLog, OpenError};
use crate::quorum::{LogView, VoterSet};
use crate::snapshot::{self, SnapshotContent, SnapshotId};

/// The extension of a snapshot that is being fetched.
const PART: &str = "part";

/// Creates the directory of the metadata log in `log_dir`, with a snapshot that contains the first
/// voters, like `kafka-storage format` with `--standalone` or `--initial-controllers` (KIP-853).
///
/// # Errors
/// The disk failed.
pub fn format(
    disk: &dyn Disk,
    log_dir: &Path,
    voters: &VoterSet,
    now_ms: WallMs,
) -> Result<(), StorageError> {
    let dir = log_dir.join(format!("{CLUSTER_METADATA_TOPIC}-0"));
    let id = SnapshotId { end_offset: Offset::ZERO, epoch: LeaderEpoch(0) };
    let path = dir.join(id.to_string());
    let content = SnapshotContent { records: Vec::new(), voters: Some((voters.clone(), 1)) };
    let written = snapshot::encode(&content, id.epoch, now_ms.0, now_ms)
        .and_then(|bytes| disk.create_dir_all(&dir).map(|()| bytes))
        .and_then(|bytes| disk.replace(&path, &bytes));
    written.map_err(|source| StorageError::Disk { path, source })
}

/// A snapshot to write, on any thread. The log stays usable in the meantime: writing a large
/// snapshot can take longer than the fetch timeout.
#[derive(Debug)]
pub struct SnapshotJob {
    id: SnapshotId,
    path: PathBuf,
    disk: Arc<dyn Disk>,
    voters: Option<(VoterSet, i16)>,
    now_ms: WallMs,
}

impl SnapshotJob {
    /// Writes the snapshot durably. `records` are the state at the snapshot's end offset.
    ///
    /// # Errors
    /// The disk failed.
    pub fn write(self, mut records: Vec<MetadataRecord>) -> Result<SnapshotId, StorageError> {
        let level = snapshot::metadata_version(&records);
        records.iter_mut().for_each(|record| record.reduce_to(level));
        let failed = |source| StorageError::Disk { path: self.path.clone(), source };
        let content = SnapshotContent { records, voters: self.voters };
        let encoded = snapshot::encode(&content, self.id.epoch, self.now_ms.0, self.now_ms);
        let written = encoded.and_then(|bytes| self.disk.replace(&self.path, &bytes));
        if written.is_err() {
            // On a full disk, the unfinished file would keep the last space from the log.
            let _may_be_missing = self.disk.remove_file(&self.path.with_added_extension("tmp"));
        }
        written.map_err(failed)?;
        Ok(self.id)
    }
}

impl MetadataLog {
    /// The id and the records of the newest snapshot.
    ///
    /// # Errors
    /// The disk failed, or the file is damaged.
    pub fn newest_snapshot_records(
        &self,
    ) -> Result<Option<(SnapshotId, Vec<MetadataRecord>)>, OpenError> {
        let newest = self.newest_snapshot()?;
        let newest = newest.filter(|(id, _)| id.end_offset > Offset::ZERO);
        Ok(newest.map(|(id, content)| (id, content.records)))
    }

    /// Starts a snapshot of the committed state at `id`. `voters` are the voters at its end offset.
    /// The caller must pass the written snapshot to [`Self::finish_snapshot`].
    pub fn begin_snapshot(
        &mut self,
        id: SnapshotId,
        voters: Option<(VoterSet, i16)>,
        now_ms: WallMs,
    ) -> SnapshotJob {
        self.bytes_since_snapshot = 0;
        self.last_snapshot_ms = now_ms;
        self.snapshot_wanted_at = self.snapshot_wanted_at.filter(|end| *end > id.end_offset);
        let path = self.log.dir().join(id.to_string());
        SnapshotJob { id, path, disk: Arc::clone(&self.disk), voters, now_ms }
    }

    /// Registers a written snapshot and deletes older ones. Returns false if a newer snapshot was
    /// fetched in the meantime; then the written one is deleted too.
    ///
    /// # Errors
    /// The disk failed.
    pub fn finish_snapshot(&mut self, id: SnapshotId) -> Result<bool, StorageError> {
        if let Some(newer) = self.snapshot.filter(|known| *known >= id) {
            self.drop_older_than(newer)?;
            return Ok(false);
        }
        self.drop_older_than(id)?;
        self.snapshot = Some(id);
        Ok(true)
    }

    /// The size of a snapshot file in bytes, and a part of it. `None` if the snapshot does not
    /// exist.
    ///
    /// # Errors
    /// The disk failed.
    pub fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        max_bytes: usize,
    ) -> Result<Option<(u64, Bytes)>, StorageError> {
        let path = self.log.dir().join(id.to_string());
        let failed = |source| StorageError::Disk { path: path.clone(), source };
        if !self.disk.exists(&path) {
            return Ok(None);
        }
        let file = self.disk.open(&path, OpenMode::Read).map_err(failed)?;
        let size = file.len().map_err(failed)?;
        let left = usize::try_from(size.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut piece = vec![0; left.min(max_bytes)];
        file.read_exact_at(&mut piece, position).map_err(failed)?;
        Ok(Some((size, piece.into())))
    }

    /// Writes a part of a fetched snapshot. After the last part, the snapshot replaces the log, and
    /// the new [`LogView`] is returned. Returns `None` if the snapshot is incomplete or damaged.
    pub(super) fn write_fetched(
        &mut self,
        id: SnapshotId,
        position: u64,
        bytes: &[u8],
        is_last: bool,
        now_ms: WallMs,
    ) -> Result<Option<LogView>, StorageError> {
        let path = self.log.dir().join(id.to_string());
        let part = path.with_added_extension(PART);
        let failed = |source| StorageError::Disk { path: part.clone(), source };
        let mode = OpenMode::Create;
        let file = self.disk.open(&part, mode).map_err(failed)?;
        if position == 0 {
            self.drop_parts_older_than(id)?;
            file.set_len(0).map_err(failed)?;
        }
        file.write_all_at(bytes, position).map_err(failed)?;
        if !is_last {
            return Ok(None);
        }
        let whole = self.disk.read(&part).map_err(failed)?;
        let content = match snapshot::decode(&whole.into(), &part) {
            Ok(content) => content,
            Err(reason) => {
                tracing::error!("cannot use a fetched snapshot: {reason}");
                self.disk.remove_file(&part).map_err(failed)?;
                return Ok(None);
            }
        };
        file.sync_data().map_err(failed)?;
        self.disk.rename(&part, &path).map_err(failed)?;
        self.disk.sync_dir(self.log.dir()).map_err(failed)?;
        self.log.truncate_fully_and_start_at(id.end_offset, now_ms)?;
        self.log.flush()?;
        self.drop_older_than(id)?;
        self.snapshot = Some(id);
        self.bytes_since_snapshot = 0;
        self.last_snapshot_ms = now_ms;
        self.snapshot_wanted_at = None;
        let (voters, version) = content.voters.unwrap_or_else(|| (self.static_voters.clone(), 0));
        Ok(Some(LogView::from_snapshot(id, voters, version)))
    }

    /// Removes the log if the process crashed after it had installed a fetched snapshot, and before it had removed
    /// the log that the snapshot replaces. Kafka calls this `truncateToLatestSnapshot`.
    pub(super) fn finish_installing(&mut self) -> Result<(), OpenError> {
        if let Some(id) = self.snapshot
            && self.is_replaced_by(id)?
        {
            self.log.truncate_fully_and_start_at(id.end_offset, WallMs(0))?;
        }
        Ok(())
    }

    /// Whether the log ends before a snapshot, or has the uncommitted records of another leader where it ends.
    fn is_replaced_by(&self, id: SnapshotId) -> Result<bool, OpenError> {
        let (start, end) = (self.log.log_start_offset(), self.log.log_end_offset());
        if end < id.end_offset || start == id.end_offset {
            return Ok(end < id.end_offset);
        }
        let first = self.epoch_at(start.max(id.end_offset.plus(-1)))?;
        if end == id.end_offset {
            return Ok(first != Some(id.epoch));
        }
        // No checksum covers an epoch. Two batches must agree, so that one damaged byte removes no committed record.
        let epochs = [first, self.epoch_at(end.plus(-1))?];
        Ok(epochs.iter().all(|epoch| epoch.is_some_and(|epoch| epoch < id.epoch)))
    }

    /// The epoch in the batch with this offset.
    fn epoch_at(&self, offset: Offset) -> Result<Option<LeaderEpoch>, OpenError> {
        if offset < self.log.log_start_offset() {
            return Ok(None);
        }
        let bytes = self.read(offset, Offset(i64::MAX), 1)?;
        Ok(BatchIter::new(&bytes).next().and_then(Result::ok).map(|batch| batch.leader_epoch()))
    }

    pub(super) fn newest_snapshot(
        &self,
    ) -> Result<Option<(SnapshotId, SnapshotContent)>, OpenError> {
        let newest = self.snapshots().map_err(|error| self.disk_error(error))?.pop();
        let Some(id) = newest else { return Ok(None) };
        let path = self.log.dir().join(id.to_string());
        let bytes = self.disk.read(&path).map_err(|error| self.disk_error(error))?;
        let content =
            snapshot::decode(&bytes.into(), &path).map_err(|reason| self.unusable(reason))?;
        Ok(Some((id, content)))
    }

    fn drop_older_than(&self, id: SnapshotId) -> Result<(), StorageError> {
        let failed = |source| self.disk_error(source);
        for older in self.snapshots().map_err(failed)?.into_iter().filter(|other| *other < id) {
            self.disk.remove_file(&self.log.dir().join(older.to_string())).map_err(failed)?;
        }
        self.drop_parts_older_than(id)
    }

    /// Removes what is left of fetches that were given up.
    fn drop_parts_older_than(&self, id: SnapshotId) -> Result<(), StorageError> {
        let failed = |source| self.disk_error(source);
        for entry in self.disk.list(self.log.dir()).map_err(failed)? {
            if let Some((name, PART)) = entry.name.rsplit_once('.')
                && SnapshotId::from_file_name(name).is_some_and(|other| other < id)
            {
                self.disk.remove_file(&self.log.dir().join(&entry.name)).map_err(failed)?;
            }
        }
        Ok(())
    }

    fn snapshots(&self) -> std::io::Result<Vec<SnapshotId>> {
        let entries = self.disk.list(self.log.dir())?;
        let mut ids: Vec<_> =
            entries.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name)).collect();
        ids.sort_unstable();
        Ok(ids)
    }
}
