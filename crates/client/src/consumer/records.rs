//! Decodes the records of a Fetch response, one batch at a time.
//!
//! Pure. Skips what the consumer must not return: records before its position, control records, and
//! for `read_committed` the records of aborted transactions.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, TopicPartition};
use kalda_net::memory::Budget;
use kalda_records::compression::decompress;
use kalda_records::{
    BatchHeader, BatchView, CommittedFilter, Compression, CompressionError, HEADERS_MAX,
    MalformedBatch, RecordIter, RecordView, TimestampType,
};

use super::fetcher::FetchedPartition;
use crate::config::IsolationLevel;
use crate::{Error, Result};

/// How many records and headers of a batch are decoded at a time. Each takes far more memory than in the batch.
const DECODED_MAX: usize = 4096;
/// A batch up to this size is decoded even if its budget is used up.
const SMALL_BYTES_MAX: usize = 256 << 10;
/// How many bytes a reader with a budget may make of each byte of a batch, as when it escapes them for JSON.
const SHOWN_FACTOR: usize = 8;

/// A record that a consumer has read.
#[derive(Clone, PartialEq, Debug)]
pub struct ConsumedRecord {
    /// The partition.
    pub partition: TopicPartition,
    /// Its offset.
    pub offset: Offset,
    /// Milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// Whether the producer or the broker set the timestamp.
    pub timestamp_type: TimestampType,
    /// The leader epoch in which it was appended.
    pub leader_epoch: LeaderEpoch,
    /// The key; `None` is null.
    pub key: Option<Bytes>,
    /// The value; `None` is null.
    pub value: Option<Bytes>,
    /// The headers, in order. Keys should be UTF-8.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl ConsumedRecord {
    /// A record without key, value, headers and timestamp, for tests of what handles records.
    ///
    /// ```
    /// use kalda_client::{ConsumedRecord, TopicPartition};
    ///
    /// let partition = TopicPartition::new("orders", 0);
    /// let record = ConsumedRecord::new(partition, 7).with_key("anna").with_value("2 apples");
    /// assert_eq!(record.value.as_deref(), Some(&b"2 apples"[..]));
    /// ```
    #[must_use]
    pub fn new(partition: TopicPartition, offset: i64) -> Self {
        Self {
            partition,
            offset: Offset(offset),
            timestamp: -1,
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch::UNKNOWN,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    /// The same record with this key.
    #[must_use]
    pub fn with_key(self, key: impl Into<Bytes>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// The same record with this value.
    #[must_use]
    pub fn with_value(self, value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..self }
    }

    /// The same record with one more header.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: impl Into<Bytes>) -> Self {
        self.headers.push((Bytes::copy_from_slice(name.as_bytes()), Some(value.into())));
        self
    }

    /// The same record with the time at which its producer created it, in milliseconds since 1970.
    #[must_use]
    pub fn with_timestamp(self, timestamp_ms: i64) -> Self {
        Self { timestamp: timestamp_ms, ..self }
    }
}

/// Fetched data of one partition, decoded as it is taken.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) partition: TopicPartition,
    rest: Bytes,
    /// The next records of the current batch.
    decoded: VecDeque<ConsumedRecord>,
    /// The rest of that batch without compression, and its header with the number of records in that rest.
    open: Option<(Bytes, BatchHeader)>,
    /// The offset after all records decoded so far.
    next_offset: i64,
    /// The leader epoch of the last batch decoded.
    epoch: LeaderEpoch,
    check_crcs: bool,
    /// The most bytes that one batch may decompress to.
    batch_bytes_max: usize,
    memory: Option<Arc<Budget>>,
    committed: CommittedFilter,
}

impl Fetched {
    pub(super) fn new(
        partition: TopicPartition,
        from: i64,
        data: FetchedPartition,
        isolation: IsolationLevel,
        check_crcs: bool,
    ) -> Self {
        let aborted = data.aborted.iter().filter(|_| isolation == IsolationLevel::ReadCommitted);
        let committed = CommittedFilter::new(aborted.map(|it| (it.first_offset, it.producer_id)));
        Self {
            partition,
            rest: data.records,
            decoded: VecDeque::new(),
            open: None,
            next_offset: from,
            epoch: LeaderEpoch::UNKNOWN,
            check_crcs,
            batch_bytes_max: usize::MAX,
            memory: None,
            committed,
        }
    }

    /// Refuses batches that decompress to more bytes, or to more than half of the budget.
    pub(super) fn within(self, batch_bytes_max: usize, memory: Option<Arc<Budget>>) -> Self {
        let batch_bytes_max =
            batch_bytes_max.min(memory.as_ref().map_or(usize::MAX, |it| it.limit() / 2));
        Self { batch_bytes_max, memory, ..self }
    }

    /// Whether no record is left.
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty() && self.decoded.is_empty() && self.open.is_none()
    }

    /// The offset after the records taken so far.
    pub(super) fn next_offset(&self) -> i64 {
        self.decoded.front().map_or(self.next_offset, |record| record.offset.0)
    }

    /// The leader epoch of the last record taken. Old batches have none.
    pub(super) fn epoch(&self) -> Option<LeaderEpoch> {
        (self.epoch.0 >= 0).then_some(self.epoch)
    }

    /// Moves up to `max` records to `out`. Breaks if the budget allows no more for now.
    pub(super) fn take(
        &mut self,
        max: usize,
        out: &mut Vec<ConsumedRecord>,
    ) -> Result<ControlFlow<()>> {
        let end = out.len() + max;
        while out.len() < end && !self.is_empty() {
            if !self.decoded.is_empty() {
                let count = (end - out.len()).min(self.decoded.len());
                out.extend(self.decoded.drain(..count));
            } else if self.has_enough(out) || self.open.is_none() && self.open_batch()?.is_break() {
                return Ok(ControlFlow::Break(()));
            } else {
                self.decode_records()?;
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Whether a reader with a budget must pass on its records before it decodes more.
    fn has_enough(&self, taken: &[ConsumedRecord]) -> bool {
        let headers = || taken.iter().map(|record| record.headers.len()).sum::<usize>();
        let is_used_up = |it: &Arc<Budget>| it.is_overdrawn() || headers() > HEADERS_MAX;
        !taken.is_empty() && self.memory.as_ref().is_some_and(is_used_up)
    }

    /// Breaks if the next batch must wait for memory.
    fn open_batch(&mut self) -> Result<ControlFlow<()>> {
        let rest = self.rest.clone();
        let batch = match BatchView::new(&rest) {
            Ok(batch) => batch,
            // The broker may cut off the last batch at the size limit.
            Err(MalformedBatch::Incomplete { .. }) => {
                self.rest = Bytes::new();
                return Ok(ControlFlow::Continue(()));
            }
            Err(error) => return Err(self.corrupt(&error.to_string())),
        };
        if self.check_crcs && !batch.is_intact() {
            let why = format!("stored crc {}, computed crc {}", batch.crc(), batch.computed_crc());
            return Err(self.corrupt(&why));
        }
        // A second look at the same batch has the same result.
        if self.committed.keeps(&batch) {
            let Some(payload) = self.payload(&rest, &batch)? else {
                return Ok(ControlFlow::Break(()));
            };
            self.open = Some((payload, batch.header()));
        } else {
            self.next_offset = self.next_offset.max(batch.next_offset().0);
        }
        (self.rest, self.epoch) = (rest.slice(batch.size()..), batch.leader_epoch());
        Ok(ControlFlow::Continue(()))
    }

    /// The records without compression. `None` if they must wait for memory.
    fn payload(&self, bytes: &Bytes, batch: &BatchView<'_>) -> Result<Option<Bytes>> {
        let is_short = self.memory.as_ref().is_some_and(|it| it.is_overdrawn());
        let bytes_max = if is_short { SMALL_BYTES_MAX } else { self.batch_bytes_max };
        let payload = match batch.compression() {
            None => return Err(self.corrupt("unknown compression type")),
            Some(Compression::None) if is_short && batch.size() > bytes_max => return Ok(None),
            Some(Compression::None) => bytes.slice_ref(batch.payload()),
            Some(codec) => match decompress(codec, batch.payload(), bytes_max) {
                Ok(payload) => payload.into(),
                Err(CompressionError::TooLarge { .. }) if is_short => return Ok(None),
                Err(error) => return Err(self.corrupt(&error.to_string())),
            },
        };
        Ok(Some(match &self.memory {
            Some(memory) => memory.charge(payload.len() * SHOWN_FACTOR).attach(payload),
            None => payload,
        }))
    }

    /// Decodes the next records of the open batch.
    fn decode_records(&mut self) -> Result<()> {
        let Some((payload, mut header)) = self.open.take() else { return Ok(()) };
        let (mut records, mut count) = (RecordIter::new(&payload, &header), 0);
        while count < DECODED_MAX
            && let Some(record) = records.next()
        {
            let record = record.map_err(|error| self.corrupt(&error.to_string()))?;
            header.count -= 1;
            if record.offset.0 >= self.next_offset {
                count += 1 + record.header_count();
                let record = self.own(&payload, &header, &record)?;
                self.next_offset = record.offset.0.saturating_add(1);
                self.decoded.push_back(record);
            }
        }
        match header.count > 0 {
            true => self.open = Some((payload.slice_ref(records.rest()), header)),
            false => {
                self.next_offset = self.next_offset.max(header.last_offset().0.saturating_add(1))
            }
        }
        Ok(())
    }

    fn own(
        &self,
        payload: &Bytes,
        batch: &BatchHeader,
        record: &RecordView<'_>,
    ) -> Result<ConsumedRecord> {
        let (count, slice) = (record.header_count(), |bytes: &[u8]| payload.slice_ref(bytes));
        if self.memory.is_some() && count > HEADERS_MAX {
            return Err(self.corrupt(&format!("{count} headers, and the limit is {HEADERS_MAX}")));
        }
        let mut headers = Vec::with_capacity(count);
        for header in record.headers() {
            let header = header.map_err(|error| self.corrupt(&error.to_string()))?;
            headers.push((slice(header.key), header.value.map(slice)));
        }
        Ok(ConsumedRecord {
            partition: self.partition.clone(),
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: match batch.append_time() {
                Some(_) => TimestampType::LogAppendTime,
                None => TimestampType::CreateTime,
            },
            leader_epoch: self.epoch,
            key: record.key.map(slice),
            value: record.value.map(slice),
            headers,
        })
    }

    fn corrupt(&self, why: &str) -> Error {
        let (partition, offset) = (&self.partition, self.next_offset);
        Error::CorruptRecord(format!(
            "Record batch for partition {partition} at offset {offset} is invalid, cause: {why}"
        ))
    }
}

#[cfg(test)]
mod tests;
