//! One loss, and the rule that decides whether other replicas have made it good.

use std::ops::Range;

use kalda_extensions::calls::losses::Loss;
use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicId};
use serde::{Deserialize, Serialize};

/// A loss as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(super) loss: Loss,
    topic_id: String,
    /// The leader epoch when the loss was found. No lost record has a later one.
    found_in_epoch: i32,
    #[serde(default)]
    pub(super) kind: Kind,
}

/// What has happened to the records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Kind {
    /// The disk has lost them, and perhaps others.
    #[default]
    Missing,
    /// The directory of the partition was removed, which says nothing about other partitions.
    Removed,
    /// They are in the log, but cannot be read.
    Damaged,
    /// Their segment is gone, and the log has continued without it. Only the file can bring them back.
    Gap,
}

/// The replica at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    pub(super) role: Role,
    /// The epoch of the record that it has at the last lost offset.
    pub(super) epoch_of_last: Option<LeaderEpoch>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Leader(LeaderEpoch),
    /// It is in the ISR of another leader, or the partition has moved to other brokers.
    InSync,
    Behind,
}

impl Role {
    pub(super) fn of(partition: &PartitionRegistration, id: BrokerId) -> Self {
        match partition.leader {
            leader if leader == id => Self::Leader(partition.leader_epoch),
            BrokerId::NONE => Self::Behind,
            _ if partition.isr.contains(&id) || !partition.replicas.contains(&id) => Self::InSync,
            _ => Self::Behind,
        }
    }
}

impl Entry {
    pub(crate) fn new(topic: &TopicImage, loss: Loss, kind: Kind) -> Self {
        let found_in_epoch = topic.partitions[&loss.partition].leader_epoch.0;
        Self { loss, topic_id: topic.id.to_string(), found_in_epoch, kind }
    }

    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.parse().ok()
    }

    /// Equal for two findings of the same loss.
    pub(super) fn key(&self) -> impl Ord {
        let Loss { topic, partition, first_offset, last_offset, .. } = &self.loss;
        (topic, partition, first_offset, last_offset, &self.topic_id)
    }

    pub(super) fn last_offset(&self) -> Offset {
        Offset(self.loss.last_offset.unwrap_or(self.loss.first_offset))
    }

    /// Whether damaged records were not repaired: they are among the `damaged` parts, or were deleted
    /// after the search for a copy had failed.
    pub(super) fn is_unrepaired(&self, log_start: Offset, damaged: &[Range<Offset>]) -> bool {
        let first = Offset(self.loss.first_offset);
        first < log_start && self.loss.is_final()
            || damaged.iter().any(|it| it.start <= self.last_offset() && it.end > first)
    }

    /// Leaves out the offsets of a removed log that the store has. Records after them may still have existed.
    pub(super) fn on_restored(&mut self, offsets: &Range<i64>) {
        // A loss within these offsets is an earlier one.
        if self.kind == Kind::Removed && self.loss.first_offset <= offsets.start {
            self.loss.first_offset = offsets.end;
            self.loss.last_offset.take_if(|last| *last < offsets.end);
        }
    }

    /// Returns whether the records are still lost.
    pub(super) fn review(&mut self, seen: Seen) -> bool {
        match seen.role {
            Role::Behind => return true,
            Role::InSync => {}
            Role::Leader(epoch) => _ = self.loss.led_in_epoch.get_or_insert(epoch.0),
        }
        // A leader gives the offsets to new records, so then only the old ones prove a repair.
        self.loss.led_in_epoch.is_some_and(|led_in| {
            seen.epoch_of_last.is_none_or(|it| it.0 >= led_in || it.0 > self.found_in_epoch)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Role::{Behind, InSync};
    use super::*;

    #[test]
    fn only_the_records_of_another_replica_make_a_loss_good() {
        let leader = |epoch| Role::Leader(LeaderEpoch(epoch));
        for (steps, is_lost, story) in [
            ([(Behind, None), (InSync, None)], false, "they were never committed"),
            ([(Behind, None), (leader(7), Some(4))], false, "it has caught up, and leads"),
            ([(leader(6), None), (InSync, Some(4))], false, "it has given way"),
            ([(Behind, None), (Behind, Some(4))], true, "it is still copying"),
            ([(leader(5), None), (leader(5), Some(5))], true, "new records have the offsets"),
            ([(Behind, None), (leader(7), Some(6))], true, "its first epoch was not seen"),
            ([(leader(6), None), (InSync, None)], true, "the others have followed it"),
        ] {
            let stored = r#"{"topicId":"","foundInEpoch":5,"loss":
                {"topic":"t","partition":0,"firstOffset":3,"lastOffset":9,"cause":"","timeMs":0}}"#;
            let mut entry: Entry = serde_json::from_str(stored).unwrap();
            let review = |(role, epoch): (_, Option<_>)| {
                entry.review(Seen { role, epoch_of_last: epoch.map(LeaderEpoch) })
            };
            assert_eq!(steps.map(review), [true, is_lost], "{story}");
        }
    }
}
