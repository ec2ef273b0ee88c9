//! The hashes with which clients place keys.

use kalda_client::producer::partition_of_key;
use kalda_records::crc32;

/// How producers choose the partition of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Partitioner {
    /// The default of Java, franz-go, kafka-python, KafkaJS and Kalda.
    Murmur2,
    /// The default of librdkafka.
    Crc32,
    /// The default of Sarama, and the `Hash` of kafka-go.
    Fnv1a,
    /// Keys are ignored: each old partition goes into one new partition.
    None,
}

impl Partitioner {
    /// All of them, the most common first.
    pub const ALL: [Self; 4] = [Self::Murmur2, Self::Crc32, Self::Fnv1a, Self::None];

    /// Those that place keys.
    pub const HASHES: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Fnv1a];

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
            Self::Fnv1a => "fnv1a",
            Self::None => "none",
        }
    }

    /// The partition of a key among `count`; `None` if the key does not decide.
    #[must_use]
    pub fn place(self, key: Option<&[u8]>, count: usize) -> Option<usize> {
        let key = key?;
        match self {
            Self::Murmur2 => Some(partition_of_key(key, count as i32) as usize),
            // librdkafka treats an empty key like none.
            Self::Crc32 => (!key.is_empty()).then(|| crc32(key) as usize % count),
            Self::Fnv1a => {
                let step =
                    |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
                let hash = key.iter().fold(0x811C_9DC5, step).cast_signed();
                Some(hash.unsigned_abs() as usize % count)
            }
            Self::None => None,
        }
    }
}
