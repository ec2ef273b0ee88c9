//! Requests the start and end offsets of the leader's logs after OFFSET_OUT_OF_RANGE (ListOffsets).

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, Offset};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_replication::{FetchPosition, OutOfRange};

use super::{Key, error_of};
use crate::cluster::peer::Link;
use crate::node::Node;

/// The end of a log (`ListOffsetsRequest.LATEST_TIMESTAMP`).
const LATEST: i64 = -1;
/// The start of a log (`ListOffsetsRequest.EARLIEST_TIMESTAMP`).
const EARLIEST: i64 = -2;

type Found = BTreeMap<Key, Result<Offset, ErrorCode>>;

/// Requests the offsets of `partitions`. Partitions that are missing in the leader's response are
/// not in the result.
pub(super) async fn ask(
    node: &Node,
    link: &Link,
    partitions: &[(&HostedPartition, FetchPosition)],
) -> BTreeMap<Key, Result<OutOfRange, ErrorCode>> {
    let starts = list(node, link, partitions, EARLIEST).await;
    let ends = list(node, link, partitions, LATEST).await;
    let both = starts.into_iter().filter_map(|(key, start)| {
        let end = *ends.get(&key)?;
        let found = start
            .and_then(|leader_start| end.map(|leader_end| OutOfRange { leader_start, leader_end }));
        Some((key, found))
    });
    both.collect_tree()
}

async fn list(
    node: &Node,
    link: &Link,
    partitions: &[(&HostedPartition, FetchPosition)],
    timestamp: i64,
) -> Found {
    let topics = partitions.iter().map(|(partition, position)| ListOffsetsTopic {
        name: partition.topic.to_string(),
        partitions: vec![ListOffsetsPartition {
            partition_index: partition.index,
            current_leader_epoch: position.leader_epoch.0,
            timestamp,
            ..ListOffsetsPartition::default()
        }],
    });
    let request = ListOffsetsRequest {
        replica_id: node.id.0,
        topics: topics.collect(),
        ..ListOffsetsRequest::default()
    };
    let response = match link.call(&request).await {
        Ok(response) => response,
        Err(error) => {
            tracing::warn!("the leader did not return the offsets of its logs: {error}");
            return Found::new();
        }
    };
    let mut found = Found::new();
    for topic in &response.topics {
        for listed in &topic.partitions {
            let asked = partitions.iter().find(|(partition, _)| {
                *partition.topic == *topic.name && partition.index == listed.partition_index
            });
            let Some((partition, _)) = asked else { continue };
            let offset = match error_of(listed.error_code) {
                ErrorCode::None => Ok(Offset(listed.offset)),
                error => Err(error),
            };
            found.insert((partition.topic_id, partition.index), offset);
        }
    }
    found
}
