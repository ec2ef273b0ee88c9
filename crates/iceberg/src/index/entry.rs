//! What the index knows about one name of a row's key.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

/// Stands for a name. Among a billion keys, one lookup in 10^20 finds a wrong one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Hash([u8; 12]);

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    /// The number that the index has given to its data file.
    pub(super) file: u32,
    pub(super) row: u32,
}

/// The hash, the place, the partition and the timestamp.
#[derive(Clone, Copy)]
pub(super) struct Entry(pub(super) [u8; Self::SIZE]);

/// No record has this timestamp, because it is no multiple of a millisecond.
const NO_TIMESTAMP: i64 = i64::MIN;

impl Hash {
    /// The `secret` stays in memory, so a scratch file tells nothing about a key.
    pub(super) fn of(name: &[u8], secret: &RandomState) -> Self {
        let mut hasher = secret.build_hasher();
        hasher.write(name);
        let first = hasher.finish();
        hasher.write_u8(0);
        Self::new(first, hasher.finish() as u32)
    }

    pub(super) fn new(first: u64, second: u32) -> Self {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&first.to_be_bytes());
        bytes[8..].copy_from_slice(&second.to_be_bytes());
        Self(bytes)
    }

    /// Runs are sorted only by this.
    pub(super) fn start(&self) -> u32 {
        u32::from_be_bytes(part(&self.0, 0))
    }
}

impl Entry {
    pub(super) const SIZE: usize = 32;

    pub(super) fn new(hash: Hash, place: Place, partition: i32, timestamp: Option<i64>) -> Self {
        let mut bytes = [0; Self::SIZE];
        bytes[..12].copy_from_slice(&hash.0);
        bytes[12..16].copy_from_slice(&place.file.to_le_bytes());
        bytes[16..20].copy_from_slice(&place.row.to_le_bytes());
        bytes[20..24].copy_from_slice(&partition.to_le_bytes());
        bytes[24..].copy_from_slice(&timestamp.unwrap_or(NO_TIMESTAMP).to_le_bytes());
        Self(bytes)
    }

    pub(super) fn start(&self) -> u32 {
        u32::from_be_bytes(part(&self.0, 0))
    }

    pub(super) fn hash(&self) -> Hash {
        Hash(part(&self.0, 0))
    }

    pub(super) fn place(&self) -> Place {
        let [file, row] = [12, 16].map(|at| u32::from_le_bytes(part(&self.0, at)));
        Place { file, row }
    }

    pub(super) fn partition(&self) -> i32 {
        i32::from_le_bytes(part(&self.0, 20))
    }

    pub(super) fn timestamp(&self) -> Option<i64> {
        Some(i64::from_le_bytes(part(&self.0, 24))).filter(|micros| *micros != NO_TIMESTAMP)
    }
}

fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the part lies within the bytes")
}
