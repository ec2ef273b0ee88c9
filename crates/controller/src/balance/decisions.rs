//! The records of the balancer. A plan is made beside the controller's loop, so each of its moves is
//! checked against the newest metadata here.

use std::collections::BTreeSet;

use kalda_metadata::config::broker_key;
use kalda_metadata::{BalanceNote, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, CollectTree as _, TopicId, WallMs};
use kalda_protocol::messages::alter_partition_reassignments::ReassignablePartition;
use kalda_protocol::stored::metadata::MetadataRecord;

use super::{Key, Mode, Move};
use crate::partition_change::Election;
use crate::partition_updates::TopicRules;
use crate::reassignments::FactorChange;
use crate::{BrokerSessions, Controller, Decision};

/// The most records with which one decision cleans up.
const CLEANED_MAX: usize = 1000;

impl Controller<'_> {
    /// The setting `balance`, or its default for this cluster.
    #[must_use]
    pub fn balance_mode(&self) -> Mode {
        let value =
            |name| Some(self.sources().broker(broker_key(name)?).value?.trim().to_lowercase());
        let is_new = self.image.balance_note(BalanceNote::NewCluster).is_some();
        match value("balance").as_deref() {
            Some("off") => Mode::Off,
            Some("on") => Mode::On,
            None if is_new && value("auto.leader.rebalance.enable").as_deref() == Some("true") => {
                Mode::On
            }
            _ => Mode::Plan,
        }
    }

    /// Ends the moves that are complete or cannot complete, and starts those of `moves` that are still
    /// possible. Returns the started ones.
    #[must_use]
    pub fn balance(
        &self,
        moves: Vec<Move>,
        sessions: &BrokerSessions,
        wall_ms: WallMs,
    ) -> Decision<Vec<Move>> {
        let rules = TopicRules::new(self);
        let members = match self.balance_mode() {
            Mode::On => self.balanced_brokers(),
            Mode::Off | Mode::Plan => BTreeSet::new(),
        };
        let mut records = Vec::new();
        for (note, _) in self.image.balance_notes() {
            match note {
                _ if records.len() >= CLEANED_MAX => break,
                BalanceNote::Moving(topic, index) => {
                    records.extend(self.end_move((topic, index), &members, sessions, &rules))
                }
                BalanceNote::Held(topic)
                    if self.image.topics.by_id(topic).is_none()
                        || !self.is_held(topic, wall_ms) =>
                {
                    records.push(note.record(None));
                }
                BalanceNote::Held(_) | BalanceNote::NewCluster => {}
            }
        }
        let mut started = moves;
        started.retain(|planned| {
            let may_get =
                planned.adding().chain([planned.between[1]]).all(|id| members.contains(&id));
            let is_allowed = may_get && !self.is_held(planned.partition.0, wall_ms);
            let begun = is_allowed.then(|| self.start_move(planned, sessions, &rules)).flatten();
            begun.map(|begun| records.extend(begun)).is_some()
        });
        Decision { records, response: started }
    }

    fn start_move(
        &self,
        planned: &Move,
        sessions: &BrokerSessions,
        rules: &TopicRules<'_>,
    ) -> Option<[MetadataRecord; 2]> {
        let ((topic, partition), index) = (self.partition(planned.partition)?, planned.partition.1);
        let note = BalanceNote::Moving(topic.id, index);
        let is_as_planned = partition.replicas == planned.from
            && partition.isr.len() == planned.from.len()
            && self.image.balance_note(note).is_none();
        if !is_as_planned || planned.adding().any(|id| sessions.disk_space.lacks_space(id)) {
            return None;
        }
        let replicas = Some(planned.to.iter().map(|id| id.0).collect());
        let wanted = ReassignablePartition { partition_index: index, replicas };
        let change = self.reassign(topic, &wanted, FactorChange::Refused, rules).ok()??;
        // The note comes first, so that the new replica is throttled from its first byte.
        Some([note.record(Some(planned.reason())), change])
    }

    fn end_move(
        &self,
        key: Key,
        members: &BTreeSet<BrokerId>,
        sessions: &BrokerSessions,
        rules: &TopicRules<'_>,
    ) -> Vec<MetadataRecord> {
        let forget = BalanceNote::Moving(key.0, key.1).record(None);
        let Some((topic, partition)) = self.partition(key) else { return vec![forget] };
        let is_short = |id: &BrokerId| sessions.disk_space.is_short(partition, *id);
        let adding = &partition.adding_replicas;
        let is_stuck = adding.iter().any(|id| !members.contains(id) || is_short(id));
        // The new replica may have the only copies of some records.
        let is_dispensable = partition.isr.iter().any(|id| !adding.contains(id));
        let change = match partition.is_reassigning() {
            false if partition.replicas.first().is_some_and(is_short) => None,
            false => self.elect(topic, key.1, partition, rules.of(topic), Election::Preferred),
            true if is_stuck && is_dispensable => {
                self.cancel(topic, key.1, partition, rules).ok().flatten()
            }
            true => return Vec::new(),
        };
        change.into_iter().chain([forget]).collect()
    }

    /// Adds notes to the records of a request in which a person has reassigned partitions or cancelled
    /// their moves. The balancer then leaves these topics alone.
    pub fn hold_reassigned(&self, records: &mut Vec<MetadataRecord>, wall_ms: WallMs) {
        let (members, mut held, mut notes) = (self.balanced_brokers(), BTreeSet::new(), Vec::new());
        for record in &*records {
            let MetadataRecord::PartitionChange(change) = record else { continue };
            let moving = BalanceNote::Moving(change.topic_id, change.partition_id);
            notes.extend(self.image.balance_note(moving).map(|_| moving.record(None)));
            // To empty a broker that is down or drained says nothing about the right places.
            let leaving = change.removing_replicas.as_deref().unwrap_or_default();
            if leaving.is_empty() || leaving.iter().any(|id| members.contains(&BrokerId(*id))) {
                held.insert(change.topic_id);
            }
        }
        records.extend(notes.into_iter().chain(held.into_iter().map(|topic| hold(topic, wall_ms))));
    }

    /// The same for a request that has created partitions, with assignments for the topics in `assigned`.
    pub fn hold_assigned(
        &self,
        assigned: &BTreeSet<&str>,
        records: &mut Vec<MetadataRecord>,
        wall_ms: WallMs,
    ) {
        let changed = records.iter().filter_map(|record| match record {
            MetadataRecord::Topic(new) => Some((new.topic_id, new.name.as_str())),
            MetadataRecord::Partition(new) => {
                Some((new.topic_id, &*self.image.topics.by_id(new.topic_id)?.name))
            }
            _ => None,
        });
        let held: BTreeSet<TopicId> =
            changed.filter(|(_, name)| assigned.contains(name)).map(|(id, _)| id).collect_tree();
        records.extend(held.into_iter().map(|topic| hold(topic, wall_ms)));
    }

    pub(super) fn is_held(&self, topic: TopicId, wall_ms: WallMs) -> bool {
        let since =
            self.image.balance_note(BalanceNote::Held(topic)).and_then(|it| it.parse().ok());
        since.is_some_and(|since| {
            wall_ms.0.saturating_sub(since) < self.broker_number("balance.hold.ms")
        })
    }

    /// The brokers that take part: active, not drained and not cordoned.
    #[must_use]
    pub fn balanced_brokers(&self) -> BTreeSet<BrokerId> {
        let drained = self.deprioritized();
        let open =
            self.image.brokers.values().filter(|it| it.is_active() && it.has_uncordoned_dirs());
        open.map(|it| it.id).filter(|id| !drained.contains(id)).collect_tree()
    }

    /// How much producers may add to the partitions that a broker copies. The throttle must leave room to catch up.
    pub(super) fn followed_rate_max(&self) -> f64 {
        self.broker_number("balance.bytes.per.second") as f64 / 2.0
    }

    pub(super) fn partition(
        &self,
        (topic, index): Key,
    ) -> Option<(&TopicImage, &PartitionRegistration)> {
        let topic = self.image.topics.by_id(topic)?;
        Some((topic, topic.partitions.get(&index)?))
    }
}

fn hold(topic: TopicId, wall_ms: WallMs) -> MetadataRecord {
    BalanceNote::Held(topic).record(Some(wall_ms.0.to_string()))
}
