//! Keeps the metadata log short: when a segment is rolled, a snapshot is due, and a covered segment is deleted.
//!
//! As in Kafka (`KafkaRaftLog.maybeClean`), only a snapshot lets records go, and only beyond the retention by size or
//! by age. Kafka's segments can be ten times as large as its retention, which then limits nothing. Here they are a
//! small part of it.

use std::sync::Arc;

use kalda_env::disk::Space;
use kalda_model::{Offset, WallMs};
use kalda_storage::{LogConfig, StorageError, reserve};

use super::MetadataLog;

/// The retention spans at least this many segments, so the size of a log under steady use varies little.
const SEGMENTS_MIN: u8 = 16;
/// Neither a short retention nor a full disk leads to a segment or a snapshot for fewer bytes.
const BYTES_MIN: u64 = 64 << 10;
/// A short retention does not roll segments more often.
const SEGMENT_MS_MIN: i64 = 60_000;
/// The log keeps at most this part of its disk, and of the free space.
const DISK_PART: u64 = 16;
const FREE_PART: u64 = 4;

/// The limits of the metadata log. The largest number means that there is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    /// `metadata.max.retention.bytes`, for the log and its snapshot together.
    pub bytes: u64,
    /// `metadata.max.retention.ms`.
    pub ms: i64,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// `metadata.log.segment.ms`.
    pub segment_ms: i64,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`.
    pub snapshot_ms: i64,
}

impl Retention {
    /// Keeps everything.
    pub const UNLIMITED: Self = Self {
        bytes: u64::MAX,
        ms: i64::MAX,
        segment_bytes: u64::MAX,
        segment_ms: i64::MAX,
        snapshot_bytes: u64::MAX,
        snapshot_ms: i64::MAX,
    };

    /// The limits on a disk with this space, whose newest snapshot has `snapshot_len` bytes.
    fn within(self, space: Space, snapshot_len: u64) -> Self {
        let room = match space.total {
            // Some file systems report no size.
            0 => u64::MAX,
            total => (total / DISK_PART).min(space.usable / FREE_PART),
        };
        let bytes = self.bytes.min(room);
        if space.has_fewer_inodes_than(reserve::INODES) {
            // A roll that fails would stop the metadata, and with it the deletion of topics.
            return Self { bytes, segment_bytes: u64::MAX, segment_ms: i64::MAX, ..self };
        }
        Self {
            bytes,
            segment_bytes: self.segment_bytes.min((bytes / u64::from(SEGMENTS_MIN)).max(BYTES_MIN)),
            segment_ms: self
                .segment_ms
                .min((self.ms / i64::from(SEGMENTS_MIN)).max(SEGMENT_MS_MIN)),
            // A snapshot that is larger than the records that it replaces wins no space.
            snapshot_bytes: self.snapshot_bytes.min((room / 2).max(snapshot_len).max(BYTES_MIN)),
            ..self
        }
    }
}

impl MetadataLog {
    /// Whether a snapshot up to `committed_end` is due.
    #[must_use]
    pub fn is_snapshot_due(&self, committed_end: Offset, now_ms: WallMs) -> bool {
        // After a start, the log is there before any of it is known to be committed.
        let is_newer = committed_end > self.covered_end();
        // The clock may have been set back.
        let is_late = (now_ms - self.last_snapshot_ms).abs() >= self.limits.snapshot_ms;
        let is_wanted = self.snapshot_wanted_at.is_some_and(|end| end <= committed_end);
        is_newer
            && (is_late || is_wanted || self.bytes_since_snapshot >= self.limits.snapshot_bytes)
    }

    /// Fits the limits to the disk, and deletes the segments beyond them that the newest snapshot covers. Call it after
    /// opening the log, after each new snapshot, and as time passes. Returns the number of deleted bytes.
    ///
    /// # Errors
    /// The disk failed. The log stays usable.
    pub fn shorten(&mut self, retention: Retention, now_ms: WallMs) -> Result<u64, StorageError> {
        let dir = self.log.dir();
        let snapshot_len =
            self.snapshot.map_or(Ok(0), |id| self.disk.len(&dir.join(id.to_string())));
        let snapshot_len = snapshot_len.map_err(|error| self.disk_error(error))?;
        let space = self.disk.space(dir).map_err(|error| self.disk_error(error))?;
        self.limits = retention.within(space, snapshot_len);
        self.log.set_config(Arc::new(LogConfig {
            segment_bytes: self.limits.segment_bytes,
            segment_ms: self.limits.segment_ms,
            ..**self.log.config()
        }));
        let deleted = self.delete_covered(snapshot_len, now_ms)?;
        self.log.close_sealed_files();
        // Also those of a truncation, and of a log that a fetched snapshot has replaced.
        for path in self.log.take_due_files(WallMs(i64::MAX)) {
            self.disk.remove_file(&path).map_err(|source| StorageError::Disk { path, source })?;
        }
        self.want_snapshot_after_long_segment();
        Ok(deleted)
    }

    /// The end of the records that the newest snapshot replaces.
    fn covered_end(&self) -> Offset {
        self.snapshot.map_or(Offset::ZERO, |id| id.end_offset)
    }

    /// The oldest segment goes first, so a crash leaves a log without a gap.
    fn delete_covered(&mut self, snapshot_len: u64, now_ms: WallMs) -> Result<u64, StorageError> {
        let (covered_end, before) = (self.covered_end(), self.log.size_bytes());
        while let Some(oldest) = self.log.oldest_sealed(covered_end)?
            && (self.log.size_bytes() + snapshot_len > self.limits.bytes
                || now_ms - oldest.newest_ms > self.limits.ms)
        {
            // The names of the snapshot and of the next segment must outlast those that go.
            self.disk.sync_dir(self.log.dir()).map_err(|error| self.disk_error(error))?;
            let removed = self.log.remove_oldest_sealed(now_ms, covered_end)?;
            assert!(removed.is_some(), "a covered segment can go");
            assert!(self.log.log_start_offset() <= covered_end, "the snapshot has what has gone");
        }
        Ok(before - self.log.size_bytes())
    }

    /// A segment of Kafka or of an earlier release can be larger than the whole retention. It must not wait for the
    /// next regular snapshot.
    fn want_snapshot_after_long_segment(&mut self) {
        let bytes_max = self.limits.bytes.max(self.limits.segment_bytes);
        if self.log.segments().next().is_some_and(|first| first.size > bytes_max) {
            let second = self.log.segments().nth(1);
            // The next batch begins a new segment.
            self.want_snapshot_at(second.map_or(self.end_offset().plus(1), |it| it.base_offset));
        }
    }

    pub(super) fn want_snapshot_at(&mut self, end: Offset) {
        self.snapshot_wanted_at = self.snapshot_wanted_at.max(Some(end));
    }
}
