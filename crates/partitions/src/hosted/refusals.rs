//! Keeps the batches of an idempotent producer in order when the leader refuses some of them.
//!
//! A producer has up to five batches in flight, and librdkafka takes the success of one as proof of all earlier
//! ones. The log notices a gap only if it knows the producer's last sequence. If it does not, the leader appends only
//! the producer's oldest unacknowledged batch: that with sequence 0, or that with which the producer begins its
//! retries twice. See `docs/decisions/0058-a-producer-shows-its-oldest-batch.md`.

use std::collections::BTreeMap;

use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchFacts, BatchHeader, NO_SEQUENCE, sequence_plus};

use super::{AppendRefused, HostedPartition, State};

/// An entry, and its part of a tree whose nodes are half full.
const ENTRY_BYTES: usize = 2 * size_of::<(ProducerId, Round)>();

/// The producers whose last batch was refused for a passing reason.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<ProducerId, Round>);

/// Refused batches that follow each other. A producer begins each round of retries with its oldest batch.
#[derive(Clone, Copy, Debug)]
struct Round {
    epoch: ProducerEpoch,
    first_sequence: i32,
    /// The sequence of the batch that would continue the round.
    next_sequence: i32,
    error: ErrorCode,
    /// Whether the round is older than the last expiry of producers.
    is_stale: bool,
}

impl Refusals {
    pub(super) fn on_appended(&mut self, id: ProducerId) {
        self.0.remove(&id);
    }

    /// Forgets the producers that have not come back since the last call. That costs them at most one retry.
    pub(super) fn expire(&mut self) {
        self.0.retain(|_, round| !std::mem::replace(&mut round.is_stale, true));
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.0.len() * ENTRY_BYTES
    }

    /// Gives a batch that is out of order the error of its refused predecessor. After OUT_OF_ORDER_SEQUENCE_NUMBER,
    /// librdkafka takes a new epoch, and sends the unacknowledged batches of all partitions again as new ones. A
    /// producer that skips the predecessor gets that error at its next attempt.
    pub(super) fn excuse(&self, batch: &BatchFacts, refused: AppendRefused) -> AppendRefused {
        let round = self.round(batch.producer_id, batch.producer_epoch);
        match round.filter(|round| round.next_sequence == batch.base_sequence) {
            Some(round) if refused.error == ErrorCode::OutOfOrderSequenceNumber => {
                round.error.into()
            }
            _ => refused,
        }
    }

    fn round(&self, id: ProducerId, epoch: ProducerEpoch) -> Option<&Round> {
        self.0.get(&id).filter(|round| round.epoch == epoch)
    }

    fn on_refused(&mut self, batch: &BatchHeader, error: ErrorCode) {
        let (id, epoch) = (batch.producer_id, batch.producer_epoch);
        let continued =
            self.round(id, epoch).filter(|round| round.next_sequence == batch.base_sequence);
        let round = Round {
            epoch,
            first_sequence: continued.map_or(batch.base_sequence, |round| round.first_sequence),
            next_sequence: sequence_plus(
                sequence_plus(batch.base_sequence, batch.last_offset_delta),
                1,
            ),
            error,
            is_stale: false,
        };
        self.0.insert(id, round);
    }
}

impl HostedPartition {
    /// Notes that a producer's batch was not appended. Every such batch must be reported, in the order of the
    /// requests, with the producer id that it would have in the log.
    #[cold]
    pub fn on_refused(&self, batch: BatchHeader, error: ErrorCode) {
        let has_sequence = batch.producer_id.0 >= 0 && batch.base_sequence > NO_SEQUENCE;
        if !has_sequence || batch.last_offset_delta < 0 || !error.is_retriable() {
            return;
        }
        self.apply(move |_, state| match state.has_room_for(batch.producer_id) {
            true => state.refusals.on_refused(&batch, error),
            false => drop(state.refusals.0.remove(&batch.producer_id)),
        });
    }
}

impl State {
    /// Refuses a batch that may have a predecessor which the log lacks and cannot notice.
    #[inline]
    pub(super) fn check_is_oldest(&self, batch: &BatchFacts) -> Result<(), AppendRefused> {
        let (id, sequence) = (batch.producer_id, batch.base_sequence);
        if id.0 < 0 || sequence == NO_SEQUENCE || self.log.producers().checks_sequences_of(id) {
            return Ok(());
        }
        let is_oldest = match self.refusals.round(id, batch.producer_epoch) {
            // Sequences wrap, so even 0 can have a predecessor.
            Some(round) if round.next_sequence == sequence => false,
            round => sequence == 0 || round.is_some_and(|round| round.first_sequence == sequence),
        };
        if is_oldest {
            return Ok(());
        }
        let text = "The partition has no earlier batch of this producer, and takes its oldest unacknowledged batch first.";
        // Every client repeats a batch after this error, and knows that nothing was written.
        Err(AppendRefused { message: Some(text.to_owned()), ..ErrorCode::NotEnoughReplicas.into() })
    }
}
