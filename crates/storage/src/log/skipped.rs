//! Damage that a recovery has left in the log, because the batches after it may be the last intact copies.
//!
//! The producers, snapshots and indexes after it lack the damaged batches. So a file marks the place, and the log is
//! recovered from there again after each patch and at each start, until the damage is gone.

use std::io::ErrorKind;

use kalda_env::OpenMode;
use kalda_model::Offset;

use super::Log;
use crate::error::StorageError;
use crate::names::SKIPPED;

/// Which batches of a log may have a copy from which they can be repaired in place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Copies {
    /// There is no other replica, and no tier.
    None,
    /// The tier may have all segments but the last.
    OfSealed,
    /// There are other replicas.
    OfAll,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Skipped {
    offset: i64,
    /// The first offset of the transactions that were open there.
    open_since: Option<Offset>,
}

impl Log {
    /// Whether damage was deleted before its repair. No patch can come any more, so the producers lack its batches for good,
    /// and a transaction may stay open.
    #[must_use]
    pub fn has_deleted_damage(&self) -> bool {
        self.skipped.first().is_some_and(|it| it.offset < self.log_start)
    }

    /// Whether damage below `end` waits for a patch.
    pub(super) fn awaits_patch_below(&self, end: i64) -> bool {
        self.skipped.iter().any(|it| (self.log_start..end).contains(&it.offset))
    }

    /// Remembers the first of the `marks` if its segment is gone.
    pub(super) fn keep_deleted_mark(&mut self, marks: &[i64]) {
        let first = marks.iter().copied().min().filter(|at| *at < self.segments[0].base);
        self.skipped.extend(first.map(|offset| Skipped { offset, open_since: None }));
    }

    /// Notes damage at the log end offset, durably, before the recovery continues after it.
    pub(super) fn skip_damage(&mut self) -> Result<(), StorageError> {
        let (disk, path) = (&self.home.disk, self.home.path(self.log_end, SKIPPED));
        let created =
            disk.open(&path, OpenMode::Create).and_then(|_| disk.sync_dir(&self.home.dir));
        created.map_err(StorageError::disk(&path))?;
        let open_since = self.producers.first_ongoing_offset();
        self.skipped.push(Skipped { offset: self.log_end, open_since });
        Ok(())
    }

    /// The first offset of a transaction whose marker may be damaged. The producer's next commit would pass for its
    /// outcome.
    pub(super) fn first_doubtful_offset(&self) -> Option<Offset> {
        self.skipped.iter().filter(|it| it.offset >= self.log_start).find_map(|it| it.open_since)
    }

    /// Forgets the damage that a truncation to `end` has removed.
    pub(super) fn drop_skipped_from(&mut self, end: i64) -> Result<(), StorageError> {
        let gone = self.skipped.extract_if(.., |it| it.offset >= end).map(|it| it.offset);
        let gone: Vec<_> = gone.collect();
        self.drop_stale_marks(&gone)
    }

    /// Removes those of the `marks` at which the log has no damage any more.
    pub(super) fn drop_stale_marks(&self, marks: &[i64]) -> Result<(), StorageError> {
        for mark in marks.iter().filter(|mark| self.skipped.iter().all(|it| it.offset != **mark)) {
            let path = self.home.path(*mark, SKIPPED);
            match self.home.disk.remove_file(&path) {
                Err(source) if source.kind() != ErrorKind::NotFound => {
                    return Err(StorageError::Disk { path, source });
                }
                _ => {}
            }
        }
        Ok(())
    }
}
