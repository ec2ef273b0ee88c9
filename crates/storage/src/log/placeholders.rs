//! The placeholders in the log of a diskless topic, and the objects that they refer to.
//!
//! A file in the directory marks such a log, whatever the settings of its topic are. Each of its segments
//! has a [`Tally`]. Appends keep that of the active segment current. The others are read when the log is
//! opened and after a compaction, without the lock.

use std::path::Path;
use std::sync::Arc;

use kalda_env::{Disk, DiskFile, OpenMode};
use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_records::placeholder::Reference;
use kalda_records::{BatchIter, BatchView, ValidBatch};

use super::{Appended, Health, Log, LogLife};
use crate::error::{AppendError, StorageError};
use crate::hop::Headers;
use crate::names::{LOG, PLACEHOLDERS};
use crate::objects::ObjectSet;
use crate::segment::Segment;

/// What the placeholders of some segments refer to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// The size of the stored batches.
    pub bytes: u64,
    /// Their objects.
    pub objects: ObjectSet,
}

/// What is known about the placeholders of a segment. After a truncation it may be too much.
#[derive(Debug)]
pub(crate) enum Tallied {
    Unknown,
    /// A [`TallyWork`] reads the segment. A segment that replaces it begins as `Unknown`.
    Reading,
    Nothing,
    Some(Box<Tally>),
}

/// A segment to read without the lock.
#[derive(Debug)]
pub struct TallyWork {
    life: LogLife,
    base: i64,
    path: std::path::PathBuf,
    file: Arc<dyn DiskFile>,
    size: u64,
}

impl Tally {
    fn add(&mut self, reference: &Reference) {
        self.bytes += u64::from(reference.len);
        self.objects.insert(reference.object);
    }
}

impl Tally {
    /// The objects that a directory refers to whose log is not open. A damaged placeholder refers to none.
    ///
    /// # Errors
    /// The disk failed.
    pub fn objects_in(disk: &dyn Disk, dir: &Path) -> std::io::Result<ObjectSet> {
        let (mut objects, mut bytes) = (ObjectSet::default(), Vec::new());
        let entries = disk.list(dir)?;
        let is_marked = entries.iter().any(|entry| entry.name == PLACEHOLDERS);
        for entry in entries.iter().filter(|entry| {
            is_marked && Path::new(&entry.name).extension().is_some_and(|it| it == LOG)
        }) {
            let file = disk.open(&dir.join(&entry.name), OpenMode::Read)?;
            let all = Headers::new(Arc::clone(&file), 0, file.len()?).map_while(Result::ok);
            for placed in all.filter(|placed| placed.header.is_placeholder()) {
                bytes.resize(placed.header.size, 0);
                file.read_exact_at(&mut bytes, placed.position)?;
                let reference = BatchView::new(&bytes).ok().and_then(|view| Reference::of(&view));
                reference.iter().for_each(|reference| objects.insert(reference.object));
            }
        }
        Ok(objects)
    }
}

impl TallyWork {
    /// Reads the placeholders.
    ///
    /// # Errors
    /// The disk failed, or the segment is damaged.
    pub fn perform(&self) -> Result<Tally, StorageError> {
        let (mut tally, mut bytes) = (Tally::default(), Vec::new());
        for placed in Headers::new(Arc::clone(&self.file), 0, self.size) {
            let placed = placed.map_err(StorageError::disk(&self.path))?;
            if !placed.header.is_placeholder() {
                continue;
            }
            bytes.resize(placed.header.size, 0);
            let read = self.file.read_exact_at(&mut bytes, placed.position);
            read.map_err(StorageError::disk(&self.path))?;
            let Some(view) = BatchView::new(&bytes).ok().filter(BatchView::is_intact) else {
                return Err(StorageError::corrupt(
                    &self.path,
                    "a placeholder is damaged".to_owned(),
                ));
            };
            Reference::of(&view).iter().for_each(|reference| tally.add(reference));
        }
        Ok(tally)
    }
}

impl Segment {
    /// The size with the stored batches, as far as they are known.
    pub(crate) fn weight(&self) -> u64 {
        match &self.tallied {
            Tallied::Some(tally) => self.size + tally.bytes,
            _ => self.size,
        }
    }

    pub(super) fn is_tallied(&self) -> bool {
        matches!(self.tallied, Tallied::Nothing | Tallied::Some(_))
    }
}

impl Log {
    /// Whether a read may return placeholders.
    #[must_use]
    pub fn has_placeholders(&self) -> bool {
        self.has_placeholders
    }

    /// No record below this offset has a placeholder here.
    #[must_use]
    pub fn placeholders_from(&self) -> Offset {
        let may_have =
            |it: &&Segment| self.has_placeholders && !matches!(it.tallied, Tallied::Nothing);
        let first = self.segments.iter().find(may_have).map_or(self.log_end, |it| it.base);
        Offset(first.max(self.log_start))
    }

    /// Like [`Log::append_as_leader`], for a placeholder with this reference.
    ///
    /// # Errors
    /// The same.
    pub fn append_placeholder(
        &mut self,
        (batch, reference): (ValidBatch<'_>, &Reference),
        leader_epoch: LeaderEpoch,
        now_ms: WallMs,
    ) -> Result<Appended, AppendError> {
        self.prepare_placeholder(reference, now_ms)?;
        let appended = self.append_as_leader(batch, leader_epoch, now_ms)?;
        if !appended.is_duplicate {
            self.on_placeholder(reference);
        }
        Ok(appended)
    }

    /// Appends checked batches of a leader, of which some are placeholders.
    pub(super) fn follow_placeholders(
        &mut self,
        bytes: &[u8],
        now_ms: WallMs,
    ) -> Result<(), AppendError> {
        for batch in BatchIter::new(bytes) {
            let batch = batch.map_err(AppendError::Malformed)?;
            let reference = Reference::of(&batch);
            if let Some(reference) = &reference {
                self.prepare_placeholder(reference, now_ms)?;
            }
            self.write_checked(batch.bytes(), now_ms)?;
            reference.iter().for_each(|reference| self.on_placeholder(reference));
        }
        Ok(())
    }

    /// `segment.bytes` includes the stored batches, so that they fit into a segment of the tier.
    fn prepare_placeholder(
        &mut self,
        reference: &Reference,
        now_ms: WallMs,
    ) -> Result<(), StorageError> {
        self.check_health()?;
        if !self.has_placeholders {
            // The mark must be durable before the first placeholder is.
            let (home, path) = (&self.home, self.home.dir.join(PLACEHOLDERS));
            home.disk.open(&path, OpenMode::Create).map_err(StorageError::disk(&path))?;
            if kalda_env::blocking::is_allowed() {
                home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))?;
            } else {
                // Only a new segment can wait for the backlog.
                home.backlog.queue_sync_dir();
                self.unsynced.on_backlog();
                self.roll_at(self.log_end.max(self.active().base), now_ms)?;
            }
            self.segments.iter_mut().for_each(|segment| segment.tallied = Tallied::Nothing);
            self.has_placeholders = true;
        }
        let (active, room) = (self.active(), self.config.segment_bytes.min(i32::MAX as u64));
        let is_full = active.size > 0 && active.weight() + u64::from(reference.len) > room;
        if is_full || !active.is_tallied() {
            self.roll_at(self.log_end, now_ms)?;
        }
        Ok(())
    }

    fn on_placeholder(&mut self, reference: &Reference) {
        let tallied = &mut self.active_mut().tallied;
        if matches!(tallied, Tallied::Nothing) {
            *tallied = Tallied::Some(Box::default());
        }
        if let Tallied::Some(tally) = tallied {
            tally.add(reference);
        }
    }

    /// The next segment whose placeholders are unknown. Only one caller may do this work at a time.
    ///
    /// # Errors
    /// The disk failed.
    pub fn plan_tally(&mut self) -> Result<Option<TallyWork>, StorageError> {
        let unknown = self.segments.iter().position(|segment| !segment.is_tallied());
        let Some(index) = unknown.filter(|_| self.has_placeholders) else { return Ok(None) };
        self.check_whole(index)?;
        self.segments[index].tallied = Tallied::Reading;
        let segment = &self.segments[index];
        Ok(Some(TallyWork {
            life: self.life(),
            base: segment.base,
            path: self.home.path(segment.base, LOG),
            file: Arc::clone(segment.file(&self.home)?),
            size: segment.size,
        }))
    }

    /// Stores the result, unless the segment has changed.
    pub fn on_tallied(&mut self, work: &TallyWork, tally: Tally) {
        let index = self.segment_index(work.base);
        let is_same = self.is_current(&work.life) && self.segments[index].base == work.base;
        let tallied = &mut self.segments[index].tallied;
        if is_same && matches!(tallied, Tallied::Reading) {
            *tallied = match tally.objects.is_empty() {
                true => Tallied::Nothing,
                false => Tallied::Some(Box::new(tally)),
            };
        }
    }

    /// Adds the objects that this log refers to. Returns whether all are known.
    pub fn add_objects(&self, objects: &mut ObjectSet) -> bool {
        for segment in &self.segments {
            if let Tallied::Some(tally) = &segment.tallied {
                objects.extend(&tally.objects);
            }
        }
        self.health == Health::Whole
            && (!self.has_placeholders || self.segments.iter().all(Segment::is_tallied))
    }

    /// The size of the batches that its placeholders stand for.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.weight() - segment.size).sum()
    }

    /// The base offset of the first segment with placeholders. Rolls it if it is the active one.
    ///
    /// # Errors
    /// The disk failed.
    pub fn seal_placeholders(&mut self, now_ms: WallMs) -> Result<Option<Offset>, StorageError> {
        let first = self.segments.iter().find(|it| matches!(it.tallied, Tallied::Some(_)));
        let Some(base) = first.map(|segment| segment.base) else { return Ok(None) };
        if base == self.active().base {
            self.roll_at(self.log_end, now_ms)?;
        }
        Ok(Some(Offset(base)))
    }

    /// Makes the log an ordinary one if no placeholder is left. Returns whether it is one.
    ///
    /// # Errors
    /// The disk failed.
    pub fn forget_placeholders(&mut self) -> Result<bool, StorageError> {
        let is_free = |segment: &Segment| matches!(segment.tallied, Tallied::Nothing);
        if self.has_placeholders && self.segments.iter().all(is_free) {
            // No replaced segment may come back after a crash.
            self.home.catch_up()?;
            let (home, path) = (&self.home, self.home.dir.join(PLACEHOLDERS));
            home.disk.sync_dir(&home.dir).map_err(StorageError::disk(&home.dir))?;
            home.disk.remove_file(&path).map_err(StorageError::disk(&path))?;
            self.has_placeholders = false;
        }
        Ok(!self.has_placeholders)
    }

    /// The size up to which the cleaner may merge segments, so that the stored batches fit too.
    pub(super) fn merged_bytes_max(&self) -> u64 {
        let limit = |segment: &Segment| match segment.is_tallied() {
            true => self.config.segment_bytes * segment.size.max(1) / segment.weight().max(1),
            false => 0,
        };
        self.segments.iter().map(limit).min().unwrap_or(0)
    }
}
