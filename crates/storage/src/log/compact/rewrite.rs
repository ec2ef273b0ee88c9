//! Writes the remaining records of some segments to a new one, without the lock.

use kalda_model::Offset;
use kalda_records::{BatchHeader, BatchView};

use crate::config::LogConfig;
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::Home;

use super::group::groups;
use super::key_map::{KeyMap, next_batch, open_scan};
use super::plan::{Compaction, LogLife, Source};
use super::retain::{Rest, Retention};
use super::transactions::{Marker, Transactions};
use super::write::CleanedSegment;
use super::{CompactError, Pace, keep_pace};

/// A compaction with a complete key map.
#[derive(Debug)]
pub struct Rewriting {
    compaction: Compaction,
    map: KeyMap,
    transactions: Transactions,
    /// The first source that is left.
    next: usize,
    bytes_max: u64,
}

/// A new segment that is durable and can replace the old ones.
#[derive(Debug)]
pub struct Rewritten {
    pub(super) life: LogLife,
    pub(super) sources: Vec<Source>,
    /// The size of the new log file in bytes.
    pub(super) size: u64,
    /// The kinds of its files, the log last.
    pub(super) kinds: Vec<&'static str>,
}

impl Rewritten {
    /// The sizes in bytes before and after.
    #[must_use]
    pub fn bytes(&self) -> (u64, u64) {
        (self.sources.iter().map(|source| source.size).sum(), self.size)
    }
}

impl Rewriting {
    pub(super) fn new(compaction: Compaction, map: KeyMap) -> Self {
        let transactions = Transactions::new(&compaction.aborted);
        Self { compaction, map, transactions, next: 0, bytes_max: u64::MAX }
    }

    /// Sets the room on the disk for the next new segment.
    pub fn set_bytes_max(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
    }

    /// The segments that become the next new one.
    fn next_group(&mut self) -> Option<Vec<Source>> {
        let Compaction { sources, end, config, .. } = &self.compaction;
        let segment_bytes = config.segment_bytes.min(self.bytes_max);
        let sources = &sources[self.next..];
        let group = groups(sources, *end, &LogConfig { segment_bytes, ..**config }).next()?;
        self.next += group.len();
        Some(sources[group].to_vec())
    }

    /// The plan.
    #[must_use]
    pub fn compaction(&self) -> &Compaction {
        &self.compaction
    }

    /// The offset up to which the log is compacted after the last swap.
    #[must_use]
    pub fn end(&self) -> Offset {
        Offset(self.compaction.end)
    }

    /// Writes the next new segment; `None` if there is no more. Segments that would not change are
    /// skipped.
    ///
    /// # Errors
    /// See [`CompactError`]. The new files are removed.
    pub fn rewrite_next(&mut self, pace: &mut Pace<'_>) -> Result<Option<Rewritten>, CompactError> {
        while let Some(sources) = self.next_group() {
            let home = self.compaction.home.clone();
            let interval = self.compaction.config.index_interval_bytes;
            let base = sources[0].base;
            let mut out =
                CleanedSegment::create(&home, base, interval).map_err(CompactError::of_writing)?;
            let written = self.fill(&mut out, &sources, pace);
            let is_same = matches!(written, Ok(Changes::None)) && sources.len() == 1;
            if written.is_err() || is_same {
                out.discard();
                written?;
                continue;
            }
            let size = out.size();
            let kinds = match out.finish() {
                Ok(kinds) => kinds,
                Err(error) => {
                    CleanedSegment::remove(&home, base);
                    return Err(CompactError::of_writing(error));
                }
            };
            let life = self.compaction.life.clone();
            return Ok(Some(Rewritten { life, sources, size, kinds }));
        }
        Ok(None)
    }

    fn fill(
        &mut self,
        out: &mut CleanedSegment<'_>,
        sources: &[Source],
        pace: &mut Pace<'_>,
    ) -> Result<Changes, CompactError> {
        let mut changes = Changes::None;
        // Only a single segment can be larger than the room. Most of it may be replaced records.
        let may_overflow = sources[0].size > self.bytes_max;
        let home = self.compaction.home.clone();
        for (index, source) in sources.iter().enumerate() {
            let mut scan = open_scan(&home, source)?;
            let mut next = source.base;
            loop {
                let position = scan.position;
                let Some(view) = next_batch(&mut scan, &home, source, next)? else { break };
                let size = view.size();
                next = view.next_offset().0;
                let is_last = index + 1 == sources.len() && position + size as u64 == source.size;
                let (rest, aborted) = self.decide(&view, source, is_last)?;
                let stays = match &rest {
                    Rest::Nothing => &[][..],
                    Rest::Whole => view.bytes(),
                    Rest::Part(bytes) => bytes,
                };
                // A single segment without changes is skipped, so nothing is written before its first change.
                if changes == Changes::None && (sources.len() > 1 || !matches!(rest, Rest::Whole)) {
                    changes = Changes::Some;
                    if position > self.bytes_max {
                        return Err(CompactError::TooLarge(Offset(source.base)));
                    }
                    copy(&home, &Source { size: position, ..*source }, out, pace)?;
                }
                if changes == Changes::Some
                    && let Ok(header) = BatchHeader::peek(stays)
                {
                    if may_overflow && out.size() + stays.len() as u64 > self.bytes_max {
                        return Err(CompactError::TooLarge(Offset(source.base)));
                    }
                    out.push(stays, &header).map_err(CompactError::of_writing)?;
                }
                if let Some(txn) = aborted {
                    out.push_aborted(txn);
                }
                let moved = size + if changes == Changes::Some { stays.len() } else { 0 };
                scan.advance(size as u64);
                keep_pace(pace, moved)?;
            }
        }
        for txn in self.aborted_behind_the_end(sources) {
            out.push_aborted(txn);
        }
        Ok(changes)
    }

    /// Selects the rest of a batch. Also returns the aborted transaction that its marker ends.
    fn decide(
        &mut self,
        view: &BatchView<'_>,
        source: &Source,
        is_last: bool,
    ) -> Result<(Rest, Option<AbortedTxn>), StorageError> {
        let compaction = &self.compaction;
        if view.base_offset().0 >= compaction.end {
            // Its keys are not in the map. The next round handles it.
            return Ok((Rest::Whole, None));
        }
        let retention = Retention { compaction, source, map: &self.map, is_last };
        if view.is_control() {
            let marker = self.transactions.on_control(view);
            let aborted = match marker {
                Marker::Needed(aborted) => aborted,
                Marker::Unneeded => None,
            };
            return Ok((retention.of_control(view, marker)?, aborted));
        }
        let is_aborted = self.transactions.on_batch(view);
        Ok((retention.of_records(view, is_aborted)?, None))
    }

    /// The aborted transactions whose markers are in `sources`, but above the end of this round.
    fn aborted_behind_the_end(&self, sources: &[Source]) -> Vec<AbortedTxn> {
        let end = sources.last().map_or(0, |source| source.end);
        let behind = self.compaction.end.max(sources[0].base)..end;
        let aborted = self.compaction.aborted.iter().copied();
        let mut found: Vec<AbortedTxn> =
            aborted.filter(|txn| behind.contains(&txn.last_offset.0)).collect();
        found.sort_by_key(|txn| txn.last_offset);
        found
    }
}

/// Copies all batches of a segment.
fn copy(
    home: &Home,
    source: &Source,
    out: &mut CleanedSegment<'_>,
    pace: &mut Pace<'_>,
) -> Result<(), CompactError> {
    let (mut scan, mut next) = (open_scan(home, source)?, source.base);
    while let Some(view) = next_batch(&mut scan, home, source, next)? {
        let size = view.size();
        next = view.next_offset().0;
        out.push(view.bytes(), &view.header()).map_err(CompactError::of_writing)?;
        scan.advance(size as u64);
        keep_pace(pace, 2 * size)?;
    }
    Ok(())
}

/// Whether the new segment differs from the old ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Changes {
    None,
    Some,
}
