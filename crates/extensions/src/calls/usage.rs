//! Who reads and writes each topic, as one broker has seen it. Times are milliseconds since 1970 on its clock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The call for all topics that the sender may describe, without their clients.
pub const ALL_QUERY: &str = "usage";
/// The call for one topic with its clients. The name follows.
pub const TOPIC_QUERY: &str = "usage ";
/// The client id of `kalda topic usage`, which reads a sample of the keys.
pub const SAMPLER: &str = "kalda-usage";

/// The result of both calls, as JSON.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The broker's time.
    pub now_ms: i64,
    /// By name. It leaves out the topics of which the broker knows nothing.
    pub topics: BTreeMap<String, TopicReport>,
}

/// What a broker knows of one topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicReport {
    /// The bytes on its disk of each partition that it leads. A view has none.
    pub sizes: BTreeMap<i32, u64>,
    /// Whether the topic is a view.
    pub is_view: bool,
    /// The latest write that it has seen, or the latest timestamp in those partitions.
    pub last_write_ms: Option<i64>,
    /// The latest fetch of a consumer, with or without records.
    pub last_read_ms: Option<i64>,
    /// When it opened the newest of its replicas. It knows no earlier reader or writer.
    pub since_ms: Option<i64>,
    /// The bytes per second of its writers and of its readers in the last minute, without those of its views. `None`
    /// from an earlier release.
    pub rates: Option<[f64; 2]>,
    /// A client can appear several times.
    pub clients: Vec<ClientUse>,
}

/// What a client does with a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It produces.
    Writer,
    /// It fetches, alone or in any kind of group.
    Reader,
}

/// All connections with the same names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Client {
    /// The principal, such as `User:alice`.
    pub user: String,
    /// The client's name for itself.
    pub client_id: String,
    /// Empty if the client does not send it (KIP-511).
    pub library: String,
    /// That of the library.
    pub version: String,
}

/// One client's use of a topic.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientUse {
    /// What it does.
    pub role: Role,
    /// Who does it.
    #[serde(flatten)]
    pub client: Client,
    /// The size of the batches, since [`TopicReport::since_ms`].
    pub bytes: u64,
    /// Their rate in the last minute.
    pub bytes_per_second: f64,
    /// Its latest request.
    pub last_ms: i64,
}

impl Client {
    /// Stands for the clients that a broker has forgotten to save memory.
    #[must_use]
    pub fn others() -> Self {
        Self { user: "(other)".to_owned(), client_id: "(other)".to_owned(), ..Self::default() }
    }

    /// Whether it reads to show or to save the records. That does not keep a topic in use.
    #[must_use]
    pub fn only_looks(&self) -> bool {
        matches!(&*self.client_id, SAMPLER | "kalda-console" | "kalda-backup")
    }
}
