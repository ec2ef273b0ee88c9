//! The queries of an erasure, as JSON in the tagged fields of DescribeCluster. Apache Kafka and earlier
//! releases return nothing.

use serde::{Deserialize, Serialize};

/// All queries begin with this.
pub const PREFIX: &str = "erase ";
/// A value of [`ErasurePlace::unreached`] that every erasure after a claim has, even if no such object is left.
pub const BEFORE_CLAIM: &str = "objects from before this cluster took the store, which `kalda store check` lists as foreign, unlisted or orphans";

/// A query about one topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// Returns [`Reply::Orders`].
    List,
    /// Stores the order with this text, with the time and the client's principal. Returns
    /// [`Reply::Orders`].
    Place(String),
    /// Returns [`Reply::Places`].
    Status {
        /// The order.
        id: u64,
        /// Whether all copies but the backups and tables are gone, so that these cannot get the records again.
        are_backups_due: bool,
    },
    /// Removes the order with this id. Returns [`Reply::Orders`].
    Close(u64),
    /// The same, and mirrors and restores will not apply the order.
    Withdraw(u64),
    /// Returns [`Reply::Mirrors`].
    Mirrors,
    /// Returns [`Reply::Letters`].
    Letters,
}

/// The response of a broker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The texts of the open orders.
    Orders(Vec<String>),
    /// The places for which this broker is responsible.
    Places(Vec<ErasurePlace>),
    /// The mirrors of the topic.
    Mirrors(crate::state::ledger::Mirrors),
    /// The topics that may have dead letters.
    Letters(Vec<LetterTopic>),
    /// Why the query cannot be done.
    Refused(String),
}

/// A topic that may have dead letters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LetterTopic {
    /// `None` if the client may not describe it.
    pub name: Option<String>,
    /// Whether it is deleted, and can be brought back.
    pub is_deleted: bool,
}

/// A kind of place with copies of records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Kind {
    /// The log of a partition on a broker.
    Replica,
    /// The objects of a tiered partition. Its leader reports them.
    Tier,
    /// The scheduled backups.
    Backups,
    /// The Iceberg tables of the topic and its views. The leader of partition 0 reports them.
    Tables,
    /// Anything else on a broker. It is reported only while the erasure waits for it.
    #[default]
    Broker,
}

/// The state of an erasure in one place.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasurePlace {
    /// Its kind.
    pub kind: Kind,
    /// The partition of a replica or a tier.
    pub partition: Option<i32>,
    /// Whether a replica's partition may have objects in the tier.
    pub is_tiered: bool,
    /// Whether a broker reports a tier or tables that it does not lead. It knows only what it has removed itself.
    pub is_earlier: bool,
    /// The number of removed records.
    pub count: u64,
    /// The first of their offsets.
    pub offsets: Vec<i64>,
    /// When the last of them was gone, in milliseconds since 1970.
    pub done_ms: Option<i64>,
    /// What is left to do, until then.
    pub waits_for: String,
    /// Copies that may exist there, and that the erasure cannot find.
    #[serde(default)]
    pub unreached: String,
    /// Whether a replica has a key that may have a schema, in its log or in its tier.
    #[serde(default)]
    pub has_schema_keys: bool,
}

impl Kind {
    /// Whether it is filled from the logs, so that its erasure begins only when no log has the records.
    #[must_use]
    pub fn comes_last(self) -> bool {
        matches!(self, Self::Backups | Self::Tables)
    }
}

impl ErasurePlace {
    /// Its name in a report. `broker` has reported it, or is negative.
    #[must_use]
    pub fn name(&self, broker: i32) -> String {
        let partition = self.partition.unwrap_or_default();
        match self.kind {
            Kind::Replica => format!("partition {partition} on broker {broker}"),
            Kind::Tier => format!("partition {partition} in the object store"),
            Kind::Backups => "the scheduled backups".to_owned(),
            Kind::Tables => "the Iceberg tables".to_owned(),
            Kind::Broker if broker < 0 => "the cluster".to_owned(),
            Kind::Broker => format!("broker {broker}"),
        }
    }

    /// Something on a broker that keeps the erasure from its end.
    #[must_use]
    pub fn obstacle(waits_for: impl Into<String>) -> Self {
        Self { waits_for: waits_for.into(), ..Self::default() }
    }
}

/// The name of the topic resource on which `Delete` allows an erasure in `topic`. No topic can have this
/// name, and no prefix of a topic's name matches it.
#[must_use]
pub fn acl_resource(topic: &str) -> String {
    format!("@erase:{topic}")
}

impl Query {
    /// Reads what follows the [`PREFIX`]: the topic and the query.
    #[must_use]
    pub fn parse(text: &str) -> Option<(String, Self)> {
        serde_json::from_str(text).ok()
    }

    /// The text of the request.
    #[must_use]
    pub fn text(&self, topic: &str) -> String {
        format!("{PREFIX}{}", serde_json::json!((topic, self)))
    }
}
