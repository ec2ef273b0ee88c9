//! Writes the files of a new segment with the suffix `.cleaned`. After a crash, the next open
//! removes them.

use std::ops::Range;
use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_records::{BatchHeader, NO_TIMESTAMP};

use crate::error::StorageError;
use crate::hop::Headers;
use crate::index::{AbortedTxn, OffsetEntry, TimeEntry};
use crate::names::{CLEANED_SUFFIX, Home, INDEX, LOG, TIME_INDEX, TXN_INDEX, with_suffix};

const BUFFER_BYTES: usize = 1 << 20;

/// Batches that become a new segment as they are.
pub(super) struct Copied<'a> {
    pub(super) file: &'a Arc<dyn DiskFile>,
    pub(super) positions: Range<u64>,
    /// The transactions that their markers abort.
    pub(super) aborted: &'a [AbortedTxn],
}

impl Copied<'_> {
    /// Returns the result of [`CleanedSegment::finish`]. After an error, the new files are removed.
    pub(super) fn write(
        self,
        home: &Home,
        base: i64,
        interval: u64,
    ) -> Result<Vec<&'static str>, StorageError> {
        let Self { file, positions, aborted } = self;
        let write = || {
            let mut out = CleanedSegment::create(home, base, interval)?;
            let (failed, mut bytes) = (|error| home.at(base, LOG).failed(error), Vec::new());
            for placed in Headers::new(Arc::clone(file), positions.start, positions.end) {
                let placed = placed.map_err(failed)?;
                bytes.resize(placed.header.size, 0);
                file.read_exact_at(&mut bytes, placed.position).map_err(failed)?;
                out.push(&bytes, &placed.header)?;
            }
            aborted.iter().for_each(|txn| out.push_aborted(*txn));
            out.finish()
        };
        write().inspect_err(|_| CleanedSegment::remove(home, base))
    }
}

/// A new segment that is not complete yet.
#[derive(Debug)]
pub(super) struct CleanedSegment<'a> {
    home: &'a Home,
    base: i64,
    interval: u64,
    file: Arc<dyn DiskFile>,
    /// Batches that are not in the file yet.
    buffer: Vec<u8>,
    /// The size of the file in bytes.
    written: u64,
    offsets: Vec<u8>,
    times: Vec<u8>,
    txns: Vec<u8>,
    unindexed: u64,
    /// The largest timestamp so far, with the last offset of its batch.
    newest: (i64, i64),
    /// The last timestamp in the time index.
    indexed: i64,
}

impl<'a> CleanedSegment<'a> {
    pub(super) fn create(home: &'a Home, base: i64, interval: u64) -> Result<Self, StorageError> {
        // After a disk error, the last swap may still need these names.
        if home.backlog.has_renames() {
            home.catch_up()?;
        }
        let path = with_suffix(&home.path(base, LOG), CLEANED_SUFFIX);
        let file = home.disk.open(&path, OpenMode::Create).map_err(StorageError::disk(&path))?;
        file.set_len(0).map_err(StorageError::disk(&path))?;
        Ok(Self {
            home,
            base,
            interval,
            file,
            buffer: Vec::new(),
            written: 0,
            offsets: Vec::new(),
            times: Vec::new(),
            txns: Vec::new(),
            unindexed: 0,
            newest: (NO_TIMESTAMP, base),
            indexed: NO_TIMESTAMP,
        })
    }

    /// The size of the log in bytes, including the buffer.
    pub(super) fn size(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Adds a batch, with index entries like [`crate::segment::Segment::on_appended`].
    pub(super) fn push(&mut self, bytes: &[u8], header: &BatchHeader) -> Result<(), StorageError> {
        let last_offset = header.last_offset().0;
        if header.count > 0 && header.max_timestamp > self.newest.0 {
            self.newest = (header.max_timestamp, last_offset);
        }
        // Rewritten batches can be larger than before, so a position may exceed the index format.
        // Then lookups read more headers.
        if self.unindexed > self.interval
            && let Ok(position) = i32::try_from(self.size())
        {
            let relative_offset = (last_offset - self.base) as i32;
            self.offsets.extend(OffsetEntry { relative_offset, position }.encode());
            self.index_time();
            self.unindexed = 0;
        }
        self.unindexed += bytes.len() as u64;
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES { self.write_out() } else { Ok(()) }
    }

    /// Adds an aborted transaction. Call it in the order of the markers.
    pub(super) fn push_aborted(&mut self, txn: AbortedTxn) {
        self.txns.extend(txn.encode());
    }

    /// Writes all files and makes them durable. Returns their kinds, the log last.
    pub(super) fn finish(mut self) -> Result<Vec<&'static str>, StorageError> {
        self.write_out()?;
        self.index_time();
        let mut kinds = Vec::new();
        let indexes = [(INDEX, &self.offsets), (TIME_INDEX, &self.times), (TXN_INDEX, &self.txns)];
        for (kind, content) in indexes {
            if kind == TXN_INDEX && content.is_empty() {
                continue;
            }
            let path = with_suffix(&self.home.path(self.base, kind), CLEANED_SUFFIX);
            let disk = || StorageError::disk(&path);
            let file = self.home.disk.open(&path, OpenMode::Create).map_err(disk())?;
            file.set_len(0).map_err(disk())?;
            file.write_all_at(content, 0).map_err(disk())?;
            file.sync_data().map_err(disk())?;
            kinds.push(kind);
        }
        let path = with_suffix(&self.home.path(self.base, LOG), CLEANED_SUFFIX);
        self.file.sync_data().map_err(StorageError::disk(&path))?;
        let dir = &self.home.dir;
        self.home.disk.sync_dir(dir).map_err(StorageError::disk(dir))?;
        kinds.push(LOG);
        Ok(kinds)
    }

    /// Removes the files.
    pub(super) fn discard(self) {
        Self::remove(self.home, self.base);
    }

    /// Removes the files of a segment. Files that cannot be removed now are removed when the log is
    /// opened again.
    pub(super) fn remove(home: &Home, base: i64) {
        if home.backlog.has_renames() {
            return;
        }
        for kind in [INDEX, TIME_INDEX, TXN_INDEX, LOG] {
            let path = with_suffix(&home.path(base, kind), CLEANED_SUFFIX);
            let _gone_at_the_next_open = home.disk.remove_file(&path);
        }
    }

    fn write_out(&mut self) -> Result<(), StorageError> {
        let path = with_suffix(&self.home.path(self.base, LOG), CLEANED_SUFFIX);
        self.file.write_all_at(&self.buffer, self.written).map_err(StorageError::disk(path))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn index_time(&mut self) {
        let (timestamp, offset) = self.newest;
        if timestamp > self.indexed {
            let relative_offset = (offset - self.base) as i32;
            self.times.extend(TimeEntry { timestamp, relative_offset }.encode());
            self.indexed = timestamp;
        }
    }
}
