//! The holds of copiers as an operator sees and releases them.

use std::collections::BTreeMap;

use kalda_extensions::jobs::{self, JobStatus, State};
use kalda_extensions::state::hold::{RELEASED, StoredHold};
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, Image, TopicImage};

use crate::node::Node;

/// One job for each copier and compacted topic, and for each queue and topic. `since_ms` is the time of the copier's last report.
pub(crate) fn jobs(node: &Node, image: &Image) -> Vec<JobStatus> {
    let mut held = BTreeMap::<_, (usize, i64)>::new();
    for stored in image.holds_at(node.clock.wall_ms()) {
        let (StoredHold { renewed_ms, hold, .. }, is_queue) = (&stored, stored.queue().is_some());
        for (id, offsets) in &hold.offsets {
            let topic = id.parse().ok().and_then(|id| image.topics.by_id(id));
            let count = offsets.range(0..).filter(|(_, offset)| **offset != RELEASED).count();
            if let Some(topic) =
                topic.filter(|it| count > 0 && (is_queue || is_compacted(node, image, it)))
            {
                let key = (hold.copier.clone(), topic.name.to_string(), is_queue);
                held.entry(key).or_insert((0, *renewed_ms)).0 += count;
            }
        }
    }
    let job = |((copier, topic, is_queue), (partitions, renewed_ms))| {
        let detail = match is_queue {
            true => "retention and compaction spare the jobs of this queue".to_owned(),
            false => format!("the compaction of {partitions} partition(s) waits for this copier"),
        };
        JobStatus {
            topic: Some(topic),
            id: copier,
            since_ms: (!is_queue).then_some(renewed_ms),
            ..JobStatus::new(jobs::HOLD, State::Running, detail)
        }
    };
    held.into_iter().map(job).collect()
}

/// The notes that replace the holds of a copier. They are not removed, because a table without one holds everything.
/// The hold of a queue ends only with the setting of its topic.
pub(super) fn released(node: &Node, copier: &str) -> Vec<StoredHold> {
    let (image, now_ms) = (node.image(), node.clock.wall_ms());
    let mut holds = image.holds_at(now_ms);
    holds.extend(image.holds().filter(|stored| stored.until_ms() <= now_ms.0));
    holds.retain(|stored| stored.hold.copier == copier && stored.queue().is_none());
    let offsets = holds.iter_mut().flat_map(|stored| stored.hold.offsets.values_mut());
    offsets.flat_map(BTreeMap::values_mut).for_each(|offset| *offset = RELEASED);
    holds
}

fn is_compacted(node: &Node, image: &Image, topic: &TopicImage) -> bool {
    let own = image.configs.of(&ConfigResource::topic(&topic.name)).map(AsRef::as_ref);
    let policy = topic_key("cleanup.policy").map(|key| node.config_sources(image).topic(key, own));
    policy.and_then(|it| it.value).is_some_and(|policy| policy.contains("compact"))
}
