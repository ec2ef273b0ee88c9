//! The share partitions of this broker: the partitions that it leads, by group.

use std::collections::HashMap;
use std::sync::Arc;

use kalda_coordinator::share::ShareKeyOf;
use kalda_metadata::{Changes, TopicChange};
use kalda_model::LeaderEpoch;
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;

use super::partition::LivePartition;
use crate::coordinators::Coordinators;

/// The share partitions that were used since this broker leads them.
#[derive(Debug, Default)]
pub(crate) struct SharePartitions {
    live: Mutex<HashMap<ShareKeyOf, Arc<LivePartition>>>,
}

impl SharePartitions {
    /// The share partition, with its state from the share coordinator.
    pub(crate) async fn open(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &ShareKeyOf,
    ) -> Result<Arc<LivePartition>, ErrorCode> {
        let image = coordinators.node.image();
        let topic = image.topics.by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let topic = image.source_of(topic);
        let hosted = coordinators.replicas.partitions.find(topic.id, key.partition);
        let hosted =
            hosted.ok_or_else(|| coordinators.node.why_not_hosted(topic, key.partition))?;
        let epoch =
            hosted.with_leader_log(LeaderEpoch::UNKNOWN, |_, state| state.leader_epoch())?;
        if !coordinators.share_groups.memory.admits_partition()
            && !self.live.lock().contains_key(key)
        {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let (partition, before) = self.find_or_insert(key, &hosted, epoch);
        if let Some(before) = before {
            before.close();
        }
        partition.load(coordinators).await?;
        Ok(partition)
    }

    /// The share partition of that leader epoch, and the one that it replaces.
    fn find_or_insert(
        &self,
        key: &ShareKeyOf,
        hosted: &Arc<HostedPartition>,
        epoch: LeaderEpoch,
    ) -> (Arc<LivePartition>, Option<Arc<LivePartition>>) {
        let mut live = self.live.lock();
        if let Some(known) = live.get(key).filter(|known| known.is_of(hosted, epoch)) {
            return (Arc::clone(known), None);
        }
        let new = LivePartition::new(key.clone(), Arc::clone(hosted), epoch);
        (Arc::clone(&new), live.insert(key.clone(), new))
    }

    /// The share partition, if it is open.
    pub(crate) fn find(&self, key: &ShareKeyOf) -> Option<Arc<LivePartition>> {
        self.live.lock().get(key).cloned()
    }

    /// Closes a share partition whose stored state was replaced or deleted.
    pub(crate) fn reload(&self, key: &ShareKeyOf) {
        let removed = self.live.lock().remove(key);
        removed.inspect(|partition| partition.close());
    }

    /// All of them, in the order of their keys.
    pub(crate) fn all(&self) -> Vec<Arc<LivePartition>> {
        let mut all = Vec::from_iter(self.live.lock().values().cloned());
        all.sort_by(|one, other| one.key().cmp(other.key()));
        all
    }

    pub(super) fn count(&self) -> usize {
        self.live.lock().len()
    }

    /// Removes a share partition, unless another has replaced it.
    pub(super) fn remove(&self, partition: &Arc<LivePartition>) {
        let mut live = self.live.lock();
        if live.get(partition.key()).is_some_and(|known| Arc::ptr_eq(known, partition)) {
            live.remove(partition.key());
        }
    }

    /// The share partitions of a group.
    pub(super) fn of_group(&self, group: &str) -> Vec<Arc<LivePartition>> {
        let live = self.live.lock();
        let of_group = live.iter().filter(|(key, _)| key.group == group);
        of_group.map(|(_, partition)| Arc::clone(partition)).collect()
    }

    /// Closes the share partitions that this broker no longer leads in the same epoch.
    pub(crate) fn on_metadata(&self, changes: &Changes) {
        // An alias changes with its source.
        let change_of = |key: &ShareKeyOf, partition: &LivePartition| {
            let own = changes.topics.get(&key.topic_id);
            let removed = own.filter(|change| matches!(change, TopicChange::Removed(_)));
            removed.or(changes.topics.get(&partition.hosted().topic_id))
        };
        let is_over = |key: &ShareKeyOf, partition: &LivePartition| match change_of(key, partition)
        {
            Some(TopicChange::Changed(indexes)) => {
                indexes.contains(&key.partition) && !partition.is_led()
            }
            Some(TopicChange::Removed(_)) => true,
            None => false,
        };
        let mut live = self.live.lock();
        let over: Vec<_> = live.extract_if(|key, partition| is_over(key, partition)).collect();
        drop(live);
        for (_, partition) in over {
            partition.close();
        }
    }
}
