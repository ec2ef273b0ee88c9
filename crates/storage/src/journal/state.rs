//! What a journal knows in memory, and when it needs another file, a checkpoint, or no files at all.
//! Nothing here touches the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Weak;

use kalda_model::MonotonicMs;

use super::Key;
use super::format::{self, BLOCK, GROUP_HEAD, Piece};
use crate::flusher::Flushable;

/// A group is written when it has this size, so that its first logs do not wait for all.
pub(super) const GROUP_BYTES_MAX: usize = 1 << 20;
/// The time between checkpoints, and for how long one syncs its logs one at a time. Their sum is the longest time
/// for which a record is only in the journal, unless the disk is too slow.
const CHECKPOINT_MS: i64 = 20_000;
pub(crate) const PACED_MS: i64 = 10_000;
/// More logs could not be synced one at a time within [`PACED_MS`].
pub(crate) const PACED_LOGS_MAX: usize = 4_000;
/// With few logs a checkpoint costs less than more files. So it begins early if it frees this much for each log,
/// and the previous one began this long ago.
const EARLY_BYTES_PER_LOG: u64 = 512 << 10;
const EARLY_MS: i64 = 2_000;
/// The journal creates its files after this number of small syncs within [`MISSES_MS`]. With fewer, it
/// would save nothing.
const MISSES_MIN: u32 = 16;
const MISSES_MS: i64 = 1_000;
/// The journal starts over after this number of its logs were deleted, and so forgets them.
const DEPARTED_MAX: usize = 100_000;
/// Even the smallest journal takes batches of this size.
const PIECE_BYTES: u64 = 32 << 10;

/// A file of the journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Slot {
    /// The end of its name.
    pub(super) number: u32,
    pub(super) salt: u64,
    pub(super) len: u64,
    /// Whether a replay could find groups in it.
    pub(super) is_used: bool,
    /// The end of the groups of this use, and of the use before.
    pub(super) written: u64,
    pub(super) written_before: u64,
}

impl Slot {
    /// A file without groups.
    pub(super) fn new(number: u32, salt: u64, len: u64) -> Self {
        Self { number, salt, len, is_used: false, written: BLOCK as u64, written_before: 0 }
    }
}

/// The keeper's next work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Chore {
    /// Create a file of this size.
    Create(u64),
    /// Sync the logs, and free the full files.
    Checkpoint,
    /// Sync the logs, and remove all files.
    Remove,
    /// Nothing before this time.
    Rest(MonotonicMs),
}

/// A log with bytes in the files.
#[derive(Debug)]
struct Known {
    /// No byte of the log in any file belongs to a lower offset.
    first: i64,
    /// No batch that a replay could find ends behind this offset.
    end: i64,
    /// Set if the log has got an entry since the last checkpoint began.
    owner: Option<Weak<dyn Flushable>>,
}

#[derive(Debug)]
pub(super) struct State {
    bytes_max: u64,
    /// The entries for the next write, behind room for the head of a group.
    group: Vec<u8>,
    /// The number of cuts so far, and how many of them are durable.
    cuts: u64,
    pub(super) durable_cuts: u64,
    logs: BTreeMap<Key, Known>,
    /// The number of them that the next checkpoint must sync.
    owners: usize,
    /// The number of logs with bytes in the files that were deleted or moved away.
    departed: usize,
    /// Files that wait for a checkpoint, the oldest first.
    pub(super) full: VecDeque<Slot>,
    /// The file that gets the next group, and the bytes that are left in it.
    pub(super) current: Option<Slot>,
    pub(super) left: u64,
    /// Files without groups, ready for use.
    pub(super) spare: VecDeque<Slot>,
    /// Whether the logs have copied their records from the files of the previous run.
    pub(super) is_loaded: bool,
    /// Logs with records in those files that could not be opened.
    awaited: BTreeSet<Key>,
    /// Whether the files are those of the previous run.
    has_old_files: bool,
    /// Whether they are renamed for the operator instead of removed.
    pub(super) keeps_files: bool,
    /// Whether the files must be removed. No records are taken until then.
    pub(super) is_closing: bool,
    has_space: bool,
    /// Whether small syncs are frequent enough for a journal.
    is_wanted: bool,
    /// Since when small syncs were counted, and their number.
    misses: (MonotonicMs, u32),
    has_new_records: bool,
    checkpoint_ms: MonotonicMs,
}

impl State {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            group: vec![0; GROUP_HEAD],
            cuts: 0,
            durable_cuts: 0,
            logs: BTreeMap::new(),
            owners: 0,
            departed: 0,
            full: VecDeque::new(),
            current: None,
            left: 0,
            spare: VecDeque::new(),
            is_loaded: false,
            awaited: BTreeSet::new(),
            has_old_files: false,
            keeps_files: false,
            is_closing: false,
            has_space: false,
            is_wanted: false,
            misses: (MonotonicMs(0), 0),
            has_new_records: false,
            checkpoint_ms: MonotonicMs::NEVER,
        }
    }

    /// The previous run has left a journal, which has these logs up to these offsets.
    pub(super) fn on_old_files(&mut self, ends: impl Iterator<Item = (Key, i64)>) {
        self.logs =
            ends.map(|(key, end)| (key, Known { first: i64::MIN, end, owner: None })).collect();
        (self.has_old_files, self.is_closing) = (true, true);
    }

    /// All files are gone.
    pub(super) fn on_removed(&mut self) {
        let Self { bytes_max, cuts, is_loaded, has_space, .. } = *self;
        *self = Self { cuts, durable_cuts: cuts, is_loaded, has_space, ..Self::new(bytes_max) };
    }

    pub(super) fn keep_old_files(&mut self) {
        self.keeps_files = self.has_old_files;
    }

    pub(super) fn await_log(&mut self, key: Key) -> bool {
        let is_known = self.logs.contains_key(&key);
        self.awaited.extend(is_known.then_some(key));
        is_known
    }

    pub(super) fn awaited(&self) -> Option<Key> {
        self.awaited.first().copied()
    }

    /// Returns whether a log is no longer awaited.
    pub(super) fn retain_awaited(&mut self, is_kept: impl Fn(Key) -> bool) -> bool {
        let before = self.awaited.len();
        self.awaited.retain(|key| is_kept(*key));
        self.keeps_files |= self.awaited.len() < before;
        self.awaited.len() < before
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &Slot> {
        self.full.iter().chain(&self.current).chain(&self.spare)
    }

    pub(super) fn has_files(&self) -> bool {
        self.has_old_files || self.files().next().is_some()
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.files().map(|slot| slot.len).sum()
    }

    /// Whether records are taken.
    pub(super) fn is_open(&self) -> bool {
        !self.is_closing && (self.left > 0 || !self.spare.is_empty() || self.may_grow())
    }

    /// A burst fills a young journal faster than the keeper creates files. The current file grows meanwhile,
    /// because direct syncs of all logs would leave the keeper few writes of the disk.
    fn may_grow(&self) -> bool {
        self.current.is_some_and(|slot| slot.len < 2 * self.file_bytes_max())
            && self.size_bytes() < self.bytes_max / 2
    }

    pub(super) fn is_short(&self) -> bool {
        self.is_closing || self.left + bytes(&self.spare) <= self.size_bytes() / 8
    }

    pub(super) fn add(
        &mut self,
        piece: Piece,
        owner: &Weak<dyn Flushable>,
        read: impl FnOnce(&mut [u8]) -> bool,
    ) -> bool {
        // A file grows for a group that does not fit, and a small journal must stay small.
        if !self.is_open() || u64::from(piece.len) > self.file_bytes_max().max(PIECE_BYTES) {
            return false;
        }
        assert!(piece.after < piece.end && piece.len > 0, "an entry has records");
        assert!(!self.has_old_files, "the files of the previous run take no records");
        let start = self.group.len();
        if !read(format::push_records(&mut self.group, &piece)) {
            self.group.truncate(start);
            return false;
        }
        let new = Known { first: piece.after, end: piece.end, owner: None };
        let known = self.logs.entry(piece.key).or_insert(new);
        (known.first, known.end) = (known.first.min(piece.after), piece.end);
        self.owners += usize::from(known.owner.replace(Weak::clone(owner)).is_none());
        assert!(self.owners <= self.logs.len(), "a checkpoint syncs only known logs");
        self.has_new_records = true;
        true
    }

    pub(super) fn is_group_full(&self) -> bool {
        self.group.len() as u64 >= self.file_bytes_max().min(GROUP_BYTES_MAX as u64)
    }

    pub(super) fn cut(&mut self, key: Key, from: i64) {
        let Some(known) = self.logs.get_mut(&key).filter(|known| known.end > from) else { return };
        (known.first, known.end) = (i64::MIN, from);
        format::push_cut(&mut self.group, key, from);
        self.cuts += 1;
    }

    pub(super) fn has_pending_cuts(&self) -> bool {
        self.durable_cuts < self.cuts
    }

    /// Moves the entries behind those in `group`. Returns the number of cuts that are durable with them.
    pub(super) fn take_entries(&mut self, group: &mut Vec<u8>) -> u64 {
        assert!(self.durable_cuts <= self.cuts, "a cut is made before it is durable");
        if group.len() > GROUP_HEAD {
            group.extend_from_slice(&self.group[GROUP_HEAD..]);
        } else {
            std::mem::swap(group, &mut self.group);
        }
        self.group.resize(GROUP_HEAD, 0);
        self.cuts
    }

    /// Takes the logs that a checkpoint must sync.
    pub(super) fn take_owners(&mut self) -> Vec<Weak<dyn Flushable>> {
        self.owners = 0;
        self.logs.values_mut().filter_map(|known| known.owner.take()).collect()
    }

    /// Returns whether the keeper has work, as the next three methods do.
    pub(super) fn on_departed(&mut self, key: Key) -> bool {
        self.departed += usize::from(self.logs.contains_key(&key));
        self.is_closing |= self.departed > DEPARTED_MAX;
        self.is_closing
    }

    pub(super) fn on_space(&mut self, usable: u64, min: u64) -> bool {
        let wanted = min.saturating_add(self.bytes_max.saturating_mul(2));
        self.has_space = self.bytes_max > 0 && usable.saturating_add(self.size_bytes()) >= wanted;
        let must_close = !self.has_space && self.is_wanted && !self.is_closing;
        self.is_closing |= must_close;
        must_close
    }

    pub(super) fn on_missed(&mut self, now_ms: MonotonicMs) -> bool {
        if self.is_wanted || !self.has_space {
            return false;
        }
        let (since_ms, count) = self.misses;
        self.misses =
            if now_ms - since_ms < MISSES_MS { (since_ms, count + 1) } else { (now_ms, 1) };
        self.is_wanted = self.misses.1 >= MISSES_MIN;
        self.checkpoint_ms = now_ms + CHECKPOINT_MS;
        self.is_wanted
    }

    pub(super) fn purge(&mut self, key: Key, end: i64) -> bool {
        let is_known = self.logs.get(&key).is_some_and(|known| known.first < end);
        self.is_closing |= is_known;
        self.purge_deleted() || is_known
    }

    pub(super) fn purge_deleted(&mut self) -> bool {
        let may_have = self.has_old_files || self.departed > 0;
        self.is_closing |= may_have;
        may_have
    }

    pub(super) fn next_chore(&mut self, now_ms: MonotonicMs) -> Chore {
        let is_time = self.is_wanted && self.is_time(now_ms);
        self.is_closing |= is_time && !self.has_new_records;
        if self.has_old_files && !(self.is_loaded && self.awaited.is_empty()) {
            return Chore::Rest(MonotonicMs::NEVER);
        }
        if self.is_closing {
            return Chore::Remove;
        }
        if !self.is_wanted {
            return Chore::Rest(MonotonicMs::NEVER);
        }
        // Files begin small and grow, so that a node with little traffic writes few zeros.
        let (total, spare) = (self.size_bytes(), bytes(&self.spare));
        let len = (total / 2).clamp(self.file_bytes_max() / 16, self.file_bytes_max());
        let len = len.next_multiple_of(BLOCK as u64).max(2 * BLOCK as u64);
        // The spare files must last while a checkpoint frees the others. Between the syncs of single logs, the
        // keeper can create more.
        let used = total - spare;
        let wanted = if self.owners > PACED_LOGS_MAX { used } else { used / 4 };
        if spare < wanted.max(1) && total + len <= self.bytes_max {
            return Chore::Create(len);
        }
        let full = bytes(&self.full);
        let is_cheap = full > self.owners as u64 * EARLY_BYTES_PER_LOG
            && self.is_time(now_ms + (CHECKPOINT_MS - EARLY_MS));
        if is_time || is_cheap || full >= self.bytes_max / 2 {
            return Chore::Checkpoint;
        }
        Chore::Rest(self.checkpoint_ms)
    }

    /// Whether a checkpoint is due even if no file is full.
    pub(super) fn is_time(&self, now_ms: MonotonicMs) -> bool {
        now_ms >= self.checkpoint_ms
    }

    pub(super) fn on_checkpoint(&mut self, now_ms: MonotonicMs) {
        self.has_new_records &= !self.is_time(now_ms);
        self.checkpoint_ms = now_ms + CHECKPOINT_MS;
    }

    fn file_bytes_max(&self) -> u64 {
        self.bytes_max / 16
    }
}

fn bytes(slots: &VecDeque<Slot>) -> u64 {
    slots.iter().map(|slot| slot.len).sum()
}
