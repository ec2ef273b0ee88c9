//! Appending as the leader, which assigns offsets; as a follower, which keeps them; and control
//! batches.
//!
//! Each batch is written with one call. If it fails, the file is truncated to its old size; if that
//! fails too, the log is unusable until it is opened again. The state in memory changes only after
//! the write.

use bytes::Bytes;

use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_records::{
    BatchError, BatchHeader, BatchIter, BatchView, EndTxnMarker, MalformedBatch, TimestampType,
    ValidBatch,
};

use crate::config::PREALLOCATED_BYTES;
use crate::error::{AppendError, StorageError};
use crate::names::{LOG, SNAPSHOT};
use crate::producers::{Admission, Claim, snapshot};

use crate::tail::TailBatch;

use super::Log;

/// The result of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The timestamp that the log set, with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<i64>,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// Whether the batch was in the log already and was not appended again. The offsets are those
    /// of the first append.
    pub is_duplicate: bool,
}

impl Log {
    /// Appends a batch of a client or of this process at the end of the log.
    ///
    /// # Errors
    /// The producer is fenced, its sequence is out of order, the batch is larger than a segment, or
    /// the disk failed.
    pub fn append_as_leader(
        &mut self,
        mut batch: ValidBatch<'_>,
        leader_epoch: LeaderEpoch,
        now_ms: WallMs,
    ) -> Result<Appended, AppendError> {
        let facts = *batch.facts();
        if facts.producer_id.0 >= 0 && !facts.is_control {
            let claim = Claim {
                producer_id: facts.producer_id,
                epoch: facts.producer_epoch,
                base_sequence: facts.base_sequence,
                last_sequence: facts.last_sequence,
                is_transactional: facts.is_transactional,
            };
            let admission = match self.producers.check(&claim) {
                Err(AppendError::OutOfOrderSequence { .. })
                    if self.recall_batches(facts.producer_id)? =>
                {
                    self.producers.check(&claim)?
                }
                checked => checked?,
            };
            if let Admission::Duplicate(known) = admission {
                return Ok(Appended {
                    base_offset: known.first_offset(),
                    last_offset: known.last_offset,
                    log_append_time: self.append_time(known.timestamp),
                    log_start_offset: Offset(self.log_start),
                    is_duplicate: true,
                });
            }
        }
        if self.config.timestamp_type == TimestampType::LogAppendTime {
            batch.stamp_append_time(now_ms);
        }
        self.append_batch(&mut batch, leader_epoch, now_ms)
    }

    /// Appends a control batch that this process created: a transaction marker or a record of the
    /// quorum. Checks the producer epoch and the coordinator epoch of a marker.
    ///
    /// # Errors
    /// The marker is fenced, the bytes are not an intact batch, or the disk failed.
    pub fn append_control(
        &mut self,
        bytes: Bytes,
        leader_epoch: LeaderEpoch,
        now_ms: WallMs,
    ) -> Result<Appended, AppendError> {
        let view = BatchView::new(&bytes).map_err(AppendError::Malformed)?;
        if let Some(marker) = marker_of(&view) {
            self.producers.check_marker(view.producer_id(), view.producer_epoch(), marker)?;
        }
        let mut batch = ValidBatch::own(bytes)?;
        self.append_batch(&mut batch, leader_epoch, now_ms)
    }

    /// Appends batches from a leader, with their offsets and epochs. Also used for the metadata
    /// log. Returns the new log end offset. Compaction can leave gaps between batches, but their
    /// offsets must increase.
    ///
    /// # Errors
    /// The bytes are not complete, intact batches that continue the log, so nothing was written; or
    /// the disk failed.
    pub fn append_as_follower(
        &mut self,
        bytes: &[u8],
        now_ms: WallMs,
    ) -> Result<Offset, AppendError> {
        let mut expected = self.log_end;
        let (mut whole, mut has_placeholders) = (0, false);
        for batch in BatchIter::new(bytes) {
            let view = match batch {
                Ok(view) => view,
                // A leader that limits the size of its response may truncate the last batch. The
                // next fetch returns it completely.
                Err(MalformedBatch::Incomplete { .. }) if whole > 0 => break,
                Err(error) => return Err(AppendError::Malformed(error)),
            };
            whole += view.size();
            if !view.is_intact() {
                let (stored, computed) = (view.crc(), view.computed_crc());
                return Err(BatchError::CorruptMessage { stored, computed }.into());
            }
            // The checksum does not cover the base offset.
            let room = expected..crate::OFFSET_MAX - i64::from(view.last_offset_delta());
            if !room.contains(&view.base_offset().0) || view.last_offset_delta() < 0 {
                return Err(AppendError::UnexpectedOffset {
                    base_offset: view.base_offset(),
                    expected: Offset(expected),
                });
            }
            expected = view.next_offset().0;
            has_placeholders |= view.header().is_placeholder();
        }
        match has_placeholders {
            true => self.follow_placeholders(&bytes[..whole], now_ms)?,
            false => self.write_checked(&bytes[..whole], now_ms)?,
        }
        Ok(Offset(self.log_end))
    }

    /// Writes intact batches that continue the log.
    pub(super) fn write_checked(
        &mut self,
        bytes: &[u8],
        now_ms: WallMs,
    ) -> Result<(), AppendError> {
        let mut run = Run::default();
        for batch in BatchIter::new(bytes) {
            let view = batch.map_err(AppendError::Malformed)?;
            let header = view.header();
            if self.must_roll(&header, run.bytes as u64, now_ms)? {
                self.write_run(bytes, &mut run)?;
                self.roll_at(header.base_offset.0, now_ms)?;
            }
            run.bytes += header.size;
            run.batches.push((header, marker_of(&view)));
        }
        Ok(self.write_run(bytes, &mut run)?)
    }

    /// Like [`Log::append_as_follower`], for records fetched from the leader of `epoch`. Batches of
    /// a later epoch are left out with all that follow, because this leader cannot have written
    /// them (KAFKA-18723).
    ///
    /// # Errors
    /// As [`Log::append_as_follower`].
    pub fn append_fetched(
        &mut self,
        bytes: &[u8],
        epoch: LeaderEpoch,
        now_ms: WallMs,
    ) -> Result<Offset, AppendError> {
        let mut len = 0;
        let mut is_later = false;
        for batch in BatchIter::new(bytes) {
            // `append_as_follower` reports an incomplete batch.
            let Ok(view) = batch else { break };
            is_later = view.header().leader_epoch > epoch;
            if is_later {
                break;
            }
            len += view.size();
        }
        let bytes = if is_later { &bytes[..len] } else { bytes };
        let log_start = self.log_start;
        self.begin_with_batch_around_start(bytes, now_ms)?;
        self.append_as_follower(bytes, now_ms)?;
        // Records of the first batch below the old log start offset stay unreadable.
        self.delete_records_before(Offset(log_start), now_ms)?;
        Ok(Offset(self.log_end))
    }

    /// If the leader's log start offset is in the middle of a batch, an empty log starts with this
    /// whole batch, like `Partition.appendRecordsToFollowerOrFutureReplica`.
    fn begin_with_batch_around_start(
        &mut self,
        bytes: &[u8],
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        let Some(Ok(first)) = BatchIter::new(bytes).next() else { return Ok(()) };
        let is_around =
            first.base_offset().0 < self.log_end && first.next_offset().0 > self.log_end;
        if self.log_start < self.log_end || !is_around || !first.is_intact() {
            return Ok(());
        }
        self.truncate_fully_and_start_at(first.base_offset(), now_ms)
    }

    fn append_batch(
        &mut self,
        batch: &mut ValidBatch<'_>,
        leader_epoch: LeaderEpoch,
        now_ms: WallMs,
    ) -> Result<Appended, AppendError> {
        if batch.size() as u64 > self.config.segment_bytes {
            let (size, max) = (batch.size(), self.config.segment_bytes);
            return Err(AppendError::LargerThanSegment { size, max });
        }
        let base_offset = Offset(self.log_end);
        batch.stamp(base_offset, leader_epoch);
        let [head, payload] = batch.parts();
        let header = BatchHeader::peek(head).expect("a valid batch has a valid header");
        if self.must_roll(&header, 0, now_ms)? {
            self.roll_at(self.log_end, now_ms)?;
        }
        let marker = header.is_control().then(|| marker_in(&header, payload)).flatten();
        self.write(&[head, payload], &[(header, marker)])?;
        Ok(Appended {
            base_offset,
            last_offset: header.last_offset(),
            log_append_time: self.append_time(header.max_timestamp),
            log_start_offset: Offset(self.log_start),
            is_duplicate: false,
        })
    }

    fn append_time(&self, timestamp: i64) -> Option<i64> {
        (self.config.timestamp_type == TimestampType::LogAppendTime).then_some(timestamp)
    }

    fn write_run(&mut self, bytes: &[u8], run: &mut Run) -> Result<(), StorageError> {
        if run.batches.is_empty() {
            return Ok(());
        }
        let piece = &bytes[run.start..run.start + run.bytes];
        self.write(&[piece], &run.batches)?;
        run.start += run.bytes;
        run.bytes = 0;
        run.batches.clear();
        Ok(())
    }

    /// Writes `parts`, which contain `batches`, at the end of the active segment and updates the
    /// state.
    fn write(
        &mut self,
        parts: &[&[u8]],
        batches: &[(BatchHeader, Option<EndTxnMarker>)],
    ) -> Result<(), StorageError> {
        self.check_health()?;
        self.closed_at = None;
        self.check_backlog()?;
        let home = &self.home;
        let segment = self.segments.last_mut().expect("a log has a segment");
        segment.prepare(home)?;
        let file = segment.file(home)?;
        let mut position = segment.size;
        let end = position + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        let written = if self.config.preallocate && end > segment.allocated {
            let allocated = end.next_multiple_of(PREALLOCATED_BYTES);
            let zeros = vec![0; (allocated - end) as usize];
            let written = file.write_all_parts_at(&[parts, &[&zeros]].concat(), position);
            segment.allocated = allocated;
            written
        } else {
            file.write_all_parts_at(parts, position)
        };
        if let Err(error) = written {
            let taken_back = segment.file(home)?.set_len(position);
            segment.allocated = 0;
            let path = home.path(segment.base, LOG);
            self.on_rewritten(self.active().base);
            self.unsynced.on_taken_back();
            self.unsynced.wants_flush = true;
            if let Err(error) = taken_back {
                self.note_half_done(&StorageError::disk(&path)(error));
            }
            return Err(StorageError::Disk { path, source: error });
        }
        for (header, marker) in batches {
            if let Err(error) = self.on_written(header, *marker, position) {
                // The batch is in the file, but the state is incomplete. Only a recovery can repair
                // it.
                self.note_half_done(&error);
                return Err(error);
            }
            position += header.size as u64;
        }
        self.check();
        Ok(())
    }

    fn on_written(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
        position: u64,
    ) -> Result<(), StorageError> {
        assert!(header.base_offset.0 >= self.log_end, "offsets are never used twice");
        let interval = self.config.index_interval_bytes;
        self.active_mut().on_appended(header, position, interval);
        self.log_end = header.last_offset().0 + 1;
        self.unsynced.bytes += header.size as u64;
        self.tail.push(TailBatch {
            base: header.base_offset.0,
            last: header.last_offset().0,
            position,
            size: header.size as u64,
        });
        let is_new = self.epochs.assign(header.leader_epoch, header.base_offset);
        if is_new || self.unsynced.epochs_wait() {
            self.unsynced.on_epochs_changed();
        }
        self.note_producer(header, marker)
    }

    /// Updates the state of the producers for a batch in the log.
    #[inline]
    pub(super) fn note_producer(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> Result<(), StorageError> {
        let Some(marker) = marker else {
            self.producers.on_batch(header);
            return Ok(());
        };
        let completed = self.producers.on_marker(header, marker);
        let Some(aborted) = completed.and_then(|txn| self.producers.aborted(&txn)) else {
            return Ok(());
        };
        let index = self.segment_index(aborted.last_offset.0);
        self.segments[index].on_aborted(&self.home, aborted)
    }

    pub(super) fn needs_snapshot(&self) -> bool {
        self.log_end != self.log_start || !self.producers.is_empty()
    }

    /// Writes the state of the producers to a snapshot file for the log end offset.
    ///
    /// # Errors
    /// The disk failed.
    pub fn take_snapshot(&mut self) -> Result<(), StorageError> {
        if !self.needs_snapshot() {
            return Ok(());
        }
        self.write_snapshot(self.log_end, &snapshot::encode(&self.producers))
    }

    /// The next flush syncs the file.
    pub(super) fn write_snapshot(&mut self, at: i64, content: &[u8]) -> Result<(), StorageError> {
        let path = self.home.path(at, SNAPSHOT);
        let disk = |error| StorageError::Disk { path: path.clone(), source: error };
        let file = self.home.disk.open(&path, kalda_env::OpenMode::Create).map_err(disk)?;
        file.set_len(content.len() as u64).map_err(disk)?;
        file.write_all_at(content, 0).map_err(disk)?;
        self.unsynced.on_small_file(path);
        Ok(())
    }
}

/// Consecutive batches that are written together.
#[derive(Default)]
struct Run {
    start: usize,
    bytes: usize,
    batches: Vec<(BatchHeader, Option<EndTxnMarker>)>,
}

/// The transaction marker in a batch, if it has one.
pub(super) fn marker_of(view: &BatchView<'_>) -> Option<EndTxnMarker> {
    view.is_control().then(|| marker_in(&view.header(), view.payload())).flatten()
}

/// Like [`marker_of`], for bytes that may not be a batch.
pub(super) fn marker_of_bytes(bytes: &[u8]) -> Option<EndTxnMarker> {
    marker_of(&BatchView::new(bytes).ok()?)
}

fn marker_in(header: &BatchHeader, payload: &[u8]) -> Option<EndTxnMarker> {
    let record = kalda_records::RecordIter::new(payload, header).next()?.ok()?;
    EndTxnMarker::parse(record.key?, record.value?)
}
