//! Checks old records without a reader, so that their repair begins while other replicas still have them.

use kalda_model::Offset;
use kalda_records::{BatchIter, MalformedBatch};
use kalda_storage::{AbortedCheck, ReadError, ReadOptions, StorageError};

use super::HostedPartition;

/// The result of one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Scrubbed {
    /// Where the next step begins.
    pub next: Offset,
    /// How much it has read.
    pub bytes: usize,
}

/// What a read has found.
#[derive(PartialEq, Eq)]
struct Checked {
    step: Scrubbed,
    /// Why the batch at `step.next` is damaged.
    damage: Option<String>,
}

impl HostedPartition {
    /// Checks committed batches from an offset on, and queues the repair of a damaged one. `None` at the end.
    pub fn scrub(
        &self,
        from: Offset,
        max_bytes: usize,
        aborted: &mut AbortedCheck,
    ) -> Option<Scrubbed> {
        if let Some(known) = self.damage_at(from) {
            return Some(Scrubbed { next: known.end, bytes: 0 });
        }
        let checked = self.check_from(from, max_bytes, aborted)?;
        // The read has no lock, so a truncation can look like damage once.
        if let Some(why) = &checked.damage
            && self.check_from(from, max_bytes, aborted)? == checked
        {
            self.report_damage(checked.step.next, why);
            let next = self.damage_at(checked.step.next)?.end;
            return Some(Scrubbed { next, ..checked.step });
        }
        Some(checked.step)
    }

    fn check_from(
        &self,
        from: Offset,
        max_bytes: usize,
        aborted: &mut AbortedCheck,
    ) -> Option<Checked> {
        let (mut next, found) = self.with_state(|log, state| {
            let from = from.max(log.local_start_offset());
            let options =
                ReadOptions { max_bytes, upper: state.high_watermark(), min_one_batch: true };
            (from, log.read(from, options))
        })?;
        let slice = match found {
            Ok(slice) => slice?,
            Err(ReadError::OutOfRange { .. }) => return None,
            Err(ReadError::Storage(error)) => {
                self.on_storage_error(&error);
                let StorageError::Records { offsets, .. } = error else { return None };
                let step = Scrubbed { next: offsets.end.max(next.plus(1)), bytes: 0 };
                return Some(Checked { step, damage: None });
            }
        };
        let bytes = match slice.read_bytes() {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return None,
            Err(source) => {
                self.on_storage_error(&StorageError::Disk {
                    path: self.directory().path().into(),
                    source,
                });
                return None;
            }
        };
        let (first, mut before, mut damage) = (next, next, None);
        for batch in BatchIter::new(&bytes) {
            match batch {
                // The checksum does not cover the base offset. Either batch may have the wrong one.
                Ok(batch) if next > first && batch.base_offset() < next => {
                    (next, damage) = (before, Some("two batches have the same offset".to_owned()));
                    break;
                }
                Ok(batch) if batch.is_intact() => {
                    (before, next) = (next, next.max(batch.next_offset()))
                }
                // Kafka wrote these before 0.11, and every replica has the same.
                Err(MalformedBatch::Magic(0 | 1)) => return None,
                Err(MalformedBatch::Incomplete { .. }) if next > first => break,
                other => {
                    damage =
                        Some(other.map_or_else(
                            |error| error.to_string(),
                            |_| "wrong checksum".to_owned(),
                        ));
                    break;
                }
            }
        }
        if damage.is_none()
            && let Err(error) =
                self.with_state(|log, _| log.check_aborted(aborted, first, &bytes))?
        {
            self.on_storage_error(&error);
        }
        let step = Scrubbed { next, bytes: bytes.len() };
        (damage.is_some() || next > first).then_some(Checked { step, damage })
    }
}
