//! The disk as a log sees it: with the files that its backlog has not created or renamed yet.
//!
//! These files can only be opened and read. Code that lists, renames or removes files performs the backlog first.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kalda_env::disk::{Entry, Space};
use kalda_env::{Disk, DiskFile, OpenMode};

use super::Backlog;

impl Disk for Backlog {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        match self.held(path) {
            Some(held) => Ok(held),
            None if matches!(mode, OpenMode::Create | OpenMode::CreateNew) => {
                self.disk.open(path, mode)
            }
            None => self.by_name(path, |name| self.disk.open(name, mode)),
        }
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.held(path)
            .map_or_else(|| self.by_name(path, |name| self.disk.len(name)), |held| held.len())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.held(path)
            .and_then(|held| held.content())
            .map_or_else(|| self.by_name(path, |name| self.disk.read(name)), Ok)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_filesystem(path)
    }

    fn can_sync_filesystem(&self, path: &Path) -> bool {
        self.disk.can_sync_filesystem(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        self.disk.lock(path)
    }

    fn modified_ms(&self, path: &Path) -> Option<i64> {
        self.by_name(path, |name| {
            self.disk.modified_ms(name).ok_or_else(|| io::ErrorKind::NotFound.into())
        })
        .ok()
    }
}
