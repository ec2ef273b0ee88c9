//! The client's metadata cache: brokers, leaders and their epochs, topic ids.
//!
//! Updated from Metadata responses, read by producer, consumer and admin. Pure: it sends no
//! requests. Of two reports of one leader the one with the higher epoch is kept (KIP-320).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use kalda_model::{BrokerId, CollectTree as _, LeaderEpoch, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::metadata::{MetadataResponse, MetadataResponseTopic};

use crate::bootstrap::HostPort;
use crate::cluster::Node;

/// The leader of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Leader {
    /// The leader, or [`BrokerId::NONE`].
    pub(crate) id: BrokerId,
    /// The leader epoch; old brokers do not send it.
    pub(crate) epoch: LeaderEpoch,
}

/// The metadata of one topic.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct TopicMetadata {
    /// The topic id; zero if the broker has none.
    pub(crate) id: Uuid,
    /// The leaders by partition.
    pub(crate) leaders: BTreeMap<i32, Leader>,
    pub(crate) choice: Choice,
}

/// The partitions among which a producer chooses. Cheap to clone, because every record needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Choice {
    pub(crate) topic: Arc<str>,
    /// The number of partitions.
    pub(crate) count: i32,
    /// The partitions whose leader has an address, sorted.
    pub(crate) available: Arc<[i32]>,
}

impl TopicMetadata {
    /// The number of partitions.
    pub(crate) fn partition_count(&self) -> i32 {
        self.choice.count
    }

    fn find_available(&mut self, nodes: &BTreeMap<i32, Node>) {
        let led = self.leaders.iter().filter(|(_, leader)| nodes.contains_key(&leader.id.0));
        self.choice.available = led.map(|(partition, _)| *partition).collect();
    }
}

/// The cache.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) nodes: BTreeMap<i32, Node>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) controller_id: Option<i32>,
    topics: BTreeMap<String, TopicMetadata>,
    /// The errors of requested topics.
    errors: BTreeMap<String, ErrorCode>,
}

impl Metadata {
    /// Applies a response. Topics that it does not contain stay unchanged.
    pub(crate) fn update(&mut self, response: MetadataResponse) {
        let nodes: BTreeMap<i32, Node> = response
            .brokers
            .into_iter()
            .map(|broker| {
                let port = u16::try_from(broker.port).unwrap_or(0);
                let address = HostPort { host: broker.host, port };
                (broker.node_id, Node { id: BrokerId(broker.node_id), address, rack: broker.rack })
            })
            .collect_tree();
        let has_other_brokers = !nodes.keys().eq(self.nodes.keys());
        self.nodes = nodes;
        self.cluster_id = response.cluster_id;
        self.controller_id = Some(response.controller_id).filter(|id| *id >= 0);
        for topic in response.topics {
            self.update_topic(topic);
        }
        // A response about one topic must not cost a pass over all cached topics.
        if has_other_brokers {
            self.find_available();
        }
    }

    /// Adds a broker that another response has named, unless it is known.
    pub(crate) fn add_node(&mut self, node: &Node) {
        if let Entry::Vacant(missing) = self.nodes.entry(node.id.0) {
            missing.insert(node.clone());
            self.find_available();
        }
    }

    fn find_available(&mut self) {
        self.topics.values_mut().for_each(|topic| topic.find_available(&self.nodes));
    }

    fn update_topic(&mut self, topic: MetadataResponseTopic) {
        let Some(name) = topic.name else { return };
        let code = ErrorCode::from_code(topic.error_code).unwrap_or(ErrorCode::UnknownServerError);
        if code.is_error() {
            self.topics.remove(&name);
            self.errors.insert(name, code);
            return;
        }
        self.errors.remove(&name);
        // Leader epochs are comparable only while the topic id is the same.
        let before = self.topics.get(&name).filter(|known| known.id == topic.topic_id);
        let leaders = topic.partitions.iter().map(|partition| {
            let reported = Leader {
                id: BrokerId(partition.leader_id),
                epoch: LeaderEpoch(partition.leader_epoch),
            };
            let known = before.and_then(|known| known.leaders.get(&partition.partition_index));
            let newest =
                known.filter(|known| known.epoch > reported.epoch).copied().unwrap_or(reported);
            (partition.partition_index, newest)
        });
        let leaders: BTreeMap<i32, Leader> = leaders.collect_tree();
        let count = i32::try_from(leaders.len()).unwrap_or(i32::MAX);
        let choice = Choice { topic: name.as_str().into(), count, available: Arc::default() };
        let mut updated = TopicMetadata { id: topic.topic_id, leaders, choice };
        updated.find_available(&self.nodes);
        self.topics.insert(name, updated);
    }

    /// Applies a leader from a Produce or Fetch response (KIP-951), if its epoch is newer.
    pub(crate) fn update_leader(&mut self, topic: &str, partition: i32, reported: Leader) {
        if let Some(topic) = self.topics.get_mut(topic)
            && let Some(known) = topic.leaders.get_mut(&partition)
            && reported.epoch > known.epoch
        {
            *known = reported;
            topic.find_available(&self.nodes);
        }
    }

    /// The metadata of a topic.
    pub(crate) fn topic(&self, name: &str) -> Option<&TopicMetadata> {
        self.topics.get(name)
    }

    /// The topic name for an id.
    pub(crate) fn topic_name(&self, id: Uuid) -> Option<&str> {
        self.topics.iter().find(|(_, topic)| topic.id == id).map(|(name, _)| name.as_str())
    }

    /// The error of a topic in the last Metadata response.
    pub(crate) fn topic_error(&self, name: &str) -> Option<ErrorCode> {
        self.errors.get(name).copied()
    }

    /// The leader of a partition, if its address is known. A leader that is missing from the list
    /// of brokers has no address; only another Metadata request helps.
    pub(crate) fn leader(&self, topic: &str, partition: i32) -> Option<Leader> {
        let leader = self.topics.get(topic)?.leaders.get(&partition).copied()?;
        self.nodes.contains_key(&leader.id.0).then_some(leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_protocol::messages::metadata::{MetadataResponseBroker, MetadataResponsePartition};

    fn response(id: u128, leader_id: i32, leader_epoch: i32) -> MetadataResponse {
        let partition = MetadataResponsePartition { leader_id, leader_epoch, ..Default::default() };
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: Uuid(id),
            partitions: vec![partition],
            ..Default::default()
        };
        let broker = |node_id| MetadataResponseBroker { node_id, ..Default::default() };
        let brokers = (5..8).map(broker).collect();
        MetadataResponse { brokers, topics: vec![topic], ..Default::default() }
    }

    /// Regression: the producer tried to connect to such a leader, failed at once, and retried
    /// without a pause.
    #[test]
    fn a_leader_missing_from_the_brokers_is_ignored() {
        let mut metadata = Metadata::default();
        metadata.update(response(1, 5, 3));
        let mut without = response(1, 6, 2);
        without.brokers.retain(|broker| broker.node_id != 5);
        metadata.update(without);
        assert_eq!(metadata.leader("t", 0), None);
        metadata.update(response(1, 6, 4));
        assert_eq!(metadata.leader("t", 0).unwrap().id, BrokerId(6));
    }

    #[test]
    fn a_response_without_the_topic_changes_its_available_partitions() {
        let mut metadata = Metadata::default();
        metadata.update(response(1, 5, 3));
        assert_eq!(*metadata.topic("t").unwrap().choice.available, [0]);
        let (leader, mut others) = (metadata.nodes[&5].clone(), response(1, 5, 3));
        others.topics.clear();
        others.brokers.remove(0);
        metadata.update(others);
        assert!(metadata.topic("t").unwrap().choice.available.is_empty());
        metadata.add_node(&leader);
        assert_eq!(*metadata.topic("t").unwrap().choice.available, [0]);
    }

    #[test]
    fn an_older_leader_epoch_is_ignored_unless_the_topic_is_new() {
        let mut metadata = Metadata::default();
        metadata.update(response(1, 5, 3));
        metadata.update(response(1, 6, 2));
        assert_eq!(metadata.leader("t", 0).unwrap().id, BrokerId(5));
        metadata.update(response(2, 7, 0));
        assert_eq!(metadata.leader("t", 0).unwrap().id, BrokerId(7));
        assert_eq!(metadata.topic_name(Uuid(2)), Some("t"));
    }

    #[test]
    fn a_topic_with_an_error_is_removed_and_its_error_kept() {
        let mut metadata = Metadata::default();
        metadata.update(response(1, 5, 3));
        let mut gone = response(1, 5, 3);
        gone.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        metadata.update(gone);
        assert!(metadata.topic("t").is_none());
        assert_eq!(metadata.topic_error("t"), Some(ErrorCode::UnknownTopicOrPartition));
    }

    #[test]
    fn a_partition_may_have_no_leader() {
        let mut metadata = Metadata::default();
        metadata.update(response(1, -1, 3));
        assert_eq!(metadata.leader("t", 0), None);
        assert_eq!(metadata.topic("t").unwrap().partition_count(), 1);
    }
}
