//! Tells the controller how long the logs of partitions without a leader are, for an unclean election.

use kalda_metadata::{Changes, Image, TopicChange, TopicImage};
use kalda_model::BrokerId;
use kalda_protocol::messages::broker_heartbeat::LogEnd;

use super::Replicas;

/// Called when the broker has opened its logs.
pub(crate) fn on_start(replicas: &Replicas, image: &Image) {
    let mut ends = Vec::new();
    for topic in image.topics.iter() {
        ends.extend(topic.partitions.keys().filter_map(|index| end_of(replicas, topic, *index)));
    }
    *replicas.cluster.lifecycle.log_ends.lock() = ends;
}

/// Called when the replicas have their roles of `image`.
pub(crate) fn on_changes(replicas: &Replicas, image: &Image, changes: &Changes) {
    let mut new = Vec::new();
    for (id, change) in &changes.topics {
        if let (TopicChange::Changed(indexes), Some(topic)) = (change, image.topics.by_id(*id)) {
            new.extend(indexes.iter().filter_map(|index| end_of(replicas, topic, *index)));
        }
    }
    let mut ends = replicas.cluster.lifecycle.log_ends.lock();
    ends.retain(|end| match changes.topics.get(&end.topic_id) {
        None => true,
        Some(TopicChange::Changed(indexes)) => !indexes.contains(&end.partition_index),
        Some(TopicChange::Removed(_)) => false,
    });
    if !new.is_empty() {
        ends.append(&mut new);
        replicas.cluster.lifecycle.hurry();
    }
}

fn end_of(replicas: &Replicas, topic: &TopicImage, index: i32) -> Option<LogEnd> {
    let partition = topic.partitions.get(&index)?;
    if partition.leader != BrokerId::NONE || partition.replicas.len() < 2 {
        return None;
    }
    // The publisher comes back to a replica that it has left out.
    replicas.partitions.find(topic.id, index).filter(|it| !it.is_follower_at_disk())?.with_state(
        |log, _| {
            let end = log.log_end_offset();
            // An epoch in which this replica has led without a write must not count.
            let last = log.epochs().epoch_at(end.plus(-1));
            LogEnd {
                topic_id: topic.id,
                partition_index: index,
                current_leader_epoch: partition.leader_epoch.0,
                last_epoch: last.map_or(-1, |epoch| epoch.0),
                end_offset: end.0,
            }
        },
    )
}
