//! Records that a broker had on disk and has lost. They are reported until an operator accepts the loss.

use serde::{Deserialize, Serialize};

/// The beginning of the text of a [`Query`].
pub const PREFIX: &str = "losses ";
/// The rule of the alert.
pub const ALERT: &str = "LostRecords";

/// A query. Its result is a [`Reply`] as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// Returns the losses of the broker.
    List,
    /// Forgets and returns the final losses in one topic, or in all.
    Accept(Option<String>),
}

/// The losses, or why they could not be accepted.
pub type Reply = Result<Vec<Loss>, String>;

/// Records that one replica has lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The first lost offset.
    pub first_offset: i64,
    /// The last offset that is known to be lost. Without one, the replica may have had no more records.
    pub last_offset: Option<i64>,
    /// What the broker has found.
    pub cause: String,
    /// When it did, in milliseconds since 1970.
    pub time_ms: i64,
    /// The first leader epoch in which the replica has led without the records.
    pub led_in_epoch: Option<i32>,
}

json_query!(Query);

impl Loss {
    /// Whether the partition has continued without the records. Until then, another replica may have them.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.led_in_epoch.is_some()
    }

    /// The offsets in words.
    #[must_use]
    pub fn offsets(&self) -> String {
        match self.last_offset {
            Some(last) => format!("offsets {} to {last}", self.first_offset),
            None => format!("any offsets from {} on", self.first_offset),
        }
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(to, "{}-{} ({})", self.topic, self.partition, self.offsets())
    }
}
