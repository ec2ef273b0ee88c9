//! Creates a queue, and retries or drops its failed records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Admin, Client, ErrorCode, TopicPartition};
use kalda_extensions::state::queue::Fate;
use kalda_inspect::RecordFilter;
use kalda_inspect::lag::SHARE_RESET;
use kalda_inspect::queue::{self, Failed, Mark, Marks, Step};
use kalda_inspect::schemas::Schemas;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::plan::counted;
use crate::positions::{Target, positions};
use crate::settings::{Alter, Owner};
use crate::topics::{self, Wanted};
use crate::{Actor, Done, Effect, Error, Named, Preview, Result};

/// Longer than the controller needs to replace a frozen leader.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// So many ranges fit into a call.
const RANGES_MAX: usize = 1_000;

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

/// Retries or drops failed records.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Settle {
    /// The share group.
    pub group: String,
    /// The search terms for some of the records.
    pub terms: Option<String>,
    /// Whether the records get new attempts. Otherwise the group forgets them.
    pub is_retry: bool,
    /// The records that a plan has chosen. A later plan adds none.
    pub chosen: Option<Vec<(Named, i32, Marks)>>,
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

    /// A user without the right to create topics can use one that exists.
    async fn lacks_topic(&self, admin: &Admin) -> Result<bool> {
        Ok(admin.partition_counts(std::slice::from_ref(&self.topic)).await?.is_empty())
    }
}

impl Steps for Create {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (Self { group, topic, .. }, (mut creation, mut settings)) = (&*self, self.steps());
        if actor.admin().find_group(group).await?.is_some() {
            return refuse(format!(
                "The group {group} exists. `kalda group alter` changes its settings."
            ));
        }
        settings.plan(actor, &mut Preview::default()).await?;
        let is_new = self.lacks_topic(&actor.admin()).await?;
        if is_new {
            creation.plan(actor, &mut Preview::default()).await?;
        }
        let what =
            format!("queue {group} on the {}topic {topic}", if is_new { "new " } else { "" });
        preview.effect(["Created", "create"], what, json!({ "group": group, "topic": topic }));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        let (admin, (creation, settings)) = (actor.admin(), self.steps());
        if self.lacks_topic(&admin).await? {
            actor.run(creation).await?;
        }
        actor.run(settings).await?;
        // With offsets, the group has a lag and alerts before its first worker runs.
        if self.settings.get(SHARE_RESET).is_some_and(|reset| reset == "earliest") {
            let count = admin
                .partition_counts(std::slice::from_ref(&self.topic))
                .await?
                .remove(&self.topic)
                .unwrap_or(0);
            let all = Vec::from_iter(
                (0..count).map(|index| TopicPartition::new(self.topic.as_str(), index)),
            );
            let starts = positions(&admin, &all, Target::Earliest)
                .await?
                .into_iter()
                .map(|(at, own)| (at, own.start));
            admin.alter_share_group_offsets(&self.group, &starts.collect()).await?;
        }
        Ok(())
    }
}

impl Settle {
    fn drops_all(&self) -> bool {
        !self.is_retry && self.terms.is_none()
    }

    fn effect(&self, count: i64) -> Effect {
        let verbs = if self.is_retry { ["Retried", "retry"] } else { ["Dropped", "drop"] };
        let what = format!("{} of the group {}", counted(count, "failed record"), self.group);
        Effect { verbs, what, data: json!({ "group": self.group, "records": count }) }
    }

    fn count(&self, marks: &Marks) -> i64 {
        marks.records(Fate::Failed) + if self.drops_all() { marks.forgotten } else { 0 }
    }

    async fn choose(&self, client: &Client, unseen: &mut Vec<String>) -> Result<Failed> {
        let mut all = failed(client, &self.group, self.terms.as_deref()).await?;
        unseen.append(&mut all.gaps);
        if self.drops_all() {
            return Ok(all);
        }
        unseen.extend(forgotten(&all));
        // A leader knows only its log's start, and not which records compaction has removed.
        let schemas = Arc::new(Schemas::of_cluster(client.clone()));
        let mut present = select(client, &all, ("", &schemas)).await?;
        if present.gaps.is_empty() {
            unseen.extend(deleted(all.count() - present.count()));
        }
        unseen.append(&mut present.gaps);
        if let Some(terms) = &self.terms {
            present = select(client, &present, (terms, &schemas)).await?;
            unseen.append(&mut present.gaps);
        }
        Ok(present)
    }
}

impl Steps for Settle {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        let found = self.choose(&actor.client, &mut preview.unseen).await?.partitions.into_iter();
        let found = found.map(|(at, marks)| (Named::now(&*at.topic), at.partition, marks));
        let mut chosen = self.chosen.take().unwrap_or_else(|| found.collect());
        for of_topic in chosen.chunk_by_mut(|one, next| one.0 == next.0) {
            let mut topic = of_topic[0].0.clone();
            topic.follow_offsets(&admin).await?;
            of_topic.iter_mut().for_each(|own| own.0.clone_from(&topic));
            preview.targets.push(topic);
        }
        preview.need(&admin, Right::Read, (ResourceKind::Group, &self.group)).await?;
        preview.effects.push(self.effect(chosen.iter().map(|(.., marks)| self.count(marks)).sum()));
        if !self.is_retry {
            preview.losses.push("The group forgets these records, and never retries them. They stay in their topics.".to_owned());
        }
        self.chosen = Some(chosen);
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (admin, step) = (actor.admin(), if self.is_retry { Step::Retry } else { Step::Drop });
        let (mut wanted, mut left) = (0, 0);
        for (topic, index, marks) in self.chosen.iter().flatten() {
            let at = TopicPartition::new(topic.name.as_str(), *index);
            wanted += self.count(marks);
            left += change(&admin, (&self.group, &at), marks, step).await?;
            if self.drops_all() && marks.forgotten > 0 {
                queue::ask(&admin, &self.group, &at, Step::DropForgotten, PATIENCE).await?;
            }
        }
        done.lacks.extend(deleted(left).filter(|_| self.is_retry));
        done.effects = vec![self.effect(wanted - left)];
        Ok(())
    }
}

/// Applies `step` to the failed records among the `marks`. Returns how many of them are still failed.
pub(crate) async fn change(
    admin: &Admin,
    (group, at): (&str, &TopicPartition),
    marks: &Marks,
    step: fn(Vec<(i64, i64)>) -> Step,
) -> Result<i64> {
    let mut left = 0;
    for some in Vec::from_iter(marks.all()).chunks(RANGES_MAX) {
        let step = step(some.iter().map(|mark: &Mark| (mark.first, mark.last)).collect());
        left += queue::ask(admin, group, at, step, PATIENCE).await?.records(Fate::Failed);
    }
    Ok(left)
}

/// All failed records of a group.
///
/// # Errors
/// The search terms that the user wants to apply to them are invalid, or there is no such share group.
pub async fn failed(client: &Client, group: &str, terms: Option<&str>) -> Result<Failed> {
    // An unset variable in a script must not select everything.
    if terms.is_some_and(|terms| terms.trim().is_empty()) {
        return Err(Error::Invalid("--match has no term".to_owned()));
    }
    RecordFilter::parse(terms.unwrap_or_default()).map_err(Error::Invalid)?;
    queue::failed(&client.admin(), group, PATIENCE).await.map_err(|error| match error.code() {
        Some(ErrorCode::GroupIdNotFound) => Error::Missing(format!(
            "There is no share group {group}. `kalda group list` shows all groups."
        )),
        _ => error.into(),
    })
}

/// The failed records that are in their topics, and match the terms.
///
/// # Errors
/// The terms are invalid, or the cluster refuses the read.
pub async fn select(
    client: &Client,
    failed: &Failed,
    search: (&str, &Arc<Schemas>),
) -> Result<Failed> {
    let mut partitions = BTreeMap::<TopicPartition, Marks>::new();
    let keep = |record: kalda_client::ConsumedRecord, mark| {
        partitions.entry(record.partition).or_default().set(mark);
        true
    };
    let gaps = failed.read(client, search, keep).await?;
    Ok(Failed { partitions, gaps: gaps.iter().map(ToString::to_string).collect() })
}

/// The clause for failed records that their topics no longer have.
#[must_use]
pub fn deleted(count: i64) -> Option<String> {
    let records = counted(count, "failed record");
    (count > 0).then(|| format!("the topics no longer have {records}. After a retry of the others, `kalda queue drop` ends the alert"))
}

/// The clause for failed records whose offsets the group has not kept.
#[must_use]
pub fn forgotten(failed: &Failed) -> Option<String> {
    let count = failed.forgotten();
    (count > 0).then(|| {
        format!(
            "the group had too many failures to keep the offsets of {}",
            counted(count, "earlier record")
        )
    })
}
