//! Overwrites damaged batches with intact copies from another replica or from the tier.
//!
//! A copy must have the same offsets, leader epochs and size. So no other byte moves, and a crash in the middle
//! leaves no more damage than before. Only the methods of [`Log`] need the partition's lock.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use kalda_env::DiskFile;
use kalda_model::Offset;
use kalda_records::BatchIter;

use super::{Health, Log, LogLife};
use crate::epochs::EpochCache;
use crate::error::StorageError;
use crate::names::{Home, LOG, QUARANTINE_SUFFIX, with_suffix};
use crate::walk::{Step, Walk};

/// A patch is held in memory. A replica with larger damage is copied again instead.
const PATCH_BYTES_MAX: u64 = 64 << 20;

/// A segment with damage, as it was at one moment.
#[derive(Debug)]
pub struct DamagedSegment {
    home: Home,
    life: LogLife,
    file: Arc<dyn DiskFile>,
    size: u64,
    offsets: Range<Offset>,
    epochs: EpochCache,
}

/// The bytes between two readable batches.
#[derive(Debug)]
pub struct DamagedBytes {
    /// The offsets between these batches.
    pub offsets: Range<Offset>,
    segment: DamagedSegment,
    positions: Range<u64>,
    /// Shorter than `positions` if the file has lost its end.
    content: Vec<u8>,
}

/// The copies that were found so far.
#[derive(Debug, Default)]
pub struct Patch {
    batches: Vec<u8>,
    end: Option<Offset>,
}

impl Log {
    /// The segment with the damaged `offset`; `None` if its file is missing.
    ///
    /// # Errors
    /// The disk failed.
    pub fn damaged_segment(&self, offset: Offset) -> Result<Option<DamagedSegment>, StorageError> {
        let index = self.segment_index(offset.0);
        let file = match self.segments[index].file(&self.home) {
            Err(error) if error.is_missing_file() => return Ok(None),
            file => Arc::clone(file?),
        };
        let source = self.source(index);
        Ok(Some(DamagedSegment {
            home: self.home.clone(),
            life: self.life(),
            file,
            size: source.size,
            offsets: Offset(source.base)..Offset(source.end),
            epochs: self.epochs.clone(),
        }))
    }

    /// Writes the patch, and returns the file to sync. `None` if it does not fit, or the log has changed there.
    /// The caller must keep the cleaner away, and call [`Log::resume`] before it serves the batches.
    ///
    /// # Errors
    /// The disk failed.
    pub fn patch(
        &mut self,
        damaged: &DamagedBytes,
        patch: &Patch,
    ) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        let base = damaged.segment.offsets.start.0;
        let (index, is_current) =
            (self.segment_index(base), self.is_current(&damaged.segment.life));
        let segment = &mut self.segments[index];
        let is_there = is_current && segment.base == base && segment.size >= damaged.positions.end;
        if !is_there || !damaged.fits(patch) {
            return Ok(None);
        }
        let file = Arc::clone(segment.file(&self.home)?);
        let failed = |error| self.home.at(base, LOG).failed(error);
        if read_present(&*file, &damaged.positions).map_err(failed)? != damaged.content {
            return Ok(None);
        }
        file.write_all_at(&patch.batches, damaged.positions.start).map_err(failed)?;
        segment.on_patched(&self.home);
        if !self.skipped.is_empty() {
            self.health = Health::Interrupted;
        }
        Ok(Some(file))
    }
}

impl DamagedSegment {
    /// Finds the bytes of the `damaged` offsets; `None` if there are none, or too many. Reads all headers before them.
    ///
    /// # Errors
    /// The disk failed.
    pub fn locate(self, damaged: &Range<Offset>) -> Result<Option<DamagedBytes>, StorageError> {
        let (mut offsets, mut positions) = (self.offsets.clone(), 0..self.size);
        let base = offsets.start.0;
        let mut walk = Walk::new(&self.home, base, Some(Arc::clone(&self.file)), 0, self.size);
        while let Some(step) = walk.next()? {
            let Step::Batch(placed) = step else { continue };
            let (first, last) = (placed.header.base_offset, placed.header.last_offset());
            if last < damaged.start {
                offsets.start = last.plus(1);
                positions.start = placed.position + placed.header.size as u64;
            } else if first >= damaged.end && last < offsets.end {
                (offsets.end, positions.end) = (first, placed.position);
                break;
            }
        }
        if positions.is_empty() || positions.end - positions.start > PATCH_BYTES_MAX {
            return Ok(None);
        }
        let content = read_present(&*self.file, &positions);
        let content = content.map_err(|error| self.home.at(base, LOG).failed(error))?;
        Ok(Some(DamagedBytes { offsets, segment: self, positions, content }))
    }
}

impl DamagedBytes {
    /// For [`Log::is_current`].
    #[must_use]
    pub fn life(&self) -> &LogLife {
        &self.segment.life
    }

    /// The offset from which `patch` needs more batches, if it has room for them.
    #[must_use]
    pub fn next_wanted(&self, patch: &Patch) -> Option<Offset> {
        let next = patch.end.unwrap_or(self.offsets.start);
        (next < self.offsets.end && self.end_of(patch) < self.positions.end).then_some(next)
    }

    /// Adds the first of `batches` to `patch`, as far as they are intact and belong here. Returns whether there were any.
    pub fn extend(&self, patch: &mut Patch, batches: &[u8]) -> bool {
        let before = patch.end;
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let (header, Some(next)) = (batch.header(), self.next_wanted(patch)) else { break };
            // Two logs with the same leader epoch at an offset have the same record there.
            let belongs = batch.is_intact()
                && (next..self.offsets.end).contains(&header.base_offset)
                && header.last_offset() < self.offsets.end
                && self.segment.epochs.epoch_at(header.last_offset()) == Some(header.leader_epoch);
            if !belongs {
                break;
            }
            patch.batches.extend_from_slice(batch.bytes());
            patch.end = Some(batch.next_offset());
        }
        patch.end > before
    }

    /// Whether `patch` can replace these bytes. Replicas that were compacted differently have other batches.
    #[must_use]
    pub fn fits(&self, patch: &Patch) -> bool {
        self.end_of(patch) == self.positions.end
            // Otherwise the source may have batches of the same size that this log had dropped.
            && (patch.end == Some(self.offsets.end) || self.begins_like(patch))
            && patch.batches != self.content
    }

    /// Copies the bytes to a `.quarantine` file, durably. Returns its path.
    ///
    /// # Errors
    /// The disk failed.
    pub fn keep(&self) -> Result<PathBuf, StorageError> {
        let DamagedSegment { home, offsets, .. } = &self.segment;
        let log = home.path(offsets.start.0, LOG);
        let mut path = with_suffix(&log, &format!(".{}{QUARANTINE_SUFFIX}", self.offsets.start));
        // A recovery may have kept a whole tail under this name.
        if home.disk.len(&path).is_ok_and(|len| len != self.content.len() as u64) {
            let Range { start, end } = self.offsets;
            path = with_suffix(&log, &format!(".{start}-{end}{QUARANTINE_SUFFIX}"));
        }
        home.disk.replace(&path, &self.content).map_err(StorageError::disk(&path))?;
        Ok(path)
    }

    /// Whether the patch is one batch with the base offset of the damaged one.
    fn begins_like(&self, patch: &Patch) -> bool {
        BatchIter::new(&patch.batches).count() == 1
            && self.content.first_chunk::<8>() == patch.batches.first_chunk()
    }

    fn end_of(&self, patch: &Patch) -> u64 {
        self.positions.start + patch.batches.len() as u64
    }
}

/// The bytes at `positions`, as far as the file has them.
fn read_present(file: &dyn DiskFile, positions: &Range<u64>) -> std::io::Result<Vec<u8>> {
    let len = positions.end.min(file.len()?).saturating_sub(positions.start);
    let mut bytes = vec![0; len as usize];
    if len > 0 {
        file.read_exact_at(&mut bytes, positions.start)?;
    }
    Ok(bytes)
}
