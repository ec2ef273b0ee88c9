//! What records may have to wait for: their key, and the time in their header `kalda.deliver-at`, in milliseconds since
//! 1970 as text.
//!
//! Only for groups that ask for one of them, because it decompresses the batches.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use kalda_coordinator::share::partition::Clock;
use kalda_model::{MonotonicMs, Offset};
use kalda_records::{BatchIter, RecordStream, RecordView};

const DELIVER_AT: &[u8] = b"kalda.deliver-at";
/// A larger compressed record and those behind it in its batch do not wait.
const RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Both lists are in order.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// The records whose time has not come, with that time.
    pub(super) delayed: Vec<(Offset, MonotonicMs)>,
    /// The records with a key, and its hash.
    pub(super) keys: Vec<(Offset, u64)>,
}

impl Waits {
    pub(super) fn of(bytes: &[u8], has_delays: bool, Clock { now_ms, wall_ms }: Clock) -> Self {
        let (mut waits, hasher) = (Self::default(), BuildHasherDefault::<DefaultHasher>::new());
        for batch in BatchIter::new(bytes).map_while(Result::ok).filter(|batch| !batch.is_control())
        {
            let Ok(mut records) = RecordStream::new(&batch, RECORD_BYTES_MAX) else { continue };
            while let Ok(Some(record)) = records.read() {
                let at_ms = has_delays
                    .then(|| deliver_at(&record))
                    .flatten()
                    .filter(|at_ms| *at_ms > wall_ms.0);
                waits
                    .delayed
                    .extend(at_ms.map(|at_ms| (record.offset, now_ms + (at_ms - wall_ms.0))));
                waits.keys.extend(record.key.map(|key| (record.offset, hasher.hash_one(key))));
            }
        }
        waits
    }
}

fn deliver_at(record: &RecordView<'_>) -> Option<i64> {
    let headers = record.headers().map_while(Result::ok);
    let value = headers.filter(|header| header.key == DELIVER_AT).last()?.value?;
    std::str::from_utf8(value).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use kalda_records::{BatchBuilder, BatchOptions, NewHeader};

    use super::*;

    #[test]
    fn only_records_of_the_future_are_delayed() {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for at_ms in ["900", "1100", "soon"] {
            let header = NewHeader { key: "kalda.deliver-at", value: Some(at_ms.as_bytes()) };
            batch.append(0, None, Some(b"v"), &[header]);
        }
        let clock = Clock { now_ms: MonotonicMs(5), wall_ms: kalda_model::WallMs(1_000) };
        let Waits { delayed, .. } = Waits::of(&batch.build().unwrap(), true, clock);
        assert_eq!(delayed, [(Offset(1), MonotonicMs(105))]);
    }
}
