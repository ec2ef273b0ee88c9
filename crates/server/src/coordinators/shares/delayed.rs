//! Records with the header `kalda.deliver-at`: the time from which share groups may deliver them, in
//! milliseconds since 1970 as text.
//!
//! Only for groups with `kalda.share.deliver.at.enable`, because it decompresses the batches.

use kalda_model::{MonotonicMs, Offset, WallMs};
use kalda_records::{BatchIter, RecordStream, RecordView};

const DELIVER_AT: &[u8] = b"kalda.deliver-at";
/// A larger compressed record and those behind it in its batch are not delayed.
const RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The records whose time has not come, in order. The time is on the monotonic clock.
pub(super) fn records(
    bytes: &[u8],
    now_ms: MonotonicMs,
    wall_ms: WallMs,
) -> Vec<(Offset, MonotonicMs)> {
    let mut delayed = Vec::new();
    for batch in BatchIter::new(bytes).map_while(Result::ok).filter(|batch| !batch.is_control()) {
        let Ok(mut records) = RecordStream::new(&batch, RECORD_BYTES_MAX) else { continue };
        while let Ok(Some(record)) = records.read() {
            if let Some(at_ms) = deliver_at(&record).filter(|at_ms| *at_ms > wall_ms.0) {
                delayed.push((record.offset, now_ms + (at_ms - wall_ms.0)));
            }
        }
    }
    delayed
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
        let delayed = records(&batch.build().unwrap(), MonotonicMs(5), WallMs(1_000));
        assert_eq!(delayed, [(Offset(1), MonotonicMs(105))]);
    }
}
