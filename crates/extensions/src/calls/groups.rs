//! The calls for the coordinator of a group. The id of the group follows their prefix.

use serde::{Deserialize, Serialize};

/// Returns a list of [`Unfollowed`].
pub const SEEK_PREFIX: &str = "seek ";
/// Returns a number.
pub const HIDDEN_PREFIX: &str = "hidden ";

/// A partition that a seek has moved, and whose new offset no member has fetched yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unfollowed {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The id and the host of a client that has rejoined, and has tried to commit there.
    pub ignored_by: Option<String>,
    /// Whether the coordinator has given in, because that client has rejoined once more and still commits.
    pub is_overwritten: bool,
}
