//! The position of an assigned partition. Owned by the consumer.

use kalda_model::{BrokerId, LeaderEpoch, Uuid};
use kalda_protocol::messages::elect_leaders::RaisedEpoch;
use tokio::time::Instant;

use crate::offsets::OffsetSpec;

/// The offset of the next record to return.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Position {
    /// Not known yet; ListOffsets must look it up.
    Unknown(OffsetSpec),
    /// This offset is not in the log. ListOffsets must tell whether it is before the start or beyond the end.
    OutOfRange(i64),
    /// This offset.
    At(i64),
}

impl Position {
    /// The offset, if known.
    pub(super) fn offset(self) -> Option<i64> {
        match self {
            Self::At(offset) => Some(offset),
            Self::Unknown(_) | Self::OutOfRange(_) => None,
        }
    }

    /// The offset to look up, if any.
    pub(super) fn spec(self) -> Option<OffsetSpec> {
        match self {
            Self::Unknown(spec) => Some(spec),
            Self::OutOfRange(_) => Some(OffsetSpec::Earliest),
            Self::At(_) => None,
        }
    }
}

/// Whether the log still contains the record before a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// It does, or there is no epoch to compare.
    Valid,
    /// A leader epoch has begun since the record with this epoch was read.
    Unchecked(LeaderEpoch),
    /// The position belongs to the topic with this id. It was deleted and created again, or the metadata is old.
    Replaced(Uuid),
}

/// The state of an assigned partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assigned {
    pub(super) position: Position,
    /// The leader epoch of the record before the position, if known.
    pub(super) epoch: Option<LeaderEpoch>,
    /// The topic and the last leader epoch in which the log contained this record.
    pub(super) valid_in: Option<(Uuid, LeaderEpoch)>,
    /// From the last Fetch response.
    pub(super) high_watermark: Option<i64>,
    /// Whether the application wants no records for now.
    pub(super) is_paused: bool,
    /// The replica to read from instead of the leader, and until when.
    pub(super) preferred: Option<(BrokerId, Instant)>,
}

impl Assigned {
    pub(super) fn new(position: Position) -> Self {
        Self {
            position,
            epoch: None,
            valid_in: None,
            high_watermark: None,
            is_paused: false,
            preferred: None,
        }
    }

    /// Whether the position is valid in this epoch of the leader.
    pub(super) fn standing(&self, topic: Uuid, leader: LeaderEpoch) -> Standing {
        // A shrink or a mirror raises the epochs of a topic that continues another one. Those of a
        // topic that is created again begin at 0.
        let is_raised = |old: LeaderEpoch| leader.0 / RaisedEpoch::STEP > old.0 / RaisedEpoch::STEP;
        match (self.valid_in, self.epoch) {
            (Some((known, old)), _) if known != topic && !is_raised(old) => {
                Standing::Replaced(known)
            }
            (Some((_, checked)), _) if checked >= leader => Standing::Valid,
            (_, Some(epoch)) if epoch < leader => Standing::Unchecked(epoch),
            // The consumer has read no record, but the position is one of the earlier topic.
            (Some((known, old)), None) if known != topic => Standing::Unchecked(old),
            _ => Standing::Valid,
        }
    }

    /// The leader epoch with which the consumer checks the position.
    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch.or(self.valid_in.map(|(_, epoch)| epoch))
    }

    /// The replica to read from instead of the leader.
    pub(super) fn replica(&self, now: Instant) -> Option<BrokerId> {
        self.preferred.filter(|(_, until)| now < *until).map(|(replica, _)| replica)
    }

    /// Reads from the leader again if this replica does not respond.
    pub(super) fn leave_replica(&mut self, replica: BrokerId) {
        self.preferred = self.preferred.filter(|(preferred, _)| *preferred != replica);
    }

    /// Whether the position has a later leader epoch than `leader`. A leader that was replaced and
    /// does not know it yet may lack the offset (KIP-320).
    pub(super) fn is_later_than(&self, leader: LeaderEpoch) -> bool {
        leader != LeaderEpoch::UNKNOWN && self.epoch.is_some_and(|epoch| epoch > leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_can_have_a_later_epoch_than_the_leader() {
        let mut assigned = Assigned::new(Position::At(295));
        assert!(!assigned.is_later_than(LeaderEpoch(3)), "the epoch is unknown");
        assigned.epoch = Some(LeaderEpoch(4));
        assert!(assigned.is_later_than(LeaderEpoch(3)));
        assert!(!assigned.is_later_than(LeaderEpoch(4)));
        assert!(!assigned.is_later_than(LeaderEpoch::UNKNOWN), "the broker has no epochs");
    }

    #[test]
    fn a_position_is_checked_once_in_each_later_epoch() {
        let (topic, other) = (Uuid(1), Uuid(2));
        let mut assigned = Assigned::new(Position::At(295));
        assert_eq!(assigned.standing(topic, LeaderEpoch(3)), Standing::Valid);
        assigned.epoch = Some(LeaderEpoch(3));
        assert_eq!(assigned.standing(topic, LeaderEpoch(3)), Standing::Valid);
        assert_eq!(assigned.standing(topic, LeaderEpoch(4)), Standing::Unchecked(LeaderEpoch(3)));
        assigned.valid_in = Some((topic, LeaderEpoch(4)));
        assert_eq!(assigned.standing(topic, LeaderEpoch(4)), Standing::Valid);
        assert_eq!(assigned.standing(topic, LeaderEpoch(6)), Standing::Unchecked(LeaderEpoch(3)));
        assert_eq!(assigned.standing(other, LeaderEpoch(0)), Standing::Replaced(topic));
        assert_eq!(assigned.standing(other, LeaderEpoch(5)), Standing::Replaced(topic));
        let raised = LeaderEpoch(RaisedEpoch::STEP);
        assert_eq!(assigned.standing(other, raised), Standing::Unchecked(LeaderEpoch(3)));
        assigned.epoch = None;
        assert_eq!(assigned.standing(topic, LeaderEpoch(6)), Standing::Valid);
        assert_eq!(assigned.standing(other, raised), Standing::Unchecked(LeaderEpoch(4)));
    }
}
