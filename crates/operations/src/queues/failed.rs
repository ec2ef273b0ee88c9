//! Retries or drops the failed records of a queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Admin, Client, TopicPartition};
use kalda_extensions::state::queue::Fate;
use kalda_inspect::queue::{self, Failed, Mark, Marks, Step};
use kalda_inspect::schemas::Schemas;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{PATIENCE, RANGES_MAX, filter, follow_topics, missing};
use crate::operation::Steps;
use crate::plan::counted;
use crate::{Actor, Done, Effect, Named, Preview, Result};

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
        follow_topics(&admin, &mut chosen, preview).await?;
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
    filter(terms)?;
    queue::failed(&client.admin(), group, PATIENCE).await.map_err(|error| missing(group, error))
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
