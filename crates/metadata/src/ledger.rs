//! Finds the remembered erasures in the metadata, and the mirrors that follow them.

use kalda_extensions::state::hold::{ERASURES, RELEASED};
use kalda_extensions::state::ledger::{self, Entry, Follower};
use kalda_model::WallMs;

use crate::Image;
use crate::Notes;

impl Image {
    /// The remembered erasures after a sequence, the oldest first.
    pub fn erasures_after(&self, sequence: i64) -> impl Iterator<Item = Entry> {
        let first = ledger::name_prefix(sequence.saturating_add(1).max(0));
        let mut later = self.notes(Notes::Erasures).range(first..).peekable();
        std::iter::from_fn(move || {
            let (name, mut entry) =
                later.find_map(|(name, value)| Some((name, Entry::parse(name, value)?)))?;
            let ids = later.peek().and_then(|(next, _)| next.strip_prefix(name)?.strip_prefix(' '));
            entry
                .earlier_ids
                .extend(ids.into_iter().flat_map(|ids| ids.split(',')).map(str::to_owned));
            Some(entry)
        })
    }

    /// The sequence and the name of the note for the order with this id.
    #[must_use]
    pub fn remembered_erasure(&self, order_id: u64) -> Option<(i64, &str)> {
        self.notes(Notes::Erasures).keys().rev().find_map(|name| {
            let (sequence, id) = ledger::note_ids(name)?;
            (id == order_id).then_some((sequence, name.as_str()))
        })
    }

    /// The sequence of the newest remembered erasure, or 0.
    #[must_use]
    pub fn last_erasure_sequence(&self) -> i64 {
        self.notes(Notes::Erasures)
            .keys()
            .rev()
            .find_map(|name| ledger::note_ids(name))
            .map_or(0, |ids| ids.0)
    }

    /// One for each mirror and topic.
    #[must_use]
    pub fn erasure_followers(&self, now_ms: WallMs) -> Vec<Follower> {
        let mut all = Vec::new();
        for stored in self.holds().filter(|stored| self.keeps(stored, now_ms)) {
            let is_silent = stored.until_ms() <= now_ms.0;
            for (topic_id, offsets) in stored.hold.offsets {
                all.extend(offsets.get(&ERASURES).map(|&sequence| Follower {
                    copier: stored.hold.copier.clone(),
                    topic_id,
                    sequence: (sequence != RELEASED && !is_silent).then_some(sequence),
                }));
            }
        }
        all
    }
}
