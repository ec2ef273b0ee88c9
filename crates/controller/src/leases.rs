//! Leases: the promise that a leader with `acks=1` producers keeps their partitions until its session expires.
//!
//! A broker that is only silent may have paused, with acknowledged records that no follower has. It loses its other
//! partitions at once, and leaves the ISRs in which it follows.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::liveness::{lease_record, suspension_record};
use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, CollectTree as _, TopicId};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::partition_updates::{Bookmark, BrokerChange};
use crate::settling::Goal;
use crate::{BrokerSessions, Controller, Decision};

impl Controller<'_> {
    /// Whether broker `id` leads a partition of a leased topic. The lease may be that of its predecessor, whose
    /// last records it has copied.
    #[must_use]
    pub fn leads_under_lease(&self, id: BrokerId) -> bool {
        let mut leased =
            self.image.leases().filter_map(|(topic, _)| self.image.topics.by_id(topic));
        leased.any(|topic| topic.partitions.values().any(|partition| partition.leader == id))
    }

    /// Works around a silent broker as far as the leases allow. Its next heartbeat ends that.
    #[must_use]
    pub fn suspend_broker(&self, sessions: &mut BrokerSessions, id: BrokerId) -> Decision<()> {
        sessions.unsettled.entry(id).or_insert(Goal::Suspended);
        let suspension = (!self.image.is_suspended(id)).then(|| suspension_record(id, true));
        Decision {
            records: suspension.into_iter().chain(self.settle(sessions)).collect(),
            response: (),
        }
    }

    /// The next `most` changes for a suspended broker.
    pub(crate) fn suspend_some(
        &self,
        id: BrokerId,
        bookmark: &mut Bookmark,
        most: usize,
    ) -> Vec<MetadataRecord> {
        let selects =
            |it: &PartitionRegistration| (it.isr.len() > 1 && it.isr.contains(&id)).then_some(());
        self.change_some(
            bookmark,
            most,
            selects,
            |topic: &TopicImage, index, partition, rules, ()| {
                let stays = partition.leader == id && self.image.is_leased(topic.id);
                (!stays).then(|| {
                    self.update(topic, index, partition, rules, BrokerChange::Leaves(id))
                })?
            },
        )
    }

    /// The records that give broker `id` the leases of exactly these topics, and end its suspension.
    pub(crate) fn renew_leases(&self, id: BrokerId, topics: &[TopicId]) -> Vec<MetadataRecord> {
        let wanted: BTreeSet<TopicId> = topics.iter().copied().collect_tree();
        let mut known: BTreeMap<_, _> =
            wanted.iter().map(|topic| (*topic, Vec::new())).collect_tree();
        known.extend(self.image.leases());
        let changed = known.into_iter().filter_map(|(topic, before)| {
            let stays = |other: &BrokerId| *other != id && self.image.brokers.contains_key(other);
            let own = wanted.contains(&topic).then_some(id);
            let mut holders: Vec<_> = before.iter().copied().filter(stays).chain(own).collect();
            holders.retain(|_| self.image.topics.by_id(topic).is_some());
            holders.sort_unstable();
            (holders != before).then(|| lease_record(topic, &holders))
        });
        changed.chain(self.image.is_suspended(id).then(|| suspension_record(id, false))).collect()
    }
}
