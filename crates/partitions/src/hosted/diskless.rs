//! The two steps of an append to a diskless partition. The leader checks a batch and takes it, and appends
//! its placeholder when the batch is in the object store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_records::placeholder::{Keeps, Reference};
use kalda_records::{BatchHeader, ValidBatch};
use kalda_storage::Appended;

use super::append::{AppendRefused, Appending};
use super::{Count, HostedPartition};

/// The part of [`HostedPartition::gathering`] that says that the topic is diskless.
const DISKLESS: u32 = 1 << 31;

/// A batch on its way to the store. Later batches of its partition take the same way while it exists,
/// so that none overtakes it when the topic stops being diskless.
#[derive(Debug)]
pub struct Gathered {
    /// Its partition.
    pub hosted: Arc<HostedPartition>,
    /// What its placeholder must keep.
    pub keeps: Keeps,
    /// The valid batch.
    pub batch: Bytes,
    /// False if the topic is no longer diskless: the log gets the batch itself.
    pub is_for_store: bool,
}

impl HostedPartition {
    /// Whether a producer's batch must take the way of [`HostedPartition::gather`].
    pub fn is_gathering(&self) -> bool {
        self.gathering.load(Ordering::Relaxed) != 0
    }

    /// Whether the topic has `diskless.enable`.
    pub fn is_diskless(&self) -> bool {
        self.gathering.load(Ordering::Relaxed) & DISKLESS != 0
    }

    pub(super) fn set_diskless(&self, is_diskless: bool) {
        match is_diskless {
            true => self.gathering.fetch_or(DISKLESS, Ordering::Relaxed),
            false => self.gathering.fetch_and(!DISKLESS, Ordering::Relaxed),
        };
    }

    /// Validates a batch. A batch that this replica would refuse now costs no upload.
    pub fn gather(
        self: &Arc<Self>,
        records: &[u8],
        append: &Appending<'_>,
    ) -> Result<Gathered, AppendRefused> {
        let checked = self.validate(records, append).and_then(|batch| {
            self.serving()?.check_writable(append.acks)?;
            Ok(batch.to_bytes())
        });
        let batch = checked.inspect_err(|_| self.count_failure())?;
        let is_compacted = self.settings.read().log.cleanup_policy.compact;
        Ok(Gathered {
            hosted: Arc::clone(self),
            keeps: if is_compacted { Keeps::Keys } else { Keeps::Nothing },
            batch,
            is_for_store: self.gathering.fetch_add(1, Ordering::Relaxed) & DISKLESS != 0,
        })
    }

    /// Like [`HostedPartition::append_valid`], for the placeholder of a stored batch.
    pub fn append_placeholder(
        self: &Arc<Self>,
        (batch, reference): (ValidBatch<'_>, &Reference),
        append: &Appending<'_>,
    ) -> Result<Appended, AppendRefused> {
        let size = reference.len as usize;
        self.append_with(None, (batch, size), append, |log, batch, epoch| {
            log.append_placeholder((batch, reference), epoch, append.now_ms)
        })
    }

    /// Counts a request whose batch was not appended.
    pub fn count_failure(&self) {
        self.traffic.add(Count::Produces, 1);
        self.traffic.add(Count::FailedProduces, 1);
    }
}

impl Gathered {
    /// Reports that the batch was not appended. Returns `error`, for the producer.
    pub fn refuse(&self, error: ErrorCode) -> ErrorCode {
        self.hosted.count_failure();
        if let Ok(header) = BatchHeader::peek(&self.batch) {
            self.hosted.on_refused(header, error);
        }
        error
    }
}

impl Drop for Gathered {
    fn drop(&mut self) {
        self.hosted.gathering.fetch_sub(1, Ordering::Relaxed);
    }
}
