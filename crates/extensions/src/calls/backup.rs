//! What backups, mirrors and shrinks need from a broker that Kafka's protocol does not have.

use serde::{Deserialize, Serialize};

/// All queries begin with this.
pub const PREFIX: &str = "backup ";

/// A broker drops its unused producer ids when the cluster's next id is this far above them. So after a
/// [`Query::Reserve`] of as many, no broker gives out a lower id.
pub const PRODUCER_ID_GAP: i64 = 1 << 24;

/// A query.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// Returns what the broker knows.
    Facts,
    /// Returns the state of the scheduled backups, and the end of the metadata that the broker has applied.
    Schedule,
    /// Repeats a scheduled backup now, if the last one has failed.
    RetryBackup,
    /// Begins the next round of the mirror now.
    RetryMirror,
    /// Returns all SCRAM credentials, or nothing if the broker keeps them to itself.
    Credentials,
    /// Returns the report of the mirror.
    Mirror,
    /// Returns the staging topics of the shrinks whose pause the broker has seen.
    Paused,
    /// Reserves producer ids for an import. Returns the first, or null if the wanted ones are in use.
    Reserve {
        /// The first id, or `None` for any.
        first: Option<i64>,
        /// The number of ids.
        count: i64,
    },
    /// Returns when each replica of the broker was created.
    Creations,
    /// Returns why the broker may not use the files and addresses of the scheduled backups and the mirror, or null.
    RefusedLocations,
}

/// The part of the reply to [`Query::Facts`] that says who may use a topic without ACLs.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct DefaultAccess {
    /// `allow.everyone.if.no.acl.found`
    #[serde(default)]
    pub is_open_by_default: bool,
}

json_query!(Query);
