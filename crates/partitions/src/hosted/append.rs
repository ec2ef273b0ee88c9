//! Appends of a producer: validation, the append, and the wait for the acknowledgement.

use std::sync::Arc;

use kalda_model::{LeaderEpoch, MonotonicMs, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchError, BatchFacts, BatchRules, RecordError, ValidBatch};
use kalda_replication::{Acks, Durability, Effects};
use kalda_storage::{AppendError, Appended, Log, Route};

use super::condition::AppendCondition;
use super::transactions::VerificationGuard;
use super::waits::{ProduceWait, ProduceWaits};
use super::{Count, HostedPartition, State, is_acknowledged, refused, watch};
use crate::topic_settings::Writer;

/// In page-cache mode, a log is synced in the background after this number of bytes. A start after a crash
/// reads and syncs all that is not.
const RELAXED_BYTES_MAX: u64 = 64 << 20;

/// One append of a Produce request.
pub struct Appending<'a> {
    /// When the append is acknowledged.
    pub acks: Acks,
    /// The wall clock.
    pub now_ms: WallMs,
    /// Whether the version of the request allows zstd.
    pub is_zstd_allowed: bool,
    /// The request that may have to wait, and its number for this partition.
    pub waits: &'a ProduceWaits,
    /// The number of this partition in the request. A failed wait is reported with it.
    pub slot: usize,
    /// The coordinator's confirmation that the partition belongs to the batch's transaction.
    pub guard: Option<VerificationGuard>,
}

/// Why nothing was appended: the error code, a message, and the invalid records.
#[derive(Clone, Debug)]
pub struct AppendRefused {
    /// The error code of the partition in the response.
    pub error: ErrorCode,
    /// Its explanation for the client.
    pub message: Option<String>,
    /// The invalid records, if the batch was refused because of them (KIP-467).
    pub records: Vec<RecordError>,
}

impl From<ErrorCode> for AppendRefused {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, records: Vec::new() }
    }
}

impl HostedPartition {
    /// Appends one batch. If the response must wait, the wait is registered in `append.waits`.
    pub fn append(
        self: &Arc<Self>,
        records: &[u8],
        append: &Appending<'_>,
    ) -> Result<Appended, AppendRefused> {
        let appended = self.validate(records, append).and_then(|it| self.append_valid(it, append));
        appended.inspect_err(|_| self.count_failure())
    }

    #[inline]
    pub(super) fn validate<'a>(
        &self,
        records: &'a [u8],
        append: &Appending<'_>,
    ) -> Result<ValidBatch<'a>, AppendRefused> {
        // Validation may decompress, so it runs without the lock, with the current settings.
        let rules = {
            let settings = self.settings.read();
            let is_zstd_allowed = append.is_zstd_allowed;
            BatchRules { is_zstd_allowed, ..settings.log.batch_rules(append.now_ms) }
        };
        ValidBatch::validate(records, &rules).or_else(|error| {
            // A client of the wrong broker must get that error first.
            self.serving()?.partition.check_append(append.acks).map_err(refused)?;
            Err(invalid(error))
        })
    }

    /// Appends a batch that was validated, or that this broker created itself.
    pub fn append_valid(
        self: &Arc<Self>,
        batch: ValidBatch<'_>,
        append: &Appending<'_>,
    ) -> Result<Appended, AppendRefused> {
        self.append_if(None, batch, append)
    }

    /// Like [`HostedPartition::append_valid`], if `condition` holds.
    pub fn append_if(
        self: &Arc<Self>,
        condition: Option<AppendCondition>,
        batch: ValidBatch<'_>,
        append: &Appending<'_>,
    ) -> Result<Appended, AppendRefused> {
        let size = batch.size();
        self.append_with(condition, (batch, size), append, |log, batch, epoch| {
            log.append_as_leader(batch, epoch, append.now_ms)
        })
    }

    /// Lets `write` append a batch, of which consumers get `size` bytes.
    #[inline]
    pub(super) fn append_with<'a>(
        self: &Arc<Self>,
        condition: Option<AppendCondition>,
        (batch, size): (ValidBatch<'a>, usize),
        append: &Appending<'_>,
        write: impl FnOnce(&mut Log, ValidBatch<'a>, LeaderEpoch) -> Result<Appended, AppendError>,
    ) -> Result<Appended, AppendRefused> {
        let mut state = self.serving()?;
        state.check_condition(condition)?;
        state.check_writable(append.acks)?;
        let (facts, epoch) = (*batch.facts(), state.partition.leader_epoch());
        let appended = state.check_producer(&facts, append.guard).and_then(|()| {
            write(&mut state.log, batch, epoch)
                .map_err(|error| self.append_failed(&mut state, error))
        });
        let appended = appended.map_err(|refused| state.refusals.excuse(&facts, refused))?;
        state.verifications.end(facts.producer_id);
        self.traffic.add(Count::Produces, 1);
        if !appended.is_duplicate {
            state.refusals.on_appended(facts.producer_id);
            self.traffic.add(Count::RecordsIn, usize::try_from(facts.count).unwrap_or(0));
            self.traffic.add(Count::BytesIn, size);
        }
        let next = self.on_appended(&mut state, append, &appended, size);
        drop(state);
        self.start_flush(next);
        Ok(appended)
    }

    /// Updates replication and waits after an append. Returns when the records must be flushed.
    pub(super) fn on_appended(
        &self,
        state: &mut State,
        append: &Appending<'_>,
        appended: &Appended,
        size: usize,
    ) -> FlushTime {
        let end = appended.last_offset.plus(1);
        let effects = state.on_grown(if appended.is_duplicate { 0 } else { size });
        self.perform(state, effects);
        if append.acks == Acks::Leader && state.partition.has_followers() {
            self.leases.on_used(state.lease.get_or_insert_with(|| self.leases.of(self.topic_id)));
        }
        if !is_acknowledged(&state.partition, state.lease.as_deref(), end, append.acks) {
            let wait = ProduceWait::new(end, append.acks, append.waits, append.slot);
            state.produce_waits.push(wait);
        }
        state.plan_flush(|| self.directory().now_ms())
    }

    /// Schedules the flush after an append.
    pub(super) fn start_flush(self: &Arc<Self>, time: FlushTime) {
        match time {
            FlushTime::None => {}
            FlushTime::Now(route) => self.queue_on(route),
            FlushTime::Later => self.directory().add_relaxed(self),
        }
    }

    pub(super) fn append_failed(&self, state: &mut State, error: AppendError) -> AppendRefused {
        let code = match &error {
            AppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            AppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            AppendError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            AppendError::TransactionCoordinatorFenced { .. } => {
                ErrorCode::TransactionCoordinatorFenced
            }
            AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            AppendError::Storage(storage) => self.on_error(state, storage),
            AppendError::UnexpectedOffset { .. }
            | AppendError::Malformed(_)
            | AppendError::Batch(_) => ErrorCode::CorruptMessage,
        };
        AppendRefused { error: code, message: Some(error.to_string()), records: Vec::new() }
    }
}

impl State {
    /// Whether producers may append now.
    #[inline]
    pub(super) fn check_writable(&self, acks: Acks) -> Result<(), AppendRefused> {
        self.partition.check_append(acks).map_err(refused)?;
        if self.writer != Writer::Clients {
            return Err(read_only(self.writer));
        }
        Ok(())
    }

    /// The checks of a batch's producer that the log cannot make.
    #[inline]
    fn check_producer(
        &self,
        batch: &BatchFacts,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendRefused> {
        self.check_verified(batch, guard)?;
        self.check_producer_limit(batch)?;
        self.check_is_oldest(batch)
    }

    /// Records that the log grew by `size` bytes. Replicas can read them now, consumers later.
    pub(super) fn on_grown(&mut self, size: usize) -> Effects {
        let log_end = self.log.log_end_offset();
        if size > 0 {
            self.unseen.push_back((log_end, size));
            if !(self.replica_watches.is_empty() && self.replica_waits.is_empty()) {
                self.replica_waits.retain(|parked| !parked.on_bytes(size));
                watch::on_append(&mut self.replica_watches, size);
            }
        }
        self.partition.set_backlog(self.log.has_backlog());
        self.partition.on_append(log_end)
    }

    /// When the unflushed records must be flushed.
    pub(super) fn plan_flush(&mut self, now_ms: impl FnOnce() -> MonotonicMs) -> FlushTime {
        let unflushed = self.log.log_end_offset().0 - self.log.flushed_offset().0;
        match self.partition.durability() {
            _ if unflushed == 0 => FlushTime::None,
            Durability::Fsync => self.flush_soon(),
            Durability::PageCache
                if unflushed >= self.log.config().flush_messages
                    || self.log.unflushed_bytes() >= RELAXED_BYTES_MAX =>
            {
                self.flush_soon()
            }
            Durability::PageCache if self.unflushed_since_ms.is_none() => {
                self.unflushed_since_ms = Some(now_ms());
                FlushTime::Later
            }
            Durability::PageCache => FlushTime::None,
        }
    }

    /// Plans a flush: now, or at the end of the running one, when it is known how much has gathered.
    pub(super) fn flush_soon(&mut self) -> FlushTime {
        self.flush_again |= self.is_flushing;
        if self.is_flushing { FlushTime::None } else { FlushTime::Now(self.log.route()) }
    }
}

/// When to flush after an append.
pub(super) enum FlushTime {
    /// Nothing to flush, or a flush is already planned.
    None,
    /// At once: the acknowledgement depends on it.
    Now(Route),
    /// After `flush.ms`.
    Later,
}

#[cold]
fn read_only(writer: Writer) -> AppendRefused {
    // Producers repeat a batch after NOT_ENOUGH_REPLICAS, and so wait for the end of a switch.
    let is_brief = writer != Writer::Mirror;
    let error = if is_brief { ErrorCode::NotEnoughReplicas } else { ErrorCode::PolicyViolation };
    let text = match is_brief {
        true if writer == Writer::Restore => {
            "The topic is read-only until `kalda restore` has ended."
        }
        true => "The topic is read-only for `kalda mirror switch` or `kalda topic shrink`.",
        false => "The topic is a mirror, and is read-only until `kalda mirror switch` has ended.",
    };
    AppendRefused { error, message: Some(text.to_owned()), records: Vec::new() }
}

fn invalid(error: BatchError) -> AppendRefused {
    let code = match &error {
        BatchError::NoBatch | BatchError::MoreThanOneBatch => ErrorCode::InvalidRecord,
        BatchError::OldFormat => ErrorCode::InvalidRecord,
        BatchError::Malformed(_) | BatchError::CorruptMessage { .. } => ErrorCode::CorruptMessage,
        BatchError::MessageTooLarge { .. } => ErrorCode::MessageTooLarge,
        BatchError::UnsupportedCompressionType => ErrorCode::UnsupportedCompressionType,
        BatchError::UnknownCompression
        | BatchError::Undecodable(_)
        // Not MESSAGE_TOO_LARGE: clients would split the batch and send it again.
        | BatchError::DecompressedTooLarge { .. }
        | BatchError::Count { .. }
        | BatchError::TrailingBytes
        | BatchError::ControlBatch
        | BatchError::Placeholder
        | BatchError::Sequence { .. }
        | BatchError::TransactionalWithoutProducer
        | BatchError::InvalidRecord(_) => ErrorCode::InvalidRecord,
        BatchError::ProducerSetAppendTime | BatchError::InvalidTimestamp(_) => {
            ErrorCode::InvalidTimestamp
        }
    };
    let message = Some(error.to_string());
    let records = match error {
        BatchError::InvalidRecord(records) | BatchError::InvalidTimestamp(records) => records,
        _ => Vec::new(),
    };
    AppendRefused { error: code, message, records }
}
