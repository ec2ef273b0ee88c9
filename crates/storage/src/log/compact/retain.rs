//! Selects the records of a batch to keep. No IO.

use bytes::Bytes;
use kalda_model::WallMs;
use kalda_records::{
    BatchOptions, BatchView, Compression, CompressionType, Rebuilder, RecordView, emptied,
};

use crate::error::StorageError;
use crate::names::LOG;

use super::key_map::{KeyMap, Queue};
use super::plan::{Compaction, Source};
use super::transactions::Marker;

/// The rest of a batch after compaction.
#[derive(Debug)]
pub(super) enum Rest {
    /// The batch is removed.
    Nothing,
    /// The batch is unchanged.
    Whole,
    /// This batch replaces it.
    Part(Bytes),
}

/// Whether a record stays, and as what.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Removed,
    Tombstone,
    Value,
}

/// The input of a decision.
pub(super) struct Retention<'a> {
    pub(super) compaction: &'a Compaction,
    pub(super) source: &'a Source,
    pub(super) map: &'a KeyMap,
    /// Whether the batch is the last one of the new segment. Its header is kept, so that readers
    /// can skip the gap, and so that an interrupted swap can determine the segment's end.
    pub(super) is_last: bool,
}

impl Retention<'_> {
    /// Decides about a control batch.
    pub(super) fn of_control(
        &self,
        view: &BatchView<'_>,
        marker: Marker,
    ) -> Result<Rest, StorageError> {
        if marker != Marker::Unneeded {
            return Ok(Rest::Whole);
        }
        if view.count() == 0 {
            return Ok(if self.is_last { Rest::Whole } else { Rest::Nothing });
        }
        match view.delete_horizon_ms() {
            None => self.rebuild(view, |_| true, Some(self.horizon_ms())).map(Rest::Part),
            Some(horizon_ms) if !self.has_passed(view, horizon_ms) => Ok(Rest::Whole),
            // It is all that is left of its producer: the epoch that fences earlier ones.
            Some(_) if self.is_of_active_producer(view) => Ok(Rest::Whole),
            Some(_) => Ok(self.header_or_nothing(view)),
        }
    }

    /// Decides about a batch of records.
    pub(super) fn of_records(
        &self,
        view: &BatchView<'_>,
        is_aborted: bool,
    ) -> Result<Rest, StorageError> {
        if is_aborted || view.count() == 0 {
            return Ok(self.header_or_nothing(view));
        }
        if kalda_records::placeholder::hides_keys(view) {
            return Ok(Rest::Whole);
        }
        let horizon_ms = view.delete_horizon_ms();
        // The keys from the end of this round on are not in the map, so their tombstones must wait.
        let is_mapped = view.last_offset().0 < self.compaction.end;
        let keeps_tombstones =
            !is_mapped || horizon_ms.is_none_or(|horizon_ms| !self.has_passed(view, horizon_ms));
        let fates =
            self.fates(view, if keeps_tombstones { Fate::Tombstone } else { Fate::Removed })?;
        let kept = fates.iter().filter(|fate| **fate != Fate::Removed).count() as i32;
        let has_tombstone = fates.contains(&Fate::Tombstone);
        if kept == 0 {
            return Ok(self.header_or_nothing(view));
        }
        let needs_horizon = is_mapped && has_tombstone && horizon_ms.is_none();
        if kept == view.count() && !needs_horizon {
            return Ok(Rest::Whole);
        }
        let horizon_ms = if needs_horizon { Some(self.horizon_ms()) } else { horizon_ms };
        self.rebuild(view, |index| fates[index] != Fate::Removed, horizon_ms).map(Rest::Part)
    }

    /// One for each record. `of_tombstones` applies unless a later record has the key.
    fn fates(&self, view: &BatchView<'_>, of_tombstones: Fate) -> Result<Vec<Fate>, StorageError> {
        let (mut fates, mut queue) = (Vec::new(), Queue::default());
        self.compaction.each_record(view, self.source, |record| {
            let index = fates.len();
            fates.push(match (record.key, record.value) {
                (None, _) => Fate::Removed,
                (Some(_), None) => of_tombstones,
                (Some(_), Some(_)) => Fate::Value,
            });
            if let Some(key) = record.key {
                self.map.ask(&mut queue, key, (record.offset.0, index), |index| {
                    fates[index] = Fate::Removed
                });
            }
            Ok(())
        })?;
        self.map.settle(&mut queue, |index| fates[index] = Fate::Removed);
        Ok(fates)
    }

    fn has_passed(&self, view: &BatchView<'_>, horizon_ms: i64) -> bool {
        let Compaction { now_ms, follower_clock, config, .. } = self.compaction;
        !self.compaction.keeps_tombstones_and_markers
            && now_ms.0 >= horizon_ms
            && follower_clock
                .is_none_or(|it| it.confirms(view, WallMs(horizon_ms), config.delete_retention_ms))
    }

    fn horizon_ms(&self) -> i64 {
        (self.compaction.now_ms + self.compaction.config.delete_retention_ms).0
    }

    fn header_or_nothing(&self, view: &BatchView<'_>) -> Rest {
        match self.is_last || !view.is_control() && self.is_of_active_producer(view) {
            true if view.count() == 0 => Rest::Whole,
            true => Rest::Part(emptied(view)),
            false => Rest::Nothing,
        }
    }

    /// Whether the batch has the last sequence of an active producer or, if it has none, its epoch.
    /// Then it must be kept.
    fn is_of_active_producer(&self, view: &BatchView<'_>) -> bool {
        let last = self.compaction.producers.get(&view.producer_id().0);
        last.is_some_and(|last| match last.data {
            Some(offset) => view.last_offset().0 == offset,
            None => view.is_control() && view.producer_epoch() == last.epoch,
        })
    }

    /// Creates the batch with the records whose indexes stay, and the same offset range and sequences.
    fn rebuild(
        &self,
        view: &BatchView<'_>,
        stays: impl Fn(usize) -> bool,
        delete_horizon_ms: Option<i64>,
    ) -> Result<Bytes, StorageError> {
        let options = BatchOptions::like(view);
        let level = self.level(options.compression);
        let mut rest = Rebuilder::new(BatchOptions { level, delete_horizon_ms, ..options });
        rest.builder().set_placeholder(view.header().is_placeholder());
        let mut indexes = 0..;
        let copy = |record: &RecordView<'_>| match indexes.next().is_some_and(&stays) {
            true => rest.append(record),
            false => Ok(()),
        };
        self.compaction.each_record(view, self.source, copy)?;
        rest.builder().set_last_offset_delta(view.last_offset_delta());
        let path = self.compaction.home.path(self.source.base, LOG);
        rest.build().map_err(StorageError::disk(path))
    }

    /// The compression level in the topic's settings, if it is for this codec.
    fn level(&self, compression: Compression) -> Option<i32> {
        match self.compaction.config.compression {
            CompressionType::Codec { codec, level } if codec == compression => level,
            _ => None,
        }
    }
}
