//! The members and the committed offsets of thousands of groups in a few requests (KIP-699, KIP-709).

use std::collections::BTreeMap;

use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use kalda_protocol::messages::describe_groups::DescribeGroupsRequest;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponseGroup,
};
use tokio::time::timeout;

use super::groups::{describe_any, from_consumer_protocol};
use super::{Admin, GroupDescription, GroupListing};
use crate::{Error, Node, Result};

/// The groups in one request.
const BATCH: usize = 500;

/// The next offset that a group reads in each partition.
type Offsets = BTreeMap<TopicPartition, i64>;

impl Admin {
    /// Describes groups in the classic and the consumer protocol that `coordinator` has listed. Each group has
    /// its own error.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn describe_groups_at(
        &self,
        coordinator: &Node,
        groups: &[GroupListing],
    ) -> Result<BTreeMap<String, Result<GroupDescription>>> {
        let ids = |batch: &[&GroupListing]| batch.iter().map(|it| it.group_id.clone()).collect();
        let (consumer, classic): (Vec<_>, Vec<_>) =
            groups.iter().partition(|group| group.group_type.eq_ignore_ascii_case("consumer"));
        let mut all = BTreeMap::new();
        for batch in consumer.chunks(BATCH) {
            let request =
                ConsumerGroupDescribeRequest { group_ids: ids(batch), ..Default::default() };
            let call = async || self.connection(coordinator.id).await?.call(&request).await;
            for mut group in self.with_retries("describeGroups", call).await?.groups {
                let (id, checked) = (
                    group.group_id.clone(),
                    Error::check(group.error_code, group.error_message.take()),
                );
                all.insert(
                    id,
                    checked.map(|()| from_consumer_protocol(group, coordinator.clone())),
                );
            }
        }
        for batch in classic.chunks(BATCH) {
            let request = DescribeGroupsRequest { groups: ids(batch), ..Default::default() };
            let call = async || self.connection(coordinator.id).await?.call(&request).await;
            for group in self.with_retries("describeGroups", call).await?.groups {
                all.insert(group.group_id.clone(), describe_any(group, coordinator.clone()));
            }
        }
        Ok(all)
    }

    /// The next offset of each group in each partition, or why the offsets of a group cannot be read.
    pub async fn list_offsets_of_groups(
        &self,
        groups: &[String],
    ) -> BTreeMap<String, Result<BTreeMap<TopicPartition, i64>>> {
        let mut all = BTreeMap::new();
        let mut silence = None;
        for batch in groups.chunks(BATCH) {
            let found = timeout(self.timeout, coordinators(self, batch)).await;
            for (broker, groups) in found.ok().flatten().unwrap_or_default() {
                let Ok(fetched) = timeout(self.timeout, fetch(self, broker, groups.clone())).await
                else {
                    let late = super::timed_out("listConsumerGroupOffsets", None);
                    all.extend(groups.into_iter().map(|id| (id, Err(late.clone()))));
                    continue;
                };
                let fetched = fetched.unwrap_or_default().into_iter().filter_map(offsets);
                all.extend(fetched.map(|(id, it)| (id, Ok(it))));
            }
        }
        // That call retries, and knows the requests of older brokers.
        for group in groups {
            if all.contains_key(group) {
                continue;
            }
            // Each further group of a missing coordinator would wait as long.
            let listed = match silence.clone() {
                Some(error) => Err(error),
                None => self.list_group_offsets(group).await,
            };
            let is_silence = |error: &Error| error.code().is_none() || error.is_retriable();
            silence = listed.as_ref().err().cloned().filter(is_silence);
            let listed =
                listed.map(|all| all.into_iter().map(|(at, it)| (at, it.offset)).collect_tree());
            all.insert(group.clone(), listed);
        }
        all
    }
}

async fn coordinators(admin: &Admin, groups: &[String]) -> Option<BTreeMap<BrokerId, Vec<String>>> {
    let request =
        FindCoordinatorRequest { coordinator_keys: groups.to_vec(), ..Default::default() };
    let response = admin.cluster.any().await.ok()?.call(&request).await.ok()?;
    let mut all: BTreeMap<BrokerId, Vec<String>> = BTreeMap::new();
    for found in response.coordinators.into_iter().filter(|found| found.error_code == 0) {
        all.entry(BrokerId(found.node_id)).or_default().push(found.key);
    }
    Some(all)
}

async fn fetch(
    admin: &Admin,
    broker: BrokerId,
    groups: Vec<String>,
) -> Result<Vec<OffsetFetchResponseGroup>> {
    let group = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
    let groups = groups.into_iter().map(group).collect();
    let request = OffsetFetchRequest { groups, ..Default::default() };
    Ok(admin.connection(broker).await?.call(&request).await?.groups)
}

/// `None` after any error.
fn offsets(group: OffsetFetchResponseGroup) -> Option<(String, Offsets)> {
    let mut offsets = Offsets::new();
    for topic in group.topics {
        for it in topic.partitions {
            if it.error_code != 0 {
                return None;
            }
            if it.committed_offset >= 0 {
                let partition = TopicPartition::new(topic.name.as_str(), it.partition_index);
                offsets.insert(partition, it.committed_offset);
            }
        }
    }
    (group.error_code == 0).then_some((group.group_id, offsets))
}
