//! Where Kalda keeps its own state in the metadata: in the settings of brokers that do not exist. Apache Kafka stores
//! such notes, and applies none of them.

use kalda_model::BrokerId;

use crate::{ConfigMap, ConfigResource, Image, ResourceType};

/// A set of notes. A change of one note copies its whole set, so the large sets stand apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notes {
    /// The small and frequent ones: the life, holds, the history of changes, and the state of the balancer.
    General,
    /// The remembered erasures.
    Erasures,
    /// The deleted topics.
    Deletions,
}

impl Notes {
    /// The broker whose settings they are. Its id is part of the stored format.
    #[must_use]
    pub fn resource(self) -> ConfigResource {
        ConfigResource::broker(BrokerId(match self {
            Self::General => -1,
            Self::Erasures => -2,
            Self::Deletions => -3,
        }))
    }

    /// `None` for real settings.
    #[must_use]
    pub fn of(resource: &ConfigResource) -> Option<Self> {
        Self::named(resource.kind as i8, &resource.name)
    }

    /// The same for the fields of a record or a request.
    #[must_use]
    pub fn named(resource_type: i8, name: &str) -> Option<Self> {
        if resource_type != ResourceType::Broker as i8 {
            return None;
        }
        match name {
            "-1" => Some(Self::General),
            "-2" => Some(Self::Erasures),
            "-3" => Some(Self::Deletions),
            _ => None,
        }
    }
}

impl Image {
    /// The notes of one set, by name.
    #[must_use]
    pub fn notes(&self, set: Notes) -> &ConfigMap {
        static EMPTY: ConfigMap = ConfigMap::new();
        self.configs.of(&set.resource()).map_or(&EMPTY, |notes| notes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_is_recognised_by_its_resource() {
        for set in [Notes::General, Notes::Erasures, Notes::Deletions] {
            assert_eq!(Notes::of(&set.resource()), Some(set));
        }
        assert_eq!(Notes::of(&ConfigResource::broker(BrokerId(1))), None);
        assert_eq!(Notes::of(&ConfigResource::topic("-1")), None);
    }
}
