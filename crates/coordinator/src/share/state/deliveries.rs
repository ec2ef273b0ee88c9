//! The stored deliveries of one share partition: Kafka's start offset and batches, and the marks.
//! See `docs/decisions/0063-a-queue-marks-its-records.md`.

use kalda_extensions::state::queue::{Fate, Mark, Marks, Progress};
use kalda_model::Offset;

use super::merge::{add, merge};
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
        let mut copy = Self { start: Some(start), batches: Vec::new(), marks };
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
