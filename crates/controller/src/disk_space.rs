//! Nearly full disks: another replica leads, and a replica that copies nothing leaves the ISR.
//!
//! Brokers report the space with each heartbeat. It is not part of the log, so a new active
//! controller knows it after the next heartbeats. Nothing changes for a partition whose in-sync
//! replicas are all short of space: its leader refuses producers, and consumers are served.

use std::collections::BTreeMap;

use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, DirectoryId};
use kalda_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;
use crate::partition_updates::{OneTopicRules, TopicRules};

/// The log directories that are short of space, from the last heartbeat of each broker.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct DiskSpace {
    by_broker: BTreeMap<BrokerId, Reported>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Reported {
    /// They take no records of producers.
    short: Vec<DirectoryId>,
    /// They copy nothing either. Each of them is in `short`, too.
    full: Vec<DirectoryId>,
}

impl DiskSpace {
    pub(crate) fn on_heartbeat(&mut self, request: &BrokerHeartbeatRequest) {
        let (short, full) = (&request.kalda_short_log_dirs, &request.kalda_full_log_dirs);
        let id = BrokerId(request.broker_id);
        if short.is_empty() && full.is_empty() {
            self.by_broker.remove(&id);
            return;
        }
        let short = short.iter().chain(full).copied().collect();
        self.by_broker.insert(id, Reported { short, full: full.clone() });
    }

    /// Whether any log directory of the broker is short of space.
    pub(crate) fn lacks_space(&self, id: BrokerId) -> bool {
        self.by_broker.contains_key(&id)
    }

    /// Whether the replica on broker `id` takes no records of producers.
    pub(crate) fn is_short(&self, partition: &PartitionRegistration, id: BrokerId) -> bool {
        let reported = self.by_broker.get(&id);
        reported.is_some_and(|reported| reported.short.contains(&partition.directory_of(id)))
    }

    /// Whether the replica on broker `id` copies nothing. Internal topics are copied for longer.
    pub(crate) fn is_full(
        &self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> bool {
        let reported = self.by_broker.get(&id);
        !topic.name.starts_with("__")
            && reported.is_some_and(|reported| reported.full.contains(&partition.directory_of(id)))
    }
}

impl Controller<'_> {
    /// Moves the leaderships of replicas that are short of space, and removes those that copy nothing
    /// from the ISR, where another in-sync replica has space. Changes at most `most` partitions. The next
    /// heartbeat continues.
    pub(crate) fn relieve(
        &self,
        id: BrokerId,
        space: &DiskSpace,
        most: usize,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !space.lacks_space(id) {
            return records;
        }
        let rules = TopicRules::new(self);
        for topic in self.image.topics.iter() {
            let mut rules_of_topic = None;
            for (index, partition) in &topic.partitions {
                if records.len() >= most {
                    return records;
                }
                if partition.isr.contains(&id) && space.is_short(partition, id) {
                    let rules = *rules_of_topic.get_or_insert_with(|| rules.of(topic));
                    records.extend(self.relieve_one(topic, *index, partition, rules, (id, space)));
                }
            }
        }
        records
    }

    fn relieve_one(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: OneTopicRules,
        (id, space): (BrokerId, &DiskSpace),
    ) -> Option<MetadataRecord> {
        let has_space = |id| {
            self.is_active(id)
                && self.has_online_replica(partition, id)
                && !space.is_short(partition, id)
        };
        let is_led_by_another = partition.leader != id;
        let can_be_relieved = match is_led_by_another {
            // This replica only follows. If its leader is short of space, too, that broker's own heartbeat
            // moves the leadership.
            true => has_space(partition.leader) && space.is_full(topic, partition, id),
            false => partition.isr.iter().any(|id| has_space(*id)),
        };
        if !can_be_relieved {
            return None;
        }
        self.change_with(topic, index, partition, rules, &has_space, |change| {
            change.isr.retain(|member| *member != id || !space.is_full(topic, partition, id));
        })
    }
}
