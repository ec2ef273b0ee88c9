//! Finds the expired offsets of a group. Called by the shard's periodic check.

use super::{CommittedOffset, OffsetStore};
use crate::decision::CoordinatorRecord;
use crate::records;
use kalda_model::WallMs;

/// When the retention time of a group's offsets starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expiry {
    /// Never: the group is active, and its subscription is unknown.
    Never,
    /// When the group became empty, in milliseconds of wall-clock time.
    SinceEmpty(WallMs),
    /// At each commit.
    SinceCommit,
}

/// The expired offsets of one group.
pub(crate) struct Expired {
    pub(crate) tombstones: Vec<CoordinatorRecord>,
    /// Their topics, without those that were deleted.
    pub(crate) topics: Vec<String>,
    /// Whether the group has no other offsets, including those of open transactions.
    pub(crate) all: bool,
}

/// Returns tombstones for the expired offsets. Offsets of subscribed topics never expire, and
/// neither do offsets that an open transaction may replace.
pub(crate) fn expired(
    store: &OffsetStore,
    group: &str,
    rule: &ExpiryRule,
    subscribed: impl Fn(&str) -> bool,
) -> Expired {
    let mut found = Expired {
        tombstones: Vec::new(),
        topics: Vec::new(),
        all: !store.has_open_transaction(group),
    };
    for (topic, partitions) in store.of_group(group).into_iter().flatten() {
        let (subscribed, before) = (subscribed(topic), found.tombstones.len());
        for (&partition, committed) in partitions {
            let due =
                !subscribed && rule.is_due(committed) && !store.is_pending(group, topic, partition);
            if due {
                found.tombstones.push(records::offset_tombstone(group, topic, partition));
            } else {
                found.all = false;
            }
        }
        if found.tombstones.len() > before && !super::is_hidden(topic) {
            found.topics.push(topic.to_string());
        }
    }
    found
}

/// Decides whether an offset has expired.
pub(crate) struct ExpiryRule {
    pub(crate) expiry: Expiry,
    pub(crate) now_ms: WallMs,
    pub(crate) retention_ms: i64,
}

impl ExpiryRule {
    fn is_due(&self, committed: &CommittedOffset) -> bool {
        let since_ms = match self.expiry {
            Expiry::Never => return false,
            Expiry::SinceEmpty(at_ms) => at_ms,
            Expiry::SinceCommit => committed.commit_timestamp_ms,
        };
        match committed.expire_timestamp_ms {
            Some(at_ms) => self.now_ms >= at_ms,
            None => self.now_ms - since_ms >= self.retention_ms,
        }
    }
}
