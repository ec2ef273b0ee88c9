//! The earlier ids of a topic. A shrink, a restore and a mirror give the same records a topic with another id, and
//! dead letters, erasures and undo commands still name the old one.

use std::collections::BTreeMap;
use std::fmt;

use kalda_model::TopicId;

/// The setting of the topic.
pub const SETTING: &str = "store.earlier.ids";
/// The oldest ids give way.
const IDS_MAX: usize = 32;
/// Follows an id whose offsets were others.
const OTHER_OFFSETS: char = '!';

/// Whether a record has the offset that it had under an earlier id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offsets {
    /// After a restore or a mirror.
    Same,
    /// After a shrink.
    Other,
}

/// The earlier ids of a topic, the oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lineage(Vec<(TopicId, Offsets)>);

impl Lineage {
    /// Reads the own settings of a topic.
    #[must_use]
    pub fn of(settings: &BTreeMap<String, String>) -> Self {
        let earlier = |item: &str| match item.strip_suffix(OTHER_OFFSETS) {
            Some(id) => Some((id.parse().ok()?, Offsets::Other)),
            None => Some((item.parse().ok()?, Offsets::Same)),
        };
        let origin = settings.get(super::mirror::ORIGIN).and_then(|origin| origin.rsplit_once('/'));
        let origin = origin.and_then(|(_, id)| earlier(id));
        let mut all = Vec::from_iter(
            settings.get(SETTING).into_iter().flat_map(|text| text.split(',')).filter_map(earlier),
        );
        all.extend(origin.filter(|(id, _)| all.iter().all(|(known, _)| known != id)));
        Self(all)
    }

    /// The lineage of the topic that takes the records of the topic `id`, which has this lineage.
    #[must_use]
    pub fn after(mut self, id: TopicId, offsets: Offsets) -> Self {
        if offsets == Offsets::Other {
            self.0.iter_mut().for_each(|earlier| earlier.1 = Offsets::Other);
        }
        self.0.push((id, offsets));
        self.0.drain(..self.0.len().saturating_sub(IDS_MAX));
        self
    }

    /// `None` if the topic never had this id.
    #[must_use]
    pub fn offsets_since(&self, id: TopicId) -> Option<Offsets> {
        self.0.iter().find(|(earlier, _)| *earlier == id).map(|(_, offsets)| *offsets)
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let item = |(id, offsets): &(TopicId, Offsets)| match offsets {
            Offsets::Same => id.to_string(),
            Offsets::Other => format!("{id}{OTHER_OFFSETS}"),
        };
        to.write_str(&Vec::from_iter(self.0.iter().map(item)).join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shrink_changes_the_offsets_of_all_earlier_ids_and_a_restore_of_none() {
        let [mirrored, shrunk, restored, other] =
            [1, 2, 3, 4].map(|byte| TopicId::from_bytes([byte; 16]));
        let mut settings = BTreeMap::from([(
            super::super::mirror::ORIGIN.to_owned(),
            format!("cluster/{mirrored}"),
        )]);
        assert_eq!(Lineage::of(&settings).offsets_since(mirrored), Some(Offsets::Same));
        for (id, offsets) in [(shrunk, Offsets::Other), (restored, Offsets::Same)] {
            settings
                .insert(SETTING.to_owned(), Lineage::of(&settings).after(id, offsets).to_string());
        }
        let found =
            [mirrored, shrunk, restored, other].map(|id| Lineage::of(&settings).offsets_since(id));
        assert_eq!(found, [Some(Offsets::Other), Some(Offsets::Other), Some(Offsets::Same), None]);
    }
}
