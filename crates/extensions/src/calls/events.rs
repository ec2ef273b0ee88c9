//! Tells a waiting command when to look at the cluster again.
//!
//! A broker counts its events: new metadata, progress of its long work, and records that are committed in the named topics.

use serde::{Deserialize, Serialize};

/// The beginning of the text of a [`Query`].
pub const PREFIX: &str = "events ";

/// A query. Its result is the count, or empty if the client may describe neither the cluster nor all the topics.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Query {
    /// While the count is this, the broker holds the call, for a limited time.
    pub seen: Option<u64>,
    /// The topics whose records count.
    pub topics: Vec<String>,
}

json_query!(Query);
