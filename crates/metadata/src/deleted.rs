//! Finds the notes about deleted topics, and names new ones.
//!
//! The notes of a topic stay for a while after it is back, until every broker and coordinator has followed.

use kalda_extensions::settings::STORED_NAME;
use kalda_extensions::state::deleted::{BROKER, parse, text};
pub use kalda_extensions::state::deleted::{Head, Partition, Purged};
use kalda_model::{BrokerId, TopicId};
use kalda_protocol::stored::metadata::ConfigRecord;

use crate::{ConfigMap, ConfigResource, Image, ResourceType, TopicImage};

/// Groups keep their offsets in a deleted topic under this prefix and its id. No topic can have such a name.
pub const OFFSETS_PREFIX: &str = "(deleted) ";
const HEAD: &str = "topic ";
const PURGED: &str = "purged ";
/// So many partitions fit into a note.
const PARTITIONS_PER_NOTE: usize = 100;

impl ConfigResource {
    /// The owner of the notes about deleted topics.
    #[must_use]
    pub fn deleted_topics() -> Self {
        Self::broker(BrokerId(BROKER))
    }
}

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
    let is_note = record.resource_type == ResourceType::Broker as i8
        && record.resource_name.parse() == Ok(BROKER);
    record.name.strip_prefix(HEAD).filter(|_| is_note)?.parse().ok()
}

fn part_name(id: TopicId, number: usize) -> String {
    format!("{id} part {number:08}")
}

impl Image {
    /// The notes about all deleted topics.
    #[must_use]
    pub fn deletion_notes(&self) -> &ConfigMap {
        static EMPTY: ConfigMap = ConfigMap::new();
        self.configs.of(&ConfigResource::deleted_topics()).map_or(&EMPTY, |notes| notes)
    }

    /// The notes that begin with `prefix`, with the rest of their names.
    fn deletion_notes_with(&self, prefix: String) -> impl Iterator<Item = (&str, &str)> {
        let notes = self.deletion_notes().range(prefix.clone()..);
        notes.map_while(move |(name, value)| Some((name.strip_prefix(&prefix)?, value.as_str())))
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
        let notes = self.configs.of(&ConfigResource::deleted_topics())?;
        parse(notes.get(&format!("{HEAD}{id}"))?)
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

    /// Whether this is one of [`Self::kept_topics`].
    #[must_use]
    pub fn is_kept(&self, id: TopicId) -> bool {
        self.topics.by_id(id).is_none() && self.deletion(id).is_some()
    }

    /// Whether the topic neither exists nor can be brought back.
    #[must_use]
    pub fn is_gone(&self, id: TopicId) -> bool {
        self.topics.by_id(id).is_none() && self.deletion(id).is_none()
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
        let (notes, index) =
            (self.configs.of(&ConfigResource::deleted_topics())?, usize::try_from(index).ok()?);
        let part: Vec<Partition> = parse(notes.get(&part_name(id, index / PARTITIONS_PER_NOTE))?)?;
        part.into_iter().nth(index % PARTITIONS_PER_NOTE)
    }

    /// The name of a topic in the keys of the object store.
    #[must_use]
    pub fn stored_name<'a>(&'a self, topic: &'a TopicImage) -> &'a str {
        self.configs.value(&ConfigResource::topic(&topic.name), STORED_NAME).unwrap_or(&topic.name)
    }
}
