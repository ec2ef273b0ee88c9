//! Random messages for tests, from a seed. Every field of the version gets a value.
//!
//! Only available with the feature `testing`. Production code must not use it.

use bytes::Bytes;
use kalda_model::Uuid;

use crate::wire::{Version, Versioned};

/// Random numbers from a seed (SplitMix64).
#[derive(Clone, Debug)]
pub struct Source {
    state: u64,
    expansion: Option<Expansion>,
    /// The place of the current entry in the long array.
    entry: Option<usize>,
    arrays: u64,
}

/// Aims a message at things that exist, and gives it one long array.
#[derive(Clone, Copy, Debug)]
pub struct Expansion {
    /// The strings: mostly the first.
    pub names: [&'static str; 2],
    /// Every id.
    pub topic_id: Uuid,
    /// Which array of the message is long, counted from 0. The others have one entry.
    pub array: u64,
    /// The length of that array.
    pub len: usize,
    /// Whether its entries have different names, or are all the same.
    pub is_distinct: bool,
}

impl Source {
    /// Creates a source from a seed.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { state: seed, expansion: None, entry: None, arrays: 0 }
    }

    /// The next number.
    pub fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end
    }
}

/// Creates random values that are valid in a version.
pub trait Fill: Sized {
    /// Returns the next value.
    fn fill(source: &mut Source, version: Version) -> Self;
}

/// A random message that is valid in `version`; `None` if it does not have this version.
#[must_use]
pub fn sample<T: Fill + Versioned>(seed: u64, version: i16) -> Option<T> {
    let version = T::SCHEMA.version(version)?;
    Some(T::fill(&mut Source::new(seed), version))
}

/// Like [`sample`], with an expansion. `None` also if the message has no such array.
#[must_use]
pub fn expanded<T: Fill + Versioned>(seed: u64, version: i16, expansion: Expansion) -> Option<T> {
    let mut source = Source { expansion: Some(expansion), ..Source::new(seed) };
    let message = T::fill(&mut source, T::SCHEMA.version(version)?);
    (source.arrays > expansion.array).then_some(message)
}

macro_rules! integers {
    ($($number:ty),*) => {$(
        impl Fill for $number {
            fn fill(source: &mut Source, _: Version) -> Self {
                match source.expansion {
                    Some(_) => [0_i64, 0, 0, 1, 2, 4, -1][source.below(7) as usize] as Self,
                    None => source.next_u64() as Self,
                }
            }
        }
    )*};
}

integers!(i8, i16, i32, i64, u16, u32);

impl Fill for f64 {
    fn fill(source: &mut Source, _: Version) -> Self {
        source.below(1 << 40) as Self / 1024.0
    }
}

impl Fill for bool {
    fn fill(source: &mut Source, _: Version) -> Self {
        source.below(2) == 1
    }
}

impl Fill for Uuid {
    fn fill(source: &mut Source, _: Version) -> Self {
        if let Some(expansion) = source.expansion {
            return expansion.topic_id;
        }
        Self(u128::from(source.next_u64()) << 64 | u128::from(source.next_u64()))
    }
}

impl Fill for String {
    fn fill(source: &mut Source, _: Version) -> Self {
        const LETTERS: [char; 8] = ['a', 'Z', '0', '.', '_', '-', 'õ', '鐵'];
        if let Some(Expansion { names: [name, other], is_distinct, .. }) = source.expansion {
            return match (source.below(8), source.entry) {
                (0, None) => name.repeat(1000),
                (1 | 2, _) => other.to_owned(),
                (_, Some(entry)) if is_distinct => format!("{name}{entry}"),
                _ => name.to_owned(),
            };
        }
        let length = source.below(12);
        (0..length).map(|_| LETTERS[source.below(8) as usize]).collect()
    }
}

impl Fill for Bytes {
    fn fill(source: &mut Source, _: Version) -> Self {
        // Sometimes long enough for a compact length of two bytes.
        let length = if source.below(8) == 0 { 200 } else { source.below(20) };
        (0..length).map(|_| source.next_u64() as u8).collect()
    }
}

impl<T: Fill> Fill for Vec<T> {
    fn fill(source: &mut Source, version: Version) -> Self {
        let Some(expansion) = source.expansion else {
            let length = source.below(4);
            return (0..length).map(|_| T::fill(source, version)).collect();
        };
        let is_long = source.entry.is_none() && source.arrays == expansion.array;
        source.arrays += u64::from(source.entry.is_none());
        if !is_long {
            return vec![T::fill(source, version)];
        }
        let entry = |entry| T::fill(&mut Source { entry: Some(entry), ..source.clone() }, version);
        (0..expansion.len).map(entry).collect()
    }
}

impl<T: Fill> Fill for Option<T> {
    fn fill(source: &mut Source, version: Version) -> Self {
        (source.below(4) != 0).then(|| T::fill(source, version))
    }
}
