//! Transactions in a partition: the check before a transaction begins here, and the markers that
//! end it.
//!
//! A transactional batch is accepted only if the producer's transaction is already open in this
//! partition, or if the coordinator has confirmed that the partition belongs to it. Otherwise a
//! late batch could begin a transaction that never ends (KIP-890). A guard is created before the
//! request to the coordinator. The marker that ends the transaction invalidates it, so that a
//! confirmation for one transaction does not admit a batch of the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{LeaderEpoch, MonotonicMs, Offset, ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchBuilder, BatchFacts, BatchOptions, EndTxnMarker, NO_SEQUENCE, Producer};
use kalda_replication::Acks;
use kalda_storage::{AppendError, Appended, ProducerEntry};

use super::append::AppendRefused;
use super::condition::AppendCondition;
use super::waits::{ProduceWait, ProduceWaits};
use super::{HostedPartition, State, refused};
use crate::topic_settings::Writer;

/// No request waits so long for its coordinator.
const GUARD_MS: i64 = 600_000;

/// Allows a producer's batch to begin its transaction in the partition, once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerificationGuard {
    number: u64,
    /// Whether the producer gets a new epoch for every transaction. Its first sequence is then 0.
    bumps_epoch: bool,
}

/// The valid guards of one partition.
#[derive(Debug, Default)]
pub(super) struct Verifications {
    created: u64,
    by_producer: BTreeMap<ProducerId, Verification>,
}

#[derive(Debug)]
struct Verification {
    epoch: ProducerEpoch,
    guard: VerificationGuard,
    /// When a request last got the guard.
    begun_ms: MonotonicMs,
}

impl Verifications {
    fn begin(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        bumps_epoch: bool,
        now_ms: MonotonicMs,
    ) -> VerificationGuard {
        if let Some(known) = self.by_producer.get_mut(&id)
            && known.epoch == epoch
        {
            known.begun_ms = now_ms;
            return known.guard;
        }
        self.created += 1;
        let guard = VerificationGuard { number: self.created, bumps_epoch };
        self.by_producer.insert(id, Verification { epoch, guard, begun_ms: now_ms });
        guard
    }

    /// Removes the guard: the transaction has begun here, or was not confirmed.
    pub(super) fn end(&mut self, id: ProducerId) {
        self.by_producer.remove(&id);
    }

    /// Removes the guards of requests that were refused or dropped before their append. No marker need follow those.
    pub(super) fn expire(&mut self, now_ms: MonotonicMs) {
        self.by_producer.retain(|_, known| now_ms - known.begun_ms < GUARD_MS);
    }

    /// Invalidates guards after a marker. From `transaction.version` 2 on, a marker has its own
    /// epoch and ends only transactions of earlier epochs: the producer may already begin the next
    /// transaction in the marker's epoch.
    fn on_marker(&mut self, marker: &MarkerToAppend) {
        let is_voided = |epoch: ProducerEpoch| {
            epoch < marker.producer_epoch
                || epoch == marker.producer_epoch && marker.transaction_version < 2
        };
        self.by_producer
            .retain(|id, known| id.own() != marker.producer_id || !is_voided(known.epoch));
    }

    fn is_held(&self, id: ProducerId, epoch: ProducerEpoch, guard: VerificationGuard) -> bool {
        self.by_producer.get(&id).is_some_and(|known| known.epoch == epoch && known.guard == guard)
    }
}

/// The marker that ends a producer's transaction in one partition.
#[derive(Clone, Copy, Debug)]
pub struct MarkerToAppend {
    /// The producer whose transaction ends.
    pub producer_id: ProducerId,
    /// Its epoch in the marker.
    pub producer_epoch: ProducerEpoch,
    /// Commit or abort.
    pub marker: EndTxnMarker,
    /// The `transaction.version` in which the coordinator ended the transaction.
    pub transaction_version: i16,
    /// The wall clock.
    pub now_ms: WallMs,
}

impl HostedPartition {
    /// Returns a guard for the request to the coordinator; `None` if the transaction is already
    /// open here, or the producer is fenced.
    pub fn begin_verification(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        bumps_epoch: bool,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let now_ms = self.directory().now_ms();
        let mut state = self.serving()?;
        if state.needs_no_guard(id, epoch) {
            return Ok(None);
        }
        Ok(Some(state.verifications.begin(id, epoch, bumps_epoch, now_ms)))
    }

    /// The coordinator did not confirm the transaction.
    pub fn end_verification(&self, id: ProducerId) {
        if let Ok(mut state) = self.serving() {
            state.verifications.end(id);
        }
    }

    /// Appends a marker and registers a wait until it is committed. Returns its offset, or `None`
    /// if it was already written. `condition` is set for a partition of the coordinator itself.
    pub fn append_marker(
        self: &Arc<Self>,
        condition: Option<AppendCondition>,
        marker: &MarkerToAppend,
        waits: &ProduceWaits,
        slot: usize,
    ) -> Result<Option<Offset>, ErrorCode> {
        let mut state = self.serving()?;
        state.check_condition(condition)?;
        state.partition.check_append(Acks::All).map_err(refused)?;
        state.verifications.on_marker(marker);
        let markers = state.new_markers(marker);
        let markers = markers.map_err(|error| self.append_failed(&mut state, error).error)?;
        // Only the source ends its transactions.
        if !markers.is_empty() && state.writer == Writer::Mirror {
            return Err(ErrorCode::PolicyViolation);
        }
        let mut written = Ok(None);
        for marker in &markers {
            written = match state.append_control(marker) {
                Ok((appended, size)) => {
                    let effects = state.on_grown(size);
                    self.perform(&mut state, effects);
                    Ok(Some(appended.base_offset))
                }
                Err(error) => Err(self.append_failed(&mut state, error).error),
            };
            if written.is_err() {
                break;
            }
        }
        let end = state.log.log_end_offset();
        if written.is_ok() && !state.partition.is_acknowledged(end, Acks::All) {
            state.produce_waits.push(ProduceWait::new(end, Acks::All, waits, slot));
        }
        let next = state.plan_flush(|| self.directory().now_ms());
        drop(state);
        self.start_flush(next);
        written
    }

    /// As the leader, aborts the open transactions that began up to this leader epoch, after which the topic was deleted.
    /// Their markers may have been dropped, so that the producer's next commit would cover their records.
    pub fn abort_until(self: &Arc<Self>, epoch: LeaderEpoch, now_ms: WallMs) {
        let Ok(mut state) = self.serving() else { return };
        let end = state
            .log
            .end_offset_for_epoch(epoch)
            .filter(|_| state.partition.is_leader() && state.writer != Writer::Mirror);
        let Some((_, end)) = end else { return };
        let open =
            state.log.producers().iter().filter(|(_, entry)| {
                entry.current_txn_first_offset.is_some_and(|first| first < end)
            });
        let markers = Vec::from_iter(open.map(|(producer_id, entry)| MarkerToAppend {
            producer_id,
            producer_epoch: entry.epoch,
            marker: EndTxnMarker {
                committed: false,
                coordinator_epoch: entry.coordinator_epoch.max(0),
            },
            transaction_version: 0,
            now_ms,
        }));
        for marker in &markers {
            match state.append_control(marker) {
                Ok((_, size)) => {
                    let effects = state.on_grown(size);
                    self.perform(&mut state, effects);
                }
                Err(error) => drop(self.append_failed(&mut state, error)),
            }
        }
        let next = state.plan_flush(|| self.directory().now_ms());
        drop(state);
        self.start_flush(next);
    }
}

impl State {
    fn needs_no_guard(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.log.producers().entry(id).is_some_and(|entry| {
            epoch < entry.epoch || epoch == entry.epoch && entry.current_txn_first_offset.is_some()
        })
    }

    /// Checks whether a batch may begin a transaction here.
    pub(super) fn check_verified(
        &self,
        batch: &BatchFacts,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendRefused> {
        let (id, epoch) = (batch.producer_id, batch.producer_epoch);
        if !batch.is_transactional || self.needs_no_guard(id, epoch) {
            return Ok(());
        }
        let guard = guard.filter(|guard| self.verifications.is_held(id, epoch, *guard));
        let Some(guard) = guard else {
            let text = "The partition was not verified to be part of the transaction, or the transaction has already ended.";
            return Err(AppendRefused {
                error: ErrorCode::InvalidTxnState,
                message: Some(text.to_owned()),
                records: Vec::new(),
            });
        };
        let producers = self.log.producers();
        // Until all replicas are upgraded, the batches to an alias have the producer's own id.
        let continues = |own: &ProducerEntry| {
            own.epoch == epoch && own.last_sequence().checked_add(1) == Some(batch.base_sequence)
        };
        let is_known =
            producers.entry(id).is_some() || producers.entry(id.own()).is_some_and(continues);
        if guard.bumps_epoch && !is_known && !matches!(batch.base_sequence, 0 | NO_SEQUENCE) {
            let text = format!(
                "The first batch of producer {id} under epoch {epoch} has sequence {} instead of 0.",
                batch.base_sequence
            );
            return Err(AppendRefused {
                error: ErrorCode::OutOfOrderSequenceNumber,
                message: Some(text),
                records: Vec::new(),
            });
        }
        Ok(())
    }

    /// The markers that end a transaction here and are not written yet: one for each name under which the
    /// producer has sent its records.
    fn new_markers(&self, marker: &MarkerToAppend) -> Result<Vec<MarkerToAppend>, AppendError> {
        let (producers, own) = (self.log.producers(), marker.producer_id);
        let mut ids: Vec<_> = producers.open_through_aliases(own).collect();
        if ids.is_empty()
            || producers.entry(own).is_some_and(|it| it.current_txn_first_offset.is_some())
        {
            ids.push(own);
        }
        let mut new = Vec::new();
        for marker in ids.into_iter().map(|producer_id| MarkerToAppend { producer_id, ..*marker }) {
            new.extend(self.check_marker(&marker)?.then_some(marker));
        }
        Ok(new)
    }

    fn check_marker(&self, marker: &MarkerToAppend) -> Result<bool, AppendError> {
        let producers = self.log.producers();
        let (id, epoch) = (marker.producer_id, marker.producer_epoch);
        // A producer aborts after a mirrored topic has refused its records. The marker must not take
        // an offset of the source.
        let is_open = producers.entry(id).is_some_and(|it| it.current_txn_first_offset.is_some());
        if self.writer != Writer::Clients && !is_open {
            return Ok(false);
        }
        if marker.transaction_version >= 2 {
            return producers.check_marker_of_its_own_epoch(id, epoch, marker.marker);
        }
        producers.check_marker(id, epoch, marker.marker).map(|()| true)
    }

    fn append_control(
        &mut self,
        marker: &MarkerToAppend,
    ) -> Result<(Appended, usize), AppendError> {
        let producer = Producer {
            id: marker.producer_id,
            epoch: marker.producer_epoch,
            base_sequence: NO_SEQUENCE,
        };
        let options = BatchOptions {
            producer,
            is_transactional: true,
            is_control: true,
            ..BatchOptions::default()
        };
        let mut batch = BatchBuilder::new(options);
        let (key, value) = (marker.marker.key(), marker.marker.value());
        batch.append(marker.now_ms.0, Some(&key), Some(&value), &[]);
        let bytes = batch.build().expect("one small record makes a batch");
        let size = bytes.len();
        let epoch = self.partition.leader_epoch();
        let appended = self.log.append_control(bytes, epoch, marker.now_ms)?;
        Ok((appended, size))
    }
}
