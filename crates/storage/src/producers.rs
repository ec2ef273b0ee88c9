//! The state of the producers in a log: the last five batches of each, to detect duplicates and
//! gaps (KIP-98), and the transactions that are open or whose markers are above the high watermark.
//!
//! The rules are those of Kafka's `ProducerStateManager` and `ProducerAppendInfo`.
//! [`Producers::check`] validates a batch before it is appended. [`Producers::on_batch`] and
//! [`Producers::on_marker`] update the state afterwards.

use std::collections::BTreeMap;

use kalda_model::{Offset, ProducerEpoch, ProducerId, WallMs};
use kalda_records::{BatchHeader, EndTxnMarker, NO_SEQUENCE, NO_TIMESTAMP, sequence_plus};

use crate::error::AppendError;
use crate::index::AbortedTxn;

mod batches;
pub mod snapshot;

pub use batches::Batches;

/// The number of batches to remember per producer: as many as an idempotent client can have in
/// flight.
pub const BATCHES_MAX: usize = 5;
/// An entry with the overhead of the allocator, and its part of a tree whose nodes are half full.
const ENTRY_BYTES: usize = size_of::<ProducerEntry>() + 16 + 36;

/// The data of a batch that was appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RememberedBatch {
    /// The sequence of its last record.
    pub last_sequence: i32,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// Its last offset minus its first.
    pub offset_delta: i32,
    /// The largest timestamp in the batch.
    pub timestamp: i64,
}

impl RememberedBatch {
    /// Takes the data from the header of a batch.
    pub(crate) fn of(header: &BatchHeader) -> Self {
        Self {
            last_sequence: sequence_plus(header.base_sequence, header.last_offset_delta),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    /// The offset of its first record.
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        Offset(self.last_offset.0 - i64::from(self.offset_delta))
    }

    /// The sequence of its first record.
    #[must_use]
    pub fn first_sequence(&self) -> i32 {
        match self.last_sequence - self.offset_delta {
            wrapped if wrapped < 0 => i32::MAX - (self.offset_delta - self.last_sequence) + 1,
            first => first,
        }
    }
}

/// The state of a producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerEntry {
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The last batches in this epoch, oldest first.
    pub batches: Batches,
    /// The epoch of the coordinator that wrote the last marker; -1 if there is none.
    pub coordinator_epoch: i32,
    /// The timestamp of the last batch or marker.
    pub last_timestamp: i64,
    /// The first offset of the open transaction.
    pub current_txn_first_offset: Option<Offset>,
    /// Whether it comes from a snapshot, which contains only the last batch.
    is_half_known: bool,
}

impl Default for ProducerEntry {
    /// An unknown producer.
    fn default() -> Self {
        Self {
            epoch: ProducerEpoch::NONE,
            batches: Batches::default(),
            coordinator_epoch: -1,
            last_timestamp: NO_TIMESTAMP,
            current_txn_first_offset: None,
            is_half_known: false,
        }
    }
}

impl ProducerEntry {
    /// The sequence of the last record; [`NO_SEQUENCE`] if there is none in this epoch.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }
}

/// Whether an idempotent batch is new.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// It is new and can be appended.
    New,
    /// It was appended before, as this batch.
    Duplicate(RememberedBatch),
}

/// The producer data in a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The sequence of the first record.
    pub base_sequence: i32,
    /// The sequence of the last record.
    pub last_sequence: i32,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

/// A transaction that was ended by a marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CompletedTxn {
    /// The producer.
    pub producer_id: ProducerId,
    /// The first offset of the transaction.
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    /// Whether it was aborted.
    pub is_aborted: bool,
}

/// All producers of one partition.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct Producers {
    /// Boxed, because a tree node has room for eleven entries, and most partitions have none or
    /// one.
    entries: BTreeMap<i64, Box<ProducerEntry>>,
    /// Open transactions: the producer by first offset.
    ongoing: BTreeMap<i64, i64>,
    /// Transactions whose marker is not below the high watermark yet: the marker's offset by first
    /// offset.
    unreplicated: BTreeMap<i64, i64>,
    /// The allocations of all [`Batches`]. Those of recalled batches count from the next expiry on.
    batches_bytes: usize,
}

impl Producers {
    /// All producers, by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (ProducerId, &ProducerEntry)> {
        self.entries.iter().map(|(id, entry)| (ProducerId(*id), &**entry))
    }

    /// The state of a producer.
    #[must_use]
    pub fn entry(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(&id.0).map(|entry| &**entry)
    }

    /// Whether [`Producers::check`] notices a gap in the sequences of this producer.
    #[must_use]
    pub fn checks_sequences_of(&self, id: ProducerId) -> bool {
        self.entry(id).is_some_and(|entry| entry.epoch != ProducerEpoch::NONE)
    }

    /// The ids under which a producer has an open transaction that it has sent to aliases.
    pub fn open_through_aliases(&self, id: ProducerId) -> impl Iterator<Item = ProducerId> {
        let of_aliases =
            id.through_any().map(|ids| self.entries.range(ids.start().0..=ids.end().0));
        let open = of_aliases
            .into_iter()
            .flatten()
            .filter(|(_, it)| it.current_txn_first_offset.is_some());
        open.map(|(id, _)| ProducerId(*id))
    }

    /// Whether there are no producers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The memory of all producers, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES + self.batches_bytes
    }

    /// Checks a client's batch before it is appended.
    ///
    /// # Errors
    /// The producer epoch is fenced, the sequence has a gap, or the batch has no transaction while
    /// one is open.
    pub fn check(&self, claim: &Claim) -> Result<Admission, AppendError> {
        let Some(entry) = self.entries.get(&claim.producer_id.0) else {
            return Ok(Admission::New);
        };
        let producer_id = claim.producer_id;
        if claim.epoch < entry.epoch {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id,
                epoch: claim.epoch,
                current: entry.epoch,
            });
        }
        if claim.epoch == entry.epoch {
            let same = |batch: &&RememberedBatch| {
                batch.last_sequence == claim.last_sequence
                    && batch.first_sequence() == claim.base_sequence
            };
            if let Some(batch) = entry.batches.iter().find(same) {
                return Ok(Admission::Duplicate(*batch));
            }
        }
        let last_sequence =
            if claim.epoch == entry.epoch { entry.last_sequence() } else { NO_SEQUENCE };
        // Without an epoch, the producer's records were removed by retention, and any sequence is
        // valid. Offset commits in a transaction have no sequence, because the coordinator orders
        // them.
        let fits = entry.epoch == ProducerEpoch::NONE
            || claim.base_sequence == NO_SEQUENCE
            || claim.base_sequence == next_sequence(last_sequence);
        if !fits {
            return Err(AppendError::OutOfOrderSequence {
                producer_id,
                sequence: claim.base_sequence,
                last_sequence,
            });
        }
        if entry.current_txn_first_offset.is_some() && !claim.is_transactional {
            return Err(AppendError::InvalidTxnState { producer_id });
        }
        Ok(Admission::New)
    }

    /// Notes that all producers come from a snapshot.
    pub(crate) fn on_snapshot_loaded(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.is_half_known = true);
    }

    /// The state of the producer if only its last batch is known. Returns it once.
    pub(crate) fn take_half_known(&mut self, id: ProducerId) -> Option<&mut ProducerEntry> {
        let entry = &mut **self.entries.get_mut(&id.0)?;
        std::mem::take(&mut entry.is_half_known).then_some(entry)
    }

    /// Checks a marker of a transaction coordinator before it is appended.
    ///
    /// # Errors
    /// The producer epoch or the coordinator epoch is fenced.
    pub fn check_marker(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        marker: EndTxnMarker,
    ) -> Result<(), AppendError> {
        let Some(entry) = self.entries.get(&producer_id.0) else { return Ok(()) };
        if epoch < entry.epoch {
            let current = entry.epoch;
            return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current });
        }
        if marker.coordinator_epoch < entry.coordinator_epoch {
            return Err(AppendError::TransactionCoordinatorFenced {
                producer_id,
                epoch: marker.coordinator_epoch,
                current: entry.coordinator_epoch,
            });
        }
        Ok(())
    }

    /// Checks a marker of a transaction with KIP-890, where each marker has its own producer epoch
    /// (KIP-1228). Returns false if the marker was appended before. A repeated marker is an error
    /// if the producer has an open transaction in this epoch, because the marker must not end it.
    ///
    /// # Errors
    /// As [`Producers::check_marker`].
    pub fn check_marker_of_its_own_epoch(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        marker: EndTxnMarker,
    ) -> Result<bool, AppendError> {
        self.check_marker(producer_id, epoch, marker)?;
        let Some(entry) = self.entries.get(&producer_id.0) else { return Ok(true) };
        if epoch > entry.epoch {
            return Ok(true);
        }
        if entry.current_txn_first_offset.is_some() {
            let current = entry.epoch;
            return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current });
        }
        Ok(false)
    }

    /// Updates the state for a batch of records that was appended.
    pub fn on_batch(&mut self, header: &BatchHeader) {
        let id = header.producer_id.0;
        if id < 0 || header.is_control() {
            return;
        }
        let entry = self.entries.entry(id).or_default();
        entry.enter_epoch(header.producer_epoch);
        if header.base_sequence != NO_SEQUENCE {
            let before = entry.batches.heap_bytes();
            entry.batches.push_back(RememberedBatch::of(header));
            self.batches_bytes += entry.batches.heap_bytes() - before;
        }
        entry.last_timestamp = header.max_timestamp;
        if header.is_transactional() && entry.current_txn_first_offset.is_none() {
            entry.current_txn_first_offset = Some(header.base_offset);
            self.ongoing.insert(header.base_offset.0, id);
        }
    }

    /// Updates the state for a marker that was appended. Returns the transaction that it ended, if
    /// there was one.
    pub fn on_marker(
        &mut self,
        header: &BatchHeader,
        marker: EndTxnMarker,
    ) -> Option<CompletedTxn> {
        let id = header.producer_id.0;
        let entry = self.entries.entry(id).or_default();
        entry.enter_epoch(header.producer_epoch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = header.max_timestamp;
        let first = entry.current_txn_first_offset.take()?;
        self.ongoing.remove(&first.0);
        self.unreplicated.insert(first.0, header.base_offset.0);
        Some(CompletedTxn {
            producer_id: header.producer_id,
            first_offset: first,
            last_offset: header.base_offset,
            is_aborted: !marker.committed,
        })
    }

    /// The entry of the transaction index for a transaction that has just ended; `None` if it was
    /// committed.
    #[must_use]
    pub fn aborted(&self, txn: &CompletedTxn) -> Option<AbortedTxn> {
        let after = Offset(txn.last_offset.0 + 1);
        txn.is_aborted.then(|| AbortedTxn {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
            last_stable_offset: self.first_ongoing_offset().unwrap_or(after),
        })
    }

    /// The first offset of all open transactions; `None` if there are none. Entries of the
    /// transaction index contain it as the last stable offset.
    #[must_use]
    pub fn first_ongoing_offset(&self) -> Option<Offset> {
        self.ongoing.keys().next().map(|offset| Offset(*offset))
    }

    /// That offset, and the producer of its transaction.
    #[must_use]
    pub fn first_ongoing(&self) -> Option<(Offset, ProducerId)> {
        self.ongoing.first_key_value().map(|(offset, id)| (Offset(*offset), ProducerId(*id)))
    }

    /// The timestamp of the last batch in the open transaction with the lowest offset.
    #[must_use]
    pub fn oldest_transaction(&self) -> Option<i64> {
        let (_, producer) = self.ongoing.first_key_value()?;
        self.entries.get(producer).map(|entry| entry.last_timestamp)
    }

    /// The first offset of a transaction that is open, or whose marker is not below the high
    /// watermark.
    #[must_use]
    pub fn first_unstable_offset(&self, high_watermark: Offset) -> Option<Offset> {
        let mut waiting = self.unreplicated.iter();
        let waiting = waiting.find(|(_, marker)| **marker >= high_watermark.0);
        let waiting = waiting.map(|(first, _)| Offset(*first));
        self.first_ongoing_offset().into_iter().chain(waiting).min()
    }

    /// Handles a new high watermark: transactions with markers below it are complete.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, marker| *marker >= high_watermark.0);
        }
    }

    /// Removes producers that have not written for `expiration_ms` and have no open transaction.
    pub fn expire(&mut self, now_ms: WallMs, expiration_ms: i64) {
        self.keep_open_and(|entry| now_ms - WallMs(entry.last_timestamp) < expiration_ms);
    }

    /// Removes all producers without an open transaction.
    pub fn keep_only_open(&mut self) {
        self.keep_open_and(|_| false);
    }

    fn keep_open_and(&mut self, stays: impl Fn(&ProducerEntry) -> bool) {
        self.batches_bytes = 0;
        self.entries.retain(|_, entry| {
            let stays = entry.current_txn_first_offset.is_some() || stays(entry);
            self.batches_bytes += if stays { entry.batches.heap_bytes() } else { 0 };
            stays
        });
    }

    /// Handles a new log start offset: transactions with markers below it are complete.
    pub fn on_log_start(&mut self, log_start: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= log_start.0);
    }

    /// Adds a producer of which only the open transaction is known, unless the producer is there already.
    pub(crate) fn restore_open(&mut self, id: ProducerId, first: Offset) {
        if self.entry(id).is_none() {
            let current_txn_first_offset = Some(first);
            self.restore(id, ProducerEntry { current_txn_first_offset, ..Default::default() });
        }
    }

    /// Adds a producer from a snapshot.
    pub(crate) fn restore(&mut self, id: ProducerId, entry: ProducerEntry) {
        if let Some(first) = entry.current_txn_first_offset {
            self.ongoing.insert(first.0, id.0);
        }
        self.entries.insert(id.0, Box::new(entry));
    }
}

fn next_sequence(last: i32) -> i32 {
    last.checked_add(1).unwrap_or(0)
}

#[cfg(test)]
mod tests;
