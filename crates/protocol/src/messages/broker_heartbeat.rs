//! BrokerHeartbeat (key 63, versions 0–2, flexible from 0): renews a broker's session, and requests
//! to be unfenced or to shut down (KIP-631).
//!
//! - v1: request adds `offline_log_dirs`.
//! - v2: request adds `cordoned_log_dirs` (KIP-1066).
//!
//! Kalda adds tagged fields to both messages. Apache Kafka skips them.

use kalda_model::Uuid;

use crate::Message;

/// The current and the requested state of the broker.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 63, versions = 0..=2, flexible = 0.., response = BrokerHeartbeatResponse)]
pub struct BrokerHeartbeatRequest {
    pub broker_id: i32,
    #[default(-1)]
    pub broker_epoch: i64,
    pub current_metadata_offset: i64,
    pub want_fence: bool,
    pub want_shut_down: bool,
    #[tag(0)]
    #[versions(1..)]
    pub offline_log_dirs: Vec<Uuid>,
    #[tag(1)]
    #[versions(2..)]
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// Log directories with too little free space for the records of producers.
    #[tag(10000)]
    #[ignorable]
    pub kalda_short_log_dirs: Vec<Uuid>,
    /// Those with so little that they copy nothing either.
    #[tag(10001)]
    #[ignorable]
    pub kalda_full_log_dirs: Vec<Uuid>,
    /// For the balancer: one report every `balance.interval.ms`, and else none.
    #[tag(10002)]
    #[ignorable]
    pub kalda_loads: Vec<LoadReport>,
    /// The offset of the metadata that each log directory has stored. An old copy of it has a lower one.
    #[tag(10010)]
    #[ignorable]
    pub kalda_stamps: Vec<DirectoryStamp>,
    /// The replicas of partitions without a leader, so that an unclean election finds the longest log.
    #[tag(10011)]
    #[ignorable]
    pub kalda_log_ends: Vec<LogEnd>,
    /// The topics in which the broker wants to acknowledge records that no follower has yet.
    #[tag(10020)]
    #[ignorable]
    pub kalda_leases: Vec<Uuid>,
    /// One entry for each online log directory.
    #[tag(10021)]
    #[ignorable]
    pub kalda_sync_times: Vec<SyncTimes>,
    /// The internal topics that have fewer replicas than the settings of the broker ask for.
    #[tag(10030)]
    #[ignorable]
    pub kalda_wanted_replicas: Vec<WantedReplicas>,
}

/// One of [`BrokerHeartbeatRequest::kalda_wanted_replicas`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct WantedReplicas {
    pub topic: String,
    pub replication_factor: i16,
    /// The `min.insync.replicas` of a topic that is created with that factor.
    pub min_insync_replicas: i16,
}

/// How long a small write and its sync take in a log directory.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct SyncTimes {
    pub directory: Uuid,
    pub path: String,
    /// What each of the last syncs has needed at least, or the age of one that hangs.
    pub sustained_ms: i64,
    /// What the slow syncs of the last half minute have needed.
    pub peak_ms: i64,
}

/// One of [`BrokerHeartbeatRequest::kalda_stamps`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DirectoryStamp {
    pub directory_id: Uuid,
    pub metadata_offset: i64,
}

/// One of [`BrokerHeartbeatRequest::kalda_log_ends`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct LogEnd {
    pub topic_id: Uuid,
    pub partition_index: i32,
    /// The epoch in which the partition has no leader.
    pub current_leader_epoch: i32,
    /// The leader epoch of the last record; -1 without records.
    pub last_epoch: i32,
    pub end_offset: i64,
}

/// The disks and the partitions of a broker.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct LoadReport {
    pub total_bytes: i64,
    pub usable_bytes: i64,
    /// Those that it leads and that are not empty, and those with clients.
    pub partitions: Vec<PartitionLoad>,
}

/// One of [`LoadReport::partitions`]. The rates are bytes per second since the last report.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct PartitionLoad {
    pub topic_id: Uuid,
    pub partition_index: i32,
    pub size_bytes: i64,
    pub produced_rate: i64,
    pub consumed_rate: i64,
}

/// The state that the controller assigns.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct BrokerHeartbeatResponse {
    pub throttle_time_ms: i32,
    pub error_code: i16,
    pub is_caught_up: bool,
    #[default(true)]
    pub is_fenced: bool,
    pub should_shut_down: bool,
    /// For how long after the request the broker's leases hold. -1 from a controller without leases.
    #[tag(10020)]
    #[ignorable]
    #[default(-1)]
    pub kalda_lease_ms: i64,
    /// The end of the metadata that the broker must apply before it uses them.
    #[tag(10021)]
    #[ignorable]
    pub kalda_metadata_end: i64,
}
