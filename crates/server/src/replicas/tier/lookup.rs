//! Reads of the broker itself, which wait for the store: lookups by timestamp, and copies of records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_model::Offset;
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::{Isolation, Records};
use kalda_protocol::ErrorCode;
use kalda_records::BatchIter;
use kalda_storage::{FoundTimestamp, Log, ReadError, ReadOptions, StorageError, first_record_at};
use kalda_tier::{IndexKind, Lineage, Piece, Segment, offset_before_timestamp};

use super::loads::Reader;
use super::read::Served;
use super::{TierError, key_of};
use crate::replicas::Replicas;

/// The size of one step of a search. The time index leads to within a few batches.
const STEP_BYTES: usize = 64 << 10;

/// The record that a lookup wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sought {
    /// The first one at or after this timestamp.
    At(i64),
    /// The first one with the largest timestamp (KIP-734).
    Newest,
}

/// A lookup by timestamp, after its look at the local log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    sought: Sought,
    /// The first local offset, if there are earlier ones in the tier.
    local_start: Option<Offset>,
    /// The log start offset, if `local` may be only the placeholder of the right batch.
    placeholders_from: Option<Offset>,
    /// The result among the local records.
    pub(crate) local: Option<FoundTimestamp>,
}

impl Search {
    pub(crate) fn begin(log: &Log, sought: Sought) -> Result<Self, StorageError> {
        let local = match sought {
            Sought::At(timestamp) => log.offset_for_timestamp(timestamp)?,
            Sought::Newest => log.max_timestamp()?,
        };
        let local_start = Some(log.local_start_offset()).filter(|it| *it > log.log_start_offset());
        let placeholders_from = log.has_placeholders().then(|| log.log_start_offset());
        Ok(Self { sought, local_start, placeholders_from, local })
    }

    pub(crate) fn needs_tier(&self) -> bool {
        self.local_start.is_some() || self.placeholders_from.is_some() && self.local.is_some()
    }

    /// The result in the whole log. Without a `timeout`, `remote.list.offsets.request.timeout.ms` applies.
    pub(crate) async fn complete(
        self,
        replicas: Arc<Replicas>,
        hosted: Arc<HostedPartition>,
        timeout: Option<Duration>,
    ) -> Result<Option<FoundTimestamp>, ErrorCode> {
        if !self.needs_tier() {
            return Ok(self.local);
        }
        let reader = reader(&replicas, &hosted)?;
        let timeout = timeout.unwrap_or_else(|| reader.tier.lookup_timeout());
        let find = async {
            let found = match self.local_start {
                Some(local_start) => reader.find(self.sought, local_start, self.local).await?,
                None => self.local,
            };
            match (found, self.placeholders_from) {
                (Some(near), Some(from)) if found == self.local => {
                    let batch = replicas.read_batch(&hosted, near.offset).await?;
                    let at = if let Sought::At(at) = self.sought { at } else { near.timestamp };
                    let exact =
                        reader.tier.aside(move || first_record_at(&batch, at, from)).await?;
                    Ok(exact.map_err(TierError::Damaged)?.or(found))
                }
                _ => Ok(found),
            }
        };
        let found = tokio::time::timeout(timeout, find);
        found.await.map_err(|_| ErrorCode::RequestTimedOut)?.map_err(|error| match error {
            TierError::Replica(code) => code,
            error => reader.on_failed(&error),
        })
    }
}

impl Replicas {
    /// The committed batch with the offset `from`, or the next one, from the disk or from the tier. Empty
    /// if it is deleted or damaged.
    pub(crate) async fn read_batch(
        &self,
        hosted: &Arc<HostedPartition>,
        mut from: Offset,
    ) -> Result<Bytes, ErrorCode> {
        loop {
            let (local, log_start) = hosted.with_log(|log, state| {
                let options = ReadOptions {
                    max_bytes: 1,
                    upper: state.high_watermark(),
                    min_one_batch: true,
                };
                (log.read(from, options), log.log_start_offset())
            })?;
            match local {
                Ok(Some(slice)) => {
                    let batch = slice.read_bytes().map_err(|_| ErrorCode::KafkaStorageError)?;
                    if !hosted.with_log(|log, _| log.has_placeholders())? {
                        return Ok(batch);
                    }
                    return reader(self, hosted)?.restored(batch).await;
                }
                Err(ReadError::OutOfRange { log_start: local_start, .. })
                    if (log_start..local_start).contains(&from) => {}
                _ => return Ok(Bytes::new()),
            }
            let reader = reader(self, hosted)?;
            let served = tokio::time::timeout(reader.tier.lookup_timeout(), reader.served(from, 1));
            match served.await.map_err(|_| ErrorCode::RequestTimedOut)? {
                Ok(Served::Local(next)) => from = next,
                Err(ErrorCode::CorruptMessage) => return Ok(Bytes::new()),
                served => return bytes_of(served?),
            }
        }
    }
}

fn bytes_of(served: Served) -> Result<Bytes, ErrorCode> {
    match served {
        Served::Batches { records, .. } => records.read().map_err(|_| ErrorCode::KafkaStorageError),
        Served::Nothing | Served::Local(_) => Ok(Bytes::new()),
    }
}

fn reader(replicas: &Replicas, hosted: &Arc<HostedPartition>) -> Result<Reader, ErrorCode> {
    let tier = replicas.tier.clone().ok_or(ErrorCode::KafkaStorageError)?;
    Ok(Reader { tier, hosted: Arc::clone(hosted) })
}

impl Reader {
    /// The batch that a local one stands for. Empty if it is damaged.
    async fn restored(&self, local: Bytes) -> Result<Bytes, ErrorCode> {
        let local = Records::Bytes(local);
        let restored = self.until(|| self.restore(&local, (0, true)));
        match tokio::time::timeout(self.tier.lookup_timeout(), restored).await {
            Ok(Err(ErrorCode::CorruptMessage)) => Ok(Bytes::new()),
            Ok(restored) => Ok(restored?.batches),
            Err(_) => Err(ErrorCode::RequestTimedOut),
        }
    }

    async fn find(
        &self,
        sought: Sought,
        local_start: Offset,
        local: Option<FoundTimestamp>,
    ) -> Result<Option<FoundTimestamp>, TierError> {
        let key = key_of(&self.hosted);
        let metadata = self.tier.current_catalog(self.tier.catalog_index(key)).await;
        // The first piece from `from` on for which `rank` has its largest value.
        let best = |from: Offset, rank: &dyn Fn(&Piece<'_>) -> i64| {
            let catalog = metadata.catalog.lock();
            self.hosted.with_log(|log, _| {
                let pieces = catalog.of(key).pieces(Lineage::of(log));
                let pieces =
                    pieces.filter(|it| it.offsets.end > from && it.offsets.start < local_start);
                let best = pieces.min_by_key(|piece| std::cmp::Reverse(rank(piece)));
                best.map(|piece| (piece.segment.clone(), piece.offsets))
            })
        };
        let timestamp = match sought {
            Sought::At(timestamp) => timestamp,
            Sought::Newest => match best(Offset::ZERO, &|it| it.segment.newest_ms.0)? {
                Some((it, _)) if local.is_none_or(|own| own.timestamp <= it.newest_ms.0) => {
                    it.newest_ms.0
                }
                _ => return Ok(local),
            },
        };
        let mut from = Offset::ZERO;
        let reaches = |segment: &Segment| segment.newest_ms.0 >= timestamp;
        while let Some((segment, offsets)) =
            best(from, &|it| reaches(it.segment).into())?.filter(|(it, _)| reaches(it))
        {
            let first = self.offset_before(&segment, timestamp).await?.max(offsets.start);
            if let Some(found) = self.scan(first..offsets.end, timestamp).await? {
                return Ok(Some(found));
            }
            from = offsets.end;
        }
        Ok(local)
    }

    async fn offset_before(&self, segment: &Segment, timestamp: i64) -> Result<Offset, TierError> {
        if u64::from(segment.size) <= STEP_BYTES as u64 {
            return Ok(segment.start);
        }
        let opened = self.until(|| self.opened(segment)).await?;
        let _turn = self.tier.loads.reads.acquire().await;
        let index = match self.tier.store.index(&opened.described, IndexKind::Timestamp).await {
            Err(TierError::Damaged(_)) => Bytes::new(),
            index => index?,
        };
        let segment = segment.clone();
        self.tier.aside(move || offset_before_timestamp(&segment, &index, timestamp)).await
    }

    async fn scan(
        &self,
        mut offsets: std::ops::Range<Offset>,
        timestamp: i64,
    ) -> Result<Option<FoundTimestamp>, TierError> {
        while !offsets.is_empty() {
            let bytes = bytes_of(self.served(offsets.start, STEP_BYTES).await?)?;
            if bytes.is_empty() {
                break;
            }
            for batch in BatchIter::new(&bytes).map_while(Result::ok) {
                if batch.max_timestamp() >= timestamp {
                    let (own, from) = (bytes.slice_ref(batch.bytes()), offsets.start);
                    let found = self.tier.aside(move || first_record_at(&own, timestamp, from));
                    if let Some(found) = found.await?.map_err(TierError::Damaged)? {
                        return Ok(Some(found));
                    }
                }
                offsets.start = batch.next_offset();
            }
        }
        Ok(None)
    }

    async fn served(&self, from: Offset, max_bytes: usize) -> Result<Served, ErrorCode> {
        let options = ReadOptions { max_bytes, upper: Offset(i64::MAX), min_one_batch: true };
        self.until(|| self.serve(from, options, Isolation::ReadUncommitted)).await
    }
}
