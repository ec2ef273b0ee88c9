//! Deletes all records of a topic. Whatever can be known to fail is refused before the first partition changes.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::TopicRef;
use kalda_client::config::IsolationLevel;
use kalda_client::{Admin, OffsetSpec};
use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use serde_json::{Value, json};

use super::kinds::{self, Change};
use super::topic_changes::Seen;
use super::topics::PARTITIONS_AT_ONCE;
use super::{Call, Failure};

/// How long a leader waits until its followers have deleted the records, too.
const FOLLOWERS_WAIT_MS: i32 = 10_000;

/// `POST /api/topics/{topic}/empty`
pub(super) async fn empty(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let (seen, admin) = (call.input::<Seen>()?, call.admin());
    let refuse = |why: &str| Failure::conflict(format!("nothing was deleted from {topic}: {why}"));
    let found = admin.describe_topic(&TopicRef::from(topic), PARTITIONS_AT_ONCE).await?;
    seen.check(found.id)?;
    if let Some(it) = found.partitions.iter().find(|it| it.leader.is_none()) {
        return Err(refuse(&format!("partition {} has no leader", it.index)));
    }
    let all = found.partitions.iter().map(|it| TopicPartition::new(topic, it.index));
    let specs = all.map(|at| (at, OffsetSpec::Latest)).collect();
    let ends = offsets(&admin, &specs, IsolationLevel::ReadUncommitted).await?;
    let stable = offsets(&admin, &specs, IsolationLevel::ReadCommitted).await?;
    // DeleteRecords takes only a name, so the id is compared once more, as late as possible.
    let kind = kinds::of(call, topic).await?;
    seen.check(kind.id)?;
    if let Some(why) = kind.obstacle(Change::Empty) {
        return Err(refuse(why));
    }
    // After its commit, consumers would receive only a part of the transaction.
    if let Some((at, _)) = ends.iter().find(|(at, end)| stable.get(at) < Some(end)) {
        let index = at.partition;
        return Err(refuse(&format!(
            "partition {index} has an open transaction; stop its producer, or try again"
        )));
    }
    let mut left = ends.clone();
    for leader in BTreeSet::from_iter(found.partitions.iter().filter_map(|it| it.leader)) {
        let led = found.partitions.iter().filter(|it| it.leader == Some(leader));
        let led = led.filter_map(|it| ends.get_key_value(&TopicPartition::new(topic, it.index)));
        // What fails here is repeated below, which finds a new leader or reports the error.
        let emptied = delete_at(&admin, BrokerId(leader), topic, led).await.unwrap_or_default();
        left.retain(|at, _| !emptied.contains(&at.partition));
    }
    for (done, (at, end)) in (ends.len() - left.len()..).zip(&left) {
        let (count, index) = (ends.len(), at.partition);
        let happened =
            format!("{done} of {count} partitions are emptied, and partition {index} failed");
        admin.delete_records(at, *end).await.map_err(|it| Failure::from(it).after(&happened))?;
    }
    Ok(json!({}))
}

/// Sends one request for all partitions of a leader, because each request waits for the followers. Returns the
/// partitions that are emptied.
async fn delete_at(
    admin: &Admin,
    leader: BrokerId,
    topic: &str,
    ends: impl Iterator<Item = (&TopicPartition, &i64)>,
) -> kalda_client::Result<BTreeSet<i32>> {
    let partitions = ends
        .map(|(at, end)| DeleteRecordsPartition { partition_index: at.partition, offset: *end });
    let topics =
        vec![DeleteRecordsTopic { name: topic.to_owned(), partitions: partitions.collect() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: FOLLOWERS_WAIT_MS };
    let response = admin.connection(leader).await?.call(&request).await?;
    let results = response.topics.into_iter().flat_map(|it| it.partitions);
    Ok(results
        .filter(|it| it.error_code == ErrorCode::None.code())
        .map(|it| it.partition_index)
        .collect())
}

/// An offset for each of the partitions, or an error.
async fn offsets(
    admin: &Admin,
    specs: &BTreeMap<TopicPartition, OffsetSpec>,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let mut listed = admin.list_offsets_as(specs, isolation).await?;
    let offset = |at: &TopicPartition| {
        let offset = listed.remove(at).transpose()?.and_then(|it| it.offset);
        let unknown = || Failure::conflict(format!("the end of {at} is unknown; try again"));
        Ok((at.clone(), offset.ok_or_else(unknown)?.0))
    };
    specs.keys().map(offset).collect()
}
