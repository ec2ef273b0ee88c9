//! Reads of consumers and replicas, and their wait for more records.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kalda_metadata::Image;
use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_protocol::ErrorCode;
use kalda_records::{BATCH_OVERHEAD, BatchHeader};
use kalda_replication::{Reader, ReplicaFetch};
use kalda_storage::{LogSlice, ReadError, ReadOptions, StorageError, Uncached, only_cached};

use super::lead::Registered;
use super::{FetchedRecords, HostedPartition, ParkedFetch, State, TopicRef, Watch, refused};

/// Smaller ranges are copied into the response: a system call for each would cost more.
const COPIED_LEN_MAX: usize = 16 * 1024;

/// Which records a reader can see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// All records below the high watermark.
    ReadUncommitted,
    /// Like `ReadUncommitted`, without records of open and aborted transactions (KIP-98).
    ReadCommitted,
    /// All records in the log. For replicas.
    LogEnd,
}

impl Isolation {
    /// Converts the `isolation_level` of a request.
    pub fn from_wire(level: i8) -> Self {
        if level == 1 { Self::ReadCommitted } else { Self::ReadUncommitted }
    }
}

/// The limits for reading one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// The maximum size of the records.
    pub max_bytes: usize,
    /// Return the first batch even if it is larger (KIP-74).
    pub at_least_one_batch: bool,
    /// The bytes that throttled partitions may still send to replicas that are not in sync; `None`
    /// without a limit.
    pub throttled_max_bytes: Option<usize>,
    /// Return [`FetchedRecords::uncached`] instead of waiting for the disk.
    pub is_only_cached: bool,
}

impl ReadLimits {
    /// Runs `read`, and ends it at the first page that it must not wait for.
    #[inline]
    pub fn allow<T>(&self, read: impl FnOnce() -> T) -> Result<T, Box<Uncached>> {
        if self.is_only_cached { only_cached(read) } else { Ok(read()) }
    }
}

/// The sender of a fetch.
#[derive(Clone, Copy, Debug)]
pub enum Who<'a> {
    /// A consumer. Followers serve it too if the request has a rack, even an empty one (KIP-392).
    Consumer {
        /// The rack in the request.
        rack: Option<&'a str>,
    },
    /// Another replica.
    Replica {
        /// The broker that has it.
        id: BrokerId,
        /// The broker epoch; -1 if the request has none.
        epoch: BrokerEpoch,
    },
    /// Another replica that has damaged batches. Followers serve it too, and its offset confirms nothing.
    Repairer,
}

/// A requested partition.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The topic.
    pub topic: TopicRef,
    /// The index of the partition.
    pub partition: i32,
    /// The leader epoch that the client knows; -1 if none.
    pub current_leader_epoch: i32,
    /// The first offset to read.
    pub fetch_offset: i64,
    /// The epoch of the last record in a follower's log; -1 if unknown.
    pub last_fetched_epoch: i32,
    /// The log start offset of a follower; -1 for consumers.
    pub log_start_offset: i64,
    /// The maximum size of the records. A follower without space for records sends 0.
    pub max_bytes: usize,
    /// Connects the partition to the client's fetch session, if there is one.
    pub watch: Option<Watch>,
}

/// The parameters that are the same for all partitions of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct Reading<'a> {
    /// The sender.
    pub who: Who<'a>,
    /// Which records it can see.
    pub isolation: Isolation,
    /// The current metadata.
    pub image: &'a Image,
    /// The monotonic clock.
    pub now_ms: MonotonicMs,
    /// Whether consumers are sent to replicas in their own rack (`replica.selector.class`).
    pub is_rack_aware: bool,
}

impl HostedPartition {
    /// Finds the records from `want.fetch_offset`.
    pub fn read(
        &self,
        want: &Wanted,
        reading: &Reading<'_>,
        mut limits: ReadLimits,
    ) -> Result<FetchedRecords, ErrorCode> {
        let isolation = reading.isolation;
        let mut state = self.serving()?;
        let is_successor = state.is_successor(reading.who, want);
        if !is_successor {
            state.check_reader(want, reading)?;
        }
        if let Some(diverging) = state.divergence(want)? {
            let mut found = state.bounds(isolation);
            found.diverging = Some(diverging);
            return Ok(found);
        }
        match reading.who {
            _ if is_successor => state.on_successor_fetch(want, reading.now_ms)?,
            Who::Replica { id, epoch } => {
                self.on_replica_fetch(&mut state, want, (id, epoch), reading)?;
                if want.max_bytes == 0 {
                    return Ok(state.bounds(isolation));
                }
            }
            Who::Repairer if state.is_only_in_tier(Offset(want.fetch_offset)) => {
                return Err(ErrorCode::OffsetMovedToTieredStorage);
            }
            Who::Repairer => {}
            Who::Consumer { rack } => {
                let nearest = rack.and_then(|rack| state.nearest(want, rack, reading));
                if nearest.is_some() {
                    let mut found = state.bounds(isolation);
                    found.preferred_read_replica = nearest;
                    return Ok(found);
                }
            }
        }
        let mut found = state.bounds(isolation);
        if let (Who::Replica { id, .. }, Some(left)) = (reading.who, limits.throttled_max_bytes)
            && self.settings.read().throttled_leaders.contains(self.index)
            && !state.partition.isr().contains(&id)
        {
            found.is_throttled = true;
            if left == 0 {
                return Ok(found);
            }
            limits.max_bytes = limits.max_bytes.min(left);
        }
        let from = Offset(want.fetch_offset);
        let damaged = state.damage.at_or_after(from).map_or(Offset(i64::MAX), |part| part.start);
        let options = ReadOptions {
            max_bytes: limits.max_bytes,
            upper: found.readable_end.min(damaged),
            min_one_batch: limits.at_least_one_batch,
        };
        if limits.max_bytes == 0 && !limits.at_least_one_batch {
            return Ok(found);
        }
        if from >= damaged && from < found.readable_end {
            return Err(state.damaged());
        }
        let read = match limits.allow(|| state.log.read(from, options)) {
            Ok(read) => read,
            Err(uncached) => return Ok(found.without_records(uncached)),
        };
        let slice = match read {
            Ok(Some(slice)) => slice,
            Ok(None) => return Ok(found),
            Err(ReadError::OutOfRange { .. }) if state.is_only_in_tier(from) => {
                found.tier_reads = Some(state.tier_reads);
                return Ok(found);
            }
            Err(ReadError::OutOfRange { .. }) => {
                drop(state);
                return self.read_out_of_range(want, reading, limits);
            }
            Err(ReadError::Storage(error)) => return Err(self.on_error(&mut state, &error)),
        };
        found.is_on_older_segment = state.log.is_on_older_segment(&slice);
        if isolation == Isolation::ReadCommitted {
            let aborted = || state.log.aborted_transactions(slice.base_offset, options.upper);
            let aborted = match limits.allow(aborted) {
                Ok(aborted) => aborted.map_err(|error| self.on_error(&mut state, &error))?,
                Err(uncached) => return Ok(found.without_records(uncached)),
            };
            found.aborted_transactions =
                Some(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect());
        }
        if state.log.has_placeholders() && matches!(reading.who, Who::Consumer { .. }) {
            found.tier_reads = Some(state.tier_reads);
        }
        let is_suspect = state.damage.is_suspect(from, reading.now_ms);
        drop(state);
        match limits.allow(|| bytes_if_needed(&slice, is_suspect)) {
            Ok(bytes) => self.with_records(found, slice, bytes, is_suspect),
            Err(uncached) => {
                self.serving()?.damage.on_postponed(from);
                Ok(found.without_records(uncached))
            }
        }
    }

    /// `bytes` are those of [`bytes_if_needed`].
    #[inline]
    fn with_records(
        &self,
        mut found: FetchedRecords,
        slice: LogSlice,
        bytes: io::Result<Bytes>,
        is_suspect: bool,
    ) -> Result<FetchedRecords, ErrorCode> {
        let bytes = bytes.map_err(|source| {
            let is_cut = source.kind() == io::ErrorKind::UnexpectedEof;
            if is_cut && self.with_log(|log, _| log.has_cut(&slice)) != Ok(false) {
                return ErrorCode::KafkaStorageError;
            }
            let path = self.directory().path().into();
            self.on_storage_error(&StorageError::Disk { path, source })
        })?;
        if is_suspect {
            self.check_suspect(slice.base_offset, &bytes)?;
        }
        if slice.len <= COPIED_LEN_MAX {
            found.set_bytes(bytes);
        } else {
            found.set_file(slice.file, slice.position, slice.len);
        }
        Ok(found)
    }

    /// Registers a fetch that waits for more. Returns `false` if there is more than in `seen`
    /// already.
    pub fn park(
        &self,
        parked: &Arc<ParkedFetch>,
        isolation: Isolation,
        seen: &FetchedRecords,
    ) -> bool {
        let Ok(mut state) = self.serving() else { return false };
        let has_read = seen.tier_reads.is_some_and(|reads| reads != state.tier_reads);
        if has_read || state.upper(isolation) != seen.readable_end {
            return false;
        }
        match isolation {
            Isolation::LogEnd => state.replica_waits.push(Arc::clone(parked)),
            Isolation::ReadUncommitted => state.fetch_waits.push(Arc::clone(parked)),
            Isolation::ReadCommitted => {
                state.note_stable();
                state.committed_waits.push(Arc::clone(parked));
            }
        }
        true
    }

    /// The timestamp of the batch at `offset`, or of the first one on this disk. The log counts up to `end`.
    pub fn timestamp_at(&self, offset: Offset, end: Offset) -> Option<i64> {
        let one = ReadOptions { max_bytes: 0, upper: end, min_one_batch: true };
        let slice = self
            .with_log(|log, _| log.read(offset.max(log.local_start_offset()), one))
            .ok()?
            .ok()??;
        let mut header = [0; BATCH_OVERHEAD];
        slice.file.read_exact_at(&mut header, slice.position).ok()?;
        let header = BatchHeader::peek(&header).ok()?;
        Some(header.append_time().unwrap_or(header.base_timestamp))
    }

    /// Whether a consumer without a fetch session waits for records.
    pub fn has_parked_consumer(&self) -> bool {
        self.serving().is_ok_and(|it| !it.fetch_waits.is_empty() || !it.committed_waits.is_empty())
    }

    /// Removes a fetch that no longer waits.
    pub fn unpark(&self, parked: &Arc<ParkedFetch>) {
        // Otherwise the next records remove it.
        let Some(mut state) = self.state.lock_soon() else { return };
        state.fetch_waits.retain(|other| !Arc::ptr_eq(other, parked));
        state.committed_waits.retain(|other| !Arc::ptr_eq(other, parked));
        state.replica_waits.retain(|other| !Arc::ptr_eq(other, parked));
    }

    /// Handles a follower's fetch: it has all records below the fetch offset, so the high watermark
    /// and the ISR may change.
    fn on_replica_fetch(
        &self,
        state: &mut State,
        want: &Wanted,
        (replica, broker_epoch): (BrokerId, BrokerEpoch),
        reading: &Reading<'_>,
    ) -> Result<(), ErrorCode> {
        let offset = Offset(want.fetch_offset);
        if offset < state.log.local_start_offset() || offset > state.log.log_end_offset() {
            return Err(match state.is_only_in_tier(offset) {
                true => ErrorCode::OffsetMovedToTieredStorage,
                false => ErrorCode::OffsetOutOfRange,
            });
        }
        let log_start = (want.log_start_offset >= 0).then_some(Offset(want.log_start_offset));
        let has_room = want.max_bytes > 0;
        let fetch = ReplicaFetch { replica, broker_epoch, offset, log_start, has_room };
        let brokers = Registered(reading.image);
        let candidates = self.isr_candidates(state, reading.image);
        state.partition.on_log_start(state.log.log_start_offset());
        let effects = state.partition.on_replica_fetch(fetch, &candidates, reading.now_ms);
        self.perform(state, effects);
        self.release_start_waits(state, &brokers);
        Ok(())
    }
}

/// Nothing for records that go from the file to the socket unchecked.
#[inline]
fn bytes_if_needed(slice: &LogSlice, is_suspect: bool) -> io::Result<Bytes> {
    if is_suspect || slice.len <= COPIED_LEN_MAX { slice.read_bytes() } else { Ok(Bytes::new()) }
}

impl State {
    fn is_only_in_tier(&self, offset: Offset) -> bool {
        (self.log.log_start_offset()..self.log.local_start_offset()).contains(&offset)
    }

    fn bounds(&self, isolation: Isolation) -> FetchedRecords {
        let mut found = FetchedRecords::default();
        found.high_watermark = self.partition.high_watermark();
        found.last_stable_offset = self.log.last_stable_offset(found.high_watermark);
        found.log_start_offset = self.log.log_start_offset();
        found.readable_end = self.upper(isolation);
        if isolation == Isolation::ReadCommitted {
            found.aborted_transactions = Some(Vec::new());
        }
        found
    }

    fn upper(&self, isolation: Isolation) -> Offset {
        let high_watermark = self.partition.high_watermark();
        match isolation {
            Isolation::ReadUncommitted => high_watermark,
            Isolation::ReadCommitted => self.log.last_stable_offset(high_watermark),
            Isolation::LogEnd => self.log.log_end_offset(),
        }
    }

    /// Checks whether this replica may serve the reader.
    fn check_reader(&self, want: &Wanted, reading: &Reading<'_>) -> Result<(), ErrorCode> {
        let known = LeaderEpoch(want.current_leader_epoch);
        let checked = match reading.who {
            Who::Replica { id, epoch } => {
                self.partition.check_replica(known, id, epoch, &Registered(reading.image))
            }
            Who::Consumer { rack: Some(_) } | Who::Repairer => self.partition.check_epoch(known),
            Who::Consumer { rack: None } => self.partition.check_leader(known),
        };
        checked.map_err(refused)
    }

    /// The replica that the consumer should read from instead.
    fn nearest(&self, want: &Wanted, rack: &str, reading: &Reading<'_>) -> Option<BrokerId> {
        if !reading.is_rack_aware {
            return None;
        }
        let rack_of = |id| reading.image.brokers.get(&id).and_then(|broker| broker.rack.as_deref());
        self.partition.nearest(&Reader { rack, offset: Offset(want.fetch_offset) }, rack_of)
    }

    /// Checks whether the client's log diverges from this one (KIP-320, KIP-595). Returns the
    /// largest epoch that both have, and its end offset here.
    fn divergence(&self, want: &Wanted) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        let last = LeaderEpoch(want.last_fetched_epoch);
        if last.0 < 0 {
            return Ok(None);
        }
        let Some((epoch, end)) = self.log.end_offset_for_epoch(last) else {
            return Err(ErrorCode::OffsetOutOfRange);
        };
        let diverges = epoch < last || end.0 < want.fetch_offset;
        Ok(diverges.then_some((epoch, end)))
    }
}
