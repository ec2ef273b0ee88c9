//! What the store alone says about a tiered or diskless topic.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kalda_model::WallMs;
use serde::{Deserialize, Serialize};

use crate::catalog::PartitionTier;
use crate::segment::Segment;

/// What a broker writes about a topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The name.
    pub name: String,
    /// The id of its cluster, which the keys of diskless topics have.
    pub cluster_id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of the first one.
    pub replicas: usize,
    /// The topic's own settings.
    pub settings: BTreeMap<String, String>,
    /// The retention that it has from the brokers. The default of another cluster could delete its records.
    pub inherited: BTreeMap<String, String>,
}

impl Description {
    /// Whether the topic has records in the objects of diskless topics.
    #[must_use]
    pub fn is_diskless(&self) -> bool {
        self.settings
            .get("diskless.enable")
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }
}

impl PartitionTier {
    /// The tier of segments that were found in the store, each with the time of its upload. Of two with the same
    /// offsets and epochs, the later one counts: an erasure has written it.
    #[must_use]
    pub fn of_found(mut found: Vec<(Segment, WallMs)>) -> Self {
        let place = |it: &Segment| (it.start, it.end, it.last_epoch());
        found.sort_by_key(|(segment, written_ms)| (place(segment), Reverse(*written_ms)));
        found.dedup_by_key(|(segment, _)| place(segment));
        Self {
            segments: found.into_iter().map(|(segment, _)| segment).collect(),
            ..Self::default()
        }
    }

    /// The segment with which the log of the last leader ends. The loser of an unclean election may have a later end.
    #[must_use]
    pub fn newest(&self) -> Option<&Segment> {
        self.segments.iter().max_by_key(|segment| (segment.last_epoch(), segment.end))
    }
}

/// The segments that count after a start from a snapshot, each with the time of its upload. The cluster has given the
/// same offsets to other records, which were written later.
#[must_use]
pub fn without_undone(mut found: Vec<(Segment, WallMs)>) -> Vec<(Segment, WallMs)> {
    found.sort_by_key(|(_, written_ms)| Reverse(*written_ms));
    let mut taken = BTreeMap::new();
    found.retain(|(it, _)| {
        let is_free = taken.range(..it.end).next_back().is_none_or(|(_, end)| *end <= it.start);
        taken.extend(is_free.then_some((it.start, it.end)));
        is_free
    });
    found
}
