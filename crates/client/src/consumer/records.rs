//! Decodes the records of a Fetch response, one batch at a time.
//!
//! Pure. Skips what the consumer must not return: records before its position, control records, and
//! for `read_committed` the records of aborted transactions.

use std::collections::VecDeque;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, TopicPartition};
use kalda_records::compression::decompress;
use kalda_records::{
    BatchView, CommittedFilter, Compression, MalformedBatch, RecordIter, RecordView, TimestampType,
};

use super::fetcher::FetchedPartition;
use crate::config::IsolationLevel;
use crate::{Error, Result};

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
    /// The remaining records of the current batch.
    decoded: VecDeque<ConsumedRecord>,
    /// The offset after all batches decoded so far.
    next_offset: i64,
    /// The leader epoch of the last batch decoded.
    epoch: LeaderEpoch,
    check_crcs: bool,
    /// The most bytes that one batch may decompress to.
    batch_bytes_max: usize,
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
            next_offset: from,
            epoch: LeaderEpoch::UNKNOWN,
            check_crcs,
            batch_bytes_max: usize::MAX,
            committed,
        }
    }

    /// Refuses batches that decompress to more bytes.
    pub(super) fn with_batches_up_to(self, batch_bytes_max: usize) -> Self {
        Self { batch_bytes_max, ..self }
    }

    /// Whether no record is left.
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty() && self.decoded.is_empty()
    }

    /// The offset after the records taken so far.
    pub(super) fn next_offset(&self) -> i64 {
        self.decoded.front().map_or(self.next_offset, |record| record.offset.0)
    }

    /// The leader epoch of the last record taken. Old batches have none.
    pub(super) fn epoch(&self) -> Option<LeaderEpoch> {
        (self.epoch.0 >= 0).then_some(self.epoch)
    }

    /// Moves up to `max` records to `out`.
    pub(super) fn take(&mut self, max: usize, out: &mut Vec<ConsumedRecord>) -> Result<()> {
        let end = out.len() + max;
        while out.len() < end {
            if self.decoded.is_empty() {
                if self.rest.is_empty() {
                    break;
                }
                self.decode_batch()?;
                continue;
            }
            let count = (end - out.len()).min(self.decoded.len());
            out.extend(self.decoded.drain(..count));
        }
        Ok(())
    }

    fn decode_batch(&mut self) -> Result<()> {
        let rest = self.rest.clone();
        let batch = match BatchView::new(&rest) {
            Ok(batch) => batch,
            // The broker may cut off the last batch at the size limit.
            Err(MalformedBatch::Incomplete { .. }) => {
                self.rest = Bytes::new();
                return Ok(());
            }
            Err(error) => return Err(self.corrupt(&error.to_string())),
        };
        if self.check_crcs && !batch.is_intact() {
            let why = format!("stored crc {}, computed crc {}", batch.crc(), batch.computed_crc());
            return Err(self.corrupt(&why));
        }
        self.rest = rest.slice(batch.size()..);
        let next_offset = self.next_offset.max(batch.next_offset().0);
        if self.committed.keeps(&batch) {
            self.decode_records(&rest, &batch)?;
        }
        (self.next_offset, self.epoch) = (next_offset, batch.leader_epoch());
        Ok(())
    }

    fn decode_records(&mut self, bytes: &Bytes, batch: &BatchView<'_>) -> Result<()> {
        let payload = match batch.compression() {
            None => return Err(self.corrupt("unknown compression type")),
            Some(Compression::None) => bytes.slice_ref(batch.payload()),
            Some(codec) => decompress(codec, batch.payload(), self.batch_bytes_max)
                .map_err(|error| self.corrupt(&error.to_string()))?
                .into(),
        };
        for record in RecordIter::new(&payload, &batch.header()) {
            let record = record.map_err(|error| self.corrupt(&error.to_string()))?;
            if record.offset.0 < self.next_offset {
                continue;
            }
            let record = self.own(&payload, batch, &record)?;
            self.decoded.push_back(record);
        }
        Ok(())
    }

    fn own(
        &self,
        payload: &Bytes,
        batch: &BatchView<'_>,
        record: &RecordView<'_>,
    ) -> Result<ConsumedRecord> {
        let slice = |bytes: &[u8]| payload.slice_ref(bytes);
        let mut headers = Vec::with_capacity(record.header_count());
        for header in record.headers() {
            let header = header.map_err(|error| self.corrupt(&error.to_string()))?;
            headers.push((slice(header.key), header.value.map(slice)));
        }
        Ok(ConsumedRecord {
            partition: self.partition.clone(),
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: batch.timestamp_type(),
            leader_epoch: batch.leader_epoch(),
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
