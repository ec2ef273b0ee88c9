//! Sends a commit to the topics that its offsets belong to.
//!
//! A topic can be deleted and created again before the consumer notices. If the new topic got the old positions, the
//! group would skip its first records.

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use crate::cluster::{AutoCreate, Cluster};
use crate::consumer::Consumer;
use crate::consumer::position::{Assigned, Standing};
use crate::group_offsets::{self, CommittedOffsets, Committer, group_by_topic};
use crate::{Result, coordinator};

/// Offsets, and what the consumer knew about their partitions when it began to commit them.
pub(super) struct Commit {
    offsets: CommittedOffsets,
    assigned: BTreeMap<TopicPartition, Assigned>,
}

impl Commit {
    pub(super) fn new(offsets: CommittedOffsets, consumer: &Consumer) -> Self {
        let known = |at: &TopicPartition| Some((at.clone(), *consumer.assigned.get(at)?));
        Self { assigned: offsets.keys().filter_map(known).collect_tree(), offsets }
    }

    /// Makes one attempt.
    pub(super) async fn send(&self, cluster: &Cluster, group: &str, by: &Committer) -> Result<()> {
        let (_, connection) = coordinator::reach(cluster, group).await?;
        let topic_id = |at: &TopicPartition| match self.assigned.get(at)?.valid_in {
            Some((id, _)) => Some(id),
            None => cluster.with_metadata(|metadata| Some(metadata.topic(&at.topic)?.id)),
        };
        let report = |offsets: &CommittedOffsets| {
            cluster.interceptors.0.iter().for_each(|interceptor| interceptor.on_commit(offsets));
        };
        match group_offsets::commit_to(&connection, group, by, &self.offsets, topic_id).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicId) => {}
            outcome => return outcome.map(|()| report(&self.offsets)),
        }
        // A shrink and the switch of a mirror also change the id, but the offsets remain valid.
        let remaining = self.without_deleted(cluster).await?;
        if !remaining.is_empty() {
            group_offsets::commit(&connection, group, by, &remaining).await?;
            report(&remaining);
        }
        Ok(())
    }

    /// Leaves out the topics that were created again. Their deletion would have removed these offsets anyway.
    async fn without_deleted(&self, cluster: &Cluster) -> Result<CommittedOffsets> {
        let topics = group_by_topic(self.offsets.keys()).into_keys().collect();
        cluster.refresh(Some(topics), AutoCreate::Forbidden).await?;
        let (mut remaining, mut is_explained) = (self.offsets.clone(), false);
        for (at, assigned) in &self.assigned {
            // A shrink may have removed the partition.
            let first = || cluster.route(&TopicPartition::new(&*at.topic, 0));
            let route = cluster.route(at).or_else(first);
            let (id, leader) = route.ok_or(ErrorCode::UnknownTopicOrPartition)?;
            is_explained |= assigned.valid_in.is_none_or(|(known, _)| known != id);
            if let Standing::Replaced(_) = assigned.standing(id, leader.epoch) {
                tracing::warn!(
                    "{at} was deleted and created again; its old offset is not committed"
                );
                remaining.remove(at);
            }
        }
        // Otherwise the coordinator or the other broker has old metadata.
        if is_explained { Ok(remaining) } else { Err(ErrorCode::UnknownTopicOrPartition.into()) }
    }
}
