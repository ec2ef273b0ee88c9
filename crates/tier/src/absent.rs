//! How a replica of a tiered or diskless partition begins if its directory is gone, and it may have to lead.
//!
//! An empty log would give the offsets of the stored records out again, so the log continues after them. But the store
//! does not know the exact offsets of the last diskless batches. So only the leader takes those from the store, and only
//! when no other replica has them.

use kalda_extensions::calls::store::StoredPartition;
use thiserror::Error;

/// What another replica of the partition has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OtherLog {
    /// Its broker does not say.
    Unknown,
    /// Its directory is gone too.
    Absent,
    /// A log without local records.
    Empty,
    /// A log with records.
    Records,
}

/// The other replicas of a partition, as the absent one sees them.
#[derive(Clone, Debug, Default)]
pub struct Absence {
    /// Whether the topic is diskless. Otherwise `others` are all [`OtherLog::Unknown`].
    pub is_diskless: bool,
    /// Whether the absent replica is the leader.
    pub leads: bool,
    /// The log of the leader, if that is another replica.
    pub of_leader: Option<OtherLog>,
    /// The logs of all other replicas.
    pub others: Vec<OtherLog>,
}

/// Where a new log gets its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// It begins empty, and copies another replica.
    Replica,
    /// It continues after the records in the store.
    Store,
}

/// Why the log continues after the store only with an operator's consent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[expect(missing_docs, reason = "the texts are the documentation")]
pub enum Doubt {
    #[error("another replica, which may have the records, does not respond. Start its broker")]
    SilentReplica,
    #[error(
        "the store lacks transaction markers. If another replica has the records, stop this broker"
    )]
    Undecided,
    /// The sweep would delete them.
    #[error("some objects cannot be read without it. If it exists, put it back")]
    Unlisted,
}

impl Absence {
    /// `None` while the replica waits for its leader to have a log.
    #[must_use]
    pub fn source(&self) -> Option<Source> {
        if !self.is_diskless || self.others.is_empty() {
            Some(Source::Store)
        } else if self.others.contains(&OtherLog::Records)
            || self.of_leader == Some(OtherLog::Empty)
        {
            Some(Source::Replica)
        } else {
            self.leads.then_some(Source::Store)
        }
    }

    /// Checks what the store has. `unlisted` is the number of diskless objects whose batches are unknown.
    #[must_use]
    pub fn doubt(&self, stored: &StoredPartition, unlisted: u64) -> Option<Doubt> {
        let has_silent = self.others.contains(&OtherLog::Unknown);
        if has_silent && stored.has_undecided {
            Some(Doubt::Undecided)
        } else if has_silent && self.is_diskless && stored.end > stored.start {
            Some(Doubt::SilentReplica)
        } else {
            (stored.missing > 0 && unlisted > 0).then_some(Doubt::Unlisted)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::OtherLog::{Absent, Empty, Records, Unknown};
    use super::*;

    fn diskless(leads: bool, others: &[OtherLog]) -> Absence {
        let of_leader = others.first().copied().filter(|_| !leads);
        Absence { is_diskless: true, leads, of_leader, others: others.to_vec() }
    }

    #[test]
    fn only_a_leader_without_a_copy_takes_diskless_batches_from_the_store() {
        for (absence, source) in [
            (diskless(false, &[]), Some(Source::Store)),
            (diskless(true, &[Absent, Empty]), Some(Source::Store)),
            (diskless(true, &[Absent, Records]), Some(Source::Replica)),
            (diskless(false, &[Empty, Absent]), Some(Source::Replica)),
            (diskless(false, &[Absent, Empty]), None),
            (Absence { others: vec![Unknown], ..Absence::default() }, Some(Source::Store)),
        ] {
            assert_eq!(absence.source(), source, "{absence:?}");
        }
    }

    #[test]
    fn a_silent_replica_matters_only_if_the_store_has_records() {
        let stored = |end, has_undecided| StoredPartition {
            end,
            has_undecided,
            ..StoredPartition::default()
        };
        let silent = diskless(true, &[Absent, Unknown]);
        assert_eq!(silent.doubt(&stored(0, false), 0), None);
        assert_eq!(silent.doubt(&stored(5, false), 0), Some(Doubt::SilentReplica));
        assert_eq!(diskless(true, &[Absent]).doubt(&stored(5, true), 0), None);
        let tiered = Absence { others: vec![Unknown], ..Absence::default() };
        assert_eq!(tiered.doubt(&stored(5, false), 0), None);
        assert_eq!(tiered.doubt(&stored(5, true), 0), Some(Doubt::Undecided));
        let with_gap = StoredPartition { missing: 1, ..stored(5, false) };
        assert_eq!(
            [0, 1].map(|unlisted| tiered.doubt(&with_gap, unlisted)),
            [None, Some(Doubt::Unlisted)]
        );
    }
}
