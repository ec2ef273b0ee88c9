//! Members acknowledge records.

use kalda_extensions::state::queue::{DELAY_MS_MAX, reason};
use kalda_model::{MonotonicMs, Offset};
use kalda_protocol::ErrorCode;

use super::blame::Loss;
use super::runs::{Settled, State};
use super::{Member, SharePartition, ShareSettings, WriteId, after_attempt, rejected};

/// Acknowledgements of consecutive records, as in the requests.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement<'a> {
    /// The first offset.
    pub first: Offset,
    /// The last offset.
    pub last: Offset,
    /// The type for all of them, or one for each.
    pub types: &'a [i8],
}

/// What a request says beside its acknowledgements.
#[derive(Clone, Copy, Debug, Default)]
pub struct Manner<'a> {
    /// Whether the member stops. Clients then release the records that they have fetched ahead.
    pub is_closing: bool,
    /// Whether the worker has no session. It is then an error that the group has passed a record.
    pub has_receipts: bool,
    /// How long released records wait, in place of the group's pause.
    pub delay_ms: Option<i64>,
    /// Why the records are released or rejected.
    pub reason: Option<&'a str>,
}

/// What to do after an acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acknowledged {
    /// Nothing needs to be stored.
    Now,
    /// It counts after this write.
    After(WriteId),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// The offset has no record, or not one that the client can read.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl Kind {
    fn of(wire: i8) -> Result<Self, ErrorCode> {
        Ok(match wire {
            0 => Self::Gap,
            1 => Self::Accept,
            2 => Self::Release,
            3 => Self::Reject,
            4 => Self::Renew,
            _ => return Err(ErrorCode::InvalidRequest),
        })
    }
}

/// Records with the same kind of acknowledgement.
type Span = (Offset, Offset, Kind);

impl SharePartition {
    /// Handles the acknowledgements of a member: all of them or none.
    ///
    /// # Errors
    /// INVALID_REQUEST if the ranges or types are malformed, or the records were never delivered.
    /// INVALID_RECORD_STATE if the member does not have one of the records now.
    pub fn acknowledge(
        &mut self,
        member: Member,
        batches: &[Acknowledgement<'_>],
        settings: &ShareSettings,
        now_ms: MonotonicMs,
    ) -> Result<Acknowledged, ErrorCode> {
        self.acknowledge_in(Manner::default(), member, batches, settings, now_ms)
    }

    /// The same in another manner.
    ///
    /// # Errors
    /// The same.
    pub fn acknowledge_in(
        &mut self,
        manner: Manner<'_>,
        member: Member,
        batches: &[Acknowledgement<'_>],
        settings: &ShareSettings,
        now_ms: MonotonicMs,
    ) -> Result<Acknowledged, ErrorCode> {
        // A late member of a queue has done its jobs, and keeps them until another worker asks for some.
        if !settings.is_queue || manner.has_receipts {
            self.expire(settings, now_ms);
        }
        if manner.has_receipts
            && batches.iter().any(|batch| batch.first < self.start || batch.last >= self.end)
        {
            return Err(ErrorCode::InvalidRecordState);
        }
        let spans = self.spans(batches)?;
        for (first, last, _) in &spans {
            let is_held =
                |state| matches!(state, State::Acquired { member: of, .. } if of == member);
            if !self.runs.within(*first, *last).all(|(_, run)| is_held(run.state)) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let write = self.next_write;
        let mut acknowledged = Acknowledged::Now;
        for (first, last, kind) in spans {
            if kind == Kind::Renew {
                let until_ms = now_ms + i64::from(settings.lock_ms);
                self.runs.update(first, last, |_, run| {
                    run.state = State::Acquired { member, until_ms };
                });
                continue;
            }
            if kind == Kind::Release && manner.is_closing && manner.has_receipts {
                // Such a worker knows that no handler has judged these jobs.
                self.take_back(member, first, last);
            } else if kind == Kind::Release && manner.is_closing && settings.is_queue {
                for (first, run) in Vec::from_iter(self.runs.within(first, last)) {
                    self.excuse(first, run, Loss::Returned);
                }
            }
            let why = manner.reason.unwrap_or(if kind == Kind::Reject {
                reason::REJECTED
            } else {
                reason::RELEASED
            });
            self.runs.update(first, last, |first, run| {
                let State::Acquired { until_ms, .. } = run.state else { return };
                let to = match kind {
                    Kind::Accept => Settled::Accepted,
                    Kind::Release => after_attempt(run.deliveries, settings),
                    Kind::Reject => rejected(settings),
                    Kind::Gap | Kind::Renew => Settled::Archived,
                };
                if to == Settled::Failed {
                    self.outcomes.set(first.0, run.last.0, why);
                }
                let is_delayed = to == Settled::Available && manner.delay_ms.is_some();
                run.state = if is_delayed {
                    State::Available
                } else {
                    State::Settling { member, until_ms, to, write }
                };
            });
            if let (Kind::Release, Some(delay_ms)) = (kind, manner.delay_ms) {
                let delay_ms = delay_ms.clamp(0, DELAY_MS_MAX);
                self.pause(first, last, |_| Some(now_ms + delay_ms));
                let until_ms = &mut self.outcomes.delayed_until_ms;
                *until_ms = (now_ms.0 + self.wall_offset_ms + delay_ms).max(*until_ms);
            }
            self.unwritten.push((first, last));
            acknowledged = Acknowledged::After(write);
        }
        Ok(acknowledged)
    }

    /// Checks the acknowledgements. Leaves out records that are done already.
    fn spans(&self, batches: &[Acknowledgement<'_>]) -> Result<Vec<Span>, ErrorCode> {
        let mut spans = Vec::with_capacity(batches.len());
        let mut next = Offset::ZERO;
        for batch in batches {
            if batch.first < next || batch.last < batch.first || batch.last >= self.end {
                return Err(ErrorCode::InvalidRequest);
            }
            next = batch.last.plus(1);
            let len = usize::try_from(batch.last.0 - batch.first.0 + 1);
            let len = len.map_err(|_| ErrorCode::InvalidRequest)?;
            if let [one] = batch.types {
                self.add_span(&mut spans, (batch.first, batch.last, Kind::of(*one)?));
                continue;
            }
            if batch.types.len() != len {
                return Err(ErrorCode::InvalidRequest);
            }
            let mut first = batch.first;
            for equal in batch.types.chunk_by(|one, next| one == next) {
                let after = first.plus(i64::try_from(equal.len()).unwrap_or(i64::MAX));
                self.add_span(&mut spans, (first, after.plus(-1), Kind::of(equal[0])?));
                first = after;
            }
        }
        Ok(spans)
    }

    fn add_span(&self, spans: &mut Vec<Span>, (first, last, kind): Span) {
        if last >= self.start {
            spans.push((first.max(self.start), last, kind));
        }
    }
}
