//! Selects the part of a log to compact, if it is worth it. Runs under the lock, so it must be
//! fast.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_model::{Offset, ProducerEpoch, WallMs};

use crate::config::{LogConfig, RATIO_ONE};
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::Home;

use super::super::{Health, Log};
use super::FollowerClock;

/// A smaller active segment is not worth a roll for its space.
const ROLLED_BYTES_MIN: u64 = 32 << 10;

/// How much the disk needs the space that a compaction can win.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pressure {
    /// The settings of the topic decide.
    None,
    /// The active segment counts as dirty, and is rolled for the compaction.
    Tight,
    /// As [`Pressure::Tight`], and a hundredth of dirty bytes is enough.
    Short,
}

/// The state of a segment when the plan was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Source {
    pub(crate) base: i64,
    pub(crate) size: u64,
    /// The base offset of the next segment, or the log end offset.
    pub(crate) end: i64,
}

/// The last batches of a producer, which compaction must keep to preserve its state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LastOfProducer {
    /// The last offset of its last batch with a sequence; `None` if only markers are known.
    pub(super) data: Option<i64>,
    pub(super) epoch: ProducerEpoch,
}

/// A compaction that is worth it, with the state of the log that it needs.
#[derive(Debug)]
pub struct Compaction {
    pub(super) home: Home,
    pub(super) config: Arc<LogConfig>,
    pub(super) life: LogLife,
    /// The first dirty offset. The log below it is compacted.
    pub(super) start: i64,
    /// The end of the range (exclusive).
    pub(super) end: i64,
    /// The segments from the first one up to `end`.
    pub(super) sources: Vec<Source>,
    /// The aborted transactions in these segments, by first offset.
    pub(super) aborted: Vec<AbortedTxn>,
    pub(super) producers: BTreeMap<i64, LastOfProducer>,
    pub(super) now_ms: WallMs,
    /// `None` on a leader, which trusts `now_ms`.
    pub(super) follower_clock: Option<FollowerClock>,
    pub(super) keeps_tombstones_and_markers: bool,
}

/// Identifies the state of a log, so that a compaction notices changes.
#[derive(Clone, Debug)]
pub struct LogLife {
    /// Each [`Log`] has its own.
    is_gone: Arc<AtomicBool>,
    generation: u64,
}

impl Compaction {
    /// Keeps them beyond their delete horizons. Replaced and aborted records are still removed.
    pub fn keep_tombstones_and_markers(&mut self) {
        self.keeps_tombstones_and_markers = true;
    }

    /// The size in bytes of the segments to read.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.sources.iter().map(|source| source.size).sum()
    }

    /// The argument for [`Log::is_current`] after an error.
    #[must_use]
    pub fn life(&self) -> LogLife {
        self.life.clone()
    }

    /// The dirty range: the first offset to compact, and the end offset.
    #[must_use]
    pub fn range(&self) -> (Offset, Offset) {
        (Offset(self.start), Offset(self.end))
    }
}

impl Log {
    /// The offset below which the log is compacted (`cleaner-offset-checkpoint`).
    #[must_use]
    pub fn cleaner_offset(&self) -> Offset {
        Offset(self.cleaned_upto)
    }

    /// Sets the offset from the checkpoint after the log was opened.
    pub fn set_cleaner_offset(&mut self, offset: Offset) {
        self.cleaned_upto = offset.0.min(self.log_end);
    }

    /// Plans a compaction if enough of the log is dirty (`min.cleanable.dirty.ratio`), or if a
    /// record is older than `max.compaction.lag.ms`. Rolls the active segment if it is old enough.
    ///
    /// # Errors
    /// The disk failed.
    pub fn plan_compaction(
        &mut self,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<Option<Compaction>, StorageError> {
        self.plan_compaction_with(None, Pressure::None, high_watermark, now_ms)
    }

    /// Like [`Log::plan_compaction`]. On a follower, nothing is removed for its age unless `follower_clock` agrees.
    ///
    /// # Errors
    /// The disk failed.
    pub fn plan_compaction_with(
        &mut self,
        follower_clock: Option<FollowerClock>,
        pressure: Pressure,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<Option<Compaction>, StorageError> {
        if !self.config.cleanup_policy.compact
            || self.health != Health::Whole
            || self.is_incomplete()
        {
            return Ok(None);
        }
        self.roll_if_needed(now_ms)?;
        let start = self.cleaned_upto.max(self.local_start_offset().0);
        let first_dirty = self.segment_index(start);
        let ratio = match pressure {
            Pressure::None | Pressure::Tight => self.config.min_cleanable_dirty_ratio,
            Pressure::Short => self.config.min_cleanable_dirty_ratio.min(RATIO_ONE / 100),
        };
        if pressure != Pressure::None && self.is_dirty(first_dirty..self.segments.len(), ratio) {
            self.roll_from_size(ROLLED_BYTES_MIN, now_ms)?;
        }
        let now_ms_min = follower_clock.map_or(now_ms, |clock| clock.now_ms_min());
        let after = self.cleanable_segments(first_dirty, high_watermark, now_ms_min)?;
        if after <= first_dirty || self.segments[after].base <= start {
            return Ok(None);
        }
        let is_empty = self.segments[first_dirty..after].iter().all(|segment| segment.size == 0);
        let is_dirty = self.is_dirty(first_dirty..after, ratio);
        if is_empty || !is_dirty && !self.is_overdue(first_dirty, after, now_ms)? {
            return Ok(None);
        }
        self.compaction_of(start, after, now_ms, follower_clock).map(Some)
    }

    /// Whether the `dirty` segments have more than `ratio` of the bytes up to their end.
    fn is_dirty(&self, dirty: Range<usize>, ratio: u32) -> bool {
        let bytes = |indexes: Range<usize>| -> u128 {
            self.segments[indexes].iter().map(|segment| u128::from(segment.size)).sum()
        };
        bytes(dirty.clone()) * u128::from(RATIO_ONE) > bytes(0..dirty.end) * u128::from(ratio)
    }

    /// The present state of the log, for [`Log::is_current`].
    #[must_use]
    pub fn life(&self) -> LogLife {
        LogLife { is_gone: Arc::clone(&self.is_gone), generation: self.unsynced.generation() }
    }

    pub(crate) fn source(&self, index: usize) -> Source {
        let end = self.segments.get(index + 1).map_or(self.log_end, |next| next.base);
        Source { base: self.segments[index].base, size: self.segments[index].size, end }
    }

    /// Whether the log has not been truncated, deleted or opened again since the plan.
    #[must_use]
    pub fn is_current(&self, life: &LogLife) -> bool {
        Arc::ptr_eq(&self.is_gone, &life.is_gone)
            && !self.is_gone.load(Ordering::Acquire)
            && self.health == Health::Whole
            && self.unsynced.generation() == life.generation
    }

    /// The number of segments that can be compacted: not the active segment, and none with records
    /// above the high watermark or the last stable offset, or with records younger than
    /// `min.compaction.lag.ms`.
    fn cleanable_segments(
        &self,
        first_dirty: usize,
        high_watermark: Offset,
        now_ms: WallMs,
    ) -> Result<usize, StorageError> {
        let stable = self.last_stable_offset(high_watermark).0;
        // A segment is excluded even if only a part of it is above the limit (KAFKA-13194).
        let after = self.segments.partition_point(|segment| segment.base <= stable);
        let after = after.saturating_sub(1);
        let lag_ms = self.config.min_compaction_lag_ms;
        if lag_ms <= 0 {
            return Ok(after);
        }
        for index in first_dirty..after {
            let segment = &self.segments[index];
            let newest = match segment.newest(&self.home)?.timestamp {
                timestamp if timestamp >= 0 => WallMs(timestamp),
                _ => segment.created_ms,
            };
            if newest > now_ms - lag_ms {
                return Ok(index);
            }
        }
        Ok(after)
    }

    fn is_overdue(&self, from: usize, to: usize, now_ms: WallMs) -> Result<bool, StorageError> {
        let due = now_ms - self.config.max_compaction_lag_ms;
        if due.0 <= 0 {
            return Ok(false);
        }
        for segment in &self.segments[from..to] {
            let first = segment.first_timestamp(&self.home)?;
            if first > 0 && WallMs(first) < due {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn compaction_of(
        &self,
        start: i64,
        after: usize,
        now_ms: WallMs,
        follower_clock: Option<FollowerClock>,
    ) -> Result<Compaction, StorageError> {
        let sources = (0..after).map(|index| self.source(index)).collect();
        let end = self.segments[after].base;
        let first = self.segments[0].base;
        let producers = self.producers.iter().map(|(id, entry)| {
            let data = entry.batches.back().map(|batch| batch.last_offset.0);
            (id.0, LastOfProducer { data, epoch: entry.epoch })
        });
        Ok(Compaction {
            home: self.home.clone(),
            config: match self.has_placeholders {
                true => {
                    Arc::new(LogConfig { segment_bytes: self.merged_bytes_max(), ..*self.config })
                }
                false => Arc::clone(&self.config),
            },
            life: self.life(),
            start,
            end,
            sources,
            aborted: self.aborted_transactions(Offset(first), Offset(end))?,
            producers: producers.collect(),
            now_ms,
            follower_clock,
            keeps_tombstones_and_markers: false,
        })
    }
}
