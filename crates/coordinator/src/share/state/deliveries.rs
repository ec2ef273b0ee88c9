//! The stored deliveries of one share partition: Kafka's start offset and batches, and the marks.
//! See `docs/decisions/0063-a-queue-marks-its-records.md`.

use kalda_extensions::state::queue::{FAILED_HELD_MS, Fate, Mark, Marks, Outcomes, Progress};
use kalda_model::{Offset, WallMs};

use super::merge::{add, cut, merge};
use crate::share::{DeliveryState, StateBatch};

/// The most batches for Apache Kafka if records wait. Its snapshot must fit into 1 MB, also after further updates.
pub(super) const BATCHES_MAX: usize = 24_000;

/// What a group has done in a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Deliveries {
    /// All records before it are done; `None` until the leader has chosen the first one.
    pub start: Option<Offset>,
    /// The states from there on. A waiting record counts as finished here, so that it needs no batch of its own.
    pub batches: Vec<StateBatch>,
    /// The failed and the waiting records.
    pub marks: Marks,
    /// Why the failed ones have failed.
    pub outcomes: Outcomes,
}

/// Which records of a share partition matter at one time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Due {
    /// The number of unfinished records whose time has not come.
    pub later: i64,
    /// The first offset that is neither finished nor one of these.
    pub first: i64,
    /// The first offset that the topic must keep.
    pub needed_from: i64,
}

impl Deliveries {
    /// The copy of a group's deliveries, and the number of records from its start on that are done.
    pub(in crate::share) fn of_copy(
        start: Offset,
        Progress { end, marks }: Progress,
    ) -> (Self, i64) {
        let first_waiting = marks.within(Fate::Waiting, 0, end).next();
        let start = first_waiting.map_or(start, |mark| start.min(Offset(mark.first)));
        let done = (end - start.0).max(0) - marks.records(Fate::Waiting);
        let mut copy = Self { start: Some(start), marks, ..Self::default() };
        copy.finish(start, Offset(end - 1));
        (copy, done)
    }

    /// What a copy needs beside the start. Unfinished records before its end wait, without a pause unless they have one.
    #[must_use]
    pub fn into_progress(self) -> Option<Progress> {
        let (mut end, mut marks) = (self.start?.0, self.marks);
        for batch in &self.batches {
            let gap = (end, batch.first.0 - 1, 0);
            let unfinished = (!batch.state.is_final()).then_some((
                batch.first.0,
                batch.last.0,
                batch.deliveries,
            ));
            for (first, last, deliveries) in
                [gap].into_iter().chain(unfinished).filter(|(first, last, _)| first <= last)
            {
                marks.set(Mark {
                    first,
                    last,
                    fate: Fate::Waiting,
                    deliveries: deliveries.max(0),
                    at_ms: 0,
                });
            }
            end = batch.last.0 + 1;
        }
        Some(Progress { end, marks }.until(end))
    }

    pub(super) fn due(&self, now_ms: WallMs) -> Due {
        let start = self.start.unwrap_or(Offset::ZERO);
        let mut first = start;
        for batch in self.batches.iter().take_while(|batch| batch.state.is_final()) {
            if batch.first > first {
                break;
            }
            first = batch.last.plus(1);
        }
        let mut due =
            Due { later: self.marks.records(Fate::Waiting), first: first.0, needed_from: start.0 };
        for mark in self.marks.due(now_ms.0).filter(|mark| mark.fate == Fate::Waiting) {
            (due.later, due.first) = (due.later - mark.count(), due.first.min(mark.first));
        }
        let recent = self.marks.failed().find(|mark| now_ms.0 - mark.at_ms < FAILED_HELD_MS);
        Due { needed_from: recent.map_or(start.0, |mark| mark.first.min(start.0)), ..due }
    }

    /// The deliveries of a group that is moved to `start`, and the number of records from there on that are done.
    /// With `keeps_progress`, a move forward does not bring back the records that are finished.
    pub(super) fn moved_to(&self, start: Offset, keeps_progress: bool) -> (Self, i64) {
        let mut moved = Self { start: Some(start), ..self.clone() };
        if keeps_progress && self.start.is_some_and(|own| own < start) {
            cut(&mut moved.batches, start);
            let skipped = self.marks.within(Fate::Waiting, 0, start.0 - 1);
            skipped.for_each(|mark| moved.marks.set(Mark::cleared(mark.first, mark.last)));
        } else {
            // The group gets the records from its new start on anyway.
            moved.batches.clear();
            moved.marks = self.marks.within(Fate::Failed, 0, start.0 - 1).collect();
            moved.marks.forgotten = self.marks.forgotten;
            moved.outcomes.clear(start.0, i64::MAX);
        }
        let finished = moved.batches.iter().filter(|batch| batch.state.is_final());
        let done = finished.map(|batch| batch.last.0 - batch.first.0 + 1).sum::<i64>()
            - moved.marks.records(Fate::Waiting);
        (moved, done.max(0))
    }

    /// Applies a write.
    pub(in crate::share) fn apply(
        &mut self,
        start: Option<Offset>,
        batches: &[StateBatch],
        changes: Option<&Marks>,
    ) {
        self.start = self.start.max(start);
        merge(&mut self.batches, batches, self.start.unwrap_or(Offset::ZERO));
        let Some(changes) = changes else { return };
        for mark in changes.all() {
            self.marks.set(mark);
            self.outcomes.clear(mark.first, mark.last);
            if mark.fate == Fate::Waiting {
                let (first, before) = (Offset(mark.first), self.start.unwrap_or(Offset::ZERO));
                self.start = Some(before.min(first));
                self.finish(first, Offset(mark.last).max(before.plus(-1)));
            }
        }
        self.marks.forgotten = changes.forgotten;
    }

    fn finish(&mut self, first: Offset, last: Offset) {
        let batch = StateBatch { first, last, state: DeliveryState::Archived, deliveries: 1 };
        merge(&mut self.batches, &[batch], self.start.unwrap_or(Offset::ZERO));
    }

    /// Whether the changes let a finished record wait. Apache Kafka learns that only from a snapshot.
    pub(super) fn are_reopened_by(&self, changes: &Marks) -> bool {
        changes.within(Fate::Waiting, 0, i64::MAX).any(|mark| {
            let known = self.marks.within(Fate::Waiting, mark.first, mark.last);
            let batches =
                &self.batches[self.batches.partition_point(|batch| batch.last.0 < mark.first)..];
            let mut batches = batches.iter().take_while(|batch| batch.first.0 <= mark.last);
            let is_finished = Some(Offset(mark.first)) < self.start
                || batches.any(|batch| batch.state.is_final());
            is_finished && known.map(|known| known.count()).sum::<i64>() < mark.count()
        })
    }

    /// The batches for a reader that ignores the marks, and the exact ones if they differ. The first list calls
    /// the waiting records available. It may end early, and then its reader delivers the later records again.
    #[must_use]
    pub fn batches_of_message<B: From<StateBatch>>(&self) -> (Vec<B>, Vec<B>) {
        let exact = self.batches.iter().map(|batch| B::from(*batch)).collect();
        if self.marks.ranges(Fate::Waiting) == 0 {
            return (exact, Vec::new());
        }
        let mut plain = Vec::new();
        for batch in &self.batches {
            let mut next = batch.first;
            for mark in self.marks.within(Fate::Waiting, next.0, batch.last.0).take(BATCHES_MAX) {
                let (first, last, state) =
                    (Offset(mark.first), Offset(mark.last), DeliveryState::Available);
                add(&mut plain, StateBatch { first: next, last: first.plus(-1), ..*batch });
                add(&mut plain, StateBatch { first, last, state, deliveries: mark.deliveries });
                next = last.plus(1);
            }
            if plain.len() >= BATCHES_MAX
                || self.marks.within(Fate::Waiting, next.0, batch.last.0).next().is_some()
            {
                break;
            }
            add(&mut plain, StateBatch { first: next, ..*batch });
        }
        (plain.into_iter().take(BATCHES_MAX).map(B::from).collect(), exact)
    }
}
