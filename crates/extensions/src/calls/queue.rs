//! The calls for the jobs of a share group. They go to the leader of the partition.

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

/// Ranges have their first and their last offset.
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
    /// Returns the [`Outcomes`](crate::state::queue::Outcomes).
    Explain,
    /// Returns the [`Counts`].
    Count,
    /// Ends the records that are unfinished, unless a worker has them. Returns [`Cancelled`].
    Cancel(Vec<(i64, i64)>),
    /// The group has a new state, or none. Only brokers send it.
    Reload,
}

/// The jobs of a share group by their state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// The next worker can get them. Those behind the first may turn out to be scheduled, or to wait for their key.
    pub ready: i64,
    /// Workers have them.
    pub running: i64,
    /// They wait for the end of a pause, or for another job of their key.
    pub waiting: i64,
    /// Their first attempt is not due yet.
    pub scheduled: i64,
    /// The group has given up on them.
    pub failed: i64,
    /// The timestamp of the oldest job that is ready.
    pub oldest_ms: Option<i64>,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.ready += other.ready;
        self.running += other.running;
        self.waiting += other.waiting;
        self.scheduled += other.scheduled;
        self.failed += other.failed;
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
    }
}

/// The result of [`Step::Cancel`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cancelled {
    /// The records that it has ended.
    pub ended: i64,
    /// Those that workers have.
    pub running: i64,
    /// Those for which the state of the partition has no room.
    pub refused: i64,
}

/// The result of a step, or the code of an error after which another leader may respond. Unless the step names another
/// result, it is the failed records after the step, among its ranges if it has some.
pub type Reply<T = Marks> = Result<T, i16>;

json_query!(Query);
