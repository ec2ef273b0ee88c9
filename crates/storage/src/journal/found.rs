//! The files that the previous run has left, while the logs copy their records from them.

use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_model::{Offset, TopicId};

use super::contents::{Contents, Stored};
use super::format::{self, BLOCK, Header};
use super::state::{GROUP_BYTES_MAX, Slot};
use super::{Journal, Key};
use crate::error::StorageError;

/// The records in the files of the previous run.
#[derive(Debug, Default)]
pub struct Found {
    files: Vec<Arc<dyn DiskFile>>,
    contents: Contents,
}

/// The records of one log: at least one piece.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Saved<'a> {
    files: &'a [Arc<dyn DiskFile>],
    pub(crate) pieces: &'a [Stored],
}

impl Found {
    /// Why acknowledged records may be missing, in logs that are not known.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.contents.damage()
    }

    /// Whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.contents.is_empty()
    }

    /// The logs that have records.
    pub fn logs(&self) -> impl Iterator<Item = Key> {
        self.contents.logs()
    }

    /// The offset behind the last record of a log.
    #[must_use]
    pub fn end_of(&self, key: Key) -> Option<Offset> {
        self.contents.of(key).last().map(|it| Offset(it.end))
    }

    pub(crate) fn saved(&self, topic: TopicId, partition: i32) -> Option<Saved<'_>> {
        let pieces = self.contents.of((topic, partition));
        (!pieces.is_empty()).then_some(Saved { files: &self.files, pieces })
    }
}

impl Saved<'_> {
    pub(crate) fn read(&self, stored: &Stored) -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; stored.bytes.len()];
        self.files[stored.file].read_exact_at(&mut bytes, stored.bytes.start as u64)?;
        Ok(bytes)
    }

    /// The offset up to which the pieces continue a log that ends at `log_end`.
    pub(crate) fn reach(&self, log_end: i64) -> i64 {
        let extend =
            |end: i64, it: &Stored| if it.piece.after <= end { end.max(it.end) } else { end };
        self.pieces.iter().fold(log_end, extend)
    }
}

impl Journal {
    /// Reads the files in the directory. They become this journal's files, so that a truncation still voids
    /// their records, until the keeper removes them.
    pub(super) fn take_over_files(&self) -> Result<Found, StorageError> {
        let (numbers, list) = (self.list_files()?, self.read_list()?);
        if numbers.is_empty() && list.is_none() {
            return Ok(Found::default());
        }
        let open = |number: &u32| {
            let path = self.path(*number);
            self.disk.open(&path, OpenMode::ReadWrite).map_err(StorageError::disk(path))
        };
        let files = numbers.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let contents = Contents::read(files.iter().map(|file| used_bytes(&**file)));
        let mut contents = contents.map_err(|error| self.failed(error))?;
        let (mut old, mut lacking) = (Vec::new(), list.unwrap_or_default());
        for ((number, file), used) in numbers.into_iter().zip(&files).zip(&contents.files) {
            let salt = match used.header {
                Header::Salt(salt) => salt,
                Header::Blank | Header::Damaged => 0,
                Header::Version(version) => {
                    let reason = format!(
                        "a later release wrote it (version {version}); start that release once, and stop it cleanly"
                    );
                    return Err(StorageError::corrupt(self.path(number), reason));
                }
            };
            let len = file.len().map_err(|error| self.failed(error))?;
            let is_used = used.has_groups || used.header == Header::Damaged;
            old.push((used.last, Slot { is_used, ..Slot::new(number, salt, len) }, file));
            if used.header != Header::Blank {
                lacking.retain(|listed| listed.0 != number || listed.1 > len);
            }
        }
        if let Some((number, _)) = lacking.first() {
            contents.damage =
                Some(format!("{} was removed or cut short", self.path(*number).display()));
        }
        old.sort_by_key(|(last, ..)| *last);
        let (mut writer, mut state) = (self.writer(), self.state());
        if let Some((Some((_, position)), slot, file)) = old.pop_if(|(last, ..)| last.is_some()) {
            writer.continue_at(Arc::clone(file), position as u64, contents.sequence);
            state.current = Some(slot);
        }
        state.full = old.into_iter().map(|(_, slot, _)| slot).collect();
        let end = |(key, stored): (&Key, &Vec<Stored>)| Some((*key, stored.last()?.end));
        state.on_old_files(contents.logs.iter().filter_map(end));
        state.keeps_files = contents.damage.is_some();
        Ok(Found { files, contents })
    }
}

/// Reads a file. Of one that was only prepared, the beginning is enough.
fn used_bytes(file: &dyn DiskFile) -> std::io::Result<Vec<u8>> {
    let len = usize::try_from(file.len()?).map_err(std::io::Error::other)?;
    let start = len.min(2 * GROUP_BYTES_MAX + BLOCK);
    let mut bytes = vec![0; start];
    file.read_exact_at(&mut bytes, 0)?;
    if format::has_group(&bytes) {
        bytes.resize(len, 0);
        file.read_exact_at(&mut bytes[start..], start as u64)?;
    }
    Ok(bytes)
}
