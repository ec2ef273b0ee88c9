//! Creating a log, and opening one after a clean or an unclean shutdown.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kalda_env::Disk;
use kalda_model::{Offset, TopicId, WallMs};

use crate::checkpoint::{read_epochs, read_partition_metadata, write_partition_metadata};
use crate::config::LogConfig;
use crate::epochs::EpochCache;
use crate::error::{Blame, StorageError};
use crate::journal::Found;
use crate::names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, Home, INDEX, LACKS_PRODUCERS, LEADER_EPOCH_CHECKPOINT, LOG,
    OUTDATED, PARTITION_METADATA, PLACEHOLDERS, RESUME_POINT, SKIPPED, SNAPSHOT, TIME_INDEX,
    TMP_SUFFIX, TXN_INDEX, file_name, parse,
};
use crate::producers::Producers;
use crate::segment::{Segment, cut_to};
use crate::tail::Tail;
use crate::witness::Witness;

use super::compact::{remove_file, settle_swaps};
use super::gaps::Findings;
use super::recovery::RecoveryReport;
use super::unsynced::Unsynced;
use super::{Copies, Health, Log};

/// What the caller knows about the partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenOptions {
    /// Whether the last shutdown was clean.
    pub clean_shutdown: bool,
    /// The offset below which the log was durable (`recovery-point-offset-checkpoint`).
    pub recovery_point: Offset,
    /// The log start offset (`log-start-offset-checkpoint`); 0 if unknown.
    pub log_start: Offset,
    /// The wall-clock time.
    pub now_ms: WallMs,
    /// Whether [`crate::LogDirectory::sync_after_crash`] has synced the file system. If not,
    /// recovery syncs the files that it reads.
    pub is_synced: bool,
}

/// Where a log finds the acknowledged records that a power failure has taken from its files.
#[derive(Clone, Copy, Debug)]
pub struct Replay<'a> {
    /// The journal of the previous run.
    pub found: &'a Found,
    /// The topic with the name of the directory, if there is one.
    pub topic_id: Option<TopicId>,
    /// The partition in that name.
    pub partition: i32,
    /// Where damage stays in the log, to be repaired in place.
    pub copies: Copies,
}

impl Log {
    /// Creates the log of a new partition. Its directory is durable after the first flush.
    ///
    /// # Errors
    /// The disk failed.
    pub fn create(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        config: Arc<LogConfig>,
        topic_id: Option<TopicId>,
        now_ms: WallMs,
    ) -> Result<Self, StorageError> {
        disk.create_dir_all(dir).map_err(StorageError::disk(dir))?;
        let home = Self::home(disk, dir);
        let mut unsynced = Unsynced::of_new_directory();
        if let Some(id) = topic_id {
            unsynced.on_small_file(write_topic_id(&home, id)?);
        }
        let mut first = Segment::create(&home, 0, now_ms)?;
        // Many partitions may be created at once, so the empty file is not kept open.
        first.close();
        unsynced.on_small_file(home.path(0, LOG));
        let segments = vec![first];
        Ok(Self {
            home,
            config,
            topic_id,
            segments,
            log_start: 0,
            tiered_end: None,
            has_placeholders: false,
            is_outdated: false,
            log_end: 0,
            cleaned_upto: 0,
            epochs: EpochCache::default(),
            producers: Producers::default(),
            tail: Tail::default(),
            unsynced,
            attachment: None,
            resumes_at: None,
            deleted_files: Vec::new(),
            health: Health::Whole,
            skipped: Vec::new(),
            gaps: Vec::new(),
            lacks_producers: None,
            may_lack_witnesses: false,
            closed_at: None,
            announced_end: None,
            postponed_roll: None,
            rewritten_from: None,
            is_gone: Arc::default(),
        })
    }

    /// Writes `partition.metadata` again if a crash has lost it. It is durable after the next
    /// flush.
    ///
    /// # Errors
    /// The disk failed.
    pub fn set_topic_id(&mut self, id: TopicId) -> Result<(), StorageError> {
        let path = write_topic_id(&self.home, id)?;
        self.unsynced.on_small_file(path);
        self.closed_at = None;
        self.topic_id = Some(id);
        Ok(())
    }

    /// Opens the log in a partition's directory. After a clean shutdown this only checks that the last
    /// batch is there. Otherwise it reads and checks the end of the log.
    ///
    /// # Errors
    /// The disk failed, or a required file is damaged.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        config: Arc<LogConfig>,
        options: OpenOptions,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        Self::open_in(Self::home(disk, dir), config, options, Opening::First, None)
    }

    /// Whether the file of the last segment was removed from the log in `dir`. Unlike [`Log::open`], this leaves the
    /// evidence for the next start.
    ///
    /// # Errors
    /// The disk failed.
    pub fn lacks_last_segment(disk: &Arc<dyn Disk>, dir: &Path) -> Result<bool, StorageError> {
        let home = Self::home(disk, dir);
        let names = names(&home)?;
        let last = names.iter().filter_map(|name| parse(name, LOG)).max();
        let witnesses = names.iter().filter_map(|name| Witness::parse(name));
        let witnessed = witnesses.map(|it| it.sealed.map_or(it.base, |file| file.end)).max();
        Ok(witnessed > last || has_only_side_files(&names) && has_had_records(&home)?)
    }

    /// Like [`Log::open`], for a log that may have used a journal.
    ///
    /// # Errors
    /// The same.
    pub fn open_and_replay(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        config: Arc<LogConfig>,
        options: OpenOptions,
        replay: Replay<'_>,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        Self::open_in(Self::home(disk, dir), config, options, Opening::First, Some(replay))
    }

    fn open_in(
        home: Home,
        config: Arc<LogConfig>,
        mut options: OpenOptions,
        opening: Opening,
        replay: Option<Replay<'_>>,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        let mut listing = Listing::read(&home, opening)?;
        let (segments, found) = listing.segments(&home, &mut options)?;
        let local_start = options.log_start.0.max(segments[0].base);
        // A tiered log has records below its first segment (KAFKA-15351).
        let log_start = if config.tiering.is_some() { options.log_start.0 } else { local_start };
        let mut log = Self {
            topic_id: topic_id(&home, listing.has_metadata)?,
            epochs: EpochCache::default(),
            home,
            config,
            segments,
            log_start,
            tiered_end: None,
            has_placeholders: listing.has_placeholders,
            is_outdated: listing.is_outdated,
            log_end: local_start,
            cleaned_upto: 0,
            producers: Producers::default(),
            tail: Tail::default(),
            unsynced: Unsynced::default(),
            attachment: None,
            resumes_at: listing.has_resume_point.then_some(0),
            deleted_files: Vec::new(),
            health: Health::Whole,
            skipped: Vec::new(),
            gaps: found.gaps,
            lacks_producers: listing.lacks_producers.then_some(local_start),
            may_lack_witnesses: false,
            closed_at: None,
            announced_end: None,
            postponed_roll: None,
            rewritten_from: None,
            is_gone: Arc::default(),
        };
        let epochs_on_disk = log.read_epochs(listing.has_epochs)?;
        if let Some(base) = found.lost_aborted.first().copied().or(found.lost_active) {
            log.check_producers(base)?;
        }
        // It matters only while another replica can replace this log.
        if replay.is_none_or(|it| it.copies == Copies::OfAll) {
            log.keep_deleted_mark(&listing.skipped);
        }
        let skipped =
            listing.skipped.iter().copied().filter(|at| *at >= log.segments[0].base).min();
        let clean_end = if options.clean_shutdown && skipped.is_none() {
            log.clean_end(&listing.snapshots, options.recovery_point.0)?
        } else {
            None
        };
        // A witness shows that its segment was synced, so the recovery can begin after a gap.
        if let Some(gap) = log.gaps.last() {
            let next = &log.segments[log.segment_index(gap.start) + 1];
            options.recovery_point = options.recovery_point.max(Offset(next.base));
        }
        // A recovery checks the later segments, whose indexes a crash may have lost.
        let from = skipped.unwrap_or(i64::MAX).min(options.recovery_point.0);
        let recovered = clean_end.is_none().then(|| log.segments[log.segment_index(from)].base);
        listing.unindexed.extend(found.lost_aborted);
        listing.unindexed.sort_unstable();
        listing.unindexed.retain(|base| recovered.is_none_or(|first| *base < first));
        let mut report = match clean_end {
            Some(log_end) => {
                log.log_end = log_end;
                if log.log_start > log_end {
                    // The end is right, so the checkpoint with the start is damaged.
                    log.log_start =
                        if log.config.tiering.is_some() { 0 } else { log.segments[0].base };
                }
                if log_end > log.log_start || !listing.snapshots.is_empty() {
                    log.producers = log.producers_at(log_end)?;
                }
                RecoveryReport::default()
            }
            None => log.recover(options, !listing.snapshots.is_empty(), replay, skipped)?,
        };
        // After a clean shutdown, the recovery point shows that the segment had no record.
        report.lacks_last_segment = found.lost_active.is_some() && clean_end.is_none();
        report.gaps = log.gaps().collect();
        report.lacks_producers = log.lacks_producers_at().is_some();
        log.restore_aborted(&listing.unindexed)?;
        log.drop_stale_marks(&listing.skipped)?;
        log.log_start = log.log_start.min(log.log_end);
        let starts_over = log.log_end < options.log_start.0 && clean_end.is_none();
        if starts_over {
            log.truncate_fully_and_start_at(options.log_start, options.now_ms)?;
        }
        log.drop_stray_snapshots(&listing.snapshots)?;
        log.unsynced = Unsynced::flushed_up_to(log.log_end);
        log.closed_at = clean_end.filter(|end| listing.snapshots.last() == Some(end));
        if listing.txn_indexes.contains(&log.active().base) && log.active().witness.is_none() {
            log.active().aborted(&log.home)?;
        }
        if starts_over || found.lost_active.is_some() {
            log.unsynced.on_names_changed();
        }
        log.write_witnesses();
        log.settle_epochs(&epochs_on_disk);
        log.resume_behind(&report)?;
        Ok((log, report))
    }

    /// Removes leader epochs without records. What was removed must be removed on disk too.
    fn settle_epochs(&mut self, on_disk: &EpochsOnDisk) {
        self.epochs.truncate_from_end(Offset(self.log_end));
        self.epochs.truncate_from_start(Offset(self.log_start));
        let removed = match on_disk {
            EpochsOnDisk::Unread => return self.unsynced.on_empty_epochs_changed(),
            EpochsOnDisk::Missing => None,
            EpochsOnDisk::Known(known) => known.entries().strip_prefix(self.epochs.entries()),
        };
        match removed {
            Some([]) => {}
            Some([(_, first), ..]) if first.0 >= self.log_end => {
                self.unsynced.on_empty_epochs_changed();
            }
            _ => self.unsynced.on_epochs_changed(),
        }
    }

    /// Reads the files again, as after a crash of the process, because a resource ran out in the
    /// middle of a change. The caller of that change repeats it.
    pub(super) fn reopen(&mut self) -> Result<(), StorageError> {
        match self.home.catch_up() {
            Err(error) if error.blame() == Blame::Files => self.home.backlog.abandon(),
            caught_up => caught_up?,
        }
        let options = OpenOptions {
            clean_shutdown: false,
            recovery_point: Offset(self.unsynced.synced.offset),
            log_start: Offset(self.log_start),
            now_ms: self.active().created_ms,
            is_synced: false,
        };
        let config = Arc::clone(&self.config);
        let (mut log, report) =
            Self::open_in(self.home.clone(), config, options, Opening::Again, None)?;
        if let Some(damaged) = report.quarantined.first() {
            self.health = Health::Poisoned;
            return Err(StorageError::corrupt(&damaged.path, damaged.reason.clone()));
        }
        self.cut_journal(log.log_end);
        self.settle_journal()?;
        log.attachment = self.attachment.take();
        // The epoch of a leader that has not appended yet may be in memory only.
        log.epochs = std::mem::take(&mut self.epochs);
        if log.log_end < self.log_end {
            log.epochs.truncate_from_end(Offset(log.log_end));
        }
        log.unsynced = Unsynced::after(&self.unsynced, log.log_end);
        log.topic_id = self.topic_id;
        log.set_tiered_end(self.tiered_end());
        log.cleaned_upto = self.cleaned_upto.min(log.log_end);
        log.is_gone = Arc::clone(&self.is_gone);
        *self = log;
        self.on_rewritten(0);
        Ok(())
    }

    /// Whether the log is that of the topic `id`. If `partition.metadata` is damaged, the name of the
    /// directory decides.
    #[must_use]
    pub fn belongs_to(&self, id: TopicId) -> bool {
        /// Random ids differ in about 60 bits.
        const DAMAGED_BITS_MAX: u32 = 8;
        let Some(found) = self.topic_id.filter(|found| *found != id) else { return true };
        let different: u32 = write_partition_metadata(found)
            .bytes()
            .zip(write_partition_metadata(id).bytes())
            .map(|(one, other)| (one ^ other).count_ones())
            .sum();
        different <= DAMAGED_BITS_MAX
    }

    /// Reads the leader epochs. If the file is damaged or missing, restores them from the records.
    fn read_epochs(&mut self, is_there: bool) -> Result<EpochsOnDisk, StorageError> {
        if self.segments.len() == 1 && self.active().base == 0 && self.active().size == 0 {
            return Ok(EpochsOnDisk::Unread);
        }
        let path = self.home.dir.join(LEADER_EPOCH_CHECKPOINT);
        if is_there {
            let text = text(&self.home, LEADER_EPOCH_CHECKPOINT)?;
            if let Some(entries) = text.and_then(|text| read_epochs(&text).ok()) {
                self.epochs = EpochCache::new(entries);
                return Ok(EpochsOnDisk::Known(self.epochs.clone()));
            }
            tracing::warn!("{} is damaged; it is restored from the records", path.display());
        }
        self.epochs = self.epochs_of_batches()?;
        Ok(EpochsOnDisk::Missing)
    }

    /// Removes old snapshots between segments, from earlier clean shutdowns. The newest snapshot is
    /// kept.
    fn drop_stray_snapshots(&self, snapshots: &[i64]) -> Result<(), StorageError> {
        let older = snapshots.split_last().map_or(&[][..], |(_, older)| older);
        let is_base = |offset: &i64| self.segments.iter().any(|segment| segment.base == *offset);
        for stray in older.iter().filter(|offset| !is_base(offset)) {
            let path = self.home.path(*stray, SNAPSHOT);
            match self.home.disk.remove_file(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(StorageError::Disk { path, source: error });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The log end offset after a clean shutdown; `None` if the files do not match one.
    fn clean_end(
        &self,
        snapshots: &[i64],
        recovery_point: i64,
    ) -> Result<Option<i64>, StorageError> {
        let active = self.active();
        // If the last snapshot and the recovery point have the same offset, the log ended there.
        if recovery_point > active.base && snapshots.last() == Some(&recovery_point) {
            let is_there = active.size > 0
                && match active.find(&self.home, recovery_point - 1) {
                    Ok(last) => last.is_some(),
                    Err(StorageError::Records { .. }) => false,
                    Err(error) => return Err(error),
                };
            return Ok(is_there.then_some(recovery_point));
        }
        let end = match (active.size > 0).then(|| active.last_offset(&self.home)) {
            None => Some(active.base),
            Some(Err(StorageError::Records { .. })) => None,
            Some(last) => last?.map(|last| last + 1),
        };
        // The last start may have removed the snapshot of a later end, and then refused to run.
        let is_closed_at = |end: &i64| active.size > 0 && snapshots.last() == Some(end);
        Ok(end.filter(|end| *end >= recovery_point || is_closed_at(end)))
    }
}

/// The content of the leader epoch checkpoint.
enum EpochsOnDisk {
    /// The log never had a record, so no epoch in the file matters.
    Unread,
    /// The file is missing or damaged.
    Missing,
    Known(EpochCache),
}

/// Whether this process opens the log for the first time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Opening {
    First,
    /// The flusher may be writing a temporary file.
    Again,
}

impl Opening {
    /// The suffixes of files that can be removed.
    fn leftovers(self) -> &'static [&'static str] {
        match self {
            Self::First => &[DELETED_SUFFIX, CLEANED_SUFFIX, TMP_SUFFIX],
            Self::Again => &[DELETED_SUFFIX, CLEANED_SUFFIX],
        }
    }
}

/// The files in a partition's directory.
#[derive(Default)]
struct Listing {
    bases: Vec<i64>,
    snapshots: Vec<i64>,
    skipped: Vec<i64>,
    /// The segments with neither an offset index nor a transaction index.
    unindexed: Vec<i64>,
    txn_indexes: BTreeSet<i64>,
    /// The base offsets of all indexes whose log file is gone.
    orphans: BTreeSet<i64>,
    /// In the order of their base offsets.
    witnesses: Vec<Witness>,
    has_only_side_files: bool,
    lacks_producers: bool,
    has_epochs: bool,
    has_metadata: bool,
    has_placeholders: bool,
    has_resume_point: bool,
    is_outdated: bool,
}

impl Listing {
    /// Lists the files and removes those of interrupted operations.
    fn read(home: &Home, opening: Opening) -> Result<Self, StorageError> {
        let mut listing = Self::default();
        let mut names = names(home)?;
        if settle_swaps(home, &names)? {
            names = self::names(home)?;
        }
        let has_segment = names.iter().any(|name| parse(name, LOG).is_some());
        listing.has_only_side_files = has_only_side_files(&names);
        for name in &names {
            let name = name.as_str();
            if let Some(base) = parse(name, LOG) {
                listing.bases.push(base);
            } else if let Some(offset) = parse(name, SNAPSHOT) {
                listing.snapshots.push(offset);
            } else if let Some(offset) = parse(name, SKIPPED) {
                listing.skipped.push(offset);
            } else if let Some(base) = parse(name, TXN_INDEX) {
                listing.txn_indexes.insert(base);
            } else if let Some(witness) = Witness::parse(name) {
                listing.witnesses.push(witness);
            } else if !has_segment && is_deleted_segment(name) {
                // It shows that the log was being emptied, until there is a new segment.
            } else if opening.leftovers().iter().any(|suffix| name.ends_with(suffix)) {
                let path = home.dir.join(name);
                home.disk.remove_file(&path).map_err(StorageError::disk(&path))?;
            }
            listing.has_epochs |= name == LEADER_EPOCH_CHECKPOINT;
            listing.has_metadata |= name == PARTITION_METADATA;
            listing.has_placeholders |= name == PLACEHOLDERS;
            listing.has_resume_point |= name == RESUME_POINT;
            listing.lacks_producers |= name == LACKS_PRODUCERS;
            listing.is_outdated |= name == OUTDATED;
        }
        listing.bases.sort_unstable();
        listing.snapshots.sort_unstable();
        listing.witnesses.sort_unstable_by_key(|witness| witness.base);
        let indexed: BTreeSet<i64> = (names.iter())
            .filter_map(|name| parse(name, INDEX).or_else(|| parse(name, TXN_INDEX)))
            .collect();
        listing.unindexed =
            listing.bases.iter().copied().filter(|base| !indexed.contains(base)).collect();
        let all =
            indexed.into_iter().chain(names.iter().filter_map(|name| parse(name, TIME_INDEX)));
        listing.orphans = all.filter(|base| listing.bases.binary_search(base).is_err()).collect();
        Ok(listing)
    }

    /// The segments that the log should have, at least one.
    fn segments(
        &self,
        home: &Home,
        options: &mut OpenOptions,
    ) -> Result<(Vec<Segment>, Findings), StorageError> {
        let (log_start, now_ms) = (options.log_start.0, options.now_ms);
        let mut segments = Vec::with_capacity(self.bases.len().max(1));
        for base in &self.bases {
            let path = home.path(*base, LOG);
            let size = home.disk.len(&path).map_err(StorageError::disk(&path))?;
            segments.push(Segment::existing(*base, size, now_ms));
        }
        let evidence = (&self.witnesses[..], &self.txn_indexes);
        let mut found = Findings::of(home, &mut segments, evidence, (log_start, now_ms))?;
        self.drop_orphans(home, &segments)?;
        if segments.is_empty() && self.has_only_side_files && self.has_epochs {
            found.lost_active = has_had_records(home)?.then_some(log_start);
        }
        if let Some(base) = found.lost_active.or(segments.is_empty().then_some(log_start)) {
            segments.push(Segment::create(home, base, now_ms)?);
            options.is_synced = false;
        }
        Ok((segments, found))
    }

    /// Removes indexes without a segment, which an interrupted removal left. A later segment with
    /// the same base offset must not use them.
    fn drop_orphans(&self, home: &Home, segments: &[Segment]) -> Result<(), StorageError> {
        let is_unused =
            |base: &&i64| segments.binary_search_by_key(*base, |segment| segment.base).is_err();
        let intruders = self.bases.iter().filter(is_unused);
        for base in self.orphans.iter().filter(is_unused).chain(intruders) {
            for kind in [INDEX, TIME_INDEX, TXN_INDEX] {
                remove_file(home, &file_name(*base, kind))?;
            }
        }
        Ok(())
    }
}

fn names(home: &Home) -> Result<BTreeSet<String>, StorageError> {
    let entries = home.disk.list(&home.dir).map_err(StorageError::disk(&home.dir))?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

/// The topic id in `partition.metadata`; `None` if it is not readable. A crash may have left the file
/// empty, because it is written without a sync.
fn topic_id(home: &Home, is_there: bool) -> Result<Option<TopicId>, StorageError> {
    if !is_there {
        return Ok(None);
    }
    Ok(text(home, PARTITION_METADATA)?.and_then(|text| read_partition_metadata(&text).ok()))
}

/// Writes `partition.metadata` and returns its path.
fn write_topic_id(home: &Home, id: TopicId) -> Result<PathBuf, StorageError> {
    let path = home.dir.join(PARTITION_METADATA);
    let open = home.disk.open(&path, kalda_env::OpenMode::Create);
    let file = open.map_err(StorageError::disk(&path))?;
    let text = write_partition_metadata(id);
    let written =
        file.write_all_at(text.as_bytes(), 0).and_then(|()| cut_to(&*file, text.len() as u64));
    written.map_err(StorageError::disk(&path))?;
    Ok(path)
}

/// Whether there is no segment, although none was deleted.
fn has_only_side_files(names: &BTreeSet<String>) -> bool {
    !names.iter().any(|name| parse(name, LOG).is_some() || is_deleted_segment(name))
}

fn is_deleted_segment(name: &str) -> bool {
    name.strip_suffix(DELETED_SUFFIX).and_then(|name| parse(name, LOG)).is_some()
}

/// The first record of a log stores its leader epoch.
fn has_had_records(home: &Home) -> Result<bool, StorageError> {
    let epochs = text(home, LEADER_EPOCH_CHECKPOINT)?.and_then(|text| read_epochs(&text).ok());
    Ok(epochs.is_some_and(|epochs| !epochs.is_empty()))
}

/// Reads a small file; `None` if it is missing or not text.
fn text(home: &Home, name: &str) -> Result<Option<String>, StorageError> {
    let path = home.dir.join(name);
    match home.disk.read(&path).map_err(StorageError::disk(&path)) {
        Ok(bytes) => Ok(String::from_utf8(bytes).ok()),
        Err(error) if error.blame() == Blame::Files => Ok(None),
        Err(error) => Err(error),
    }
}
