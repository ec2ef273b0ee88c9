//! What controllers remember about slow disks, and about leaders that acknowledge alone (decision 54).
//!
//! Like the state of the balancer, this is stored as settings of broker -1, which Apache Kafka and earlier
//! releases ignore. So a new controller keeps the promises of the old one.

use std::ops::Bound;
use std::sync::LazyLock;

use kalda_model::{BrokerId, DirectoryId, TopicId};
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Notes;
use crate::{ConfigResource, Image, PartitionRegistration};

/// Followed by a topic id. The value lists the brokers.
const LEASE: &str = "lease.";
/// Followed by a broker id and a directory id. The value is the path.
const SLOW_DISK: &str = "slow.disk.";
/// Followed by a broker id.
const SUSPENDED: &str = "suspended.";
/// Present while slow disks are only reported.
const TOLERATED: &str = "slow.disks.tolerated";

/// The fewest replicas that stay in an ISR. With only one, the next restart would take the partition offline.
const IN_SYNC_MIN: usize = 2;

static RESOURCE: LazyLock<ConfigResource> = LazyLock::new(|| Notes::General.resource());

/// A log directory in the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DiskId {
    /// Its broker.
    pub broker: BrokerId,
    /// The id in its `meta.properties`.
    pub directory: DirectoryId,
}

/// The slow log directories that the cluster works around.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AvoidedDisks(Vec<DiskId>);

impl DiskId {
    /// The log directory of a replica.
    #[must_use]
    pub fn of(partition: &PartitionRegistration, broker: BrokerId) -> Self {
        Self { broker, directory: partition.directory_of(broker) }
    }

    /// The record that declares the directory at `path` slow, or well with `None`.
    #[must_use]
    pub fn record(self, path: Option<&str>) -> MetadataRecord {
        record(format!("{SLOW_DISK}{}.{}", self.broker, self.directory), path.map(str::to_owned))
    }
}

impl AvoidedDisks {
    /// Whether the broker has one of them.
    #[must_use]
    pub fn has_broker(&self, id: BrokerId) -> bool {
        self.0.iter().any(|disk| disk.broker == id)
    }

    /// Whether the replica on broker `id` is in one of them.
    #[must_use]
    pub fn has_replica(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        self.has_broker(id) && self.0.contains(&DiskId::of(partition, id))
    }

    /// The replicas that belong outside of the ISR: those on slow disks, while all others are in sync and are
    /// enough.
    #[must_use]
    pub fn sidelined(&self, partition: &PartitionRegistration, min_insync: usize) -> Vec<BrokerId> {
        let is_slow = |id: &BrokerId| self.has_replica(partition, *id);
        let is_missing = |id: &BrokerId| {
            !is_slow(id) && !partition.isr.contains(id) && !partition.adding_replicas.contains(id)
        };
        let others = partition.isr.iter().filter(|id| !is_slow(id)).count();
        if others < min_insync.max(IN_SYNC_MIN) || partition.replicas.iter().any(is_missing) {
            return Vec::new();
        }
        partition.replicas.iter().copied().filter(is_slow).collect()
    }
}

impl Image {
    /// Whether a leader of the topic may have acknowledged records that no follower has.
    #[must_use]
    pub fn is_leased(&self, topic: TopicId) -> bool {
        self.configs.value(&RESOURCE, &format!("{LEASE}{topic}")).is_some()
    }

    /// These topics, with the brokers that hold their leases.
    pub fn leases(&self) -> impl Iterator<Item = (TopicId, Vec<BrokerId>)> {
        self.with_prefix(LEASE).filter_map(|(topic, holders)| {
            let holders = holders.split(',').filter_map(|id| id.parse().ok());
            Some((topic.parse().ok()?, holders.map(BrokerId).collect()))
        })
    }

    /// Whether the broker is silent, and is not fenced yet only because of leases. It joins no ISR.
    #[must_use]
    pub fn is_suspended(&self, id: BrokerId) -> bool {
        self.with_prefix(SUSPENDED).any(|(other, _)| other.parse() == Ok(id.0))
    }

    /// The log directories of registered brokers that the controller has found slow, with their paths.
    pub fn slow_disks(&self) -> impl Iterator<Item = (DiskId, &str)> {
        self.with_prefix(SLOW_DISK).filter_map(|(name, path)| {
            let (broker, directory) = name.split_once('.')?;
            let broker =
                Some(BrokerId(broker.parse().ok()?)).filter(|id| self.brokers.contains_key(id))?;
            Some((DiskId { broker, directory: directory.parse().ok()? }, path))
        })
    }

    /// Whether slow log directories keep their leaderships and stay in the ISRs.
    #[must_use]
    pub fn tolerates_slow_disks(&self) -> bool {
        self.configs.value(&RESOURCE, TOLERATED).is_some()
    }

    /// The slow log directories, unless they are tolerated.
    #[must_use]
    pub fn avoided_disks(&self) -> AvoidedDisks {
        let avoided = self.slow_disks().filter(|_| !self.tolerates_slow_disks());
        AvoidedDisks(avoided.map(|(disk, _)| disk).collect())
    }

    fn with_prefix(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &str)> {
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let found =
            self.configs.of(&RESOURCE).into_iter().flat_map(move |all| all.range::<str, _>(range));
        found.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }
}

/// The record that sets the holders of a topic's leases.
#[must_use]
pub fn lease_record(topic: TopicId, holders: &[BrokerId]) -> MetadataRecord {
    let ids: Vec<String> = holders.iter().map(ToString::to_string).collect();
    record(format!("{LEASE}{topic}"), (!ids.is_empty()).then(|| ids.join(",")))
}

/// The record that sets [`Image::is_suspended`].
#[must_use]
pub fn suspension_record(id: BrokerId, is_suspended: bool) -> MetadataRecord {
    record(format!("{SUSPENDED}{id}"), is_suspended.then(|| "true".to_owned()))
}

/// The record that sets [`Image::tolerates_slow_disks`].
#[must_use]
pub fn tolerance_record(is_tolerated: bool) -> MetadataRecord {
    record(TOLERATED.to_owned(), is_tolerated.then(|| "true".to_owned()))
}

fn record(name: String, value: Option<String>) -> MetadataRecord {
    let (resource_type, resource_name) = (RESOURCE.kind as i8, RESOURCE.name.to_string());
    MetadataRecord::Config(ConfigRecord { resource_type, resource_name, name, value })
}
