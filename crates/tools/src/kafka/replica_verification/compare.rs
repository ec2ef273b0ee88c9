//! Compares the batches that the replicas of a partition return. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::TopicPartition;
use kalda_records::BatchView;

/// What a replica returned.
#[derive(Clone, Debug)]
pub(super) struct Fetched {
    pub(super) high_watermark: i64,
    /// Batches from the fetch offset on. The last one may be incomplete.
    pub(super) records: Bytes,
}

/// The result for a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Compared {
    /// The first offset that was not compared.
    pub(super) next: i64,
    /// The differences, in Kafka's words.
    pub(super) differences: Vec<String>,
    /// Whether the replicas have batches at different offsets. Then the rest cannot be compared.
    pub(super) is_out_of_step: bool,
}

/// Compares batch by batch, up to the lowest high watermark or the end of what one replica returned.
pub(super) fn compare(
    partition: &TopicPartition,
    from: i64,
    replicas: &BTreeMap<i32, Fetched>,
) -> Compared {
    let mut compared = Compared { next: from, differences: Vec::new(), is_out_of_step: false };
    let mut left: Vec<&[u8]> = replicas.values().map(|fetched| &*fetched.records).collect();
    loop {
        let mut first: Option<(i32, BatchView<'_>)> = None;
        for ((&id, fetched), left) in replicas.iter().zip(&mut left) {
            let Ok(batch) = BatchView::new(left) else { return compared };
            if batch.last_offset().0 >= fetched.high_watermark {
                return compared;
            }
            *left = &left[batch.size()..];
            let Some((other, expected)) = &first else {
                first = Some((id, batch));
                continue;
            };
            let (expected_at, at) = (expected.last_offset(), batch.last_offset());
            if expected_at != at {
                compared.differences.push(format!(
                    "partition {partition}: replica {other}'s offset {expected_at} doesn't match replica {id}'s offset {at}"
                ));
                compared.is_out_of_step = true;
                return compared;
            }
            // The stored checksum would hide a damaged batch.
            let (expected, found) = (expected.computed_crc(), batch.computed_crc());
            if expected != found {
                compared.differences.push(format!(
                    "partition {partition} has unmatched checksum at offset {at}; replica {other}'s checksum {expected}; replica {id}'s checksum {found}"
                ));
            }
        }
        match first {
            Some((_, batch)) => compared.next = batch.next_offset().0,
            None => return compared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_records::{BatchBuilder, BatchOptions};

    /// One batch with a record for each value.
    fn batch(base: i64, values: &[&str]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for value in values {
            builder.append(1, None, Some(value.as_bytes()), &[]);
        }
        let mut bytes = builder.build().expect("no compression").to_vec();
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes
    }

    fn compared(replicas: &[(i64, Vec<u8>)]) -> Compared {
        let fetched = replicas.iter().map(|(high_watermark, records)| Fetched {
            high_watermark: *high_watermark,
            records: records.clone().into(),
        });
        compare(&TopicPartition::new("t", 0), 0, &(1..).zip(fetched).collect())
    }

    #[test]
    fn equal_batches_are_compared_up_to_the_lowest_high_watermark() {
        let log = [batch(0, &["a", "b"]), batch(2, &["c"]), batch(3, &["d"])].concat();
        let same = |next| Compared { next, differences: Vec::new(), is_out_of_step: false };
        assert_eq!(compared(&[(4, log.clone()), (4, log.clone())]), same(4));
        assert_eq!(compared(&[(4, log.clone()), (3, log.clone())]), same(3));
        // The second replica returned only a part of the last batch.
        assert_eq!(compared(&[(4, log.clone()), (4, log[..log.len() - 1].to_vec())]), same(3));
        assert_eq!(compared(&[(4, log), (4, Vec::new())]), same(0));
    }

    #[test]
    fn differences_have_kafkas_text() {
        let (one, other) = (batch(0, &["a"]), batch(0, &["b"]));
        let found = compared(&[(1, one.clone()), (1, other.clone())]);
        let crc = |bytes: &[u8]| BatchView::new(bytes).expect("a batch").computed_crc();
        let text = format!(
            "partition t-0 has unmatched checksum at offset 0; replica 1's checksum {}; replica 2's checksum {}",
            crc(&one),
            crc(&other)
        );
        assert_eq!((found.next, found.is_out_of_step, found.differences), (1, false, vec![text]));
        let found = compared(&[(2, one), (2, batch(0, &["a", "b"]))]);
        assert_eq!((found.next, found.is_out_of_step), (0, true));
        assert_eq!(
            found.differences,
            ["partition t-0: replica 1's offset 0 doesn't match replica 2's offset 1"]
        );
    }
}
