//! A segment: a log file and its three indexes.
//!
//! [`crate::Log`] owns it and decides when to roll, truncate or remove it. Files are opened on
//! first use. Positions and offsets are plain numbers in this module.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::sync::{Arc, OnceLock};

use kalda_env::{DiskFile, OpenMode};
use kalda_model::WallMs;
use kalda_records::{BatchHeader, NO_TIMESTAMP};

use crate::entry_file::EntryFile;
use crate::error::StorageError;
use crate::hop::Hops;
use crate::index::{AbortedTxn, OffsetEntry, TimeEntry};
use crate::log::Tallied;
use crate::names::{Home, INDEX, LOG, TIME_INDEX, TXN_INDEX};
use crate::walk::Step;
use crate::witness::Witness;

mod lookup;
mod prefix;

pub(crate) use prefix::Prefix;

/// The record of a segment with the largest timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Newest {
    /// Its timestamp, or [`NO_TIMESTAMP`].
    pub(crate) timestamp: i64,
    /// The last offset of its batch.
    pub(crate) offset: i64,
    /// The last timestamp in the time index.
    pub(crate) indexed: i64,
}

impl Newest {
    const NONE: Self = Self { timestamp: NO_TIMESTAMP, offset: 0, indexed: NO_TIMESTAMP };
}

/// A batch header with its position in the log file.
#[derive(Clone, Copy, Debug)]
pub struct Placed {
    /// The position of its first byte.
    pub position: u64,
    /// The header.
    pub header: BatchHeader,
}

#[derive(Debug)]
pub(crate) struct Segment {
    /// The base offset, which is also the file name.
    pub(crate) base: i64,
    /// The size of the valid part of the log file in bytes.
    pub(crate) size: u64,
    /// The size of a preallocated log file. Zeros follow the valid part.
    pub(crate) allocated: u64,
    /// When the segment was created or opened. It determines the age if no record has a timestamp.
    pub(crate) created_ms: WallMs,
    /// What its placeholders refer to.
    pub(crate) tallied: Tallied,
    /// Its witness in the directory. Most active segments need none.
    pub(crate) witness: Option<Box<Witness>>,
    file: OnceLock<Arc<dyn DiskFile>>,
    offsets: EntryFile<{ OffsetEntry::BYTES }>,
    times: EntryFile<{ TimeEntry::BYTES }>,
    txns: EntryFile<{ AbortedTxn::BYTES }>,
    newest: OnceLock<Newest>,
    first_timestamp: OnceLock<i64>,
    /// The number of bytes since the last index entry.
    unindexed: u64,
    /// The last offset that was appended since the segment was opened. Lookups use it to guess a
    /// position.
    appended: i64,
    last_read: LastRead,
    /// The approximate number of offsets, from the index.
    length_guess: OnceLock<i64>,
    /// Whether a lookup has found a damaged or missing index.
    is_flawed: AtomicBool,
    /// Whether the indexes were rebuilt. It is done once.
    is_rebuilt: bool,
}

/// Where the last read ended. The next one often continues there, and needs no index.
#[derive(Debug, Default)]
struct LastRead {
    /// The position after its last batch.
    end: AtomicU64,
    /// The first offset that was read, and the largest that can follow.
    offsets: [AtomicI64; 2],
}

impl LastRead {
    /// The position at which the batch with `offset` may begin.
    fn position_of(&self, offset: i64) -> Option<u64> {
        let [first, last] = &self.offsets;
        let is_next = first.load(Relaxed) < offset && offset <= last.load(Relaxed);
        is_next.then(|| self.end.load(Relaxed))
    }
}

impl Segment {
    /// An existing segment. Opens no file.
    pub(crate) fn existing(base: i64, size: u64, now_ms: WallMs) -> Self {
        // Indexes of an empty segment are leftovers.
        let is_empty = size == 0;
        Self {
            base,
            size,
            allocated: 0,
            created_ms: now_ms,
            tallied: if is_empty { Tallied::Nothing } else { Tallied::Unknown },
            witness: None,
            file: OnceLock::new(),
            offsets: if is_empty { EntryFile::empty() } else { EntryFile::default() },
            times: if is_empty { EntryFile::empty() } else { EntryFile::default() },
            txns: if is_empty { EntryFile::empty() } else { EntryFile::default() },
            newest: OnceLock::new(),
            first_timestamp: OnceLock::new(),
            unindexed: 0,
            appended: base,
            last_read: LastRead::default(),
            length_guess: OnceLock::new(),
            is_flawed: AtomicBool::new(false),
            is_rebuilt: false,
        }
    }

    /// Creates an empty segment. Overwrites files that an earlier run left under its name.
    pub(crate) fn create(home: &Home, base: i64, now_ms: WallMs) -> Result<Self, StorageError> {
        let path = home.path(base, LOG);
        let file = home.disk.open(&path, OpenMode::Create).map_err(StorageError::disk(&path))?;
        cut_to(&*file, 0).map_err(StorageError::disk(&path))?;
        let mut segment = Self::existing(base, 0, now_ms);
        segment.file = OnceLock::from(file);
        segment.newest = OnceLock::from(Newest::NONE);
        Ok(segment)
    }

    /// The log file.
    pub(crate) fn file(&self, home: &Home) -> Result<&Arc<dyn DiskFile>, StorageError> {
        self.file.get().map_or_else(|| self.open_file(home), Ok)
    }

    /// The log file, unless it is closed.
    pub(crate) fn file_if_open(&self) -> Option<&Arc<dyn DiskFile>> {
        self.file.get()
    }

    #[cold]
    fn open_file(&self, home: &Home) -> Result<&Arc<dyn DiskFile>, StorageError> {
        let at = home.at(self.base, LOG);
        let file =
            home.disk.open(&at.path(), OpenMode::ReadWrite).map_err(|error| at.failed(error))?;
        Ok(self.file.get_or_init(|| file))
    }

    /// Closes all files. The log file must not need a sync.
    pub(crate) fn close(&mut self) {
        self.file = OnceLock::new();
        self.offsets.close();
        self.times.close();
        self.txns.close();
    }

    /// Reads the batch headers from `position` on.
    pub(crate) fn hops<'a>(&self, home: &'a Home, position: u64) -> Result<Hops<'a>, StorageError> {
        let file = Arc::clone(self.file(home)?);
        Ok(Hops::new(home, self.base, file, position, self.size))
    }

    /// Performs everything for [`Segment::on_appended`] that can fail.
    #[inline]
    pub(crate) fn prepare(&mut self, home: &Home) -> Result<(), StorageError> {
        self.newest(home)?;
        self.offsets.make_room(home.at(self.base, INDEX))?;
        self.times.make_room(home.at(self.base, TIME_INDEX))
    }

    /// Whether another entry could take an index beyond `bytes_max`. The time index gets one more when
    /// the segment is sealed (Kafka's `TimeIndex.isFull`).
    #[inline]
    pub(crate) fn has_full_index(&self, home: &Home, bytes_max: u64) -> Result<bool, StorageError> {
        let exceeds = |entries: usize, len: usize| (entries * len) as u64 > bytes_max;
        let offsets = self.offsets.len(home.at(self.base, INDEX))?;
        // The time index grows with the offset index, so it rarely needs a look.
        if !exceeds(offsets + 2, TimeEntry::BYTES) {
            return Ok(false);
        }
        let times = self.times.len(home.at(self.base, TIME_INDEX))?;
        Ok(exceeds(offsets + 1, OffsetEntry::BYTES) || exceeds(times + 2, TimeEntry::BYTES))
    }

    /// Updates the state for a batch that was written at `position`. Call [`Segment::prepare`]
    /// first.
    pub(crate) fn on_appended(&mut self, header: &BatchHeader, position: u64, interval: u64) {
        let mut newest = self.newest.get().copied().unwrap_or(Newest::NONE);
        // The timestamp of a batch without records, left by compaction, is that of a removed
        // record.
        if header.count > 0 && header.max_timestamp > newest.timestamp {
            newest.timestamp = header.max_timestamp;
            newest.offset = header.last_offset().0;
        }
        if self.unindexed > interval {
            let relative_offset = (header.last_offset().0 - self.base) as i32;
            let position = position as i32;
            self.offsets.push(OffsetEntry { relative_offset, position }.encode());
            self.index_time(&mut newest);
            self.unindexed = 0;
        }
        // It is set since `prepare`, and replacing the lock would cost more than the rest.
        match self.newest.get_mut() {
            Some(known) => *known = newest,
            None => self.newest = OnceLock::from(newest),
        }
        if position == 0 {
            self.first_timestamp = OnceLock::from(header.max_timestamp);
        }
        self.appended = header.last_offset().0;
        self.unindexed += header.size as u64;
        self.size = position + header.size as u64;
    }

    fn index_time(&mut self, newest: &mut Newest) {
        if newest.timestamp > newest.indexed {
            let relative_offset = (newest.offset - self.base) as i32;
            let timestamp = newest.timestamp;
            self.times.push(TimeEntry { timestamp, relative_offset }.encode());
            newest.indexed = timestamp;
        }
    }

    /// Adds an aborted transaction and writes it at once, because they are rare. If a resource has
    /// run out, it is written with the next one or when the segment is sealed.
    pub(crate) fn on_aborted(&mut self, home: &Home, txn: AbortedTxn) -> Result<(), StorageError> {
        self.txns.push(txn.encode());
        match self.txns.write_out(home.at(self.base, TXN_INDEX)) {
            Err(error) if error.is_passing() => Ok(()),
            written => written,
        }
    }

    /// The number of entries in the file of the transaction index; 0 if nothing has used it yet.
    pub(crate) fn known_aborted(&self) -> u64 {
        self.txns.known_len().into()
    }

    /// Whether the log file is open.
    pub(crate) fn is_open(&self) -> bool {
        self.file.get().is_some()
    }

    /// Whether zeros follow the valid part of the log file.
    pub(crate) fn is_preallocated(&self) -> bool {
        self.allocated > self.size
    }

    /// The kinds of the index files that [`Segment::seal`] has to create.
    pub(crate) fn absent_indexes(&self, home: &Home) -> Result<Vec<&'static str>, StorageError> {
        let offsets = self.offsets.file(home.at(self.base, INDEX))?.is_none().then_some(INDEX);
        let times =
            self.times.file(home.at(self.base, TIME_INDEX))?.is_none().then_some(TIME_INDEX);
        Ok(offsets.into_iter().chain(times).collect())
    }

    /// Writes all index entries in memory, and a last entry of the time index, before a roll or a
    /// clean close. Removes preallocated space. Returns the files to sync.
    pub(crate) fn seal(&mut self, home: &Home) -> Result<Vec<Arc<dyn DiskFile>>, StorageError> {
        if self.is_preallocated() {
            let at = home.at(self.base, LOG);
            self.file(home)?.set_len(self.size).map_err(|error| at.failed(error))?;
            self.allocated = 0;
        }
        self.write_indexes(home)?;
        let [offsets, times, txns] =
            [INDEX, TIME_INDEX, TXN_INDEX].map(|kind| home.at(self.base, kind));
        let indexes = [self.offsets.file(offsets)?, self.times.file(times)?, self.txns.file(txns)?];
        let mut files = vec![Arc::clone(self.file(home)?)];
        files.extend(indexes.into_iter().flatten().cloned());
        Ok(files)
    }

    /// Writes all index entries in memory, and a last entry of the time index.
    fn write_indexes(&mut self, home: &Home) -> Result<(), StorageError> {
        let mut newest = self.newest(home)?;
        self.index_time(&mut newest);
        self.newest = OnceLock::from(newest);
        self.offsets.write_out(home.at(self.base, INDEX))?;
        self.times.write_out(home.at(self.base, TIME_INDEX))?;
        if self.txns.is_pending() {
            self.txns.write_out(home.at(self.base, TXN_INDEX))?;
        }
        Ok(())
    }

    /// Truncates the segment at `position`, where the batch with the base offset `offset` began.
    pub(crate) fn truncate(
        &mut self,
        home: &Home,
        position: u64,
        offset: i64,
    ) -> Result<(), StorageError> {
        let at = home.at(self.base, LOG);
        self.file(home)?.set_len(position).map_err(|error| at.failed(error))?;
        self.end_at(home, position, offset)
    }

    /// Like [`Segment::truncate`], for a sealed segment, and durably. The log file is cut last, so its size tells
    /// whether the indexes are done.
    pub(crate) fn cut_sealed(
        &mut self,
        home: &Home,
        position: u64,
        offset: i64,
    ) -> Result<(), StorageError> {
        let (at, file) = (home.at(self.base, LOG), Arc::clone(self.file(home)?));
        let failed = |error| at.failed(error);
        self.end_at(home, position, offset)?;
        self.seal(home)?.iter().try_for_each(|file| file.sync_data()).map_err(failed)?;
        file.set_len(position).and_then(|()| file.sync_data()).map_err(failed)
    }

    /// Forgets the batches from `position` on, and cuts the indexes.
    fn end_at(&mut self, home: &Home, position: u64, offset: i64) -> Result<(), StorageError> {
        (self.size, self.allocated) = (position, 0);
        self.last_read = LastRead::default();
        let relative = offset - self.base;
        let at = home.at(self.base, INDEX);
        let (keep, _) = self.offsets.last_before(at, 1.0, |entry| {
            (OffsetEntry::decode(entry).position as u64) < position
        })?;
        self.offsets.truncate(at, keep)?;
        let at = home.at(self.base, TIME_INDEX);
        let (keep, _) = self.times.last_before(at, 1.0, |entry| {
            i64::from(TimeEntry::decode(entry).relative_offset) < relative
        })?;
        self.times.truncate(at, keep)?;
        let at = home.at(self.base, TXN_INDEX);
        let (keep, _) = self.txns.last_before(at, 1.0, |entry| {
            AbortedTxn::decode(entry).is_some_and(|txn| txn.last_offset.0 < offset)
        })?;
        self.txns.truncate(at, keep)?;
        if position == 0 {
            self.first_timestamp = OnceLock::new();
        }
        self.unindexed = 0;
        self.appended = offset;
        self.find_newest_again(home)
    }

    /// Finds the largest timestamp after a truncation. The time index may not contain it.
    fn find_newest_again(&mut self, home: &Home) -> Result<(), StorageError> {
        let (newest, position) = self.confirmed_newest(home)?.unwrap_or((Newest::NONE, 0));
        let newest = self.newest_from(home, newest, position)?;
        self.newest = OnceLock::from(newest);
        Ok(())
    }

    /// Notes that an index is damaged or missing.
    pub(crate) fn note_flaw(&self, home: &Home) {
        if !self.is_rebuilt {
            self.is_flawed.store(true, Relaxed);
            home.set_flaws(true);
        }
    }

    /// Whether the indexes must be rebuilt with [`Segment::rebuild_indexes`].
    pub(crate) fn is_flawed(&self) -> bool {
        self.is_flawed.load(Relaxed)
    }

    /// Rebuilds the indexes from the headers. `aborted` are the transactions whose markers are in
    /// this segment.
    pub(crate) fn rebuild_indexes(
        &mut self,
        home: &Home,
        interval: u64,
        aborted: &[AbortedTxn],
    ) -> Result<(), StorageError> {
        self.is_rebuilt = true;
        self.is_flawed = AtomicBool::new(false);
        let (size, appended) = (self.size, self.appended);
        if !aborted.is_empty() || home.disk.exists(&home.path(self.base, TXN_INDEX)) {
            self.replace_aborted(home, aborted)?;
        }
        let mut walk = self.walk(home, 0)?;
        self.clear_lookups(home)?;
        let rebuilt = (|| {
            while let Some(step) = walk.next()? {
                if let Step::Batch(placed) = step {
                    self.prepare(home)?;
                    self.on_appended(&placed.header, placed.position, interval);
                }
            }
            Ok(())
        })();
        self.size = size;
        self.appended = self.appended.max(appended);
        rebuilt?;
        self.write_indexes(home)?;
        let [offsets, times] = [INDEX, TIME_INDEX].map(|kind| home.at(self.base, kind));
        let mut files =
            [self.offsets.file(offsets)?, self.times.file(times)?].into_iter().flatten();
        files.try_for_each(|file| file.sync_data()).map_err(|error| offsets.failed(error))
    }

    /// Replaces the transaction index in one step, because no lookup would notice that it lacks entries after a crash.
    pub(crate) fn replace_aborted(
        &mut self,
        home: &Home,
        aborted: &[AbortedTxn],
    ) -> Result<(), StorageError> {
        let at = home.at(self.base, TXN_INDEX);
        let entries: Vec<u8> = aborted.iter().flat_map(|txn| txn.encode()).collect();
        home.disk.replace(&at.path(), &entries).map_err(|error| at.failed(error))?;
        self.txns = EntryFile::default();
        Ok(())
    }

    /// Empties the indexes before a scan rebuilds them.
    pub(crate) fn clear_indexes(&mut self, home: &Home) -> Result<(), StorageError> {
        self.txns.clear(home.at(self.base, TXN_INDEX))?;
        self.clear_lookups(home)
    }

    /// Empties the offset index and the time index.
    fn clear_lookups(&mut self, home: &Home) -> Result<(), StorageError> {
        self.offsets.clear(home.at(self.base, INDEX))?;
        self.times.clear(home.at(self.base, TIME_INDEX))?;
        self.newest = OnceLock::from(Newest::NONE);
        self.first_timestamp = OnceLock::new();
        self.unindexed = 0;
        Ok(())
    }
}

/// Removes what an old file has beyond `len`. A truncation is expensive even if it removes nothing.
pub(crate) fn cut_to(file: &dyn DiskFile, len: u64) -> std::io::Result<()> {
    if file.len()? > len { file.set_len(len) } else { Ok(()) }
}
