//! The state of the cluster at one offset of the metadata log.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::settings::DELETION_PROTECTION;
use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid};
use kalda_protocol::stored::metadata::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord,
    FeatureLevelRecord, MetadataRecord, ProducerIdsRecord, TopicRecord, UserScramCredentialRecord,
};

use crate::brokers::BrokerRegistration;
use crate::configs::{ConfigsImage, ResourceType};
use crate::controllers::ControllerRegistration;
use crate::deleted::DeletionNotes;
use crate::opaque::{OpaqueRecords, acl_key, scram_key, token_key};
use crate::topics::{TopicImage, TopicsImage};

/// The metadata of a cluster as an immutable value. Clones share all data.
#[derive(Clone, PartialEq, Debug)]
pub struct Image {
    /// The end offset (exclusive) of the last record.
    pub end_offset: Offset,
    /// The epoch of the last record.
    pub epoch: LeaderEpoch,
    /// The finalized level of each feature.
    pub features: Arc<BTreeMap<String, i16>>,
    /// The registered brokers.
    pub brokers: Arc<BTreeMap<BrokerId, Arc<BrokerRegistration>>>,
    /// The registered controllers.
    pub controllers: Arc<BTreeMap<BrokerId, Arc<ControllerRegistration>>>,
    /// The topics.
    pub topics: Arc<TopicsImage>,
    /// The dynamic settings, without the notes about deleted topics.
    pub configs: Arc<ConfigsImage>,
    pub(crate) deleted: Arc<DeletionNotes>,
    /// The first producer id that was not allocated yet.
    pub next_producer_id: i64,
    pub(crate) opaque: Arc<OpaqueRecords>,
}

impl Default for Image {
    fn default() -> Self {
        Self {
            end_offset: Offset::ZERO,
            epoch: LeaderEpoch::UNKNOWN,
            features: Arc::default(),
            brokers: Arc::default(),
            controllers: Arc::default(),
            topics: Arc::default(),
            configs: Arc::default(),
            deleted: Arc::default(),
            next_producer_id: 0,
            opaque: Arc::default(),
        }
    }
}

impl Image {
    /// The records that restore this image: the content of a snapshot. Feature levels come first,
    /// beginning with `metadata.version`, because it determines the format of the others.
    #[must_use]
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        let level = |name: &String, level: &i16| FeatureLevelRecord {
            name: name.clone(),
            feature_level: *level,
        };
        let (first, rest): (Vec<_>, Vec<_>) =
            self.features.iter().partition(|(name, _)| *name == METADATA_VERSION);
        for (name, feature_level) in first.into_iter().chain(rest) {
            records.push(MetadataRecord::FeatureLevel(level(name, feature_level)));
        }
        for broker in self.brokers.values() {
            records.push(MetadataRecord::RegisterBroker(broker.to_record()));
        }
        for controller in self.controllers.values() {
            records.push(MetadataRecord::RegisterController(controller.to_record()));
        }
        for topic in self.topics.iter() {
            let name = topic.name.to_string();
            records.push(MetadataRecord::Topic(TopicRecord { name, topic_id: topic.id }));
            for (index, partition) in &topic.partitions {
                records.push(MetadataRecord::Partition(partition.to_record(topic.id, *index)));
            }
        }
        for (resource, settings) in self.configs.iter() {
            for (name, value) in settings.iter() {
                records.push(MetadataRecord::Config(ConfigRecord {
                    resource_type: resource.kind as i8,
                    resource_name: resource.name.to_string(),
                    name: name.clone(),
                    value: Some(value.clone()),
                }));
            }
        }
        records.extend(self.deleted.to_records().map(MetadataRecord::Config));
        if self.next_producer_id > 0 {
            records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
                broker_id: -1,
                broker_epoch: -1,
                next_producer_id: self.next_producer_id,
            }));
        }
        records.extend(self.opaque.iter().cloned());
        records
    }

    /// Whether nobody may delete this topic or its records.
    #[must_use]
    pub fn is_protected(&self, topic: &str) -> bool {
        let value = self.configs.value(&crate::ConfigResource::topic(topic), DELETION_PROTECTION);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// The topics that have this setting themselves, with its value.
    pub fn topics_with<'a>(
        &'a self,
        setting: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a str)> {
        let of_topics = self.configs.iter().filter(|it| it.0.kind == ResourceType::Topic);
        of_topics.filter_map(move |(topic, settings)| {
            let value = settings.get(setting)?;
            Some((self.topics.by_name(&topic.name)?, value.as_str()))
        })
    }

    /// The client quotas.
    pub fn client_quotas(&self) -> impl Iterator<Item = &ClientQuotaRecord> {
        self.opaque.iter().filter_map(|record| match record {
            MetadataRecord::ClientQuota(quota) => Some(quota),
            _ => None,
        })
    }

    /// The SCRAM credential of a user.
    #[must_use]
    pub fn scram_credential(
        &self,
        user: &str,
        mechanism: i8,
    ) -> Option<&UserScramCredentialRecord> {
        match self.opaque.get(&scram_key(user, mechanism))? {
            MetadataRecord::UserScramCredential(credential) => Some(credential),
            _ => None,
        }
    }

    /// The SCRAM credentials of all users.
    pub fn scram_credentials(&self) -> impl Iterator<Item = &UserScramCredentialRecord> {
        self.opaque.iter().filter_map(|record| match record {
            MetadataRecord::UserScramCredential(credential) => Some(credential),
            _ => None,
        })
    }

    /// The delegation tokens, also those that have expired.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &DelegationTokenRecord> {
        self.opaque.iter().filter_map(|record| match record {
            MetadataRecord::DelegationToken(token) => Some(token),
            _ => None,
        })
    }

    /// The delegation token with this id.
    #[must_use]
    pub fn delegation_token(&self, id: &str) -> Option<&DelegationTokenRecord> {
        match self.opaque.get(&token_key(id))? {
            MetadataRecord::DelegationToken(token) => Some(token),
            _ => None,
        }
    }

    /// The access control entries, by id.
    pub fn acls(&self) -> impl Iterator<Item = &AccessControlEntryRecord> {
        self.opaque.iter().filter_map(|record| match record {
            MetadataRecord::AccessControlEntry(acl) => Some(acl),
            _ => None,
        })
    }

    /// Whether an access control entry with this id exists. Entries never change.
    #[must_use]
    pub fn has_acl(&self, id: Uuid) -> bool {
        self.opaque.get(&acl_key(id)).is_some()
    }

    /// Whether both images share their access control entries, credentials and quotas. False does
    /// not mean that they differ.
    #[must_use]
    pub fn shares_security_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.opaque, &other.opaque)
    }

    /// Whether a migration of the cluster from ZooKeeper is in progress. Only Kafka 3.9 can
    /// complete it.
    #[must_use]
    pub fn is_migrating_from_zookeeper(&self) -> bool {
        matches!(self.opaque.zk_migration_state(), 1 | 2)
    }

    /// The level of `metadata.version`; 0 before the first record.
    #[must_use]
    pub fn metadata_version(&self) -> i16 {
        self.feature(METADATA_VERSION)
    }

    /// The finalized level of a feature; 0 if there is none.
    #[must_use]
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or_default()
    }
}

/// The version of the metadata records.
const METADATA_VERSION: &str = "metadata.version";
