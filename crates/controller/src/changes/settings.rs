//! The entries for settings and quotas, with their old and new values.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::settings::{Class, is_of_backup_or_mirror};
use kalda_extensions::state::change::{Change, Command, Kind, command};
use kalda_metadata::Notes;
use kalda_metadata::{ConfigResource, ResourceType};
use kalda_model::TopicId;
use kalda_protocol::stored::metadata::{ClientQuotaRecord, MetadataRecord};

use crate::Controller;
use crate::alter_configs::find_key;

/// The mirror keeps its progress in these settings of the brokers.
const OF_MIRROR: [&str; 4] =
    ["mirror.copied.", "mirror.producer.ids", "mirror.source.history", "mirror.switched.groups"];

/// A setting with its old and its new value.
struct Edit<'a> {
    name: &'a str,
    old: Option<&'a str>,
    new: Option<&'a str>,
    is_secret: bool,
}

impl Controller<'_> {
    pub(super) fn setting_changes(&self, records: &[MetadataRecord]) -> Vec<Change> {
        let mut edits = BTreeMap::<ConfigResource, Vec<Edit<'_>>>::new();
        let (mut created, mut changes) = (BTreeSet::new(), Vec::new());
        for record in records {
            match record {
                MetadataRecord::Topic(topic) => drop(created.insert(topic.name.as_str())),
                MetadataRecord::ClientQuota(quota) => changes.push(self.quota_change(quota)),
                MetadataRecord::Config(config) => {
                    let Some(kind) = ResourceType::from_wire(config.resource_type) else {
                        continue;
                    };
                    let resource =
                        ConfigResource { kind, name: config.resource_name.as_str().into() };
                    let (name, new) = (config.name.as_str(), config.value.as_deref());
                    let old = self.image.configs.value(&resource, name);
                    let is_new = kind == ResourceType::Topic && created.contains(&*resource.name);
                    if old != new && !is_new && is_of_users(&resource, name) {
                        let key = find_key(&resource, name).ok().flatten();
                        let is_secret = key.is_none_or(|key| key.is_sensitive())
                            || [old, new].into_iter().flatten().any(has_login);
                        edits.entry(resource).or_default().push(Edit { name, old, new, is_secret });
                    }
                }
                _ => {}
            }
        }
        changes.extend(edits.iter().map(|(resource, edits)| {
            let topic = self
                .image
                .topics
                .by_name(&resource.name)
                .filter(|_| resource.kind == ResourceType::Topic);
            setting_change(resource, topic.map(|topic| topic.id), edits)
        }));
        changes
    }

    fn quota_change(&self, quota: &ClientQuotaRecord) -> Change {
        let is_same = |known: &&ClientQuotaRecord| {
            known.key == quota.key
                && known.entity.len() == quota.entity.len()
                && known.entity.iter().all(|part| quota.entity.contains(part))
        };
        let old = self.image.client_quotas().find(is_same).map(|known| known.value.to_string());
        let (mut owners, mut options) = (Vec::new(), Vec::new());
        for part in &quota.entity {
            let (kind, name) = (&part.entity_type, part.entity_name.as_deref());
            owners.push(format!("{kind} {}", name.unwrap_or("(default)")));
            options.push(format!("--entity-type={}s", kind.trim_end_matches("-id")));
            options.push(
                name.map_or("--entity-default".into(), |name| format!("--entity-name={name}")),
            );
        }
        let (key, new) = (&quota.key, (!quota.remove).then(|| quota.value.to_string()));
        options.push(match &old {
            Some(old) => format!("--add-config={key}={old}"),
            None => format!("--delete-config={key}"),
        });
        let edit = Edit { name: key, old: old.as_deref(), new: new.as_deref(), is_secret: false };
        let text = format!("changed the quotas of {}: {}", owners.join(" with "), edit.text());
        Change::new(Kind::Settings, &text, vec![command("configs --alter", &[], options)])
    }
}

impl Edit<'_> {
    fn text(&self) -> String {
        let [old, new] = [self.old, self.new].map(|value| match value {
            None => "(default)",
            Some(_) if self.is_secret => "(hidden)",
            Some(value) => value,
        });
        format!("{} {old} -> {new}", self.name)
    }

    /// The option that restores the old value. `None` if that is a secret, or if a command of its own manages it.
    fn undo(&self) -> Option<String> {
        match self.old {
            _ if is_of_backup_or_mirror(self.name) => None,
            None => Some(format!("--unset={}", self.name)),
            Some(_) if self.is_secret => None,
            Some(old) => Some(format!("--config={}={old}", self.name)),
        }
    }
}

fn setting_change(
    resource: &ConfigResource,
    topic_id: Option<TopicId>,
    edits: &[Edit<'_>],
) -> Change {
    let name = &*resource.name;
    let (owner, verb, operands): (String, _, &[&str]) = match resource.kind {
        ResourceType::Topic => (format!("the topic {name}"), Some("topic alter"), &[name]),
        ResourceType::Group => (format!("the group {name}"), Some("group alter"), &[name]),
        ResourceType::ClientMetrics => (format!("the subscription {name}"), None, &[]),
        _ if name.is_empty() => ("all brokers".to_owned(), Some("broker alter --all"), &[]),
        _ => (format!("broker {name}"), Some("broker alter"), &[name]),
    };
    let options: Option<Vec<String>> =
        edits.iter().map(Edit::undo).chain(topic_id.map(|id| Some(format!("--id={id}")))).collect();
    let undo: Option<Command> = verb.zip(options).map(|(verb, all)| command(verb, operands, all));
    let edits = Vec::from_iter(edits.iter().map(Edit::text)).join(", ");
    Change::new(Kind::Settings, &format!("changed {owner}: {edits}"), Vec::from_iter(undo))
}

/// Whether a value is a URL that may have a password or a signature.
fn has_login(value: &str) -> bool {
    value.split_once("://").is_some_and(|(_, rest)| rest.contains(['@', '?']))
}

/// Nodes and tools keep the state of their work in other settings.
fn is_of_users(resource: &ConfigResource, name: &str) -> bool {
    match resource.kind {
        ResourceType::Topic => {
            !matches!(Class::of(name), Class::State | Class::Throttle)
                && !resource.name.starts_with(kalda_metadata::shrink::STAGING_PREFIX)
        }
        _ if Notes::of(resource).is_some() => false,
        _ => !OF_MIRROR.iter().any(|start| name.starts_with(start)),
    }
}
