//! Compares the transaction index, which has no checksum, with the batches that the scrub reads.

use std::collections::BTreeMap;

use kalda_model::Offset;
use kalda_records::{BatchIter, BatchView, ControlType};

use super::Log;
use crate::error::StorageError;
use crate::index::AbortedTxn;

/// Beyond this, a check forgets where transactions have ended, and notices less.
const PRODUCERS_MAX: usize = 100_000;

/// What the batches of one log have said about their transactions so far.
#[derive(Default, Debug)]
pub struct AbortedCheck {
    next: i64,
    log_bytes: u64,
    /// The first offset of each open transaction, by producer id.
    open: BTreeMap<i64, Offset>,
    /// The marker of each producer's last transaction with records.
    ended: BTreeMap<i64, Offset>,
}

impl AbortedCheck {
    /// Returns whether readers get the right records if the index has `entry` for this abort marker.
    fn agrees(&self, producer: i64, entry: Option<&AbortedTxn>) -> bool {
        let first = self.open.get(&producer);
        // Compaction removes the entry with the last record.
        let Some(entry) = entry else { return first.is_none() };
        let mut others = self.open.iter().filter(|(id, _)| **id != producer);
        entry.producer_id.0 == producer
            && first.is_none_or(|first| entry.first_offset <= *first)
            && self.ended.get(&producer).is_none_or(|ended| entry.first_offset > *ended)
            && others.all(|(_, first)| entry.last_stable_offset <= *first)
    }
}

fn is_abort(marker: &BatchView<'_>) -> bool {
    let key = marker.records().next().and_then(Result::ok).and_then(|record| record.key);
    key.and_then(ControlType::from_key) == Some(ControlType::Abort)
}

impl Log {
    /// Takes the intact batches of one read at `from`. If they contradict the index, [`Log::resume`] rebuilds it.
    ///
    /// # Errors
    /// The disk failed.
    pub fn check_aborted(
        &self,
        check: &mut AbortedCheck,
        from: Offset,
        batches: &[u8],
    ) -> Result<(), StorageError> {
        // Damage, retention or compaction may have hidden a marker.
        if from.0 != check.next
            || self.size_bytes() < check.log_bytes
            || check.ended.len() > PRODUCERS_MAX
        {
            *check = AbortedCheck::default();
        }
        check.log_bytes = self.size_bytes();
        let mut index: Option<Vec<AbortedTxn>> = None;
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let (producer, offset) = (batch.producer_id().0, batch.base_offset());
            check.next = batch.next_offset().0;
            if !batch.is_control() {
                if batch.is_transactional() && batch.count() > 0 {
                    check.open.entry(producer).or_insert(offset);
                }
                continue;
            }
            if is_abort(&batch) && offset >= self.local_start_offset() {
                let segment = &self.segments[self.segment_index(offset.0)];
                if index.is_none() {
                    index = segment.aborted(&self.home)?;
                }
                let entries = index.as_deref().unwrap_or_default();
                let found = entries.binary_search_by_key(&offset, |entry| entry.last_offset);
                if !check.agrees(producer, found.ok().map(|at| &entries[at])) {
                    segment.note_flaw(&self.home);
                    *check = AbortedCheck::default();
                    break;
                }
            }
            if check.open.remove(&producer).is_some() {
                check.ended.insert(producer, offset);
            }
        }
        Ok(())
    }
}
