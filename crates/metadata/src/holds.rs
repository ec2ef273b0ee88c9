//! Finds the holds of copiers in the metadata.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::hold::{
    DURATION_MS_MAX, ERASURES, Hold, PARTITIONS_MAX, QUEUE_PREFIX, RELEASED, StoredHold,
    table_writer,
};
use kalda_extensions::state::queue::{HELD_BY, PAUSES};
use kalda_extensions::tables::{MODE, Mode};
use kalda_model::WallMs;

use crate::Image;
use crate::{ConfigResource, Notes, ResourceType, TopicImage};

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

    /// Whether this share group has the settings of a queue.
    #[must_use]
    pub fn is_queue(&self, group: &str) -> bool {
        self.configs
            .value(&ConfigResource { kind: ResourceType::Group, name: group.into() }, PAUSES)
            .is_some()
    }

    /// The queues that hold the records of a topic.
    pub fn queues_of(&self, topic: &TopicImage) -> impl Iterator<Item = &str> + use<'_> {
        let named =
            self.configs.value(&ConfigResource::topic(&topic.name), HELD_BY).unwrap_or_default();
        named.split(',').map(str::trim).filter(|group| self.is_queue(group))
    }

    /// The holds that count. A table or a queue holds all records of a partition until a broker has stated an offset.
    #[must_use]
    pub fn holds_at(&self, now_ms: WallMs) -> Vec<StoredHold> {
        let mut all = Vec::from_iter(self.holds().filter(|it| now_ms.0 < it.until_ms()));
        for stored in &mut all {
            let Some(queue) = stored.queue().map(str::to_owned) else { continue };
            let topic = |id: &str| self.topics.by_id(id.parse().ok()?);
            stored.hold.offsets.retain(|id, _| {
                topic(id).is_some_and(|it| self.queues_of(it).any(|own| own == queue))
            });
        }
        let tables = self.topics_with(MODE).filter(|(_, mode)| Mode::parse(mode).is_some());
        let tables = tables.map(|(topic, _)| (self.source_of(topic), table_writer(topic.id)));
        let queues = self.topics_with(HELD_BY).flat_map(|(topic, _)| {
            self.queues_of(topic).map(move |queue| (topic, format!("{QUEUE_PREFIX}{queue}")))
        });
        let mut of_brokers = BTreeMap::<&str, Vec<&Hold>>::new();
        for stored in all.iter().filter(|it| it.principal.is_empty()) {
            of_brokers.entry(&stored.hold.copier).or_default().push(&stored.hold);
        }
        let mut implied = Vec::new();
        for (source, copier) in tables.chain(queues) {
            let (id, own) = (source.id.to_string(), of_brokers.get(&*copier).into_iter().flatten());
            let first_part = own.clone().map(|it| it.part + 1).max().unwrap_or(0);
            let stated = BTreeSet::from_iter(
                own.filter_map(|it| it.offsets.get(&id)).flat_map(|it| it.keys().copied()),
            );
            let unstated = source.partitions.keys().filter(|index| !stated.contains(index));
            let unstated = Vec::from_iter(unstated.map(|index| (*index, 0)));
            let parts = first_part.max(FIRST_UNSTATED_PART)..;
            implied.extend(parts.zip(unstated.chunks(PARTITIONS_MAX)).map(|(part, needed)| {
                let offsets = [(id.clone(), needed.iter().copied().collect())].into();
                let hold =
                    Hold { copier: copier.clone(), part, duration_ms: DURATION_MS_MAX, offsets };
                StoredHold { principal: String::new(), renewed_ms: now_ms.0, hold }
            }));
        }
        all.append(&mut implied);
        all
    }
}
