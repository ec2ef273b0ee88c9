//! Replaces a sealed segment by other batches with the same offsets, with the swap of the cleaner.

use std::sync::Arc;

use kalda_env::DiskFile;
use kalda_model::Offset;

use super::super::Log;
use super::plan::{LogLife, Source};
use super::rewrite::Rewritten;
use super::write::Copied;
use crate::error::StorageError;
use crate::index::AbortedTxn;
use crate::names::Home;

/// A sealed segment that is going to be replaced.
#[derive(Debug)]
pub struct Replacement {
    /// The log file. It can be read without the partition's lock.
    pub file: Arc<dyn DiskFile>,
    /// The size of the file in bytes.
    pub size: u64,
    home: Home,
    life: LogLife,
    source: Source,
    aborted: Vec<AbortedTxn>,
    index_interval_bytes: u64,
}

impl Log {
    /// `None` if no sealed segment has this base offset.
    ///
    /// # Errors
    /// The disk failed.
    pub fn plan_replacement(&self, base: Offset) -> Result<Option<Replacement>, StorageError> {
        let index = self.segment_index(base.0);
        let Some(source) = self.sealed_at(base.0) else { return Ok(None) };
        self.check_whole(index)?;
        Ok(Some(Replacement {
            file: Arc::clone(self.segments[index].file(&self.home)?),
            size: source.size,
            home: self.home.clone(),
            life: self.life(),
            source,
            aborted: self.aborted_of(index)?,
            index_interval_bytes: self.config.index_interval_bytes,
        }))
    }

    /// Whether the segment is as it was. The caller must keep the cleaner away from now on.
    #[must_use]
    pub fn can_replace(&self, planned: &Replacement) -> bool {
        self.is_current(&planned.life)
            && self.sealed_at(planned.source.base) == Some(planned.source)
    }

    pub(super) fn sealed_at(&self, base: i64) -> Option<Source> {
        let [segment, next, ..] = &self.segments[self.segment_index(base)..] else { return None };
        (segment.base == base).then_some(Source { base, size: segment.size, end: next.base })
    }
}

impl Replacement {
    /// Writes the new segment for [`Log::swap_in`] from the batches in a file.
    ///
    /// # Errors
    /// The disk failed or is full. The new files are removed.
    pub fn write(self, batches: &Arc<dyn DiskFile>, len: u64) -> Result<Rewritten, StorageError> {
        let copied = Copied { file: batches, positions: 0..len, aborted: &self.aborted };
        let kinds = copied.write(&self.home, self.source.base, self.index_interval_bytes)?;
        Ok(Rewritten { life: self.life, sources: vec![self.source], size: len, kinds })
    }
}
