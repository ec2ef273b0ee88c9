//! The calls for the failed records of a share group. They go to the leader of the partition.

use serde::{Deserialize, Serialize};

use crate::state::queue::Marks;

/// All queries begin with this.
pub const PREFIX: &str = "queue ";

/// A query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Query {
    /// The share group.
    pub group: String,
    /// The topic that it reads.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// What to do.
    pub step: Step,
}

/// Ranges have their first and their last offset. Only their failed records change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Returns the failed records.
    List,
    /// Gives the records new attempts, unless they are before the log's start.
    Retry(Vec<(i64, i64)>),
    /// Removes their marks.
    Drop(Vec<(i64, i64)>),
    /// Sets [`Marks::forgotten`] to zero.
    DropForgotten,
}

/// The failed records after the step, among its ranges if it has some. So a repeated call has the same reply.
/// Otherwise the code of an error after which another leader may respond.
pub type Reply = Result<Marks, i16>;

json_query!(Query);
