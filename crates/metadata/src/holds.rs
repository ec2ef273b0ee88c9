//! Finds the holds of copiers in the metadata.

use std::collections::BTreeSet;

use kalda_extensions::state::hold::{
    DURATION_MS_MAX, ERASURES, Hold, PARTITIONS_MAX, RELEASED, StoredHold, table_writer,
};
use kalda_extensions::tables::{MODE, Mode};
use kalda_model::WallMs;

use crate::Image;
use crate::Notes;

/// No copier has so many parts of its own.
const FIRST_UNSTATED_PART: usize = 1 << 20;

impl Image {
    /// All stored holds, with those that have expired.
    pub fn holds(&self) -> impl Iterator<Item = StoredHold> {
        let notes = self.configs.of(&Notes::General.resource());
        let notes = notes.into_iter().flat_map(|notes| notes.iter());
        notes.filter_map(|(name, text)| StoredHold::parse(name, text))
    }

    /// Whether the cluster still needs this note. A mirror keeps its copies after its hold has expired, so
    /// erasures must know it until an operator releases it.
    #[must_use]
    pub fn keeps(&self, stored: &StoredHold, now_ms: WallMs) -> bool {
        let exists = |id: &str| id.parse().is_ok_and(|id| !self.is_gone(id));
        now_ms.0 < stored.until_ms()
            || stored.hold.offsets.iter().any(|(id, offsets)| {
                offsets.get(&ERASURES).is_some_and(|sequence| *sequence != RELEASED) && exists(id)
            })
    }

    /// The holds that compaction obeys. A table holds all records of a partition until its writer has stated an offset.
    #[must_use]
    pub fn holds_at(&self, now_ms: WallMs) -> Vec<StoredHold> {
        let mut all = Vec::from_iter(self.holds().filter(|it| now_ms.0 < it.until_ms()));
        for (topic, _) in self.topics_with(MODE).filter(|(_, mode)| Mode::parse(mode).is_some()) {
            let (source, copier) = (self.source_of(topic), table_writer(topic.id));
            let id = source.id.to_string();
            let own = all.iter().filter(|it| it.principal.is_empty() && it.hold.copier == copier);
            let first_part = own.clone().map(|it| it.hold.part + 1).max().unwrap_or(0);
            let stated = own.filter_map(|it| it.hold.offsets.get(&id)).flat_map(|it| it.keys());
            let stated = BTreeSet::from_iter(stated.copied());
            let unstated = source.partitions.keys().filter(|index| !stated.contains(index));
            let unstated = Vec::from_iter(unstated.map(|index| (*index, 0)));
            let parts = first_part.max(FIRST_UNSTATED_PART)..;
            all.extend(parts.zip(unstated.chunks(PARTITIONS_MAX)).map(|(part, needed)| {
                let offsets = [(id.clone(), needed.iter().copied().collect())].into();
                let hold =
                    Hold { copier: copier.clone(), part, duration_ms: DURATION_MS_MAX, offsets };
                StoredHold { principal: String::new(), renewed_ms: now_ms.0, hold }
            }));
        }
        all
    }
}
