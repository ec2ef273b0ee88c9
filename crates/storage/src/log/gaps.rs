//! Compares the files of a log with their [witnesses](crate::witness) when it is opened.
//!
//! A sealed segment that is missing, foreign or cut short becomes a gap. It stays in the list of segments, and
//! counts as damage until it is [refilled](super::refill), truncated, deleted or given up.

use std::collections::BTreeSet;
use std::ops::Range;

use kalda_model::{Offset, WallMs};

use super::Log;
use super::witnesses::{self, first_crc, modified_ms, stored_aborted};
use crate::error::StorageError;
use crate::names::{Home, LOG, QUARANTINE_SUFFIX, with_suffix};
use crate::segment::Segment;
use crate::walk::Step;
use crate::witness::{SealedFile, Witness};

/// What the witnesses show about the segments of a directory.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The offsets that sealed segments lack, in ascending order.
    pub(super) gaps: Vec<Range<i64>>,
    /// The base offsets of the segments whose transaction index is not the one that they had.
    pub(super) lost_aborted: Vec<i64>,
    /// The base offset of the active segment, if its file is gone.
    pub(super) lost_active: Option<i64>,
    /// The base offsets of the files that were set aside, and of those that are missing.
    without_file: BTreeSet<i64>,
}

impl Findings {
    /// Adds the missing ones to the `segments` of a directory, and renames foreign files. `txn_indexes` are the
    /// base offsets of its transaction indexes.
    pub(super) fn of(
        home: &Home,
        segments: &mut Vec<Segment>,
        (all, txn_indexes): (&[Witness], &BTreeSet<i64>),
        (log_start, now_ms): (i64, WallMs),
    ) -> Result<Self, StorageError> {
        let mut found = Self::default();
        for mut witness in all.iter().copied() {
            let place = segments.binary_search_by_key(&witness.base, |segment| segment.base);
            let index = match (place, witness.sealed) {
                (Ok(index), _) if segments[index].witness.is_none() => index,
                (Err(index), Some(file)) if file.end > log_start && file.size > 0 => {
                    segments.insert(index, Segment::existing(witness.base, file.size, now_ms));
                    found.without_file.insert(witness.base);
                    index
                }
                _ => {
                    if place == Err(segments.len()) && witness.sealed.is_none() {
                        found.lost_active = Some(witness.base);
                    }
                    witnesses::remove(home, &witness)?;
                    continue;
                }
            };
            if let Some(file) = witness.sealed {
                found.check_file(home, &mut segments[index], &mut witness, file)?;
                found.set_intruders_aside(home, segments, index, (all, file.end))?;
            }
            let aborted = match txn_indexes.contains(&witness.base) {
                true => stored_aborted(home, witness.base)?,
                false => 0,
            };
            let has_grown = witness.sealed.is_none() && aborted > witness.aborted;
            if aborted != witness.aborted && !has_grown && found.has_file(witness.base) {
                found.lost_aborted.push(witness.base);
            }
            segments[index].witness = Some(Box::new(witness));
        }
        let last = segments.last().and_then(|last| last.witness.as_ref()?.sealed);
        found.lost_active = found.lost_active.max(last.map(|file| file.end));
        found.gaps.iter_mut().for_each(|gap| gap.start = gap.start.max(log_start));
        found.gaps.retain(|gap| !gap.is_empty());
        Ok(found)
    }

    fn has_file(&self, base: i64) -> bool {
        !self.without_file.contains(&base)
    }

    fn check_file(
        &mut self,
        home: &Home,
        segment: &mut Segment,
        witness: &mut Witness,
        file: SealedFile,
    ) -> Result<(), StorageError> {
        let base = segment.base;
        if !self.has_file(base) {
            self.gaps.push(base..file.end);
            return Ok(());
        }
        let modified_ms = modified_ms(home, base);
        if segment.size == file.size && modified_ms == file.modified_ms && modified_ms > 0 {
            return Ok(());
        }
        // A damaged first batch says nothing about the rest of the file.
        let crcs = [file.first_crc, first_crc(home, base, segment.size)?];
        let mut is_foreign = crcs[0] != crcs[1] && !crcs.contains(&0);
        if segment.size != file.size && !is_foreign {
            let extent = Extent::of(home, segment)?;
            // More batches are those from before a compaction or an erasure. Other bytes are damage.
            is_foreign = segment.size > file.size && !extent.is_damaged;
            if segment.size < file.size && extent.end < file.end {
                self.gaps.push(extent.end..file.end);
                return Ok(());
            }
        }
        if is_foreign {
            set_aside(home, segment)?;
            segment.size = file.size;
            self.without_file.insert(base);
            self.gaps.push(base..file.end);
        } else if modified_ms != file.modified_ms {
            // The file was patched, or the volume was copied. The next start need not read it again.
            let new = Witness { sealed: Some(SealedFile { modified_ms, ..file }), ..*witness };
            if home.disk.rename(&witness.path(home), &new.path(home)).is_ok() {
                *witness = new;
            }
        }
        segment.close();
        Ok(())
    }

    /// Renames the files that have no witness, and begin within the records of the segment at `index`.
    fn set_intruders_aside(
        &self,
        home: &Home,
        segments: &mut Vec<Segment>,
        index: usize,
        (all, end): (&[Witness], i64),
    ) -> Result<(), StorageError> {
        while let [own, next, ..] = &mut segments[index..]
            && next.base < end
            && all.iter().all(|witness| witness.base != next.base)
        {
            // After them, it may be a lost segment that an operator has put back.
            if self.has_file(own.base) && next.base >= Extent::of(home, own)?.end {
                break;
            }
            set_aside(home, next)?;
            segments.remove(index + 1);
        }
        Ok(())
    }
}

/// What the headers of a segment show.
struct Extent {
    /// The offset after its last batch.
    end: i64,
    is_damaged: bool,
}

impl Extent {
    fn of(home: &Home, segment: &Segment) -> Result<Self, StorageError> {
        let (mut extent, mut walk) =
            (Self { end: segment.base, is_damaged: false }, segment.walk(home, 0)?);
        while let Some(step) = walk.next()? {
            match step {
                Step::Batch(placed) => extent.end = placed.header.last_offset().0 + 1,
                Step::Hole(_) => extent.is_damaged = true,
            }
        }
        Ok(extent)
    }
}

fn set_aside(home: &Home, segment: &mut Segment) -> Result<(), StorageError> {
    segment.close();
    let path = home.path(segment.base, LOG);
    let unique = format!(".foreign-{}-{}", segment.size, modified_ms(home, segment.base));
    let kept = with_suffix(&with_suffix(&path, &unique), QUARANTINE_SUFFIX);
    home.disk.rename(&path, &kept).map_err(StorageError::disk(&path))?;
    tracing::error!(
        "{} belongs to another log, or to an older state of this one; it was renamed to {}",
        path.display(),
        kept.display()
    );
    Ok(())
}

impl Log {
    /// The offsets whose files are missing, in ascending order.
    pub fn gaps(&self) -> impl Iterator<Item = Range<Offset>> {
        let local = self.gaps.iter().filter(|gap| gap.end > self.local_start_offset().0);
        local.map(|gap| Offset(gap.start)..Offset(gap.end))
    }

    /// Whether the log needs something from another replica or from the tier before it may join the ISR.
    #[inline]
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.gaps().next().is_some() || self.lacks_producers_at().is_some()
    }

    /// Continues without the records of the gaps, because they have no copy. The caller has stored the loss.
    ///
    /// # Errors
    /// The disk failed.
    pub fn give_up_gaps(&mut self) -> Result<(), StorageError> {
        while let Some(gap) = self.gaps.last() {
            let (index, home) = (self.segment_index(gap.start), self.home.clone());
            let segment = &self.segments[index];
            let (witness, has_file) =
                (segment.witness.clone(), home.disk.exists(&home.path(segment.base, LOG)));
            // Its markers are gone. Readers of the records before it still need to know what they have aborted.
            if let Some(before) = index.checked_sub(1).filter(|_| !has_file) {
                let mut aborted = segment.aborted(&home)?.unwrap_or_default();
                aborted.retain(|txn| txn.first_offset.0 < segment.base);
                if !aborted.is_empty() {
                    let mut all = [self.aborted_of(before)?, aborted].concat();
                    // An interrupted start may have added them already.
                    all.sort_by_key(|txn| txn.last_offset);
                    all.dedup();
                    self.replace_aborted(before, &all)?;
                }
            }
            witness.iter().try_for_each(|witness| witnesses::remove(&home, witness))?;
            self.gaps.pop();
            match has_file {
                true => self.segments[index].witness = None,
                false => drop(self.segments.remove(index)),
            }
        }
        self.home.disk.sync_dir(&self.home.dir).map_err(StorageError::disk(&self.home.dir))?;
        self.on_front_moved(self.segments[0].base);
        Ok(())
    }

    /// The gap in the segment at `index`, if it has one.
    pub(super) fn gap_in(&self, index: usize) -> Option<Range<Offset>> {
        self.gaps().find(|gap| self.segment_index(gap.start.0) == index)
    }

    /// Fails for a gap whose aborted transactions are unknown. They may have records before it.
    pub(super) fn check_aborted_of_gap(
        &self,
        index: usize,
        found: usize,
    ) -> Result<(), StorageError> {
        let witness = self.segments[index].witness.as_deref();
        match witness.is_some_and(|witness| witness.aborted != found as u64) {
            true => self.check_whole(index),
            false => Ok(()),
        }
    }

    /// Fails for a segment with a gap, so that no caller takes the rest for the whole segment.
    pub(super) fn check_whole(&self, index: usize) -> Result<(), StorageError> {
        let Some(offsets) = self.gap_in(index) else { return Ok(()) };
        let segment = &self.segments[index];
        Err(StorageError::Records {
            path: self.home.path(segment.base, LOG),
            positions: 0..segment.size,
            offsets,
            reason: "the file is missing or cut short".to_owned(),
        })
    }
}
