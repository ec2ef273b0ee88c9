//! Creates, frees and removes the files of a journal. Only the keeper calls this, one step at a time.
//!
//! Files lose their groups in the order in which they were written, and each does so durably. So a replay
//! finds no gap, and no records without the cut that has voided them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Weak;

use kalda_env::{Disk, DiskFile, OpenMode};
use kalda_model::{MonotonicMs, TopicId};

use super::Journal;
use super::format::{self, BLOCK};
use super::state::Slot;
use crate::error::{Blame, StorageError};
use crate::flusher::Flushable;
use crate::names::{QUARANTINE_SUFFIX, with_suffix};

/// Kafka ignores unknown files in a log directory, but refuses unknown directories (`LogManager.loadLogs`).
const PREFIX: &str = "kalda-journal-";
/// Has the number and the size of each file, so that a start notices if one was removed or cut short. Its name
/// is hidden, because an operator who removes the files would otherwise remove it too.
const LIST: &str = ".kalda_journal";
/// Zeros are synced in pieces of these sizes, so that a group does not wait for a whole file.
const ZEROS_BYTES: u64 = 256 << 10;
const HURRIED_ZEROS_BYTES: u64 = 1 << 20;

/// What the name of a journal's file says.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FileName {
    /// The node uses it, or replays it at its next start.
    InUse,
    /// It was renamed for the operator. The files of one journal share the number.
    Quarantined(u64),
}

impl FileName {
    /// `None` for other files.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let rest = path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
        match rest.strip_suffix(QUARANTINE_SUFFIX) {
            Some(rest) => {
                u64::from_str_radix(rest.split_once('.')?.1, 16).ok().map(Self::Quarantined)
            }
            None => rest.parse::<u32>().is_ok().then_some(Self::InUse),
        }
    }
}

/// Whether a log directory has a journal, or should have one. A clean stop leaves none. So a marker of a clean
/// shutdown beside it is from an older copy or from another program, and must not count.
///
/// # Errors
/// The disk failed.
pub fn is_in(disk: &dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    let entries = disk.list(dir).map_err(StorageError::disk(dir))?;
    let mut files = entries.iter().filter(|it| !it.is_dir);
    Ok(files.any(|it| it.name == LIST || FileName::of(it.name.as_ref()) == Some(FileName::InUse)))
}

/// An earlier journal whose files were renamed for the operator.
#[derive(Debug, Default)]
pub struct QuarantinedJournal {
    /// Its files.
    pub paths: Vec<PathBuf>,
    /// The topics that are known to have batches in them.
    pub topics: BTreeSet<TopicId>,
    /// Whether damage may hide batches of other topics.
    pub has_unknown_bytes: bool,
}

impl Journal {
    /// Reads the earlier journals that were renamed for the operator. The id `wanted` is also sought in damaged parts.
    ///
    /// # Errors
    /// The disk failed.
    pub fn set_aside(&self, wanted: TopicId) -> Result<Vec<QuarantinedJournal>, StorageError> {
        let (mut journals, id) = (BTreeMap::<_, QuarantinedJournal>::new(), wanted.to_bytes());
        for entry in self.disk.list(&self.dir).map_err(|error| self.failed(error))? {
            let path = self.dir.join(entry.name);
            let Some(FileName::Quarantined(number)) = FileName::of(&path) else { continue };
            let bytes = self.disk.read(&path).map_err(StorageError::disk(&path))?;
            let journal = journals.entry(number).or_default();
            match format::topics(&bytes) {
                Some(topics) => journal.topics.extend(topics),
                None => journal.has_unknown_bytes = true,
            }
            journal.topics.extend(bytes.windows(id.len()).any(|it| it == id).then_some(wanted));
            journal.paths.push(path);
        }
        Ok(journals.into_values().collect())
    }

    pub(super) fn path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{PREFIX}{number}"))
    }

    pub(super) fn list_files(&self) -> Result<Vec<u32>, StorageError> {
        let entries = self.disk.list(&self.dir).map_err(|error| self.failed(error))?;
        let number = |name: &str| {
            let number: u32 = name.strip_prefix(PREFIX)?.parse().ok()?;
            (name == format!("{PREFIX}{number}")).then_some(number)
        };
        Ok(entries.iter().filter(|it| !it.is_dir).filter_map(|it| number(&it.name)).collect())
    }

    /// Creates a spare file. It is filled with zeros: a sync over written blocks stores nothing about the
    /// file, and so takes one write of the disk. Blocks from `fallocate` do not count as written.
    pub(crate) fn create_file(&self, len: u64) -> Result<(), StorageError> {
        let number = self.state().files().map(|slot| slot.number + 1).max().unwrap_or(0);
        let (path, salt) = (self.path(number), self.rng.below(u64::MAX));
        let create = || {
            let file = self.disk.open(&path, OpenMode::Create)?;
            self.write_zeros(&*file, 0..len)?;
            file.write_all_at(&format::header(salt), 0)?;
            file.sync_data()?;
            self.disk.sync_dir(&self.dir)
        };
        if let Err(source) = create() {
            // A file that stays has no group, and the next attempt overwrites it.
            let _stays = self.disk.remove_file(&path);
            return Err(StorageError::Disk { path, source });
        }
        let slot = Slot::new(number, salt, len);
        let line = |it: &Slot| format!("{} {}\n", it.number, it.len);
        let list: String = self.state().files().chain([&slot]).map(line).collect();
        let listed = self.disk.replace(&self.dir.join(LIST), list.as_bytes());
        // After an error too, so that the file is removed with the others.
        self.change(|state| {
            state.spare.push_back(slot);
            state.is_closing |= listed.is_err();
        });
        listed.map_err(StorageError::disk(self.dir.join(LIST)))
    }

    /// The numbers and the sizes of the files that the previous run had; `None` if it had none.
    pub(super) fn read_list(&self) -> Result<Option<Vec<(u32, u64)>>, StorageError> {
        let path = self.dir.join(LIST);
        let text = match self.disk.read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(StorageError::disk(path))?,
        };
        let file = |line: &str| {
            let (number, len) = line.split_once(' ')?;
            Some((number.parse().ok()?, len.parse().ok()?))
        };
        Ok(Some(String::from_utf8_lossy(&text).lines().filter_map(file).collect()))
    }

    /// Begins a checkpoint. Returns the logs to sync, and the number of files that are free after that.
    pub(crate) fn begin_checkpoint(
        &self,
        now_ms: MonotonicMs,
    ) -> Result<(Vec<Weak<dyn Flushable>>, usize), StorageError> {
        let mut writer = self.writer();
        // Under a light load, old records would stay in the current file. Otherwise it fills soon.
        let is_light = self.state().is_time(now_ms);
        if is_light {
            self.switch(&mut writer).inspect_err(|_| self.close())?;
        }
        let mut state = self.state();
        state.on_checkpoint(now_ms);
        Ok((state.take_owners(), state.full.len()))
    }

    /// The logs to sync before a journal that takes no records removes its files.
    pub(crate) fn begin_removal(&self) -> Vec<Weak<dyn Flushable>> {
        self.state().take_owners()
    }

    /// Makes the oldest full file a spare one. The logs must have all its records in synced files.
    pub(crate) fn free_file(&self) -> Result<(), StorageError> {
        let Some(slot) = self.state().full.front().copied() else { return Ok(()) };
        let salt = self.rng.below(u64::MAX);
        let path = self.path(slot.number);
        let free = || {
            let file = self.disk.open(&path, OpenMode::ReadWrite)?;
            file.write_all_at(&format::header(salt), 0)?;
            file.sync_data()?;
            // Deleted records must not stay in the part that a light load never reaches again.
            self.write_zeros(&*file, slot.written..slot.written_before)
        };
        free().map_err(StorageError::disk(&path))?;
        self.change(|state| {
            state.full.pop_front();
            let new = Slot::new(slot.number, salt, slot.len);
            state.spare.push_back(Slot { written_before: slot.written, ..new });
        });
        Ok(())
    }

    /// Removes all files of a journal that takes no records. The logs must have all their records in synced
    /// files.
    pub(crate) fn remove_files(&self) -> Result<(), StorageError> {
        // A cut that comes meanwhile waits, and then finds nothing to void.
        let mut writer = self.writer();
        let (files, are_kept): (Vec<Slot>, _) = {
            let state = self.state();
            (state.files().copied().collect(), state.keeps_files)
        };
        let list = self.dir.join(LIST);
        if !files.is_empty() || self.disk.exists(&list) {
            unless_gone(self.disk.remove_file(&list)).map_err(StorageError::disk(list))?;
            self.sync_dir()?;
        }
        let unique = are_kept.then(|| self.rng.below(u64::MAX));
        for slot in &files {
            let path = self.path(slot.number);
            if let Some(unique) = unique.filter(|_| slot.is_used) {
                self.rename_aside(*slot, unique)?;
                continue;
            }
            if slot.is_used {
                self.void_file(*slot)?;
            }
            unless_gone(self.disk.remove_file(&path)).map_err(StorageError::disk(&path))?;
        }
        if !files.is_empty() {
            self.sync_dir()?;
        }
        writer.on_removed();
        self.change(|state| state.on_removed());
        Ok(())
    }

    /// Makes a file invisible to a replay. That needs no free space, even where a write does.
    fn void_file(&self, slot: Slot) -> Result<(), StorageError> {
        let path = self.path(slot.number);
        let open = self.disk.open(&path, OpenMode::ReadWrite);
        let voided = open.and_then(|file| self.write_zeros(&*file, 0..BLOCK as u64));
        match voided.map_err(StorageError::disk(&path)) {
            // Also if the file is gone: an earlier attempt may have failed to sync the directory.
            Err(error) if error.blame() != Blame::Disk => {
                unless_gone(self.disk.remove_file(&path)).map_err(StorageError::disk(&path))?;
                self.sync_dir()
            }
            voided => voided,
        }
    }

    fn rename_aside(&self, slot: Slot, unique: u64) -> Result<(), StorageError> {
        let path = self.path(slot.number);
        let aside = with_suffix(&path, &format!(".{unique:016x}{QUARANTINE_SUFFIX}"));
        if unless_gone(self.disk.rename(&path, &aside)).map_err(StorageError::disk(&path))? {
            tracing::warn!(
                "{} is not replayed again, and may have records that the logs lack. It was renamed to {}",
                path.display(),
                aside.display()
            );
        }
        self.sync_dir()
    }

    fn sync_dir(&self) -> Result<(), StorageError> {
        self.disk.sync_dir(&self.dir).map_err(|error| self.failed(error))
    }

    fn write_zeros(&self, file: &dyn DiskFile, range: Range<u64>) -> io::Result<()> {
        let len = range.end.saturating_sub(range.start);
        let (zeros, mut at) = (vec![0; HURRIED_ZEROS_BYTES.min(len) as usize], range.start);
        while at < range.end {
            let step = if self.is_short() { HURRIED_ZEROS_BYTES } else { ZEROS_BYTES };
            file.write_all_at(&zeros[..step.min(range.end - at) as usize], at)?;
            file.sync_data()?;
            at += step;
        }
        // The kernel may keep large writes in large pages, which a small group would write again.
        file.forget(range.start, len);
        Ok(())
    }
}

/// Whether the file was there.
fn unless_gone(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        result => result.map(|()| true),
    }
}
