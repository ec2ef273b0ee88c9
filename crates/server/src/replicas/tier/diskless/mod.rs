//! Diskless topics: leaders upload batches of all their partitions as one object, and append placeholders.
//!
//! `kalda_tier::diskless` decides. The store is that of the tier.

mod care;
mod conversions;
pub(super) mod index;
mod lists;
mod read;
mod segment;
mod sweep;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_storage::{ObjectSet, Shelf};
use kalda_tier::PartitionKey;
use kalda_tier::diskless::{Keys, Pieces};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

pub(super) use care::start as start_care;
pub(super) use conversions::Conversions;
pub(super) use lists::{Lists, lists};
pub(super) use read::Restored;
pub(super) use segment::Restoring;
pub(crate) use sweep::report;
pub(super) use sweep::{is_used, survey, topics_in_use};
pub(crate) use write::Unsettled;

use super::key_of;
use crate::config::settings::TierSettings;
use crate::node::Node;
use crate::replicas::Replicas;

/// The memory for pieces of objects.
const CACHE_BYTES: u64 = 64 << 20;
/// The number of pieces that are requested at a time. Most are small, so the store's latency decides.
const READS: usize = 32;

/// The state of the diskless topics on one broker. Each lock is held alone.
#[derive(Debug)]
pub(crate) struct Diskless {
    pub(super) keys: Keys,
    queue: Mutex<write::Queue>,
    /// The last shelf whose name is in the store. Held while it is written: R2 allows one write per second and key.
    shelf: tokio::sync::Mutex<Option<Shelf>>,
    /// What closed logs refer to, by their directory and their end.
    closed: Mutex<BTreeMap<(PathBuf, i64), ObjectSet>>,
    /// The topics with placeholders, on the broker that has the inventory.
    in_use: Mutex<Option<BTreeSet<String>>>,
    /// Why no objects are deleted, with the topic that is the cause.
    sweep_problem: Mutex<Option<(Option<String>, String)>>,
    /// Notified when the queue may be due earlier.
    arrived: Notify,
    pieces: Mutex<Pieces<ErrorCode>>,
    reads: Semaphore,
    /// Held by the task that counts placeholders.
    counting: tokio::sync::Mutex<()>,
    /// Why the last upload has failed.
    upload_error: Mutex<Option<String>>,
    /// Why the last conversion of a partition has failed.
    conversion_errors: Mutex<BTreeMap<PartitionKey, String>>,
    pub(crate) counts: Counts,
}

/// The requests since the start.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) uploads: AtomicU64,
    pub(crate) upload_errors: AtomicU64,
    pub(crate) uploaded_bytes: AtomicU64,
    pub(crate) fetches: AtomicU64,
    pub(crate) fetched_bytes: AtomicU64,
    pub(crate) deletes: AtomicU64,
    /// The unused objects now, on the broker that deletes them.
    pub(crate) waiting: AtomicU64,
}

impl Diskless {
    pub(super) fn new(node: &Node, settings: &TierSettings) -> Self {
        Self {
            keys: Keys::new(settings.layout.prefix(), &node.cluster_id),
            queue: Mutex::new(write::Queue::new(&*node.rng)),
            shelf: tokio::sync::Mutex::default(),
            closed: Mutex::default(),
            in_use: Mutex::default(),
            sweep_problem: Mutex::default(),
            arrived: Notify::new(),
            pieces: Mutex::new(Pieces::new(CACHE_BYTES)),
            reads: Semaphore::new(READS),
            counting: tokio::sync::Mutex::default(),
            upload_error: Mutex::default(),
            conversion_errors: Mutex::default(),
            counts: Counts::default(),
        }
    }

    pub(super) fn sweep_problem(&self) -> Option<(Option<String>, String)> {
        self.sweep_problem.lock().clone()
    }

    /// Why the last upload or conversion for a partition has failed.
    pub(crate) fn error_of(&self, hosted: &HostedPartition) -> Option<String> {
        match hosted.is_diskless() {
            true => self.upload_error.lock().clone(),
            false => self.conversion_errors.lock().get(&key_of(hosted)).cloned(),
        }
    }
}

/// Uploads and deletes objects until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    if let Some(tier) = &replicas.tier {
        let indexing = async {
            tokio::select! {
                biased;
                () = tier.node.stopping() => {}
                () = index::run(&replicas, tier) => {}
            }
        };
        tokio::join!(biased; write::run(tier), sweep::run(&replicas, tier), indexing);
    }
}
