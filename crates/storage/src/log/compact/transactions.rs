//! Finds the batches of aborted transactions and the markers that are not needed any more
//! (`CleanedTransactionMetadata`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kalda_records::{BatchView, ControlType};

use crate::index::AbortedTxn;

/// The state of the transactions while batches are read in log order.
#[derive(Debug)]
pub(super) struct Transactions {
    /// Aborted transactions that begin later, by first offset.
    ahead: VecDeque<AbortedTxn>,
    /// Aborted transactions that have begun, by producer id.
    aborted: BTreeMap<i64, Aborted>,
    /// Producers with a batch of a committed transaction.
    committed: BTreeSet<i64>,
}

#[derive(Debug)]
struct Aborted {
    txn: AbortedTxn,
    /// Whether the log still contains a batch of it.
    has_batch: bool,
}

/// What to do with a control batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Marker {
    /// Keep it, because batches of its transaction are left. An aborted transaction also stays in
    /// the transaction index.
    Needed(Option<AbortedTxn>),
    /// No batch of its transaction is left.
    Unneeded,
}

impl Transactions {
    pub(super) fn new(aborted: &[AbortedTxn]) -> Self {
        Self {
            ahead: aborted.iter().copied().collect(),
            aborted: BTreeMap::new(),
            committed: BTreeSet::new(),
        }
    }

    /// Handles a batch of records. Returns whether it belongs to an aborted transaction.
    pub(super) fn on_batch(&mut self, view: &BatchView<'_>) -> bool {
        self.begin_upto(view.last_offset().0);
        if !view.is_transactional() {
            return false;
        }
        let id = view.producer_id().0;
        match self.aborted.get_mut(&id) {
            Some(aborted) => {
                aborted.has_batch = true;
                true
            }
            None => {
                self.committed.insert(id);
                false
            }
        }
    }

    /// Handles a control batch.
    pub(super) fn on_control(&mut self, view: &BatchView<'_>) -> Marker {
        self.begin_upto(view.last_offset().0);
        if view.count() == 0 {
            return Marker::Unneeded;
        }
        let record = view.records().next().and_then(Result::ok);
        let key = record.and_then(|record| record.key);
        let id = view.producer_id().0;
        match key.and_then(ControlType::from_key) {
            Some(ControlType::Abort) => match self.aborted.remove(&id) {
                Some(aborted) if aborted.has_batch => Marker::Needed(Some(aborted.txn)),
                _ => Marker::Unneeded,
            },
            Some(ControlType::Commit) if !self.committed.remove(&id) => Marker::Unneeded,
            _ => Marker::Needed(None),
        }
    }

    fn begin_upto(&mut self, offset: i64) {
        while let Some(txn) = self.ahead.front()
            && txn.first_offset.0 <= offset
        {
            let txn = *txn;
            self.ahead.pop_front();
            // A reader that starts behind the marker would take the producer's later batches for aborted.
            if txn.last_offset.0 >= offset {
                let begun = Aborted { txn, has_batch: false };
                self.aborted.entry(txn.producer_id.0).or_insert(begun);
            }
        }
    }
}
