//! Deletes the records of a topic: all, or those before a position. Whatever can be known to fail is refused before the
//! first partition changes.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::config::IsolationLevel;
use kalda_client::{Admin, OffsetSpec};
use kalda_extensions::conflicts::Feature;
use kalda_model::{BrokerId, CollectTree as _, TopicPartition, Tree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinSet;

use crate::error::{refuse, waiting_for};
use crate::kinds::{self, Change};
use crate::operation::Steps;
use crate::positions::{Scope, Target, positions};
use crate::{Actor, Done, Error, Named, Preview, Result};

/// How long a leader waits until its followers have deleted the records, too.
const FOLLOWERS_WAIT_MS: i32 = 10_000;

/// Deletes all records of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Empty {
    /// The topic.
    pub topic: Named,
    /// What the plan has found. Records that arrive before it is applied are deleted too.
    #[serde(skip)]
    pub cuts: Cuts,
}

/// Deletes the records before a position.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trim {
    /// The topic, or some of its partitions.
    pub scope: Scope,
    /// The first record that stays.
    pub before: Target,
    /// What the plan has found.
    #[serde(skip)]
    pub cuts: Cuts,
}

/// The new start of each partition, and its leader.
#[derive(Clone, Debug, Default)]
pub struct Cuts(BTreeMap<TopicPartition, (i64, i32)>);

impl Steps for Empty {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, mut scope) =
            (actor.admin(), Scope { topic: self.topic.clone(), partitions: None });
        let leaders = check(&admin, &mut scope, preview).await?;
        let name = &scope.topic.name;
        let specs = leaders.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect_tree();
        let ends = offsets(&admin, &specs, IsolationLevel::ReadUncommitted).await?;
        let stable = offsets(&admin, &specs, IsolationLevel::ReadCommitted).await?;
        // After its commit, consumers would receive only a part of the transaction.
        if let Some((at, _)) = ends.iter().find(|(at, end)| stable.get(at) < Some(end)) {
            return stop(
                name,
                &format!(
                    "partition {} has an open transaction; stop its producer, or try again",
                    at.partition
                ),
            );
        }
        preview.effect(["Emptied", "empty"], format!("topic {name}"), json!({ "topic": name }));
        preview.losses.push(format!("This deletes all records of {name}, also those that no group has read. It cannot be undone."));
        self.cuts = Cuts(
            ends.into_iter().map(|(at, end)| (at.clone(), (end, leaders[&at]))).collect_tree(),
        );
        self.topic = scope.topic;
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        self.cuts.apply(&actor.admin(), &self.topic).await
    }
}

impl Steps for Trim {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        let leaders = check(&admin, &mut self.scope, preview).await?;
        let (name, all) = (&self.scope.topic.name, Vec::from_iter(leaders.keys().cloned()));
        if matches!(self.before, Target::Offset(_))
            && all.len() > 1
            && self.scope.partitions.is_none()
        {
            return Err(Error::Invalid(format!(
                "Each partition has its own offsets. Name one, as in {name}:0."
            )));
        }
        for (at, place) in positions(&admin, &all, self.before).await? {
            if matches!(self.before, Target::Offset(offset) if place.end < offset) {
                return stop(name, &format!("{at} ends at offset {}", place.end));
            }
            let new = place.of(self.before, None).unwrap_or(place.start);
            if place.start < new {
                let data = json!({ "topic": name, "partition": at.partition, "start": new });
                preview.effect(
                    ["Deleted", "delete"],
                    format!("offsets {} to {} of {at}", place.start, new - 1),
                    data,
                );
                preview.depend_on((&at, new));
                self.cuts.0.insert(at.clone(), (new, leaders[&at]));
            }
        }
        if self.cuts.0.is_empty() {
            preview.notes.push("No record is before that position.".to_owned());
        } else {
            preview.losses.push("Deleted records cannot be brought back.".to_owned());
        }
        Ok(())
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        self.cuts.apply(&actor.admin(), &self.scope.topic).await
    }
}

/// Returns the leader of each partition.
async fn check(
    admin: &Admin,
    scope: &mut Scope,
    preview: &mut Preview,
) -> Result<BTreeMap<TopicPartition, i32>> {
    scope.topic.check_is_of_users("delete-records")?;
    let leaders = scope.leaders(admin).await?;
    let name = &scope.topic.name;
    preview.need(admin, Right::Delete, (ResourceKind::Topic, name)).await?;
    let kind = kinds::of(admin, name).await?;
    if let Some(why) = kind.obstacle(Change::Empty).filter(|_| preview.lack_of_right.is_none()) {
        return stop(name, why);
    }
    preview.notes.extend(
        (!kind.views.is_empty())
            .then(|| format!("Its views lose the records, too: {}.", kind.views.join(", "))),
    );
    preview
        .notes
        .extend(kind.has(Feature::Table).then(|| "Its Iceberg table keeps its rows.".to_owned()));
    preview.targets.push(scope.topic.clone());
    Ok(leaders)
}

fn stop<T>(topic: &str, why: &str) -> Result<T> {
    refuse(format!("Nothing was deleted from {topic}: {why}."))
}

impl Cuts {
    async fn apply(&self, admin: &Admin, topic: &Named) -> Result<()> {
        // DeleteRecords takes only a name, so the id is compared as late as possible.
        let mut present = topic.clone();
        present.follow(admin).await?;
        if present != *topic {
            return Err(Error::Stale);
        }
        let mut requests = JoinSet::new();
        for leader in BTreeSet::of(self.0.values().map(|(_, leader)| *leader)) {
            let led = self
                .0
                .iter()
                .filter(|(_, cut)| cut.1 == leader)
                .map(|(at, (start, _))| (at, start));
            requests.spawn(delete_at(admin.clone(), BrokerId(leader), request(&topic.name, led)));
        }
        // What fails here is repeated below, which finds a new leader or reports the error.
        let cut = BTreeSet::of(requests.join_all().await.into_iter().flatten().flatten());
        let left = self.0.iter().filter(|(at, _)| !cut.contains(&at.partition));
        for (count, (at, (start, _))) in (cut.len()..).zip(left) {
            let happened = format!(
                "{count} of {} partitions are done, and partition {} failed",
                self.0.len(),
                at.partition
            );
            admin.delete_records(at, *start).await.map_err(Error::about(happened))?;
        }
        Ok(())
    }
}

/// One request for all partitions of a leader, because each request waits for the followers.
fn request<'a>(
    topic: &str,
    ends: impl Iterator<Item = (&'a TopicPartition, &'a i64)>,
) -> DeleteRecordsRequest {
    let partitions = ends
        .map(|(at, end)| DeleteRecordsPartition { partition_index: at.partition, offset: *end });
    let topics =
        vec![DeleteRecordsTopic { name: topic.to_owned(), partitions: partitions.collect() }];
    DeleteRecordsRequest { topics, timeout_ms: FOLLOWERS_WAIT_MS }
}

/// Returns the partitions that are emptied.
async fn delete_at(
    admin: Admin,
    leader: BrokerId,
    request: DeleteRecordsRequest,
) -> kalda_client::Result<BTreeSet<i32>> {
    let response = admin.connection(leader).await?.call(&request).await?;
    let results = response.topics.into_iter().flat_map(|it| it.partitions);
    Ok(results
        .filter(|it| it.error_code == ErrorCode::None.code())
        .map(|it| it.partition_index)
        .collect_tree())
}

/// An offset for each of the partitions, or an error.
async fn offsets(
    admin: &Admin,
    specs: &BTreeMap<TopicPartition, OffsetSpec>,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let mut listed = admin.list_offsets_as(specs, isolation).await?;
    let offset = |at: &TopicPartition| {
        let offset = listed.remove(at).transpose()?.and_then(|it| it.offset);
        let unknown = || waiting_for(format!("the end of {at}"));
        Ok((at.clone(), offset.ok_or_else(unknown)?.0))
    };
    specs.keys().map(offset).collect()
}
