//! Reads the committed records of one old partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::config::IsolationLevel;
use kalda_client::{ErrorCode, OffsetSpec, TopicPartition, Uuid};
use kalda_protocol::messages::fetch::PartitionData;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, CommittedFilter, Compression, MalformedBatch,
    TimestampType, emptied,
};

use crate::batches::{FetchLimits, Position};
use crate::error::{check, refuse, waiting_for};
use crate::import::{empty_batch, view};
use crate::leaders::Leaders;
use crate::restore::each_record;
use crate::retries::Retries;
use crate::save::is_dense;
use crate::{Error, Result};

/// How many batches of a producer a leader remembers to find duplicates.
const REMEMBERED: usize = 5;
const COMMITTED: FetchLimits = FetchLimits {
    wait: Duration::ZERO,
    bytes_max: i32::MAX,
    isolation: IsolationLevel::ReadCommitted,
};

/// What a merge orders by time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Grain {
    #[default]
    Batches,
    Records,
}

pub(super) struct Source {
    leaders: Arc<Leaders>,
    pub(super) name: TopicPartition,
    topic_id: Uuid,
    fetch_bytes: i32,
    pub(super) grain: Grain,
    /// The end and the codec of the last batch that was split into its records.
    split: (i64, Compression),
    /// The records below it were deleted before they could be fetched.
    start: i64,
    /// Whether the log begins with the empty batch that a shrink puts into an unused partition.
    was_unused: bool,
    /// Where the next fetch begins.
    fetched: i64,
    /// The offset after the last one that had no record.
    pub(super) gap_end: i64,
    /// The fetched batches of committed records that are not wholly copied.
    pub(super) batches: VecDeque<Bytes>,
    /// All records below it are copied.
    pub(super) copied: i64,
    /// The offset after the last copied record, or 0.
    pub(super) read_end: i64,
    /// The last batches of each idempotent producer, without their records.
    pub(super) producers: BTreeMap<i64, VecDeque<Bytes>>,
}

impl Source {
    pub(super) fn new(
        leaders: &Arc<Leaders>,
        (name, topic_id): (TopicPartition, Uuid),
        start: i64,
        fetch_bytes: i32,
        grain: Grain,
    ) -> Self {
        let (batches, producers) = Default::default();
        let leaders = Arc::clone(leaders);
        Self {
            leaders,
            name,
            topic_id,
            fetch_bytes,
            grain,
            split: (0, Compression::None),
            start,
            was_unused: false,
            fetched: start,
            gap_end: 0,
            batches,
            copied: start,
            read_end: 0,
            producers,
        }
    }

    /// The time of the next batch below `cut`. `None` at the cut, or at an open transaction.
    pub(super) async fn peek(&mut self, cut: i64) -> Result<Option<i64>> {
        loop {
            let next = self.batches.front().map_or(self.fetched, |it| view(it).base_offset().0);
            self.copied = self.copied.max(next.min(cut));
            if self.copied >= cut {
                return Ok(None);
            }
            if let Some(batch) = self.batches.front().map(view) {
                let has_one_time =
                    batch.count() <= 1 || batch.timestamp_type() == TimestampType::LogAppendTime;
                if has_one_time || self.grain == Grain::Batches {
                    return Ok(Some(batch.max_timestamp()));
                }
                self.split_next().map_err(Error::Refused)?;
                continue;
            }
            let mut retries = Retries::default();
            loop {
                match self.fetch().await {
                    Ok(true) => break,
                    Ok(false) => return Ok(None),
                    Err(error) => retries.after(error).await?,
                }
                self.leaders.refresh().await?;
            }
        }
    }

    /// The offset after the last record that was copied, or that retention or compaction may have removed.
    pub(super) fn written_end(&self) -> i64 {
        if self.was_unused && self.copied <= 1 {
            return self.read_end;
        }
        self.read_end.max(self.start).max(self.gap_end).min(self.copied)
    }

    /// The codec that the producer has given the records of this batch.
    pub(super) fn codec(&self, batch: &BatchView<'_>) -> Compression {
        let (end, codec) = self.split;
        if batch.base_offset().0 < end { codec } else { batch.compression().unwrap_or(codec) }
    }

    /// Replaces the next batch by one for each of its records.
    fn split_next(&mut self) -> std::result::Result<(), String> {
        let Some(whole) = self.batches.pop_front() else { return Ok(()) };
        let (whole, mut singles) = (view(&whole), Vec::new());
        each_record(&whole, |record| {
            if record.offset.0 >= self.copied {
                let options = BatchOptions { base_offset: record.offset, ..Default::default() };
                let mut single = BatchBuilder::new(options);
                single.append_record(&record);
                singles.push(single.build().map_err(|error| error.to_string())?);
            }
            Ok(true)
        })?;
        self.split = (whole.next_offset().0, self.codec(&whole));
        singles.into_iter().rev().for_each(|it| self.batches.push_front(it));
        Ok(())
    }

    /// Counts the records that the log has now, up to `end`.
    pub(super) async fn count(mut self, end: i64) -> Result<u64> {
        let mut count = 0;
        while self.peek(end).await?.is_some()
            && let Some(batch) = self.batches.pop_front()
        {
            each_record(&view(&batch), |record| {
                count += u64::from((self.copied..end).contains(&record.offset.0));
                Ok(true)
            })
            .map_err(Error::Refused)?;
        }
        Ok(count)
    }

    /// Returns whether it got further.
    async fn fetch(&mut self) -> Result<bool> {
        let data = self.request().await?;
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            let wanted = [(self.name.clone(), OffsetSpec::Earliest)].into();
            let start = self.leaders.list(wanted).await?.into_values().next().unwrap_or(0);
            if start <= self.fetched {
                return refuse(format!("{} has lost records during the copy", self.name));
            }
            (self.start, self.fetched) = (start, start);
            return Ok(true);
        }
        check(data.error_code, None).map_err(Error::about(&self.name))?;
        let before = self.fetched;
        self.on_fetched(&data)?;
        let is_held_up = (data.last_stable_offset..data.high_watermark).contains(&before);
        if self.fetched == before && !is_held_up {
            return Err(waiting_for(format!("the records of {}", self.name)));
        }
        Ok(self.fetched > before)
    }

    async fn request(&self) -> Result<PartitionData> {
        if !self.leaders.exists(self.topic_id) {
            return refuse("the topic was deleted or replaced meanwhile");
        }
        let (name, topic_id, offset) = (self.name.clone(), self.topic_id, self.fetched);
        let at = Position { name, topic_id, offset, last_epoch: None, bytes_max: self.fetch_bytes };
        self.leaders.fetch(at, COMMITTED).await
    }

    fn on_fetched(&mut self, data: &PartitionData) -> Result<()> {
        let records = data.records.clone().unwrap_or_default();
        let aborted = data.aborted_transactions.iter().flatten();
        let mut committed =
            CommittedFilter::new(aborted.map(|it| (it.first_offset, it.producer_id)));
        for batch in BatchIter::new(&records) {
            let batch = match batch {
                Ok(batch) if batch.is_intact() => batch,
                Err(MalformedBatch::Incomplete { .. }) => break,
                _ => {
                    return refuse(format!(
                        "the batch at offset {} of {} is damaged",
                        self.fetched, self.name
                    ));
                }
            };
            if !is_dense(&batch) {
                // A batch that compaction has emptied keeps its timestamp, and so has another checksum.
                self.was_unused |=
                    batch.base_offset().0 == 0 && batch.crc() == view(&empty_batch(0)).crc();
                self.gap_end = batch.next_offset().0;
            } else if batch.base_offset().0 > self.fetched {
                self.gap_end = batch.base_offset().0;
            }
            if committed.keeps(&batch) {
                self.remember(&batch);
                self.batches.push_back(records.slice_ref(batch.bytes()));
            }
            self.fetched = self.fetched.max(batch.next_offset().0);
        }
        Ok(())
    }

    fn remember(&mut self, batch: &BatchView<'_>) {
        if batch.producer_id().0 >= 0 && !batch.is_transactional() {
            let last = self.producers.entry(batch.producer_id().0).or_default();
            if last.len() == REMEMBERED {
                last.pop_front();
            }
            last.push_back(emptied(batch));
        }
    }
}
