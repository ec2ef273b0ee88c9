//! What the index knows about one name of a row's key.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use crate::latest::Age;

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

/// The hash, the place and the age.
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
    pub(super) const SIZE: usize = 40;

    pub(super) fn new(hash: Hash, place: Place, age: Age) -> Self {
        let mut bytes = [0; Self::SIZE];
        bytes[..12].copy_from_slice(&hash.0);
        bytes[12..16].copy_from_slice(&place.file.to_le_bytes());
        bytes[16..20].copy_from_slice(&place.row.to_le_bytes());
        bytes[20..24].copy_from_slice(&age.place.0.to_le_bytes());
        bytes[24..32].copy_from_slice(&age.timestamp.unwrap_or(NO_TIMESTAMP).to_le_bytes());
        // No position is negative, which leaves a bit for the tombstone and a number for no position.
        let position = age.position.map_or(0, |position| position.cast_unsigned().wrapping_add(1));
        bytes[32..].copy_from_slice(&(position << 1 | u64::from(age.is_tombstone)).to_le_bytes());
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

    pub(super) fn age(&self) -> Age {
        let last = u64::from_le_bytes(part(&self.0, 32));
        Age {
            place: (i32::from_le_bytes(part(&self.0, 20)), -1),
            timestamp: Some(i64::from_le_bytes(part(&self.0, 24)))
                .filter(|micros| *micros != NO_TIMESTAMP),
            position: (last >> 1).checked_sub(1).map(u64::cast_signed),
            is_tombstone: last & 1 == 1,
        }
    }
}

fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("the part lies within the bytes")
}
