//! What a copy of a topic inherits from its original, whether a restore, a mirror, an import or `topic copy` makes it.
//! [`denials`](crate::denials) gives it the ACLs that protect the original, and the controller admits it like any new topic.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};
use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_extensions::settings::{Class, Purpose};
use kalda_extensions::state::queue::HELD_BY;

use crate::{Error, Result};

/// Settings by name.
pub type Settings = BTreeMap<String, String>;

/// The replicas of a topic in a cluster that is large enough.
const REPLICAS_BY_DEFAULT: usize = 3;

/// The settings that a copy gets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inheritance {
    /// At its creation.
    pub first: Settings,
    /// When it has all records. Before that, the copier could neither trim nor remove a protected topic.
    pub last: Settings,
}

/// The numbers of brokers that decide how many replicas a copy gets.
#[derive(Clone, Copy, Debug)]
pub struct Brokers {
    /// In the cluster of the original.
    pub source: usize,
    /// In the cluster of the copy.
    pub target: usize,
}

impl Inheritance {
    /// `settings` are the own settings of the original.
    #[must_use]
    pub fn of(settings: &Settings, purpose: Purpose) -> Self {
        let mut inheritance = Self::default();
        for (name, value) in settings {
            // A cluster that does not know holds must still take the copy.
            if Class::of(name) == Class::Protection || name == HELD_BY {
                inheritance.last.insert(name.clone(), value.clone());
            } else if purpose.includes(name) {
                inheritance.first.insert(name.clone(), value.clone());
            }
        }
        inheritance
    }
}

impl Brokers {
    /// The replicas for the copy of a topic with so many. One that was on all brokers of a small cluster had no choice.
    #[must_use]
    pub fn replicas_for(self, original: usize) -> usize {
        let wanted =
            if original >= self.source { original.max(REPLICAS_BY_DEFAULT) } else { original };
        wanted.min(self.target)
    }
}

/// Gives a filled copy its [last](Inheritance::last) settings. Returns a note for each that the cluster does not know.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn finish(admin: &Admin, topic: &str, last: &Settings) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    for (name, value) in last {
        let change =
            ConfigChange { name: name.clone(), value: Some(value.clone()), op: AlterOp::Set };
        match admin.alter_configs(&ConfigResource::topic(topic), &[change]).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {
                notes.push(format!("{topic} does not get {name}={value}: {error}"))
            }
            altered => altered.map_err(Error::about(topic))?,
        }
    }
    Ok(notes)
}

/// Deletes the records with which a copier has filled an empty partition up to the first offset of its original.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn remove_filling(admin: &Admin, at: &TopicPartition, first_offset: i64) -> Result<()> {
    Ok(admin.delete_records(at, first_offset).await.map(drop)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_the_chosen_replicas_or_else_those_of_its_cluster() {
        for (original, source, target, wanted) in
            [(1, 1, 3, 3), (1, 3, 3, 1), (2, 2, 5, 3), (2, 3, 5, 2), (3, 3, 1, 1), (5, 5, 9, 5)]
        {
            assert_eq!(Brokers { source, target }.replicas_for(original), wanted);
        }
    }

    #[test]
    fn every_copy_is_protected_last_and_has_no_state_of_its_original() {
        let of = |names: &[&str]| {
            Settings::from_iter(names.iter().map(|name| ((*name).to_owned(), "true".to_owned())))
        };
        let original = of(&["deletion.protection", "preallocate", "erase.orders"]);
        for purpose in [Purpose::Copy, Purpose::Restore, Purpose::Mirror] {
            assert_eq!(
                Inheritance::of(&original, purpose),
                Inheritance { first: of(&["preallocate"]), last: of(&["deletion.protection"]) }
            );
        }
    }
}
