//! Raises the leader epochs of mirrored topics above those of their source. The request is a tagged
//! field of ElectLeaders. See `docs/decisions/0040-leaders-mirror-their-partitions.md`.

use kalda_extensions::state::mirror;
use kalda_metadata::ConfigResource;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::elect_leaders::{
    ElectLeadersResponse, RaisedEpoch, ReplicaElectionResult,
};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::{Controller, Decision};

impl Controller<'_> {
    /// The leaders stay. The response names the topics that have the epoch or a higher one.
    #[must_use]
    pub fn raise_epochs(&self, wanted: &[RaisedEpoch]) -> Decision<ElectLeadersResponse> {
        let (mut records, mut response) = (Vec::new(), ElectLeadersResponse::default());
        if wanted.iter().any(|it| it.leader_epoch > RaisedEpoch::MAX) {
            response.error_code = ErrorCode::InvalidRequest.code();
            return Decision { records, response };
        }
        let by_topic: std::collections::BTreeMap<_, _> =
            wanted.iter().map(|it| (it.topic_id, it.leader_epoch)).collect_tree();
        for (topic_id, leader_epoch) in by_topic {
            let Some(topic) = self.image.topics.by_id(topic_id) else { continue };
            let resource = ConfigResource::topic(&topic.name);
            if self.image.configs.value(&resource, mirror::STATE).is_none() {
                continue;
            }
            let lower = topic.partitions.iter().filter(|(_, it)| it.leader_epoch.0 < leader_epoch);
            records.extend(lower.map(|(index, partition)| {
                // A change record can only add 1 to the epoch.
                let mut record = partition.to_record(topic_id, *index);
                record.leader_epoch = leader_epoch;
                record.partition_epoch += 1;
                MetadataRecord::Partition(record)
            }));
            let result =
                ReplicaElectionResult { topic: topic.name.to_string(), ..Default::default() };
            response.replica_election_results.push(result);
        }
        Decision { records, response }
    }
}
