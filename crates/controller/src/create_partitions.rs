//! CreatePartitions: adds partitions to topics. Topics cannot shrink.

use std::collections::BTreeMap;

use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, LeaderEpoch};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
    CreatePartitionsTopicResult,
};
use kalda_protocol::messages::elect_leaders::RaisedEpoch;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::create_topics::PARTITIONS_PER_REQUEST_MAX;
use crate::placement::place;
use crate::replica_limit::ReplicaCounts;
use crate::topic_rules::Policy;
use crate::{Controller, Decision, Refusal};

impl Controller<'_> {
    /// Handles CreatePartitions. Returns no records with `validate_only`.
    #[must_use]
    pub fn create_partitions(
        &self,
        request: &CreatePartitionsRequest,
    ) -> Decision<CreatePartitionsResponse> {
        let mut seen = BTreeMap::<&str, usize>::new();
        for topic in &request.topics {
            *seen.entry(topic.name.as_str()).or_default() += 1;
        }
        let mut records = Vec::new();
        let (mut results, mut policy) = (Vec::new(), Policy::of(self));
        let (allowed, mut counts) = (self.check_additional(request), ReplicaCounts::of(self.image));
        for topic in &request.topics {
            let planned = match seen.remove(topic.name.as_str()) {
                None => continue,
                Some(1) => {
                    allowed.clone().and_then(|()| self.grow(topic, &mut policy, &mut counts))
                }
                Some(_) => Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            };
            let (error_code, error_message) = match planned {
                Ok(planned) => {
                    if !request.validate_only {
                        records.extend(planned);
                    }
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            results.push(CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: error_code.code(),
                error_message,
            });
        }
        let response = CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() };
        Decision { records, response }
    }

    /// Refuses the whole request if its partitions could use up the memory (`validateTotalNumberOfPartitions`).
    fn check_additional(&self, request: &CreatePartitionsRequest) -> Result<(), Refusal> {
        let mut left = PARTITIONS_PER_REQUEST_MAX;
        for asked in &request.topics {
            let wanted = usize::try_from(asked.count).unwrap_or(0);
            let topic = self.image.topics.by_name(&asked.name);
            for topic in topic.into_iter().chain(self.image.views_of(&asked.name)) {
                let additional = wanted.saturating_sub(topic.partitions.len());
                left = left.checked_sub(additional).ok_or_else(|| {
                    let text = format!(
                        "Excessively large number of additional partitions per request. At most {PARTITIONS_PER_REQUEST_MAX} can be added at once."
                    );
                    Refusal::new(ErrorCode::PolicyViolation, text)
                })?;
            }
        }
        Ok(())
    }

    fn grow(
        &self,
        asked: &CreatePartitionsTopic,
        policy: &mut Policy<'_>,
        counts: &mut ReplicaCounts<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let topic = self.image.topics.by_name(&asked.name);
        let topic = topic.ok_or_else(|| Refusal::plain(ErrorCode::UnknownTopicOrPartition))?;
        self.check_lists_no_segments(&topic.name, "get more partitions")?;
        let current = topic.partitions.len();
        let invalid = |text: String| Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        if let Some(view) = &topic.view {
            return invalid(format!(
                "A view grows with its source. Add partitions to {}.",
                view.source
            ));
        }
        let wanted = match usize::try_from(asked.count) {
            Ok(wanted) if wanted > current => wanted,
            Ok(wanted) if wanted == current => {
                return invalid(format!("Topic already has {current} partition(s)."));
            }
            _ => {
                return invalid(format!(
                    "The topic {} currently has {current} partition(s); {} would not be an increase.",
                    asked.name, asked.count
                ));
            }
        };
        let (mut records, mut added) = (Vec::new(), Vec::new());
        for topic in std::iter::once(topic).chain(self.image.views_of(&asked.name)) {
            let current = topic.partitions.len();
            let new_replicas = self.new_replicas(asked, topic, wanted.saturating_sub(current))?;
            added.extend(new_replicas.iter().flatten().copied());
            let leader_epoch = first_epoch(topic);
            for (index, replicas) in (current..).zip(new_replicas) {
                let index = i32::try_from(index).unwrap_or(i32::MAX);
                let partition = self.new_partition(replicas, self.storage_of(topic))?;
                let partition = PartitionRegistration { leader_epoch, ..partition };
                records.push(MetadataRecord::Partition(partition.to_record(topic.id, index)));
            }
        }
        policy.resize(topic, wanted)?;
        counts.add(added.into_iter()).map(|()| records)
    }

    fn new_replicas(
        &self,
        asked: &CreatePartitionsTopic,
        topic: &TopicImage,
        additional: usize,
    ) -> Result<Vec<Vec<BrokerId>>, Refusal> {
        let factor = topic.partitions.values().next().map_or(1, |first| first.replication_factor());
        let Some(assignments) = asked.assignments.as_ref().filter(|_| topic.view.is_none()) else {
            return place(self.image, self.rng, additional, factor);
        };
        let invalid = |text: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text));
        if assignments.len() != additional {
            return invalid(format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            ));
        }
        let mut all = Vec::new();
        for assignment in assignments {
            let replicas: Vec<_> = assignment.broker_ids.iter().copied().map(BrokerId).collect();
            self.check_replicas(&replicas)?;
            if replicas.len() != factor {
                return invalid(format!(
                    "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} replica(s).",
                    replicas.len()
                ));
            }
            all.push(replicas);
        }
        Ok(all)
    }
}

/// A consumer may still have a position in a partition that a shrink has removed. If the new partition with that index
/// has a later leader epoch, the consumer asks the leader about the position (KIP-320), and starts at the first record.
fn first_epoch(topic: &TopicImage) -> LeaderEpoch {
    let epochs = topic.partitions.values().map(|it| it.leader_epoch.0);
    let highest = epochs.max().filter(|_| topic.shrunk.is_some()).unwrap_or(0);
    LeaderEpoch(RaisedEpoch::floor(highest))
}
