//! The status of long work, in one form for every feature.

use serde::{Deserialize, Serialize};

/// The text of the call that returns a broker's jobs, as a JSON array.
pub const QUERY: &str = "jobs";
/// With the name of a topic behind it, the call that returns only the job of that topic's table.
pub const TABLE_QUERY: &str = "table ";

/// The scheduled backups.
pub const BACKUP: &str = "backup";
/// One erasure in a topic.
pub const ERASURE: &str = "erasure";
/// The compaction of a topic waits for a copier, whose name is the id.
pub const HOLD: &str = "hold";
/// The mirror.
pub const MIRROR: &str = "mirror";
/// One restore.
pub const RESTORE: &str = "restore";
/// The shrink of a topic.
pub const SHRINK: &str = "shrink";
/// The object store of tiered and diskless topics. It is listed only while something fails.
pub const STORE: &str = "store";
/// The Iceberg table of a topic.
pub const TABLE: &str = "table";

/// What a broker knows about a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JobStatus {
    /// Such as [`BACKUP`]. It is a text, so that a tool can show the kinds of later releases.
    pub kind: String,
    /// The topic, if the job has one.
    pub topic: Option<String>,
    /// Tells jobs of one kind apart. It may be empty.
    pub id: String,
    /// How it is going.
    pub state: State,
    /// When it began, in milliseconds since 1970, if that is known.
    pub since_ms: Option<i64>,
    /// What it waits for, or why it fails. It is empty on a broker that does not follow the job.
    pub detail: String,
}

/// How a job is going. If brokers differ, the later variant counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It works, or waits.
    #[default]
    Running,
    /// Only its report is left.
    Done,
    /// It needs an operator. The brokers keep trying.
    Failed,
}

impl JobStatus {
    /// A job without a topic.
    #[must_use]
    pub fn new(kind: &str, state: State, detail: impl Into<String>) -> Self {
        Self { kind: kind.to_owned(), state, detail: detail.into(), ..Self::default() }
    }
}

/// Keeps the most telling status of each job, from the lists of all brokers.
#[must_use]
pub fn merge(mut all: Vec<JobStatus>) -> Vec<JobStatus> {
    let name = |it: &JobStatus| (it.kind.clone(), it.topic.clone(), it.id.clone());
    all.sort_by_key(|it| (name(it), std::cmp::Reverse(it.state), it.detail.is_empty()));
    all.dedup_by_key(|it| name(it));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_on_one_broker_counts_and_a_detail_is_kept() {
        let mirror = |state, detail| JobStatus::new(MIRROR, state, detail);
        let erasure = |id: &str, detail| JobStatus {
            id: id.into(),
            ..JobStatus::new(ERASURE, State::Running, detail)
        };
        let (fine, failed) = (mirror(State::Running, "fine"), mirror(State::Failed, "refused"));
        let all =
            vec![fine, erasure("1", ""), failed.clone(), erasure("2", ""), erasure("1", "waits")];
        assert_eq!(merge(all), [erasure("1", "waits"), erasure("2", ""), failed]);
    }
}
