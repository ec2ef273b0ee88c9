//! Creates and deletes topics.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{NewTopic, Operation as Right, ResourceKind, TopicRef};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::conflicts::Feature;
use kalda_extensions::state::change::command;
use kalda_extensions::state::deleted::Selection;
use kalda_inspect::calls::{ask_any, questions};
use kalda_model::{CollectTree as _, Tree as _};
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::{Actor, Done, Error, Named, Preview, Result, kinds, units};

const TOPICS_PER_REQUEST: usize = 500;

/// The outcome for each topic of a request. A topic without one must be sent again by itself.
pub type Outcomes = BTreeMap<String, Option<kalda_client::Error>>;

/// A new topic. What it leaves out has the default of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[allow(missing_docs, reason = "the fields of CreateTopics")]
pub struct Wanted {
    pub name: String,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub settings: BTreeMap<String, String>,
}

/// Creates topics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Create {
    /// All are checked before the first is created.
    pub topics: Vec<Wanted>,
    /// Whether a topic that exists is left as it is.
    pub if_not_exists: bool,
}

/// Deletes topics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delete {
    /// A topic with views needs these too.
    pub topics: Vec<Named>,
}

impl From<NewTopic> for Wanted {
    fn from(new: NewTopic) -> Self {
        Self {
            name: new.name,
            partitions: new.partitions,
            replicas: new.replication_factor,
            settings: new.configs,
        }
    }
}

impl Wanted {
    fn as_new(&self) -> NewTopic {
        let plain = |(name, value): (&String, &String)| (name.clone(), units::plain(name, value));
        NewTopic {
            name: self.name.clone(),
            partitions: self.partitions,
            replication_factor: self.replicas,
            assignments: Vec::new(),
            configs: self.settings.iter().map(plain).collect_tree(),
        }
    }
}

impl Steps for Create {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        check_distinct(self.topics.iter().map(|topic| &topic.name))?;
        let (admin, mut missing) = (actor.admin(), Vec::new());
        let all = Vec::from_iter(self.topics.iter().map(Wanted::as_new));
        let outcomes = check_together(&admin, &all).await;
        for topic in all {
            let checked = match outcomes.get(&topic.name) {
                Some(None) => Ok(()),
                _ => check(&admin, &topic).await,
            };
            match checked {
                Err(error)
                    if self.if_not_exists
                        && error.code() == Some(ErrorCode::TopicAlreadyExists) =>
                {
                    preview.notes.push(format!("The topic {} exists.", topic.name));
                }
                checked => missing.push(checked.map(|()| topic)?),
            }
        }
        crate::totals::check(&admin, &Vec::from_iter(&missing)).await?;
        for NewTopic { name, .. } in &missing {
            if kinds::is_internal(name) {
                preview.losses.push(format!("_schemas and the names that begin with __ are for the state of the cluster, so {name} can get in its way."));
            }
            preview.effect(
                ["Created", "create"],
                format!("topic {name}"),
                json!({ "topic": name }),
            );
        }
        self.topics = missing.into_iter().map(Wanted::from).collect();
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (admin, all) = (actor.admin(), Vec::from_iter(self.topics.iter().map(Wanted::as_new)));
        let outcomes = send_together(&admin, &all, false).await;
        // The effects of the topics that exist by now come first, because a failure cuts off the rest.
        let is_created = |name: &str| outcomes.get(name).is_some_and(Option::is_none);
        done.effects.sort_by_key(|effect| !effect.data["topic"].as_str().is_some_and(is_created));
        done.completed = all.iter().filter(|topic| is_created(&topic.name)).count();
        for topic in all.iter().filter(|topic| !is_created(&topic.name)) {
            admin.create_topic(topic, false).await?;
            done.completed += 1;
        }
        Ok(())
    }
}

/// Whether the controller would create a topic.
///
/// # Errors
/// It would not.
pub async fn check(admin: &Admin, topic: &NewTopic) -> kalda_client::Result<()> {
    admin.create_topic(topic, true).await
}

/// The same for many topics, with few requests.
pub async fn check_together(admin: &Admin, topics: &[NewTopic]) -> Outcomes {
    send_together(admin, topics, true).await
}

async fn send_together(admin: &Admin, topics: &[NewTopic], validate_only: bool) -> Outcomes {
    let mut outcomes = Outcomes::new();
    // The client's own request for one topic has retries, and waits until the brokers know the topic.
    for some in topics.chunks(TOPICS_PER_REQUEST).filter(|_| validate_only || topics.len() > 1) {
        let request = CreateTopicsRequest {
            topics: some.iter().map(creatable).collect(),
            validate_only,
            timeout_ms: 30_000,
        };
        let response = async { admin.random_connection().await?.call(&request).await };
        for result in response.await.into_iter().flat_map(|response| response.topics) {
            outcomes.insert(
                result.name,
                kalda_client::Error::from_code(result.error_code, result.error_message),
            );
        }
    }
    outcomes
}

pub(crate) fn creatable(topic: &NewTopic) -> CreatableTopic {
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
    };
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        configs: topic.configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    }
}

impl Steps for Delete {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        check_distinct(self.topics.iter().map(|topic| &topic.name))?;
        let admin = actor.admin();
        for topic in &mut self.topics {
            topic.check_is_of_users("topics --delete")?;
            topic.follow(&admin).await?;
            preview.need(&admin, Right::Delete, (ResourceKind::Topic, &topic.name)).await?;
        }
        let (all, names) = (
            kinds::all(&admin).await?,
            BTreeSet::of(self.topics.iter().map(|topic| topic.name.clone())),
        );
        let unknown = kinds::Kind::default();
        let kind_of = |topic: &Named| all.get(&topic.name).unwrap_or(&unknown);
        // The controller keeps a topic while it has views.
        self.topics.sort_by_key(|topic| !kind_of(topic).has(Feature::View));
        let keeps_deleted =
            ask_any(&admin, &questions::deleted(&Selection::Names(BTreeSet::new())))
                .await?
                .is_some();
        for topic in &self.topics {
            let (name, kind) = (&topic.name, kind_of(topic));
            if kind.is_protected() {
                return refuse(format!(
                    "{name} is protected. Remove its setting deletion.protection first."
                ));
            }
            if let Some(view) = kind.views.iter().find(|view| !names.contains(*view)) {
                return refuse(format!(
                    "The view {view} shows the records of {name}. Delete the view too, or neither."
                ));
            }
            preview.effect(
                ["Deleted", "delete"],
                format!("topic {name}"),
                json!({ "topic": name }),
            );
            preview.losses.push(match kind.view().0 {
                Some(source) => format!("This deletes the view {name} and the offsets of its groups. The records stay in {source}."),
                None => format!("This deletes all records of {name} and the offsets of its groups."),
            });
            preview.notes.extend(
                kind.has(Feature::Table)
                    .then(|| format!("The Iceberg table of {name} keeps its rows.")),
            );
            preview.notes.extend(
                kind.has(Feature::Mirror).then(|| {
                    format!("The mirror copies {name} again, if its source still has it.")
                }),
            );
            preview.undo.extend(
                keeps_deleted.then(|| command("topic undelete", &[name], topic.id_option())),
            );
        }
        preview.targets.clone_from(&self.topics);
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        for topic in &self.topics {
            let by_name = || TopicRef::Name(topic.name.clone());
            actor
                .admin()
                .delete_topic(topic.topic_id()?.map_or_else(by_name, TopicRef::Id))
                .await?;
            done.completed += 1;
        }
        Ok(())
    }
}

fn check_distinct<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> Result<()> {
    if names.len() > BTreeSet::of(names).len() {
        return Err(Error::Invalid("A name is there twice.".to_owned()));
    }
    Ok(())
}
