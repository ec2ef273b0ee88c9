//! The batches of a replica that only a journal in its log directory has, for `topic import --log-dir`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use kalda_model::LeaderEpoch;
use kalda_records::BatchView;
use kalda_storage::PARTITION_METADATA;
use kalda_storage::checkpoint::read_partition_metadata;
use kalda_storage::journal::FileName;

use crate::journal::{self, JournalFiles};
use crate::output::complain;

/// What an import takes from a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    /// The segments, and what the next start would add from the journal.
    Whole,
    /// Only what quarantined journals have and the segments lack.
    Quarantined,
}

/// Batches by their base offsets and epochs. A leader that has lost records uses their offsets again.
#[derive(Default)]
pub(super) struct Journaled {
    unseen: BTreeMap<(i64, LeaderEpoch), Vec<u8>>,
    /// Those at whose offsets the segments have other records.
    displaced: Vec<Vec<u8>>,
}

impl Journaled {
    pub(super) fn read(dir: &Path, partition: i32, part: Part) -> io::Result<Self> {
        let mut found = Self::default();
        let mut journals = journal::find(&dir.join(".."))?;
        if part == Part::Whole && journals.keys().any(|it| *it != FileName::InUse) {
            complain!(
                "The log directory has a quarantined journal. A second import with --quarantined adds its records."
            );
        }
        journals.retain(|name, _| (*name == FileName::InUse) == (part == Part::Whole));
        if journals.is_empty() && part == Part::Quarantined {
            return Err(io::Error::other("its log directory has no quarantined journal"));
        }
        for paths in journals.values() {
            let text = fs::read_to_string(dir.join(PARTITION_METADATA)).unwrap_or_default();
            let Ok(topic) = read_partition_metadata(&text) else {
                complain!(
                    "The journal is left out, because {PARTITION_METADATA} has no topic id. The newest records may be missing."
                );
                break;
            };
            let journal = JournalFiles::read(paths)?;
            if let Some(why) = journal.contents.damage() {
                complain!("The journal is damaged: {why}. Some records may be missing.");
            }
            for (_, batch) in journal.batches((topic, partition)) {
                found.unseen.insert(
                    (batch.base_offset().0, batch.header().leader_epoch),
                    batch.bytes().to_vec(),
                );
            }
        }
        Ok(found)
    }

    /// Whether the next batch begins at this offset.
    pub(super) fn continues_at(&self, offset: i64) -> bool {
        self.unseen.first_key_value().is_some_and(|((base, _), _)| *base == offset)
    }

    /// Takes the batches of the segments in order. What retention or compaction has removed stays away.
    pub(super) fn on_stored(&mut self, stored: &BatchView<'_>) {
        while let Some(first) =
            self.unseen.first_entry().filter(|it| it.key().0 < stored.next_offset().0)
        {
            let ((base, epoch), bytes) = first.remove_entry();
            if base >= stored.base_offset().0 && epoch != stored.header().leader_epoch {
                self.displaced.push(bytes);
            }
        }
    }

    /// The batches that the segments lack.
    pub(super) fn finish(mut self, part: Part) -> Vec<Vec<u8>> {
        if part == Part::Whole && !self.displaced.is_empty() {
            complain!(
                "The journal is left out, because the segments have other records at its offsets. Start the node once, and import again with --quarantined."
            );
            return Vec::new();
        }
        self.displaced.extend(self.unseen.into_values());
        self.displaced
    }
}
