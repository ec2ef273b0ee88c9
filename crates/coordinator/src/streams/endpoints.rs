//! The endpoints of an application for interactive queries, with the partitions whose states they have.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::CollectTree as _;
use kalda_protocol::messages::streams_group_heartbeat::{EndpointToPartitions, TopicPartition};

use super::state::StreamsState;
use super::tasks::Task;
use super::topology::inputs;
use crate::hash::Fnv;

/// The partitions of each member with an endpoint.
pub(super) fn endpoints(state: &StreamsState, image: &Image) -> Vec<EndpointToPartitions> {
    let members = state.members.values().filter_map(|member| {
        let assigned = &member.current.assigned;
        Some(EndpointToPartitions {
            user_endpoint: member.metadata.user_endpoint.clone()?,
            active_partitions: partitions(state, image, assigned.active.iter()),
            standby_partitions: partitions(
                state,
                image,
                assigned.standby.iter().chain(&assigned.warmup),
            ),
        })
    });
    members.collect()
}

/// The partitions that these tasks read. A topic with fewer partitions than tasks has none for some.
fn partitions<'a>(
    state: &StreamsState,
    image: &Image,
    tasks: impl Iterator<Item = &'a Task>,
) -> Vec<TopicPartition> {
    let mut topics: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
    let subtopologies = state.group.topology.iter().flat_map(|topology| &topology.subtopologies);
    let by_id: BTreeMap<&String, _> =
        subtopologies.map(|subtopology| (&subtopology.subtopology_id, subtopology)).collect_tree();
    for (subtopology, partition) in tasks {
        for name in by_id.get(subtopology).into_iter().flat_map(|it| inputs(it)) {
            let topic = image.topics.by_name(name);
            if topic.is_some_and(|topic| topic.partitions.contains_key(partition)) {
                topics.entry(name).or_default().push(*partition);
            }
        }
    }
    let topics = topics.into_iter();
    topics.map(|(topic, partitions)| TopicPartition { topic: topic.clone(), partitions }).collect()
}

/// Identifies this list. It is a hash, so that another coordinator has the same. 0 without endpoints.
pub(super) fn epoch(endpoints: &[EndpointToPartitions]) -> i32 {
    if endpoints.is_empty() {
        return 0;
    }
    let mut hash = Fnv::new();
    for EndpointToPartitions { user_endpoint, active_partitions, standby_partitions } in endpoints {
        hash.add_text(&user_endpoint.host);
        hash.add(&user_endpoint.port.to_be_bytes());
        for (kind, topics) in [(b"a", active_partitions), (b"s", standby_partitions)] {
            for topic in topics {
                hash.add(kind);
                hash.add_text(&topic.topic);
                topic.partitions.iter().for_each(|partition| hash.add(&partition.to_be_bytes()));
            }
        }
    }
    i32::try_from(hash.value() >> 33).unwrap_or(i32::MAX).max(1)
}
