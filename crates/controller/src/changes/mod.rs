//! Keeps the history of changes. The entries for a decision are derived from its records and committed with them, so
//! the history has exactly what took effect. Brokers send the entries for offsets, records and schemas.

mod access;
mod settings;
mod topics;

use std::collections::VecDeque;

use kalda_extensions::state::change::{Author, Change, ENTRIES_MAX, Entry, Kind, NOTE};
use kalda_metadata::ConfigResource;
use kalda_metadata::Notes;
use kalda_protocol::messages::incremental_alter_configs::AlterConfigsResource;
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Controller;
use crate::alter_configs::{Changes, sent_note};

/// One request cannot push all earlier entries of a kind out.
const ENTRIES_PER_REQUEST_MAX: usize = ENTRIES_MAX / 2;

impl Controller<'_> {
    /// The records that add a decision with these `records` to the history.
    #[must_use]
    pub fn history_of(
        &self,
        records: &[MetadataRecord],
        author: impl FnOnce() -> Author,
    ) -> Vec<MetadataRecord> {
        let mut changes = self.topic_changes(records);
        changes.extend(self.setting_changes(records));
        changes.extend(self.access_changes(records));
        if changes.is_empty() {
            return Vec::new();
        }
        if changes.len() > ENTRIES_PER_REQUEST_MAX {
            let rest = changes.split_off(ENTRIES_PER_REQUEST_MAX - 1);
            let text = format!("made {} more changes in the same request", rest.len());
            changes.push(Change::new(rest[0].kind, &text, Vec::new()));
        }
        let author = author();
        let entries = changes.into_iter().map(|change| Entry { author: author.clone(), change });
        let ConfigResource { kind, name: resource_name } = Notes::General.resource();
        let record = |(name, value)| {
            let (resource_type, resource_name) = (kind as i8, resource_name.to_string());
            MetadataRecord::Config(ConfigRecord { resource_type, resource_name, name, value })
        };
        self.add_entries(entries).into_iter().map(record).collect()
    }

    /// `None` unless this is an entry from a broker.
    pub(crate) fn change_note(
        &self,
        asked: &AlterConfigsResource,
    ) -> Option<(Changes, ConfigResource)> {
        let entry = Entry::parse(sent_note(asked, Notes::General, NOTE)?)?;
        let text = entry.text();
        i16::try_from(text.len()).ok()?;
        // A broker repeats a request whose response was lost.
        let is_known = entry
            .change
            .kind
            .stored(self.image.notes(Notes::General))
            .any(|(_, known)| known == text);
        Some((self.add_entries((!is_known).then_some(entry)), Notes::General.resource()))
    }

    /// Adds entries, and removes the oldest ones of their kinds.
    fn add_entries(&self, entries: impl IntoIterator<Item = Entry>) -> Changes {
        let numbers =
            |kind: Kind| kind.stored(self.image.notes(Notes::General)).map(|(number, _)| number);
        let mut kept = Kind::ALL.map(|kind| VecDeque::from_iter(numbers(kind)));
        let next = kept.iter().filter_map(VecDeque::back).max().map_or(0, |last| last + 1);
        let mut changes = Changes::new();
        for (number, entry) in (next..).zip(entries) {
            let kind = entry.change.kind;
            let kept = &mut kept[kind as usize];
            changes.insert(kind.setting(number), Some(entry.text()));
            kept.push_back(number);
            let excess = kept.len().saturating_sub(ENTRIES_MAX);
            changes.extend(kept.drain(..excess).map(|old| (kind.setting(old), None)));
        }
        changes
    }

    /// Whether the brokers change this topic for their own work.
    fn is_of_nodes(&self, topic: &str) -> bool {
        self.is_internal(topic) || topic.starts_with(kalda_metadata::shrink::STAGING_PREFIX)
    }
}
