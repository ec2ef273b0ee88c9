//! Keeps a broker without the settings of the object store out of the ISRs of tiered and diskless topics.
//!
//! As their leader it could not serve the clients. As a mere member it could become the last one, and then no
//! other replica would be eligible.

use kalda_metadata::{ConfigMap, ConfigResource, DISKLESS_ENABLE, TopicImage};
use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::partition_updates::{BrokerChange, TopicRules};
use crate::tiered_topics::{ENABLE, is_true};
use crate::{Controller, Refusal};

const SETTINGS: [&str; 2] = [ENABLE, DISKLESS_ENABLE];

/// Where a topic has its records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Disks,
    ObjectStore,
}

impl Storage {
    pub(crate) fn of(settings: &ConfigMap) -> Self {
        Self::with(|name| settings.get(name).is_some_and(|it| is_true(it)))
    }

    fn with(is_on: impl Fn(&str) -> bool) -> Self {
        if SETTINGS.into_iter().any(is_on) { Self::ObjectStore } else { Self::Disks }
    }
}

impl Controller<'_> {
    pub(crate) fn storage_of(&self, topic: &TopicImage) -> Storage {
        let resource = ConfigResource::topic(&topic.name);
        Storage::with(|name| self.image.configs.value(&resource, name).is_some_and(is_true))
    }

    /// Whether a broker has the settings for `storage`. Apache Kafka does not say, and is trusted.
    pub(crate) fn can_use(&self, id: BrokerId, storage: Storage) -> bool {
        storage == Storage::Disks
            || self
                .image
                .brokers
                .get(&id)
                .is_none_or(|it| it.has_object_store() || !it.level().is_kalda())
    }

    /// Refuses `new` settings for the topic `name` that one of its replicas could not serve.
    pub(crate) fn check_replicas_have_store(
        &self,
        name: &str,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let storage = Storage::of(new);
        let topic = self.image.topics.by_name(name).filter(|it| self.storage_of(it) != storage);
        let mut replicas =
            topic.iter().flat_map(|it| it.partitions.values()).flat_map(|it| &it.replicas);
        replicas.find(|id| !self.can_use(**id, storage)).map_or(Ok(()), |id| Err(lacks_store(*id)))
    }

    /// Takes a broker out of at most `most` ISRs that it cannot serve. An only replica is still in them after a crash.
    pub(crate) fn leave_unserved(&self, id: BrokerId, most: usize) -> Vec<MetadataRecord> {
        if self.can_use(id, Storage::ObjectStore) {
            return Vec::new();
        }
        let in_store = SETTINGS.into_iter().flat_map(|name| self.image.topics_with(name));
        let topics: std::collections::BTreeMap<_, _> =
            in_store.filter(|(_, value)| is_true(value)).map(|(it, _)| (it.id, it)).collect_tree();
        let changes = topics.into_values().flat_map(|topic| {
            let rules = TopicRules::new(self).of(topic);
            let in_sync = topic.partitions.iter().filter(move |(_, it)| it.isr.contains(&id));
            in_sync.filter_map(move |(index, it)| {
                self.update(topic, *index, it, rules, BrokerChange::Leaves(id))
            })
        });
        changes.take(most).collect()
    }
}

pub(crate) fn lacks_store(id: BrokerId) -> Refusal {
    let text = format!(
        "The topic needs the object store on broker {id}. Restart it with remote.log.storage.system.enable=true and rsm.config.storage.url."
    );
    Refusal::new(ErrorCode::InvalidConfig, text)
}
