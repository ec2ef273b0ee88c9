//! AlterPartition (key 56, v2–3): a leader changes the ISR (KIP-497). In v3 each member has its
//! broker epoch, so that a replica that has restarted in the meantime does not join the ISR
//! (KIP-903).

use std::collections::BTreeSet;

use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, RequestPartitionData,
    ResponsePartitionData, ResponseTopicData,
};
use kalda_protocol::stored::metadata::{MetadataRecord, PartitionChangeRecord};

use crate::disk_space::DiskSpace;
use crate::partition_change::{LEADER_UNCHANGED, RECOVERED, RECOVERING};
use crate::partition_updates::{OneTopicRules, TopicRules};
use crate::{BrokerSessions, Controller, Decision};

/// The broker epoch in requests before v3: it matches every epoch.
const ANY_EPOCH: i64 = -1;

/// The leader that sends the request, and what the controller knows beside the metadata.
struct Sender<'a> {
    leader: BrokerId,
    version: i16,
    space: &'a DiskSpace,
}

impl Controller<'_> {
    /// Handles AlterPartition in `version`.
    #[must_use]
    pub fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
        sessions: &BrokerSessions,
        version: i16,
    ) -> Decision<AlterPartitionResponse> {
        let mut response = AlterPartitionResponse::default();
        let mut records = Vec::new();
        if let Err(code) = self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            response.error_code = code.code();
            return Decision { records, response };
        }
        let leader = BrokerId(request.broker_id);
        let sender = Sender { leader, version, space: &sessions.disk_space };
        let rules = TopicRules::new(self);
        let mut seen = BTreeSet::new();
        for asked in &request.topics {
            let topic = self.image.topics.by_id(asked.topic_id);
            let rules = topic.map(|topic| rules.of(topic));
            let mut partitions = Vec::new();
            for wanted in &asked.partitions {
                let is_first = seen.insert((asked.topic_id, wanted.partition_index));
                let decided = match (topic, rules) {
                    (Some(topic), Some(rules)) if is_first => {
                        self.alter_one(&sender, topic, rules, wanted, &mut records)
                    }
                    (Some(_), _) => Err(ErrorCode::InvalidRequest),
                    (None, _) => Err(ErrorCode::UnknownTopicId),
                };
                partitions.push(partition_response(wanted.partition_index, decided));
            }
            response.topics.push(ResponseTopicData { topic_id: asked.topic_id, partitions });
        }
        Decision { records, response }
    }

    fn alter_one(
        &self,
        sender: &Sender<'_>,
        topic: &TopicImage,
        rules: OneTopicRules,
        wanted: &RequestPartitionData,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<PartitionRegistration, ErrorCode> {
        let index = wanted.partition_index;
        let partition = topic.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if wanted.kalda_replaces_leader {
            check_epochs(partition.leader, partition, wanted)?;
            let record = self.replace_stale_leader(topic, index, rules, sender.leader)?;
            let changed = merged(partition, &record);
            records.push(record);
            return Ok(changed);
        }
        let leader = sender.leader;
        let isr = wanted_isr(wanted, sender.version);
        check_epochs(leader, partition, wanted)?;
        check_isr(partition, &isr, wanted.leader_recovery_state)?;
        if !isr.iter().all(|member| self.is_eligible(topic, partition, member, sender.space)) {
            return Err(ErrorCode::IneligibleReplica);
        }
        let change = self.change(topic, index, partition, rules, |change| {
            change.isr = isr.iter().map(|member| BrokerId(member.broker_id)).collect();
            change.leader_recovery_state = wanted.leader_recovery_state;
            change.election = rules.election();
            change.gives_up_elr = true;
        });
        let Some(record) = change else { return Ok(PartitionRegistration::clone(partition)) };
        let changed = merged(partition, &record);
        let new_leader = leader_of(&record);
        records.push(record);
        // Completing a reassignment can elect another leader than the sender.
        if new_leader != LEADER_UNCHANGED && new_leader != leader.0 {
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(changed)
    }

    /// Whether a replica can be in the ISR. A broker that is fenced or shutting down, or that has
    /// another epoch than the leader saw, cannot (KAFKA-13916, KIP-841, KIP-903). A new member must
    /// also have an online log directory, because it could not lead without one, and space to copy
    /// the next records.
    fn is_eligible(
        &self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        member: &BrokerState,
        space: &DiskSpace,
    ) -> bool {
        let id = BrokerId(member.broker_id);
        let broker = self.image.brokers.get(&id);
        broker.is_some_and(|broker| {
            let is_same_epoch =
                member.broker_epoch == ANY_EPOCH || member.broker_epoch == broker.epoch.0;
            let is_usable = partition.isr.contains(&id)
                || (broker.has_online(partition.directory_of(id))
                    && !self.image.is_suspended(id)
                    && self.can_use(id, self.storage_of(topic))
                    && !space.is_full(topic, partition, id));
            broker.is_active() && is_same_epoch && is_usable
        })
    }
}

fn wanted_isr(wanted: &RequestPartitionData, version: i16) -> Vec<BrokerState> {
    if version >= 3 {
        return wanted.new_isr_with_epochs.clone();
    }
    let member = |id: &i32| BrokerState { broker_id: *id, broker_epoch: ANY_EPOCH };
    wanted.new_isr.iter().map(member).collect()
}

/// Compares the epochs in the request with the current ones. Newer ones mean that this controller
/// is not the active one any more (KAFKA-14154).
fn check_epochs(
    leader: BrokerId,
    partition: &PartitionRegistration,
    wanted: &RequestPartitionData,
) -> Result<(), ErrorCode> {
    let (leader_epoch, epoch) = (partition.leader_epoch.0, partition.partition_epoch.0);
    if wanted.leader_epoch > leader_epoch || wanted.partition_epoch > epoch {
        Err(ErrorCode::NotController)
    } else if wanted.leader_epoch < leader_epoch {
        Err(ErrorCode::FencedLeaderEpoch)
    } else if leader != partition.leader {
        Err(ErrorCode::InvalidRequest)
    } else if wanted.partition_epoch < epoch {
        Err(ErrorCode::InvalidUpdateVersion)
    } else {
        Ok(())
    }
}

fn check_isr(
    partition: &PartitionRegistration,
    isr: &[BrokerState],
    recovery_state: i8,
) -> Result<(), ErrorCode> {
    let ids: BTreeSet<_> = isr.iter().map(|member| BrokerId(member.broker_id)).collect_tree();
    let is_valid = ids.len() == isr.len()
        && ids.contains(&partition.leader)
        && ids.iter().all(|id| partition.replicas.contains(id));
    let is_recovery_valid = match recovery_state {
        RECOVERED => true,
        RECOVERING => partition.leader_recovery_state == RECOVERING && isr.len() == 1,
        _ => false,
    };
    if is_valid && is_recovery_valid { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn change_of(record: &MetadataRecord) -> Option<&PartitionChangeRecord> {
    match record {
        MetadataRecord::PartitionChange(change) => Some(change),
        _ => None,
    }
}

fn merged(partition: &PartitionRegistration, record: &MetadataRecord) -> PartitionRegistration {
    change_of(record).map_or_else(|| partition.clone(), |change| partition.changed_by(change))
}

fn leader_of(record: &MetadataRecord) -> i32 {
    change_of(record).map_or(LEADER_UNCHANGED, |change| change.leader)
}

fn partition_response(
    partition_index: i32,
    decided: Result<PartitionRegistration, ErrorCode>,
) -> ResponsePartitionData {
    match decided {
        Ok(partition) => ResponsePartitionData {
            partition_index,
            error_code: ErrorCode::None.code(),
            leader_id: partition.leader.0,
            leader_epoch: partition.leader_epoch.0,
            isr: partition.isr.iter().map(|id| id.0).collect(),
            leader_recovery_state: partition.leader_recovery_state,
            partition_epoch: partition.partition_epoch.0,
        },
        Err(code) => ResponsePartitionData {
            partition_index,
            error_code: code.code(),
            ..ResponsePartitionData::default()
        },
    }
}
