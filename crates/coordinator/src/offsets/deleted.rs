//! Keeps the offsets of a deleted topic out of sight while the topic can come back, and then returns or removes them.
//!
//! Each move follows from the offsets and the metadata, so a coordinator that has missed an event makes it before it
//! tells an offset. See `docs/decisions/0062-a-deleted-topic-is-a-note.md`.

use kalda_metadata::deleted::OFFSETS_PREFIX;
use kalda_model::TopicId;
use kalda_protocol::stored::group::{OffsetCommitKey, OffsetCommitValue};

use super::{CommittedOffset, OffsetStore};
use crate::decision::{Context, CoordinatorRecord};
use crate::records;

/// Whether these are the offsets of a deleted topic.
pub(crate) fn is_hidden(topic: &str) -> bool {
    topic.starts_with(OFFSETS_PREFIX)
}

impl OffsetStore {
    /// The records for a topic that was just deleted. Offsets of old versions lack its id, so only this event finds them.
    pub(crate) fn of_deleted_topic(
        &self,
        cx: &Context<'_>,
        name: &str,
        id: TopicId,
    ) -> Vec<CoordinatorRecord> {
        let mut records =
            self.delete_topic(name, cx.image.topics.by_name(name).map(|topic| topic.id));
        for (group, topics) in self.committed.iter().filter(|_| cx.image.deletion(id).is_some()) {
            let own = topics
                .get(name)
                .into_iter()
                .flatten()
                .filter(|(_, committed)| committed.is_for(id));
            let hidden = format!("{OFFSETS_PREFIX}{id}");
            records.extend(
                own.map(|(index, committed)| committed.copy(cx, group, (&hidden, *index), id)),
            );
        }
        records
    }

    /// The records that put the offsets of a group where the metadata has their topics.
    pub(super) fn misplaced(&self, cx: &Context<'_>, group: &str) -> Vec<CoordinatorRecord> {
        let (image, mut records, mut copies) = (cx.image, Vec::new(), Vec::new());
        for (name, partitions) in self.of_group(group).into_iter().flatten() {
            let named = image.topics.by_name(name).map(|topic| topic.id);
            for (index, committed) in
                partitions.iter().filter(|(_, committed)| Some(committed.topic_id) != named)
            {
                let id = committed.topic_id;
                let has_notes = image.deletion(id).is_some();
                let home = match image.topics.by_id(id) {
                    Some(topic) if has_notes || is_hidden(name) => Some(topic.name.to_string()),
                    None if has_notes => Some(format!("{OFFSETS_PREFIX}{id}")),
                    None if is_hidden(name) => None,
                    _ => continue,
                };
                if home.as_deref() == Some(name) {
                    continue;
                }
                records.push(records::offset_tombstone(group, name, *index));
                // The group may have committed there since.
                let home = home.filter(|home| self.find(group, home, id, *index).is_none());
                copies.extend(home.map(|home| committed.copy(cx, group, (&home, *index), id)));
            }
        }
        // A copy can take the place of an offset that leaves.
        records.append(&mut copies);
        records
    }
}

impl CommittedOffset {
    /// Its retention begins again, because no member subscribes to a deleted topic.
    fn copy(
        &self,
        cx: &Context<'_>,
        group: &str,
        (topic, partition): (&str, i32),
        topic_id: TopicId,
    ) -> CoordinatorRecord {
        let key = OffsetCommitKey { group: group.to_owned(), topic: topic.to_owned(), partition };
        let value = OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.to_string(),
            commit_timestamp: cx.wall_ms.0,
            // The version of the record with an expiry has no topic id.
            expire_timestamp: -1,
            topic_id,
        };
        records::offset_record(&key, &value)
    }
}
