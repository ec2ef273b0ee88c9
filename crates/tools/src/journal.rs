//! Reads the journals of a log directory, for `dump-log` and `topic import`. It changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use kalda_records::{BatchIter, BatchView};
use kalda_storage::journal::contents::Contents;
use kalda_storage::journal::{FileName, Key};

/// Files of one journal, in memory: a running node overwrites them.
pub(crate) struct JournalFiles {
    files: Vec<Vec<u8>>,
    pub(crate) contents: Contents,
}

impl JournalFiles {
    pub(crate) fn read(paths: &[PathBuf]) -> io::Result<Self> {
        let files = paths.iter().map(fs::read).collect::<io::Result<Vec<_>>>()?;
        let contents = Contents::read(files.iter().cloned().map(io::Result::Ok))?;
        Ok(Self { files, contents })
    }

    /// The batches of a partition that no truncation has voided, each with its position in its file.
    pub(crate) fn batches(&self, key: Key) -> impl Iterator<Item = (usize, BatchView<'_>)> {
        self.contents.of(key).iter().flat_map(|stored| {
            let batches = BatchIter::new(&self.files[stored.file][stored.bytes.clone()]);
            let valid = batches.map_while(Result::ok).filter(|it| it.next_offset().0 <= stored.end);
            valid.scan(stored.bytes.start, |next, batch| {
                *next += batch.size();
                Some((*next - batch.size(), batch))
            })
        })
    }
}

/// The files of each journal in a directory.
pub(crate) fn find(dir: &Path) -> io::Result<BTreeMap<FileName, Vec<PathBuf>>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if let Some(name) = FileName::of(&path).filter(|_| path.is_file()) {
            found.entry(name).or_default().push(path);
        }
    }
    Ok(found)
}
