//! The life of a cluster: an identity that a start on empty disks does not repeat, as it can repeat the cluster id.
//!
//! Each controller that becomes active adds a term with a random token. A cluster that starts from a snapshot of its
//! disks repeats offsets of the metadata log, but no token. So a [`Stamp`] that was left outside the cluster shows
//! whether the cluster has gone back.

use serde::{Deserialize, Serialize};

/// The text of the call that returns the [`Life`] as JSON, or `null` if the cluster has none.
pub const QUERY: &str = "life";
/// The name of the note in the metadata.
pub const NOTE: &str = "cluster.life";
/// The number of terms that a life remembers. They must fit into one setting.
const TERMS_MAX: usize = 256;

/// The life of a cluster, as one node sees it. Only controllers of Kalda create one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Life {
    /// Random, and the same for as long as the metadata log exists.
    pub id: String,
    /// Whether the cluster is older than its life, because Apache Kafka or an earlier release has created it.
    pub is_inherited: bool,
    /// The end of the metadata log.
    pub offset: i64,
    /// The first offset and the token of the latest terms, oldest first.
    terms: Vec<(i64, u32)>,
}

/// A moment in a life, to be stored outside the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stamp {
    /// [`Life::id`].
    pub life: String,
    /// The token of the term.
    pub term: u32,
    /// The end of the metadata log.
    pub offset: i64,
}

/// What a [`Stamp`] is to a life.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// The cluster has been through that moment.
    Past,
    /// The stamp is beyond what this node knows. If that lasts, the cluster has gone back.
    Ahead,
    /// The cluster has gone back to a time before the stamp.
    Undone,
    /// The stamp is of another life.
    Foreign,
}

impl Life {
    /// A life without a term. The controller begins one before it stores the life.
    #[must_use]
    pub fn new(id: String, is_inherited: bool) -> Self {
        Self { id, is_inherited, offset: 0, terms: Vec::new() }
    }

    /// Reads the note, or the result of the call. `None` if the cluster has no life, or the node does not know the call.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The value of the note.
    #[must_use]
    pub fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// Adds the term of a controller that has become active when the metadata log ended at `offset`.
    pub fn begin_term(&mut self, offset: i64, token: u32) {
        self.offset = offset;
        self.terms.push((offset, token));
        self.terms.drain(..self.terms.len().saturating_sub(TERMS_MAX));
    }

    /// The present moment.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        let term = self.terms.last().map_or(0, |(_, token)| *token);
        Stamp { life: self.id.clone(), term, offset: self.offset }
    }

    /// What `stamp` is to this life. One from before the remembered terms counts as past.
    #[must_use]
    pub fn relation_to(&self, stamp: &Stamp) -> Relation {
        if stamp.life != self.id {
            return Relation::Foreign;
        }
        // A stamp has the end of the log, so its last record is before that offset.
        let next = self.terms.partition_point(|(first, _)| *first < stamp.offset);
        let is_in_old_term = self.terms.iter().rev().skip(1).any(|(_, it)| *it == stamp.term);
        match self.terms[..next].last() {
            _ if stamp.offset > self.offset && !is_in_old_term => Relation::Ahead,
            Some((_, token)) if *token != stamp.term => Relation::Undone,
            _ => Relation::Past,
        }
    }

    /// Whether the two cannot be moments of one metadata log.
    #[must_use]
    pub fn contradicts(&self, other: &Self) -> bool {
        if self.id != other.id {
            return !self.may_succeed(other) && !other.may_succeed(self);
        }
        self.relation_to(&other.stamp()) == Relation::Undone
            || other.relation_to(&self.stamp()) == Relation::Undone
    }

    /// Controllers of Apache Kafka need not keep the note. After them, the same log gets another life.
    fn may_succeed(&self, earlier: &Self) -> bool {
        self.is_inherited && self.terms.first().is_some_and(|(first, _)| *first >= earlier.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `life` after a controller has become active, and has written `records`.
    fn run(life: &Life, token: u32, records: i64) -> Life {
        let mut life = life.clone();
        life.begin_term(life.offset, token);
        life.offset += records;
        life
    }

    #[test]
    fn a_start_from_a_snapshot_is_noticed_however_far_the_offset_grows() {
        let snapshot = run(&Life::new("a".into(), false), 1, 100);
        let lost = run(&snapshot, 2, 10);
        assert_eq!(lost.relation_to(&snapshot.stamp()), Relation::Past);
        assert_eq!(lost.relation_to(&lost.stamp()), Relation::Past);
        assert_eq!(run(&snapshot, 3, 5).relation_to(&lost.stamp()), Relation::Ahead);
        for records in [10, 1_000] {
            let restored = run(&snapshot, 3, records);
            assert_eq!(restored.relation_to(&lost.stamp()), Relation::Undone);
            assert_eq!(run(&restored, 4, 1).relation_to(&lost.stamp()), Relation::Undone);
        }
        // The snapshot was taken while the cluster ran.
        let lost = Life { offset: 150, ..snapshot.clone() };
        assert_eq!(snapshot.relation_to(&lost.stamp()), Relation::Ahead);
        assert_eq!(run(&snapshot, 3, 5).relation_to(&lost.stamp()), Relation::Undone);
        let other = run(&Life::new("b".into(), false), 1, 100);
        assert_eq!(other.relation_to(&snapshot.stamp()), Relation::Foreign);
    }

    #[test]
    fn a_node_that_lags_contradicts_nobody() {
        let snapshot = run(&Life::new("a".into(), false), 1, 100);
        let real = run(&snapshot, 2, 10);
        let inherited = |offset| run(&Life { offset, ..Life::new("b".into(), true) }, 7, 1);
        for (other, expected) in [
            (snapshot.clone(), false),
            (run(&real, 3, 5), false),
            (inherited(500), false),
            (inherited(50), true),
            (run(&snapshot, 3, 1), true),
            (run(&snapshot, 3, 1_000), true),
            (run(&Life::new("b".into(), false), 1, 1_000), true),
        ] {
            assert_eq!([real.contradicts(&other), other.contradicts(&real)], [expected; 2]);
        }
    }

    #[test]
    fn the_note_stays_small_and_old_stamps_stay_past() {
        let first = run(&Life::new("a".into(), true), 1, i64::MAX / 2);
        let last = (0..1_000).fold(first.clone(), |life, it| run(&life, u32::MAX - it, 3));
        assert!(i16::try_from(last.text().len()).is_ok());
        assert_eq!(last.relation_to(&first.stamp()), Relation::Past);
        assert_eq!(Life::parse(&last.text()), Some(last));
        assert_eq!((Life::parse(""), Life::parse("null")), (None, None));
    }
}
