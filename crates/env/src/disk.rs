//! The file system, as far as logs and checkpoints need it.
//!
//! Storage takes an `Arc<dyn Disk>`, so that tests can simulate failed writes, full disks and power
//! cuts. Names from client requests must be validated before they become part of a path.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut, Read as _};
use std::mem::MaybeUninit;
use std::num::NonZeroU64;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use rustix::fs::{Advice, AtFlags, FileType, Mode, OFlags, RawDir, fadvise, statat, statvfs};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};
use rustix::process::{Resource, getrlimit};

use crate::shortage::sync_failed;

mod delay;
mod lock;

pub use delay::BENCH_SYNC_MS;

/// How a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// It must exist; writes fail.
    Read,
    /// It must exist.
    ReadWrite,
    /// It is created if it does not exist.
    Create,
    /// It must not exist.
    CreateNew,
}

/// One entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Its file name. Entries whose name is not UTF-8 are left out.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// The size of the file system that contains a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// Its bytes; 0 if it reports no size, like a tmpfs without a limit.
    pub total: u64,
    /// The bytes that are free for unprivileged processes; the largest number if it reports no size.
    pub usable: u64,
    /// `None` if it reports no number, like btrfs.
    pub inodes: Option<Inodes>,
}

/// The inodes of a file system. Each file and each directory takes one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Inodes {
    /// All of them.
    pub total: u64,
    /// Those that are free for unprivileged processes.
    pub usable: u64,
}

impl Space {
    /// Whether fewer than `count` files can be created.
    #[must_use]
    pub fn has_fewer_inodes_than(self, count: u64) -> bool {
        self.inodes.is_some_and(|inodes| inodes.usable < count)
    }
}

/// A file system.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a directory and its parents.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// A file's size in bytes.
    fn len(&self, path: &Path) -> io::Result<u64>;
    /// Renames a file and replaces an existing one. Durable after [`Disk::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes all files durable on the file system of a locked log directory, with one call
    /// (`syncfs`). `path` is the directory or a path in it. Returns an error if any write to this
    /// file system has failed since the directory was locked, also to files that are closed.
    fn sync_filesystem(&self, path: &Path) -> io::Result<()>;
    /// Whether [`Disk::sync_filesystem`] is as safe for this path as a sync of each file. If not,
    /// sync each file before it is closed.
    fn can_sync_filesystem(&self, _path: &Path) -> bool {
        true
    }
    /// Whether a sync costs nothing at this path, because the file system is in memory.
    fn has_free_syncs(&self, _path: &Path) -> bool {
        false
    }
    /// The size and free space of the file system that contains a path.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Takes an exclusive lock on a file until the file is dropped. Creates the file if needed.
    /// `None` if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>>;

    /// When a file was last written, in milliseconds since 1970, if the file system tells it.
    fn modified_ms(&self, _path: &Path) -> Option<i64> {
        None
    }

    /// How many files and connections the process may have open at a time.
    fn open_files_max(&self) -> usize {
        usize::MAX
    }

    /// Whether the path exists.
    fn exists(&self, path: &Path) -> bool {
        self.len(path).is_ok()
    }

    /// Reads a whole file. For small files.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Writes the new content of a small file to a temporary file beside it, without a sync.
    /// Returns the temporary file and its path.
    fn write_aside(&self, path: &Path, content: &[u8]) -> io::Result<(PathBuf, Arc<dyn DiskFile>)> {
        let aside = path.with_added_extension("tmp");
        let file = self.open(&aside, OpenMode::Create)?;
        file.set_len(0)?;
        file.write_all_at(content, 0)?;
        Ok((aside, file))
    }

    /// Replaces a small file atomically: after a crash it has either the old or the new content.
    /// Writes a temporary file, syncs it, renames it and syncs the directory.
    fn replace(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let (aside, file) = self.write_aside(path, content)?;
        file.sync_data()?;
        self.rename(&aside, path)?;
        match path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => self.sync_dir(parent),
            _ => self.sync_dir(Path::new(".")),
        }
    }
}

/// An open file. Reads and writes take a position, so that threads can share it.
pub trait DiskFile: Send + Sync + Debug {
    /// Reads up to `bytes.len()` bytes; 0 at the end of the file.
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes all of `bytes`.
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    /// Writes `parts` one after the other.
    fn write_all_parts_at(&self, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
        for part in parts {
            self.write_all_at(part, position)?;
            position += part.len() as u64;
        }
        Ok(())
    }
    /// Makes content and size durable. After an error the contents of the file are unknown: a failed sync is
    /// never a [`crate::Shortage`].
    fn sync_data(&self) -> io::Result<()>;
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// The size in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the byte can be read without waiting for the disk. `true` if this is unknown.
    fn is_cached(&self, _position: u64) -> bool {
        true
    }
    /// Like [`DiskFile::read_exact_at`], but returns `false` instead of waiting for the disk.
    fn read_cached_at(&self, bytes: &mut [u8], position: u64) -> io::Result<bool> {
        if !self.is_cached(position) {
            return Ok(false);
        }
        self.read_exact_at(bytes, position).map(|()| true)
    }
    /// Begins to read up to 128 KiB into the page cache, and does not wait for them.
    ///
    /// Any other read that misses begins the kernel's read-ahead, which can grow to megabytes at a time. The syncs of
    /// producers queue behind it. See `page_cache_sync_ra` in <https://github.com/torvalds/linux/blob/v6.12/mm/readahead.c>.
    fn prefetch(&self, _position: u64, _len: u64) {}
    /// Reads a range into the page cache and waits for it.
    fn read_ahead(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// Removes a range from the page cache, because it will not be read again soon.
    fn forget(&self, _position: u64, _len: u64) {}
    /// The file descriptor for `sendfile`, if there is one.
    fn as_fd(&self) -> Option<BorrowedFd<'_>>;

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads exactly `bytes.len()` bytes.
    fn read_exact_at(&self, mut bytes: &mut [u8], mut position: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let read = self.read_at(bytes, position)?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            bytes = &mut bytes[read..];
            position += read as u64;
        }
        Ok(())
    }
}

/// The system's file systems.
#[derive(Debug, Default, Clone, Copy)]
pub struct FsDisk;

impl Disk for FsDisk {
    fn open_files_max(&self) -> usize {
        let limit = getrlimit(Resource::Nofile).current;
        limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let flags = match mode {
            OpenMode::Read => OFlags::RDONLY,
            OpenMode::ReadWrite => OFlags::RDWR,
            OpenMode::Create => OFlags::RDWR | OFlags::CREATE,
            OpenMode::CreateNew => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
        };
        Ok(Arc::new(FsFile::new(open_quietly(path, flags)?.into())))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let dir = open_quietly(path, OFlags::DIRECTORY)?;
        let mut entries = Vec::new();
        let mut buffer = [MaybeUninit::uninit(); LIST_BYTES];
        let mut found = RawDir::new(&dir, &mut buffer);
        while let Some(entry) = found.next() {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { continue };
            if [".", ".."].contains(&name) {
                continue;
            }
            let is_dir = match entry.file_type() {
                // Some file systems do not keep the type with the name.
                FileType::Unknown => {
                    let stat = statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)?;
                    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
                }
                kind => kind == FileType::Directory,
            };
            entries.push(Entry { name: name.to_owned(), is_dir });
        }
        Ok(entries)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut file = File::from(open_quietly(path, OFlags::empty())?);
        // Most of these files fit into one page. Within a page, a short read means the end.
        let mut page = [0; PAGE_BYTES];
        let read = file.read(&mut page)?;
        let mut bytes = page[..read].to_vec();
        if read == page.len() {
            file.read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn modified_ms(&self, path: &Path) -> Option<i64> {
        let modified = fs::metadata(path).ok()?.modified().ok()?;
        modified.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis().try_into().ok()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        ended(File::open(path)?.sync_all())
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        let locked = locked_above(path).ok_or_else(|| {
            io::Error::other(format!("{} is not in a locked directory", path.display()))
        })?;
        locked.sync(|file| syncfs(file, &rustix::system::uname().release().to_string_lossy()))
    }

    fn can_sync_filesystem(&self, path: &Path) -> bool {
        static REPORTS: OnceLock<bool> = OnceLock::new();
        let reports = || has_syncfs_errors(&rustix::system::uname().release().to_string_lossy());
        let kind = || Some(rustix::fs::fstatfs(&locked_above(path)?.file).ok()?.f_type as u32);
        *REPORTS.get_or_init(reports) && kind().is_some_and(|it| WITH_SAFE_SYNCFS.contains(&it))
    }

    fn has_free_syncs(&self, path: &Path) -> bool {
        let kind = rustix::fs::statfs(path).map(|it| it.f_type as u32);
        kind.is_ok_and(|it| IN_MEMORY.contains(&it)) && std::env::var_os(BENCH_SYNC_MS).is_none()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let stat = statvfs(path)?;
        let total = stat.f_blocks.saturating_mul(stat.f_frsize);
        let usable = if total > 0 { stat.f_bavail.saturating_mul(stat.f_frsize) } else { u64::MAX };
        // Some network file systems count only the used inodes, and report -1 as free.
        let has_inodes = stat.f_files > 0 && stat.f_favail <= stat.f_files;
        let inodes = has_inodes.then_some(Inodes { total: stat.f_files, usable: stat.f_favail });
        Ok(Space { total, usable, inodes })
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let Some(file) = lock::exclusive(path)? else { return Ok(None) };
        let file = Arc::new(FsFile::new(file));
        let mut locked = LOCKED.lock().unwrap_or_else(PoisonError::into_inner);
        locked.retain(|(_, file)| file.strong_count() > 0);
        let dir = path.parent().unwrap_or(Path::new("")).to_owned();
        locked.push((dir, Arc::downgrade(&file)));
        Ok(Some(file))
    }
}

/// The result of a sync.
fn ended(synced: io::Result<()>) -> io::Result<()> {
    delay::after_sync();
    synced.map_err(sync_failed)
}

/// The buffer for the names in a directory.
const LIST_BYTES: usize = 8 << 10;
const PAGE_BYTES: usize = 4 << 10;

/// Opens a path. If possible, reads do not change its access time: after each append, that would change the
/// inode again.
fn open_quietly(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    /// Only the owner of a file may do that.
    static IS_REFUSED: AtomicBool = AtomicBool::new(false);
    let open = |flags| {
        let mode = Mode::from_raw_mode(0o666);
        retry_on_intr(|| rustix::fs::open(path, flags | OFlags::CLOEXEC, mode))
    };
    if !IS_REFUSED.load(Ordering::Relaxed) {
        match open(flags | OFlags::NOATIME) {
            Err(Errno::PERM) => IS_REFUSED.store(true, Ordering::Relaxed),
            opened => return Ok(opened?),
        }
    }
    Ok(open(flags)?)
}

/// The lock files of this process, with their directories.
///
/// `syncfs` reports a failed write only once for each descriptor, and never to one that was opened
/// after another caller has seen the error. So every log directory needs a descriptor that is open from the
/// start, which its lock file is.
static LOCKED: Mutex<Vec<(PathBuf, Weak<FsFile>)>> = Mutex::new(Vec::new());

/// The lock file of the locked directory that contains `path`.
fn locked_above(path: &Path) -> Option<Arc<FsFile>> {
    let locked = LOCKED.lock().unwrap_or_else(PoisonError::into_inner);
    let above = locked.iter().filter(|(dir, _)| path.starts_with(dir));
    let files = above.filter_map(|(dir, file)| Some((dir, file.upgrade()?)));
    files.max_by_key(|(dir, _)| dir.as_os_str().len()).map(|(_, file)| file)
}

/// The types of ext4, xfs and btrfs in `statfs`. Elsewhere `syncfs` can succeed without a write: on a
/// suspended pool of ZFS, and on most mounts of FUSE.
///
/// <https://man7.org/linux/man-pages/man2/statfs.2.html>, <https://github.com/openzfs/zfs/issues/17416>,
/// `fuse_sync_fs` in <https://github.com/torvalds/linux/blob/master/fs/fuse/inode.c>
const WITH_SAFE_SYNCFS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
/// The types of tmpfs and ramfs.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// Whether `syncfs` reports failed writes: since Linux 5.8.
fn has_syncfs_errors(release: &str) -> bool {
    version(release) >= [5, 8]
}

/// Before Linux 5.17, `syncfs` drops the errors of the file system's own journal, and of the flush of the
/// disk's cache. A release does not show whether it has the backport. So there the empty lock file is changed and
/// synced too, which repeats both steps and reports them. <https://github.com/torvalds/linux/commit/5679897eb104>
fn syncfs(lock: &File, release: &str) -> io::Result<()> {
    rustix::fs::syncfs(lock)?;
    if version(release) < [5, 17] {
        lock.set_len(0)?;
        lock.sync_all()?;
    }
    Ok(())
}

fn version(release: &str) -> [u32; 2] {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    [(); 2].map(|()| numbers.next().and_then(|it| it.parse().ok()).unwrap_or(0))
}

#[derive(Debug)]
struct FsFile {
    file: File,
    /// Whether a sync has failed. Locked during a sync.
    has_failed: Mutex<bool>,
}

impl FsFile {
    fn new(file: File) -> Self {
        Self { file, has_failed: Mutex::new(false) }
    }

    fn read_without_wait(&self, bytes: &mut [u8], position: u64) -> rustix::io::Result<usize> {
        let parts = &mut [IoSliceMut::new(bytes)];
        rustix::io::preadv2(&self.file, parts, position, ReadWriteFlags::NOWAIT)
    }

    /// Linux reports a failed write to only one sync of a descriptor. Another thread that syncs the same one
    /// must not get success. <https://docs.kernel.org/core-api/errseq.html>
    fn sync(&self, sync: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.has_failed.lock().unwrap_or_else(PoisonError::into_inner);
        if *has_failed {
            return Err(io::Error::other("an earlier sync has failed"));
        }
        let synced = sync(&self.file);
        *has_failed = synced.is_err();
        drop(has_failed);
        ended(synced)
    }
}

/// The most parts in one system call. A batch has two.
const PARTS_PER_CALL: usize = 4;

/// For one call, Linux reads at most the read-ahead size of the device, which is 128 KiB by default
/// (`force_page_cache_ra` in `mm/readahead.c`).
const ADVISED_LEN: usize = 128 * 1024;

impl DiskFile for FsFile {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(bytes, position) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, position)
    }

    fn write_all_parts_at(&self, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
        for parts in parts.chunks(PARTS_PER_CALL) {
            let mut slices = [IoSlice::new(&[]); PARTS_PER_CALL];
            for (slice, part) in slices.iter_mut().zip(parts) {
                *slice = IoSlice::new(part);
            }
            let mut rest = &mut slices[..parts.len()];
            IoSlice::advance_slices(&mut rest, 0);
            while !rest.is_empty() {
                match rustix::io::pwritev(&self.file, rest, position) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => {
                        IoSlice::advance_slices(&mut rest, written);
                        position += written as u64;
                    }
                    Err(rustix::io::Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(File::sync_data)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn is_cached(&self, position: u64) -> bool {
        self.prefetch(position, 1);
        // A file system without non-blocking reads returns another error.
        self.read_without_wait(&mut [0], position) != Err(Errno::AGAIN)
    }

    fn read_cached_at(&self, bytes: &mut [u8], position: u64) -> io::Result<bool> {
        match self.read_without_wait(bytes, position) {
            Ok(read) => Ok(read == bytes.len()),
            Err(Errno::AGAIN) => Ok(false),
            Err(_) => self.read_exact_at(bytes, position).map(|()| true),
        }
    }

    fn prefetch(&self, position: u64, len: u64) {
        if let Some(len) = NonZeroU64::new(len) {
            // This is only a hint: failures do not matter.
            let _ = fadvise(&self.file, position, Some(len), Advice::WillNeed);
        }
    }

    fn read_ahead(&self, position: u64, len: u64) -> io::Result<()> {
        let end = position + len;
        for start in (position..end).step_by(ADVISED_LEN) {
            let len = NonZeroU64::new((end - start).min(ADVISED_LEN as u64));
            fadvise(&self.file, start, len, Advice::WillNeed)?;
        }
        if len == 0 {
            return Ok(());
        }
        // `fadvise` returns at once. Pages are read in order, so reading the last one waits for
        // all.
        self.read_at(&mut [0], end - 1).map(drop)
    }

    fn forget(&self, position: u64, len: u64) {
        if let Some(len) = NonZeroU64::new(len) {
            // This is only a hint: failures do not matter.
            let _ = fadvise(&self.file, position, Some(len), Advice::DontNeed);
        }
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}

#[cfg(test)]
mod tests;
