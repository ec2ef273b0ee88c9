//! Deletes all records of a topic. Whatever can be known to fail is refused before the first partition changes.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{TopicDescription, TopicRef};
use kalda_client::config::IsolationLevel;
use kalda_client::{Admin, OffsetSpec};
use kalda_model::{BrokerId, CollectTree as _, TopicId, TopicPartition, Tree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use tokio::task::JoinSet;

use crate::error::{refuse, waiting_for};
use crate::kinds::{self, Change};
use crate::{Error, Result};

/// How long a leader waits until its followers have deleted the records, too.
const FOLLOWERS_WAIT_MS: i32 = 10_000;

/// A topic that can be emptied now, with the end of each partition.
#[derive(Debug)]
pub struct Emptying {
    topic: TopicDescription,
    ends: BTreeMap<TopicPartition, i64>,
}

impl Emptying {
    /// Checks the topic that has this name and this id. Changes nothing.
    ///
    /// # Errors
    /// Its kind or its state does not allow it, or another topic has the name now.
    pub async fn prepare(admin: &Admin, name: &str, id: TopicId) -> Result<Self> {
        let stop = |why: &str| refuse(format!("nothing was deleted from {name}: {why}"));
        let topic = admin.describe_topic(&TopicRef::from(name), 0).await?;
        if let Some(it) = topic.partitions.iter().find(|it| it.leader.is_none()) {
            return stop(&format!("partition {} has no leader", it.index));
        }
        let all = topic.partitions.iter().map(|it| TopicPartition::new(name, it.index));
        let specs = all.map(|at| (at, OffsetSpec::Latest)).collect_tree();
        let ends = offsets(admin, &specs, IsolationLevel::ReadUncommitted).await?;
        let stable = offsets(admin, &specs, IsolationLevel::ReadCommitted).await?;
        // DeleteRecords takes only a name, so the id is compared as late as possible.
        let kind = kinds::of(admin, name).await?;
        if kind.id != id {
            let message = "this topic was deleted; another one has its name now".to_owned();
            return Err(kalda_client::Error::Api {
                code: ErrorCode::UnknownTopicOrPartition,
                message,
            }
            .into());
        }
        if let Some(why) = kind.obstacle(Change::Empty) {
            return stop(why);
        }
        // After its commit, consumers would receive only a part of the transaction.
        match ends.iter().find(|(at, end)| stable.get(at) < Some(end)) {
            Some((at, _)) => stop(&format!(
                "partition {} has an open transaction; stop its producer, or try again",
                at.partition
            )),
            None => Ok(Self { topic, ends }),
        }
    }

    /// Deletes the records.
    ///
    /// # Errors
    /// A partition fails. The text says how many are emptied.
    pub async fn perform(self, admin: &Admin) -> Result<()> {
        let (Self { topic, ends }, mut requests) = (&self, JoinSet::new());
        for leader in BTreeSet::of(topic.partitions.iter().filter_map(|it| it.leader)) {
            let led = topic.partitions.iter().filter(|it| it.leader == Some(leader));
            let led = led
                .filter_map(|it| ends.get_key_value(&TopicPartition::new(&*topic.name, it.index)));
            requests.spawn(delete_at(admin.clone(), BrokerId(leader), request(&topic.name, led)));
        }
        // What fails here is repeated below, which finds a new leader or reports the error.
        let emptied = BTreeSet::of(requests.join_all().await.into_iter().flatten().flatten());
        let left = ends.iter().filter(|(at, _)| !emptied.contains(&at.partition));
        for (done, (at, end)) in (emptied.len()..).zip(left) {
            let happened = format!(
                "{done} of {} partitions are emptied, and partition {} failed",
                ends.len(),
                at.partition
            );
            admin.delete_records(at, *end).await.map_err(Error::about(happened))?;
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
