//! What the cluster remembers for brokers and volumes that return (decision 55).
//!
//! The notes are settings of broker -1, like those of the balancer.

use std::collections::BTreeMap;

use kalda_extensions::settings::DECOMMISSIONED;
use kalda_model::{BrokerId, DirectoryId, Offset, TopicId};
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Notes;
use crate::{ConfigResource, Image, ResourceType};

/// The subject of a note.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VolumeNote {
    /// See [`Image::directory_stamps`].
    Stamps(BrokerId),
    /// See [`Image::last_erasure`].
    Erased(TopicId),
}

impl VolumeNote {
    /// The record that writes the note, or removes it with `None`.
    #[must_use]
    pub fn record(self, value: Option<String>) -> MetadataRecord {
        MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceType::Broker as i8,
            resource_name: Notes::General.resource().name.to_string(),
            name: self.name(),
            value,
        })
    }

    /// The record that replaces the stamps of a broker.
    #[must_use]
    pub fn stamps(broker: BrokerId, stamps: &[(DirectoryId, Offset)]) -> MetadataRecord {
        let items: Vec<_> = stamps.iter().map(|(id, offset)| format!("{id}:{offset}")).collect();
        Self::Stamps(broker).record(Some(items.join(",")))
    }

    /// The note with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        match name.strip_prefix("volume.")?.split_once('.')? {
            ("stamps", broker) => Some(Self::Stamps(BrokerId(broker.parse().ok()?))),
            ("erased", topic) => Some(Self::Erased(topic.parse().ok()?)),
            _ => None,
        }
    }

    fn name(self) -> String {
        match self {
            Self::Stamps(broker) => format!("volume.stamps.{broker}"),
            Self::Erased(topic) => format!("volume.erased.{topic}"),
        }
    }
}

impl Image {
    /// The offset of the metadata that each log directory of a broker is known to have stored. Directories that are
    /// missing now stay in the list.
    #[must_use]
    pub fn directory_stamps(&self, broker: BrokerId) -> BTreeMap<DirectoryId, Offset> {
        let note =
            self.configs.value(&Notes::General.resource(), &VolumeNote::Stamps(broker).name());
        let parse = |item: &str| {
            let (id, offset) = item.split_once(':')?;
            Some((id.parse().ok()?, Offset(offset.parse().ok()?)))
        };
        note.unwrap_or_default().split(',').filter_map(parse).collect()
    }

    /// The end of the metadata when the last erasure in a topic was closed.
    #[must_use]
    pub fn last_erasure(&self, topic: TopicId) -> Option<Offset> {
        self.configs
            .value(&Notes::General.resource(), &VolumeNote::Erased(topic).name())?
            .parse()
            .ok()
            .map(Offset)
    }

    /// The subjects of all notes.
    pub fn volume_notes(&self) -> impl Iterator<Item = VolumeNote> {
        let names =
            self.configs.of(&Notes::General.resource()).into_iter().flat_map(|it| it.keys());
        names.filter_map(|name| VolumeNote::parse(name))
    }

    /// Whether an operator has removed this broker, and has not taken it back.
    #[must_use]
    pub fn is_decommissioned(&self, broker: BrokerId) -> bool {
        let listed = self.configs.value(&ConfigResource::broker_default(), DECOMMISSIONED);
        !self.brokers.contains_key(&broker)
            && listed.unwrap_or_default().split(',').any(|id| id.trim().parse() == Ok(broker.0))
    }
}
