//! What the balancer remembers across controllers (decision 34).
//!
//! The notes are stored as settings of broker -1. No node has this id, so clients cannot read or change
//! them, and Apache Kafka and earlier releases apply none of them.

use kalda_model::TopicId;
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Notes;
use crate::{Image, ResourceType};

/// The subject of a note.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BalanceNote {
    /// A release with a balancer has created the cluster.
    NewCluster,
    /// A person has placed replicas of this topic. The value is the time, in milliseconds since 1970.
    Held(TopicId),
    /// The balancer moves this partition. The value is the reason.
    Moving(TopicId, i32),
}

impl BalanceNote {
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

    fn name(self) -> String {
        match self {
            Self::NewCluster => "balance.new".to_owned(),
            Self::Held(topic) => format!("balance.held.{topic}"),
            Self::Moving(topic, index) => format!("balance.moving.{topic}.{index}"),
        }
    }

    /// The note with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        match name.split('.').collect::<Vec<_>>()[..] {
            ["balance", "new"] => Some(Self::NewCluster),
            ["balance", "held", topic] => Some(Self::Held(topic.parse().ok()?)),
            ["balance", "moving", topic, index] => {
                Some(Self::Moving(topic.parse().ok()?, index.parse().ok()?))
            }
            _ => None,
        }
    }
}

impl Image {
    /// The value of a note of the balancer.
    #[must_use]
    pub fn balance_note(&self, note: BalanceNote) -> Option<&str> {
        self.configs.value(&Notes::General.resource(), &note.name())
    }

    /// All notes that this release understands, with their values.
    pub fn balance_notes(&self) -> impl Iterator<Item = (BalanceNote, &str)> {
        let notes =
            self.configs.of(&Notes::General.resource()).into_iter().flat_map(|it| it.iter());
        notes.filter_map(|(name, value)| Some((BalanceNote::parse(name)?, value.as_str())))
    }
}
