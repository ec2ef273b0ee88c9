//! The newest or the oldest records of a selection, without reading all of it.
//!
//! The search reads windows of growing size from one end of each partition. Once it has enough records, the time
//! indexes of the leaders say which offsets can still have a better one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kalda_client::{ConsumedRecord, Error, OffsetSpec};

use super::{Gap, Ranges, ReadError, Reader, Step, count, detached, size};

/// How many offsets of each partition a search reads at first, and at most at once.
const WINDOW_FIRST: i64 = 2_000;
const WINDOW_MAX: i64 = 200_000;

/// Which records come first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Those with the latest timestamps, wherever they are.
    Newest,
    /// Those with the earliest timestamps at the starts of the partitions. No index finds an old timestamp further on.
    Oldest,
}

/// The timestamp, the offset, the partition and the topic's number of a record, with such signs that the best record is the least.
type Rank = [i64; 4];

/// A search for the first records in an [`Order`]. It keeps each as a `T`.
#[derive(Debug)]
pub struct Top<T> {
    windows: Windows,
    count: usize,
    bytes_max: usize,
    kept: BTreeMap<Rank, (T, usize)>,
    bytes: usize,
    /// The best record that was left out. A worse one would hide that gap.
    left_out: Option<Rank>,
    /// Whether records were left out for their size.
    is_cut: bool,
    /// The timestamp for which the windows were last narrowed.
    narrowed_ms: Option<i64>,
    /// The number of topics before the current one.
    topics: i64,
}

/// The result of a [`Top`].
#[derive(Debug)]
#[must_use]
pub struct Found<T> {
    /// The best one first.
    pub records: Vec<T>,
    /// Without any, no better record exists.
    pub gaps: Vec<Gap>,
    /// Whether they are fewer than were wanted, because of their size.
    pub is_cut: bool,
}

/// Reads the offsets of a reader from one end.
#[derive(Debug)]
struct Windows {
    reader: Reader,
    is_backward: bool,
    /// What is left after the reader's current window.
    rest: Ranges,
    size: i64,
    gaps: Vec<Gap>,
}

impl Windows {
    fn new(mut reader: Reader, is_backward: bool, count: usize) -> Self {
        let size = if reader.selection.is_search() { WINDOW_FIRST } else { count as i64 };
        Self { rest: std::mem::take(&mut reader.left), reader, is_backward, size, gaps: Vec::new() }
    }

    /// The next records of the current window; `None` at its end.
    async fn next(&mut self, wait: Duration) -> Result<Option<Vec<ConsumedRecord>>, Error> {
        let mut gap = match self.reader.next(wait).await? {
            Step::Records(records) => return Ok(Some(records)),
            Step::Missing(gap) => gap,
            Step::End => return Ok(None),
        };
        // Each later window would meet the same gap.
        for (at, rest) in &mut self.rest {
            match &mut gap {
                Gap::Deleted { partition, offsets }
                    if *partition == at.partition && rest.start < offsets.end =>
                {
                    offsets.start = offsets.start.min(rest.start);
                    rest.start = offsets.end;
                }
                Gap::OpenTransaction { partition, from } | Gap::Truncated { partition, from }
                    if *partition == at.partition =>
                {
                    rest.end = rest.end.min(*from);
                }
                Gap::NoLeader { partition } | Gap::Stalled { partition, .. }
                    if *partition == at.partition =>
                {
                    rest.end = rest.start
                }
                Gap::Replaced => rest.end = rest.start,
                _ => {}
            }
        }
        self.rest.retain(|_, rest| !rest.is_empty());
        self.gaps.push(gap);
        Ok(Some(Vec::new()))
    }

    fn into_gaps(mut self) -> Vec<Gap> {
        let offsets = count(&self.rest) + self.reader.offsets_left();
        self.gaps.extend(
            self.reader.gaps.into_iter().chain((offsets > 0).then_some(Gap::Stopped { offsets })),
        );
        self.gaps
    }

    /// Begins the next window. Returns whether there is one.
    fn begin(&mut self) -> Result<bool, Error> {
        self.rest.retain(|_, rest| !rest.is_empty());
        let mut window = Ranges::new();
        for (at, rest) in &mut self.rest {
            let Range { start, end } = self.reader.absence.trim(at.partition, rest);
            let cut = if self.is_backward {
                start.max(end - self.size)
            } else {
                end.min(start + self.size)
            };
            let (now, later) =
                if self.is_backward { (cut..end, start..cut) } else { (start..cut, cut..end) };
            window.insert(at.clone(), self.reader.absence.trim(at.partition, &now));
            *rest = later;
        }
        self.rest.retain(|_, rest| !rest.is_empty());
        self.size = (self.size * 4).min(WINDOW_MAX);
        let has_more = !window.is_empty();
        self.reader.assign(window).map(|()| has_more)
    }
}

impl<T> Top<T> {
    /// Searches for `count` records, which may have `bytes_max` together unless there is only one.
    #[must_use]
    pub fn new(reader: Reader, order: Order, count: usize, bytes_max: usize) -> Self {
        Self {
            windows: Windows::new(reader, order == Order::Newest, count),
            count,
            bytes_max,
            kept: BTreeMap::new(),
            bytes: 0,
            left_out: None,
            is_cut: false,
            narrowed_ms: None,
            topics: 0,
        }
    }

    /// Goes on in another topic, whose records compete with those found so far. Returns the gaps of the last one.
    pub fn continue_with(&mut self, reader: Reader) -> Vec<Gap> {
        let next = Windows::new(reader, self.windows.is_backward, self.count);
        (self.narrowed_ms, self.topics) = (None, self.topics + 1);
        std::mem::replace(&mut self.windows, next).into_gaps()
    }

    /// See [`Reader::progress`].
    #[must_use]
    pub fn progress(&self) -> (u64, usize) {
        self.windows.reader.progress()
    }

    /// Searches for up to `wait`, and returns whether there is more to do. `keep` turns a record into what is kept of
    /// it, with its size.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub async fn step(
        &mut self,
        wait: Duration,
        keep: impl Fn(ConsumedRecord) -> (T, usize),
    ) -> Result<bool, Error> {
        let Some(records) = self.windows.next(wait).await? else {
            self.narrow().await?;
            return self.windows.begin();
        };
        for record in records {
            let place =
                [record.timestamp, record.offset.0, record.partition.partition.into(), self.topics];
            let rank = place.map(|part| part.saturating_mul(self.sign()));
            if self.left_out.is_some_and(|edge| rank > edge) {
                continue;
            }
            let kept = keep(record);
            self.bytes += kept.1;
            self.kept.insert(rank, kept);
            while (self.kept.len() > self.count
                || self.kept.len() > 1 && self.bytes > self.bytes_max)
                && let Some((worst, (_, bytes))) = self.kept.pop_last()
            {
                (self.left_out, self.bytes) = (Some(worst), self.bytes - bytes);
                self.is_cut = self.kept.len() < self.count;
            }
        }
        Ok(true)
    }

    fn sign(&self) -> i64 {
        if self.windows.is_backward { -1 } else { 1 }
    }

    /// With enough records, drops the offsets that have no better timestamp than the worst of them.
    async fn narrow(&mut self) -> Result<(), Error> {
        let is_full = self.kept.len() == self.count || self.is_cut;
        let Some((worst, _)) = self.kept.last_key_value().filter(|_| is_full) else {
            return Ok(());
        };
        let (ms, Windows { reader, rest, is_backward, .. }) =
            (worst[0] * self.sign(), &mut self.windows);
        if rest.is_empty() || self.narrowed_ms.replace(ms) == Some(ms) {
            return Ok(());
        }
        // Negative times have other meanings in ListOffsets.
        let spec = OffsetSpec::Timestamp(ms.saturating_add((*is_backward).into()).max(0));
        let found = match reader.offsets(&Vec::from_iter(rest.keys().cloned()), spec).await {
            // The next window names a partition that has lost its leader.
            Err(error) if error.is_retriable() => return Ok(()),
            found => found?,
        };
        for (at, rest) in rest {
            let first =
                found.get(at).map_or(rest.end, |offset| (*offset).clamp(rest.start, rest.end));
            *rest = if *is_backward { first..rest.end } else { rest.start..first };
        }
        Ok(())
    }

    /// The result. If [`Top::step`] had more to do, a gap says so.
    pub fn finish(self) -> Found<T> {
        let gaps = self.windows.into_gaps();
        let is_cut = self.is_cut && self.kept.len() < self.count;
        Found { records: self.kept.into_values().map(|(kept, _)| kept).collect(), gaps, is_cut }
    }
}

impl Reader {
    /// The last `count` records, the oldest first. Within a partition the offset decides, so the last record of a key is
    /// its current value. Between partitions the timestamp decides.
    ///
    /// # Errors
    /// As [`Reader::next_of_all`], and if the records that it must keep have more than `bytes_max`.
    pub async fn last(
        self,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<ConsumedRecord>, ReadError> {
        let mut found: BTreeMap<i32, BTreeMap<i64, ConsumedRecord>> = BTreeMap::new();
        let (mut windows, mut bytes) = (Windows::new(self, true, count), 0);
        loop {
            while let Some(records) = windows.next(Duration::from_secs(1)).await? {
                if let Some(gap) = windows.gaps.pop() {
                    return Err(gap.into());
                }
                for record in records {
                    let own = found.entry(record.partition.partition).or_default();
                    bytes += size(&record);
                    own.insert(record.offset.0, detached(record));
                    if own.len() > count {
                        bytes -= own.pop_first().map_or(0, |(_, oldest)| size(&oldest));
                    }
                }
                if bytes > bytes_max {
                    let why = format!("the last {count} records have more than {bytes_max} bytes");
                    return Err(Error::InvalidArgument(why).into());
                }
            }
            windows.rest.retain(|at, _| found.get(&at.partition).map(BTreeMap::len) < Some(count));
            if !windows.begin()? {
                break;
            }
        }
        let mut last = Vec::new();
        while last.len() < count {
            let newest = found.values_mut().filter_map(BTreeMap::last_entry);
            let Some(newest) = newest.max_by_key(|entry| entry.get().timestamp) else { break };
            last.push(newest.remove());
        }
        last.reverse();
        Ok(last)
    }
}
