//! librdkafka's setting `partitioner`, which users of kcat pass with `-X`:
//! <https://github.com/confluentinc/librdkafka/blob/master/CONFIGURATION.md#topic-configuration-properties>.

use std::sync::atomic::{AtomicUsize, Ordering};

use kalda_client::Record;
use kalda_env::{OsRng, Rng};
use kalda_operations::Partitioner;

use crate::failure::{Failure, Outcome};

pub(crate) struct NamedPartitioner {
    hash: Partitioner,
    /// Otherwise a record without a key goes where an empty key does.
    spreads_keyless: bool,
    next: AtomicUsize,
}

impl NamedPartitioner {
    pub(crate) fn parse(name: &str) -> Outcome<Self> {
        let hash = match name {
            "consistent" | "consistent_random" => Partitioner::Crc32,
            "murmur2" | "murmur2_random" => Partitioner::Murmur2,
            "fnv1a" | "fnv1a_random" => Partitioner::Fnv1a,
            "random" => Partitioner::None,
            _ => {
                return Err(Failure::usage(format!(
                    "There is no partitioner {name}. Use consistent_random (librdkafka), murmur2_random (Java), fnv1a_random (Sarama), one of these without _random, or random."
                )));
            }
        };
        let mut first = [0; 2];
        OsRng.fill(&mut first);
        let next = AtomicUsize::new(u16::from_le_bytes(first).into());
        Ok(Self { hash, spreads_keyless: name.ends_with("random"), next })
    }
}

impl kalda_client::Partitioner for NamedPartitioner {
    fn partition(&self, record: &Record, count: i32, available: &[i32]) -> i32 {
        let key = record.key.as_deref().or((!self.spreads_keyless).then_some(&[]));
        match self.hash.place(key, count as usize) {
            Some(index) => index as i32,
            None if self.spreads_keyless && !available.is_empty() => {
                available[self.next.fetch_add(1, Ordering::Relaxed) % available.len()]
            }
            // The CRC of an empty key.
            None => 0,
        }
    }
}
