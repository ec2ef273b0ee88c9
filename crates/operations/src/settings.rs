//! Changes the settings of a topic, a group or brokers, and adds partitions.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::BrokerId;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ConfigSource, ResourceType};
use kalda_extensions::conflicts::Feature;
use kalda_extensions::settings::is_topic_state;
use kalda_extensions::state::change::command;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::kinds;
use crate::names::unknown_word;
use crate::operation::Steps;
use crate::{Actor, Done, Error, Named, Preview, Result, retention, units};

/// Whose settings change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Owner {
    /// A topic.
    Topic(Named),
    /// A group, which need not exist yet.
    Group(String),
    /// The id of a broker, or nothing for the default of all brokers.
    Broker(String),
    /// A subscription to the metrics of clients.
    ClientMetrics(String),
}

/// Changes settings, and adds partitions.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Alter {
    /// Whose settings change.
    pub owner: Owner,
    /// The new values. A setting without one gets its default again.
    #[serde(default)]
    pub values: BTreeMap<String, Option<String>>,
    /// The new number of partitions of a topic.
    pub partitions: Option<i32>,
    /// Whether the names come from a program, and not from a person who may misspell one.
    #[serde(skip)]
    pub trusts_names: bool,
}

impl Owner {
    /// The owner of a resource. `id` is that of a topic.
    #[must_use]
    pub fn of(ConfigResource { kind, name }: ConfigResource, id: Option<String>) -> Self {
        match kind {
            ResourceType::Topic => Self::Topic(Named { name, id }),
            ResourceType::Group => Self::Group(name),
            ResourceType::ClientMetrics => Self::ClientMetrics(name),
            ResourceType::Broker | ResourceType::BrokerLogger => Self::Broker(name),
        }
    }

    fn resource(&self) -> ConfigResource {
        let (kind, name) = match self {
            Self::Topic(topic) => (ResourceType::Topic, &topic.name),
            Self::Group(name) => (ResourceType::Group, name),
            Self::Broker(name) => (ResourceType::Broker, name),
            Self::ClientMetrics(name) => (ResourceType::ClientMetrics, name),
        };
        ConfigResource { kind, name: name.clone() }
    }

    fn title(&self) -> String {
        match self {
            Self::Topic(topic) => format!("topic {}", topic.name),
            Self::Group(name) => format!("group {name}"),
            Self::Broker(name) if name.is_empty() => "brokers".to_owned(),
            Self::Broker(name) => format!("broker {name}"),
            Self::ClientMetrics(name) => format!("subscription {name}"),
        }
    }
}

impl Alter {
    /// Changes that a person has typed.
    #[must_use]
    pub fn typed(owner: Owner, values: BTreeMap<String, Option<String>>) -> Self {
        Self { owner, values, partitions: None, trusts_names: false }
    }

    /// Changes that a program has chosen.
    pub fn chosen(
        owner: Owner,
        values: impl IntoIterator<Item = (impl Into<String>, Option<String>)>,
    ) -> Self {
        let values = values.into_iter().map(|(name, value)| (name.into(), value)).collect();
        Self { trusts_names: true, ..Self::typed(owner, values) }
    }

    /// Whether its plan can have a loss. A caller with thousands of changes plans only these in advance.
    #[must_use]
    pub fn can_destroy(&self) -> bool {
        self.values.keys().any(|name| retention::KEYS.iter().any(|key| name.ends_with(key)))
    }

    fn changes(&self) -> Vec<ConfigChange> {
        let change = |(name, value): (&String, &Option<String>)| ConfigChange {
            name: name.clone(),
            value: value.clone(),
            op: if value.is_some() { AlterOp::Set } else { AlterOp::Delete },
        };
        self.values.iter().map(change).collect()
    }

    /// Brokers accept the removal of any name.
    async fn check_names(&self, admin: &Admin, preview: &mut Preview) -> Result<()> {
        if let Owner::Broker(id) = &self.owner {
            let mut running = admin.nodes().await?.into_iter().map(|node| node.id);
            let Some(broker) = running.find(|broker| id.is_empty() || broker.to_string() == *id)
            else {
                return Err(Error::Missing(format!(
                    "The {} does not run. `kalda broker list` shows the brokers.",
                    self.owner.title()
                )));
            };
            let set = self.values.iter().filter(|(_, value)| value.is_some());
            check_broker_names(admin, broker, set.map(|(name, _)| name.as_str())).await?;
        }
        let known = admin.describe_configs(&self.owner.resource()).await?;
        let mut undo = Vec::new();
        for (name, value) in &self.values {
            let entry = known.iter().find(|entry| entry.name == *name);
            if entry.is_none() && value.is_none() {
                return Err(Error::Missing(format!(
                    "{name} is not a setting of the {}.",
                    self.owner.title()
                )));
            }
            let old = entry
                .filter(|entry| entry.source == ConfigSource::DynamicTopic)
                .and_then(|entry| entry.value.as_ref());
            undo.push(
                old.map_or(format!("--unset={name}"), |old| format!("--config={name}={old}")),
            );
        }
        if let Owner::Topic(topic) = &self.owner {
            preview.undo.push(command(
                "topic alter",
                &[&topic.name],
                undo.into_iter().chain(topic.id_option()),
            ));
        }
        Ok(())
    }

    async fn plan_partitions(&mut self, admin: &Admin, preview: &mut Preview) -> Result<()> {
        let Some(count) = self.partitions else { return Ok(()) };
        let Owner::Topic(Named { name, .. }) = &self.owner else {
            return Err(Error::Invalid("Only a topic has partitions.".to_owned()));
        };
        let present = admin.partition_counts(std::slice::from_ref(name)).await?.remove(name);
        if Some(count) < present {
            return refuse(format!(
                "For fewer partitions, run: kalda topic shrink {name} --partitions {count}"
            ));
        }
        if Some(count) == present {
            self.partitions = None;
            return Ok(());
        }
        // The brokers would accept them, and then the mirror could not be switched.
        if kinds::of(admin, name).await?.has(Feature::Mirror) {
            return refuse(format!(
                "{name} is the copy of a mirror; run `kalda mirror switch` first."
            ));
        }
        preview
            .notes
            .push("Producers then send most keys to another partition than before.".to_owned());
        Ok(admin.check_partitions(name, count, &[]).await?)
    }

    async fn plan_losses(&self, admin: &Admin, preview: &mut Preview) {
        match retention::loss(admin, &self.owner.resource(), &self.changes()).await {
            Ok(loss) => loss.into_iter().for_each(|loss| preview.side_effect(loss)),
            Err(error) => preview.side_effect(format!(
                "The brokers may delete stored records, which cannot be checked now ({error})."
            )),
        }
        if self
            .values
            .get("iceberg.retention.ms")
            .is_some_and(|value| value.as_ref().is_some_and(|ms| ms != "-1"))
        {
            preview.losses.push("This can delete rows of the table.".to_owned());
        }
    }
}

impl Steps for Alter {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        if self.values.is_empty() && self.partitions.is_none() {
            return Err(Error::Invalid("Name a change with -c, --unset or -p.".to_owned()));
        }
        let admin = actor.admin();
        for (name, value) in &mut self.values {
            *value = value.as_deref().map(|value| units::plain(name, value));
        }
        if let Owner::Topic(topic) = &mut self.owner {
            topic.follow(&admin).await?;
            preview.targets.push(topic.clone());
        }
        let (title, names) =
            (self.owner.title(), Vec::from_iter(self.values.keys().map(String::as_str)));
        let (what, data) = match &self.owner {
            Owner::Topic(topic) => {
                let settings = self.values.iter().map(|(name, value)| {
                    format!("{name}={}", value.as_deref().unwrap_or("default"))
                });
                let parts = Vec::from_iter(
                    self.partitions
                        .map(|count| format!("{count} partitions"))
                        .into_iter()
                        .chain(settings),
                );
                (
                    format!("{title} to {}", parts.join(", ")),
                    json!({ "topic": topic.name, "partitions": self.partitions, "configs": self.values }),
                )
            }
            // The values of brokers include passwords.
            Owner::Broker(id) => (
                format!("{} of the {title}", names.join(", ")),
                json!({ "id": id.parse::<i32>().ok(), "settings": names }),
            ),
            Owner::Group(name) | Owner::ClientMetrics(name) => (
                format!("{} of the {title}", names.join(", ")),
                json!({ "group": name, "settings": names }),
            ),
        };
        preview.effect(["Changed", "change"], what, data);
        // Partitions cannot be taken back, so both changes are checked first.
        self.plan_partitions(&admin, preview).await?;
        if !self.values.is_empty() {
            let is_of_broker = matches!(self.owner, Owner::Broker(_));
            // A request for a broker that does not run would wait for it.
            if !self.trusts_names && is_of_broker {
                self.check_names(&admin, preview).await?;
            }
            admin.check_configs(&self.owner.resource(), &self.changes()).await?;
            if !self.trusts_names && !is_of_broker {
                self.check_names(&admin, preview).await?;
            }
            self.plan_losses(&admin, preview).await;
        }
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        let (admin, resource) = (actor.admin(), self.owner.resource());
        if !self.values.is_empty() {
            admin.alter_configs(&resource, &self.changes()).await?;
        }
        if let Some(count) = self.partitions {
            admin.create_partitions(&resource.name, count, &[]).await?;
        }
        Ok(())
    }
}

/// Refuses unknown settings for a broker that runs. Brokers accept any name, because it could belong to a plug-in.
///
/// # Errors
/// A name is unknown, or the broker does not respond.
pub async fn check_broker_names(
    admin: &Admin,
    broker: BrokerId,
    mut names: impl Iterator<Item = &str>,
) -> kalda_client::Result<()> {
    let entries = admin
        .describe_configs(&ConfigResource { kind: ResourceType::Broker, name: broker.to_string() })
        .await?;
    let known = Vec::from_iter(entries.iter().map(|entry| entry.name.as_str()));
    let is_known = |name: &str| {
        let is_of_listener = name.starts_with("listener.name.");
        is_temporary(name)
            || known.iter().any(|known| name == *known || is_of_listener && name.ends_with(known))
    };
    match names.find(|name| !is_known(name)) {
        Some(name) => Err(kalda_client::Error::InvalidArgument(unknown_word(name, &known))),
        None => Ok(()),
    }
}

/// Whether moves, mirrors, erasures, shrinks and maintenance set this for a while. Such settings are neither exported nor removed.
#[must_use]
pub fn is_temporary(key: &str) -> bool {
    let others = [
        "leader.deprioritized.list",
        kalda_extensions::settings::DECOMMISSIONED,
        "cordoned.log.dirs",
        "replica.alter.log.dirs.io.max.bytes.per.second",
    ];
    let throttle = key.strip_prefix("leader.").or(key.strip_prefix("follower."));
    matches!(throttle, Some("replication.throttled.rate" | "replication.throttled.replicas"))
        || others.contains(&key)
        || is_topic_state(key)
}
