//! The calls with which a copier makes sure that it misses nothing in a topic.

use serde::{Deserialize, Serialize};

use crate::state::hold::Hold;

/// All queries begin with this.
pub const PREFIX: &str = "copies ";

/// A query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// Makes compaction wait. Returns whether the controller has stored the hold.
    Hold(Hold),
    /// Ends the holds of the copier with this name. Returns their number, or null if the controller has not stored that.
    Release(String),
    /// Returns, by partition, the offset below which this broker may have compacted a topic.
    Compacted(String),
    /// Returns what this broker knows of the consumers of a topic.
    Consumers(String),
    /// Returns the [`Ledger`](crate::state::ledger::Ledger) with the entries after this sequence.
    Erasures(i64),
    /// Returns a [`Follower`](crate::state::ledger::Follower) for each topic in the holds of the copier with this name.
    Followed(String),
    /// Returns whether an ACL denies a user access to a topic, but not to its copy.
    LosesDenial {
        /// The topic.
        original: String,
        /// `None` for a copy in another cluster.
        copy: Option<String>,
    },
}

json_query!(Query);
