//! Replays a partition of a coordinator's topic.

use std::ops::Range;

use bytes::Bytes;
use kalda_coordinator::{Coordinator, CoordinatorRecord, ReplayError};
use kalda_env::Shortage;
use kalda_model::Offset;
use kalda_net::memory::Grant;
use kalda_partitions::HostedPartition;
use kalda_records::{BatchIter, BatchView, Compression, compression};
use kalda_records::{EndTxnMarker, MalformedBatch, RecordIter};
use kalda_storage::{ReadError, ReadOptions};

use super::left_out::{LeftOut, Selection};

/// The number of bytes in a read.
const READ_LEN: usize = 1024 * 1024;
/// The maximum size of a decompressed batch.
const DECOMPRESSED_MAX: usize = 256 * 1024 * 1024;

/// A coordinator after the replay of its log.
#[derive(Debug)]
pub(super) struct Loaded<C> {
    pub(super) shard: C,
    /// The end of the replayed log, and the offset of the next record.
    pub(super) end: Offset,
    /// Its part of the broker's memory.
    pub(super) memory: Grant,
    pub(super) left_out: LeftOut,
}

impl<C> Loaded<C> {
    pub(super) fn new(shard: C, end: Offset, selection: Selection) -> Self {
        let (memory, left_out) = selection.finish();
        Self { shard, end, memory, left_out }
    }
}

/// Why a log could not be replayed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct NotLoaded {
    text: String,
    /// Whether the cause is a temporary shortage, so that the load can be repeated.
    pub(super) is_passing: bool,
}

impl From<String> for NotLoaded {
    fn from(text: String) -> Self {
        Self { text, is_passing: false }
    }
}

/// Replays the whole log, including uncommitted records. An invalid record fails the load: with a
/// part of the state, the coordinator would lose the rest. If the log is damaged, another replica
/// becomes the leader and loads it. Ends early when `is_wanted` returns `false`.
pub(super) fn replay<C: Coordinator>(
    partition: &HostedPartition,
    mut shard: C,
    mut selection: Selection,
    is_wanted: impl Fn() -> bool,
) -> Result<Loaded<C>, NotLoaded> {
    let bounds = partition.with_log(|log, _| (log.log_start_offset(), log.log_end_offset()));
    let (start, end) = bounds.map_err(|error| error.message().to_owned())?;
    loop {
        replay_once(partition, start..end, &mut shard, &mut selection, &is_wanted)?;
        if !selection.begins_pass() {
            return Ok(Loaded::new(shard, end, selection));
        }
    }
}

fn replay_once<C: Coordinator>(
    partition: &HostedPartition,
    Range { start: mut from, end }: Range<Offset>,
    shard: &mut C,
    selection: &mut Selection,
    is_wanted: &dyn Fn() -> bool,
) -> Result<(), NotLoaded> {
    while from < end {
        if !is_wanted() {
            return Err("the leader epoch has ended".to_owned().into());
        }
        let options = ReadOptions { max_bytes: READ_LEN, upper: end, min_one_batch: true };
        let slice = partition.with_log(|log, _| log.read(from, options));
        let slice = slice.map_err(|error| error.message().to_owned())?;
        let slice = slice.map_err(|error| {
            if let ReadError::Storage(error) = &error {
                partition.on_storage_error(error);
            }
            NotLoaded {
                is_passing: matches!(&error, ReadError::Storage(error) if error.is_passing()),
                text: error.to_string(),
            }
        })?;
        let Some(slice) = slice else { break };
        let bytes = slice.read_bytes().map_err(|error| NotLoaded {
            is_passing: Shortage::of(&error).is_some(),
            text: error.to_string(),
        })?;
        let begin = from;
        for batch in BatchIter::new(&bytes) {
            let batch = match batch {
                Ok(batch) if batch.is_intact() => batch,
                // The read may end within a batch. The next one begins with it.
                Err(MalformedBatch::Incomplete { .. }) if from > begin => break,
                Ok(_) => return Err(damaged(partition, from, &"the checksum does not match")),
                Err(error) => return Err(damaged(partition, from, &error)),
            };
            from = batch.next_offset();
            replay_batch(shard, selection, &batch)
                .map_err(|error| format!("batch at offset {}: {error}", batch.base_offset()))?;
            selection.settle(shard);
        }
    }
    Ok(())
}

/// Waits while a partition is damaged and leads. Returns whether it has more than `patches` by then.
pub(super) async fn until_patched(partition: &HostedPartition, patches: u32) -> bool {
    let leads = || partition.with_state_async(|_, state| state.is_leader());
    while leads().await == Some(true) && !partition.damaged_parts().await.is_empty() {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
    leads().await == Some(true) && partition.patches() != patches
}

fn damaged(partition: &HostedPartition, at: Offset, why: &dyn std::fmt::Display) -> NotLoaded {
    partition.report_damage(at, why);
    format!("the batch at offset {at} is damaged: {why}").into()
}

fn replay_batch<C: Coordinator>(
    shard: &mut C,
    selection: &mut Selection,
    batch: &BatchView<'_>,
) -> Result<(), String> {
    let codec = batch.compression().ok_or("unknown compression codec")?;
    let payload = match codec {
        Compression::None => Bytes::copy_from_slice(batch.payload()),
        codec => compression::decompress(codec, batch.payload(), DECOMPRESSED_MAX)
            .map_err(|error| error.to_string())?
            .into(),
    };
    for record in RecordIter::new(&payload, &batch.header()) {
        let record = record.map_err(|error| error.to_string())?;
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        if batch.is_control() {
            if let Some(marker) = EndTxnMarker::parse(key, value) {
                let (id, epoch) = (batch.producer_id(), batch.producer_epoch());
                shard.replay_marker(id, epoch, marker.committed, record.offset);
            }
            continue;
        }
        let record_read = CoordinatorRecord {
            key: Bytes::copy_from_slice(key),
            value: record.value.map(Bytes::copy_from_slice),
        };
        let replayed = replay_record(shard, selection, batch, record.offset, &record_read);
        replayed.map_err(|error| format!("record {}: {error}", record.offset))?;
    }
    Ok(())
}

fn replay_record<C: Coordinator>(
    shard: &mut C,
    selection: &mut Selection,
    batch: &BatchView<'_>,
    offset: Offset,
    record: &CoordinatorRecord,
) -> Result<(), ReplayError> {
    if !selection.takes(shard, record)? {
        Ok(())
    } else if batch.is_transactional() {
        shard.replay_transactional(batch.producer_id(), offset, record)
    } else {
        shard.replay(offset, record)
    }
}
