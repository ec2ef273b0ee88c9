//! Creates, changes, pauses and deletes a queue: a share group, its settings, and its hold on its topics.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ConfigSource, ResourceType};
use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_extensions::state::change::command;
use kalda_extensions::state::queue::{HELD_BY, PAUSED};
use kalda_inspect::lag::SHARE_RESET;
use kalda_inspect::polling::Polling;
use kalda_inspect::queue::{Counts, Partitions};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{PATIENCE, missing, start, summary};
use crate::error::refuse;
use crate::operation::Steps;
use crate::plan::counted;
use crate::settings::{Alter, Owner};
use crate::topics::{self, Wanted};
use crate::{Actor, Done, Error, Named, Preview, Result, groups};

/// Creates a share group with its settings, and its topic if that is missing.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Create {
    /// The id of the group.
    pub group: String,
    /// The name of the topic.
    pub topic: String,
    /// The settings of the group.
    pub settings: BTreeMap<String, String>,
}

/// Changes the settings of a queue, and gives it the holds that it lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Change {
    /// The id of the group.
    pub group: String,
    /// The new values. A setting without one gets its default again.
    pub settings: BTreeMap<String, Option<String>>,
    /// A topic that it reads from its first record on, unless it has begun to.
    pub topic: Option<String>,
}

/// Stops or resumes all deliveries.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pause {
    /// The id of the group.
    pub group: String,
    /// Whether it is paused afterwards.
    pub is_paused: bool,
}

/// Deletes a share group with its settings and its holds. Its topics stay.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Delete {
    /// The id of the group.
    pub group: String,
}

impl Create {
    fn steps(&self) -> (topics::Create, Alter) {
        let topics = vec![Wanted { name: self.topic.clone(), ..Wanted::default() }];
        let values = self.settings.iter().map(|(name, value)| (name, Some(value.clone())));
        (
            topics::Create { topics, if_not_exists: true },
            Alter::chosen(Owner::Group(self.group.clone()), values),
        )
    }

    /// `None` if the topic is missing. A user without the right to create topics can use one that exists.
    async fn partitions(&self, admin: &Admin) -> Result<Option<Vec<TopicPartition>>> {
        let count =
            admin.partition_counts(std::slice::from_ref(&self.topic)).await?.remove(&self.topic);
        Ok(count.map(|count| {
            (0..count).map(|index| TopicPartition::new(self.topic.as_str(), index)).collect()
        }))
    }

    /// The brokers learn of a new topic one after the other.
    async fn start(&self, admin: &Admin) -> Result<()> {
        let wait = Polling::start();
        loop {
            let started = match self.partitions(admin).await? {
                Some(all) => start(admin, &self.group, &all).await,
                None => Err(kalda_client::Error::from(ErrorCode::UnknownTopicOrPartition).into()),
            };
            match started {
                Err(Error::Cluster(error)) if error.is_retriable() && wait.waited() < PATIENCE => {
                    wait.pause().await
                }
                over => return over,
            }
        }
    }
}

impl Steps for Create {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (Self { group, topic, .. }, (mut creation, mut settings)) = (&*self, self.steps());
        if actor.admin().find_group(group).await?.is_some() {
            return refuse(format!(
                "The group {group} exists. `kalda queue alter` changes its settings, or gives it a topic."
            ));
        }
        settings.plan(actor, &mut Preview::default()).await?;
        let is_new = self.partitions(&actor.admin()).await?.is_none();
        if is_new {
            creation.plan(actor, &mut Preview::default()).await?;
        }
        let what =
            format!("queue {group} on the {}topic {topic}", if is_new { "new " } else { "" });
        preview.effect(["Created", "create"], what, json!({ "group": group, "topic": topic }));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (admin, (creation, settings)) = (actor.admin(), self.steps());
        if self.partitions(&admin).await?.is_none() {
            actor.run(creation).await?;
        }
        actor.run(settings).await?;
        // With offsets, the group has a lag and alerts before its first worker runs.
        if self.settings.get(SHARE_RESET).is_some_and(|reset| reset == "earliest") {
            self.start(&admin).await?;
        }
        hold(&admin, &self.group, &self.topic, done).await
    }
}

impl Change {
    /// The partitions of [`Self::topic`] in which the queue has no offset.
    async fn unstarted(&self, admin: &Admin) -> Result<Vec<TopicPartition>> {
        let mut known = partitions(admin, &self.group).await?;
        let Some(topic) = &self.topic else { return Ok(Vec::new()) };
        Named::now(topic).follow(admin).await?;
        known.topics = vec![topic.clone()];
        let unstarted = known.unstarted(admin).await?;
        if known.members > 0 && !unstarted.is_empty() {
            return refuse(format!("The group {} has members. Stop them first.", self.group));
        }
        Ok(unstarted)
    }

    fn alter(&self) -> Option<Alter> {
        (!self.settings.is_empty())
            .then(|| Alter::typed(Owner::Group(self.group.clone()), self.settings.clone()))
    }
}

impl Steps for Change {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        self.unstarted(&actor.admin()).await?;
        if let Some(mut alter) = self.alter() {
            alter.plan(actor, &mut Preview::default()).await?;
        }
        preview.effect(
            ["Changed", "change"],
            format!("queue {}", self.group),
            json!({ "group": self.group, "settings": self.settings }),
        );
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let admin = actor.admin();
        if let Some(alter) = self.alter() {
            actor.run(alter).await?;
        }
        let unstarted = self.unstarted(&admin).await?;
        if !unstarted.is_empty() {
            start(&admin, &self.group, &unstarted).await?;
        }
        done.completed = 1;
        for topic in summary(&admin, &self.group).await?.unheld {
            hold(&admin, &self.group, &topic, done).await?;
        }
        Ok(())
    }
}

impl Pause {
    fn alter(&self) -> Alter {
        Alter::chosen(
            Owner::Group(self.group.clone()),
            [(PAUSED, self.is_paused.then(|| "true".to_owned()))],
        )
    }
}

impl Steps for Pause {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        partitions(&actor.admin(), &self.group).await?;
        self.alter().plan(actor, &mut Preview::default()).await?;
        let (verbs, undo) = if self.is_paused {
            (["Paused", "pause"], "queue resume")
        } else {
            (["Resumed", "resume"], "queue pause")
        };
        preview.effect(
            verbs,
            format!("queue {}", self.group),
            json!({ "group": self.group, "isPaused": self.is_paused }),
        );
        preview.undo.push(command(undo, &[&self.group], []));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        actor.run(self.alter()).await
    }
}

impl Delete {
    fn group(&self) -> groups::Delete {
        groups::Delete { group: self.group.clone(), is_prefix: false }
    }

    /// With its old settings, the next worker would start at the first record.
    async fn settings(&self, admin: &Admin) -> Result<Option<Alter>> {
        let mut own = admin
            .describe_configs(&ConfigResource {
                kind: ResourceType::Group,
                name: self.group.clone(),
            })
            .await?;
        own.retain(|entry| entry.source == ConfigSource::Group);
        Ok((!own.is_empty()).then(|| {
            Alter::chosen(
                Owner::Group(self.group.clone()),
                own.into_iter().map(|entry| (entry.name, None)),
            )
        }))
    }
}

impl Steps for Delete {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        let mut found = summary(&admin, &self.group).await?;
        let Counts { ready, running, waiting, scheduled, failed, .. } = found.counts;
        self.group().plan(actor, preview).await?;
        if let Some(mut settings) = self.settings(&admin).await? {
            settings.plan(actor, &mut Preview::default()).await?;
        }
        preview.effects.clear();
        preview.effect(
            ["Deleted", "delete"],
            format!("queue {}", self.group),
            json!({ "group": self.group }),
        );
        let unfinished = counted(ready + running + waiting + scheduled, "unfinished job");
        preview.losses = vec![format!(
            "The queue forgets {unfinished} and {}, and which jobs are done. Its topic stays.",
            counted(failed, "failed job")
        )];
        preview
            .notes
            .extend(found.gaps.drain(..).map(|gap| format!("It may have more jobs: {gap}.")));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        let admin = actor.admin();
        let topics = partitions(&admin, &self.group).await?.topics;
        actor.run(self.group()).await?;
        if let Some(settings) = self.settings(&admin).await? {
            actor.run(settings).await?;
        }
        for topic in topics {
            // The name of a group without the settings of a queue holds nothing.
            let _harmless = change_hold(&admin, &self.group, &topic, AlterOp::Subtract).await;
        }
        Ok(())
    }
}

async fn partitions(admin: &Admin, group: &str) -> Result<Partitions> {
    Partitions::of(admin, group).await.map_err(|error| missing(group, error))
}

/// A user who may only read a topic still gets a queue, but cannot make the topic keep records.
async fn hold(admin: &Admin, group: &str, topic: &str, done: &mut Done) -> Result<()> {
    let why = match change_hold(admin, group, topic, AlterOp::Append).await {
        Ok(()) => return Ok(()),
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            format!(
                "A user with AlterConfigs on that topic can prevent it: kalda queue alter {group}"
            )
        }
        Err(error) if error.is_retriable() => return Err(error.into()),
        Err(error) => error.to_string(),
    };
    done.notes.push(format!("The retention of {topic} can delete unfinished jobs. {why}"));
    Ok(())
}

async fn change_hold(
    admin: &Admin,
    group: &str,
    topic: &str,
    op: AlterOp,
) -> kalda_client::Result<()> {
    if group.contains(',') || group.trim() != group {
        return Err(kalda_client::Error::InvalidArgument(format!(
            "{HELD_BY} takes no name with a comma, or with a space at an end"
        )));
    }
    let change = ConfigChange { name: HELD_BY.to_owned(), value: Some(group.to_owned()), op };
    admin
        .alter_configs(
            &ConfigResource { kind: ResourceType::Topic, name: topic.to_owned() },
            &[change],
        )
        .await
}
