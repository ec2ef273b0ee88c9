//! Frees space before the retention does: deleted records in the first segment, local copies of tiered segments, and
//! above `log.retention.total.bytes` the oldest segments of all topics.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use kalda_metadata::shrink::STAGING_PREFIX;
use kalda_model::WallMs;
use kalda_partitions::hosted::HostedPartition;
use kalda_partitions::{Claim, DataDirectory, Room};
use kalda_protocol::ErrorCode;
use kalda_storage::{Log, Sealed};

use super::{is_any_tight, is_internal, online, plan, split_off};
use crate::node::Node;
use crate::replicas::Replicas;

const TOTAL_MAX: &str = "log.retention.total.bytes";
/// A smaller active segment is not rolled for its space.
const ROLLED_BYTES_MIN: u64 = 32 << 10;
/// Fewer deleted bytes in a segment are not worth a copy of its other records.
const DELETED_BYTES_MIN: u64 = 1 << 20;

/// The segments that may go before their retention.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expendable {
    /// Those that the tier has, too.
    Copies,
    /// Those of topics that are only on the disk.
    Records,
}

/// Makes room in directories that are short of space, or above their total size.
pub(in crate::replicas) fn trim(replicas: &Replicas) {
    let node = &replicas.node;
    let limit = node.dynamic().total_max;
    if limit.is_none() && !is_any_tight(node) {
        return;
    }
    for directory in online(node) {
        let Some(plan) = plan(node, directory) else { continue };
        let (partitions, room) = (directory.hosted(), directory.last_room());
        if !room.allows(Claim::Delay) {
            // A partition that fails is tried again with the next call.
            partitions.iter().for_each(|it| _ = drop_deleted_front(replicas, it, room));
        }
        // A percentage of an unknown size is no limit.
        let limit = limit.map(|it| it.of(plan.total)).filter(|bytes| *bytes > 0);
        roll_largest(node, &partitions, limit, room);
        let sizes = partitions.iter().filter_map(|it| it.with_log(|log, _| log.size_bytes()).ok());
        let size = if limit.is_some() { sizes.sum::<u64>() } else { 0 };
        let excess = limit.map_or(0, |limit| size.saturating_sub(limit));
        limit.inspect(|limit| replicas.kept.give_way(directory, limit.saturating_sub(size)));
        // Twice the minimum, so that producers are not refused again at once.
        let lack = match room.allows(Claim::Producer) {
            true => 0,
            false => plan.min.saturating_mul(2).saturating_sub(plan.usable),
        };
        let freed = free(node, directory, Expendable::Copies, excess.max(lack));
        let leaving: u64 = partitions.iter().map(|it| awaiting_copy(it)).sum();
        free(node, directory, Expendable::Records, excess.saturating_sub(freed + leaving));
    }
}

/// Frees the deleted records of a segment that still has others, which move to new segments.
fn drop_deleted_front(
    replicas: &Replicas,
    partition: &HostedPartition,
    room: Room,
) -> Result<(), ErrorCode> {
    let now_ms = replicas.node.clock.wall_ms();
    let Some(_one_at_a_time) = partition.try_rewrite() else { return Ok(()) };
    let first = partition.try_log(|log, _| {
        // The object store knows these segments by their offsets.
        if log.config().tiering.is_some() || log.has_placeholders() {
            return Ok(None);
        }
        let (first, deleted) = log.deleted_front()?;
        let is_cheap = deleted >= first.size / 2;
        if deleted < DELETED_BYTES_MIN || !is_cheap && room.allows(Claim::Producer) {
            return Ok(None);
        }
        if log.segments().len() == 1 {
            log.roll_from_size(0, now_ms)?;
        }
        Ok(Some(first.base_offset))
    })?;
    let Some(base) = first else { return Ok(()) };
    while !replicas.node.is_stopping() && split_off(replicas, partition, base)? {
        replicas.housekeeper.serve_waiting(&replicas.node);
    }
    partition.directory().note_removal();
    partition.try_log(|log, _| log.drop_deleted(0, now_ms))
}

/// Only sealed segments can go, so the active ones may have at most half of what the limit leaves them. A disk that
/// refuses producers also seals what the tier can take.
fn roll_largest(node: &Node, partitions: &[Arc<HostedPartition>], limit: Option<u64>, room: Room) {
    let (mut active, mut spared) = (Vec::new(), 0);
    for partition in partitions {
        let _retired = partition.with_log(|log, _| match kind_of(partition, log) {
            Some(kind) => {
                active.push((log.segments().last().map_or(0, |it| it.size), kind, partition))
            }
            None => spared += log.size_bytes(),
        });
    }
    let allowed = limit.map_or(u64::MAX, |limit| limit.saturating_sub(spared).max(limit / 8) / 2);
    let mut total: u64 = active.iter().map(|(size, ..)| size).sum();
    active.sort_by_key(|(size, ..)| Reverse(*size));
    for (size, kind, partition) in active {
        if total > allowed || kind == Expendable::Copies && !room.allows(Claim::Producer) {
            let roll =
                |log: &mut Log, _: &_| log.roll_from_size(ROLLED_BYTES_MIN, node.clock.wall_ms());
            total -= partition.try_log(roll).map_or(0, |()| size);
        }
    }
}

/// The bytes that leave the disk once the tier has them. No other topic loses records for them.
fn awaiting_copy(partition: &HostedPartition) -> u64 {
    let sealed = partition.with_state(|log, _| {
        let segments = log.segments().take(log.segments().len() - 1);
        log.config().tiering.is_some().then(|| segments.map(|it| it.size).sum())
    });
    sealed.flatten().unwrap_or(0)
}

/// Removes the oldest segments of a kind until `bytes` are free. Returns their size.
fn free(node: &Node, directory: &DataDirectory, kind: Expendable, bytes: u64) -> u64 {
    if bytes == 0 {
        return 0;
    }
    let (partitions, now_ms, mut freed) = (directory.hosted(), node.clock.wall_ms(), 0);
    let oldest =
        |index: usize| Some(Reverse((oldest_sealed(&partitions[index], kind, now_ms)?, index)));
    let mut next: BinaryHeap<_> = (0..partitions.len()).filter_map(oldest).collect();
    while freed < bytes && !node.is_stopping() {
        // The rest is small, compacted, internal, too young or not replicated yet.
        let Some(Reverse((_, index))) = next.pop() else { break };
        let partition = &partitions[index];
        // The log and its settings may have changed since it was compared with the others.
        let removed = partition.try_log(|log, state| match kind_of(partition, log) == Some(kind) {
            true => log.remove_oldest_sealed(now_ms, state.high_watermark()),
            false => Ok(None),
        });
        let Ok(Some(gone)) = removed else { continue };
        freed += gone.size;
        let segment = format!(
            "segment {} of {}-{} ({} bytes)",
            gone.base_offset, partition.topic, partition.index, gone.size
        );
        let path = directory.shown_path();
        match kind {
            Expendable::Copies => tracing::info!(
                "deleted the local copy of the tiered {segment}: {path} needs the space"
            ),
            Expendable::Records => {
                directory.early_deleted.add(gone.size);
                tracing::warn!(
                    "deleted {segment} before its retention: the logs in {path} are larger than {TOTAL_MAX}"
                );
            }
        }
        next.extend(oldest(index));
    }
    directory.note_removal();
    freed
}

fn kind_of(partition: &HostedPartition, log: &Log) -> Option<Expendable> {
    if log.config().tiering.is_some() {
        return Some(Expendable::Copies);
    }
    let policy = log.config().cleanup_policy;
    // A placeholder of a few bytes stands for a whole batch. A shrink would lose what its copy loses.
    let is_spared = log.has_placeholders()
        || is_internal(&partition.topic)
        || partition.topic.starts_with(STAGING_PREFIX);
    (policy.delete && !policy.compact && !is_spared).then_some(Expendable::Records)
}

/// The time of the newest record in the oldest segment that may go.
fn oldest_sealed(partition: &HostedPartition, kind: Expendable, now_ms: WallMs) -> Option<WallMs> {
    let found = partition.try_log(|log, state| {
        if kind_of(partition, log) != Some(kind) {
            return Ok(None);
        }
        let is_old = |it: &Sealed| now_ms - it.newest_ms >= log.config().retention_min_ms;
        Ok(log
            .oldest_sealed(state.high_watermark())?
            .filter(|it| kind == Expendable::Copies || is_old(it)))
    });
    Some(found.ok()??.newest_ms)
}
