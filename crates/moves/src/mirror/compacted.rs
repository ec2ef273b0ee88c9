//! Tells whether compaction explains the records that only one cluster has. It sends nothing.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kalda_model::{Offset, ProducerId};
use kalda_records::{BatchView, EndTxnMarker};

use crate::restore::each_record;

/// The most keys that wait for a newer record. Further ones are not checked.
const KEYS_MAX: usize = 2_000_000;
const ADVICE: &str = "delete the topic here to copy it again";

/// The cluster that has a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    Source,
    Target,
    Both,
}

/// Sees the batches of one compacted partition in their order.
pub(super) struct Removed {
    /// `min.compaction.lag.ms` of the source.
    lag_ms: i64,
    /// Each value that one cluster lacks, by the digest of its key and its offset, until a newer record follows.
    current: BTreeMap<(u64, Offset), Holder>,
    /// What the next marker of each producer decides.
    undecided: BTreeMap<ProducerId, Undecided>,
}

/// Records of an open transaction, each as the digest of its key and its offset.
#[derive(Default)]
struct Undecided {
    /// The values that one cluster lacks. An abort explains that.
    missing: Vec<(u64, Offset)>,
    /// The records that replace a missing value with a commit.
    newer: Vec<(u64, Offset)>,
    /// A record that the source has removed, so the transaction has ended there.
    removed: Option<Offset>,
}

impl Removed {
    pub(super) fn new(lag_ms: i64) -> Self {
        Self { lag_ms, current: BTreeMap::new(), undecided: BTreeMap::new() }
    }

    /// The batches at one place differ, or one of them is missing.
    pub(super) fn on_difference(
        &mut self,
        [original, copy]: [Option<&BatchView<'_>>; 2],
        now_ms: i64,
    ) -> Result<(), String> {
        let Some(batch) = original.or(copy) else { return Ok(()) };
        if batch.is_control() {
            return self.on_newer(batch);
        }
        let mut records = BTreeMap::new();
        for (side, holder) in [(original, Holder::Source), (copy, Holder::Target)] {
            let Some(side) = side else { continue };
            each_record(side, |it| {
                let holder = if records.contains_key(&it.offset) { Holder::Both } else { holder };
                let facts = (it.key.map(digest), it.value.is_some(), it.timestamp);
                records.insert(it.offset, (holder, facts));
                Ok(true)
            })?;
        }
        for (offset, (holder, (key, has_value, timestamp))) in records {
            let is_young = self.lag_ms > 0 && now_ms.saturating_sub(timestamp) < self.lag_ms;
            if holder == Holder::Source && is_young {
                return Err(format!(
                    "the record at offset {offset} is gone here, and min.compaction.lag.ms keeps it in the source; {ADVICE}"
                ));
            }
            let Some(key) = key else { continue };
            self.on_record(batch, (key, offset));
            if holder == Holder::Target && batch.is_transactional() {
                self.undecided.entry(batch.producer_id()).or_default().removed = Some(offset);
            }
            // Tombstones go without a newer record.
            if holder != Holder::Both && has_value && self.current.len() < KEYS_MAX {
                self.current.insert((key, offset), holder);
                if batch.is_transactional() {
                    self.undecided
                        .entry(batch.producer_id())
                        .or_default()
                        .missing
                        .push((key, offset));
                }
            }
        }
        Ok(())
    }

    /// A batch whose records replace older ones, or a marker.
    pub(super) fn on_newer(&mut self, batch: &BatchView<'_>) -> Result<(), String> {
        if let Some(marker) = EndTxnMarker::of(batch) {
            let ended = self.undecided.remove(&batch.producer_id()).unwrap_or_default();
            if marker.committed {
                ended.newer.into_iter().for_each(|it| self.replace(it));
            } else {
                for aborted in &ended.missing {
                    self.current.remove(aborted);
                }
            }
        }
        if self.current.is_empty() || batch.is_control() {
            return Ok(());
        }
        each_record(batch, |record| {
            if let Some(key) = record.key {
                self.on_record(batch, (digest(key), record.offset));
            }
            Ok(true)
        })
    }

    /// What is wrong with a value that one cluster lacks, and that no record has replaced so far.
    pub(super) fn unexplained(&self) -> Option<String> {
        let Some(((_, offset), holder)) = self.current.iter().min_by_key(|(it, _)| it.1) else {
            let offset = self.undecided.values().filter_map(|it| it.removed).min()?;
            return Some(format!(
                "the transaction at offset {offset} is open here, and has ended in the source; {ADVICE}"
            ));
        };
        Some(match holder {
            Holder::Source => format!(
                "the record at offset {offset} is gone here, and is the current value of its key in the source; {ADVICE}"
            ),
            Holder::Target | Holder::Both => format!(
                "the record at offset {offset} is the current value of its key here, and the source has deleted or aborted it; {ADVICE}"
            ),
        })
    }

    fn on_record(&mut self, batch: &BatchView<'_>, record: (u64, Offset)) {
        if !batch.is_transactional() {
            self.replace(record);
        } else if self.older(record).is_some() {
            self.undecided.entry(batch.producer_id()).or_default().newer.push(record);
        }
    }

    fn replace(&mut self, record: (u64, Offset)) {
        while let Some(older) = self.older(record) {
            self.current.remove(&older);
        }
    }

    fn older(&self, (key, offset): (u64, Offset)) -> Option<(u64, Offset)> {
        self.current.range((key, Offset(0))..(key, offset)).next().map(|(it, _)| *it)
    }
}

fn digest(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kalda_model::ProducerEpoch;
    use kalda_records::{BatchBuilder, BatchOptions, Producer};

    use super::*;
    use crate::import::view;

    /// `v` is a value of the only key, `t` one in a transaction, `-` a tombstone, and `c` and `a` are markers.
    fn batch(offset: i64, kind: char) -> Bytes {
        let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
        let (is_transactional, is_control) = ("tca".contains(kind), "ca".contains(kind));
        let base_offset = Offset(offset);
        let options = BatchOptions {
            producer,
            base_offset,
            is_transactional,
            is_control,
            ..Default::default()
        };
        let (mut batch, marker_key) =
            (BatchBuilder::new(options), [0, 0, 0, u8::from(kind == 'c')]);
        match kind {
            'c' | 'a' => batch.append(0, Some(&marker_key), Some(&[0; 6]), &[]),
            _ => batch.append(0, Some(b"k"), (kind != '-').then_some(b"v"), &[]),
        };
        batch.build().unwrap()
    }

    /// Each letter is a batch. Compaction has removed the one at a dot.
    fn is_explained(source: &str, target: &str) -> bool {
        let mut removed = Removed::new(0);
        for (offset, (one, other)) in (0..).zip(source.chars().zip(target.chars())) {
            let batches = [one, other].map(|it| (it != '.').then(|| batch(offset, it)));
            let [one, other] = batches.each_ref().map(|it| it.as_ref().map(view));
            removed.on_difference([one.as_ref(), other.as_ref()], 0).unwrap();
        }
        removed.unexplained().is_none()
    }

    #[test]
    fn only_a_newer_record_or_an_abort_explains_a_missing_value() {
        for (one, other) in
            [(".v", "vv"), ("..", "v-"), ("v..", "vta"), ("v.a", "vta"), (".tc", "vtc")]
        {
            assert!(is_explained(one, other) && is_explained(other, one), "{one} {other}");
        }
        // The mirror has missed a tombstone, or an abort before the producer's next commit.
        for (one, other) in [("..", "v."), ("v..c", ".t.c"), ("..", "tc"), ("..ta", "v.ta")] {
            assert!(!is_explained(one, other) && !is_explained(other, one), "{one} {other}");
        }
        assert!(!is_explained("..v", "t.v"), "the copy has missed a marker");
    }
}
