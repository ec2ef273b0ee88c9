//! What an object in the store is to the cluster, for `kalda store check`. Only an orphan may be removed.
//!
//! That nothing names an object is not enough, because the log or the catalog that named it may be lost. Such an object
//! is unlisted, and stays.

use kalda_extensions::calls::store::Kind;
use kalda_records::placeholder::ObjectId;

use crate::diskless::{Inventory, LISTED_FROM, Round};
use crate::segment::State;

/// The clock of the store may differ by this much.
const CLOCKS_MS: i64 = 900_000;

/// What the cluster knew about the objects of diskless topics before the listing.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// What the brokers need.
    pub round: Round,
    /// What the sweep knows.
    pub inventory: Inventory,
    /// When the brokers were asked, on the wall clock.
    pub begun_ms: i64,
    /// `store.delete.delay.ms`.
    pub delete_delay_ms: i64,
    /// Whether the store describes a diskless topic that the cluster lacks.
    pub awaits_recovery: bool,
    /// [`Mark::was_claimed`](crate::Mark::was_claimed).
    pub was_claimed: bool,
    /// Whether an operator has kept a snapshot, and so has given up the later records.
    pub has_undone: bool,
}

/// What the cluster has of the topic of a tiered segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicState {
    /// No topic has its id.
    Unknown,
    /// It is deleted, and can be brought back.
    Kept,
    /// A recovery or an erasure is at work. Both write the objects of a segment before its record.
    Rewritten,
    /// It is not tiered.
    Local,
    /// It is tiered.
    Tiered,
}

/// What the cluster knows about a tiered segment.
#[derive(Clone, Copy, Debug)]
pub struct SegmentEvidence {
    /// Its state in the catalog.
    pub state: Option<State>,
    /// Whether the catalog has ever had a segment of its partition.
    pub has_had_partition: bool,
    /// Its topic.
    pub topic: TopicState,
}

impl Survey {
    /// Judges an object of diskless topics that was written at `modified_ms`.
    #[must_use]
    pub fn of_batches(&self, id: ObjectId, modified_ms: i64) -> Kind {
        let round = &self.round;
        // An earlier cluster may have had larger broker epochs, so only the time shows a broker that has just started.
        let margin_ms = CLOCKS_MS.min(self.delete_delay_ms);
        let is_new = round.is_of_later(id) && modified_ms >= self.begun_ms - margin_ms;
        let lacks_logs = self.awaits_recovery || self.inventory.lost().next().is_some();
        // No recovery takes an object without a list of its batches.
        let is_left_out = id.number < LISTED_FROM && self.was_claimed && !self.has_undone;
        if round.objects.contains(id)
            || round.set_aside.contains(id)
            || is_new
            || !round.is_complete
        {
            Kind::Used
        } else if self.inventory.has(id) {
            Kind::Waiting
        } else if round.is_of_running(id) {
            Kind::Used
        } else if lacks_logs || is_left_out {
            Kind::Unlisted
        } else {
            Kind::Orphan
        }
    }

    /// Judges a segment that [`SegmentEvidence::kind`] leaves open. It is an orphan only if its log has no gap
    /// (`is_whole`), and the catalog has its offsets in another segment or has deleted them (`is_covered`).
    #[must_use]
    pub fn of_unnamed(&self, is_whole: bool, is_covered: bool) -> Kind {
        if is_whole && (is_covered || self.has_undone) { Kind::Orphan } else { Kind::Unlisted }
    }
}

impl SegmentEvidence {
    /// `None` if the segment may have records that its log lacks.
    #[must_use]
    pub fn kind(self) -> Option<Kind> {
        Some(match (self.state, self.topic) {
            (Some(_), TopicState::Unknown) => Kind::Waiting,
            (Some(State::CopyStarted | State::CopyFinished), _) => Kind::Used,
            (Some(_), _) => Kind::Waiting,
            (None, TopicState::Rewritten | TopicState::Kept) => Kind::Used,
            (None, TopicState::Unknown | TopicState::Local) if self.has_had_partition => {
                Kind::Orphan
            }
            (None, TopicState::Unknown) => Kind::Foreign,
            (None, TopicState::Local | TopicState::Tiered) => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diskless::{ObjectReport, Writer};

    const NOW_MS: i64 = 10 * CLOCKS_MS;

    fn object(epoch: i64, number: i64) -> ObjectId {
        ObjectId { broker: 1, epoch, number }
    }

    /// The broker runs with epoch 10, and the metadata ends at 100.
    fn survey(silent_brokers: usize) -> Survey {
        let mut report = ObjectReport {
            writer: Writer { broker: 1, epoch: 10, first: LISTED_FROM, settled: LISTED_FROM },
            ..ObjectReport::default()
        };
        report.objects.insert(object(5, 1));
        let reports = std::iter::repeat_n(None, silent_brokers).chain([Some(report)]).collect();
        Survey {
            round: Round::of(reports, 0, 100),
            begun_ms: NOW_MS,
            delete_delay_ms: i64::MAX,
            ..Survey::default()
        }
    }

    #[test]
    fn an_object_of_batches_is_an_orphan_only_if_no_log_can_need_it() {
        let unused = object(5, 2);
        for (survey, id, modified_ms, kind) in [
            (survey(0), unused, 0, Kind::Orphan),
            (survey(0), object(5, 1), 0, Kind::Used),
            (survey(1), unused, 0, Kind::Used),
            (survey(0), object(10, LISTED_FROM), 0, Kind::Used),
            (survey(0), object(100, 1), NOW_MS - CLOCKS_MS, Kind::Used),
            (survey(0), object(100, 1), 0, Kind::Orphan),
            (Survey { awaits_recovery: true, ..survey(0) }, unused, 0, Kind::Unlisted),
            (Survey { was_claimed: true, ..survey(0) }, unused, 0, Kind::Unlisted),
            (Survey { was_claimed: true, has_undone: true, ..survey(0) }, unused, 0, Kind::Orphan),
        ] {
            assert_eq!(survey.of_batches(id, modified_ms), kind, "{id:?} in {survey:?}");
        }
    }

    #[test]
    fn a_segment_is_an_orphan_only_if_the_cluster_has_given_it_up() {
        for (state, has_had_partition, topic, kind) in [
            (Some(State::CopyStarted), true, TopicState::Tiered, Some(Kind::Used)),
            (Some(State::CopyFinished), true, TopicState::Unknown, Some(Kind::Waiting)),
            (Some(State::CopyFinished), true, TopicState::Kept, Some(Kind::Used)),
            (None, true, TopicState::Kept, Some(Kind::Used)),
            (None, false, TopicState::Rewritten, Some(Kind::Used)),
            (None, false, TopicState::Unknown, Some(Kind::Foreign)),
            (None, true, TopicState::Unknown, Some(Kind::Orphan)),
            (None, true, TopicState::Local, Some(Kind::Orphan)),
            (None, false, TopicState::Local, None),
            (None, true, TopicState::Tiered, None),
        ] {
            let evidence = SegmentEvidence { state, has_had_partition, topic };
            assert_eq!(evidence.kind(), kind, "{evidence:?}");
        }
        let kinds = [(true, true), (true, false), (false, true)]
            .map(|(is_whole, is_covered)| survey(0).of_unnamed(is_whole, is_covered));
        assert_eq!(kinds, [Kind::Orphan, Kind::Unlisted, Kind::Unlisted]);
    }
}
