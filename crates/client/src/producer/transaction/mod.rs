//! Transactions of a producer: records in several partitions and offsets of a group, which
//! `read_committed` consumers see all together or not at all.
//!
//! Holds the producer's public calls. [`state`] is the state machine, [`coordinator`] sends the
//! requests.

pub(super) mod coordinator;
mod requests;
pub(super) mod state;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::Producer;
use super::accumulator::Accumulator;
use super::batch::Identity;
use crate::ConsumerGroupMetadata;
use crate::group_offsets::CommittedOffsets;
use crate::ongoing::Ongoing;
use crate::{Error, Result};

use coordinator::Coordinator;
use state::{Ending, ErrorSource, Outcome, Protocol, Transaction};

/// A call that needs a coordinator.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Call {
    Init,
    SendOffsets(Identity, CommittedOffsets, ConsumerGroupMetadata),
    End(Identity, Outcome),
}

/// The last of these calls. It goes on when the application drops it or `max.block.ms` passes, and the same
/// call takes its result.
pub(super) type Calls = Ongoing<Call, Result<Ended>>;

/// The next producer id and epoch, if they change, and the cluster's transaction protocol. `None` if the
/// coordinator had nothing to do.
type Ended = Option<(Option<Identity>, Protocol)>;

impl Producer {
    /// Requests the producer id and epoch. This fences an earlier producer with the same
    /// transactional id and aborts its open transaction. Call it once before the first transaction,
    /// and again after a timeout.
    ///
    /// # Errors
    /// There is no `transactional.id`, the coordinator returns an error, or `max.block.ms` has
    /// passed.
    pub async fn init_transactions(&self) -> Result<()> {
        let coordinator = self.coordinator()?;
        self.with_transaction(|transaction| transaction.check_init())?;
        let init = || async move {
            let (identity, protocol) = coordinator.init(None).await?;
            Ok(Some((Some(identity), protocol)))
        };
        let response = self.in_time("init_transactions", self.calls.result(Call::Init, init)).await;
        let Some((identity, protocol)) = response.map_err(|error| self.on_refused(error))? else {
            return Ok(());
        };
        self.with_transaction(|transaction| {
            transaction.on_ended(identity, protocol);
            Ok(())
        })
    }

    /// Begins a transaction. All records sent from now on belong to it.
    ///
    /// # Errors
    /// A transaction is already open, or the producer is fenced.
    pub fn begin_transaction(&self) -> Result<()> {
        self.with_transaction(Transaction::begin)
    }

    /// Commits offsets of a group when the transaction commits. An offset is that of the next
    /// record to read after the records that this transaction processes:
    /// [`GroupConsumer::offsets_to_commit`](crate::GroupConsumer::offsets_to_commit) returns them.
    ///
    /// # Errors
    /// The member is no longer in the group: abort the transaction. The producer is fenced, or no
    /// transaction is open. Or `max.block.ms` has passed: call it again.
    pub async fn send_offsets(
        &self,
        offsets: &CommittedOffsets,
        group: &ConsumerGroupMetadata,
    ) -> Result<()> {
        let coordinator = self.coordinator()?;
        if offsets.is_empty() {
            return self.with_transaction(|transaction| transaction.check_open());
        }
        let under = self.with_transaction(Transaction::on_offsets)?;
        let call = Call::SendOffsets(under.0, offsets.clone(), group.clone());
        let send = || {
            let (offsets, group) = (offsets.clone(), group.clone());
            async move {
                coordinator.send_offsets(under, &group, &offsets).await?;
                Ok(None)
            }
        };
        let outcome = self.in_time("send_offsets", self.calls.result(call, send)).await;
        outcome.map(drop).map_err(|error| self.on_refused(error))
    }

    /// Commits the transaction, after all its records are acknowledged.
    ///
    /// # Errors
    /// A record failed: abort the transaction. The producer is fenced. Or `max.block.ms` has passed
    /// and the outcome is unknown: call it again.
    pub async fn commit_transaction(&self) -> Result<()> {
        self.end_transaction("commit_transaction", Outcome::Commit).await
    }

    /// Aborts the transaction. Drops the records that are not sent yet.
    ///
    /// # Errors
    /// The producer is fenced. Or `max.block.ms` has passed: call it again.
    pub async fn abort_transaction(&self) -> Result<()> {
        self.end_transaction("abort_transaction", Outcome::Abort).await
    }

    async fn end_transaction(&self, call: &str, outcome: Outcome) -> Result<()> {
        let coordinator = self.coordinator()?;
        self.with_transaction(|transaction| transaction.begin_end(outcome))?;
        if outcome == Outcome::Abort {
            self.shared.accumulator.lock().fail_all(&Error::TransactionAborted);
        }
        let settled = async {
            self.settle().await;
            self.with_transaction(|transaction| transaction.ending(outcome))
        };
        let ending = self.in_time(call, settled).await?;
        let ended = match ending {
            Ending::EndTxn { under, needs_epoch } => {
                let end = || end_at_coordinator(coordinator, under, outcome, needs_epoch);
                let ended = self.calls.result(Call::End(under.0, outcome), end);
                self.in_time(call, ended).await.map_err(|error| self.on_refused(error))?
            }
            Ending::Nothing => None,
        };
        let mut accumulator = self.shared.accumulator.lock();
        let Some(transaction) = accumulator.transaction() else { return Ok(()) };
        let (next, protocol) = ended.unwrap_or((None, transaction.protocol()));
        if transaction.on_ended(next, protocol) {
            accumulator.reset_sequences();
        }
        Ok(())
    }

    /// Waits until the transaction has no requests in flight.
    async fn settle(&self) {
        self.complete_batches().await;
        let is_adding = |accumulator: &mut Accumulator| {
            accumulator.transaction().is_some_and(|transaction| transaction.is_adding())
        };
        self.shared.until(|accumulator| !is_adding(accumulator)).await;
    }

    /// Applies an error to the transaction's state. A timeout changes nothing: the outcome is
    /// unknown.
    fn on_refused(&self, error: Error) -> Error {
        if !matches!(error, Error::Timeout(_) | Error::InvalidArgument(_)) {
            let mut accumulator = self.shared.accumulator.lock();
            if let Some(transaction) = accumulator.transaction() {
                transaction.on_error(ErrorSource::Coordinator, &error);
            }
            accumulator.drop_if_failed();
            // The sender runs the callbacks of the dropped records.
            self.shared.wake.notify_one();
            self.shared.done.notify_waiters();
        }
        error
    }

    fn with_transaction<T>(&self, with: impl FnOnce(&mut Transaction) -> Result<T>) -> Result<T> {
        let mut accumulator = self.shared.accumulator.lock();
        with(accumulator.transaction().ok_or_else(not_transactional)?)
    }

    fn coordinator(&self) -> Result<Arc<Coordinator>> {
        self.shared.coordinator.clone().ok_or_else(not_transactional)
    }

    async fn in_time<T>(&self, call: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        let allowed = Duration::from_millis(self.config.max_block_ms);
        timeout(allowed, work).await.unwrap_or_else(|_| {
            let millis = allowed.as_millis();
            Err(Error::Timeout(format!("Timeout expired after {millis} ms while awaiting {call}")))
        })
    }
}

/// Ends the transaction at its coordinator.
async fn end_at_coordinator(
    coordinator: Arc<Coordinator>,
    under: (Identity, Protocol),
    outcome: Outcome,
    needs_epoch: bool,
) -> Result<Ended> {
    let (next, protocol) = coordinator.end(under, outcome).await?;
    if !needs_epoch {
        return Ok(Some((next, protocol)));
    }
    let (next, protocol) = coordinator.init(Some(next.unwrap_or(under.0))).await?;
    Ok(Some((Some(next), protocol)))
}

fn not_transactional() -> Error {
    Error::InvalidArgument("the producer has no transactional.id".to_owned())
}
