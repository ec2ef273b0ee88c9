//! The state of a mirror: settings of all brokers, and two settings of each topic.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, TopicDescription};
use kalda_client::{Admin, Client, Properties, Uuid};
pub(super) use kalda_extensions::state::mirror::{FOLLOWING, ORIGIN, STATE, SWITCHED, SWITCHING};
use kalda_model::CollectTree as _;
use regex_lite::Regex;
use serde::{Deserialize, Serialize};

use super::{Host, progress};
use crate::cluster_state::{defaults, own_settings};
use crate::error::refuse;
use crate::locations::OF_MIRROR;
use crate::manifest::{OFFSETS_TOPIC, Settings};
use crate::save::LEFT_OUT;
use crate::{Error, Result};

const SERVERS: &str = OF_MIRROR[0];
const CLUSTER_ID: &str = "mirror.source.cluster.id";
const CONFIG_FILE: &str = OF_MIRROR[1];
const REGISTRY: &str = OF_MIRROR[2];
const TOPICS: &str = "mirror.topics";
const EXCLUDE: &str = "mirror.topics.exclude";
const SKIP: &str = "mirror.skip";
const PRODUCER_IDS: &str = "mirror.producer.ids";

/// How long a broker waits for the source before it reports a problem.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(15);

/// What a cluster mirrors. It has no secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MirrorPlan {
    /// The bootstrap servers of the source.
    pub servers: String,
    /// The id of the source.
    pub cluster_id: String,
    /// The file with the login at the source, on every broker.
    pub config_file: Option<String>,
    /// The URL of the schema registry of the source, if its schemas are copied over HTTP.
    pub registry: Option<String>,
    /// The pattern of the topics; `None` for all.
    pub topics: Option<String>,
    /// The pattern of the topics that are left out.
    pub exclude: Option<String>,
    /// `groups`, `acls` or `quotas`.
    pub skipped: BTreeSet<String>,
    /// The ids that the producers of the source have in the target.
    pub producer_ids: ProducerIds,
}

/// A range that no producer of the target gets. The id `n` of the source becomes `first + n`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ProducerIds {
    /// The first id.
    pub first: i64,
    /// The number of ids.
    pub count: i64,
}

/// Selects the topics of the source.
pub(super) struct Filter {
    topics: Option<Regex>,
    exclude: Option<Regex>,
}

impl MirrorPlan {
    /// The plan in the dynamic defaults of all brokers.
    #[must_use]
    pub fn of(settings: &Settings) -> Option<Self> {
        let text = |name| settings.get(name).filter(|value| !value.is_empty()).cloned();
        let (first, count) = settings.get(PRODUCER_IDS)?.split_once('+')?;
        let (first, count) = (first.parse().ok()?, count.parse().ok()?);
        (first >= 0 && i64::checked_add(first, count).is_some()).then_some(())?;
        Some(Self {
            servers: text(SERVERS)?,
            cluster_id: text(CLUSTER_ID)?,
            config_file: text(CONFIG_FILE),
            registry: text(REGISTRY),
            topics: text(TOPICS),
            exclude: text(EXCLUDE),
            skipped: text(SKIP).iter().flat_map(|it| it.split(',')).map(Into::into).collect_tree(),
            producer_ids: ProducerIds { first, count },
        })
    }

    /// The plan of a cluster.
    ///
    /// # Errors
    /// The cluster refuses, or cannot be reached.
    pub async fn read(target: &Admin) -> Result<Option<Self>> {
        Ok(Self::of(&own_settings(target, &defaults(), &drop).await?))
    }

    /// The settings that name servers and files.
    #[must_use]
    pub fn locations(&self) -> [(&'static str, Option<String>); 3] {
        [
            (SERVERS, Some(self.servers.clone())),
            (CONFIG_FILE, self.config_file.clone()),
            (REGISTRY, self.registry.clone()),
        ]
    }

    pub(super) async fn write(&self, target: &Admin) -> Result<()> {
        let ProducerIds { first, count } = self.producer_ids;
        let skipped = Vec::from_iter(self.skipped.iter().cloned()).join(",");
        let settings = [
            (SERVERS, Some(self.servers.clone())),
            (CLUSTER_ID, Some(self.cluster_id.clone())),
            (CONFIG_FILE, self.config_file.clone()),
            (REGISTRY, self.registry.clone()),
            (TOPICS, self.topics.clone()),
            (EXCLUDE, self.exclude.clone()),
            (SKIP, Some(skipped).filter(|it| !it.is_empty())),
            (PRODUCER_IDS, Some(format!("{first}+{count}"))),
        ];
        alter(target, &defaults(), settings).await
    }

    pub(super) async fn remove(target: &Admin) -> Result<()> {
        let names =
            [SERVERS, CLUSTER_ID, CONFIG_FILE, REGISTRY, TOPICS, EXCLUDE, SKIP, PRODUCER_IDS];
        alter(
            target,
            &defaults(),
            names.into_iter().chain(progress::SETTINGS).map(|name| (name, None)),
        )
        .await
    }

    /// Fails if the user may not write or remove a plan.
    pub(super) async fn check_right(target: &Admin) -> Result<()> {
        let change = ConfigChange { name: SKIP.to_owned(), value: None, op: AlterOp::Delete };
        let checked = target.check_configs(&defaults(), &[change]).await;
        checked.map_err(Error::about("the settings of all brokers"))
    }

    pub(super) fn has(&self, part: &str) -> bool {
        !self.skipped.contains(part)
    }

    pub(super) fn filter(&self) -> Result<Filter> {
        let whole = |pattern: &String| {
            Regex::new(&format!("^(?:{pattern})$"))
                .or_else(|error| refuse(format!("{pattern} is not a valid pattern: {error}")))
        };
        Ok(Filter {
            topics: self.topics.as_ref().map(whole).transpose()?,
            exclude: self.exclude.as_ref().map(whole).transpose()?,
        })
    }

    /// The settings in a broker's file with the login.
    pub(super) fn login(&self) -> Result<Properties> {
        let read = |path| {
            kalda_bucket::read_small_file(path)
                .or_else(|error| refuse(format!("{path} cannot be read: {error}")))
        };
        let file = self.config_file.as_deref().map(read).transpose()?;
        Ok(Properties::from_bytes(&file.unwrap_or_default()))
    }

    /// A broker's client of the source. No error quotes the file, because it has secrets.
    pub(super) fn connect(&self, host: &dyn Host) -> Result<Admin> {
        let mut login = self.login()?;
        let translated = kalda_operations::dialects::translate(&mut login).map_err(drop);
        let builder = Client::builder(&self.servers)
            .client_id("kalda-mirror")
            .environment(host.environment())
            .set("default.api.timeout.ms", &SOURCE_TIMEOUT.as_millis().to_string())
            .set("request.timeout.ms", &SOURCE_TIMEOUT.as_millis().to_string())
            .properties(login)
            .set("bootstrap.servers", &self.servers);
        translated.and_then(|()| builder.build().map_err(drop)).map(|client| client.admin()).or_else(|()| {
            refuse(format!(
                "a client cannot use {}: a setting is not valid, or needs a file or AWS credentials that this broker lacks",
                self.config_file.as_ref().unwrap_or(&self.servers)
            ))
        })
    }

    pub(super) fn origin_of(&self, topic: &TopicDescription) -> String {
        format!("{}/{}", self.cluster_id, topic.id)
    }

    /// Checks that a topic of the source is the one that the target has begun to copy.
    pub(super) fn check_origin<'a>(
        &self,
        origin: &str,
        topic: Option<&'a TopicDescription>,
    ) -> std::result::Result<&'a TopicDescription, &'static str> {
        // Kafka has topic ids from 2.8 on.
        let without_id = format!("{}/{}", self.cluster_id, Uuid::default());
        match topic {
            None => {
                Err("the source has deleted it or hides it, or the mirror no longer selects it")
            }
            Some(topic) if origin == self.origin_of(topic) || origin == without_id => Ok(topic),
            Some(_) => Err(
                "the source has deleted it and created it again; delete it here to copy the new one",
            ),
        }
    }
}

impl Filter {
    pub(super) fn selects(&self, topic: &TopicDescription) -> bool {
        let name = topic.name.as_str();
        !(topic.is_internal || name == OFFSETS_TOPIC || LEFT_OUT.contains(&name))
            && self.topics.as_ref().is_none_or(|it| it.is_match(name))
            && self.exclude.as_ref().is_none_or(|it| !it.is_match(name))
    }
}

/// Where a topic with these settings is copied from; `None` unless it follows a source.
#[must_use]
pub fn followed_origin(settings: &Settings) -> Option<&str> {
    let is_following = settings.get(STATE).is_some_and(|state| state == FOLLOWING);
    is_following.then(|| settings.get(ORIGIN).map_or("", String::as_str))
}

pub(super) async fn cluster_id(admin: &Admin) -> Result<String> {
    let id = admin.describe_cluster().await?.cluster_id.filter(|id| !id.is_empty());
    Ok(id.unwrap_or_else(|| "unknown".to_owned()))
}

/// Adds items to a list, or removes them.
pub(super) async fn alter_list(
    target: &Admin,
    resource: &ConfigResource,
    name: &str,
    op: AlterOp,
    items: &[impl ToString],
) -> Result<()> {
    if items.is_empty() {
        return Ok(());
    }
    let value = Some(Vec::from_iter(items.iter().map(ToString::to_string)).join(","));
    let change = [ConfigChange { name: name.into(), value, op }];
    target.alter_configs(resource, &change).await.map_err(Error::about(name))
}

/// Sets the settings that have a value, and removes the others.
pub(super) async fn alter(
    target: &Admin,
    resource: &ConfigResource,
    settings: impl IntoIterator<Item = (impl Into<String>, Option<String>)>,
) -> Result<()> {
    let changes = settings.into_iter().map(|(name, value)| {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        ConfigChange { name: name.into(), value, op }
    });
    let changes: Vec<_> = changes.collect();
    if changes.is_empty() {
        return Ok(());
    }
    target.alter_configs(resource, &changes).await.map_err(Error::about("settings"))
}
