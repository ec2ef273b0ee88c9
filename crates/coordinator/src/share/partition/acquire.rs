//! Members get records.

use kalda_extensions::state::queue::Fate;
use kalda_model::{MonotonicMs, Offset};

use super::blame::SUSPECT_FROM;
use super::runs::{FetchId, Run, State};
use super::{Member, SharePartition, ShareSettings, rejected};

/// The most runs in the window. The stored state must fit into one record.
pub(super) const RUNS_MAX: usize = 24_000;
/// The most ranges of parked records. Their marks take about 12 MB.
const PARKED_MAX: usize = 2_000_000;

/// A batch that the leader read from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchedBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// Whether the group never gets its records: transaction markers, and for `read_committed` the
    /// records of aborted transactions.
    pub is_hidden: bool,
}

/// What the leader read from the log.
#[derive(Clone, Copy, Debug)]
pub struct Fetched<'a> {
    /// The offset from which it read: the result of [`SharePartition::next_offset`].
    pub from: Offset,
    /// The batches, in order.
    pub batches: &'a [FetchedBatch],
    /// Records that may not be delivered yet, in order, each with its time.
    pub delayed: &'a [(Offset, MonotonicMs)],
    /// Records with a time that cannot be read, in order, each with the reason for its failure.
    pub unreadable: &'a [(Offset, &'static str)],
    /// If the group orders by key: the records that have one, in order, each with its hash. Those before
    /// [`SharePartition::keys_known_end`] may be missing.
    pub keys: &'a [(Offset, u64)],
}

/// What a member wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wanted {
    /// The member.
    pub member: Member,
    /// The largest number of records. Unless it is strict, the last batch is handed out whole.
    pub records_max: i64,
    /// Whether there may not be more records (`share.acquire.mode=record_limit`, KIP-1206).
    pub is_strict: bool,
    /// The ranges in the response are cut between two batches after this number of records. Clients
    /// acknowledge each range on its own.
    pub range_len: i64,
}

/// What one request acquires from one partition, in one or several reads.
#[derive(Clone, Debug)]
pub struct Acquisition {
    wanted: Wanted,
    left: i64,
    /// The records that the member gets alone are in `ranges`.
    is_over: bool,
    is_alone: bool,
    /// The same for all reads. The partition assigns it.
    fetch: Option<FetchId>,
    ranges: Vec<Acquired>,
}

impl Acquisition {
    /// Begins without records.
    #[must_use]
    pub fn new(wanted: Wanted) -> Self {
        Self {
            wanted,
            left: wanted.records_max,
            is_over: false,
            is_alone: false,
            fetch: None,
            ranges: Vec::new(),
        }
    }

    /// Whether the member gets no more records.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over || self.left <= 0
    }

    /// Whether the member has got a record that must have no others beside it.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// How many more records the member wants.
    #[must_use]
    pub fn left(&self) -> i64 {
        self.left
    }

    /// The acquired records, in order.
    #[must_use]
    pub fn ranges(&self) -> &[Acquired] {
        &self.ranges
    }
}

/// Records that a member got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acquired {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// How often they were delivered, with this time.
    pub deliveries: i16,
}

impl SharePartition {
    /// The offset of the next record for a member, if the group may have one more.
    pub fn next_offset(&mut self, settings: &ShareSettings) -> Option<Offset> {
        let unknown = self.first_without_key(settings);
        let available =
            (self.has_released() || self.may_extend(settings)).then_some(self.available_from);
        unknown.into_iter().chain(available).min().filter(|next| *next < self.lanes.horizon())
    }

    fn may_extend(&self, settings: &ShareSettings) -> bool {
        // Without marks, a parked range and the finished records after it are two stored batches.
        let parked_batches = if settings.stores_marks { 0 } else { 2 * self.parked.ranges() };
        self.runs.unfinished() < settings.unfinished_max
            && self.runs.len() + parked_batches < RUNS_MAX
            && self.parked.ranges() < PARKED_MAX
            // Records whose keys are read must be delivered, or these would never be freed.
            && (self.held_bytes() < self.bytes_max || self.lanes.knows(self.end))
    }

    /// Whether there are records that were delivered before and can be delivered again.
    pub fn has_released(&mut self) -> bool {
        let mut known = self.runs.within(self.available_from, self.end.plus(-1));
        let released = known.find(|(_, run)| run.state == State::Available);
        drop(known);
        self.available_from = released.map_or(self.end, |(first, _)| first);
        released.is_some()
    }

    /// Locks records that were read from the log.
    pub fn acquire(
        &mut self,
        fetched: Fetched<'_>,
        acquisition: &mut Acquisition,
        settings: &ShareSettings,
        now_ms: MonotonicMs,
    ) {
        let until_ms = now_ms + i64::from(settings.lock_ms);
        let mut next = fetched.from.max(self.start);
        for batch in fetched.batches {
            if batch.last < next {
                continue;
            }
            // Compaction removed the records between two batches.
            self.hide(next, batch.first.plus(-1));
            next = next.max(batch.first);
            if batch.is_hidden {
                self.hide(next, batch.last);
                if settings.is_ordered {
                    self.note_keys(next, batch.last, &[]);
                }
            } else if acquisition.is_over() {
                break;
            } else {
                let mut last = batch.last;
                if !self.may_extend(settings) {
                    last = last.min(self.end.plus(-1));
                }
                if settings.is_ordered {
                    last = self.note_keys(next, last, fetched.keys);
                }
                self.fail_unreadable(next, last, fetched.unreadable, settings);
                self.delay(next, last, fetched.delayed, now_ms);
                if settings.is_ordered {
                    let wanted =
                        if acquisition.wanted.is_strict { acquisition.left } else { i64::MAX };
                    self.block_waiting(next, last, wanted);
                }
                self.acquire_from_batch(next, last, acquisition, settings, until_ms);
                // The window has no gaps, so a record that is left out ends it.
                if last < batch.last || self.end <= batch.last {
                    break;
                }
            }
            next = batch.last.plus(1);
        }
        self.is_unread &= self.unwritten.is_empty();
        if !acquisition.ranges.is_empty() {
            self.is_unread = false;
            let next_ms = self.next_deadline_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms));
            self.next_deadline_ms = Some(next_ms);
        }
        self.advance_start();
    }

    fn acquire_from_batch(
        &mut self,
        first: Offset,
        last: Offset,
        acquisition: &mut Acquisition,
        settings: &ShareSettings,
        until_ms: MonotonicMs,
    ) {
        let wanted = acquisition.wanted;
        let state = State::Acquired { member: wanted.member, until_ms };
        let fetch = *acquisition.fetch.get_or_insert_with(|| self.take_fetch_id());
        let is_long = |range: &Acquired| range.last.0 - range.first.0 + 1 >= wanted.range_len;
        let mut starts_range = acquisition.ranges.last().is_some_and(is_long);
        for (first, run) in self.candidates(first, last) {
            let (size, is_alone) = portion(first, &run, settings);
            if is_alone && !acquisition.ranges.is_empty()
                || wanted.is_strict && acquisition.left <= 0
            {
                acquisition.is_over = true;
                return;
            }
            let size = if wanted.is_strict { size.min(acquisition.left) } else { size };
            let last = first.plus(size - 1);
            let deliveries = run.deliveries.saturating_add(1);
            let locked = Run { last, state, deliveries, fetch, is_first: false, ..run };
            if first >= self.end {
                self.add(locked);
            } else {
                self.runs.update(first, last, |_, run| *run = Run { last: run.last, ..locked });
            }
            extend(&mut acquisition.ranges, Acquired { first, last, deliveries }, starts_range);
            starts_range = false;
            acquisition.left -= size;
            if is_alone {
                (acquisition.is_over, acquisition.is_alone) = (true, true);
                return;
            }
        }
    }

    fn take_fetch_id(&mut self) -> FetchId {
        let id = self.next_fetch;
        self.next_fetch = FetchId(id.0.wrapping_add(1));
        id
    }

    /// The records of a batch that can be acquired: released ones, and new ones.
    fn candidates(&self, first: Offset, last: Offset) -> Vec<(Offset, Run)> {
        let known = self.runs.within(first, last.min(self.end.plus(-1)));
        let mut found: Vec<_> = known.filter(|(_, run)| run.state == State::Available).collect();
        let first = first.max(self.end);
        if first <= last {
            found.push((first, Run::new(last, State::Available, 0)));
        }
        found
    }

    /// Keeps records of a batch back until their time.
    fn delay(
        &mut self,
        first: Offset,
        last: Offset,
        delayed: &[(Offset, MonotonicMs)],
        now_ms: MonotonicMs,
    ) {
        let from = delayed.partition_point(|(offset, _)| *offset < first);
        let of_batch = delayed[from..].iter().take_while(|(offset, _)| *offset <= last);
        for (offset, until_ms) in of_batch.filter(|(_, until_ms)| *until_ms > now_ms) {
            if self.state_of(*offset) == State::Available {
                self.add_until(*offset, State::Available, 0);
                self.pause(*offset, *offset, |_| Some(*until_ms));
                self.unwritten.push((*offset, *offset));
            }
        }
    }

    /// Fails the records of a batch whose time cannot be read. One that an operator has retried is delivered at once.
    fn fail_unreadable(
        &mut self,
        first: Offset,
        last: Offset,
        unreadable: &[(Offset, &str)],
        settings: &ShareSettings,
    ) {
        for &(offset, why) in
            unreadable.iter().filter(|(offset, _)| (first..=last).contains(offset))
        {
            let is_retried = self.marks.within(Fate::Waiting, offset.0, offset.0).next().is_some();
            let is_new = self.runs.within(offset, offset).all(|(_, run)| run.deliveries == 0);
            if self.state_of(offset) == State::Available && is_new && !is_retried {
                self.add_until(offset, State::Available, 0);
                self.runs.update(offset, offset, |_, run| run.state = rejected(settings).state());
                self.has_archiving |= settings.has_dead_letters;
                if !settings.has_dead_letters {
                    self.outcomes.set(offset.0, offset.0, why);
                }
                self.unwritten.push((offset, offset));
            }
        }
    }

    /// Marks offsets without records for the group as done.
    fn hide(&mut self, first: Offset, last: Offset) {
        if first > last {
            return;
        }
        let known: Vec<_> = self
            .runs
            .within(first, last.min(self.end.plus(-1)))
            .filter(|(_, run)| run.state == State::Available)
            .collect();
        for (first, run) in known {
            self.runs.update(first, run.last, |_, run| run.state = State::Done);
            self.unwritten.push((first, run.last));
        }
        self.add_until(last, State::Done, 0);
        self.free_keys(first, last);
    }
}

/// How many records of a run are delivered together, and whether only they are.
///
/// A record that crashes its consumers costs its neighbours their attempts. So after half of the
/// attempts a run is halved each time, and the last attempt is for one record alone. A queue has [its own rule](super::blame).
fn portion(first: Offset, run: &Run, settings: &ShareSettings) -> (i64, bool) {
    let len = run.last.0 - first.0 + 1;
    if settings.is_queue {
        return if run.excuses >= SUSPECT_FROM { (1, true) } else { (len, false) };
    }
    let limit = settings.deliveries_max;
    let careful_from = ((limit + 1) / 2).max(2);
    if run.deliveries < careful_from || limit <= 2 {
        return (len, false);
    }
    if run.deliveries + 1 >= limit {
        return (1, true);
    }
    ((len >> (run.deliveries - careful_from + 1).min(62)).max(1), true)
}

fn extend(acquired: &mut Vec<Acquired>, next: Acquired, starts_range: bool) {
    match acquired.last_mut() {
        Some(last)
            if !starts_range
                && last.last.plus(1) == next.first
                && last.deliveries == next.deliveries =>
        {
            last.last = next.last;
        }
        _ => acquired.push(next),
    }
}
