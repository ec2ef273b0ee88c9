//! The changes from one image to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicId};
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord, PartitionChangeRecord};

use crate::Notes;
use crate::brokers::BrokerRegistration;
use crate::configs::{ConfigResource, ResourceType};
use crate::controllers::ControllerRegistration;
use crate::image::Image;
use crate::topics::{PartitionRegistration, TopicImage};
use crate::views::{VIEW_FILTER, VIEW_SOURCE, View};
use crate::{deleted, shrink};

/// How many earlier partitions of its topic a partition is compared with.
const NEIGHBOURS_MAX: usize = 24;

/// A record that contradicts the image. The log or this code is wrong, so the process must stop.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReplayError {
    /// The topic does not exist.
    #[error("a record contains the unknown topic id {0}")]
    UnknownTopic(TopicId),
    /// The partition does not exist.
    #[error("a record changes partition {1} of topic id {0}, which does not exist")]
    UnknownPartition(TopicId, i32),
    /// The broker is not registered.
    #[error("a record changes broker {0}, which is not registered")]
    UnknownBroker(i32),
    /// The resource type is unknown.
    #[error("a record sets `{1}` on a resource of the unknown type {0}")]
    UnknownResource(i8, String),
    /// A transaction marker is in the wrong place.
    #[error("a metadata transaction {0}")]
    Transaction(&'static str),
}

/// The change of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopicChange {
    /// The topic is new, or some of its partitions are new or changed. Contains their indexes.
    Changed(BTreeSet<i32>),
    /// The topic was deleted. Contains its last state.
    Removed(Arc<TopicImage>),
}

/// An image to which records are applied.
#[derive(Clone, Debug)]
pub struct Delta {
    image: Image,
    /// The changed topics, by id.
    pub topics: BTreeMap<TopicId, TopicChange>,
    /// The resources with changed settings.
    pub configs: BTreeSet<ConfigResource>,
    /// The topics whose notes of a deletion may have begun, changed or ended.
    pub deletions: BTreeSet<TopicId>,
    /// Whether any broker registration changed.
    pub brokers_changed: bool,
    /// Whether any controller registration changed.
    pub controllers_changed: bool,
}

impl Delta {
    /// Starts with a copy of `image`.
    #[must_use]
    pub fn new(image: &Image) -> Self {
        Self::from(image.clone())
    }

    /// Like [`Self::new`], for an image that is not needed any more. Changes are made in place.
    #[must_use]
    pub fn from(image: Image) -> Self {
        Self {
            image,
            topics: BTreeMap::new(),
            configs: BTreeSet::new(),
            deletions: BTreeSet::new(),
            brokers_changed: false,
            controllers_changed: false,
        }
    }

    /// The image after the records so far.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the new image, which ends at `end_offset`, and the changes.
    #[must_use]
    pub fn finish(mut self, end_offset: Offset, epoch: LeaderEpoch) -> (Image, Changes) {
        self.image.end_offset = end_offset;
        self.image.epoch = epoch;
        let changes = Changes {
            topics: self.topics,
            configs: self.configs,
            deletions: self.deletions,
            brokers_changed: self.brokers_changed,
            controllers_changed: self.controllers_changed,
        };
        (self.image, changes)
    }

    /// Applies a record.
    ///
    /// # Errors
    /// The record contradicts the image.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        use MetadataRecord as R;
        match record {
            R::RegisterBroker(_)
            | R::UnregisterBroker(_)
            | R::BrokerRegistrationChange(_)
            | R::FenceBroker(_)
            | R::UnfenceBroker(_) => self.replay_broker(record),
            R::Topic(_) | R::Partition(_) | R::PartitionChange(_) | R::RemoveTopic(_) => {
                self.replay_topic(record)
            }
            R::RegisterController(record) => {
                self.controllers_changed = true;
                let registration = ControllerRegistration::from(record);
                Arc::make_mut(&mut self.image.controllers)
                    .insert(registration.id, Arc::new(registration));
                Ok(())
            }
            R::UnregisterController(record) => {
                self.controllers_changed = true;
                Arc::make_mut(&mut self.image.controllers).remove(&BrokerId(record.controller_id));
                Ok(())
            }
            R::ClearElr(record) => {
                self.clear_elr(&record.topic_name);
                Ok(())
            }
            R::Config(record) => self.replay_config(record),
            R::FeatureLevel(record) => {
                let features = Arc::make_mut(&mut self.image.features);
                match record.feature_level {
                    0 => features.remove(&record.name),
                    level => features.insert(record.name.clone(), level),
                };
                Ok(())
            }
            R::ProducerIds(record) => {
                self.image.next_producer_id = record.next_producer_id;
                Ok(())
            }
            R::NoOp(_) => Ok(()),
            R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => {
                Err(ReplayError::Transaction("marker reached the image"))
            }
            other => {
                let kept = Arc::make_mut(&mut self.image.opaque).replay(other);
                assert!(kept, "every type of record is applied or kept");
                Ok(())
            }
        }
    }

    fn replay_broker(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        use MetadataRecord as R;
        match record {
            R::RegisterBroker(record) => self.put_broker(BrokerRegistration::from(record)),
            R::UnregisterBroker(record) => {
                self.brokers_changed = true;
                Arc::make_mut(&mut self.image.brokers).remove(&BrokerId(record.broker_id));
            }
            R::BrokerRegistrationChange(record) => {
                let changed = self.broker(record.broker_id)?.changed_by(record);
                self.put_broker(changed);
            }
            R::FenceBroker(record) => self.set_fenced(record.id, true)?,
            R::UnfenceBroker(record) => self.set_fenced(record.id, false)?,
            _ => {}
        }
        Ok(())
    }

    fn replay_topic(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        use MetadataRecord as R;
        match record {
            R::Topic(record) => {
                let name: Arc<str> = record.name.as_str().into();
                let view = View::of(self.image.configs.of(&ConfigResource::topic(&name)));
                let partitions = BTreeMap::new();
                let shrunk = shrink::parse_shrunk(&self.image.configs, &name, record.topic_id);
                let topic = TopicImage { name, id: record.topic_id, partitions, view, shrunk };
                Arc::make_mut(&mut self.image.topics).insert(topic);
                self.topics.insert(record.topic_id, TopicChange::Changed(BTreeSet::new()));
                Ok(())
            }
            R::Partition(record) => {
                let registration = PartitionRegistration::from(record);
                self.put_partition(record.topic_id, record.partition_id, registration)
            }
            R::PartitionChange(record) => {
                let (topic, index) = (record.topic_id, record.partition_id);
                let known = self.image.topics.by_id(topic);
                let known = known.ok_or(ReplayError::UnknownTopic(topic))?;
                let partition = known.partitions.get(&index);
                let partition = partition.ok_or(ReplayError::UnknownPartition(topic, index))?;
                let changed = partition.changed_by(record);
                self.put_partition(topic, index, changed)
            }
            R::RemoveTopic(record) => self.remove_topic(record.topic_id),
            _ => Ok(()),
        }
    }

    fn replay_config(&mut self, record: &ConfigRecord) -> Result<(), ReplayError> {
        let unknown = || ReplayError::UnknownResource(record.resource_type, record.name.clone());
        let kind = ResourceType::from_wire(record.resource_type).ok_or_else(unknown)?;
        let resource = ConfigResource { kind, name: record.resource_name.as_str().into() };
        if deleted::is_note(record) {
            Arc::make_mut(&mut self.image.deleted).replay(record);
            self.deletions.extend(deleted::topic_of_head(record));
        } else {
            Arc::make_mut(&mut self.image.configs).replay(&resource, record);
        }
        if kind == ResourceType::Topic
            && [VIEW_SOURCE, VIEW_FILTER, shrink::OFFSETS].contains(&record.name.as_str())
            && let Some(id) = self.image.topics.by_name(&resource.name).map(|topic| topic.id)
            && let Some(topic) = Arc::make_mut(&mut self.image.topics).by_id_mut(id)
        {
            topic.view = View::of(self.image.configs.of(&resource));
            topic.shrunk = shrink::parse_shrunk(&self.image.configs, &resource.name, id);
        }
        self.configs.insert(resource);
        Ok(())
    }

    fn broker(&self, id: i32) -> Result<&BrokerRegistration, ReplayError> {
        let broker = self.image.brokers.get(&BrokerId(id));
        broker.map(Arc::as_ref).ok_or(ReplayError::UnknownBroker(id))
    }

    fn put_broker(&mut self, registration: BrokerRegistration) {
        self.brokers_changed = true;
        let brokers = Arc::make_mut(&mut self.image.brokers);
        brokers.insert(registration.id, Arc::new(registration));
    }

    fn set_fenced(&mut self, id: i32, fenced: bool) -> Result<(), ReplayError> {
        let changed = BrokerRegistration { fenced, ..self.broker(id)?.clone() };
        self.put_broker(changed);
        Ok(())
    }

    fn put_partition(
        &mut self,
        topic_id: TopicId,
        index: i32,
        registration: PartitionRegistration,
    ) -> Result<(), ReplayError> {
        let topics = Arc::make_mut(&mut self.image.topics);
        let topic = topics.by_id_mut(topic_id).ok_or(ReplayError::UnknownTopic(topic_id))?;
        // The partitions of a large topic repeat a few assignments. Shared, they take a tenth of the memory.
        let mut neighbours = topic.partitions.range(..index).rev().take(NEIGHBOURS_MAX);
        let same = neighbours
            .find(|(_, other)| ***other == registration)
            .map(|(_, other)| Arc::clone(other));
        topic.partitions.insert(index, same.unwrap_or_else(|| Arc::new(registration)));
        let change = self.topics.entry(topic_id);
        match change.or_insert_with(|| TopicChange::Changed(BTreeSet::new())) {
            TopicChange::Changed(indexes) => {
                indexes.insert(index);
                Ok(())
            }
            TopicChange::Removed(_) => Err(ReplayError::UnknownTopic(topic_id)),
        }
    }

    fn remove_topic(&mut self, topic_id: TopicId) -> Result<(), ReplayError> {
        let removed = Arc::make_mut(&mut self.image.topics).remove(topic_id);
        let removed = removed.ok_or(ReplayError::UnknownTopic(topic_id))?;
        let resource = ConfigResource::topic(&removed.name);
        Arc::make_mut(&mut self.image.configs).remove_resource(&resource);
        self.configs.insert(resource);
        self.topics.insert(topic_id, TopicChange::Removed(removed));
        Ok(())
    }

    /// Clears the ELRs of a topic, or of all topics if `name` is empty. Each affected partition
    /// gets a new partition epoch.
    fn clear_elr(&mut self, name: &str) {
        let named = |topic: &&Arc<TopicImage>| name.is_empty() || &*topic.name == name;
        let has_elr = |partition: &PartitionRegistration| {
            !partition.elr.is_empty() || !partition.last_known_elr.is_empty()
        };
        let mut cleared = Vec::new();
        for topic in self.image.topics.iter().filter(named) {
            for (index, partition) in &topic.partitions {
                if has_elr(partition) {
                    let forget = PartitionChangeRecord {
                        eligible_leader_replicas: Some(Vec::new()),
                        last_known_elr: Some(Vec::new()),
                        ..PartitionChangeRecord::default()
                    };
                    cleared.push((topic.id, *index, partition.changed_by(&forget)));
                }
            }
        }
        for (topic_id, index, partition) in cleared {
            self.put_partition(topic_id, index, partition).expect("the partition was just listed");
        }
    }
}

/// The changes that a broker must handle when it gets a new image.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// The changed topics, by id.
    pub topics: BTreeMap<TopicId, TopicChange>,
    /// The resources with changed settings.
    pub configs: BTreeSet<ConfigResource>,
    /// The topics whose notes of a deletion may have begun, changed or ended.
    pub deletions: BTreeSet<TopicId>,
    /// Whether any broker registration changed.
    pub brokers_changed: bool,
    /// Whether any controller registration changed.
    pub controllers_changed: bool,
}

impl Changes {
    /// The differences between two images, if the records between them are not available.
    #[must_use]
    pub fn between(before: &Image, after: &Image) -> Self {
        let mut changes = Self { brokers_changed: true, ..Self::default() };
        for topic in before.topics.iter().filter(|topic| after.topics.by_id(topic.id).is_none()) {
            changes.topics.insert(topic.id, TopicChange::Removed(Arc::clone(topic)));
        }
        for topic in after.topics.iter() {
            let known = before.topics.by_id(topic.id);
            let is_new = |index: &i32| {
                let known = known.and_then(|known| known.partitions.get(index));
                known != topic.partitions.get(index)
            };
            let changed: BTreeSet<_> = topic.partitions.keys().copied().filter(is_new).collect();
            if !changed.is_empty() {
                changes.topics.insert(topic.id, TopicChange::Changed(changed));
            }
        }
        let resources = before.configs.iter().chain(after.configs.iter());
        changes.configs = resources.map(|(resource, _)| resource.clone()).collect();
        if before.deleted != after.deleted {
            changes.configs.insert(Notes::Deletions.resource());
            changes.deletions = before.deleted.ids().chain(after.deleted.ids()).collect();
        }
        changes
    }

    /// Adds later changes.
    pub fn extend(&mut self, later: Self) {
        for (topic, change) in later.topics {
            match (self.topics.get_mut(&topic), change) {
                (Some(TopicChange::Changed(known)), TopicChange::Changed(more)) => {
                    known.extend(more)
                }
                (_, change) => {
                    self.topics.insert(topic, change);
                }
            }
        }
        self.configs.extend(later.configs);
        self.deletions.extend(later.deletions);
        self.brokers_changed |= later.brokers_changed;
        self.controllers_changed |= later.controllers_changed;
    }
}

#[cfg(test)]
mod tests {
    use kalda_protocol::stored::metadata::{
        ClearElrRecord, ConfigRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
        ZkMigrationStateRecord,
    };

    use super::*;

    fn topic(id: u128, name: &str) -> MetadataRecord {
        let topic_id = TopicId::from_bytes(id.to_be_bytes());
        MetadataRecord::Topic(TopicRecord { name: name.into(), topic_id })
    }

    fn partition(id: u128, partition_id: i32) -> MetadataRecord {
        MetadataRecord::Partition(PartitionRecord {
            topic_id: TopicId::from_bytes(id.to_be_bytes()),
            partition_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            ..PartitionRecord::default()
        })
    }

    fn replay(records: &[MetadataRecord]) -> Delta {
        let mut delta = Delta::new(&Image::default());
        for record in records {
            delta.replay(record).unwrap();
        }
        delta
    }

    #[test]
    fn the_leader_epoch_increases_only_if_a_change_contains_the_leader() {
        let id = TopicId::from_bytes(7u128.to_be_bytes());
        let change = |leader| {
            MetadataRecord::PartitionChange(PartitionChangeRecord {
                topic_id: id,
                partition_id: 0,
                leader,
                ..PartitionChangeRecord::default()
            })
        };
        let delta = replay(&[topic(7, "t"), partition(7, 0), change(1), change(-2)]);
        let registration = &delta.image().topics.by_name("t").unwrap().partitions[&0];
        assert_eq!(registration.leader_epoch, LeaderEpoch(1));
        assert_eq!(registration.partition_epoch.0, 2);
    }

    #[test]
    fn clearing_the_elr_increases_the_partition_epoch() {
        let with_elr = MetadataRecord::Partition(PartitionRecord {
            topic_id: TopicId::from_bytes(7u128.to_be_bytes()),
            partition_id: 1,
            replicas: vec![1, 2],
            isr: vec![1],
            leader: 1,
            leader_epoch: 4,
            partition_epoch: 9,
            eligible_leader_replicas: Some(vec![2]),
            ..PartitionRecord::default()
        });
        let clear = MetadataRecord::ClearElr(ClearElrRecord { topic_name: "t".into() });
        let delta = replay(&[topic(7, "t"), partition(7, 0), with_elr, clear]);
        let partitions = &delta.image().topics.by_name("t").unwrap().partitions;
        assert!(partitions[&1].elr.is_empty());
        assert_eq!((partitions[&1].leader_epoch.0, partitions[&1].partition_epoch.0), (4, 10));
        assert_eq!(partitions[&0].partition_epoch.0, 0);
    }

    #[test]
    fn deleting_a_topic_removes_its_settings() {
        let config = MetadataRecord::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: Some("1".into()),
        });
        let topic_id = TopicId::from_bytes(7u128.to_be_bytes());
        let remove = MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id });
        let delta = replay(&[topic(7, "t"), partition(7, 0), config, remove]);
        assert!(delta.image().topics.is_empty());
        assert_eq!(delta.image().configs.iter().count(), 0);
        assert!(matches!(delta.topics[&topic_id], TopicChange::Removed(_)));
    }

    #[test]
    fn an_image_can_be_restored_from_its_records() {
        let one = replay(&[topic(7, "t"), partition(7, 0), partition(7, 1), topic(8, "u")]);
        let again = replay(&one.image().to_records());
        assert_eq!(one.image(), again.image());
    }

    /// The log contains all states of a migration, from the wait for the brokers to the end.
    #[test]
    fn a_migration_from_zookeeper_is_over_with_its_last_record() {
        let state = |zk_migration_state| {
            MetadataRecord::ZkMigrationState(ZkMigrationStateRecord { zk_migration_state })
        };
        let is_migrating =
            |records: &[MetadataRecord]| replay(records).image().is_migrating_from_zookeeper();
        assert!(!is_migrating(&[state(0)]));
        assert!(is_migrating(&[state(2)]));
        assert!(is_migrating(&[state(2), state(1)]));
        let done = [state(2), state(1), state(3)];
        assert!(!is_migrating(&done));
        // Kafka 3.9 needs this record.
        assert_eq!(replay(&done).image().to_records(), [state(3)]);
    }

    #[test]
    fn a_partition_without_its_topic_is_an_error() {
        let mut delta = Delta::new(&Image::default());
        assert!(matches!(delta.replay(&partition(9, 0)), Err(ReplayError::UnknownTopic(_))));
    }
}
