//! The calls of backups, mirrors and shrinks, with their replies.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::{Admin, BrokerId, Node};
pub use kalda_extensions::calls::backup::Query;
use kalda_extensions::calls::copies;
use kalda_extensions::questions;
use kalda_inspect::calls::{Question, ask};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::mirror::MirrorReport;
use crate::{Result, Summary};

/// A broker that takes longer to end a pause is slow or gone.
const TELL_MAX: Duration = Duration::from_secs(2);
/// How often the cluster is asked whether a broker that does not respond still runs.
const SILENCE: Duration = Duration::from_secs(1);

/// What a broker knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Facts {
    /// Its wall clock.
    pub now_ms: i64,
    /// The number of topics that the client may not describe.
    pub hidden_topics: usize,
    /// The same without the brokers' own topics. Earlier releases do not tell it.
    #[serde(default)]
    pub hidden_user_topics: Option<usize>,
    /// The topics that have or have had an erasure, each with a number that changes with the next one.
    #[serde(default)]
    pub erasures: BTreeMap<String, i64>,
    /// Whether a topic without any ACL is open to all users: `allow.everyone.if.no.acl.found`.
    #[serde(default)]
    pub is_open_by_default: bool,
    /// Its scheduled backups.
    pub schedule: Schedule,
    /// No producer of the cluster has this id or a higher one. Earlier releases do not tell it.
    #[serde(default)]
    pub next_producer_id: i64,
    /// The leaders of `__consumer_offsets` and `__transaction_state`, by topic. Earlier releases do not tell them.
    #[serde(default)]
    pub coordinators: BTreeMap<String, Vec<Leadership>>,
}

/// The leader and the leader epoch of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leadership {
    /// Its index.
    pub partition: i32,
    /// The id of the broker, or -1.
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
}

/// What brokers know of the consumers of a topic, with or without a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Consumers {
    /// The size of the records that they have received.
    pub sent_bytes: u64,
    /// Whether one waits for more.
    pub is_fetched: bool,
}

/// The topic id, the index and the time of creation of each replica on a broker.
pub type Creations = Vec<(String, i32, i64)>;

/// The scheduled backups of one broker, since its start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Schedule {
    /// Whether it is making one.
    pub is_running: bool,
    /// The newest backup that it has seen.
    pub newest: Option<Summary>,
    /// Why its last attempt failed.
    pub error: Option<String>,
}

/// The SCRAM credential of a user, with its bytes in Base64.
#[derive(Clone, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields of Kafka's UserScramCredentialRecord")]
pub struct Credential {
    pub name: String,
    pub mechanism: i8,
    pub iterations: i32,
    pub salt: String,
    pub stored_key: String,
    pub server_key: String,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "credential of {}", self.name)
    }
}

impl Credential {
    /// The text of a salt or a key.
    #[must_use]
    pub fn encode(bytes: &[u8]) -> String {
        base64::Engine::encode(&base64::engine::general_purpose::STANDARD, bytes)
    }
}

questions! {
    facts() -> Facts = Query::Facts.text();
    schedule() -> (Schedule, i64) = Query::Schedule.text();
    credentials() -> Vec<Credential> = Query::Credentials.text();
    mirror() -> MirrorReport = Query::Mirror.text();
    paused() -> Vec<String> = Query::Paused.text();
    reserve(first: Option<i64>, count: i64) -> Option<i64> = Query::Reserve { first, count }.text();
    creations() -> Creations = Query::Creations.text();
    consumers(topic: &str) -> Consumers = copies::Query::Consumers(topic.into()).text();
}

/// The result of work that needs this broker, or `None` as soon as the cluster has fenced the broker. A client would
/// wait a minute for its return.
pub(crate) async fn while_running<T>(
    admin: &Admin,
    broker: BrokerId,
    work: impl Future<Output = T>,
) -> Option<T> {
    let fenced = async {
        let lacks_it = |nodes: Vec<Node>| nodes.iter().all(|node| node.id != broker);
        loop {
            sleep(SILENCE).await;
            if admin.nodes().await.is_ok_and(lacks_it) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        result = work => Some(result),
        () = Box::pin(fenced) => None,
    }
}

/// Lets each broker end a pause. One that refuses or does not respond keeps its pause.
pub(crate) async fn tell_all(admin: &Admin, query: Query) -> Result<()> {
    for node in admin.nodes().await? {
        let _unheard =
            ask::<bool>(&admin.with_timeout(TELL_MAX), node.id, &Question::new(query.text())).await;
    }
    Ok(())
}
