//! Keeps log directories from filling up.
//!
//! Below `log.dir.free.bytes.min`, another in-sync replica leads, or the leader refuses producers. With
//! even less space, followers stop copying. So the rest is left for committed offsets, the metadata and
//! the deletion of topics. Above `log.retention.total.bytes`, the oldest segments of all topics are
//! deleted before their retention. In both cases the local copies of tiered segments go first, which loses nothing.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kalda_metadata::config::Capacity;
use kalda_metadata::shrink::STAGING_PREFIX;
use kalda_model::WallMs;
use kalda_partitions::hosted::HostedPartition;
use kalda_partitions::{DataDirectory, Room};
use kalda_storage::{Log, Sealed, reserve};
use parking_lot::Mutex;

use crate::config::settings::InternalTopic;
use crate::node::Node;
use crate::replicas::Replicas;

const FREE_MIN: &str = "log.dir.free.bytes.min";
const TOTAL_MAX: &str = "log.retention.total.bytes";
/// More than a broker writes between two regular looks. With more space, the event loops share no counter.
const FAR_BYTES: i64 = 32 << 30;

/// Whether a log directory of this broker is short of space. Read for every Produce request.
#[derive(Debug, Default)]
pub(crate) struct Space {
    is_any_short: AtomicBool,
    is_any_full: AtomicBool,
    /// How many bytes of records may arrive before the next look. One number for all directories,
    /// because several can be on one file system.
    until_look: AtomicI64,
    /// Held during a look, so that an older result does not replace a newer one.
    looking: Mutex<()>,
}

impl Space {
    /// Whether the records of producers would use the rest of the partition's disk. Internal topics may.
    pub(crate) fn refuses_producers(&self, partition: &HostedPartition) -> bool {
        self.is_any_short.load(Ordering::Relaxed)
            && !is_internal(partition)
            && partition.directory().room() != Room::Enough
    }

    /// Whether a follower must not copy the partition now. Internal topics use the rest of the disk,
    /// because offsets must be committed also when no broker has more space.
    pub(crate) fn refuses_copies(&self, partition: &HostedPartition) -> bool {
        self.is_any_full.load(Ordering::Relaxed)
            && !is_internal(partition)
            && partition.directory().room() == Room::Full
    }
}

fn is_internal(partition: &HostedPartition) -> bool {
    InternalTopic::named(&partition.topic).is_some()
        || *partition.topic == *kalda_tier::METADATA_TOPIC
}

fn online(node: &Node) -> impl Iterator<Item = &Arc<DataDirectory>> {
    node.directories.iter().filter(|directory| !directory.storage.is_offline())
}

/// Counts records that a leader or a follower is about to append. A fast producer would otherwise fill
/// the disk between two regular looks.
#[inline]
pub(crate) fn announce(replicas: &Replicas, bytes: usize) {
    let until_look = &replicas.space.until_look;
    let bytes = i64::try_from(bytes).unwrap_or(FAR_BYTES);
    if until_look.load(Ordering::Relaxed) < FAR_BYTES
        && until_look.fetch_sub(bytes, Ordering::Relaxed) < bytes
    {
        look(replicas, bytes);
    }
}

/// The bytes that a directory can take before it reaches its reserve.
pub(crate) fn spare_bytes(node: &Node, directory: &DataDirectory) -> u64 {
    let Ok(space) = directory.storage.space() else { return 0 };
    space.usable.saturating_sub(Capacity::free_min(node.dynamic().free_min, space.total))
}

/// The regular look at the free space.
pub(super) fn watch(replicas: &Replicas) {
    let is_full = |directory: &&Arc<DataDirectory>| directory.last_room() == Room::Full;
    let were_full: Vec<_> = online(&replicas.node).filter(is_full).collect();
    look(replicas, 0);
    // Not at the first look, or the program that fills the disk would take the reserve, too.
    for directory in were_full.into_iter().filter(is_full) {
        release_reserve(&replicas.node, directory);
    }
}

/// Compares the free space of each directory with its minimum. The controller learns changes at once.
/// `coming` bytes are announced and not yet written.
#[cold]
fn look(replicas: &Replicas, coming: i64) {
    let wanted = replicas.node.dynamic().free_min;
    let _alone = replicas.space.looking.lock();
    let (mut tightest, mut has_changed, mut leeway) = (Room::Enough, false, u64::MAX);
    for directory in online(&replicas.node) {
        let Ok(space) = directory.storage.space() else { continue };
        let min = Capacity::free_min(wanted, space.total);
        let (before, now) = directory.look_at_room(space.usable, min);
        tightest = tightest.max(now);
        has_changed |= before != now;
        leeway = leeway.min(now.leeway(space.usable, min).unwrap_or(u64::MAX));
        log_change(directory, space.usable, (before, now));
    }
    // Half, because records also need indexes, and other event loops write during this look.
    let until_look = i64::try_from(leeway / 2).unwrap_or(i64::MAX);
    replicas.space.until_look.store(until_look - coming, Ordering::Relaxed);
    replicas.space.is_any_short.store(tightest != Room::Enough, Ordering::Relaxed);
    replicas.space.is_any_full.store(tightest == Room::Full, Ordering::Relaxed);
    if has_changed {
        replicas.cluster.lifecycle.hurry();
    }
}

fn log_change(directory: &DataDirectory, usable: u64, change: (Room, Room)) {
    let path = directory.shown_path();
    match change {
        (Room::Enough, Room::Short | Room::Full) => tracing::warn!(
            "the file system of {path} has only {} MiB of free space, less than {FREE_MIN}: it is left for committed offsets and the metadata. Delete records or topics",
            usable >> 20
        ),
        (Room::Short, Room::Full) => {
            tracing::warn!("the file system of {path} is almost full: its replicas copy nothing")
        }
        (Room::Short | Room::Full, Room::Enough) => {
            tracing::info!("the file system of {path} has enough free space again")
        }
        _ => {}
    }
}

/// Gives the last space of a disk to the metadata, so that topics can be deleted, and to a clean stop.
pub(crate) fn release_reserve(node: &Node, directory: &DataDirectory) {
    match reserve::release(&*node.disk, directory.path()) {
        Ok(true) => tracing::warn!(
            "the reserve in {} is used: the file system has no other free space",
            directory.shown_path()
        ),
        Ok(false) => {}
        Err(error) => tracing::warn!("{}: {error}", directory.shown_path()),
    }
}

/// Keeps space for a restart on a full disk.
pub(crate) fn keep_reserve(node: &Node) {
    let wanted = node.dynamic().free_min;
    for dir in node.config.directories() {
        let Ok(space) = node.disk.space(dir) else { continue };
        if let Err(error) = reserve::keep(&*node.disk, dir, Capacity::free_min(wanted, space.total))
        {
            tracing::warn!("{}: no space can be reserved for a restart: {error}", dir.display());
        }
    }
}

/// The segments that may go before their retention.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expendable {
    /// Those that the tier has, too.
    Copies,
    /// Those of topics that are only on the disk.
    Records,
}

/// Makes room in directories that are short of space, or above their total size.
pub(super) fn trim(replicas: &Replicas) {
    let node = &replicas.node;
    let limit = node.dynamic().total_max;
    for directory in online(node).filter(|it| limit.is_some() || it.last_room() != Room::Enough) {
        let Ok(space) = directory.storage.space() else { continue };
        let partitions = directory.hosted();
        let sizes = partitions.iter().filter_map(|it| it.with_log(|log, _| log.size_bytes()).ok());
        let excess = limit.map_or(0, |it| sizes.sum::<u64>().saturating_sub(it.of(space.total)));
        // Twice the minimum, so that producers are not refused again at once.
        let wanted = Capacity::free_min(node.dynamic().free_min, space.total).saturating_mul(2);
        let lack = if directory.last_room() == Room::Enough {
            0
        } else {
            wanted.saturating_sub(space.usable)
        };
        let freed = free(node, directory, Expendable::Copies, excess.max(lack));
        let leaving: u64 = partitions.iter().map(|it| awaiting_copy(it)).sum();
        free(node, directory, Expendable::Records, excess.saturating_sub(freed + leaving));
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
        // The rest is active, compacted, internal, too young or not replicated yet.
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
        || is_internal(partition)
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
