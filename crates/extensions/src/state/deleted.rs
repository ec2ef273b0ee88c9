//! What the cluster keeps of a deleted topic, so that an operator can bring it back. The controller has notes on
//! broker -3, and each broker has the closed logs. See `docs/decisions/0062-a-deleted-topic-is-a-note.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The call that returns a [`Report`].
pub const QUERY: &str = "deleted";

/// A deleted topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head {
    /// The name that it had.
    pub name: String,
    /// When it was deleted.
    pub deleted_ms: i64,
    /// When the controller removes the notes.
    pub until_ms: i64,
    /// The id of its source, if it is a view.
    pub source: Option<String>,
    /// The sequence of the newest [erasure](super::ledger) at its deletion. Kalda 0.2 has not stored it.
    pub erasure_sequence: Option<i64>,
    /// Those of its [past](super::past), under which its keys may have their schemas.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_names: Vec<String>,
}

/// A topic whose deletion is final. A broker that has missed the deletion may remove its logs only because of this note.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Purged {
    /// The name that it had.
    pub name: String,
    /// From then on, a broker that is active has seen the deletion.
    pub seen_ms: i64,
    /// The brokers of its replicas.
    pub brokers: BTreeSet<i32>,
}

/// A partition of a deleted topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Partition {
    /// The brokers of its replicas.
    pub replicas: Vec<i32>,
    /// Those that had all committed records, the leader first. After an undeletion, those that serve their old log.
    pub complete: Vec<i32>,
    /// The last leader epoch.
    pub leader_epoch: i32,
    /// The last partition epoch.
    pub epoch: i32,
}

/// The closed log of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeptLog {
    /// The log start offset.
    pub start: i64,
    /// The high watermark, as far as the replica knew it.
    pub high_watermark: i64,
    /// The log end offset.
    pub end: i64,
    /// The first offset of the oldest transaction without a marker.
    pub open_from: Option<i64>,
    /// Its size, as `retention.bytes` counts it.
    pub bytes: u64,
    /// The size of its `.log` files.
    pub file_bytes: u64,
}

/// The topics that a [`Report`] must have. It may have others too.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Selection {
    /// All topics at once.
    #[default]
    All,
    /// The topics from this id on, as many as fit into a page.
    Page(String),
    /// The topic with this id.
    Id(String),
    /// The topics that had one of these names.
    Names(BTreeSet<String>),
}

/// What a broker knows, by topic id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The topics that can be brought back.
    pub topics: BTreeMap<String, (Head, Vec<Partition>)>,
    /// The logs on its disks, also those that it is about to remove.
    pub logs: BTreeMap<String, BTreeMap<i32, KeptLog>>,
    /// The `retention.ms` of each topic that was deleted longer ago than that.
    #[serde(default)]
    pub exceeded_retention_ms: BTreeMap<String, i64>,
    /// The id at which the next page begins, if there is one.
    pub next: Option<String>,
}

/// The text of a note or of a file.
pub fn text(value: &impl Serialize) -> String {
    serde_json::json!(value).to_string()
}

/// The reverse of [`text`].
#[must_use]
pub fn parse<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}
