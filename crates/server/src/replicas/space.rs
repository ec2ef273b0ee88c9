//! Measures the free space of the log directories, and applies the plan of [`DiskPlan`] to their writers.

mod forecast;
mod growth;
mod trim;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use kalda_metadata::config::Capacity;
use kalda_model::DirectoryId;
use kalda_model::Offset;
use kalda_partitions::hosted::HostedPartition;
use kalda_partitions::{Claim, DataDirectory, DiskPlan, Room};
use kalda_protocol::ErrorCode;
use kalda_storage::reserve;
use parking_lot::Mutex;

pub(super) use trim::trim;

use crate::config::settings::InternalTopic;
use crate::node::Node;
use crate::replicas::Replicas;

const FREE_MIN: &str = "log.dir.free.bytes.min";
/// More than a broker writes between two regular looks. With more space, the event loops share no counter.
const FAR_BYTES: i64 = 32 << 30;

/// Whether a log directory of this broker is short of space. Read for every Produce request.
#[derive(Debug, Default)]
pub(crate) struct Space {
    is_any_short: AtomicBool,
    /// How many bytes of records may arrive before the next look. One number for all directories,
    /// because several can be on one file system.
    until_look: AtomicI64,
    /// Held during a look, so that an older result does not replace a newer one.
    looking: Mutex<()>,
    growth: Mutex<BTreeMap<DirectoryId, growth::Growth>>,
}

impl Space {
    /// Whether a leader must refuse records for the partition now.
    pub(crate) fn refuses_appends(&self, partition: &HostedPartition) -> bool {
        self.refuses(Claim::Producer, partition)
    }

    /// Whether a follower must not copy the partition now.
    pub(crate) fn refuses_copies(&self, partition: &HostedPartition) -> bool {
        self.refuses(Claim::Follower, partition)
    }

    /// Whether some directory refuses producers.
    pub(super) fn is_any_short(&self) -> bool {
        self.is_any_short.load(Ordering::Relaxed)
    }

    #[inline]
    fn refuses(&self, claim: Claim, partition: &HostedPartition) -> bool {
        self.is_any_short() && {
            let claim = if is_internal(&partition.topic) { Claim::InternalTopic } else { claim };
            !partition.directory().room().allows(claim)
        }
    }
}

fn is_internal(topic: &str) -> bool {
    InternalTopic::named(topic).is_some() || topic == kalda_tier::METADATA_TOPIC
}

/// Whether the log of a new partition must wait for inodes. It would take those of the other logs and of the metadata.
pub(crate) fn refuses_log(node: &Node, directory: &DataDirectory, topic: &str) -> bool {
    !is_internal(topic) && plan(node, directory).is_some_and(DiskPlan::refuses_logs)
}

fn online(node: &Node) -> impl Iterator<Item = &Arc<DataDirectory>> {
    node.directories.iter().filter(|directory| !directory.storage.is_offline())
}

/// Whether some directory must keep nothing that could go.
pub(super) fn is_any_tight(node: &Node) -> bool {
    online(node).any(|directory| !directory.last_room().allows(Claim::Delay))
}

/// Counts bytes that a leader, a follower or the cleaner is about to write. A fast writer would otherwise fill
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

/// Splits a piece off a sealed segment, and counts its bytes. Returns whether there was a piece.
pub(super) fn split_off(
    replicas: &Replicas,
    partition: &HostedPartition,
    base: Offset,
) -> Result<bool, ErrorCode> {
    let bytes_max = partition.directory().plan().rewrite_bytes_max();
    announce(replicas, usize::try_from(bytes_max).unwrap_or(usize::MAX));
    partition.split_off(base)
}

/// The bytes that a directory can take before it refuses producers.
pub(crate) fn spare_bytes(node: &Node, directory: &DataDirectory) -> u64 {
    plan(node, directory).map_or(0, |plan| plan.usable.saturating_sub(plan.floor(Claim::Producer)))
}

/// The plan for the present space and settings. `None` if the disk has failed.
pub(crate) fn plan(node: &Node, directory: &DataDirectory) -> Option<DiskPlan> {
    let space = directory.storage.space().ok()?;
    let min = Capacity::free_min(node.dynamic().free_min, space.total);
    // The operator wants writers to go on until a write fails.
    let is_off = min == 0 && space.total > 0;
    let inodes = if is_off { None } else { space.inodes };
    Some(DiskPlan { total: space.total, usable: space.usable, min, inodes })
}

/// The regular look at the free space.
pub(super) fn watch(replicas: &Replicas) {
    // The broker's own writers stop earlier, so another program has taken this space.
    let starves_metadata = |directory: &&Arc<DataDirectory>| {
        let is_used_up = |plan: DiskPlan| {
            plan.rewrite_bytes_max() == 0 || plan.inodes.is_some_and(|it| it.usable == 0)
        };
        directory.last_room() >= Room::Full && (directory.is_full() || is_used_up(directory.plan()))
    };
    let starved: Vec<_> = online(&replicas.node).filter(starves_metadata).collect();
    look(replicas, 0);
    // Not at the first look, or that program would take the reserve, too.
    for directory in starved.into_iter().filter(starves_metadata) {
        release_reserve(&replicas.node, directory);
    }
}

/// Finds the room of each directory. The controller and the cleaner learn changes at once.
/// `coming` bytes are announced and not yet written.
#[cold]
fn look(replicas: &Replicas, coming: i64) {
    let _alone = replicas.space.looking.lock();
    let (mut tightest, mut leeway) = (Room::Enough, u64::MAX);
    let (mut has_changed, mut has_shrunk) = (false, false);
    for directory in online(&replicas.node) {
        let Some(plan) = plan(&replicas.node, directory) else { continue };
        let (before, now) = directory.look_at_room(plan);
        tightest = tightest.max(now);
        has_changed |= before != now;
        has_shrunk |= before < now;
        leeway = leeway.min(plan.leeway(now).unwrap_or(u64::MAX));
        log_change(directory, plan, (before, now));
    }
    // Half, because records also need indexes, and other event loops write during this look.
    let until_look = i64::try_from(leeway / 2).unwrap_or(i64::MAX);
    // Internal topics continue as soon as there is room, and must then be counted again.
    let until_look = if tightest == Room::Exhausted { 0 } else { until_look };
    replicas.space.until_look.store(until_look - coming, Ordering::Relaxed);
    replicas.space.is_any_short.store(!tightest.allows(Claim::Producer), Ordering::Relaxed);
    if has_changed {
        replicas.cluster.lifecycle.hurry();
    }
    if has_shrunk {
        replicas.cleaner.wake();
    }
}

fn log_change(directory: &DataDirectory, plan: DiskPlan, (before, now): (Room, Room)) {
    let path = directory.shown_path();
    let stops = |claim| before.allows(claim) && !now.allows(claim);
    if let Some(inodes) = plan.scarce_inodes()
        && now > before
    {
        let outcome = match now.allows(Claim::Producer) {
            true => "it keeps no deleted topics",
            false => "it takes no records from producers. Delete topics or other files",
        };
        tracing::warn!(
            "the file system of {path} has only {} free inodes: {outcome}",
            inodes.usable
        );
    } else if stops(Claim::Producer) {
        tracing::warn!(
            "the file system of {path} has only {} MiB of free space, less than {FREE_MIN}: it is left for committed offsets and the metadata. Delete records or topics",
            plan.usable >> 20
        );
    } else if stops(Claim::InternalTopic) {
        tracing::warn!("the file system of {path} is full: its internal topics take no records");
    } else if stops(Claim::Follower) {
        tracing::warn!("the file system of {path} is almost full: its replicas copy nothing");
    } else if !before.allows(Claim::Producer) && now.allows(Claim::Producer) {
        tracing::info!("the file system of {path} has enough free space again");
    }
}

/// Gives the last space of a disk to the metadata, so that topics can be deleted, and to a clean stop.
pub(crate) fn release_reserve(node: &Node, directory: &DataDirectory) {
    match reserve::release(&*node.disk, directory.path()) {
        Ok(true) => tracing::warn!(
            "the reserve in {} is used: the file system has no other free space, or no inodes",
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
