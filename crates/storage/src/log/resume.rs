//! The resume point: the place in a segment from which a recovery reads, instead of the segment's beginning.
//!
//! The file `kalda-resume-point` has what a scan would have learnt up to there: the lengths of the indexes,
//! the newest timestamp and the producers. It is written after the segment and its indexes are synced, and
//! needs no sync itself. A recovery that finds it damaged, or finds other files than it describes, reads the
//! whole segment: Kafka and earlier releases ignore the file, and may have changed the log.

use std::io::ErrorKind;
use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_records::crc32c;

use super::{Log, RecoveryReport};
use crate::error::{Blame, StorageError};
use crate::names::RESUME_POINT;
use crate::producers::snapshot;
use crate::segment::Prefix;

/// Reading fewer bytes takes less time than storing a resume point.
pub(crate) const RESUME_BYTES_MIN: u64 = 4 << 20;
const VERSION: i64 = 1;

/// A resume point and the index files, which must be synced before it is stored.
type Prepared = (Vec<u8>, Vec<Arc<dyn DiskFile>>);

impl Log {
    /// How much of the active segment a recovery would read.
    pub(super) fn unchecked_bytes(&self) -> u64 {
        let behind = self.resumes_at.map_or(u64::MAX, |at| self.unsynced.bytes.saturating_sub(at));
        behind.min(self.active().size)
    }

    /// Describes the end of the log. Its leader epochs and earlier segments must be synced.
    pub(super) fn prepare_resume_point(&mut self) -> Result<Prepared, StorageError> {
        let (home, end) = (self.home.clone(), self.log_end);
        let (prefix, indexes) = self.active_mut().prefix(&home, end)?;
        let numbers = [VERSION, self.active().base].into_iter().chain(prefix.to_numbers());
        let mut body: Vec<u8> = numbers.flat_map(i64::to_be_bytes).collect();
        body.extend_from_slice(&snapshot::encode(&self.producers));
        Ok(([&crc32c(&body).to_be_bytes()[..], &body].concat(), indexes))
    }

    /// `bytes` is the number of bytes that were appended before it since the log was opened.
    pub(super) fn store_resume_point(&mut self, content: &[u8], bytes: u64) {
        self.resumes_at = Some(bytes);
        let path = self.home.dir.join(RESUME_POINT);
        let stored = self.home.disk.open(&path, OpenMode::Create).and_then(|file| {
            file.write_all_at(content, 0)?;
            file.set_len(content.len() as u64)
        });
        if let Err(error) = stored {
            tracing::debug!("{} was not written: {error}", path.display());
        }
    }

    /// Stores a resume point behind what a recovery has read, if that was much.
    pub(super) fn resume_behind(&mut self, report: &RecoveryReport) -> Result<(), StorageError> {
        let read_bytes = report.scanned_bytes.min(self.active().size);
        if read_bytes < RESUME_BYTES_MIN || !self.unsynced.has_only_records() {
            return Ok(());
        }
        let (resume, indexes) = match self.prepare_resume_point() {
            Err(error) if error.blame() != Blame::Disk => return Ok(()),
            prepared => prepared?,
        };
        let synced = indexes.iter().try_for_each(|file| file.sync_data());
        synced.map_err(StorageError::disk(&self.home.dir))?;
        self.store_resume_point(&resume, 0);
        Ok(())
    }

    /// Call it before batches or index entries are removed.
    pub(super) fn drop_resume_point(&mut self) -> Result<(), StorageError> {
        if self.resumes_at.is_none() {
            return Ok(());
        }
        let path = self.home.dir.join(RESUME_POINT);
        match self.home.disk.remove_file(&path) {
            Err(source) if source.kind() != ErrorKind::NotFound => {
                return Err(StorageError::Disk { path, source });
            }
            _ => self.resumes_at = None,
        }
        Ok(())
    }

    /// Takes the state at the resume point, if that is in the segment `first` or a later one. Returns the
    /// index of its segment, and the position in it.
    pub(super) fn go_to_resume_point(
        &mut self,
        first: usize,
    ) -> Result<Option<(usize, u64)>, StorageError> {
        if self.resumes_at.is_none() {
            return Ok(None);
        }
        let found = match self.try_resume_point(first) {
            Err(error) if error.blame() == Blame::Files => None,
            found => found?,
        };
        if found.is_none() {
            self.drop_resume_point()?;
        }
        Ok(found)
    }

    fn try_resume_point(&mut self, first: usize) -> Result<Option<(usize, u64)>, StorageError> {
        let path = self.home.dir.join(RESUME_POINT);
        let bytes = self.home.disk.read(&path).map_err(StorageError::disk(&path))?;
        let Some((base, prefix, producers)) = decode(&bytes) else { return Ok(None) };
        let Ok(mut producers) = snapshot::decode(producers) else { return Ok(None) };
        let (index, home) = (self.segment_index(base), self.home.clone());
        let segment = &mut self.segments[index];
        if index < first || segment.base != base || !segment.resume_at(&home, &prefix)? {
            return Ok(None);
        }
        producers.on_snapshot_loaded();
        (self.producers, self.log_end) = (producers, prefix.end_offset);
        Ok(Some((index, prefix.size)))
    }
}

/// The base offset of the segment, its beginning, and the snapshot of the producers.
fn decode(bytes: &[u8]) -> Option<(i64, Prefix, &[u8])> {
    let (crc, body) = bytes.split_first_chunk::<4>()?;
    let (numbers, producers) = body.split_at_checked(8 * (2 + Prefix::NUMBERS))?;
    let numbers: Vec<i64> = numbers.as_chunks().0.iter().copied().map(i64::from_be_bytes).collect();
    let [VERSION, base, prefix @ ..] = &numbers[..] else { return None };
    let prefix = Prefix::from_numbers(prefix.try_into().ok()?)?;
    (crc32c(body).to_be_bytes() == *crc).then_some((*base, prefix, producers))
}
