//! Replaces old segments with a new one. After a crash at any moment, either the old ones or the
//! new one are complete.
//!
//! The new files are durable with the suffix `.cleaned`. First they are renamed to `.swap`, the log
//! last: from then on the swap is always completed. Then the old files are removed, and the new
//! ones get their final names, each time with the log last. [`settle_swaps`] handles an interrupted
//! swap at the next open: it completes a `.log.swap` and removes any other `.swap`. A `.log` with
//! the base offset of a `.log.swap` is an old file, because the new log is renamed last.

use std::collections::BTreeSet;

use kalda_env::OpenMode;
use kalda_model::WallMs;

use crate::error::StorageError;
use crate::names::{
    CLEANED_SUFFIX, Home, INDEX, KEYS, LOG, SNAPSHOT, SWAP_SUFFIX, TIME_INDEX, TXN_INDEX,
    file_name, parse, with_suffix,
};
use crate::segment::Segment;
use crate::walk::{Step, Walk};

use super::super::Log;
use super::rewrite::{Rewriting, Rewritten};
use super::write::CleanedSegment;

/// The files of a segment in the order of their renames. The log is last because it decides.
const KINDS: [&str; 4] = [INDEX, TIME_INDEX, TXN_INDEX, LOG];

impl Log {
    /// Replaces the old segments with a new one. Returns false if the old ones have changed or are
    /// gone; then the new one is removed.
    ///
    /// # Errors
    /// The disk failed in the middle of the swap. The log refuses all changes until it is opened
    /// again, which completes or reverts the swap.
    pub fn swap_in(&mut self, rewritten: Rewritten, now_ms: WallMs) -> Result<bool, StorageError> {
        let files = self.side_files();
        files.catch_up()?;
        if !self.stage_swap(&rewritten)? {
            return Ok(false);
        }
        files.sync_names().inspect_err(|error| self.note_half_done(error))?;
        self.complete_swap(&rewritten, now_ms)
    }

    /// The first half of [`Log::swap_in`], between [`SideFiles::catch_up`](crate::SideFiles::catch_up) and
    /// [`SideFiles::sync_names`](crate::SideFiles::sync_names), which need no lock.
    ///
    /// # Errors
    /// As [`Log::swap_in`].
    pub fn stage_swap(&mut self, rewritten: &Rewritten) -> Result<bool, StorageError> {
        let (home, base) = (self.home.clone(), rewritten.sources[0].base);
        self.cancel_swap()?;
        if self.place_of(rewritten).is_none() {
            CleanedSegment::remove(&home, base);
            return Ok(false);
        }
        (self.closed_at, self.staged_swap) = (None, Some(base));
        let stage =
            |kind: &&str| rename(&home, &home.path(base, kind), CLEANED_SUFFIX, SWAP_SUFFIX);
        let staged = rewritten.kinds.iter().try_for_each(stage);
        staged.inspect_err(|error| self.note_half_done(error)).map(|()| true)
    }

    /// The second half. Returns false if the log has lost segments since the first.
    ///
    /// # Errors
    /// As [`Log::swap_in`].
    pub fn complete_swap(
        &mut self,
        rewritten: &Rewritten,
        now_ms: WallMs,
    ) -> Result<bool, StorageError> {
        let Some(first) = self.staged_swap.and_then(|_| self.place_of(rewritten)) else {
            return self.cancel_swap().map(|()| false);
        };
        self.staged_swap = None;
        let swapped = self.swap(first, rewritten, now_ms);
        swapped.inspect_err(|error| self.note_half_done(error)).map(|()| true)
    }

    /// Removes the files of a staged swap. After a crash, they would bring back segments that are removed next.
    ///
    /// # Errors
    /// The disk failed.
    pub fn cancel_swap(&mut self) -> Result<(), StorageError> {
        let Some(base) = self.staged_swap else { return Ok(()) };
        for kind in KINDS.iter().rev() {
            remove(&self.home, &format!("{}{SWAP_SUFFIX}", file_name(base, kind)))?;
        }
        self.staged_swap = None;
        self.unsynced.on_names_changed();
        Ok(())
    }

    /// Handles the end of a compaction, after all new segments were swapped in.
    pub fn on_compacted(&mut self, rewriting: &Rewriting) {
        if self.is_current(&rewriting.compaction().life) {
            self.cleaned_upto = self.cleaned_upto.max(rewriting.end().0).min(self.log_end);
        }
    }

    /// The index of the first source, if all sources are unchanged.
    fn place_of(&self, rewritten: &Rewritten) -> Option<usize> {
        if !self.is_current(&rewritten.life) {
            return None;
        }
        let (sources, base) = (&rewritten.sources, rewritten.sources[0].base);
        let first = self.segments.binary_search_by_key(&base, |segment| segment.base).ok()?;
        // The range includes one more segment, because the sources never include the active one.
        let present = self.segments.get(first..=first + sources.len())?;
        let is_same = present
            .iter()
            .zip(sources)
            .all(|(segment, source)| (segment.base, segment.size) == (source.base, source.size));
        is_same.then_some(first)
    }

    fn swap(
        &mut self,
        first: usize,
        rewritten: &Rewritten,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        let home = self.home.clone();
        let base = rewritten.sources[0].base;
        self.closed_at = None;

        let after = first + rewritten.sources.len();
        for index in first..after {
            let old = self.segments[index].base;
            self.delete_file(&home.path(old, KEYS), now_ms)?;
            for kind in KINDS {
                self.delete_file(&home.path(old, kind), now_ms)?;
            }
            if old != base {
                // A snapshot between segments is useless.
                self.delete_file(&home.path(old, SNAPSHOT), now_ms)?;
            }
        }
        for kind in &rewritten.kinds {
            rename(&home, &home.path(base, kind), SWAP_SUFFIX, "")?;
        }
        let created_ms = self.segments[first].created_ms;
        let new = Segment::existing(base, rewritten.size, created_ms);
        self.segments.splice(first..after, [new]);
        // The next flush makes the names durable. Until then, an open completes the swap.
        self.unsynced.on_names_changed();
        Ok(())
    }
}

fn rename(home: &Home, path: &std::path::Path, from: &str, to: &str) -> Result<(), StorageError> {
    let from = with_suffix(path, from);
    home.disk.rename(&from, &with_suffix(path, to)).map_err(StorageError::disk(&from))
}

/// Completes or removes swaps that a crash interrupted. `names` are the files of the directory.
/// Returns whether it changed them.
///
/// # Errors
/// The disk failed, or a new segment is damaged.
pub(crate) fn settle_swaps(home: &Home, names: &BTreeSet<String>) -> Result<bool, StorageError> {
    let swaps: Vec<&String> = names.iter().filter(|name| name.ends_with(SWAP_SUFFIX)).collect();
    let base_of = |name: &str| parse(name.strip_suffix(SWAP_SUFFIX)?, LOG);
    let bases: BTreeSet<i64> = swaps.iter().filter_map(|name| base_of(name)).collect();
    for base in &bases {
        complete(home, *base, names)?;
    }
    for name in &swaps {
        let stem = name.strip_suffix(SWAP_SUFFIX).unwrap_or(name);
        let is_of = |base: &i64| KINDS.iter().any(|kind| file_name(*base, kind) == stem);
        if !bases.iter().any(is_of) {
            remove(home, name)?;
        }
    }
    if !swaps.is_empty() {
        home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))?;
    }
    Ok(!swaps.is_empty())
}

fn complete(home: &Home, base: i64, names: &BTreeSet<String>) -> Result<(), StorageError> {
    let last = last_offset(home, base)?.unwrap_or(base);
    let olds = names.iter().filter_map(|name| parse(name, LOG));
    for old in olds.filter(|old| (base..=last.max(base)).contains(old)) {
        remove(home, &file_name(old, KEYS))?;
        for kind in KINDS {
            remove(home, &file_name(old, kind))?;
        }
    }
    for kind in KINDS {
        if names.contains(&format!("{}{SWAP_SUFFIX}", file_name(base, kind))) {
            rename(home, &home.path(base, kind), SWAP_SUFFIX, "")?;
        }
    }
    Ok(())
}

/// The last offset of a segment that is still named `.swap`.
fn last_offset(home: &Home, base: i64) -> Result<Option<i64>, StorageError> {
    let path = with_suffix(&home.path(base, LOG), SWAP_SUFFIX);
    let file = home.disk.open(&path, OpenMode::Read).map_err(StorageError::disk(&path))?;
    let size = file.len().map_err(StorageError::disk(&path))?;
    let mut walk = Walk::new(home, base, Some(file), 0, size);
    let mut last = None;
    while let Some(step) = walk.next()? {
        if let Step::Batch(placed) = step {
            last = Some(placed.header.last_offset().0);
        }
    }
    Ok(last)
}

pub(crate) fn remove(home: &Home, name: &str) -> Result<(), StorageError> {
    let path = home.dir.join(name);
    match home.disk.remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(StorageError::Disk { path, source: error })
        }
        _ => Ok(()),
    }
}
