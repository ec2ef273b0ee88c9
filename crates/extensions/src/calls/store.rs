//! What `kalda store` asks a broker. The broker uses only the store of its own settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// All queries begin with this.
pub const PREFIX: &str = "store ";
/// The [`Reply::Failed`] of a broker that has not ended its last task.
pub const BUSY: &str = "another command of `kalda store` is running there";

/// A query. Its result is a [`Reply`] as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// Reads the mark of the store. Returns [`Reply::Status`].
    Status,
    /// Makes this life of the cluster the only owner. Returns the same.
    Claim,
    /// Begins a task. A broker has one at a time. Returns [`Reply::Begun`].
    Begin(Task),
    /// Returns [`Reply::Progress`].
    Progress {
        /// The id of the task.
        id: u32,
        /// The number of findings that the client has.
        from: usize,
    },
}

/// Work that lists the store, and so takes longer than a request may.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Task {
    /// Compares the store with the cluster.
    Check,
    /// The same, and removes the orphans.
    RemoveOrphans,
    /// Finds the topics that the store has.
    List,
    /// Finds the records of such topics. It changes nothing.
    Inspect(Vec<Wanted>),
    /// Lists the segments again that tiered topics need and that `__remote_log_metadata` has lost.
    Repair,
}

/// A topic to inspect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Wanted {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// The number of its partitions.
    pub partitions: i32,
    /// Whether the objects of diskless topics count.
    pub is_diskless: bool,
}

/// The result of a query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// How the broker sees its store.
    Status {
        /// The URL and the prefix of the keys.
        place: String,
        /// Why the broker may not write there.
        problem: Option<String>,
    },
    /// The id of the task.
    Begun(u32),
    /// The next findings of a task.
    Progress {
        /// As many as a response has room for.
        findings: Vec<Finding>,
        /// The number of objects that the task has seen.
        objects: u64,
        /// Whether no more findings follow.
        is_done: bool,
    },
    /// Why the query or the task has failed.
    Failed(String),
}

/// A result of a task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Finding {
    /// The objects of one kind.
    Objects {
        /// What they are to the cluster.
        kind: Kind,
        /// Their number.
        count: u64,
        /// Their size, as far as it is known.
        bytes: u64,
        /// The keys of the first ones.
        examples: Vec<String>,
    },
    /// Something that the bucket forbids, or that the task could not check.
    Problem(String),
    /// A topic in the store.
    Topic(StoredTopic),
    /// A partition of such a topic.
    Partition(StoredPartition),
}

/// What an object is to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The cluster needs it, or is writing it.
    Used,
    /// The cluster will delete it.
    Waiting,
    /// The cluster needs it, and the store lacks it.
    Lost,
    /// Nothing names it.
    Orphan,
    /// It was an orphan.
    Removed,
    /// Nothing names it, but no listed segment has its offsets. So it may be the only copy.
    Unlisted,
    /// It belongs to a topic that this cluster never had, or to another cluster, or is not Kalda's.
    Foreign,
}

/// A tiered or diskless topic in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// The number of its partitions. Without a description, later ones that have no segment are missing.
    pub partitions: i32,
    /// The number of replicas of a partition, or 0 without a description.
    pub replicas: usize,
    /// The id of its cluster, or nothing without a description.
    pub cluster_id: String,
    /// Its settings. `None` if the store has no description, because its writer was Apache Kafka or an earlier release.
    pub settings: Option<BTreeMap<String, String>>,
}

/// The records that the store has of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredPartition {
    /// The name of the topic.
    pub topic: String,
    /// The index.
    pub partition: i32,
    /// The first offset.
    pub start: i64,
    /// The offset below which the cluster has deleted records, as far as the store knows.
    #[serde(default)]
    pub deleted_below: i64,
    /// The offset after the last record.
    pub end: i64,
    /// The number of offsets that the log has had, and that no object has.
    pub missing: i64,
    /// The timestamp of the newest record, if there is one.
    pub newest_ms: Option<i64>,
    /// The largest leader epoch.
    pub leader_epoch: i32,
    /// Whether it has transactions whose markers were only on the disks. A recovery aborts them.
    pub has_undecided: bool,
    /// Whether one of its recent producers has used transactions.
    #[serde(default)]
    pub has_transactions: bool,
    /// The highest id of its recent producers.
    pub producer_max: Option<i64>,
}

json_query!(Query);
