//! Gives topics the replicas that they lack because they were created in a smaller cluster: internal ones, and the first
//! of those that have the default number of replicas.
//!
//! A controller need not have the settings of the brokers, so a broker names the wanted number in its heartbeats. The
//! topic grows by one replica at a time, with ordinary reassignments. If an operator has chosen its number of replicas
//! in a request, a note says so, and the topic stays as it is.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::Notes;
use kalda_metadata::config::{MIN_INSYNC_REPLICAS, broker_key};
use kalda_metadata::{ConfigResource, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, TopicId};
use kalda_protocol::messages::alter_partition_reassignments::ReassignablePartition;
use kalda_protocol::messages::broker_heartbeat::WantedReplicas;
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Controller;
use crate::partition_updates::TopicRules;
use crate::reassignments::FactorChange;

/// The cluster cannot work without these. Other names with `__` do not count, because users can choose them.
const OF_BROKERS: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata"];
/// A setting of broker -1, followed by the name of a topic. The value is the id of that topic.
const CHOSEN: &str = "replicas.chosen.";

/// A setting of broker -1, followed by the id of a topic that has got fewer replicas than a full cluster gives.
const BY_DEFAULT: &str = "replicas.default.";
/// So many of them are remembered. That covers the first start of a cluster, and costs a single node little.
const BY_DEFAULT_MAX: usize = 100;
/// The replicas that a topic gets by default in a cluster that is large enough.
const REPLICAS_BY_DEFAULT: usize = 3;

impl Controller<'_> {
    /// The note that lets a new topic with so many `replicas` by default grow with the cluster.
    pub(crate) fn note_default_replicas(
        &self,
        id: TopicId,
        replicas: usize,
        new_notes: usize,
    ) -> Option<MetadataRecord> {
        let is_due = replicas < REPLICAS_BY_DEFAULT
            && self.topics_by_default().count() + new_notes < BY_DEFAULT_MAX;
        is_due.then(|| {
            setting(&Notes::General.resource(), format!("{BY_DEFAULT}{id}"), String::new())
        })
    }

    /// The records that add one replica to each such topic, or that forget it.
    pub(crate) fn grow_default_topics(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for id in self.topics_by_default() {
            let Some(topic) = self.image.topics.by_id(id) else {
                records.extend(self.forget_default_replicas(id).filter(|_| self.image.is_gone(id)));
                continue;
            };
            match settled_factor(topic) {
                Some(REPLICAS_BY_DEFAULT..) => records.extend(self.forget_default_replicas(id)),
                Some(factor) if factor < self.image.default_replicas() => {
                    records.extend(
                        self.add_replicas(topic, factor, &self.balanced_brokers())
                            .unwrap_or_default(),
                    );
                }
                _ => {}
            }
        }
        records
    }

    /// The note for the topic `new`, which takes the place of `old`, if that one was still to grow.
    pub(crate) fn pass_on_default_replicas(
        &self,
        old: TopicId,
        new: TopicId,
    ) -> Option<MetadataRecord> {
        self.topics_by_default().find(|id| *id == old)?;
        Some(setting(&Notes::General.resource(), format!("{BY_DEFAULT}{new}"), String::new()))
    }

    fn topics_by_default(&self) -> impl Iterator<Item = TopicId> {
        let names =
            self.image.notes(Notes::General).range(BY_DEFAULT.to_owned()..).map(|(name, _)| name);
        names.map_while(|name| name.strip_prefix(BY_DEFAULT)?.parse().ok())
    }

    fn forget_default_replicas(&self, id: TopicId) -> Option<MetadataRecord> {
        let name = format!("{BY_DEFAULT}{id}");
        self.image.notes(Notes::General).get(&name)?;
        self.records_of(&Notes::General.resource(), [(name, None)].into()).pop()
    }

    /// Whether the brokers keep their own state in this topic.
    pub(crate) fn is_internal(&self, name: &str) -> bool {
        let key = broker_key("schema.registry.topic").expect("the key is in the table");
        let schemas = self.static_config.get(key.name).map(String::as_str).or(key.default);
        OF_BROKERS.contains(&name) || Some(name) == schemas
    }

    /// The record that keeps a topic from growing, because an operator has chosen its number of replicas.
    pub(crate) fn note_chosen_replicas(&self, name: &str, id: TopicId) -> Option<MetadataRecord> {
        if !self.is_internal(name) {
            return self.forget_default_replicas(id);
        }
        Some(setting(&Notes::General.resource(), format!("{CHOSEN}{name}"), id.to_string()))
    }

    /// The records that add one replica to the partitions with the fewest. There are none until the last step is
    /// complete and all replicas are in sync.
    pub(crate) fn grow_internal_topic(&self, wanted: &WantedReplicas) -> Vec<MetadataRecord> {
        let Some(topic) = self.image.topics.by_name(&wanted.topic) else { return Vec::new() };
        let chosen = self
            .image
            .configs
            .value(&Notes::General.resource(), &format!("{CHOSEN}{}", topic.name));
        let Some(factor) = settled_factor(topic) else { return Vec::new() };
        let brokers = self.balanced_brokers();
        if chosen == Some(&topic.id.to_string())
            || factor >= usize::try_from(wanted.replication_factor).unwrap_or(0)
        {
            return Vec::new();
        }
        let Some(mut records) = self.add_replicas(topic, factor, &brokers) else {
            return Vec::new();
        };
        // With the third replica, one can be spared. The two that are in sync already keep the topic writable.
        let resource = ConfigResource::topic(&topic.name);
        let is_lowered = self.image.configs.value(&resource, MIN_INSYNC_REPLICAS) == Some("1");
        if factor == 2 && is_lowered && wanted.min_insync_replicas >= 2 {
            records.push(setting(&resource, MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned()));
        }
        records
    }

    /// Adds one of `brokers` to each partition with `factor` replicas: in a new rack if possible, and the one with the
    /// fewest replicas of the topic. `None` if a partition is on all of them.
    fn add_replicas(
        &self,
        topic: &TopicImage,
        factor: usize,
        brokers: &BTreeSet<BrokerId>,
    ) -> Option<Vec<MetadataRecord>> {
        let mut counts = BTreeMap::<BrokerId, usize>::new();
        for id in topic.partitions.values().flat_map(|partition| &partition.replicas) {
            *counts.entry(*id).or_default() += 1;
        }
        let rack = |id: &BrokerId| self.image.brokers.get(id).map(|broker| &broker.rack);
        let (rules, mut records) = (TopicRules::new(self), Vec::new());
        for (index, partition) in &topic.partitions {
            let old = &partition.replicas;
            if old.len() > factor {
                continue;
            }
            let free = brokers.iter().filter(|id| !old.contains(id));
            let new = free.min_by_key(|id| {
                (old.iter().any(|other| rack(other) == rack(id)), counts.get(id).copied())
            })?;
            *counts.entry(*new).or_default() += 1;
            let replicas = Some(old.iter().chain([new]).map(|id| id.0).collect());
            let target = ReassignablePartition { partition_index: *index, replicas };
            records.extend(self.reassign(topic, &target, FactorChange::Allowed, &rules).ok()?);
        }
        Some(records)
    }
}

pub(crate) fn setting(resource: &ConfigResource, name: String, value: String) -> MetadataRecord {
    MetadataRecord::Config(ConfigRecord {
        resource_type: resource.kind as i8,
        resource_name: resource.name.to_string(),
        name,
        value: Some(value),
    })
}

/// The fewest replicas of a partition. `None` until the last step is complete and all replicas are in sync.
fn settled_factor(topic: &TopicImage) -> Option<usize> {
    let is_whole = |partition: &PartitionRegistration| {
        !partition.is_reassigning() && partition.isr.len() == partition.replicas.len()
    };
    let factors = topic.partitions.values().map(|partition| partition.replicas.len());
    factors.min().filter(|_| topic.partitions.values().all(|partition| is_whole(partition)))
}
