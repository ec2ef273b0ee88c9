//! Moves the offsets of groups when a shrink has replaced their topic.
//!
//! The move depends only on the offsets and on the settings of the topic. It takes place when the
//! coordinator sees the new topic, and at the latest before it tells an offset. So no failure leaves
//! a group with old offsets. See `docs/decisions/0045-a-shrink-renames-a-copy.md`.

use kalda_metadata::shrink::{self, Shrunk};
use kalda_metadata::{Image, TopicImage};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::offset_fetch::OffsetFetchRequestGroup;
use kalda_protocol::stored::group::{OffsetCommitKey, OffsetCommitValue};

use super::TopicOffsets;
use crate::decision::{Context, CoordinatorRecord, Decision, Turn};
use crate::records;
use crate::shard::GroupShard;

impl GroupShard {
    /// Moves the offsets of all groups, after a shrink, an undeletion or a purge.
    pub fn on_topics_replaced(&mut self, cx: &Context<'_>) -> Decision {
        let groups = self.offsets.groups();
        let records = groups.flat_map(|group| self.moved_offsets(group, cx)).collect();
        Decision { records, after: self.last_replayed, ..Decision::default() }
    }

    /// Rebalances the classic groups that read these topics, which were just shrunk, or have grown after a shrink.
    ///
    /// With librdkafka and Sarama, members would keep their positions in removed partitions for minutes, and skip records if
    /// those were added again. And librdkafka overlooks a partition count that returns to the one that it last saw.
    pub fn on_topics_resized(&mut self, cx: &Context<'_>, topics: &[String]) -> Decision {
        let mut out = Decision { after: self.last_replayed, ..Decision::default() };
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            let mut turn = Turn { cx, settings: &self.settings, out };
            group.rebalance_if_subscribed(topics, &mut turn);
            out = turn.out;
            self.rearm(&id);
        }
        self.follow(&mut out, None, cx);
        out
    }

    /// The records that move the offsets of a group; none if it has no old ones.
    pub(super) fn moved_offsets(&self, group: &str, cx: &Context<'_>) -> Vec<CoordinatorRecord> {
        let (image, misplaced) = (cx.image, self.offsets.misplaced(cx, group));
        let Some(offsets) = self.offsets.of_group(group).filter(|_| misplaced.is_empty()) else {
            return misplaced;
        };
        let topics = offsets.keys().filter_map(|name| image.topics.by_name(name));
        let shrunk = topics.filter_map(|topic| Some((topic, topic.shrunk.as_deref()?)));
        let moved = shrunk.flat_map(|(topic, shrunk)| moved(group, offsets, topic, shrunk));
        // A staging topic is gone when its shrink has ended or was cancelled.
        let staged = offsets.iter().filter(|(name, _)| {
            name.starts_with(shrink::STAGING_PREFIX) && image.topics.by_name(name).is_none()
        });
        let removed = staged.flat_map(|(name, partitions)| {
            partitions.keys().map(move |index| records::offset_tombstone(group, name, *index))
        });
        moved.chain(removed).collect()
    }
}

/// Whether a consumer is about to start at offsets that a shrink will replace in a moment. Tools
/// ask for all offsets of a group, and get them.
pub(super) fn must_wait(request: &OffsetFetchRequestGroup, image: &Image) -> bool {
    let mut named = request.topics.iter().flatten().filter_map(|it| image.topics.by_name(&it.name));
    named.any(|topic| shrink::paused_for(image, topic).is_some())
}

fn moved(
    group: &str,
    offsets: &TopicOffsets,
    topic: &TopicImage,
    shrunk: &Shrunk,
) -> Vec<CoordinatorRecord> {
    let mut records = Vec::new();
    let Some(own) = offsets.get(&*topic.name) else { return records };
    let staged = offsets.get(&*shrunk.staging);
    let Some(any_old) = own.values().find(|it| it.topic_id != topic.id) else { return records };
    let has_read_all = (0..)
        .zip(&shrunk.read_ends)
        .all(|(index, end)| own.get(&index).map_or(0, |committed| committed.offset.max(0)) >= *end);
    let has_old_numbers =
        own.values().any(|it| it.topic_id != topic.id && it.offset < shrunk.first_offset);
    let indexes = (0..shrunk.new_ends.len() as i32).filter(|_| has_old_numbers);
    for index in indexes.chain(own.keys().copied()).collect_tree::<std::collections::BTreeSet<_>>()
    {
        let committed = own.get(&index);
        let offset = match (committed, shrunk.new_ends.get(index as usize)) {
            (Some(it), _) if it.topic_id == topic.id => continue,
            // The coordinator got this commit before it saw the new topic.
            (Some(it), _) if it.offset >= shrunk.first_offset => it.offset,
            (_, None) => {
                records.push(records::offset_tombstone(group, &topic.name, index));
                continue;
            }
            (_, Some(end)) if has_read_all => *end,
            // A group that the tool has not seen reads all records again, and misses none.
            _ => staged.and_then(|it| it.get(&index)).map_or(shrunk.first_offset, |it| it.offset),
        };
        let key = OffsetCommitKey {
            group: group.to_owned(),
            topic: topic.name.to_string(),
            partition: index,
        };
        let like = committed.unwrap_or(any_old);
        let value = OffsetCommitValue {
            offset,
            leader_epoch: -1,
            metadata: committed.map(|it| it.metadata.to_string()).unwrap_or_default(),
            commit_timestamp: like.commit_timestamp_ms.0,
            // The version of the record with an expiry has no topic id.
            expire_timestamp: -1,
            topic_id: topic.id,
        };
        records.push(records::offset_record(&key, &value));
    }
    records
}
