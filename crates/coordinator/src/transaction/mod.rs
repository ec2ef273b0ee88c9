//! One partition of `__transaction_state`: its transactional ids (KIP-98, KIP-360, KIP-890).
//!
//! Called by the loop that the server runs for the partition. As with groups, events return
//! decisions and `replay` changes the state. A decision is replayed before the next event, so no
//! transition is pending in memory. Ending a transaction takes two records. The first is the
//! outcome, after which the producer gets its response. The second confirms that every partition
//! has its marker.

mod add;
mod describe;
mod end;
mod held;
mod init;
mod producers;
mod records;
mod request;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_extensions::events::Event;
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::transaction::TransactionKey;

use crate::contract::{Coordinator, Subject, coordinator_error};
use crate::decision::{Context, CoordinatorRecord, Decision, TransactionEnding};
use crate::records::ReplayError;
use crate::request::Reply;
use crate::size;
use crate::timers::Timers;
use held::Held;
use producers::Producers;
use records::Replayed;
use state::{State, Transaction};

pub use add::AddPartitions;
pub use describe::DescribeTransaction;
pub use end::EndTransaction;
pub use init::InitProducer;
pub use request::{NeedsProducerId, TransactionRequest};

/// The feature that determines the transaction protocol.
const TRANSACTION_VERSION: &str = "transaction.version";
/// The delay before a failed append is retried.
const RETRY_MS: i64 = 1_000;
/// The largest number of tombstones in one batch of expired ids.
const SWEEP_RECORDS_MAX: usize = 5_000;
/// The pause before the next batch, if there are more.
const SWEEP_PAUSE_MS: i64 = 1_000;

/// The broker settings for transactions. The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval_ms: i64,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: how long a request may wait for the markers of
    /// the previous transaction before the producer must retry.
    pub held_ms_max: i64,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration_ms: Duration::from_secs(7 * 24 * 60 * 60).as_millis() as i64,
            expiration_check_interval_ms: 3_600_000,
            held_ms_max: 100,
        }
    }
}

/// The coordinator of the transactional ids in one partition of `__transaction_state`.
#[derive(Debug)]
pub struct TransactionShard {
    settings: TransactionSettings,
    /// The leader epoch of the partition. Markers contain it, so that partitions reject markers of
    /// an old coordinator.
    coordinator_epoch: i32,
    ids: BTreeMap<String, Transaction>,
    /// The memory of `ids`.
    bytes: usize,
    /// The epoch before the last increase, if the producer may repeat that request. Not logged: a
    /// repeated request to a new coordinator is fenced, as in Kafka.
    last_epochs: BTreeMap<String, ProducerEpoch>,
    /// The entry for [`Self::last_epochs`] once the current decision is replayed.
    next_last_epoch: Option<(String, ProducerEpoch)>,
    /// Requests that wait for the end of a transaction.
    held: Held,
    producers: Producers,
    /// Monotonic and wall-clock time of the last event; `None` until the log is loaded.
    clocks: Option<(MonotonicMs, WallMs)>,
    /// The timers of transactional ids: a transaction's timeout or a retry. They use monotonic
    /// time, although the log has wall-clock time.
    timers: Timers,
    /// When to check for expired ids next; `None` until the log is loaded.
    next_sweep_ms: Option<MonotonicMs>,
    last_replayed: Option<Offset>,
}

impl TransactionShard {
    /// A shard that has not replayed its log yet.
    #[must_use]
    pub fn new(settings: TransactionSettings, coordinator_epoch: i32) -> Self {
        Self {
            settings,
            coordinator_epoch,
            ids: BTreeMap::new(),
            bytes: 0,
            last_epochs: BTreeMap::new(),
            next_last_epoch: None,
            held: Held::default(),
            producers: Producers::default(),
            clocks: None,
            timers: Timers::default(),
            next_sweep_ms: None,
            last_replayed: None,
        }
    }

    /// Called when every partition of a transaction has its marker or is deleted.
    pub fn on_markers_written(&mut self, ending: &TransactionEnding, cx: &Context<'_>) -> Decision {
        let mut out = self.decision_at(cx);
        let Some(transaction) = self.ids.get(&ending.transactional_id) else { return out };
        let is_this_one = transaction.state.is_ending()
            && transaction.producer_id == ending.producer_id
            && transaction.epoch == ending.producer_epoch;
        if is_this_one {
            let completed = transaction.complete(cx.wall_ms);
            self.log(&ending.transactional_id, &completed, cx, &mut out);
        }
        out
    }

    fn decision(&self) -> Decision {
        Decision { after: self.last_replayed, ..Decision::default() }
    }

    /// Starts a decision. Replaying it uses the time of this event.
    fn decision_at(&mut self, cx: &Context<'_>) -> Decision {
        self.clocks = Some((cx.now_ms, cx.wall_ms));
        self.decision()
    }

    /// When an open transaction times out. `None` without an open transaction or before the log is
    /// loaded.
    fn deadline_ms(&self, transaction: &Transaction) -> Option<MonotonicMs> {
        let (now_ms, wall_ms) = self.clocks?;
        Some(now_ms + transaction.remaining_ms(wall_ms)?)
    }

    /// Adds the record of a new state to the decision.
    fn log(&self, id: &str, step: &Transaction, cx: &Context<'_>, out: &mut Decision) {
        out.records.push(records::encode(id, step, server_version(cx)));
    }

    /// Adds the record of a transaction's outcome, and its markers.
    fn log_end(&self, id: &str, ended: &Transaction, cx: &Context<'_>, out: &mut Decision) {
        self.log(id, ended, cx, out);
        out.endings.push(self.ending(id, ended));
    }

    fn ending(&self, id: &str, ended: &Transaction) -> TransactionEnding {
        TransactionEnding {
            transactional_id: id.to_owned(),
            producer_id: ended.producer_id,
            producer_epoch: ended.epoch,
            coordinator_epoch: self.coordinator_epoch,
            transaction_version: ended.version,
            commit: ended.state == State::PrepareCommit,
            decided_ms: ended.last_update_ms,
            partitions: ended.partitions.clone(),
        }
    }

    /// Handles the timer of an id: aborts a transaction after its timeout, or sends missing markers
    /// again.
    fn on_id_due(&mut self, id: &str, cx: &Context<'_>, out: &mut Decision) {
        let Some(transaction) = self.ids.get(id) else { return };
        if transaction.state == State::Ongoing {
            let fenced = transaction.fence(server_version(cx), cx.wall_ms);
            self.log_end(id, &fenced, cx, out);
            self.producers.on_timeout(id, fenced.timeout_ms);
        } else if transaction.state.is_ending() {
            out.endings.push(self.ending(id, transaction));
        }
    }

    /// Removes expired ids.
    fn sweep(&mut self, cx: &Context<'_>, out: &mut Decision) {
        let interval_ms = self.settings.expiration_check_interval_ms.max(SWEEP_PAUSE_MS);
        self.next_sweep_ms = Some(cx.now_ms + interval_ms);
        for (id, transaction) in &self.ids {
            if out.records.len() >= SWEEP_RECORDS_MAX {
                self.next_sweep_ms = Some(cx.now_ms + SWEEP_PAUSE_MS);
                break;
            }
            let silent_ms = cx.wall_ms - transaction.last_update_ms;
            if transaction.may_expire() && silent_ms >= self.settings.id_expiration_ms {
                out.records.push(records::tombstone(id));
            }
        }
    }

    /// The logged state, for comparison in tests.
    #[cfg(test)]
    pub(crate) fn logged(&self) -> &BTreeMap<String, Transaction> {
        &self.ids
    }
}

impl Coordinator for TransactionShard {
    fn replay(&mut self, offset: Offset, record: &CoordinatorRecord) -> Result<(), ReplayError> {
        if let Replayed::Id(id, transaction) = records::decode(record)? {
            self.on_replayed(id, transaction);
        }
        self.last_replayed = self.last_replayed.max(Some(offset));
        Ok(())
    }

    fn replay_transactional(
        &mut self,
        _producer_id: ProducerId,
        offset: Offset,
        record: &CoordinatorRecord,
    ) -> Result<(), ReplayError> {
        // Coordinators never write transactional records to this topic.
        self.replay(offset, record)
    }

    fn replay_marker(
        &mut self,
        _producer_id: ProducerId,
        _producer_epoch: ProducerEpoch,
        _commit: bool,
        offset: Offset,
    ) {
        self.last_replayed = self.last_replayed.max(Some(offset));
    }

    fn subject_of(record: &CoordinatorRecord) -> Result<Option<Subject>, ReplayError> {
        let Replayed::Id(key, transaction) = records::decode(record)? else { return Ok(None) };
        let is_unfinished = transaction.is_some_and(|transaction| !transaction.may_expire());
        Ok(Some(Subject { key, is_unfinished }))
    }

    fn holds(&self, key: &str) -> bool {
        self.ids.contains_key(key)
    }

    fn settle(&mut self) -> usize {
        self.bytes
            + self.producers.size_bytes()
            + self.last_epochs.len() * (size::entry::<(String, ProducerEpoch)>() + size::block(1))
    }

    fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.producers.events)
    }

    fn on_loaded(&mut self, cx: &Context<'_>) -> Decision {
        self.next_sweep_ms = Some(cx.now_ms + self.settings.expiration_check_interval_ms);
        let mut out = self.decision_at(cx);
        let open = |(id, transaction): (&String, &Transaction)| {
            Some((id.clone(), self.deadline_ms(transaction)?))
        };
        for (id, at_ms) in self.ids.iter().filter_map(open).collect::<Vec<_>>() {
            self.timers.set(&id, Some(at_ms));
        }
        let ending = self.ids.iter().filter(|(_, transaction)| transaction.state.is_ending());
        out.endings.extend(ending.map(|(id, transaction)| self.ending(id, transaction)));
        out
    }

    fn next_timer_ms(&self) -> Option<MonotonicMs> {
        self.timers.next_ms().into_iter().chain(self.held.next_ms()).chain(self.next_sweep_ms).min()
    }

    fn on_timer(&mut self, cx: &Context<'_>) -> Decision {
        let mut out = self.decision_at(cx);
        // One request for each call, because the next one may need the result of this one.
        if let Some(request) = self.held.take_due(cx.now_ms) {
            request.decide(self, cx, &mut out);
            return out;
        }
        while out.records.len() < SWEEP_RECORDS_MAX
            && let Some(id) = self.timers.take_due(cx.now_ms)
        {
            self.on_id_due(&id, cx, &mut out);
        }
        if self.next_sweep_ms.is_some_and(|at_ms| at_ms <= cx.now_ms) {
            self.sweep(cx, &mut out);
        }
        out
    }

    fn on_append_failed(
        &mut self,
        failed: Decision,
        error: ErrorCode,
        cx: &Context<'_>,
    ) -> Decision {
        let error = coordinator_error(error);
        self.next_last_epoch = None;
        self.producers.events.clear();
        let mut out = self.decision_at(cx);
        out.responses = failed.responses;
        out.responses.iter_mut().for_each(|(_, response)| response.refuse(error));
        let logged = failed.records.iter().filter_map(|record| {
            match TransactionKey::decode(record.key.clone()) {
                Ok(TransactionKey::TransactionLog(key)) => Some(key.transactional_id),
                _ => None,
            }
        });
        // An outcome in this decision may belong to another id than the failed record.
        let ending = failed.endings.iter().map(|ending| ending.transactional_id.clone());
        for id in logged.chain(ending) {
            // The coordinator retries its own steps; producers repeat their requests.
            let retry_ms = cx.now_ms + RETRY_MS;
            let at_ms = match self.ids.get(&id) {
                Some(transaction) if transaction.state.is_ending() => Some(retry_ms),
                Some(transaction) => self.deadline_ms(transaction).map(|at_ms| at_ms.max(retry_ms)),
                None => None,
            };
            self.timers.set(&id, at_ms);
        }
        out
    }

    fn unload(&mut self) -> Vec<Reply> {
        self.timers = Timers::default();
        self.next_sweep_ms = None;
        let held = self.held.take_all().into_iter();
        held.map(|request| request.refused(ErrorCode::NotCoordinator)).collect()
    }
}

impl TransactionShard {
    fn on_replayed(&mut self, id: String, transaction: Option<Transaction>) {
        let hint = self.next_last_epoch.take().filter(|(hinted, _)| *hinted == id);
        match hint {
            Some((id, epoch)) => {
                self.last_epochs.insert(id, epoch);
            }
            None => {
                self.last_epochs.remove(&id);
            }
        }
        self.bytes -= self.ids.get(&id).map_or(0, |known| size_bytes(&id, known));
        let Some(transaction) = transaction else {
            self.ids.remove(&id);
            self.producers.forget(&id);
            self.timers.set(&id, None);
            return;
        };
        let at_ms = self.deadline_ms(&transaction);
        self.timers.set(&id, at_ms);
        if !transaction.state.is_ending() {
            self.held.release(&id);
        }
        self.bytes += size_bytes(&id, &transaction);
        self.ids.insert(id, transaction);
    }
}

fn size_bytes(id: &str, Transaction { partitions, .. }: &Transaction) -> usize {
    size::entry::<(String, Transaction)>()
        + size::text(id)
        + size::by_name::<BTreeSet<i32>>(partitions.keys())
        + partitions.values().map(|indexes| size::tree::<i32>(indexes.len())).sum::<usize>()
}

/// The finalized level of `transaction.version`.
fn server_version(cx: &Context<'_>) -> i16 {
    cx.image.features.get(TRANSACTION_VERSION).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests;
