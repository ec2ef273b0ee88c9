//! How far copiers let the cleaner go in each partition, and how far queues let it and the retention go. No I/O. See
//! `docs/decisions/0056-copiers-hold-compaction.md`.

use std::collections::BTreeMap;

use kalda_metadata::Image;
use kalda_model::{MonotonicMs, Offset, TopicId, WallMs};
use kalda_partitions::{Claim, HostedPartition};
use parking_lot::Mutex;

use crate::node::Node;

type Key = (TopicId, i32);

/// The holds of one image.
#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The end of that image.
    read_at: Option<Offset>,
    /// When the first hold expires.
    until_ms: i64,
    needed: BTreeMap<Key, Offset>,
    /// A queue waits for its jobs however long they take.
    needed_by_queues: BTreeMap<Key, Offset>,
    waits: BTreeMap<Key, Wait>,
}

/// Bounds how long copiers that do not advance can stop the compaction of a partition.
#[derive(Debug)]
struct Wait {
    since_ms: MonotonicMs,
    /// The high watermark at that time.
    end: Offset,
    /// The copiers have had their time for the records below it.
    overdue: Offset,
}

impl Holds {
    pub(super) fn refresh(&mut self, image: &Image, now_ms: WallMs) {
        if self.read_at == Some(image.end_offset) && now_ms.0 < self.until_ms {
            return;
        }
        (self.read_at, self.until_ms) = (Some(image.end_offset), i64::MAX);
        self.needed.clear();
        self.needed_by_queues.clear();
        for stored in image.holds_at(now_ms) {
            self.until_ms = self.until_ms.min(stored.until_ms());
            for (topic, offsets) in &stored.hold.offsets {
                let Ok(topic) = topic.parse() else { continue };
                for (index, offset) in offsets {
                    match stored.queue() {
                        Some(_) => {
                            lower(&mut self.needed_by_queues, (topic, *index), Offset(*offset))
                        }
                        None => self.need((topic, *index), Offset(*offset)),
                    }
                }
            }
        }
        self.waits.retain(|key, _| self.needed.contains_key(key));
    }

    /// The offset below which a partition with the high watermark `end` may be compacted.
    pub(super) fn limit(
        &mut self,
        key: Key,
        end: Offset,
        now_ms: MonotonicMs,
        wait_ms_max: i64,
    ) -> Offset {
        let end = end.min(self.first_job(key));
        let Some(&needed) = self.needed.get(&key).filter(|_| wait_ms_max > 0) else { return end };
        let wait =
            self.waits.entry(key).or_insert(Wait { since_ms: now_ms, end, overdue: Offset(0) });
        if needed >= wait.end {
            *wait = Wait { since_ms: now_ms, end, overdue: Offset(0) };
        } else if now_ms - wait.since_ms >= wait_ms_max {
            *wait = Wait { since_ms: now_ms, end, overdue: wait.end };
        }
        needed.max(wait.overdue).min(end)
    }

    fn need(&mut self, key: Key, offset: Offset) {
        lower(&mut self.needed, key, offset);
    }

    /// The first offset that a queue needs, or the largest one.
    fn first_job(&self, key: Key) -> Offset {
        self.needed_by_queues.get(&key).copied().unwrap_or(Offset(i64::MAX))
    }
}

fn lower(needed: &mut BTreeMap<Key, Offset>, key: Key, offset: Offset) {
    needed.entry(key).and_modify(|known| *known = offset.min(*known)).or_insert(offset);
}

/// The holds as retention sees them.
#[derive(Debug, Default)]
pub(super) struct Retention(Mutex<Holds>);

impl Retention {
    /// The offset from which retention must spare a partition. No queue may keep producers from a disk that is nearly full.
    pub(super) fn spares_from(&self, node: &Node, partition: &HostedPartition) -> Offset {
        let image = node.image();
        let is_held = image
            .topics
            .by_id(partition.topic_id)
            .is_some_and(|topic| image.queues_of(topic).next().is_some());
        if !is_held || !partition.directory().last_room().allows(Claim::Delay) {
            return Offset(i64::MAX);
        }
        let mut holds = self.0.lock();
        holds.refresh(&image, node.clock.wall_ms());
        holds.first_job((partition.topic_id, partition.index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copier_that_stands_still_has_a_limited_time_for_each_record() {
        let (mut holds, key) = (Holds::default(), Key::default());
        holds.need(key, Offset(5));
        holds.need(key, Offset(7));
        let mut limit = |end, now_ms| holds.limit(key, Offset(end), MonotonicMs(now_ms), 100).0;
        // The time without new records does not count.
        assert_eq!([limit(5, 0), limit(20, 1000), limit(30, 1099)], [5, 5, 5]);
        assert_eq!([limit(40, 1100), limit(50, 1199), limit(60, 1200)], [20, 20, 40]);
    }
}
