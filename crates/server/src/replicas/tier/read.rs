//! Serves a consumer whose records are only in the tier, from the cached blocks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, ProducerId};
use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::{FetchedRecords, Isolation, ReadLimits, Reading, Records, Wanted};
use kalda_protocol::ErrorCode;
use kalda_storage::ReadOptions;
use kalda_tier::{Cached, Lineage, Segment, Selected, Urgency, Weight};

use super::diskless::Restored;
use super::loads::{BlockKey, Loaded, Opened, Reader, Want};
use super::{Tier, TierError, key_of};
use crate::replicas::Replicas;

/// The number of blocks that are requested before a consumer needs them.
const BLOCKS_AHEAD: usize = 3;

impl Replicas {
    /// Like [`HostedPartition::read`], also for records in the object store. The result has none while they are on
    /// their way, and the partition wakes a fetch that waits for them.
    #[inline]
    pub(crate) fn read(
        &self,
        hosted: &Arc<HostedPartition>,
        want: &Wanted,
        reading: &Reading<'_>,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        match hosted.read(want, reading, limits) {
            Ok(found) if found.awaits_tier() => {
                self.read_tier(hosted, want, reading, limits, found)
            }
            read => read,
        }
    }

    #[cold]
    fn read_tier(
        &self,
        hosted: &Arc<HostedPartition>,
        want: &Wanted,
        reading: &Reading<'_>,
        limits: ReadLimits,
        mut found: FetchedRecords,
    ) -> Result<FetchedRecords, ErrorCode> {
        let tier = self.tier.clone().ok_or(ErrorCode::KafkaStorageError)?;
        let options = ReadOptions {
            max_bytes: limits.max_bytes,
            upper: found.readable_end,
            min_one_batch: limits.at_least_one_batch,
        };
        let reader = Reader { tier, hosted: Arc::clone(hosted) };
        if !found.is_empty() {
            return reader.serve_placeholders(found, limits);
        }
        match reader.serve(Offset(want.fetch_offset), options, reading.isolation)? {
            None | Some(Served::Nothing) => {}
            Some(Served::Batches { records, aborted }) => found.set_from_tier(records, aborted),
            Some(Served::Local(from)) => {
                let want = Wanted { fetch_offset: from.0, ..want.clone() };
                return self.read(hosted, &want, reading, limits);
            }
        }
        Ok(found)
    }
}

impl Tier {
    /// Some batches from `from` on in the store, even if the disk has them too.
    pub(crate) async fn stored_batches(
        self: &Arc<Self>,
        hosted: &Arc<HostedPartition>,
        from: Offset,
    ) -> Option<Bytes> {
        self.try_current_catalog(self.catalog_index(key_of(hosted))).await.ok()?;
        let reader = Reader { tier: Arc::clone(self), hosted: Arc::clone(hosted) };
        let located = reader.locate(from)?;
        let options = ReadOptions { max_bytes: 1 << 20, upper: located.end, min_one_batch: true };
        let request =
            Request { located: &located, from, options, isolation: Isolation::ReadUncommitted };
        let attempt = || {
            Ok(Some(reader.serve_stored(&request)?).filter(|it| !matches!(it, Attempt::Loading)))
        };
        let read = tokio::time::timeout(self.lookup_timeout(), reader.until(attempt)).await;
        let Ok(Ok(Attempt::Served(Served::Batches { records, .. }))) = read else { return None };
        self.aside(move || records.read()).await.ok()?.ok()
    }
}

/// The result of a read.
pub(super) enum Served {
    Batches {
        records: Records,
        aborted: Vec<(ProducerId, Offset)>,
    },
    /// The limits allow no batch.
    Nothing,
    /// The next records are on this disk, from this offset on.
    Local(Offset),
}

/// The result of a read in one segment or block.
enum Attempt {
    Served(Served),
    /// It has no records from that offset on.
    Beyond,
    /// The read waits for the store.
    Loading,
}

/// The segment with an offset.
struct Located {
    segment: Segment,
    /// The offset up to which it belongs to this log.
    end: Offset,
    leader_epoch: LeaderEpoch,
}

/// A read in one segment.
struct Request<'a> {
    located: &'a Located,
    from: Offset,
    options: ReadOptions,
    isolation: Isolation,
}

impl Reader {
    fn serve_placeholders(
        &self,
        mut found: FetchedRecords,
        limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        let (has_more, local) = (found.is_on_older_segment, found.take_placeholders());
        let restore = || self.restore(&local, (limits.max_bytes, limits.at_least_one_batch));
        let restored = match limits.allow(restore) {
            Ok(restored) => restored?,
            Err(uncached) => return Ok(found.without_records(uncached)),
        };
        if let Some(Restored { batches, local_len }) = restored {
            // The fetch must not wait for `min_bytes` while there is more.
            found.is_on_older_segment =
                !batches.is_empty() && (has_more || local_len < local.len());
            found.set_restored(batches);
        }
        Ok(found)
    }

    /// Reads from `from` on. `None` while a load is under way.
    pub(super) fn serve(
        &self,
        mut from: Offset,
        options: ReadOptions,
        isolation: Isolation,
    ) -> Result<Option<Served>, ErrorCode> {
        loop {
            if from >= self.hosted.with_log(|log, _| log.local_start_offset())? {
                return Ok(Some(Served::Local(from)));
            }
            if from >= options.upper {
                return Ok(Some(Served::Nothing));
            }
            let Some(located) = self.locate(from) else { return self.on_miss(from).map(|()| None) };
            let options = ReadOptions { upper: options.upper.min(located.end), ..options };
            let request = Request { located: &located, from, options, isolation };
            let served = match self.serve_stored(&request) {
                Err(ErrorCode::CorruptMessage) => self.serve_rescued(&request)?,
                served => served?,
            };
            match served {
                // Compaction has removed the last records of the segment (KAFKA-15388).
                Attempt::Beyond => from = located.end,
                Attempt::Loading => return Ok(None),
                Attempt::Served(served) => return Ok(Some(served)),
            }
        }
    }

    fn locate(&self, offset: Offset) -> Option<Located> {
        let key = key_of(&self.hosted);
        let metadata = self.tier.loaded_catalog(key)?;
        let catalog = metadata.catalog.lock();
        let located = self.hosted.try_state(|log, state| {
            let piece = catalog.of(key).find(Lineage::of(log), offset)?;
            let (segment, end) = (piece.segment.clone(), piece.offsets.end);
            Some(Located { segment, end, leader_epoch: state.leader_epoch() })
        });
        located.ok()??
    }

    /// Reads the newest metadata. Consumers wait for that, and get no error (KAFKA-19599).
    fn on_miss(&self, from: Offset) -> Result<(), ErrorCode> {
        let key = key_of(&self.hosted);
        let want =
            Want { cache: |it| &it.misses, key, weight: Weight::Kept(0), urgency: Urgency::Now };
        let load = async move |this: Self| {
            let metadata = this.tier.current_catalog(this.tier.catalog_index(key)).await;
            // A leader that has restarted may have an old log start offset.
            super::round::survey(&this.tier, &metadata, &this.hosted)?;
            if this.locate(from).is_some()
                || this.hosted.with_log(|log, _| log.log_start_offset())? > from
            {
                return Ok(());
            }
            Err(TierError::Unavailable(format!("no tiered segment has offset {from}")))
        };
        self.get(want, |()| false, load).map(drop)
    }

    fn serve_stored(&self, request: &Request<'_>) -> Result<Attempt, ErrorCode> {
        let segment = &request.located.segment;
        let Some(opened) = self.opened(segment)? else { return Ok(Attempt::Loading) };
        let mut position = opened.outline.lock().position_of(request.from);
        loop {
            let Some(place) = opened.outline.lock().place(position) else {
                return Ok(Attempt::Beyond);
            };
            if self.begins_before(BlockKey::Stored(segment.id, place.limit), request.from) {
                position = place.limit;
                continue;
            }
            let Some(loaded) = self.block((segment, &opened), place, Urgency::Now)? else {
                return Ok(Attempt::Loading);
            };
            let next = position + loaded.block.len as u64;
            let served = self.serve_block(request, BlockKey::Stored(segment.id, position), &loaded);
            match served {
                Ok(Attempt::Beyond) => position = next,
                Err(ErrorCode::CorruptMessage) => {
                    let object = opened.described.objects.log();
                    let why = format!("the object {object} is damaged at offset {}", request.from);
                    return Err(self.on_failed(&TierError::Damaged(why)));
                }
                served => {
                    // A single read, such as that of a lookup, needs no more.
                    if loaded.reads.fetch_add(1, Ordering::Relaxed) > 0
                        || loaded.block.len <= request.options.max_bytes
                    {
                        self.read_ahead(segment.clone(), opened, next);
                    }
                    return served;
                }
            }
        }
    }

    fn begins_before(&self, key: BlockKey, from: Offset) -> bool {
        let cached = self.tier.loads.blocks.lock().peek(&key, self.tier.node.clock.monotonic_ms());
        matches!(cached, Some(Cached::Ready(it)) if it.block.start().is_some_and(|at| at <= from))
    }

    fn serve_rescued(&self, request: &Request<'_>) -> Result<Attempt, ErrorCode> {
        let key = BlockKey::Rescued(request.located.segment.id, request.from);
        let Some(loaded) = self.rescued(key, request.from)? else { return Ok(Attempt::Loading) };
        self.serve_block(request, key, &loaded)
    }

    fn serve_block(
        &self,
        request: &Request<'_>,
        key: BlockKey,
        loaded: &Loaded,
    ) -> Result<Attempt, ErrorCode> {
        let (now_ms, mut options) = (self.tier.node.clock.monotonic_ms(), request.options);
        self.tier.loads.blocks.lock().on_read(&key, now_ms);
        let mut decided = None;
        if request.isolation == Isolation::ReadCommitted && loaded.block.has_transactions {
            decided = match &loaded.decided {
                Some(known) => Some(Arc::clone(known)),
                None => {
                    self.decided(key, &loaded.block, (request.from, request.located.leader_epoch))?
                }
            };
            let Some(decided) = &decided else { return Ok(Attempt::Loading) };
            options.upper = options.upper.min(decided.below);
        }
        let headers = |part| loaded.records.slice(part).headers();
        let selected = loaded.block.select(request.from, options, headers);
        let (bytes, offsets) = match selected.map_err(|_| ErrorCode::KafkaStorageError)? {
            Selected::Batches { bytes, offsets } => (bytes, offsets),
            Selected::Nothing => return Ok(Attempt::Served(Served::Nothing)),
            Selected::Damaged => return Err(ErrorCode::CorruptMessage),
            Selected::Beyond => {
                self.tier.loads.blocks.lock().on_spent(&key, now_ms);
                return Ok(Attempt::Beyond);
            }
        };
        if bytes.end == loaded.block.len {
            self.tier.loads.blocks.lock().on_spent(&key, now_ms);
        }
        let aborted = decided.iter().flat_map(|it| &it.aborted);
        let aborted =
            aborted.filter(|it| it.last_offset >= offsets.start && it.first_offset < offsets.end);
        let aborted = aborted.map(|txn| (txn.producer_id, txn.first_offset)).collect();
        Ok(Attempt::Served(Served::Batches { records: loaded.records.slice(bytes), aborted }))
    }

    /// Starts the loads of the next blocks, also in later segments. Their errors wait for a reader.
    fn read_ahead(
        &self,
        mut segment: Segment,
        mut opened: Arc<Opened>,
        mut position: u64,
    ) -> Option<()> {
        for _ in 0..BLOCKS_AHEAD {
            if position >= u64::from(segment.size) {
                let local_start = self.hosted.with_log(|log, _| log.local_start_offset()).ok()?;
                segment = self.locate(segment.end).filter(|_| segment.end < local_start)?.segment;
                (opened, position) = (self.opened(&segment).ok()??, 0);
            }
            let place = opened.outline.lock().place(position)?;
            let (end, limit) = (place.bytes.end, place.limit);
            self.block((&segment, &opened), place, Urgency::Ahead).ok()?;
            position = (end == limit).then_some(limit)?;
        }
        Some(())
    }
}
