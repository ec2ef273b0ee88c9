//! Compares where the logs start and end, beyond what a consumer of one cluster sees.

use std::collections::BTreeMap;

use kalda_client::OffsetSpec::Earliest;
use kalda_client::{Admin, BrokerId, TopicPartition};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::requests;
use super::{Clusters, Problem};
use crate::error::{check, waiting_for};
use crate::leaders::Offsets;
use crate::{Error, Result};

/// `ListOffsetsRequest.DEBUGGING_REPLICA_ID`. Kafka returns the log end offset to any replica id but
/// that of consumers, and needs only `Describe` on the topic (`Partition.fetchOffsetForTimestamp`).
const NO_CONSUMER: i32 = -2;
const LATEST: i64 = -1;

/// The start offsets of the source, and a problem for each partition that starts later in the target.
pub(super) async fn compare_starts(
    clusters: Clusters<'_>,
    names: &[TopicPartition],
) -> Result<(Offsets, Vec<Problem>)> {
    // The target comes first, because it follows the start of the source.
    let here = requests::offsets(clusters.target, names.iter().cloned(), Earliest).await?;
    let there = requests::offsets(clusters.source, names.iter().cloned(), Earliest).await?;
    let lost = here.iter().filter_map(|(name, start)| {
        let text = lost_start(*there.get(name)?..*start)?;
        Some(Problem::of(&name.topic, format!("partition {}: {text}", name.partition)))
    });
    let problems = lost.collect();
    Ok((there, problems))
}

/// `offsets` leads from the start in the source to that in the target.
pub(super) fn lost_start(offsets: std::ops::Range<i64>) -> Option<String> {
    (!offsets.is_empty()).then(|| {
        format!(
            "the offsets {} to {} are deleted here, and the source has them; delete the topic here to copy it again, or delete these records in the source",
            offsets.start,
            offsets.end - 1
        )
    })
}

/// A problem for each partition whose leader has records above `high_watermarks`. With `acks=1` they
/// are acknowledged, and no client can read them until the followers have them too.
pub(super) async fn unreplicated(
    source: &Admin,
    high_watermarks: &Offsets,
) -> Result<Vec<Problem>> {
    let topics = requests::topics(source).await?;
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<&str, Vec<_>>> = BTreeMap::new();
    for name in high_watermarks.keys() {
        let leader = topics.get(&*name.topic).and_then(|it| requests::leader(it, name.partition));
        let leader =
            leader.ok_or_else(|| waiting_for(format!("a leader of {name} in the source")))?;
        by_leader.entry(leader).or_default().entry(&name.topic).or_default().push(
            ListOffsetsPartition {
                partition_index: name.partition,
                timestamp: LATEST,
                ..Default::default()
            },
        );
    }
    let mut ends = Offsets::new();
    for (leader, led) in by_leader {
        let topics = led.into_iter();
        let topics =
            topics.map(|(it, partitions)| ListOffsetsTopic { name: it.into(), partitions });
        let (replica_id, topics) = (NO_CONSUMER, topics.collect());
        let request = ListOffsetsRequest { replica_id, topics, ..Default::default() };
        for topic in source.connection(leader).await?.call(&request).await?.topics {
            for found in topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), found.partition_index);
                check(found.error_code, None)
                    .map_err(Error::about(format!("the end of {name} in the source")))?;
                ends.insert(name, found.offset);
            }
        }
    }
    let mut problems = Vec::new();
    for (name, readable) in high_watermarks {
        let end = ends.get(name).ok_or_else(|| waiting_for(format!("the end of {name}")))?;
        problems.extend((end != readable).then(|| {
            Problem::general(format!(
                "{name} ends at {end} at its leader in the source, and is replicated there up to {readable}"
            ))
        }));
    }
    Ok(problems)
}
