//! An in-memory disk for tests, which loses and tears unsynced writes and can fail on demand.
//!
//! It is strict: the content of a file is durable after `sync_data`, and its name only after
//! `sync_dir`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use kalda_env::disk::{Entry, Space};
use kalda_env::{Disk, DiskFile, OpenMode, SeededRng};

use crate::cached::PAGE_BYTES;

/// What happens to unsynced bytes.
#[derive(Clone, Copy, Debug)]
pub enum Cut {
    /// They are kept: only the process crashed.
    Kill,
    /// They are lost.
    Forget,
    /// A prefix of the appended bytes is kept.
    TearAtByte(u64),
    /// Some sectors are kept. The others have their old content, or zeros in appended parts.
    TearBlocks(u64),
}

/// The operations that will fail. Each operation of a kind decreases its count.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The number of writes that still succeed.
    pub write: Option<u32>,
    /// The number of syncs that still succeed.
    pub sync: Option<u32>,
    /// The number of truncations that still succeed.
    pub set_len: Option<u32>,
    /// The number of these operations, renames and removals that still succeed. After that all of
    /// them fail, as if the process had crashed.
    pub any: Option<u32>,
    /// The number of opens, writes, truncations, renames and removals that still succeed. The next
    /// one fails because the disk is full. Later ones succeed.
    pub short: Option<u32>,
    /// The free space that the disk reports.
    pub usable: Option<u64>,
}

#[derive(Debug, Default)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// The numbers of the pages that are not in the page cache.
    evicted: BTreeSet<u64>,
}

#[derive(Debug, Default)]
struct State {
    names: BTreeMap<PathBuf, Arc<Mutex<Content>>>,
    durable_names: BTreeMap<PathBuf, Arc<Mutex<Content>>>,
    dirs: BTreeSet<PathBuf>,
    faults: Faults,
    reads: u64,
    /// As on Linux before 5.8: a sync of the file system reports no failed writes.
    is_silent: bool,
    observer: Option<Observer>,
}

#[derive(Clone)]
struct Observer(Arc<dyn Fn(&FaultDisk) + Send + Sync>);

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Observer")
    }
}

/// The disk. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct FaultDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct FaultFile {
    content: Arc<Mutex<Content>>,
    disk: FaultDisk,
}

const BLOCK: usize = 512;

impl FaultDisk {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Sets the operations that will fail.
    pub fn set_faults(&self, faults: Faults) {
        self.lock().faults = faults;
    }

    /// Makes syncs of the whole file system useless.
    pub fn set_silent(&self) {
        self.lock().is_silent = true;
    }

    /// Calls `observer` before each write, sync, truncation, rename and removal.
    pub fn before_each_change(&self, observer: impl Fn(&Self) + Send + Sync + 'static) {
        self.lock().observer = Some(Observer(Arc::new(observer)));
    }

    fn observe(&self) {
        let observer = self.lock().observer.clone();
        observer.inspect(|Observer(observer)| observer(self));
    }

    /// The number of reads so far.
    pub fn reads(&self) -> u64 {
        self.lock().reads
    }

    /// Empties the page cache. A read brings its pages back.
    pub fn evict(&self) {
        for content in self.lock().names.values() {
            let mut content = content.lock().unwrap();
            content.evicted = pages(0, content.now.len()).collect();
        }
    }

    /// The number of pages that are not in the page cache.
    pub fn evicted_pages(&self) -> usize {
        self.lock().names.values().map(|content| content.lock().unwrap().evicted.len()).sum()
    }

    /// The disk after a restart.
    pub fn after(&self, cut: Cut) -> Self {
        let state = self.lock();
        let names = match cut {
            Cut::Kill => &state.names,
            _ => &state.durable_names,
        };
        let mut next = State { dirs: state.dirs.clone(), ..State::default() };
        for (index, (path, content)) in names.iter().enumerate() {
            let left = content.lock().unwrap().after(cut, index as u64);
            let content = Content { now: left.clone(), durable: left, ..Content::default() };
            let content = Arc::new(Mutex::new(content));
            next.names.insert(path.clone(), Arc::clone(&content));
            next.durable_names.insert(path.clone(), content);
        }
        Self { state: Arc::new(Mutex::new(next)) }
    }

    /// Changes a byte of a file, in memory and on disk.
    pub fn damage(&self, path: &Path, at: usize, change: impl Fn(u8) -> u8) {
        let state = self.lock();
        let mut content = state.names[path].lock().unwrap();
        content.now[at] = change(content.now[at]);
        content.durable = content.now.clone();
    }

    fn count_down(&self, pick: impl Fn(&mut Faults) -> &mut Option<u32>) -> io::Result<()> {
        self.observe();
        let mut state = self.lock();
        Self::count(&mut state.faults.any)?;
        Self::count(pick(&mut state.faults))
    }

    fn count_short(&self) -> io::Result<()> {
        let left = &mut self.lock().faults.short;
        let counted = Self::count(left);
        if counted.is_err() {
            *left = None;
        }
        counted
    }

    fn count_sync(&self) -> io::Result<()> {
        let counted = self.count_down(|faults| &mut faults.sync);
        counted.map_err(|_| io::Error::other("the sync failed"))
    }

    fn count(left: &mut Option<u32>) -> io::Result<()> {
        match left {
            Some(0) => Err(io::Error::from(io::ErrorKind::StorageFull)),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Content {
    fn after(&self, cut: Cut, salt: u64) -> Vec<u8> {
        let (synced, now) = (self.durable.len(), self.now.len());
        match cut {
            Cut::Kill => self.now.clone(),
            Cut::TearAtByte(seed) if now > synced => {
                let keep =
                    synced + (SeededRng::new(seed ^ salt).next() as usize) % (now - synced + 1);
                self.now[..keep].to_vec()
            }
            Cut::TearBlocks(seed) if self.now != self.durable => {
                let mut left = self.durable.clone();
                left.resize(now.max(synced), 0);
                for start in (0..now).step_by(BLOCK) {
                    let end = (start + BLOCK).min(now);
                    if SeededRng::new(seed ^ salt ^ start as u64).next().is_multiple_of(2) {
                        left[start..end].copy_from_slice(&self.now[start..end]);
                    }
                }
                left
            }
            _ => self.durable.clone(),
        }
    }
}

fn pages(position: u64, len: usize) -> Range<u64> {
    position / PAGE_BYTES..(position + len as u64).div_ceil(PAGE_BYTES)
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl Disk for FaultDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.count_short()?;
        let mut state = self.lock();
        let known = state.names.get(path).cloned();
        let content = match (known, mode) {
            (Some(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Some(content), _) => content,
            (None, OpenMode::Create | OpenMode::CreateNew) => {
                if path.parent().is_some_and(|dir| !state.dirs.contains(dir)) {
                    return Err(not_found());
                }
                let content = Arc::new(Mutex::new(Content::default()));
                state.names.insert(path.to_owned(), Arc::clone(&content));
                content
            }
            (None, _) => return Err(not_found()),
        };
        Ok(Arc::new(FaultFile { content, disk: self.clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.lock().dirs.extend(path.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let state = self.lock();
        if !state.dirs.contains(path) {
            return Err(not_found());
        }
        let entry = |child: &PathBuf, is_dir| {
            let name = child.file_name().unwrap().to_str().unwrap().to_owned();
            (child.parent() == Some(path)).then_some(Entry { name, is_dir })
        };
        let dirs = state.dirs.iter().filter(|dir| dir.file_name().is_some());
        let files = state.names.keys().filter_map(|child| entry(child, false));
        Ok(dirs.filter_map(|child| entry(child, true)).chain(files).collect())
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        let state = self.lock();
        if state.dirs.contains(path) {
            return Ok(0);
        }
        let content = state.names.get(path).ok_or_else(not_found)?;
        Ok(content.lock().unwrap().now.len() as u64)
    }

    /// The disk has no clock, so the checksum of the content stands for the time of its last change.
    fn modified_ms(&self, path: &Path) -> Option<i64> {
        let content = Arc::clone(self.lock().names.get(path)?);
        Some(i64::from(kalda_records::crc32c(&content.lock().unwrap().now)) + 1)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.observe();
        self.count_short()?;
        let mut state = self.lock();
        Self::count(&mut state.faults.any)?;
        if state.dirs.remove(from) {
            let moved = |path: &Path| path.strip_prefix(from).map(|rest| to.join(rest)).ok();
            let names = std::mem::take(&mut state.names);
            let names = names.into_iter().map(|(name, file)| (moved(&name).unwrap_or(name), file));
            state.names = names.collect();
            state.dirs.insert(to.to_owned());
            return Ok(());
        }
        let content = state.names.remove(from).ok_or_else(not_found)?;
        state.names.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.observe();
        self.count_short()?;
        let mut state = self.lock();
        Self::count(&mut state.faults.any)?;
        state.names.remove(path).map(|_| ()).ok_or_else(not_found)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        if !state.dirs.remove(path) {
            return Err(not_found());
        }
        state.names.retain(|name, _| !name.starts_with(path));
        state.dirs.retain(|name| !name.starts_with(path));
        Ok(())
    }

    fn sync_filesystem(&self, _path: &Path) -> io::Result<()> {
        self.count_sync()?;
        let mut state = self.lock();
        assert!(!state.is_silent, "this would hide a failed write");
        for content in state.names.values() {
            let mut content = content.lock().unwrap();
            content.durable = content.now.clone();
        }
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn can_sync_filesystem(&self, _path: &Path) -> bool {
        !self.lock().is_silent
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.count_sync()?;
        let mut state = self.lock();
        if !state.dirs.contains(path) {
            return Err(not_found());
        }
        let is_here = |name: &PathBuf| name.parent() == Some(path);
        state.durable_names.retain(|name, _| !is_here(name));
        let here: Vec<_> = state
            .names
            .iter()
            .filter(|(name, _)| is_here(name))
            .map(|(name, content)| (name.clone(), Arc::clone(content)))
            .collect();
        state.durable_names.extend(here);
        Ok(())
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        let usable = self.lock().faults.usable.unwrap_or(1 << 40);
        Ok(Space { total: 1 << 40, usable, inodes: None })
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        self.open(path, OpenMode::Create).map(Some)
    }
}

impl DiskFile for FaultFile {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.lock().reads += 1;
        let mut content = self.content.lock().unwrap();
        pages(position, bytes.len()).for_each(|page| _ = content.evicted.remove(&page));
        let from = content.now.len().min(position as usize);
        let len = bytes.len().min(content.now.len() - from);
        bytes[..len].copy_from_slice(&content.now[from..from + len]);
        Ok(len)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let refused = self.disk.count_down(|faults| &mut faults.write);
        let refused = refused.and_then(|()| self.disk.count_short());
        // A full disk writes a part before it fails.
        let taken = if refused.is_ok() { bytes.len() } else { bytes.len() / 2 };
        let mut content = self.content.lock().unwrap();
        let end = position as usize + taken;
        if content.now.len() < end {
            content.now.resize(end, 0);
        }
        content.now[position as usize..end].copy_from_slice(&bytes[..taken]);
        refused
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.count_sync()?;
        let mut content = self.content.lock().unwrap();
        content.durable = content.now.clone();
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.count_down(|faults| &mut faults.set_len)?;
        self.disk.count_short()?;
        self.content.lock().unwrap().now.resize(len as usize, 0);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().unwrap().now.len() as u64)
    }

    fn is_cached(&self, position: u64) -> bool {
        !self.content.lock().unwrap().evicted.contains(&(position / PAGE_BYTES))
    }

    fn read_cached_at(&self, bytes: &mut [u8], position: u64) -> io::Result<bool> {
        if !pages(position, bytes.len()).all(|page| self.is_cached(page * PAGE_BYTES)) {
            return Ok(false);
        }
        self.read_exact_at(bytes, position).map(|()| true)
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
