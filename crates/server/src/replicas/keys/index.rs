//! Decides which segments get a key index, and builds them.
//!
//! Every sealed segment with keys gets one. The active segment gets one in a compacted topic and after a
//! search, so that other topics cost nothing while they are written. An index is optional: no error here
//! concerns the partition.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use kalda_metadata::ConfigResource;
use kalda_metadata::config::topic_key;
use kalda_model::Offset;
use kalda_partitions::{Claim, HostedPartition};
use kalda_storage::{CompactError, Keyless, Log, LogLife, SegmentInfo};
use kalda_tier::PartitionKey;

use crate::config::settings::InternalTopic;
use crate::replicas::Replicas;

/// The active segment's index grows when this much is missing, and at least this part of the segment.
const TAIL_BYTES_MIN: u64 = 1 << 20;
const TAIL_PART: u64 = 64;

/// What the thread has done, by partition.
#[derive(Default)]
pub(super) struct Indexer(BTreeMap<PartitionKey, Known>);

#[derive(Default)]
struct Known {
    life: Option<LogLife>,
    /// The size of each segment when it was last indexed, and whether it was sealed.
    segments: BTreeMap<Offset, (u64, bool)>,
    /// The log start offset and the first segment when stale files were last removed.
    front: Option<(Offset, Offset)>,
    is_searched: bool,
    /// Whether `key.index.enable` was false, and the files were removed.
    is_off: bool,
}

/// The work on one partition.
struct Due {
    life: LogLife,
    front: (Offset, Offset),
    segments: Vec<(SegmentInfo, bool)>,
}

impl Indexer {
    /// Brings all indexes up to date, unless an erasure comes or `is_over` says so.
    pub(super) fn pass(&mut self, replicas: &Replicas, is_over: &dyn Fn() -> bool) {
        let searched = std::mem::take(&mut *replicas.keys.searched.lock());
        let damaged = std::mem::take(&mut *replicas.keys.damaged.lock());
        let mut before = std::mem::take(&mut self.0);
        let mut all = replicas.partitions.all();
        all.sort_unstable_by_key(|hosted| (hosted.topic_id, hosted.index));
        for hosted in all.iter().filter(|it| InternalTopic::named(&it.topic).is_none()) {
            let key = (hosted.topic_id, hosted.index);
            let mut known = before.remove(&key).unwrap_or_default();
            if searched.contains(&key) && !known.is_searched || damaged.contains(&key) {
                known = Known { is_searched: true, ..Known::default() };
            }
            match known.update(replicas, hosted, is_over) {
                Ok(()) | Err(CompactError::Stopped) => {}
                Err(error) => tracing::debug!("{}-{} lacks an index: {error}", hosted.topic, key.1),
            }
            // An empty partition needs no entry.
            if known.life.is_some() || known.is_searched || known.is_off {
                self.0.insert(key, known);
            }
        }
    }
}

impl Known {
    fn update(
        &mut self,
        replicas: &Replicas,
        hosted: &HostedPartition,
        is_over: &dyn Fn() -> bool,
    ) -> Result<(), CompactError> {
        let Some(due) = hosted.with_state(|log, _| self.due(log)).flatten() else { return Ok(()) };
        let Some(_one_at_a_time) = hosted.try_rewrite() else { return Ok(()) };
        let Some(indexes) = hosted.with_state(|log, _| log.key_indexes()) else { return Ok(()) };
        if !is_enabled(replicas, &hosted.topic) {
            if !self.is_off {
                indexes.remove_all()?;
            }
            *self = Self { is_off: true, ..Self::default() };
            return Ok(());
        }
        indexes.remove_stale()?;
        (self.front, self.is_off) = (Some(due.front), false);
        let mut pace = |_| match replicas.are_keys_stopping() || replicas.keys.has_orders() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        };
        let is_current = || hosted.with_state(|log, _| log.is_current(&due.life)) == Some(true);
        let keyless = if self.is_searched { Keyless::Index } else { Keyless::Skip };
        for (segment, is_sealed) in due.segments {
            if is_over() || !hosted.directory().room().allows(Claim::Producer) {
                break;
            }
            let built = indexes.build(segment.base_offset, keyless, &is_current, &mut pace);
            if !matches!(built, Err(CompactError::Stopped)) {
                self.segments.insert(segment.base_offset, (segment.size, is_sealed));
            }
            built?;
        }
        Ok(())
    }

    fn due(&mut self, log: &Log) -> Option<Due> {
        if log.log_end_offset() == Offset::ZERO {
            return None;
        }
        if self.life.as_ref().is_none_or(|life| !log.is_current(life)) {
            (self.life, self.front) = (Some(log.life()), None);
            self.segments.clear();
        }
        let (active, first) = (log.active_base_offset(), log.segments().next()?.base_offset);
        self.segments = self.segments.split_off(&first);
        let has_readers = self.is_searched || log.config().cleanup_policy.compact;
        let is_due = |it: &SegmentInfo| match self.segments.get(&it.base_offset) {
            known if it.base_offset < active => known != Some(&(it.size, true)),
            known => {
                let indexed = known.map_or(0, |(size, _)| *size);
                has_readers && it.size >= indexed + TAIL_BYTES_MIN.max(indexed / TAIL_PART)
            }
        };
        let segments = log.segments().filter(is_due).map(|it| (it, it.base_offset < active));
        let front = (log.log_start_offset(), first);
        let due = Due { life: log.life(), front, segments: segments.collect() };
        (!due.segments.is_empty() || self.front != Some(front)).then_some(due)
    }
}

pub(crate) fn is_enabled(replicas: &Replicas, topic: &str) -> bool {
    let image = replicas.node.image();
    let key = topic_key("key.index.enable").expect("the key is in the table");
    let own = image.configs.of(&ConfigResource::topic(topic)).map(|own| &**own);
    let value = replicas.node.config_sources(&image).topic(key, own).value;
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
