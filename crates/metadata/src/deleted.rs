//! Finds the notes about deleted topics, and names new ones.
//!
//! The notes of a topic stay for a while after it is back, until every broker and coordinator has followed.

use std::sync::Arc;

use kalda_extensions::settings::STORED_NAME;
pub use kalda_extensions::state::deleted::{Head, Partition, Purged};
use kalda_extensions::state::deleted::{parse, text};
use kalda_extensions::state::past::{self, Past};
use kalda_model::{BrokerId, TopicId, WallMs};
use kalda_protocol::stored::metadata::ConfigRecord;

use crate::Notes;
use crate::chunks::ChunkedMap;
use crate::{ConfigMap, ConfigResource, Image, ResourceType, TopicImage};

/// Groups keep their offsets in a deleted topic under this prefix and its id. No topic can have such a name.
pub const OFFSETS_PREFIX: &str = "(deleted) ";
const HEAD: &str = "topic ";
const PURGED: &str = "purged ";
/// So many partitions fit into a note.
const PARTITIONS_PER_NOTE: usize = 100;

/// All notes of a topic.
#[must_use]
pub fn notes(
    id: TopicId,
    head: &Head,
    partitions: &[Partition],
    settings: &ConfigMap,
) -> ConfigMap {
    let parts = partitions.chunks(PARTITIONS_PER_NOTE).enumerate();
    let parts = parts.map(|(number, part)| (part_name(id, number), text(&part)));
    let settings =
        settings.iter().map(|(name, value)| (format!("{id} setting {name}"), value.clone()));
    [(format!("{HEAD}{id}"), text(head))].into_iter().chain(parts).chain(settings).collect()
}

/// The name of the note with a [`Purged`].
#[must_use]
pub fn purged_name(id: TopicId) -> String {
    format!("{PURGED}{id}")
}

/// The topic whose first note this record writes or removes.
#[must_use]
pub fn topic_of_head(record: &ConfigRecord) -> Option<TopicId> {
    if !is_note(record) {
        return None;
    }
    record.name.strip_prefix(HEAD)?.parse().ok()
}

/// Whether this record writes or removes a note about a deleted topic.
pub(crate) fn is_note(record: &ConfigRecord) -> bool {
    Notes::named(record.resource_type, &record.resource_name) == Some(Notes::Deletions)
}

fn part_name(id: TopicId, number: usize) -> String {
    format!("{id} part {number:08}")
}

/// The notes about all deleted topics. A cluster can have tens of thousands. So copies of an image share them, and
/// indexes find a topic without decoding the others.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeletionNotes {
    all: ChunkedMap<Arc<str>, Arc<str>>,
    /// The size of all names and values.
    bytes: usize,
    /// The topics with a [`Head`].
    by_id: ChunkedMap<TopicId, ()>,
    /// The same topics by [`Head::name`].
    by_name: ChunkedMap<(Arc<str>, TopicId), ()>,
    /// The same topics by [`Head::deleted_ms`].
    by_age: ChunkedMap<(i64, TopicId), ()>,
    /// The same topics by [`Head::until_ms`].
    by_end: ChunkedMap<(i64, TopicId), ()>,
}

impl DeletionNotes {
    /// Writes or removes a note.
    pub(crate) fn replay(&mut self, record: &ConfigRecord) {
        let name = record.name.as_str();
        let topic = topic_of_head(record);
        if let Some(old) = self.all.remove(name) {
            self.bytes -= name.len() + old.len();
            if let Some(id) = topic
                && let Some(head) = parse::<Head>(&old)
            {
                self.by_id.remove(&id);
                self.by_name.remove(&(head.name.into(), id));
                self.by_age.remove(&(head.deleted_ms, id));
                self.by_end.remove(&(head.until_ms, id));
            }
        }
        if let Some(new) = record.value.as_deref() {
            self.all.insert(name.into(), new.into());
            self.bytes += name.len() + new.len();
            if let Some(id) = topic
                && let Some(head) = parse::<Head>(new)
            {
                self.by_id.insert(id, ());
                self.by_name.insert((head.name.into(), id), ());
                self.by_age.insert((head.deleted_ms, id), ());
                self.by_end.insert((head.until_ms, id), ());
            }
        }
        let lens = [self.by_name.len(), self.by_age.len(), self.by_end.len()];
        assert_eq!(lens, [self.by_id.len(); 3], "each index has each topic once");
    }

    /// The records that restore the notes.
    pub(crate) fn to_records(&self) -> impl Iterator<Item = ConfigRecord> {
        self.all.iter().map(|(name, value)| ConfigRecord {
            resource_type: ResourceType::Broker as i8,
            resource_name: Notes::Deletions.resource().name.to_string(),
            name: name.to_string(),
            value: Some(value.to_string()),
        })
    }

    /// The topics with a [`Head`].
    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicId> {
        self.by_id.iter().map(|(id, ())| *id)
    }
}

impl Image {
    /// The size of the notes about all deleted topics.
    #[must_use]
    pub fn deletion_bytes(&self) -> usize {
        self.deleted.bytes
    }

    /// The notes that begin with `prefix`, with the rest of their names.
    fn deletion_notes_with(&self, prefix: String) -> impl Iterator<Item = (&str, &str)> {
        let notes = self.deleted.all.iter_from(prefix.as_str());
        notes.map_while(move |(name, value)| Some((name.strip_prefix(&prefix)?, &**value)))
    }

    /// The names and the sizes of the notes of a topic.
    pub fn deletion_notes_of(&self, id: TopicId) -> impl Iterator<Item = (String, usize)> {
        [format!("{HEAD}{id}"), format!("{id} ")].into_iter().flat_map(|prefix| {
            let notes = self.deletion_notes_with(prefix.clone());
            notes.map(move |(rest, value)| {
                (format!("{prefix}{rest}"), prefix.len() + rest.len() + value.len())
            })
        })
    }

    /// The topics with notes, also those that are back.
    pub fn deletions(&self) -> impl Iterator<Item = (TopicId, Head)> {
        let heads = self.deletion_notes_with(HEAD.to_owned());
        heads.filter_map(|(id, head)| Some((id.parse().ok()?, parse(head)?)))
    }

    /// One of [`Self::deletions`].
    #[must_use]
    pub fn deletion(&self, id: TopicId) -> Option<Head> {
        parse(self.deleted.all.get(format!("{HEAD}{id}").as_str())?)
    }

    /// The topics of [`Self::deletions`] with their [`Head::until_ms`], the earliest first.
    pub fn deletion_ends(&self) -> impl Iterator<Item = (WallMs, TopicId)> {
        self.deleted.by_end.iter().map(|((until_ms, id), ())| (WallMs(*until_ms), *id))
    }

    /// The topics of which a broker may still have logs, although their deletion is final.
    pub fn purged_topics(&self) -> impl Iterator<Item = (TopicId, Purged)> {
        let notes = self.deletion_notes_with(PURGED.to_owned());
        notes.filter_map(|(id, note)| Some((id.parse().ok()?, parse(note)?)))
    }

    /// The topics that are deleted, and can be brought back.
    pub fn kept_topics(&self) -> impl Iterator<Item = (TopicId, Head)> {
        self.deletions().filter(|(id, _)| self.topics.by_id(*id).is_none())
    }

    /// The ids of [`Self::kept_topics`] in their order, from `first` on.
    pub fn kept_from(&self, first: TopicId) -> impl Iterator<Item = TopicId> {
        let ids = self.deleted.by_id.iter_from(&first).map(|(id, ())| *id);
        ids.filter(|id| self.is_kept(*id))
    }

    /// The ids of the [`Self::kept_topics`] that had this name.
    pub fn kept_named(&self, name: &str) -> impl Iterator<Item = TopicId> {
        let from = self.deleted.by_name.iter_from(&(name.into(), TopicId::ZERO));
        let named = from.take_while(move |((other, _), ())| **other == *name);
        named.map(|((_, id), ())| *id).filter(|id| self.is_kept(*id))
    }

    /// The ids of [`Self::kept_topics`] in the order of their deletion.
    pub fn kept_by_age(&self) -> impl Iterator<Item = TopicId> {
        self.deleted.by_age.iter().map(|((_, id), ())| *id).filter(|id| self.is_kept(*id))
    }

    /// Whether this is one of [`Self::kept_topics`].
    #[must_use]
    pub fn is_kept(&self, id: TopicId) -> bool {
        self.topics.by_id(id).is_none() && self.deleted.by_id.get(&id).is_some()
    }

    /// Whether the topic neither exists nor can be brought back.
    #[must_use]
    pub fn is_gone(&self, id: TopicId) -> bool {
        self.topics.by_id(id).is_none() && self.deleted.by_id.get(&id).is_none()
    }

    /// The partitions in the notes of a topic, by index.
    #[must_use]
    pub fn deleted_partitions(&self, id: TopicId) -> Vec<Partition> {
        let parts = self.deletion_notes_with(format!("{id} part "));
        parts.flat_map(|(_, part)| parse::<Vec<Partition>>(part).unwrap_or_default()).collect()
    }

    /// The settings in the notes of a topic.
    #[must_use]
    pub fn deleted_settings(&self, id: TopicId) -> ConfigMap {
        let settings = self.deletion_notes_with(format!("{id} setting "));
        settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Whether the notes of a topic say that this broker has all records of a partition.
    #[must_use]
    pub fn was_complete(&self, key: (TopicId, i32), broker: BrokerId) -> bool {
        self.deleted_partition(key).is_some_and(|partition| partition.complete.contains(&broker.0))
    }

    /// One of [`Self::deleted_partitions`].
    #[must_use]
    pub fn deleted_partition(&self, (id, index): (TopicId, i32)) -> Option<Partition> {
        let index = usize::try_from(index).ok()?;
        let name = part_name(id, index / PARTITIONS_PER_NOTE);
        let part: Vec<Partition> = parse(self.deleted.all.get(name.as_str())?)?;
        part.into_iter().nth(index % PARTITIONS_PER_NOTE)
    }

    /// The earlier names and ids of the topic with this name.
    #[must_use]
    pub fn past(&self, topic: &str) -> Past {
        Past::parse(self.configs.value(&ConfigResource::topic(topic), past::SETTING))
    }

    /// The id of a topic, and then those that it had before its shrinks.
    #[must_use]
    pub fn all_ids(&self, topic: &TopicImage) -> Vec<String> {
        [vec![topic.id.to_string()], self.past(&topic.name).ids_before(topic.id)].concat()
    }

    /// The name of a topic in the keys of the object store.
    #[must_use]
    pub fn stored_name<'a>(&'a self, topic: &'a TopicImage) -> &'a str {
        self.configs.value(&ConfigResource::topic(&topic.name), STORED_NAME).unwrap_or(&topic.name)
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::{LeaderEpoch, Offset, Uuid};
    use kalda_protocol::stored::metadata::{MetadataRecord, TopicRecord};

    use super::*;
    use crate::{Changes, Delta};

    fn head(id: u128, head: Option<(&str, i64, i64)>) -> MetadataRecord {
        let value = head.map(|(name, deleted_ms, until_ms)| {
            text(&Head {
                name: name.to_owned(),
                deleted_ms,
                until_ms,
                source: None,
                erasure_sequence: None,
                earlier_names: Vec::new(),
            })
        });
        MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceType::Broker as i8,
            resource_name: Notes::Deletions.resource().name.to_string(),
            name: format!("{HEAD}{}", Uuid(id)),
            value,
        })
    }

    fn replay(image: &Image, records: &[MetadataRecord]) -> (Image, Changes) {
        let mut delta = Delta::new(image);
        records.iter().for_each(|record| delta.replay(record).unwrap());
        delta.finish(Offset::ZERO, LeaderEpoch::UNKNOWN)
    }

    fn numbers(ids: impl IntoIterator<Item = TopicId>) -> Vec<u128> {
        ids.into_iter().map(|id| id.0).collect()
    }

    #[test]
    fn the_indexes_follow_the_notes() {
        let heads = [(7, "a", 3, 10), (8, "ab", 1, 30), (9, "a", 2, 20)];
        let heads =
            heads.map(|(id, name, at_ms, until_ms)| head(id, Some((name, at_ms, until_ms))));
        let (before, _) = replay(&Image::default(), &heads);
        let back = MetadataRecord::Topic(TopicRecord { name: "a".into(), topic_id: Uuid(7) });
        let (after, changes) = replay(&before, &[head(7, Some(("a", 3, 40))), back, head(8, None)]);
        let ends = |image: &Image| numbers(image.deletion_ends().map(|(_, id)| id));

        assert_eq!(numbers(before.kept_named("a")), [7, 9]);
        assert_eq!(numbers(before.kept_from(Uuid(8))), [8, 9]);
        assert_eq!(numbers(before.kept_by_age()), [8, 9, 7]);
        assert_eq!(ends(&before), [7, 9, 8]);

        assert_eq!(numbers(changes.deletions), [7, 8]);
        assert_eq!(numbers(after.kept_named("a")), [9]);
        assert_eq!(numbers(after.kept_by_age()), [9]);
        assert_eq!(ends(&after), [9, 7]);
        assert!(after.is_gone(Uuid(8)) && before.is_kept(Uuid(8)));

        // A broker that gets a snapshot must learn the same.
        assert_eq!(replay(&Image::default(), &after.to_records()).0, after);
        let between = Changes::between(&before, &after);
        assert!(between.deletions.contains(&Uuid(8)));
        assert!(between.configs.contains(&Notes::Deletions.resource()));
        assert_eq!(replay(&after, &[head(7, None), head(9, None)]).0.deleted, Arc::default());
    }
}
