//! The result of a read: a range of a file, or bytes if there are few.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kalda_env::DiskFile;
use kalda_model::{BrokerId, LeaderEpoch, Offset, ProducerId};
use kalda_records::BatchIter;
use kalda_storage::{Headers, Placed, Uncached, read_if_allowed};

/// The records of one partition in a Fetch response, and the offsets of the partition.
#[derive(Clone, Debug)]
pub struct FetchedRecords {
    /// The offset below which records are committed.
    pub high_watermark: Offset,
    /// The offset below which no transaction is open.
    pub last_stable_offset: Offset,
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// The end of the records that this reader can see.
    pub readable_end: Offset,
    /// The replica that the consumer should read from instead (KIP-392).
    pub preferred_read_replica: Option<BrokerId>,
    /// Set if the client's log diverges from this one: the largest epoch that both have, and its
    /// end offset here.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// Only for read_committed: the producers of aborted transactions with the first offset of
    /// each, in offset order.
    pub aborted_transactions: Option<Vec<(ProducerId, Offset)>>,
    /// More records follow in a newer segment. Only the next fetch can read them, so this one does
    /// not wait.
    pub is_on_older_segment: bool,
    /// The follower is not in sync and the quota limits these records: there may be more (KIP-73).
    pub is_throttled: bool,
    /// Set if there are no records because the read needs these bytes from the disk first.
    pub uncached: Option<Box<Uncached>>,
    /// Set while the records are only in the tier, or are placeholders: the number of reads from the
    /// store that have ended.
    pub(super) tier_reads: Option<u32>,
    records: Records,
}

/// Records as they are stored.
#[derive(Clone, Debug)]
pub enum Records {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file. It stays readable while this exists, even if the segment is deleted.
    File {
        /// The file of a segment.
        file: Arc<dyn DiskFile>,
        /// The first byte.
        position: u64,
        /// The number of bytes.
        len: usize,
    },
}

impl Default for FetchedRecords {
    /// No offsets and no records, as in a response with an error.
    fn default() -> Self {
        Self::of_bytes(Bytes::new())
    }
}

impl FetchedRecords {
    /// Records in memory, without offsets.
    pub fn of_bytes(bytes: Bytes) -> Self {
        Self {
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start_offset: Offset(-1),
            readable_end: Offset(-1),
            preferred_read_replica: None,
            diverging: None,
            aborted_transactions: None,
            is_on_older_segment: false,
            is_throttled: false,
            uncached: None,
            tier_reads: None,
            records: Records::Bytes(bytes),
        }
    }

    /// The result of a read that must wait for the disk, and not for the tier.
    #[cold]
    pub fn without_records(self, uncached: Box<Uncached>) -> Self {
        Self { uncached: Some(uncached), tier_reads: None, ..self }
    }

    pub(super) fn set_bytes(&mut self, bytes: Bytes) {
        self.records = Records::Bytes(bytes);
    }

    pub(super) fn set_file(&mut self, file: Arc<dyn DiskFile>, position: u64, len: usize) {
        self.records = Records::File { file, position, len };
    }

    /// Whether the records are only in the tier, and must be read from there.
    pub fn awaits_tier(&self) -> bool {
        self.tier_reads.is_some()
    }

    /// Sets the records from the tier. A `read_committed` consumer also gets their aborted transactions.
    pub fn set_from_tier(&mut self, records: Records, aborted: Vec<(ProducerId, Offset)>) {
        self.records = records;
        self.aborted_transactions = self.aborted_transactions.take().and(Some(aborted));
        (self.tier_reads, self.is_on_older_segment) = (None, true);
    }

    /// Takes the records, of which some may be placeholders. The reader waits for the store unless
    /// [`FetchedRecords::set_restored`] follows.
    pub fn take_placeholders(&mut self) -> Records {
        self.is_on_older_segment = false;
        std::mem::replace(&mut self.records, Records::Bytes(Bytes::new()))
    }

    /// Sets the batches that placeholders stand for.
    pub fn set_restored(&mut self, batches: Bytes) {
        (self.records, self.tier_reads) = (Records::Bytes(batches), None);
    }

    /// Replaces the records by a part of them. May read them from the disk.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn reduce(&mut self, reduce: impl FnOnce(&[u8]) -> Vec<u8>) -> io::Result<()> {
        self.set_part(reduce(&self.records.read()?));
        Ok(())
    }

    /// Replaces the records by batches with a part of them.
    pub fn set_part(&mut self, batches: Vec<u8>) {
        self.records = Records::Bytes(batches.into());
    }

    /// The size of the records in bytes.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The records.
    pub fn records(&self) -> &Records {
        &self.records
    }
}

impl Records {
    /// The size in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len,
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads them into memory.
    ///
    /// # Errors
    /// The disk failed.
    pub fn read(&self) -> io::Result<Bytes> {
        match self {
            Self::Bytes(bytes) => Ok(bytes.clone()),
            Self::File { file, position, len } => {
                read_if_allowed(file, *position, *len).map(Bytes::from)
            }
        }
    }

    /// Extends a miss within these records to their end.
    #[must_use]
    pub fn rest_from(&self, mut missed: Box<Uncached>) -> Box<Uncached> {
        if let Self::File { position, len, .. } = self {
            missed.extend_to(position + *len as u64);
        }
        missed
    }

    /// The headers of the batches, with their positions in the records. Reads no more than these.
    ///
    /// # Errors
    /// The disk failed, or there is something else than whole batches.
    pub fn headers(&self) -> io::Result<Vec<Placed>> {
        match self {
            Self::Bytes(bytes) => {
                let mut next = 0;
                let placed = BatchIter::new(bytes).map(|batch| {
                    let header = batch.map_err(io::Error::other)?.header();
                    let position = next;
                    next += header.size as u64;
                    Ok(Placed { position, header })
                });
                placed.collect()
            }
            Self::File { file, position: start, len } => {
                let headers = Headers::new(Arc::clone(file), *start, *start + *len as u64);
                headers
                    .map(|placed| placed.map(|it| Placed { position: it.position - start, ..it }))
                    .collect()
            }
        }
    }

    /// A part of the records.
    ///
    /// # Panics
    /// If the range is not within them.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Self {
        assert!(range.start <= range.end && range.end <= self.len(), "{range:?} is outside");
        match self {
            Self::Bytes(bytes) => Self::Bytes(bytes.slice(range)),
            Self::File { file, position, .. } => Self::File {
                file: Arc::clone(file),
                position: position + range.start as u64,
                len: range.len(),
            },
        }
    }
}
