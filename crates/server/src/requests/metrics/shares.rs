//! Where share groups are in their partitions. The share coordinators know that, and may be on other brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_coordinator::GroupSummary;
use kalda_coordinator::share::{Due, ShareKeyOf};
use kalda_inspect::lag::{Next, SHARE_RESET};
use kalda_metadata::{ConfigResource, Image, ResourceType};
use kalda_model::{BrokerId, CollectTree as _, TopicId};
use kalda_protocol::messages::read_share_group_state_summary::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
};
use tokio::task::JoinSet;

use super::lag::PEER_WAIT;
use crate::cluster::peer::Peers;
use crate::coordinators::shares::persister;
use crate::requests::broker::Broker;

/// The index of a group, a topic and a partition.
type Key = (usize, TopicId, i32);
/// The start offset and the finished records after it, which are -1 before the first fetch, what is due, and the failed records.
type Stored = (i64, i32, Due, Failed);
type Topics = BTreeMap<TopicId, Vec<PartitionData>>;

/// The failed records of a share group in a partition.
#[derive(Clone, Copy, Default)]
pub(super) struct Failed {
    pub(super) count: i64,
    pub(super) first: i64,
}

/// The places of the share groups among `groups`, and their failed records. Those that are unknown are left out.
pub(super) async fn starts(
    broker: &Arc<Broker>,
    image: &Image,
    peers: &Arc<Peers>,
    groups: &[(String, GroupSummary)],
) -> (BTreeMap<Key, Next>, Vec<(Key, Failed)>) {
    let coordinators = &broker.coordinators;
    let mut stored: Vec<(Key, Stored)> = Vec::new();
    let mut elsewhere = BTreeMap::<BrokerId, BTreeMap<(usize, String), Topics>>::new();
    for (at, (group, summary)) in groups.iter().enumerate() {
        for (topic_id, partition) in summary.shared.iter().copied() {
            let key = ShareKeyOf { group: group.clone(), topic_id, partition };
            match coordinators.shares.leader_of(coordinators, &key.text()) {
                Ok(leader) if leader == broker.node.id => {
                    let found = coordinators.shares.observe(coordinators, &key.text(), |shard| {
                        let state =
                            shard.summary(&key, broker.node.clock.wall_ms()).unwrap_or_default();
                        let failed = Failed { count: state.failed, first: state.first_failed };
                        state.deliveries.start.map_or((-1, -1, state.due, failed), |start| {
                            (start.0, state.done, state.due, failed)
                        })
                    });
                    stored.extend(found.map(|found| ((at, topic_id, partition), found)));
                }
                Ok(leader) => {
                    let topics =
                        elsewhere.entry(leader).or_default().entry((at, key.group)).or_default();
                    topics
                        .entry(topic_id)
                        .or_default()
                        .push(PartitionData { partition, leader_epoch: -1 });
                }
                Err(_) => {}
            }
        }
    }
    let mut asked = JoinSet::new();
    for (leader, groups) in elsewhere {
        asked.spawn(ask(Arc::clone(broker), Arc::clone(peers), leader, groups));
    }
    stored.extend(asked.join_all().await.into_iter().flatten());
    let failed = stored.iter().map(|(key, (.., failed))| (*key, *failed));
    let failed = failed.filter(|(_, failed)| failed.count > 0).collect();
    let next = |(key, (offset, finished, due, _)): (Key, Stored)| {
        if offset >= 0 {
            // A record that is not due is no lag, and its age does not count.
            let (passed, offset) =
                (offset + i64::from(finished.max(0)) + due.later, due.first.max(offset));
            return Some((key, Next::At { offset, finished: (passed - offset).max(0) }));
        }
        let resource =
            ConfigResource { kind: ResourceType::Group, name: (*groups[key.0].0).into() };
        Some((
            key,
            Next::of_share_reset(image.configs.value(&resource, SHARE_RESET).unwrap_or("latest"))?,
        ))
    };
    (stored.into_iter().filter_map(next).collect_tree(), failed)
}

/// Sends one request for each group, until the time is over.
async fn ask(
    broker: Arc<Broker>,
    peers: Arc<Peers>,
    leader: BrokerId,
    groups: BTreeMap<(usize, String), Topics>,
) -> Vec<(Key, Stored)> {
    let mut found = Vec::new();
    let ask_all = async {
        for ((at, group_id), topics) in groups {
            let topics = topics
                .into_iter()
                .map(|(topic_id, partitions)| ReadStateSummaryData { topic_id, partitions });
            let request = ReadShareGroupStateSummaryRequest { group_id, topics: topics.collect() };
            let Ok(response) = peers.call(&broker.cluster, leader, &request).await else { break };
            for topic in response.results {
                let valid = topic.partitions.iter().filter(|state| state.error_code == 0);
                found.extend(valid.map(|state| {
                    (
                        (at, topic.topic_id, state.partition),
                        (
                            state.start_offset,
                            state.delivery_complete_count,
                            persister::due(state),
                            Failed { count: state.kalda_failed, first: state.kalda_first_failed },
                        ),
                    )
                }));
            }
        }
    };
    let _too_late = tokio::time::timeout(PEER_WAIT, ask_all).await;
    found
}
