//! Recovery after an unclean shutdown: reads the end of the log and checks each batch.
//!
//! A torn tail is removed. If intact batches follow the torn one, the removed bytes are kept in
//! `.cut` files. All other damage, and any damage below the recovery point, is moved to
//! `.quarantine` files and reported. The module `torn` tells the two cases apart. Damage that
//! other replicas or the tier may repair stays in the log, with the batches after it. Indexes and
//! producers are rebuilt. Then the log takes from the journal what it lacks.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use kalda_env::OpenMode;
use kalda_model::Offset;
use kalda_records::BatchIter;

use crate::config::PREALLOCATED_BYTES;
use crate::error::StorageError;
use crate::hop::{Damage, Scan};
use crate::journal::Saved;
use crate::names::{CUT_SUFFIX, INDEX, LOG, QUARANTINE_SUFFIX, TIME_INDEX, TXN_INDEX, with_suffix};
use crate::segment::Segment;
use crate::walk::{Found, next_intact};

use super::torn::DamagePosition;
use super::{Copies, Log, OpenOptions, Replay};

/// What recovery found. After a clean shutdown, it can only have found missing files.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// The number of bytes that were read and checked.
    pub scanned_bytes: u64,
    /// The torn tail that was removed.
    pub torn: Option<TornTail>,
    /// The damaged parts that were moved to other files.
    pub quarantined: Vec<Quarantined>,
    /// The first offset of each damaged part that is still in the log. The caller must start its repair.
    pub damaged: Vec<Offset>,
    /// The offsets that the log has taken from the journal.
    pub restored: Option<Range<Offset>>,
    /// Offsets that were durable and are missing: from the log end offset to the recovery point, or
    /// to the end in the journal.
    pub missing: Option<(Offset, Offset)>,
    /// Whether the file of the active segment is gone. It may have had records beyond `missing`.
    pub lacks_last_segment: bool,
    /// See [`Log::gaps`].
    pub gaps: Vec<Range<Offset>>,
    /// See [`Log::lacks_producers_at`].
    pub lacks_producers: bool,
}

/// A torn tail that was removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The log file.
    pub path: PathBuf,
    /// The new size of the file in bytes.
    pub position: u64,
    /// The number of removed bytes.
    pub bytes: u64,
    /// The new log end offset.
    pub offset: Offset,
    /// The file with the removed bytes, if there were intact batches after the torn one.
    pub kept: Option<PathBuf>,
}

/// Damaged bytes that were moved to another file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quarantined {
    /// The log file.
    pub path: PathBuf,
    /// The file that contains the bytes now.
    pub moved_to: PathBuf,
    /// Their position in the log file.
    pub position: u64,
    /// The number of bytes.
    pub bytes: u64,
    /// The expected offset at this position. All records from it on are missing from the log.
    pub from_offset: Offset,
    /// What is damaged.
    pub reason: String,
}

impl Log {
    /// `skipped` is the first damage that an earlier recovery has left in the log.
    pub(super) fn recover(
        &mut self,
        options: OpenOptions,
        has_snapshots: bool,
        replay: Option<Replay<'_>>,
        skipped: Option<i64>,
    ) -> Result<RecoveryReport, StorageError> {
        let mut report = RecoveryReport::default();
        let recovery_point = options.recovery_point.0;
        let saved = replay.and_then(|replay| {
            let id = replay.topic_id.filter(|id| self.belongs_to(*id)).or(self.topic_id)?;
            replay.found.saved(id, replay.partition)
        });
        saved.map(|saved| self.distrust_cache(saved)).transpose()?;
        let (mut from, mut copies) = (recovery_point, replay.map_or(Copies::None, |it| it.copies));
        if let Some(skipped) = skipped {
            self.drop_resume_point()?;
            // Records may have been acknowledged after it since, so it stays even if the copies are gone.
            (from, copies) = (from.min(skipped), Copies::OfAll);
        }
        self.mend_first_snapshot()?;
        let (first, mut start) = self.begin_recovery(from, has_snapshots)?;
        let mut index = first;
        while index < self.segments.len() {
            // Only earlier damage makes a recovery begin before a gap.
            if self.gap_in(index).is_some() {
                self.skip_damage()?;
                (index, start) = (index + 1, 0);
                continue;
            }
            let damage = self.scan_segment(index, std::mem::take(&mut start), &mut report)?;
            let Some((position, damage)) = damage else {
                index += 1;
                continue;
            };
            if self.cut_preallocated(index, position, recovery_point)? {
                break;
            }
            let next = self.batch_after(index, position, self.log_end)?;
            let place =
                DamagePosition { index, position, damage, good_at: next.map(|it| it.position) };
            let next_segment = self
                .segments
                .get(index + 1)
                .map(|it| Found { position: self.segments[index].size, base: it.base });
            let has_copy =
                copies == Copies::OfAll || copies == Copies::OfSealed && next_segment.is_some();
            // Deleted records need no copy.
            let may_stay = |next: &Found| has_copy || next.base <= options.log_start.0;
            let mut next =
                next.or(next_segment).filter(|it| may_stay(it) && it.base > self.log_end);
            if next.is_some() && self.log_end >= recovery_point && self.is_torn(place)? {
                next = None;
            }
            match next {
                Some(next) if self.patch_from_journal(place, next, saved)? => start = position,
                Some(next) => {
                    report.damaged.push(Offset(self.log_end));
                    self.skip_damage()?;
                    start = next.position;
                }
                None => {
                    self.set_aside(place, recovery_point, saved, &mut report)?;
                    break;
                }
            }
        }
        let own_end = self.log_end;
        let saved_end = saved.map(|saved| self.replay(saved, options.now_ms)).transpose()?;
        report.restored = (self.log_end > own_end).then_some(Offset(own_end)..Offset(self.log_end));
        let durable = recovery_point.max(saved_end.unwrap_or(0));
        report.missing =
            (self.log_end < durable).then_some((Offset(self.log_end), Offset(durable)));
        let is_as_read =
            report.torn.is_none() && report.quarantined.is_empty() && report.restored.is_none();
        self.sync_scanned(first.min(self.segments.len() - 1), options.is_synced && is_as_read)?;
        Ok(report)
    }

    /// Sets the end and the producers to the place from which the log is read. Returns the index of its
    /// segment, and the position in it.
    fn begin_recovery(
        &mut self,
        from: i64,
        has_snapshots: bool,
    ) -> Result<(usize, u64), StorageError> {
        let first = self.segment_index(from);
        let resumed = self.go_to_resume_point(first)?;
        if resumed.is_none() {
            self.log_end = self.segments[first].base;
        }
        if has_snapshots {
            self.drop_snapshots_after(self.log_end)?;
        }
        if resumed.is_none() && (has_snapshots || self.log_end > self.log_start) {
            self.producers = self.producers_at(self.log_end)?;
        }
        Ok(resumed.unwrap_or((first, 0)))
    }

    /// Reads a segment from the position `start` on, and rebuilds its indexes and the producers. Returns
    /// the position and the kind of damage if it had to stop.
    fn scan_segment(
        &mut self,
        index: usize,
        start: u64,
        report: &mut RecoveryReport,
    ) -> Result<Option<(u64, Damage)>, StorageError> {
        let home = self.home.clone();
        let interval = self.config.index_interval_bytes;
        let segment = &mut self.segments[index];
        if start == 0 {
            segment.clear_indexes(&home)?;
        }
        let end = std::mem::replace(&mut segment.size, start);
        if end == 0 {
            self.log_end = self.log_end.max(segment.base);
            return Ok(None);
        }
        let file = Arc::clone(segment.file(&home)?);
        let mut scan = Scan::new(&home, segment.base, file, start, end);
        let mut expected = self.log_end.max(segment.base);
        let stopped = loop {
            let position = scan.position;
            let (header, marker, size) = match scan.peek(expected)? {
                None => break None,
                Some(Err(damage)) => break Some((position, damage)),
                Some(Ok(view)) => (view.header(), super::append::marker_of(&view), view.size()),
            };
            scan.advance(size as u64);
            let segment = &mut self.segments[index];
            segment.prepare(&home)?;
            segment.on_appended(&header, position, interval);
            self.epochs.contradict(header.leader_epoch, header.last_offset());
            self.epochs.assign(header.leader_epoch, header.base_offset);
            self.log_end = header.last_offset().0 + 1;
            expected = self.log_end;
            self.note_producer(&header, marker)?;
        };
        report.scanned_bytes += scan.position - start;
        // The bytes after the damage are still in the file.
        if stopped.is_some() {
            self.segments[index].size = end;
        } else {
            self.log_end = self.log_end.max(self.segments[index].base);
        }
        Ok(stopped)
    }

    /// Overwrites the damage before `next`, if the journal has exactly these batches. Returns whether it has.
    fn patch_from_journal(
        &self,
        place: DamagePosition,
        next: Found,
        saved: Option<Saved<'_>>,
    ) -> Result<bool, StorageError> {
        let Some(saved) = saved else { return Ok(false) };
        let (mut batches, mut end) = (Vec::new(), self.log_end);
        for stored in
            saved.pieces.iter().filter(|it| it.end > self.log_end && it.piece.after < next.base)
        {
            let bytes = saved.read(stored).map_err(StorageError::disk(&self.home.dir))?;
            for batch in BatchIter::new(&bytes).map_while(Result::ok) {
                let continues = batch.is_intact()
                    && batch.base_offset().0 == end
                    && (end + 1..=next.base.min(stored.end)).contains(&batch.next_offset().0)
                    && self.epochs.epoch_at(Offset(end)) == Some(batch.header().leader_epoch);
                if continues {
                    batches.extend_from_slice(batch.bytes());
                    end = batch.next_offset().0;
                }
            }
        }
        let segment = &self.segments[place.index];
        let fits = end == next.base && place.position + batches.len() as u64 == next.position;
        if !fits || self.log_end < segment.base {
            return Ok(false);
        }
        let kept = self.copy_aside(
            place.index,
            place.position..next.position,
            self.log_end,
            QUARANTINE_SUFFIX,
        )?;
        let file = segment.file(&self.home)?;
        let written = file.write_all_at(&batches, place.position).and_then(|()| file.sync_data());
        written.map_err(|error| self.home.at(segment.base, LOG).failed(error))?;
        tracing::warn!(
            "repaired damaged records from the journal; their bytes are kept in {}",
            kept.display()
        );
        Ok(true)
    }

    /// Removes the space that was preallocated after the last batch. Returns `false` if there is
    /// something else.
    fn cut_preallocated(
        &mut self,
        index: usize,
        position: u64,
        recovery_point: i64,
    ) -> Result<bool, StorageError> {
        let segment = &self.segments[index];
        let left = segment.size - position;
        let is_possible = self.config.preallocate
            && index + 1 == self.segments.len()
            && self.log_end >= recovery_point
            && left < PREALLOCATED_BYTES;
        if !is_possible {
            return Ok(false);
        }
        let at = self.home.at(segment.base, LOG);
        let file = segment.file(&self.home)?;
        let mut rest = vec![0; left as usize];
        file.read_exact_at(&mut rest, position).map_err(|error| at.failed(error))?;
        if rest.iter().any(|byte| *byte != 0) {
            return Ok(false);
        }
        file.set_len(position).map_err(|error| at.failed(error))?;
        self.segments[index].size = position;
        Ok(true)
    }

    fn set_aside(
        &mut self,
        place: DamagePosition,
        recovery_point: i64,
        saved: Option<Saved<'_>>,
        report: &mut RecoveryReport,
    ) -> Result<(), StorageError> {
        let DamagePosition { index, position, damage, good_at } = place;
        let from_offset = Offset(self.log_end);
        let path = self.home.path(self.segments[index].base, LOG);
        let bytes = self.segments[index].size - position;
        self.drop_witnesses_from(index)?;
        let later = self.segments.split_off(index + 1);
        let rest = position..self.segments[index].size;
        if from_offset.0 >= recovery_point && self.is_torn(place)? {
            // Batches that the journal restores need no copy.
            let unsaved_at = match saved.filter(|_| good_at.is_some()) {
                Some(saved) => self
                    .batch_after(index, position, saved.reach(from_offset.0))?
                    .map(|it| it.position),
                None => good_at,
            };
            let has_good_behind = later.iter().any(|it| it.size > 0) || unsaved_at.is_some();
            let kept = match has_good_behind {
                true => Some(self.copy_aside(index, rest, self.log_end, CUT_SUFFIX)?),
                false => None,
            };
            for segment in &later {
                self.move_aside(segment, CUT_SUFFIX)?;
            }
            report.torn = Some(TornTail { path, position, bytes, offset: from_offset, kept });
        } else {
            let moved_to = self.copy_aside(index, rest, self.log_end, QUARANTINE_SUFFIX)?;
            let reason = damage.to_string();
            let quarantined = Quarantined { path, moved_to, position, bytes, from_offset, reason };
            report.quarantined.push(quarantined);
            for segment in &later {
                let moved_to = self.move_aside(segment, QUARANTINE_SUFFIX)?;
                report.quarantined.push(Quarantined {
                    path: self.home.path(segment.base, LOG),
                    moved_to,
                    position: 0,
                    bytes: segment.size,
                    from_offset: Offset(segment.base),
                    reason: "it comes after a damaged segment".to_owned(),
                });
            }
        }
        let home = self.home.clone();
        let segment = &mut self.segments[index];
        let path = home.path(segment.base, LOG);
        segment.file(&home)?.set_len(position).map_err(StorageError::disk(&path))?;
        segment.size = position;
        Ok(())
    }

    /// The first intact batch after a damaged one.
    fn batch_after(
        &self,
        index: usize,
        position: u64,
        expected: i64,
    ) -> Result<Option<Found>, StorageError> {
        let segment = &self.segments[index];
        let at = self.home.at(segment.base, LOG);
        let file = segment.file(&self.home)?;
        next_intact(at, &**file, position + 1..segment.size, expected)
    }

    /// Copies a part of a segment to a new file. `offset` becomes part of its name.
    pub(super) fn copy_aside(
        &self,
        index: usize,
        range: Range<u64>,
        offset: i64,
        suffix: &str,
    ) -> Result<PathBuf, StorageError> {
        let segment = &self.segments[index];
        let from = segment.file(&self.home)?;
        let name = self.home.path(segment.base, LOG);
        let path = with_suffix(&name, &format!(".{offset}{suffix}"));
        let disk = &self.home.disk;
        let to = disk.open(&path, OpenMode::Create).map_err(StorageError::disk(&path))?;
        to.set_len(0).map_err(StorageError::disk(&path))?;
        let mut piece = vec![0; 1 << 20];
        let mut at = range.start;
        while at < range.end {
            let len = piece.len().min((range.end - at) as usize);
            from.read_exact_at(&mut piece[..len], at).map_err(StorageError::disk(&name))?;
            to.write_all_at(&piece[..len], at - range.start).map_err(StorageError::disk(&path))?;
            at += len as u64;
        }
        to.sync_data().map_err(StorageError::disk(&path))?;
        disk.sync_dir(&self.home.dir).map_err(StorageError::disk(&self.home.dir))?;
        Ok(path)
    }

    /// Renames the log file of a segment after the damage, and removes its indexes.
    fn move_aside(&self, segment: &Segment, suffix: &str) -> Result<PathBuf, StorageError> {
        let disk = &self.home.disk;
        let path = self.home.path(segment.base, LOG);
        let moved_to = with_suffix(&path, suffix);
        disk.rename(&path, &moved_to).map_err(StorageError::disk(&path))?;
        for kind in [INDEX, TIME_INDEX, TXN_INDEX] {
            let path = self.home.path(segment.base, kind);
            match disk.remove_file(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(StorageError::Disk { path, source: error });
                }
                _ => {}
            }
        }
        Ok(moved_to)
    }

    /// Syncs the files that were read, because their content may only be in the page cache. If
    /// `is_synced`, only rebuilt indexes need a sync.
    fn sync_scanned(&mut self, first: usize, is_synced: bool) -> Result<(), StorageError> {
        let last = self.segments.len() - 1;
        if is_synced && first == last {
            return Ok(());
        }
        for index in first..=last {
            if self.gap_in(index).is_some() {
                continue;
            }
            let segment = &mut self.segments[index];
            let files = match index < last {
                true => segment.seal(&self.home)?,
                false => vec![Arc::clone(segment.file(&self.home)?)],
            };
            let at = self.home.at(segment.base, LOG);
            for file in files {
                file.sync_data().map_err(|error| at.failed(error))?;
            }
        }
        self.home.disk.sync_dir(&self.home.dir).map_err(StorageError::disk(&self.home.dir))
    }
}
