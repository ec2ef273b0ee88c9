//! AlterConfigs and IncrementalAlterConfigs (KIP-339): settings of topics, brokers, groups and
//! client-metrics subscriptions, each resource independently (`ConfigurationControlManager`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_extensions::settings::{
    DELETION_PROTECTION, ERASE_ORDERS, TOPIC_RULE, is_of_backup_or_mirror, is_topic_state,
};
use kalda_extensions::state::past;
use kalda_extensions::state::queue::HELD_BY;
use kalda_extensions::state::store;
use kalda_metadata::Notes;
use kalda_metadata::client_metrics::read_patterns;
use kalda_metadata::config::{
    ConfigKey, ConfigType, MIN_INSYNC_REPLICAS, broker_key, client_metrics_key, custom_key,
    group_key, is_store_key, listener_dynamic_key, topic_key, topic_rule_key,
};
use kalda_metadata::{ConfigResource, ResourceType, TopicImage, VIEW_SOURCE};
use kalda_model::{BrokerId, CollectTree as _, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse as IncrementalResourceResponse,
    AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use kalda_protocol::stored::metadata::{
    ClearElrRecord, ConfigRecord, MetadataRecord, PartitionChangeRecord,
};

use crate::features::METADATA_VERSION_CORDONED;
use crate::topic_rules::{Policy, check_rule};
use crate::{Controller, Decision, Refusal};

/// The operations of IncrementalAlterConfigs, with their numbers in the request.
mod op {
    pub(super) const SET: i8 = 0;
    pub(super) const DELETE: i8 = 1;
    pub(super) const APPEND: i8 = 2;
    pub(super) const SUBTRACT: i8 = 3;
}

pub(crate) type Changes = BTreeMap<String, Option<String>>;

impl Controller<'_> {
    /// Handles IncrementalAlterConfigs. Returns no records with `validate_only`.
    #[must_use]
    pub fn incremental_alter_configs(
        &self,
        request: &IncrementalAlterConfigsRequest,
    ) -> Decision<IncrementalAlterConfigsResponse> {
        let mut records = Vec::new();
        let mut responses = Vec::new();
        let mut seen = BTreeSet::new();
        for asked in &request.resources {
            let first = seen.insert((asked.resource_type, asked.resource_name.as_str()));
            let decide = || -> Result<_, Refusal> {
                let resource = self.resource(asked.resource_type, &asked.resource_name, first)?;
                Ok((self.incremental_changes(&resource, &asked.configs)?, resource))
            };
            let note = self.store_note(asked).or_else(|| self.hold_note(asked));
            let note =
                note.or_else(|| self.withdrawal_note(asked)).or_else(|| self.change_note(asked));
            let decided = note.map_or_else(decide, Ok);
            let (code, message) = match decided {
                Ok((changes, resource)) => {
                    records.extend(self.records_of(&resource, changes));
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            responses.push(IncrementalResourceResponse {
                error_code: code.code(),
                error_message: message,
                resource_type: asked.resource_type,
                resource_name: asked.resource_name.clone(),
            });
        }
        if request.validate_only {
            records.clear();
        }
        let response = IncrementalAlterConfigsResponse {
            responses,
            ..IncrementalAlterConfigsResponse::default()
        };
        Decision { records, response }
    }

    /// Handles AlterConfigs, which replaces all settings of a resource: settings that are not in
    /// the request return to their defaults, except those of Kalda's own features.
    #[must_use]
    pub fn alter_configs(&self, request: &AlterConfigsRequest) -> Decision<AlterConfigsResponse> {
        let mut records = Vec::new();
        let mut responses = Vec::new();
        let mut seen = BTreeSet::new();
        for asked in &request.resources {
            let first = seen.insert((asked.resource_type, asked.resource_name.as_str()));
            let wanted = asked.configs.iter().map(|config| (&config.name, &config.value));
            let decided = self
                .resource(asked.resource_type, &asked.resource_name, first)
                .and_then(|resource| Ok((self.replacing_changes(&resource, wanted)?, resource)));
            let (code, message) = match decided {
                Ok((changes, resource)) => {
                    records.extend(self.records_of(&resource, changes));
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            responses.push(AlterConfigsResourceResponse {
                error_code: code.code(),
                error_message: message,
                resource_type: asked.resource_type,
                resource_name: asked.resource_name.clone(),
            });
        }
        if request.validate_only {
            records.clear();
        }
        let response = AlterConfigsResponse { responses, ..AlterConfigsResponse::default() };
        Decision { records, response }
    }

    /// A broker notes the id of the object store. With APPEND, the first id stays.
    fn store_note(&self, asked: &AlterConfigsResource) -> Option<(Changes, ConfigResource)> {
        let id = sent_note(asked, Notes::General, store::NOTE)
            .filter(|id| id.parse::<Uuid>().is_ok())?;
        let config = &asked.configs[0];
        let is_set = config.config_operation == op::SET || self.image.store_id().is_none();
        let change = is_set.then(|| (config.name.clone(), Some(id.to_owned())));
        Some((change.into_iter().collect_tree(), Notes::General.resource()))
    }

    fn resource(&self, kind: i8, name: &str, first: bool) -> Result<ConfigResource, Refusal> {
        if !first {
            let text = "Each resource must appear at most once.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        let Some(kind) = ResourceType::from_wire(kind) else {
            let text = format!("Unknown resource type {kind}");
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        };
        match kind {
            ResourceType::Topic if name.is_empty() => {
                let text = "Default topic resources are not allowed.";
                return Err(Refusal::new(ErrorCode::InvalidRequest, text));
            }
            ResourceType::Topic if self.image.topics.by_name(name).is_none() => {
                let text = format!("The topic '{name}' does not exist.");
                return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, text));
            }
            ResourceType::Broker if !name.is_empty() => {
                // A node that is only a controller also has broker settings.
                let is_node = |id: BrokerId| {
                    self.image.brokers.contains_key(&id)
                        || self.image.controllers.contains_key(&id)
                        || id == self.node
                };
                if !name.parse().is_ok_and(|id| is_node(BrokerId(id))) {
                    let text = format!("No node with id {name} found.");
                    return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, text));
                }
            }
            ResourceType::BrokerLogger => {
                let text =
                    "Log levels are set on the broker itself, not in the cluster's metadata.";
                return Err(Refusal::new(ErrorCode::InvalidRequest, text));
            }
            ResourceType::Group | ResourceType::ClientMetrics if name.is_empty() => {
                let text = "Default resources are not allowed.";
                return Err(Refusal::new(ErrorCode::InvalidRequest, text));
            }
            _ => {}
        }
        Ok(ConfigResource { kind, name: name.into() })
    }

    fn incremental_changes(
        &self,
        resource: &ConfigResource,
        configs: &[AlterableConfig],
    ) -> Result<Changes, Refusal> {
        let mut changes = Changes::new();
        for config in configs {
            let name = &config.name;
            let key = match find_key(resource, name)? {
                Some(key) => key,
                None if config.config_operation == op::DELETE => continue,
                None => return Err(unknown(resource, name)),
            };
            let value = match (config.config_operation, &config.value) {
                (op::DELETE, _) => None,
                (_, None) => {
                    let text = format!("Null value not supported for : {name}");
                    return Err(Refusal::new(ErrorCode::InvalidRequest, text));
                }
                (op::SET, Some(value)) => Some(value.clone()),
                (operation @ (op::APPEND | op::SUBTRACT), Some(value)) => {
                    if key.kind != ConfigType::List {
                        let text = format!(
                            "Can't {} to key {name} because its type is not LIST.",
                            if operation == op::APPEND { "APPEND" } else { "SUBTRACT" }
                        );
                        return Err(Refusal::new(ErrorCode::InvalidConfig, text));
                    }
                    Some(self.changed_list(resource, key, operation, value))
                }
                (operation, _) => {
                    let text = format!("Unknown operation type {operation}");
                    return Err(Refusal::new(ErrorCode::InvalidRequest, text));
                }
            };
            let value = value.filter(|list| name != ERASE_ORDERS || !list.is_empty());
            self.validate(resource.kind, key, value.as_deref())?;
            if changes.insert(name.clone(), value).is_some() {
                let text = "Error due to duplicate config keys".to_owned();
                return Err(Refusal::new(ErrorCode::InvalidRequest, text));
            }
        }
        self.check_together(resource, &changes).map(|()| changes)
    }

    /// Checks what does not follow from the type and the range of a single value.
    fn check_together(&self, resource: &ConfigResource, changes: &Changes) -> Result<(), Refusal> {
        for (name, value) in changes.iter().filter(|(name, _)| name.starts_with(TOPIC_RULE)) {
            value.iter().try_for_each(|text| check_rule(resource, name, text))?;
        }
        self.check_one_min_insync(resource, changes)?;
        self.check_group_bounds(resource, changes)?;
        self.check_group_sessions(resource, changes)?;
        self.check_defaults_of_protected(resource, changes)?;
        self.check_topic(resource, changes)
    }

    /// Checks the settings that a topic has after the changes.
    fn check_topic(&self, resource: &ConfigResource, changes: &Changes) -> Result<(), Refusal> {
        if resource.kind != ResourceType::Topic {
            return Ok(());
        }
        let old = self.image.configs.of(resource).map(|old| &**old);
        let mut new = old.cloned().unwrap_or_default();
        for (name, value) in changes {
            match value {
                Some(value) => new.insert(name.clone(), value.clone()),
                None => new.remove(name),
            };
        }
        let past = new.get(past::SETTING);
        if past.is_some() && past != old.and_then(|old| old.get(past::SETTING)) {
            let text = format!("Only the controller sets {}.", past::SETTING);
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        self.check_protection(&resource.name, old, &new)?;
        self.check_view_change(old, &new)?;
        crate::mirror_switch::check_step(&resource.name, old, changes)?;
        self.check_conflicts(&resource.name, old, &new)?;
        if let Some(source) = new.get(VIEW_SOURCE).and_then(|name| self.image.topics.by_name(name))
        {
            let is_new = |(name, value): &(&String, &String)| {
                old.and_then(|it| it.get(*name)) != Some(*value)
            };
            self.check_have_effect(source, new.iter().filter(is_new))?;
        }
        self.check_diskless(&resource.name, old, &new)?;
        self.check_table(&resource.name, old, &new)?;
        self.check_segments_stay_listed(&resource.name, old, &new)?;
        self.check_tiering(old, &new)?;
        self.check_replicas_have_store(&resource.name, &new)?;
        let first =
            self.image.topics.by_name(&resource.name).and_then(|it| it.partitions.values().next());
        let (replicas, none) = (first.map_or(1, |it| it.replication_factor()), BTreeMap::new());
        Policy::of(self).check_settings(&resource.name, replicas, old.or(Some(&none)), &new)
    }

    /// A session that is shorter than the heartbeat interval would remove every member.
    fn check_group_sessions(
        &self,
        resource: &ConfigResource,
        changes: &Changes,
    ) -> Result<(), Refusal> {
        let value = |name: &str| -> Option<i64> {
            let changed = changes.get(name).map(Option::as_deref);
            let own = changed.unwrap_or_else(|| self.image.configs.value(resource, name));
            let of_broker = || self.static_config.get(&format!("group.{name}")).map(String::as_str);
            own.or_else(of_broker).or(group_key(name)?.default)?.trim().parse().ok()
        };
        let changed = changes.keys().filter_map(|name| name.split_once('.'));
        for (kind, setting) in changed.filter(|_| resource.kind == ResourceType::Group) {
            let session = format!("{kind}.session.timeout.ms");
            let heartbeat = format!("{kind}.heartbeat.interval.ms");
            let is_meant = ["session.timeout.ms", "heartbeat.interval.ms"].contains(&setting);
            if is_meant && value(&session) <= value(&heartbeat) {
                let text = format!("{session} must be greater than {heartbeat}");
                return Err(Refusal::new(ErrorCode::InvalidConfig, text));
            }
        }
        Ok(())
    }

    fn changed_list(
        &self,
        resource: &ConfigResource,
        key: &ConfigKey,
        operation: i8,
        value: &str,
    ) -> String {
        let now = self.image.configs.value(resource, key.name);
        let now = now.or(key.default).unwrap_or_default();
        let mut items: Vec<&str> = now.split(',').filter(|item| !item.is_empty()).collect();
        for item in value.split(',').map(str::trim) {
            let known = items.contains(&item);
            match operation {
                op::APPEND if !known => items.push(item),
                op::SUBTRACT => items.retain(|other| *other != item),
                _ => {}
            }
        }
        items.join(",")
    }

    fn replacing_changes<'a>(
        &self,
        resource: &ConfigResource,
        wanted: impl Iterator<Item = (&'a String, &'a Option<String>)>,
    ) -> Result<Changes, Refusal> {
        let now = self.image.configs.of(resource);
        // A client that knows nothing of Kalda's own features must not end them.
        let stays = |name: &str| {
            is_topic_state(name)
                || is_of_backup_or_mirror(name)
                || name.starts_with(TOPIC_RULE)
                || name == DELETION_PROTECTION
                || name == HELD_BY
        };
        let names = now.into_iter().flat_map(|map| map.keys()).filter(|name| !stays(name));
        let mut changes: Changes = names.map(|name| (name.clone(), None)).collect_tree();
        for (name, value) in wanted {
            let key = find_key(resource, name)?.ok_or_else(|| unknown(resource, name))?;
            let value = value.clone().ok_or_else(|| {
                let text = format!("Null value not supported for : {name}");
                Refusal::new(ErrorCode::InvalidConfig, text)
            })?;
            self.validate(resource.kind, key, Some(&value))?;
            changes.insert(name.clone(), Some(value));
        }
        self.check_together(resource, &changes).map(|()| changes)
    }
}

impl Controller<'_> {
    pub(crate) fn records_of(
        &self,
        resource: &ConfigResource,
        changes: Changes,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if let Some(value) = changes.get(MIN_INSYNC_REPLICAS) {
            let now = self.image.configs.value(resource, MIN_INSYNC_REPLICAS);
            if now != value.as_deref() && self.elr_enabled() {
                records = self.forget_eligible(resource);
            }
        }
        if let Some(orders) = changes.get(ERASE_ORDERS) {
            records.extend(self.remember_closed_erasures(resource, orders.as_deref()));
            let before = self.image.configs.value(resource, ERASE_ORDERS);
            let both = [before, orders.as_deref()].map(Option::unwrap_or_default);
            let topic = self.image.topics.by_name(&resource.name);
            let remembered = topic
                .map(|topic| {
                    self.ledger_changes(
                        (&topic.name, topic.id, &self.image.past(&topic.name)),
                        both,
                    )
                })
                .unwrap_or_default();
            records.extend(self.records_of(&Notes::Erasures.resource(), remembered));
        }
        records.extend(changes.into_iter().map(|(name, value)| {
            MetadataRecord::Config(ConfigRecord {
                resource_type: resource.kind as i8,
                resource_name: resource.name.to_string(),
                name,
                value,
            })
        }));
        records
    }

    /// Clears the ELRs of the affected topics (KAFKA-16540), because they depend on the old
    /// `min.insync.replicas`: with a lower value the high watermark can advance without these
    /// replicas. Partitions without an ISR keep their ELR. Their high watermark cannot advance
    /// before one of these replicas leads, and no other replica could.
    fn forget_eligible(&self, resource: &ConfigResource) -> Vec<MetadataRecord> {
        let topic_name = match resource.kind {
            ResourceType::Topic => resource.name.to_string(),
            // An empty name means all topics.
            ResourceType::Broker => String::new(),
            _ => return Vec::new(),
        };
        let is_meant =
            |topic: &&Arc<TopicImage>| topic_name.is_empty() || *topic.name == *topic_name;
        let mut kept = Vec::new();
        let numbers = |ids: &[BrokerId]| Some(ids.iter().map(|id| id.0).collect());
        for topic in self.image.topics.iter().filter(is_meant) {
            for (index, partition) in &topic.partitions {
                let is_known = !partition.elr.is_empty() || !partition.last_known_elr.is_empty();
                if partition.isr.is_empty() && is_known {
                    kept.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
                        partition_id: *index,
                        topic_id: topic.id,
                        eligible_leader_replicas: numbers(&partition.elr),
                        last_known_elr: numbers(&partition.last_known_elr),
                        ..PartitionChangeRecord::default()
                    }));
                }
            }
        }
        let mut records = vec![MetadataRecord::ClearElr(ClearElrRecord { topic_name })];
        records.append(&mut kept);
        records
    }

    fn validate(
        &self,
        kind: ResourceType,
        key: &ConfigKey,
        value: Option<&str>,
    ) -> Result<(), Refusal> {
        if kind == ResourceType::Broker && !key.is_dynamic() {
            let text = format!("Cannot update these configs dynamically: [{}]", key.name);
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        if key.name == "cordoned.log.dirs"
            && self.image.metadata_version() < METADATA_VERSION_CORDONED
        {
            let text = "cordoned.log.dirs needs metadata.version 4.3-IV0".to_owned();
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        let Some(value) = value else { return Ok(()) };
        key.validate(value)
            .map_err(|invalid| Refusal::new(ErrorCode::InvalidConfig, invalid.to_string()))?;
        // A metadata record has no room for more.
        if key.name == ERASE_ORDERS && i16::try_from(value.len()).is_err() {
            let text = "The topic has too many open erasures, or too many partitions for one.";
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        if is_of_backup_or_mirror(key.name) && i16::try_from(value.len()).is_err() {
            let text = format!("The value of {} is too long.", key.name);
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        let mut entries = value.split(',').map(str::trim);
        if key.kind == ConfigType::List && !value.is_empty() && entries.any(str::is_empty) {
            let text = format!("Configuration '{}' values must not be empty.", key.name);
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        if kind == ResourceType::Group || key.name == HELD_BY {
            self.check_queue(key.name, value)?;
        }
        if kind == ResourceType::ClientMetrics {
            check_subscription(key.name, value)?;
        }
        Ok(())
    }

    /// Eligible leader replicas are safe only if all leaders of a topic have the same
    /// `min.insync.replicas`.
    fn check_one_min_insync(
        &self,
        resource: &ConfigResource,
        changes: &Changes,
    ) -> Result<(), Refusal> {
        let is_one_broker = resource.kind == ResourceType::Broker && !resource.name.is_empty();
        let is_set = changes.get(MIN_INSYNC_REPLICAS).is_some_and(Option::is_some);
        if is_one_broker && is_set && self.elr_enabled() {
            let text = format!(
                "{MIN_INSYNC_REPLICAS} cannot be set for a single broker while eligible leader replicas are enabled. Set it for topics or for all brokers."
            );
            return Err(Refusal::new(ErrorCode::InvalidConfig, text));
        }
        Ok(())
    }
}

/// Checks a setting of a client-metrics subscription (`ClientMetricsConfigs`).
fn check_subscription(name: &str, value: &str) -> Result<(), Refusal> {
    let interval_ms = value.trim().parse().unwrap_or(0);
    if name == "interval.ms" && !(100..=3_600_000).contains(&interval_ms) {
        let text = format!(
            "Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, text));
    }
    if name == "match"
        && let Err(pattern) = read_patterns(value)
    {
        let text = format!("Illegal client matching pattern: {pattern}");
        return Err(Refusal::new(ErrorCode::InvalidConfig, text));
    }
    Ok(())
}

/// The definition of a setting, or `None` if it is unknown.
pub(crate) fn find_key(
    resource: &ConfigResource,
    name: &str,
) -> Result<Option<&'static ConfigKey>, Refusal> {
    let found = match resource.kind {
        ResourceType::Topic => topic_key(name),
        ResourceType::Broker | ResourceType::BrokerLogger => match listener_dynamic_key(name) {
            Some(key) if resource.name.is_empty() && is_store_key(key) => {
                let text = format!(
                    "Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
                );
                return Err(Refusal::new(ErrorCode::InvalidRequest, text));
            }
            Some(key) => return Ok(Some(key)),
            None => broker_key(name).or_else(|| topic_rule_key(name)).or_else(|| custom_key(name)),
        },
        ResourceType::ClientMetrics => client_metrics_key(name),
        ResourceType::Group => group_key(name),
    };
    if found.is_some_and(is_store_key) {
        let text = format!(
            "These security configs can be dynamically updated only per-listener using the listener prefix: [{name}]"
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, text));
    }
    Ok(found)
}

fn unknown(resource: &ConfigResource, name: &str) -> Refusal {
    let kind = match resource.kind {
        ResourceType::Topic => "topic",
        ResourceType::Broker | ResourceType::BrokerLogger => "broker",
        ResourceType::ClientMetrics => "client metrics",
        ResourceType::Group => "group",
    };
    Refusal::new(ErrorCode::InvalidConfig, format!("Unknown {kind} config name: {name}"))
}

/// The value of a request with which a broker sends one note.
pub(crate) fn sent_note<'a>(
    asked: &'a AlterConfigsResource,
    set: Notes,
    name: &str,
) -> Option<&'a str> {
    let [config] = &asked.configs[..] else { return None };
    if Notes::named(asked.resource_type, &asked.resource_name) != Some(set) || config.name != name {
        return None;
    }
    config.value.as_deref()
}
