//! Ends the unfinished jobs of a queue that have a key, or match search terms.

use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Client, TopicPartition};
use kalda_inspect::queue::{self, Cancelled, Partitions, Step};
use kalda_inspect::reader::{self, Gap, Reader, Selection, Start};
use kalda_inspect::schemas::Schemas;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{PATIENCE, RANGES_MAX, filter, follow_topics, missing, start};
use crate::error::refuse;
use crate::operation::Steps;
use crate::plan::counted;
use crate::{Actor, Done, Effect, Error, Named, Preview, Result};

/// The most ranges of offsets in one plan.
const CHOSEN_MAX: usize = 100_000;

/// The first and the last offset of each.
type Ranges = Vec<(i64, i64)>;

/// Ends jobs, so that no worker gets them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cancel {
    /// The share group.
    pub group: String,
    /// The key of the jobs.
    pub key: Option<String>,
    /// Their search terms.
    pub terms: Option<String>,
    /// The records that a plan has chosen. A later plan adds none.
    pub chosen: Option<Vec<(Named, i32, Ranges)>>,
}

impl Cancel {
    fn effect(&self, bound: &str, count: i64) -> Effect {
        let what = format!("{bound}{} of the queue {}", counted(count, "job"), self.group);
        Effect {
            verbs: ["Cancelled", "cancel"],
            what,
            data: json!({ "group": self.group, "jobs": count }),
        }
    }

    async fn choose(
        &self,
        client: &Client,
        unseen: &mut Vec<String>,
    ) -> Result<Vec<(Named, i32, Ranges)>> {
        let (admin, schemas) = (client.admin(), Arc::new(Schemas::of_cluster(client.clone())));
        let mut known = Partitions::of(&admin, &self.group)
            .await
            .map_err(|error| missing(&self.group, error))?;
        let unstarted = known.unstarted(&admin).await?;
        known.started.extend(unstarted.into_iter().map(|at| (at, 0)));
        unseen.append(&mut known.gaps);
        let (mut chosen, mut count) = (Vec::new(), 0);
        for (at, first) in known.started {
            let selection = Selection {
                partition: Some(at.partition),
                start: Start::Offset(first),
                keys: self.key.as_deref().into(),
                filter: filter(self.terms.as_deref())?,
                schemas: Arc::clone(&schemas),
                ..Selection::of(&at.topic)
            };
            let (mut reader, mut ranges) = (Reader::open(client, selection).await?, Ranges::new());
            loop {
                match reader.next(Duration::MAX).await? {
                    reader::Step::Records(records) => {
                        records.iter().for_each(|record| add(&mut ranges, record.offset.0))
                    }
                    reader::Step::Missing(Gap::Deleted { .. }) => {}
                    reader::Step::Missing(gap) => unseen.push(gap.to_string()),
                    reader::Step::End => break,
                }
                if count + ranges.len() > CHOSEN_MAX {
                    return refuse(format!(
                        "More than {CHOSEN_MAX} scattered jobs match. Choose fewer at a time."
                    ));
                }
            }
            count += ranges.len();
            chosen.extend(
                (!ranges.is_empty()).then(|| (Named::now(&*at.topic), at.partition, ranges)),
            );
        }
        Ok(chosen)
    }
}

impl Steps for Cancel {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        if filter(self.terms.as_deref())?.is_empty()
            && self.key.as_deref().is_none_or(str::is_empty)
        {
            return Err(Error::Invalid("Choose the jobs with --key or --match.".to_owned()));
        }
        let admin = actor.admin();
        let mut chosen = match self.chosen.take() {
            Some(chosen) => chosen,
            None => self.choose(&actor.client, &mut preview.unseen).await?,
        };
        follow_topics(&admin, &mut chosen, preview).await?;
        preview.need(&admin, Right::Read, (ResourceKind::Group, &self.group)).await?;
        let lens = chosen
            .iter()
            .flat_map(|(.., ranges)| ranges)
            .map(|(first, last)| last.saturating_sub(*first).saturating_add(1));
        // Only the leaders know which of them are finished.
        preview.effects.push(self.effect("up to ", lens.fold(0, i64::saturating_add)));
        preview
            .losses
            .push("No worker of this queue gets these jobs. They stay in their topic.".to_owned());
        self.chosen = Some(chosen);
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (admin, mut all) = (actor.admin(), Cancelled::default());
        let known = Partitions::of(&admin, &self.group).await?;
        for (topic, index, ranges) in self.chosen.iter().flatten() {
            let at = TopicPartition::new(topic.name.as_str(), *index);
            if !known.started.contains_key(&at) {
                start(&admin, &self.group, std::slice::from_ref(&at)).await?;
            }
            for some in ranges.chunks(RANGES_MAX) {
                let own: Cancelled =
                    queue::ask_for(&admin, &self.group, &at, Step::Cancel(some.to_vec()), PATIENCE)
                        .await?;
                all = Cancelled {
                    ended: all.ended + own.ended,
                    running: all.running + own.running,
                    refused: all.refused + own.refused,
                };
                (done.effects, done.completed) = (vec![self.effect("", all.ended)], 1);
            }
        }
        done.effects = vec![self.effect("", all.ended)];
        done.lacks.extend((all.running > 0).then(|| {
            format!(
                "workers are running {}, which cannot be cancelled",
                counted(all.running, "job")
            )
        }));
        done.lacks.extend((all.refused > 0).then(|| {
            format!("the queue has no room to note {}. Repeat this when workers have finished earlier jobs", counted(all.refused, "more job"))
        }));
        Ok(())
    }
}

fn add(ranges: &mut Ranges, offset: i64) {
    match ranges.last_mut() {
        Some((_, last)) if *last + 1 == offset => *last = offset,
        _ => ranges.push((offset, offset)),
    }
}
