//! When and how the active segment is sealed and the next one begins.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kalda_model::WallMs;
use kalda_records::BatchHeader;

use super::Log;
use crate::error::StorageError;
use crate::names::{LOG, SNAPSHOT};
use crate::segment::Segment;

impl Log {
    /// Rolls the active segment if it is older than `segment.ms`.
    ///
    /// # Errors
    /// The disk failed.
    pub fn roll_if_needed(&mut self, now_ms: WallMs) -> Result<bool, StorageError> {
        let is_old = self.active().size > 0 && self.rolls_at_age(self.age(now_ms, now_ms)?);
        if is_old {
            self.roll_at(self.log_end, now_ms)?;
        }
        Ok(is_old)
    }

    /// Rolls the active segment if it has at least `bytes_min`, because only a sealed one can be compacted, copied or
    /// removed.
    ///
    /// # Errors
    /// The disk failed.
    pub fn roll_from_size(&mut self, bytes_min: u64, now_ms: WallMs) -> Result<(), StorageError> {
        match self.active().size >= bytes_min.max(1) {
            true => self.roll_at(self.log_end, now_ms),
            false => Ok(()),
        }
    }

    #[inline]
    pub(super) fn must_roll(
        &mut self,
        header: &BatchHeader,
        waiting: u64,
        now_ms: WallMs,
    ) -> Result<bool, StorageError> {
        let active = self.active();
        let used = active.size + waiting;
        let fits_index = header.last_offset().0 - active.base <= i64::from(i32::MAX);
        if used == 0 {
            return Ok(!fits_index);
        }
        // Positions in the index have 32 bits.
        let room = self.config.segment_bytes.min(i32::MAX as u64);
        if !fits_index || used + header.size as u64 > room {
            return Ok(true);
        }
        if active.has_full_index(&self.home, self.config.segment_index_bytes)? {
            return Ok(true);
        }
        Ok(active.size > 0 && self.rolls_at_age(self.age(WallMs(header.max_timestamp), now_ms)?))
    }

    /// Segments that began together get old together. So the owner may postpone such a roll, until the segment
    /// has twice its age.
    fn rolls_at_age(&mut self, age_ms: i64) -> bool {
        if !self.is_too_old(age_ms) {
            return false;
        }
        if self.is_too_old(age_ms / 2) {
            return true;
        }
        let owner = || self.attachment.as_ref()?.owner.upgrade();
        let is_postponed =
            self.postponed_roll.is_some() || owner().is_some_and(|it| it.postpone_roll());
        self.postponed_roll = is_postponed.then_some(self.active().base);
        !is_postponed
    }

    /// Performs the roll that [`crate::Flushable::postpone_roll`] has taken over, if it is still needed.
    ///
    /// # Errors
    /// The disk failed.
    pub fn roll_postponed(&mut self, now_ms: WallMs) -> Result<(), StorageError> {
        if self.postponed_roll.take() == Some(self.active().base) && self.active().size > 0 {
            self.roll_at(self.log_end, now_ms)?;
        }
        Ok(())
    }

    fn is_too_old(&self, age_ms: i64) -> bool {
        let segment_ms = match self.config.cleanup_policy.compact {
            // Records of the active segment are not compacted.
            true => self.config.segment_ms.min(self.config.max_compaction_lag_ms),
            false => self.config.segment_ms,
        };
        let (left_ms, jitter_ms_max) =
            (segment_ms.saturating_sub(age_ms), self.config.segment_jitter_ms.min(segment_ms));
        left_ms < 0 || left_ms < jitter_ms_max && left_ms < self.jitter_ms(jitter_ms_max)
    }

    /// How much earlier the active segment rolls. As in Kafka (`LogConfig.randomSegmentJitter`), each segment
    /// of each partition has its own value.
    fn jitter_ms(&self, max_ms: i64) -> i64 {
        let mut hasher = DefaultHasher::new();
        (self.home.dir.file_name(), self.active().base).hash(&mut hasher);
        (hasher.finish() % max_ms.cast_unsigned()).cast_signed()
    }

    /// The age of the active segment: the difference between `newest` and the first timestamp, or
    /// the time since its creation if the first batch has no timestamp.
    #[inline]
    fn age(&self, newest: WallMs, now_ms: WallMs) -> Result<i64, StorageError> {
        Ok(match self.active().first_timestamp(&self.home)? {
            first if first >= 0 => newest - WallMs(first),
            _ => now_ms - self.active().created_ms,
        })
    }

    /// Closes the active segment and creates the next one with the base offset `base`.
    pub(super) fn roll_at(&mut self, base: i64, now_ms: WallMs) -> Result<(), StorageError> {
        assert!(base >= self.active().base, "segments are in the order of their offsets");
        self.check_health()?;
        self.closed_at = None;
        self.check_backlog()?;
        let home = self.home.clone();
        // The only segment stays before a gap, even without records, because it has the log start offset.
        let has_start = self.segments.len() == 1 && base > self.log_end;
        let is_replaced = self.active().size == 0 && !has_start;
        let must_sync = !is_replaced && self.must_sync_before_roll();
        let is_queued = must_sync || home.backlog.has_steps() || !kalda_env::blocking::is_allowed();
        if is_queued {
            self.unsynced.on_backlog();
        }
        if !is_replaced && is_queued {
            self.seal_in_backlog()?;
        } else if !is_replaced {
            let files = self.active_mut().seal(&home)?;
            self.unsynced.on_files(files);
            self.take_snapshot()?;
        }
        if is_queued {
            self.queue_create(base, LOG)?;
        }
        // Once the new file is queued, no record may go to the old segment any more.
        let is_bound = is_queued && !kalda_env::blocking::is_allowed();
        let segment = Segment::create(&home, base, now_ms).inspect_err(|error| {
            if is_bound {
                self.note_half_done(error);
            }
        })?;
        let empty = is_replaced.then(|| self.segments.pop()).flatten();
        self.segments.push(segment);
        self.unsynced.on_names_changed();
        self.tail.clear();
        match empty {
            Some(old) if old.base == base => {
                self.active_mut().witness = old.witness;
                Ok(())
            }
            Some(old) => self.retire_segment(&old, base, now_ms),
            None => Ok(()),
        }
    }

    fn seal_in_backlog(&mut self) -> Result<(), StorageError> {
        let home = self.home.clone();
        for kind in self.active().absent_indexes(&home)? {
            self.queue_create(self.active().base, kind)?;
        }
        // The seal removes preallocated space, so this comes first.
        let must_sync = self.must_sync_before_roll();
        let files = self.active_mut().seal(&home)?;
        match must_sync {
            true => home.backlog.queue_sync(files),
            false => self.unsynced.on_files(files),
        }
        if self.needs_snapshot() {
            self.queue_create(self.log_end, SNAPSHOT)?;
        }
        self.take_snapshot()
    }

    /// Prepares for a new file that must not exist before the earlier steps are done. A thread that may wait
    /// does these steps now.
    pub(super) fn queue_create(&mut self, base: i64, kind: &str) -> Result<(), StorageError> {
        if kalda_env::blocking::is_allowed() {
            return self.home.catch_up().inspect_err(|error| self.note_failure(error));
        }
        self.home.backlog.queue_create(self.home.path(base, kind));
        Ok(())
    }

    /// Recovery takes a segment's existence as proof that all earlier ones are complete, and a file
    /// system may make its name durable at any time. So the old segment is synced before the next
    /// is created: at most a few mebibytes, which were only in the journal. Its indexes are synced too,
    /// because the recovery point may be at its end already.
    ///
    /// Unsynced records in page-cache mode need neither: recovery reads their segment, and the replica
    /// catches up after a crash anyway. But the removal of preallocated space must be durable.
    fn must_sync_before_roll(&self) -> bool {
        let (synced, journaled) = (self.unsynced.synced.offset, self.unsynced.journaled_end);
        // The topic may have been relaxed since the journal took its records.
        let is_in_page_cache =
            self.config.is_relaxed && (journaled..self.log_end).contains(&synced);
        self.active().is_preallocated() || !is_in_page_cache
    }
}
