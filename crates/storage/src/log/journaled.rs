//! A log and the journal of its directory: copying new batches to it, voiding them after a truncation, and
//! taking them back after a power failure.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_records::BatchIter;

use super::route::History;
use super::unsynced::SyncedIn;
use super::{Flushed, Health, Log};
use crate::error::{AppendError, StorageError};
use crate::flusher::{Flushable, Route};
use crate::journal::contents::Stored;
use crate::journal::{Found, Journal, Key, Piece, Saved};
use crate::names::LOG;
use crate::reserve;

/// The most that a segment has only in the journal. The first records after a roll wait for its sync.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;
/// The kernel drops only whole pages from its cache, and small appends have pages of up to this size.
const PAGE_BYTES_MAX: u64 = 128 << 10;
/// A replay looks at the free space again after this much, because other threads replay too.
const CHECK_ROOM_BYTES: u64 = 64 << 10;

/// The journal of a log.
#[derive(Clone, Debug)]
pub(super) struct Attachment {
    pub(super) journal: Arc<Journal>,
    pub(super) key: Key,
    pub(super) owner: Weak<dyn Flushable>,
    history: History,
}

impl Attachment {
    /// This number of bytes has become durable, on either route.
    pub(super) fn on_flushed(&mut self, bytes: u64, place: SyncedIn) {
        if bytes > 0 {
            self.history.on_piece(bytes, place);
            self.history.on_flushed(self.journal.count_flushed(bytes));
        }
    }
}

/// The result of [`Log::take_for_journal`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Taken {
    /// The new batches are in the journal's next group. This is durable after its sync.
    Copied(Flushed),
    /// The log must be synced directly.
    Refused,
    /// The same, on [`Route::Round`].
    TooLarge,
    /// There is nothing to do.
    Nothing,
}

impl Log {
    /// Lets the log use the journal of its directory. A checkpoint syncs it through `owner`.
    pub fn attach(&mut self, journal: Arc<Journal>, key: Key, owner: Weak<dyn Flushable>) {
        self.attachment = Some(Attachment { journal, key, owner, history: History::NEW });
    }

    /// The cheapest way to make the new records durable.
    #[must_use]
    pub fn route(&self) -> Route {
        let unsynced = &self.unsynced;
        let history = self.attachment.as_ref().map_or(History::NEW, |it| it.history);
        let has_room = unsynced.bytes - unsynced.synced.bytes < UNSYNCED_BYTES_MAX;
        match has_room && unsynced.has_only_records() && !self.config.is_relaxed {
            true => match history.route(self.unflushed_bytes()) {
                // Such logs must share their sync of the file system.
                Route::Round if unsynced.has_closed_files() => Route::Direct,
                route => route,
            },
            false => Route::Direct,
        }
    }

    /// Copies the batches that are not durable into the next group of `journal`. Like [`Log::take_dirty`], it
    /// begins a flush, of which only one may run at a time.
    pub fn take_for_journal(&mut self, journal: &Journal) -> Taken {
        if self.health != Health::Whole {
            return Taken::Refused;
        }
        if self.is_flushed() || self.is_gone.load(Ordering::Acquire) {
            return Taken::Nothing;
        }
        // A partition that has moved may still be in the queue of its old directory.
        let own = self.attachment.as_ref().filter(|it| std::ptr::eq(&*it.journal, journal));
        let own = match (own, self.route()) {
            (Some(own), Route::Journal) => own,
            (Some(_), Route::Round) => return Taken::TooLarge,
            (None, _) | (_, Route::Direct) => return Taken::Refused,
        };
        let (active, after) = (self.active(), self.unsynced.durable);
        let Ok(file) = active.file(&self.home) else { return Taken::Refused };
        let len = self.unflushed_bytes();
        let position = active.size - len;
        let piece = Piece {
            key: own.key,
            after: after.offset,
            after_epoch: self.epochs.epoch_at(Offset(after.offset - 1)),
            end: self.log_end,
            position: position as u32,
            len: len as u32,
        };
        // After a failed write, the page cache may have lost the bytes. The direct sync reports that.
        let read = |bytes: &mut [u8]| {
            file.read_exact_at(bytes, position).is_ok() && are_intact(bytes, &piece)
        };
        if !journal.add(piece, &own.owner, read) {
            return Taken::Refused;
        }
        self.unsynced.journaled_end = self.log_end;
        Taken::Copied(self.plan_flush(SyncedIn::Journal))
    }

    /// Voids the journal's batches from `offset` on. Call it before the files change.
    pub(super) fn cut_journal(&self, offset: i64) {
        self.attachment.iter().for_each(|it| it.journal.cut(it.key, offset));
    }

    /// Makes [`Log::cut_journal`] durable.
    pub(super) fn settle_journal(&self) -> Result<(), StorageError> {
        self.attachment.iter().try_for_each(|it| it.journal.commit_cuts())
    }

    /// Makes recovery read from the disk what the journal has too. After a failed sync, the page cache can
    /// show bytes that the disk lacks, and the journal has their only durable copy.
    /// <https://wiki.postgresql.org/wiki/Fsync_Errors>
    pub(super) fn distrust_cache(&self, saved: Saved<'_>) -> Result<(), StorageError> {
        let (active, positions) = (self.active(), saved.pieces.iter().map(|it| it.piece.position));
        let first = u64::from(positions.min().unwrap_or(0)).min(active.size);
        let start = first - first % PAGE_BYTES_MAX;
        let file = active.file(&self.home)?;
        file.sync_data().map_err(|error| self.home.at(active.base, LOG).failed(error))?;
        file.forget(start, active.size - start + PAGE_BYTES_MAX);
        Ok(())
    }

    /// Appends the batches that the log has lost, as a follower would. Returns the end offset in the journal,
    /// which is not reached if some batches do not continue the log.
    pub(super) fn replay(&mut self, saved: Saved<'_>, now_ms: WallMs) -> Result<i64, StorageError> {
        // The start and the last leader epochs may lie in the missing end.
        let log_start = self.log_start;
        self.log_start = log_start.min(self.log_end);
        self.epochs.truncate_from_end(Offset(self.log_end));
        let pieces = if self.ends_otherwise(saved)? { &[] } else { saved.pieces };
        let lacking = pieces.iter().filter(|it| it.end > self.log_end);
        let mut bytes_left: u64 = lacking.map(|it| it.bytes.len() as u64).sum();
        let mut check_at = bytes_left;
        for stored in pieces {
            if stored.end <= self.log_end {
                continue;
            }
            let bytes = saved.read(stored).map_err(StorageError::disk(&self.home.dir))?;
            let Some(missing) = self.continuation(stored, &bytes) else { break };
            if bytes_left <= check_at {
                let room = reserve::check_room(&*self.home.disk, &self.home.dir, bytes_left);
                room.map_err(StorageError::disk(&self.home.dir))?;
                check_at = bytes_left.saturating_sub(CHECK_ROOM_BYTES);
            }
            bytes_left -= bytes.len() as u64;
            match self.append_as_follower(missing, now_ms) {
                Ok(_) => {}
                Err(AppendError::Storage(error)) => return Err(error),
                Err(_) => break,
            }
        }
        self.log_start = log_start;
        Ok(saved.pieces.iter().map(|it| it.end).max().unwrap_or(0))
    }

    /// The offsets at which the journal has other records than the log: another program has continued the log
    /// without them.
    ///
    /// # Errors
    /// The disk failed.
    pub fn displaced(
        &self,
        found: &Found,
        key: Key,
    ) -> Result<Option<Range<Offset>>, StorageError> {
        let Some(saved) = found.saved(key.0, key.1) else { return Ok(None) };
        let mut first = None;
        'pieces: for stored in saved.pieces.iter().rev().filter(|it| it.piece.after < self.log_end)
        {
            let bytes = saved.read(stored).map_err(StorageError::disk(&self.home.dir))?;
            let headers: Vec<_> = BatchIter::new(&bytes).flatten().map(|it| it.header()).collect();
            let end = stored.end.min(self.log_end);
            for header in headers.iter().rev().filter(|it| it.base_offset.0 < end) {
                let base = header.base_offset;
                let own = self.segments[self.segment_index(base.0)].find(&self.home, base.0)?;
                // Retention and compaction remove batches, but never change their epochs.
                let own = own.map(|it| it.header).filter(|it| it.base_offset <= base);
                if own.is_none_or(|it| it.leader_epoch == header.leader_epoch) {
                    break 'pieces;
                }
                first = Some(base);
            }
        }
        Ok(first.zip(found.end_of(key)).map(|(first, end)| first..end))
    }

    /// Whether the journal has another batch where the log ends. An earlier release may have appended in the
    /// same leader epoch.
    fn ends_otherwise(&self, saved: Saved<'_>) -> Result<bool, StorageError> {
        let (active, end) = (self.active(), self.log_end);
        let around = saved.pieces.iter().find(|it| it.piece.after < end && end <= it.end);
        let Some(stored) = around.filter(|_| saved.reach(end) > end) else { return Ok(false) };
        let Some(last) = active.find(&self.home, end - 1)? else { return Ok(false) };
        let mut own = vec![0; last.header.size];
        let read = active.file(&self.home)?.read_exact_at(&mut own, last.position);
        read.map_err(|error| self.home.at(active.base, LOG).failed(error))?;
        let bytes = saved.read(stored).map_err(StorageError::disk(&self.home.dir))?;
        Ok(!BatchIter::new(&bytes).flatten().any(|batch| batch.bytes() == own))
    }

    /// The batches of a piece that the log lacks. `None` unless the log ends with their predecessor: another
    /// program may have written other records there.
    fn continuation<'a>(&self, stored: &Stored, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let (mut after, mut epoch) = (stored.piece.after, stored.piece.after_epoch);
        let (mut start, mut end) = (0, 0);
        for batch in BatchIter::new(bytes) {
            let batch = batch.ok()?;
            if batch.next_offset().0 > stored.end {
                break;
            }
            end += batch.size();
            if batch.next_offset().0 <= self.log_end {
                start = end;
                after = batch.next_offset().0;
                epoch = Some(batch.header().leader_epoch).filter(|it| *it >= LeaderEpoch(0));
            }
        }
        let own = self.epochs.epoch_at(Offset(self.log_end - 1));
        let is_same = own.zip(epoch).is_none_or(|(own, epoch)| own == epoch);
        (after == self.log_end && is_same).then_some(&bytes[start..end])
    }
}

/// Whether the bytes are the whole batches that `piece` describes.
fn are_intact(bytes: &[u8], piece: &Piece) -> bool {
    let end = BatchIter::new(bytes).try_fold(piece.after, |end, batch| {
        let batch = batch.ok().filter(|it| it.is_intact() && it.base_offset().0 >= end)?;
        Some(batch.next_offset().0)
    });
    end == Some(piece.end)
}
