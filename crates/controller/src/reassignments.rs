//! AlterPartitionReassignments (key 45) and ListPartitionReassignments (key 46): moving partitions
//! to other brokers, and cancelling a move (KIP-455).
//!
//! During a reassignment, the replicas are the target replicas followed by the old ones. If the
//! target changes, a replica that was being added is listed as both adding and removing. It is
//! removed at the end, whether the reassignment completes or is cancelled.

use std::collections::BTreeSet;

use kalda_metadata::topic_rules::REPLICAS;
use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kalda_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::partition_change::Election;
use crate::partition_updates::TopicRules;
use crate::replica_limit::ReplicaCounts;
use crate::topic_rules::Policy;
use crate::{Controller, Decision, Refusal};

/// Whether a reassignment can change the replication factor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FactorChange {
    Allowed,
    Refused,
}

impl Controller<'_> {
    /// Handles AlterPartitionReassignments. A partition without replicas in the request cancels its
    /// reassignment.
    #[must_use]
    pub fn alter_partition_reassignments(
        &self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Decision<AlterPartitionReassignmentsResponse> {
        let factor_change = if request.allow_replication_factor_change {
            FactorChange::Allowed
        } else {
            FactorChange::Refused
        };
        let (rules, mut policy) = (TopicRules::new(self), Policy::of(self));
        let (mut records, mut counts) = (Vec::new(), ReplicaCounts::of(self.image));
        let mut seen = BTreeSet::new();
        let mut responses = Vec::new();
        for asked in &request.topics {
            let topic = self.image.topics.by_name(&asked.name);
            let (mut partitions, first_record) = (Vec::new(), records.len());
            for wanted in &asked.partitions {
                let is_first = seen.insert((asked.name.as_str(), wanted.partition_index));
                let decided = match topic {
                    Some(topic) if is_first => {
                        self.reassign(topic, wanted, factor_change, &rules).and_then(|record| {
                            check_factor(topic, wanted, &mut policy)?;
                            counts.add(new_replicas(topic, wanted)).map(|()| record)
                        })
                    }
                    Some(_) => {
                        let text = "The partition is in the request twice.";
                        Err(Refusal::new(ErrorCode::InvalidRequest, text))
                    }
                    None => {
                        let text = format!("Unable to find a topic named {}.", asked.name);
                        Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, text))
                    }
                };
                let (code, error_message) = match decided {
                    Ok(record) => {
                        records.extend(record);
                        (ErrorCode::None, None)
                    }
                    Err(refusal) => (refusal.code, Some(refusal.message)),
                };
                partitions.push(ReassignablePartitionResponse {
                    partition_index: wanted.partition_index,
                    error_code: code.code(),
                    error_message,
                });
            }
            if let Some(topic) = topic
                && records[first_record..].iter().any(|record| changes_factor(topic, record))
            {
                records.extend(self.note_chosen_replicas(&topic.name, topic.id));
            }
            responses.push(ReassignableTopicResponse { name: asked.name.clone(), partitions });
        }
        let response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            error_message: None,
            responses,
            ..AlterPartitionReassignmentsResponse::default()
        };
        Decision { records, response }
    }

    /// The ongoing reassignments, of all partitions or of the listed ones.
    #[must_use]
    pub fn list_partition_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let mut response = ListPartitionReassignmentsResponse {
            error_message: None,
            ..ListPartitionReassignmentsResponse::default()
        };
        let mut list = |topic: &TopicImage, wants: &dyn Fn(i32) -> bool| {
            let moving = topic
                .partitions
                .iter()
                .filter(|(index, partition)| partition.is_reassigning() && wants(**index));
            let partitions: Vec<_> = moving.map(|(index, one)| ongoing(*index, one)).collect();
            if !partitions.is_empty() {
                let name = topic.name.to_string();
                response.topics.push(OngoingTopicReassignment { name, partitions });
            }
        };
        match &request.topics {
            None => self.image.topics.iter().for_each(|topic| list(topic, &|_| true)),
            Some(asked) => {
                for asked in asked {
                    if let Some(topic) = self.image.topics.by_name(&asked.name) {
                        list(topic, &|index| asked.partition_indexes.contains(&index));
                    }
                }
            }
        }
        response
    }

    pub(crate) fn reassign(
        &self,
        topic: &TopicImage,
        wanted: &ReassignablePartition,
        factor_change: FactorChange,
        rules: &TopicRules<'_>,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let index = wanted.partition_index;
        let partition = topic.partitions.get(&index).ok_or_else(|| {
            let text = format!("Unable to find partition {}:{index}.", topic.name);
            Refusal::new(ErrorCode::UnknownTopicOrPartition, text)
        })?;
        let Some(replicas) = &wanted.replicas else {
            return self.cancel(topic, index, partition, rules);
        };
        let target: Vec<_> = replicas.iter().copied().map(BrokerId).collect();
        self.check_replicas(&target)?;
        if factor_change == FactorChange::Refused {
            check_same_factor(partition, target.len())?;
        }
        let before = originals(partition);
        let stale = partition.adding_replicas.iter().filter(|id| !target.contains(id));
        let without = |ids: &[BrokerId], others: &[BrokerId]| -> Vec<BrokerId> {
            ids.iter().copied().filter(|id| !others.contains(id)).collect()
        };
        let (mut adding, mut removing) = (without(&target, &before), without(&before, &target));
        adding.extend(stale.clone());
        removing.extend(stale);
        let leaving = without(&partition.replicas, &target);
        let of_topic = rules.of(topic);
        Ok(self.change(topic, index, partition, of_topic, |change| {
            change.replicas = target.iter().chain(&leaving).copied().collect();
            change.adding = adding;
            change.removing = removing;
            change.election = of_topic.election();
        }))
    }

    /// Cancels a reassignment: restores the old replicas.
    pub(crate) fn cancel(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: &TopicRules<'_>,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        if !partition.is_reassigning() {
            return Err(Refusal::plain(ErrorCode::NoReassignmentInProgress));
        }
        let rules = rules.of(topic);
        let replicas = originals(partition);
        let isr: Vec<_> =
            partition.isr.iter().copied().filter(|id| replicas.contains(id)).collect();
        let may_lead =
            |id: &BrokerId| self.is_active(*id) && self.has_online_replica(partition, *id);
        // Cancelling would leave no in-sync replica and lose records. Allow it only if unclean
        // election is enabled and an original replica can lead.
        let loses_records = isr.is_empty() && !partition.isr.is_empty();
        if replicas.is_empty()
            || (loses_records && !(rules.unclean_allowed && replicas.iter().any(may_lead)))
        {
            let text = format!(
                "Unable to revert partition assignment for {}:{index} because it would require an unclean leader election.",
                topic.name
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text));
        }
        Ok(self.change(topic, index, partition, rules, |change| {
            change.isr = isr;
            change.replicas = replicas;
            change.adding = Vec::new();
            change.removing = Vec::new();
            change.election =
                if rules.unclean_allowed { Election::Unclean } else { Election::Online };
        }))
    }
}

/// The replicas before the current reassignment.
fn originals(partition: &PartitionRegistration) -> Vec<BrokerId> {
    let adding = &partition.adding_replicas;
    partition.replicas.iter().copied().filter(|id| !adding.contains(id)).collect()
}

/// The number of replicas after the current reassignment.
fn target_factor(partition: &PartitionRegistration) -> usize {
    partition.replicas.iter().filter(|id| !partition.removing_replicas.contains(id)).count()
}

/// The brokers that get a replica.
fn new_replicas(
    topic: &TopicImage,
    wanted: &ReassignablePartition,
) -> impl Iterator<Item = BrokerId> {
    let known = topic.partitions.get(&wanted.partition_index);
    let brokers = wanted.replicas.iter().flatten().map(|id| BrokerId(*id));
    brokers.filter(move |id| known.is_some_and(|known| !known.replicas.contains(id)))
}

fn changes_factor(topic: &TopicImage, record: &MetadataRecord) -> bool {
    let MetadataRecord::PartitionChange(change) = record else { return false };
    let old = &topic.partitions[&change.partition_id];
    target_factor(old) != target_factor(&old.changed_by(change))
}

/// Checks another replication factor against the rules for topics.
fn check_factor(
    topic: &TopicImage,
    wanted: &ReassignablePartition,
    policy: &mut Policy<'_>,
) -> Result<(), Refusal> {
    match topic.partitions.get(&wanted.partition_index).zip(wanted.replicas.as_ref()) {
        Some((partition, new)) => {
            policy.check_change(&topic.name, REPLICAS, [target_factor(partition), new.len()])
        }
        None => Ok(()),
    }
}

/// Checks that the replication factor stays the same. During a reassignment, the target's factor
/// counts.
fn check_same_factor(partition: &PartitionRegistration, wanted: usize) -> Result<(), Refusal> {
    let factor = target_factor(partition);
    if factor == wanted {
        return Ok(());
    }
    let text = format!("The replication factor is changed from {factor} to {wanted}");
    Err(Refusal::new(ErrorCode::InvalidReplicationFactor, text))
}

fn ongoing(index: i32, partition: &PartitionRegistration) -> OngoingPartitionReassignment {
    let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
    OngoingPartitionReassignment {
        partition_index: index,
        replicas: numbers(&partition.replicas),
        adding_replicas: numbers(&partition.adding_replicas),
        removing_replicas: numbers(&partition.removing_replicas),
    }
}
