//! Splits a sealed segment, so that work on a nearly full disk needs room for a piece of it only.
//!
//! The last batches are copied to a new segment, and the old file is cut. The copy passes the names of a
//! [swap](super::swap), and the old file is cut while the copy is named `.swap`. So after a crash, the copy is either
//! removed, or [`complete_cut`] finishes the work.

use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_model::{Offset, WallMs};
use kalda_records::BATCH_OVERHEAD;

use super::super::{Log, LogSlice, witnesses};
use super::plan::{LogLife, Source};
use super::swap::{remove, rename};
use super::write::{CleanedSegment, Copied};
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::{CLEANED_SUFFIX, Home, KEYS, LOG, SWAP_SUFFIX, file_name, with_suffix};
use crate::segment::Segment;

/// The last batches of a sealed segment, which become a segment of their own.
#[derive(Debug)]
pub struct Split {
    home: Home,
    life: LogLife,
    source: Source,
    file: Arc<dyn DiskFile>,
    /// Where the piece begins in the old file.
    position: u64,
    /// The base offset of the piece.
    base: i64,
    aborted: Vec<AbortedTxn>,
    index_interval_bytes: u64,
    /// The kinds of the files that [`Split::write`] has written.
    kinds: Vec<&'static str>,
}

impl Log {
    /// The last piece of at most `bytes_max` of the sealed segment `base`. It has no batch below the log start offset.
    /// `None` if the segment is such a piece, or has none.
    ///
    /// # Errors
    /// The disk failed, or the segment is damaged.
    pub fn plan_split(&self, base: Offset, bytes_max: u64) -> Result<Option<Split>, StorageError> {
        let Some(source) = self.sealed_at(base.0) else { return Ok(None) };
        let index = self.segment_index(base.0);
        self.check_whole(index)?;
        let (home, segment) = (&self.home, &self.segments[index]);
        let Some(live) = segment.find(home, self.log_start.max(base.0))? else { return Ok(None) };
        let from = source.size.saturating_sub(bytes_max).max(live.position);
        let mut hops = segment.hops(home, segment.boundary_before(home, live.position, from)?)?;
        let first = loop {
            match hops.next()? {
                Some(placed) if placed.position >= from => break placed,
                Some(_) => {}
                None => return Ok(None),
            }
        };
        let base = first.header.base_offset.0;
        if first.position == 0 || !(source.base + 1..source.end).contains(&base) {
            return Ok(None);
        }
        let mut aborted = self.aborted_of(index)?;
        aborted.retain(|txn| txn.last_offset.0 >= base);
        Ok(Some(Split {
            home: home.clone(),
            life: self.life(),
            source,
            file: Arc::clone(segment.file(home)?),
            position: first.position,
            base,
            aborted,
            index_interval_bytes: self.config.index_interval_bytes,
            kinds: Vec::new(),
        }))
    }

    /// Takes the written piece, and cuts the old file. Waits for the disk. Returns false if the segment has changed.
    /// The caller keeps compactions and moves away.
    ///
    /// # Errors
    /// The disk failed. The next open completes or reverts the split.
    pub fn split_in(&mut self, split: &Split) -> Result<bool, StorageError> {
        self.home.catch_up()?;
        if !self.is_current(&split.life) || self.sealed_at(split.source.base) != Some(split.source)
        {
            CleanedSegment::remove(&self.home, split.base);
            return Ok(false);
        }
        self.cut_for(split).inspect_err(|error| self.note_half_done(error)).map(|()| true)
    }

    fn cut_for(&mut self, split: &Split) -> Result<(), StorageError> {
        let (home, index) = (&split.home, self.segment_index(split.source.base));
        let sync_names = || home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir));
        let rename_piece = |from, to| {
            let mut paths = split.kinds.iter().map(|kind| home.path(split.base, kind));
            paths.try_for_each(|path| rename(home, &path, from, to))
        };
        self.closed_at = None;
        self.on_rewritten(split.source.base);
        let old = &mut self.segments[index];
        old.witness.take().map(|witness| witnesses::remove(home, &witness)).transpose()?;
        remove(home, &file_name(old.base, KEYS))?;
        sync_names()?;
        rename_piece(CLEANED_SUFFIX, SWAP_SUFFIX)?;
        sync_names()?;
        old.cut_sealed(home, split.position, split.base)?;
        rename_piece(SWAP_SUFFIX, "")?;
        let piece =
            Segment::existing(split.base, split.source.size - split.position, old.created_ms);
        self.segments.insert(index + 1, piece);
        // The next flush makes the last names durable, and both segments get their witnesses.
        self.unsynced.on_names_changed();
        self.unsynced.on_backlog();
        Ok(())
    }

    /// Whether a split may have cut the file of a slice since it was read.
    #[must_use]
    pub fn has_cut(&self, slice: &LogSlice) -> bool {
        !self.segments.iter().any(|segment| {
            segment.file_if_open().is_some_and(|file| Arc::ptr_eq(file, &slice.file))
                && segment.size >= slice.position + slice.len as u64
        })
    }
}

impl Split {
    /// Writes the piece for [`Log::split_in`], without the partition's lock.
    ///
    /// # Errors
    /// The disk failed or is full. The new files are removed.
    pub fn write(&mut self) -> Result<(), StorageError> {
        let (positions, aborted) = (self.position..self.source.size, &self.aborted);
        let copied = Copied { file: &self.file, positions, aborted };
        self.kinds = copied.write(&self.home, self.base, self.index_interval_bytes)?;
        Ok(())
    }
}

/// Cuts the segment `before` if it still ends with the batches of the `.swap` segment `base`.
pub(super) fn complete_cut(home: &Home, before: i64, base: i64) -> Result<(), StorageError> {
    let (old, piece) = (home.path(before, LOG), with_suffix(&home.path(base, LOG), SWAP_SUFFIX));
    let [old_len, piece_len] =
        [&old, &piece].map(|path| home.disk.len(path).map_err(StorageError::disk(path)));
    let (old_len, piece_len) = (old_len?, piece_len?);
    if piece_len < BATCH_OVERHEAD as u64 || old_len <= piece_len {
        return Ok(());
    }
    // The header has the offset and the checksum of the batch.
    let header = |path, position| {
        let mut bytes = [0; BATCH_OVERHEAD];
        let file = home.disk.open(path, OpenMode::Read);
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, position));
        read.map(|()| bytes).map_err(StorageError::disk(path))
    };
    let position = old_len - piece_len;
    if header(&old, position)? != header(&piece, 0)? {
        return Ok(());
    }
    Segment::existing(before, old_len, WallMs(0)).cut_sealed(home, position, base)
}
