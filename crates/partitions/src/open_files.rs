//! The budget of file descriptors (`ulimit -n`).
//!
//! Connections get a fixed share. The files of partitions use the rest: to open another file, a
//! partition closes files of other partitions. A reserve stays free for the metadata log and for
//! files that are open only for a moment.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use kalda_env::blocking::Context;
use kalda_env::disk::{Entry, Space};
use kalda_env::{Disk, DiskFile, OpenMode, Shortage};
use parking_lot::Mutex;

use crate::hosted::HostedPartition;

/// How many additional partitions close their files at once, so that not every open must close
/// some.
const CLOSED_AT_ONCE: usize = 16;

/// "Too many open files".
const EMFILE: i32 = 24;

/// How the descriptors of the process are divided.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shares {
    /// `ulimit -n`.
    pub limit: usize,
    /// The maximum number of client connections.
    pub connections: usize,
    /// The number of descriptors that files of partitions leave free.
    reserve: usize,
}

impl Shares {
    /// Divides `limit` descriptors.
    pub fn of(limit: usize) -> Self {
        let reserve = (limit / 16).clamp(32, 1024).min(limit / 2);
        let files = limit / 4;
        Self { limit, connections: (limit - reserve - files).max(1), reserve }
    }

    /// How many logs may be closed at the same time. Each has up to four open files until then.
    pub fn logs_closed_together(self) -> usize {
        (self.limit / 16).clamp(1, 512)
    }
}

/// Which files of a partition to close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// Only files that nothing waits for.
    Synced,
    /// Also files that wait for a sync. They are synced in another way.
    All,
}

/// The open files of all partitions.
#[derive(Debug)]
pub struct OpenFiles {
    /// How the descriptors of the process are divided.
    pub shares: Shares,
    disk: Arc<dyn Disk>,
    /// Partitions that may have open files, in the order in which they opened them.
    holders: Mutex<VecDeque<Weak<HostedPartition>>>,
}

impl OpenFiles {
    /// The budget of a process that uses `disk`.
    pub fn new(disk: Arc<dyn Disk>) -> Arc<Self> {
        let shares = Shares::of(disk.open_files_max());
        Arc::new(Self { shares, disk, holders: Mutex::default() })
    }

    /// The disk for one partition.
    pub fn of_partition(self: &Arc<Self>) -> Arc<PartitionFiles> {
        let (holder, is_noted) = (OnceLock::new(), AtomicBool::new(false));
        Arc::new(PartitionFiles { all: Arc::clone(self), holder, is_noted })
    }

    /// Closes the files of `wanted` partitions, those without a pending sync first. Returns whether
    /// there were any.
    fn reclaim(&self, wanted: usize) -> bool {
        let mut closed = 0;
        for which in [Closing::Synced, Closing::All] {
            let holders = self.holders.lock().len();
            for _ in 0..holders {
                if closed == wanted {
                    return true;
                }
                let Some(holder) = self.holders.lock().pop_front() else { break };
                // A deleted partition has no open files.
                if holder.upgrade().is_none_or(|partition| partition.close_files(which)) {
                    closed += 1;
                } else {
                    self.holders.lock().push_back(holder);
                }
            }
        }
        closed > 0
    }

    /// How far the descriptor of a file reaches into the reserve, if it does. The kernel assigns
    /// the lowest free number, so all numbers below it are in use.
    fn taken_from_reserve(&self, file: &dyn DiskFile) -> Option<usize> {
        let number = usize::try_from(file.as_fd()?.as_raw_fd()).ok()?;
        number.checked_sub(self.shares.limit - self.shares.reserve)
    }
}

/// The disk for the log of one partition.
#[derive(Debug)]
pub struct PartitionFiles {
    all: Arc<OpenFiles>,
    holder: OnceLock<Weak<HostedPartition>>,
    /// Whether the partition is in `holders`.
    is_noted: AtomicBool,
}

impl PartitionFiles {
    /// Sets the partition that uses the log.
    pub fn set_holder(&self, partition: &Weak<HostedPartition>) {
        let _set_once = self.holder.set(Weak::clone(partition));
    }

    /// Called after the partition has closed its files.
    pub fn on_closed(&self) {
        self.is_noted.store(false, Ordering::Release);
    }

    fn note(&self) {
        if let Some(holder) = self.holder.get()
            && !self.is_noted.swap(true, Ordering::AcqRel)
        {
            self.all.holders.lock().push_back(Weak::clone(holder));
        }
    }
}

impl Disk for PartitionFiles {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.note();
        let all = &self.all;
        let opened = match all.disk.open(path, mode) {
            Err(error)
                if Shortage::of(&error) == Some(Shortage::Descriptors)
                    && all.reclaim(CLOSED_AT_ONCE) =>
            {
                all.disk.open(path, mode)
            }
            opened => opened,
        }?;
        if let Some(taken) = all.taken_from_reserve(&*opened)
            && !all.reclaim(taken + CLOSED_AT_ONCE)
            && taken >= all.shares.reserve / 2
            && Context::current() == Context::EventLoop
            && !all.disk.can_sync_filesystem(path)
        {
            // Only the flusher can make files ready to be closed, and it needs descriptors for that.
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        Ok(opened)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.all.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.all.disk.list(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.all.disk.len(path)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self.all.disk.read(path) {
            Err(error)
                if Shortage::of(&error) == Some(Shortage::Descriptors)
                    && self.all.reclaim(CLOSED_AT_ONCE) =>
            {
                self.all.disk.read(path)
            }
            read => read,
        }
    }

    fn modified_ms(&self, path: &Path) -> Option<i64> {
        self.all.disk.modified_ms(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.all.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.all.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.all.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.all.disk.sync_dir(path)
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        self.all.disk.sync_filesystem(path)
    }

    fn can_sync_filesystem(&self, path: &Path) -> bool {
        self.all.disk.can_sync_filesystem(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.all.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        self.all.disk.lock(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_is_enough_for_connections_and_files() {
        for limit in [64, 256, 1024, 4096, 20_000, 1 << 20, usize::MAX] {
            let Shares { connections, reserve, .. } = Shares::of(limit);
            let files = limit - reserve - connections;
            assert!(connections > 0 && reserve >= 32, "{limit}");
            assert!(files >= limit / 4, "{limit}");
        }
        assert_eq!(Shares::of(1024).connections, 704);
    }
}
