//! Decides what one partition fetches and appends. It sends nothing.
//!
//! The target's log is the only lasting state. A cursor appends to it only if the source continues
//! it. Two batches in a row with one leader epoch prove that. In every other case the cursor fetches
//! the last batch again, together with the next ones, and compares it with that of the target.

use bytes::Bytes;

use super::ProducerIds;
use super::compare::{Likeness, batches, likeness};
use crate::import::{empty_batch, filler, view};

const ADVICE: &str = "delete the topic here to copy it again, or switch it with --force";

#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// The log end offset of the target.
    end: i64,
    /// The log start offset of the source, as far as it is known.
    start: i64,
    /// The log start offset that the target has been given.
    start_given: i64,
    /// The leader epoch that the last batch of the target has in the source.
    epoch: Option<i32>,
    /// The leader epoch of a batch that was seen after the last one, and waits for a comparison of that one.
    next_epoch: Option<i32>,
    /// The source has contradicted the target. Only an equal batch ends the doubt.
    is_in_doubt: bool,
}

/// The response of the source.
pub(super) struct Fetched {
    pub(super) records: Bytes,
    pub(super) log_start_offset: i64,
    pub(super) high_watermark: i64,
}

/// What the target must append.
#[derive(Debug)]
pub(super) struct Append {
    pub(super) after: i64,
    pub(super) records: Bytes,
    /// The new log start offset, or 0.
    pub(super) start: i64,
    /// The source has removed records that may have decided about those of the target.
    pub(super) has_gaps: bool,
}

impl Cursor {
    /// The target has told its end, at first or after a failure.
    pub(super) fn on_end(&mut self, end: i64) {
        (self.end, self.epoch, self.start_given) = (end, None, 0);
    }

    /// The source may have another leader now.
    pub(super) fn on_failure(&mut self) {
        self.epoch = None;
    }

    pub(super) fn end(&self) -> i64 {
        self.end
    }

    /// The end of the target, if the source has contradicted it.
    pub(super) fn doubt(&self) -> Option<i64> {
        (self.is_in_doubt && self.end > 0).then_some(self.end)
    }

    /// The source may have other records: an earlier leader has seen that, or a topic without an id was missing.
    pub(super) fn on_doubt(&mut self) {
        (self.epoch, self.is_in_doubt) = (None, true);
    }

    /// Whether [`Cursor::on_fetched`] needs the batch of the target at the position.
    pub(super) fn compares(&self) -> bool {
        self.epoch.is_none() && self.end > self.start
    }

    pub(super) fn position(&self) -> i64 {
        if self.compares() { self.end - 1 } else { self.end.max(self.start) }
    }

    /// The source has no such offset, and begins at `start`. Returns the offsets that it has deleted
    /// before they were copied.
    pub(super) fn on_out_of_range(&mut self, start: i64) -> Result<Option<[i64; 2]>, String> {
        if start <= self.position() {
            (self.epoch, self.is_in_doubt) = (None, true);
            return Err(self.truncated());
        }
        (self.start, self.epoch) = (start, None);
        Ok((self.end > 0 && start > self.end).then_some([self.end, start - 1]))
    }

    /// Assumes that the append succeeds. If it does not, [`Cursor::on_end`] must follow.
    pub(super) fn on_fetched(
        &mut self,
        fetched: &Fetched,
        last: Option<&Bytes>,
        ids: ProducerIds,
    ) -> Result<Option<Append>, String> {
        let mut new = batches(&fetched.records, Some(ids))?;
        let mut newest_epoch = new.last().map(|batch| view(batch).leader_epoch().0);
        let is_last_gone =
            self.compares() && new.first().is_some_and(|it| view(it).base_offset().0 >= self.end);
        match new.first() {
            None if fetched.high_watermark < self.end => {
                // A new leader may only be late with its high watermark.
                self.epoch = None;
                return Err(self.truncated());
            }
            None => {}
            Some(first) if self.compares() && view(first).base_offset().0 < self.end => {
                self.compare(first, last)?;
                new.remove(0);
                // A response ends with its segment, so the next batch may never come together with the last one.
                newest_epoch = self.next_epoch.take().filter(|_| new.is_empty()).or(newest_epoch);
            }
            Some(first) if self.end > self.start && self.is_new_history(first) => {
                (self.epoch, self.next_epoch) = (None, Some(view(first).leader_epoch().0));
                return Ok(None);
            }
            Some(first) => self.is_in_doubt |= view(first).base_offset().0 < self.end,
        }
        if self.is_in_doubt && self.end > 0 {
            self.epoch = None;
            return Err(self.diverged());
        }
        (self.epoch, self.is_in_doubt) = (newest_epoch.or(self.epoch), false);
        self.start = self.start.max(fetched.log_start_offset);
        if new.is_empty() && self.end < self.start && self.start == fetched.high_watermark {
            new.push(empty_batch(self.start - 1));
        }
        let count: i64 = new.iter().map(|it| i64::from(view(it).count())).sum();
        let is_sparse = new.last().is_some_and(|it| self.end + count < view(it).next_offset().0);
        let has_gaps = self.end > self.start && (is_sparse || is_last_gone);
        Ok(self.append(new, &fetched.records).map(|it| Append { has_gaps, ..it }))
    }

    /// Whether the next batch fails to prove that it follows the last one.
    fn is_new_history(&self, next: &Bytes) -> bool {
        let next = view(next);
        self.epoch.is_some_and(|it| it != next.leader_epoch().0 || next.base_offset().0 < self.end)
    }

    fn compare(&mut self, first: &Bytes, last: Option<&Bytes>) -> Result<(), String> {
        let ends_here = view(first).next_offset().0 == self.end;
        // Retention or compaction in the target may have removed its batch.
        let last = last.map(view).filter(|it| it.count() > 0 && it.next_offset().0 == self.end);
        let found = last.map(|last| likeness(&view(first), &last));
        if !ends_here || found == Some(Likeness::Different) {
            self.is_in_doubt = true;
            return Err(self.diverged());
        }
        self.is_in_doubt &= found != Some(Likeness::Same);
        Ok(())
    }

    fn append(&mut self, batches: Vec<Bytes>, fetched: &Bytes) -> Option<Append> {
        let (after, mut all) = (self.end, Vec::new());
        for batch in batches {
            let offsets = view(&batch).base_offset().0..view(&batch).next_offset().0;
            while let Some(filler) = filler(self.end, offsets.clone()) {
                self.end = view(&filler).next_offset().0;
                all.push(filler);
            }
            self.end = offsets.end;
            all.push(batch);
        }
        let is_moved = self.start > self.start_given && self.start <= self.end;
        let start = if is_moved { self.start } else { 0 };
        self.start_given = self.start_given.max(start);
        (is_moved || !all.is_empty()).then(|| Append {
            after,
            records: joined(&all, fetched),
            start,
            has_gaps: false,
        })
    }

    fn truncated(&self) -> String {
        format!("the source ends below offset {}, so it has lost records; {ADVICE}", self.end)
    }

    fn diverged(&self) -> String {
        format!("the source has other records before offset {} than it had; {ADVICE}", self.end)
    }
}

/// Copies nothing if the batches are an unchanged part of the response, as they usually are.
fn joined(batches: &[Bytes], fetched: &Bytes) -> Bytes {
    let whole = fetched.as_ptr_range();
    let is_part = batches.iter().all(|it| whole.contains(&it.as_ptr()))
        && batches.windows(2).all(|pair| pair[0].as_ptr_range().end == pair[1].as_ptr());
    match batches.first().filter(|_| is_part) {
        Some(first) => {
            let start = first.as_ptr().addr() - whole.start.addr();
            fetched.slice(start..start + batches.iter().map(Bytes::len).sum::<usize>())
        }
        None => batches.concat().into(),
    }
}

#[cfg(test)]
mod tests;
