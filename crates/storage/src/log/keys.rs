//! Key indexes: for each segment, which of its parts have a key. Apache Kafka ignores the files.
//!
//! [`Log::key_indexes`] copies the list of segments under the partition's lock. Everything else runs
//! without the lock. An index only says where a key is not. A lookup ignores an index whose last
//! batch is not in the log. So code that changes a segment need not update the index.

mod zone;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kalda_env::{DiskFile, OpenMode};
use kalda_model::{LeaderEpoch, Offset};
use kalda_records::erase::{KeyMark, key_hash};
use kalda_records::{BATCH_OVERHEAD, crc32c};

use super::Log;
use super::compact::{CompactError, Pace, Source, each_record, keep_pace, next_batch, open_scan};
use crate::epochs::EpochCache;
use crate::error::StorageError;
use crate::names::{Home, KEYS, LOG, parse};
use zone::{Draft, Zone};

/// The key indexes of a log, with its segments at one moment.
#[derive(Debug)]
pub struct KeyIndexes {
    pub(super) home: Home,
    /// The last one is the active segment.
    pub(super) sources: Vec<Source>,
    epochs: EpochCache,
    log_start: i64,
    record_bytes_max: usize,
}

/// The result of a lookup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyAbsence {
    /// The offsets without the key, in ascending order. All others may have it.
    pub offsets: Vec<Range<i64>>,
    /// Whether the lookup has removed a damaged index.
    pub found_damage: bool,
}

/// What happens to a segment whose first records have no key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keyless {
    /// It gets no index, so a topic without keys costs next to nothing.
    Skip,
    /// It gets an index like any other.
    Index,
}

impl Log {
    /// The key indexes, for work without the lock.
    #[must_use]
    pub fn key_indexes(&self) -> KeyIndexes {
        KeyIndexes {
            home: self.home.clone(),
            sources: (0..self.segments.len()).map(|index| self.source(index)).collect(),
            epochs: self.epochs.clone(),
            log_start: self.log_start,
            record_bytes_max: self.config.record_bytes_max(),
        }
    }
}

impl KeyIndexes {
    /// Where the keys with this hash are not. An index that cannot be read says nothing.
    #[must_use]
    pub fn look_up(&self, hash: u32) -> KeyAbsence {
        let mut absence = KeyAbsence::default();
        for base in self.bases().unwrap_or_default() {
            match self.without(base, hash) {
                Ok(ranges) => ranges.into_iter().for_each(|range| absence.add(range)),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    absence.found_damage = true;
                    let _tried_again = self.home.disk.remove_file(&self.home.path(base, KEYS));
                }
                Err(_) => {}
            }
        }
        absence
    }

    /// Whether the index proves that a local segment has no key with this hash.
    pub(super) fn rules_out(&self, source: &Source, hash: u32) -> bool {
        let mut absence = KeyAbsence::default();
        self.without(source.base, hash).into_iter().flatten().for_each(|it| absence.add(it));
        absence.offsets.first() == Some(&(source.base..source.end))
    }

    /// Makes the index of the segment at `base` complete. `is_current` tells whether the log is still
    /// that of this list. The caller prevents swaps and moves.
    ///
    /// # Errors
    /// See [`CompactError`]. The index may be incomplete, but it is not wrong.
    pub fn build(
        &self,
        base: Offset,
        keyless: Keyless,
        is_current: &dyn Fn() -> bool,
        pace: &mut Pace<'_>,
    ) -> Result<(), CompactError> {
        let Some(source) = self.source_at(base.0) else { return Ok(()) };
        let (home, path) = (&self.home, self.home.path(base.0, KEYS));
        let mut last = self.zones(base.0).ok().and_then(|(_, mut zones)| zones.pop());
        last = last.filter(|zone| zone.head.has_marks);
        if last.map_or(0, |zone| zone.head.end_position) >= source.size {
            return Ok(());
        }
        // A sealed segment gets a few large zones instead of the many of an active one.
        if last.is_none() || self.sources.last() != Some(source) {
            last = None;
            remove(home, base.0)?;
        }
        let mut scan = open_scan(home, source)?;
        scan.advance(last.map_or(0, |zone| zone.head.end_position));
        let mut next = last.map_or(base.0, |zone| zone.head.end);
        let (mut draft, mut len) = (Draft::new(next), last.map_or(0, |zone| zone.end()));
        loop {
            let position = scan.position;
            let Some(batch) = next_batch(&mut scan, home, source, next)? else { return Ok(()) };
            // An index would rule out the keys that are in the object store.
            if batch.header().is_placeholder() {
                return Ok(());
            }
            if !batch.is_control() {
                each_record(&batch, home, source, self.record_bytes_max, |record| {
                    record.key.into_iter().for_each(|key| draft.add_key(key_hash(key)));
                    KeyMark::of(record).into_iter().for_each(|mark| draft.add_key(mark.hash()));
                    Ok(())
                })?;
            }
            draft.add_batch(&batch, position);
            let size = batch.size();
            next = batch.next_offset().0;
            scan.advance(size as u64);
            keep_pace(pace, size)?;
            if keyless == Keyless::Skip && len == 0 && draft.is_keyless() {
                return Ok(());
            }
            if draft.is_full() || scan.position == source.size {
                // After a truncation, the zone could mix old and new batches.
                if !is_current() {
                    return Err(CompactError::Stopped);
                }
                let zone = std::mem::replace(&mut draft, Draft::new(next)).finish();
                let written = home.disk.open(&path, OpenMode::Create).and_then(|file| {
                    file.set_len(len)?;
                    file.write_all_at(&zone, len)
                });
                written.map_err(StorageError::disk(&path))?;
                len += zone.len() as u64;
            }
        }
    }

    /// Removes the indexes of segments that are neither on this disk nor in the tier.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_stale(&self) -> Result<(), StorageError> {
        let (bases, local) = (self.bases()?, self.sources[0].base);
        for (index, base) in bases.iter().enumerate() {
            let end = bases.get(index + 1).map_or(local, |next| local.min(*next));
            let is_tiered = *base < local && end > self.log_start;
            if !is_tiered && self.source_at(*base).is_none() {
                remove(&self.home, *base)?;
            }
        }
        Ok(())
    }

    /// Removes all indexes.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove_all(&self) -> Result<(), StorageError> {
        self.bases()?.into_iter().try_for_each(|base| remove(&self.home, base))
    }

    fn without(&self, base: i64, hash: u32) -> io::Result<Vec<Range<i64>>> {
        let (file, zones) = self.zones(base)?;
        let mut ranges = Vec::new();
        for zone in &zones {
            ranges.extend(zone.without(&*file, hash)?);
        }
        // Compaction can leave a gap after the last batch.
        if let (Some(source), Some(last)) = (self.source_at(base), zones.last())
            && last.head.end_position == source.size
        {
            ranges.push(last.head.end..source.end);
        }
        Ok(ranges)
    }

    /// The zones of an index, or none if they describe other records than the log has.
    fn zones(&self, base: i64) -> io::Result<(Arc<dyn DiskFile>, Vec<Zone>)> {
        let file = self.home.disk.open(&self.home.path(base, KEYS), OpenMode::Read)?;
        let zones = Zone::all(&*file, base)?;
        let is_valid = match zones.last().map(|zone| zone.head) {
            None => false,
            // Two logs with the same leader epoch at an offset are equal up to there.
            Some(last) if base < self.sources[0].base => {
                last.end <= self.sources[0].base
                    && last.end > self.log_start
                    && self.epochs.epoch_at(Offset(last.end - 1))
                        == Some(LeaderEpoch(last.last_epoch))
            }
            Some(last) => {
                let log = self.home.disk.open(&self.home.path(base, LOG), OpenMode::Read)?;
                let header = zone::read(&*log, last.last_position, BATCH_OVERHEAD as u64)?;
                crc32c(&header) == last.witness
            }
        };
        Ok((file, if is_valid { zones } else { Vec::new() }))
    }

    fn source_at(&self, base: i64) -> Option<&Source> {
        let index = self.sources.binary_search_by_key(&base, |source| source.base).ok()?;
        Some(&self.sources[index])
    }

    /// The base offsets of the files, in ascending order.
    fn bases(&self) -> Result<Vec<i64>, StorageError> {
        let Home { disk, dir, .. } = &self.home;
        let entries = disk.list(dir).map_err(StorageError::disk(dir))?;
        let mut bases: Vec<i64> = entries.iter().filter_map(|it| parse(&it.name, KEYS)).collect();
        bases.sort_unstable();
        Ok(bases)
    }
}

impl KeyAbsence {
    fn add(&mut self, range: Range<i64>) {
        match self.offsets.last_mut() {
            _ if range.is_empty() => {}
            Some(last) if range.start < last.start => {}
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => self.offsets.push(range),
        }
    }
}

fn remove(home: &Home, base: i64) -> Result<(), StorageError> {
    super::compact::remove_file(home, &crate::names::file_name(base, KEYS))
}
