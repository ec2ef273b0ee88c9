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
use super::erase::SideFiles;
use super::rewrite::{Rewriting, Rewritten};
use super::split::complete_cut;
use super::write::CleanedSegment;

/// The files of a segment in the order of their renames. The log is last because it decides.
const KINDS: [&str; 4] = [INDEX, TIME_INDEX, TXN_INDEX, LOG];

impl Log {
    /// Replaces the old segments with a new one. Returns false if the old ones have changed or are
    /// gone; then the new one is removed.
    ///
    /// # Errors
    /// The disk failed. The next flush continues the swap, and the next open completes or reverts it.
    pub fn swap_in(&mut self, rewritten: Rewritten, now_ms: WallMs) -> Result<bool, StorageError> {
        self.home.catch_up()?;
        if !self.queue_swap(&rewritten, now_ms) {
            self.side_files().discard(&rewritten);
            return Ok(false);
        }
        self.home.catch_up().inspect_err(|error| self.note_failure(error)).map(|()| true)
    }

    /// The part of [`Log::swap_in`] that needs the lock, and no disk. Call [`SideFiles::catch_up`] before and after it,
    /// and [`SideFiles::discard`] if it returns false.
    #[must_use]
    pub fn queue_swap(&mut self, rewritten: &Rewritten, now_ms: WallMs) -> bool {
        let Some(first) = self.place_of(rewritten) else { return false };
        let (home, base) = (self.home.clone(), rewritten.sources[0].base);
        let rename_new = |from: &str, to: &str| {
            for path in rewritten.kinds.iter().map(|kind| home.path(base, kind)) {
                home.backlog.queue_rename(with_suffix(&path, from), with_suffix(&path, to));
            }
        };
        for index in first..first + rewritten.sources.len() {
            if let Some(witness) = self.segments[index].witness.take() {
                self.remove_later(&witness.path(&home), now_ms);
                home.backlog.queue_delete_in_order(witness.path(&home));
            }
        }
        rename_new(CLEANED_SUFFIX, SWAP_SUFFIX);
        home.backlog.queue_sync_dir();
        for old in rewritten.sources.iter().map(|source| source.base) {
            // A snapshot between segments is useless.
            for kind in [KEYS].into_iter().chain(KINDS).chain((old != base).then_some(SNAPSHOT)) {
                self.remove_later(&home.path(old, kind), now_ms);
                home.backlog.queue_delete_in_order(home.path(old, kind));
            }
        }
        rename_new(SWAP_SUFFIX, "");
        let new = Segment::existing(base, rewritten.size, self.segments[first].created_ms);
        self.segments.splice(first..first + rewritten.sources.len(), [new]);
        self.closed_at = None;
        // The next flush makes the last names durable. Until then, an open completes the swap.
        self.unsynced.on_names_changed();
        self.unsynced.on_backlog();
        true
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
}

impl SideFiles {
    /// Removes the files of a segment that has not replaced the old ones.
    pub fn discard(&self, rewritten: &Rewritten) {
        CleanedSegment::remove(&self.0, rewritten.sources[0].base);
    }
}

pub(super) fn rename(
    home: &Home,
    path: &std::path::Path,
    from: &str,
    to: &str,
) -> Result<(), StorageError> {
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
    let before = olds.clone().filter(|old| *old < base).max();
    // An earlier swap may have removed it.
    if let Some(before) = before.filter(|old| home.disk.exists(&home.path(*old, LOG))) {
        complete_cut(home, before, base)?;
    }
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
