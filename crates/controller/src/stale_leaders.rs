//! Replaces a leader that lacks committed records, as after a start from an old snapshot, by a follower that has
//! them. The request is a tagged field of AlterPartition. See `docs/decisions/0012-who-may-lead-after-a-crash.md`.

use kalda_metadata::TopicImage;
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;
use crate::partition_change::RECOVERING;
use crate::partition_updates::OneTopicRules;

impl Controller<'_> {
    /// Elects `follower`. The election counts as clean, so no replica truncates committed records for it.
    pub(crate) fn replace_stale_leader(
        &self,
        topic: &TopicImage,
        index: i32,
        rules: OneTopicRules,
        follower: BrokerId,
    ) -> Result<MetadataRecord, ErrorCode> {
        let partition = topic.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // With an unclean election, the operator has accepted the loss.
        if [BrokerId::NONE, follower].contains(&partition.leader)
            || partition.leader_recovery_state == RECOVERING
            || !partition.replicas.contains(&follower)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        // An eligible replica has all committed records. Another one may only have more than the leader.
        let has_all = partition.isr.contains(&follower) || partition.elr.contains(&follower);
        if !has_all && !partition.elr.is_empty() {
            return Err(ErrorCode::IneligibleReplica);
        }
        let record = self.change(topic, index, partition, rules, |change| {
            change.isr = vec![follower];
            change.is_isr_lossy = true;
        });
        let elects = |record: &MetadataRecord| matches!(record, MetadataRecord::PartitionChange(it) if it.leader == follower.0);
        record.filter(elects).ok_or(ErrorCode::IneligibleReplica)
    }
}
