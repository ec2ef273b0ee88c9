//! Elects leaders, moves replicas, and aborts a hanging transaction.

use kalda_client::admin::{AbortTransaction, ElectionType, FactorChange, Operation as Right};
use kalda_client::{ErrorCode, TopicPartition};
use kalda_inspect::transactions::{is_known, older_than};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::{Actor, Done, Named, Preview, Result};

/// Elects the leaders of those partitions that need it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Elect {
    /// The topics, each with some of its partitions.
    pub partitions: Vec<(Named, Vec<i32>)>,
    /// Whether a replica that lacks records may lead a partition without a leader.
    pub is_unclean: bool,
}

/// Gives partitions other replicas. The controller completes the moves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reassign {
    /// The topic.
    pub topic: Named,
    /// The indexes of some partitions, each with its new replicas.
    pub replicas: Vec<(i32, Vec<i32>)>,
}

/// Aborts a transaction that hangs in one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Abort {
    /// The topic.
    pub topic: Named,
    /// The index of the partition.
    pub partition: i32,
    /// The first offset of the transaction.
    pub start_offset: i64,
    /// What the plan has found.
    #[serde(skip)]
    pub marker: Option<AbortTransaction>,
}

impl Elect {
    fn all(&self) -> Vec<TopicPartition> {
        let of_topic = |(topic, indexes): &(Named, Vec<i32>)| {
            Vec::from_iter(
                indexes.iter().map(|index| TopicPartition::new(topic.name.as_str(), *index)),
            )
        };
        self.partitions.iter().flat_map(of_topic).collect()
    }
}

impl Steps for Elect {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        preview.need_cluster(&admin, Right::Alter).await?;
        let names = Vec::from_iter(self.partitions.iter().map(|(topic, _)| topic.name.clone()));
        let mut described = admin.describe_topics(&names).await?;
        for (topic, indexes) in &mut self.partitions {
            let found = described.remove(&topic.name).transpose()?;
            let found = found
                .filter(|found| topic.id.is_none() || Named::with(&found.name, found.id) == *topic);
            let needy =
                found.into_iter().flat_map(|found| found.partitions).filter(|own| {
                    match self.is_unclean {
                        true => own.leader.is_none(),
                        false => own.leader.as_ref() != own.replicas.first(),
                    }
                });
            *indexes = needy.map(|own| own.index).filter(|index| indexes.contains(index)).collect();
        }
        self.partitions.retain(|(_, indexes)| !indexes.is_empty());
        preview.targets.extend(self.partitions.iter().map(|(topic, _)| topic.clone()));
        for at in self.all() {
            preview.effect(
                ["Elected", "elect"],
                format!("the leader of {at}"),
                json!({ "topic": &*at.topic, "partition": at.partition }),
            );
        }
        if self.partitions.is_empty() {
            preview.notes.push("No partition needs an election.".to_owned());
        } else if self.is_unclean {
            preview.losses.push("This can lose records.".to_owned());
        }
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (all, kind) = (
            self.all(),
            if self.is_unclean { ElectionType::Unclean } else { ElectionType::Preferred },
        );
        if all.is_empty() {
            return Ok(());
        }
        let (mut outcomes, mut failures) =
            (actor.admin().elect_leaders(kind, Some(&all)).await?, Vec::new());
        for (at, effect) in all.iter().zip(std::mem::take(&mut done.effects)) {
            match outcomes.remove(at) {
                Some(Err(error)) if error.code() != Some(ErrorCode::ElectionNotNeeded) => {
                    failures.push(format!("No leader of {at} was elected: {error}"));
                }
                _ => done.effects.push(effect),
            }
        }
        done.completed = done.effects.len();
        if failures.is_empty() { Ok(()) } else { refuse(failures.join("\n")) }
    }
}

impl Steps for Reassign {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        self.topic.follow_offsets(&actor.admin()).await?;
        preview.effect(
            ["Moved", "move"],
            format!("replicas of {}", self.topic.name),
            json!({ "topic": self.topic.name }),
        );
        preview.targets.push(self.topic.clone());
        preview.need_cluster(&actor.admin(), Right::Alter).await
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        let target = |(index, replicas): &(i32, Vec<i32>)| {
            (TopicPartition::new(self.topic.name.as_str(), *index), Some(replicas.clone()))
        };
        let outcomes = actor
            .admin()
            .alter_reassignments(
                &self.replicas.iter().map(target).collect_tree(),
                FactorChange::Allowed,
            )
            .await?;
        Ok(outcomes.into_values().collect::<kalda_client::Result<()>>()?)
    }
}

impl Steps for Abort {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        self.topic.follow_offsets(&admin).await?;
        let at = TopicPartition::new(self.topic.name.as_str(), self.partition);
        // A marker ends whichever transaction the producer has open, so it must still be the one that the user means.
        let mut open =
            older_than(i64::MAX, &at, admin.describe_producers(&at, None).await?).into_iter();
        let Some(open) = open.find(|open| open.state.current_txn_start_offset == self.start_offset)
        else {
            return refuse("This transaction has ended already.");
        };
        if is_known(&admin, &open).await? {
            return refuse(
                "This transaction does not hang: its coordinator knows it, and will end it.",
            );
        }
        let (producer_id, start) = (open.state.producer_id, self.start_offset);
        preview.effect(
            ["Aborted", "abort"],
            format!("the transaction of producer {producer_id} in {at}"),
            json!({ "producerId": producer_id }),
        );
        preview.losses.push(format!("Consumers of committed records never get what this producer has written from offset {start} on. It cannot be undone."));
        preview.targets.push(self.topic.clone());
        self.marker = Some(AbortTransaction {
            partition: at,
            producer_id,
            producer_epoch: i16::try_from(open.state.producer_epoch).unwrap_or(i16::MAX),
            coordinator_epoch: open.state.coordinator_epoch.max(0),
        });
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        Ok(actor
            .admin()
            .abort_transaction(self.marker.as_ref().expect("the plan has found it"))
            .await?)
    }
}
