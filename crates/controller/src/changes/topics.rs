//! The entries for topics that are created, resized, erased in or deleted.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::settings::{ERASE_ORDERS, is_topic_state};
use kalda_extensions::state::change::{Change, Kind, command};
use kalda_metadata::{ConfigMap, ConfigResource, ResourceType, deleted};
use kalda_model::{TopicId, Tree as _};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;

impl Controller<'_> {
    pub(super) fn topic_changes(&self, records: &[MetadataRecord]) -> Vec<Change> {
        let (mut created, mut removed) = (BTreeMap::<TopicId, &str>::new(), Vec::new());
        // The new number of partitions, and the replicas of one of them.
        let mut shapes = BTreeMap::<TopicId, [usize; 2]>::new();
        let mut settings = BTreeMap::<&str, ConfigMap>::new();
        let (mut kept, mut forgotten) = (BTreeSet::new(), Vec::new());
        for record in records {
            match record {
                MetadataRecord::Topic(topic) => drop(created.insert(topic.topic_id, &topic.name)),
                MetadataRecord::RemoveTopic(topic) => {
                    removed.extend(self.image.topics.by_id(topic.topic_id));
                }
                MetadataRecord::Partition(partition) => {
                    let count = usize::try_from(partition.partition_id).unwrap_or(0) + 1;
                    let shape = shapes.entry(partition.topic_id).or_default();
                    *shape = [shape[0].max(count), partition.replicas.len()];
                }
                MetadataRecord::Config(config)
                    if config.resource_type == ResourceType::Topic as i8 =>
                {
                    let pair = config.value.clone().map(|value| (config.name.clone(), value));
                    settings.entry(&config.resource_name).or_default().extend(pair);
                }
                MetadataRecord::Config(config) => {
                    let id = deleted::topic_of_head(config);
                    if config.value.is_some() { kept.extend(id) } else { forgotten.extend(id) }
                }
                _ => {}
            }
        }
        let mut changes = Vec::new();
        let mut add = |name: &str, text: String, undo| {
            changes
                .extend((!self.is_of_nodes(name)).then(|| Change::new(Kind::Topics, &text, undo)));
        };
        for (id, shape @ [count, _]) in shapes {
            let known = self.image.topics.by_id(id).map(|topic| &*topic.name);
            let Some(name) = created.get(&id).copied().or(known) else { continue };
            // A shrink replaces a topic with another one of the same name.
            match self.image.topics.by_name(name).map(|old| old.partitions.len()) {
                None => {
                    let all = described(shape, &settings.remove(name).unwrap_or_default());
                    let undo = vec![command("topic delete", &[name], [format!("--id={id}")])];
                    let verb = if self.image.is_kept(id) { "undeleted" } else { "created" };
                    add(name, format!("{verb} the topic {name}: {all}"), undo);
                }
                Some(old) if old < count || created.contains_key(&id) => {
                    let text = format!("changed the partitions of {name}: {old} -> {count}");
                    add(name, text, Vec::new());
                }
                Some(_) => {}
            }
        }
        for (name, new) in &settings {
            let old = self.image.configs.value(&ConfigResource::topic(name), ERASE_ORDERS);
            let is_new = |order| !old.unwrap_or_default().split(',').any(|known| known == order);
            // An order has the hash of its key, so the entry has nothing of it.
            if new.get(ERASE_ORDERS).is_some_and(|orders| orders.split(',').any(is_new)) {
                add(name, format!("ordered an erasure in the topic {name}"), Vec::new());
            }
        }
        let replaced = BTreeSet::of(created.into_values());
        for topic in removed.into_iter().filter(|topic| !replaced.contains(&*topic.name)) {
            let replicas =
                topic.partitions.values().next().map_or(0, |one| one.replication_factor());
            let all = described([topic.partitions.len(), replicas], &self.settings_of(&topic.name));
            let undo = command("topic undelete", &[&topic.name], [format!("--id={}", topic.id)]);
            let undo = Vec::from_iter(kept.contains(&topic.id).then_some(undo));
            add(&topic.name, format!("deleted the topic {}: {all}", topic.name), undo);
        }
        let purged = forgotten.into_iter().filter(|id| self.image.is_kept(*id));
        for head in purged.filter_map(|id| self.image.deletion(id)) {
            add(&head.name, format!("purged the deleted topic {}", head.name), Vec::new());
        }
        changes
    }
}

/// What an operator needs to create the topic again. No setting of a topic is secret.
fn described([partitions, replicas]: [usize; 2], settings: &ConfigMap) -> String {
    let own = settings.iter().filter(|(name, _)| !is_topic_state(name));
    let own: String = own.map(|(name, value)| format!(", {name}={value}")).collect();
    format!("partitions={partitions}, replicas={replicas}{own}")
}
