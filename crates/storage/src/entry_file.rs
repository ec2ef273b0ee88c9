//! A file of fixed-size entries that grows at its end: the base of the three indexes.
//!
//! New entries are collected in memory and written some hundred at a time. Lookups search both
//! parts. The file is opened on first use and can be closed at any time. Entries in memory can be
//! rebuilt from the log, so the file is synced only when the segment is sealed.

use std::io;
use std::sync::{Arc, OnceLock};

use kalda_env::{DiskFile, OpenMode};

use crate::cached;
use crate::error::StorageError;
use crate::names::At;

/// Entries in memory are written when they have this size.
const PENDING_BYTES_MAX: usize = 4096;
/// The number of entries that a lookup reads at once.
const WINDOW_ENTRIES: usize = 256;

/// A file with entries of `N` bytes.
#[derive(Debug, Default)]
pub(crate) struct EntryFile<const N: usize> {
    /// Stays known when the file is closed, so that appends need not open it.
    stored: OnceLock<Stored>,
    file: OnceLock<Arc<dyn DiskFile>>,
    pending: Vec<u8>,
}

/// The state of the file.
#[derive(Clone, Copy, Debug)]
struct Stored {
    entries: u32,
    /// Whether the file exists and belongs to this segment.
    is_there: bool,
    /// Whether the file should exist and does not.
    is_missing: bool,
}

/// Recognises the first entries of a file: their number, and the checksum of the last one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Fingerprint {
    pub(crate) len: u32,
    pub(crate) crc: u32,
}

impl Stored {
    const NOTHING: Self = Self { entries: 0, is_there: false, is_missing: false };
}

impl<const N: usize> EntryFile<N> {
    /// For a new segment: no entries. A file that an earlier run left under its name is ignored.
    pub(crate) fn empty() -> Self {
        Self { stored: OnceLock::from(Stored::NOTHING), ..Self::default() }
    }

    /// The number of entries.
    pub(crate) fn len(&self, at: At<'_>) -> Result<usize, StorageError> {
        Ok(self.stored_len(at)? + self.pending.len() / N)
    }

    /// The entry at `index`, which must be less than the length.
    pub(crate) fn entry(&self, at: At<'_>, index: usize) -> Result<[u8; N], StorageError> {
        let mut entry = [0; N];
        if let Some(pending) = index.checked_sub(self.stored_len(at)?) {
            entry.copy_from_slice(&self.pending[pending * N..][..N]);
        } else {
            let read = cached::peek(self.opened(at)?, &mut entry, (index * N) as u64);
            read.map_err(|error| at.failed(error))?;
        }
        Ok(entry)
    }

    /// All entries, with one read.
    pub(crate) fn all(&self, at: At<'_>) -> Result<Vec<[u8; N]>, StorageError> {
        let mut entries = vec![[0; N]; self.stored_len(at)?];
        if !entries.is_empty() {
            let read = cached::read(self.opened(at)?, entries.as_flattened_mut(), 0);
            read.map_err(|error| at.failed(error))?;
        }
        entries.extend_from_slice(self.pending.as_chunks().0);
        Ok(entries)
    }

    /// The number of entries that satisfy `before`, and the last of them. These entries come first
    /// in the file. `guess` is their expected share of all entries; if it is nearly right, one read
    /// is enough.
    pub(crate) fn last_before(
        &self,
        at: At<'_>,
        guess: f64,
        before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<(usize, Option<[u8; N]>), StorageError> {
        let stored = self.stored_len(at)?;
        let (pending, _) = self.pending.as_chunks::<N>();
        let in_memory = pending.partition_point(&before);
        if let Some(last) = in_memory.checked_sub(1) {
            return Ok((stored + in_memory, Some(pending[last])));
        }
        if stored == 0 {
            return Ok((0, None));
        }
        let file = self.opened(at)?;
        let mut window = [[0; N]; WINDOW_ENTRIES];
        let (mut low, mut high, mut last) = (0, stored, None);
        let mut probe = (stored as f64 * guess) as usize;
        while low < high {
            let begin = probe.saturating_sub(WINDOW_ENTRIES / 2);
            let begin = begin.min(high.saturating_sub(WINDOW_ENTRIES)).max(low);
            let window = &mut window[..WINDOW_ENTRIES.min(high - begin)];
            let read = cached::peek(file, window.as_flattened_mut(), (begin * N) as u64);
            read.map_err(|error| at.failed(error))?;
            let inside = window.partition_point(&before);
            match inside.checked_sub(1) {
                None => high = begin,
                Some(found) => {
                    low = begin + inside;
                    last = Some(window[found]);
                    if inside < window.len() {
                        break;
                    }
                }
            }
            probe = low + (high - low) / 2;
        }
        Ok((low, last))
    }

    /// Writes the entries in memory if there are enough of them. Call it before
    /// [`EntryFile::push`].
    pub(crate) fn make_room(&mut self, at: At<'_>) -> Result<(), StorageError> {
        if self.pending.len() < PENDING_BYTES_MAX { Ok(()) } else { self.write_out(at) }
    }

    /// Adds an entry in memory.
    pub(crate) fn push(&mut self, entry: [u8; N]) {
        self.pending.extend_from_slice(&entry);
    }

    /// Writes the entries in memory. Creates the file if necessary.
    pub(crate) fn write_out(&mut self, at: At<'_>) -> Result<(), StorageError> {
        let pending = std::mem::take(&mut self.pending);
        let written = self.write(at, &pending);
        if written.is_err() {
            self.pending = pending;
        }
        written
    }

    /// Writes the entries in memory, if there are any, and describes all entries.
    pub(crate) fn store(&mut self, at: At<'_>) -> Result<Fingerprint, StorageError> {
        if self.is_pending() {
            self.write_out(at)?;
        }
        self.fingerprint(at, self.stored(at)?.entries)
    }

    /// Whether the file has the entries that [`EntryFile::store`] has described.
    pub(crate) fn begins_with(&self, at: At<'_>, known: Fingerprint) -> Result<bool, StorageError> {
        Ok(known.len <= self.stored(at)?.entries && self.fingerprint(at, known.len)? == known)
    }

    fn fingerprint(&self, at: At<'_>, len: u32) -> Result<Fingerprint, StorageError> {
        let last = len.checked_sub(1).map(|last| self.entry(at, last as usize)).transpose()?;
        Ok(Fingerprint { len, crc: last.map_or(0, |entry| kalda_records::crc32c(&entry)) })
    }

    fn write(&mut self, at: At<'_>, bytes: &[u8]) -> Result<(), StorageError> {
        let stored = self.stored(at)?;
        if !stored.is_there {
            let file = at.home.disk.open(&at.path(), OpenMode::Create);
            let file = file.map_err(|error| at.failed(error))?;
            file.set_len(0).map_err(|error| at.failed(error))?;
            self.file = OnceLock::from(file);
            self.set_len(0);
        }
        let entries = stored.entries as usize;
        let written = self.opened(at)?.write_all_at(bytes, (entries * N) as u64);
        written.map_err(|error| at.failed(error))?;
        self.set_len(entries + bytes.len() / N);
        Ok(())
    }

    /// Keeps only the first `len` entries, in memory and on disk.
    pub(crate) fn truncate(&mut self, at: At<'_>, len: usize) -> Result<(), StorageError> {
        if len < self.stored_len(at)? {
            let cut = self.opened(at)?.set_len((len * N) as u64);
            cut.map_err(|error| at.failed(error))?;
            self.set_len(len);
        }
        let stored = self.stored_len(at)?;
        self.pending.truncate((len - stored) * N);
        Ok(())
    }

    /// Removes all entries, in memory and on disk.
    pub(crate) fn clear(&mut self, at: At<'_>) -> Result<(), StorageError> {
        self.pending.clear();
        if self.stored(at)?.is_there {
            self.opened(at)?.set_len(0).map_err(|error| at.failed(error))?;
            self.set_len(0);
        } else {
            self.stored = OnceLock::from(Stored::NOTHING);
        }
        Ok(())
    }

    /// Whether a lookup has found that the file of an existing segment is missing.
    pub(crate) fn is_missing(&self) -> bool {
        self.stored.get().is_some_and(|stored| stored.is_missing)
    }

    /// The number of entries in the file, as far as that is known without the disk.
    pub(crate) fn known_len(&self) -> u32 {
        self.stored.get().map_or(0, |stored| stored.entries)
    }

    /// Whether entries in memory have to be written.
    pub(crate) fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The file, opened if necessary; `None` if it does not exist.
    pub(crate) fn file(&self, at: At<'_>) -> Result<Option<&Arc<dyn DiskFile>>, StorageError> {
        if self.stored(at)?.is_there { self.opened(at).map(Some) } else { Ok(None) }
    }

    /// Closes the file. Entries in memory stay there.
    pub(crate) fn close(&mut self) {
        self.file = OnceLock::new();
    }

    fn set_len(&mut self, entries: usize) {
        let entries = u32::try_from(entries).expect("an index has at most as many bytes");
        self.stored = OnceLock::from(Stored { entries, is_there: true, is_missing: false });
    }

    fn stored_len(&self, at: At<'_>) -> Result<usize, StorageError> {
        Ok(self.stored(at)?.entries as usize)
    }

    fn stored(&self, at: At<'_>) -> Result<Stored, StorageError> {
        self.stored.get().map_or_else(|| self.read_stored(at), |stored| Ok(*stored))
    }

    /// Reads the state of the file. A crash may have left an incomplete entry at its end, which is
    /// ignored.
    #[cold]
    fn read_stored(&self, at: At<'_>) -> Result<Stored, StorageError> {
        let stored = match at.home.disk.open(&at.path(), OpenMode::ReadWrite) {
            Ok(file) => {
                let len = file.len().map_err(|error| at.failed(error))?;
                let entries = u32::try_from(len / N as u64);
                let entries = entries.map_err(|error| at.failed(io::Error::other(error)))?;
                let _opened_meanwhile = self.file.set(file);
                Stored { entries, is_there: true, is_missing: false }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Stored { is_missing: true, ..Stored::NOTHING }
            }
            Err(error) => return Err(at.failed(error)),
        };
        Ok(*self.stored.get_or_init(|| stored))
    }

    /// The existing file, opened if necessary.
    fn opened(&self, at: At<'_>) -> Result<&Arc<dyn DiskFile>, StorageError> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = at.home.disk.open(&at.path(), OpenMode::ReadWrite);
        let file = file.map_err(|error| at.failed(error))?;
        Ok(self.file.get_or_init(|| file))
    }
}

#[cfg(test)]
mod tests {
    use kalda_env::FsDisk;

    use super::*;
    use crate::names::Home;

    /// The result does not depend on the guess, or on which entries are still in memory.
    #[test]
    fn a_lookup_finds_the_last_entry_before() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::new(Arc::new(FsDisk), directory.path().into());
        let at = home.at(0, crate::names::INDEX);
        let mut entries = EntryFile::<8>::empty();
        let count = 3 * WINDOW_ENTRIES as u64 + 100;
        for value in 0..count {
            entries.push((2 * value).to_be_bytes());
            if value == count - 50 {
                entries.write_out(at).unwrap();
            }
        }
        let mut searched: Vec<u64> = (0..2 * count + 3).step_by(37).collect();
        searched.extend([0, 1, 2, 2 * count - 2, 2 * count - 1, 2 * count]);
        for limit in searched {
            let expected = limit.div_ceil(2).min(count);
            for guess in [f64::NAN, -1.0, 0.0, limit as f64 / (2 * count) as f64, 0.5, 1.0, 9.0] {
                let before = |entry: &[u8; 8]| u64::from_be_bytes(*entry) < limit;
                let (found, last) = entries.last_before(at, guess, before).unwrap();
                assert_eq!(found as u64, expected, "limit {limit}, guess {guess}");
                let last = last.map(u64::from_be_bytes);
                assert_eq!(last, expected.checked_sub(1).map(|index| 2 * index));
            }
        }
    }
}
