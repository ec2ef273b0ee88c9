//! Random numbers from a seed, and tests that run many seeds.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::Rng;

const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The splitmix64 generator. Equal seeds give equal numbers.
#[derive(Debug)]
pub struct SeededRng(AtomicU64);

impl SeededRng {
    /// A generator that starts at `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed))
    }

    /// The next 64 random bits.
    pub fn next(&self) -> u64 {
        let mut z = self.0.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&self, low: i64, high: i64) -> i64 {
        let count = high.abs_diff(low) + 1;
        low.saturating_add_unsigned(self.below(count))
    }

    /// An index into a slice of `len` elements, or 0 if it is empty.
    pub fn index(&self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap_or(0)
    }

    /// True in `percent` of 100 calls, on average.
    pub fn percent(&self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

impl Rng for SeededRng {
    fn fill(&self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let drawn = self.next().to_be_bytes();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
    }

    fn below(&self, bound: u64) -> u64 {
        self.next().checked_rem(bound).unwrap_or(0)
    }
}

/// How many of `count` seeds or cases a test runs. Without optimisation each takes eight times as long, so the full level
/// runs the rest.
#[must_use]
pub const fn affordable(count: u32) -> u32 {
    if cfg!(debug_assertions) { count.div_ceil(8) } else { count }
}

/// The seeds that a simulation runs, from its environment variables:
///
/// - `KALDA_SEEDS`: the number of seeds.
/// - `KALDA_FIRST_SEED`: the first one.
/// - `KALDA_SEED`: one seed only, whose events are printed.
#[derive(Clone, Debug)]
pub struct Seeds {
    /// The seeds to run.
    pub range: Range<u64>,
    /// Whether to print the events.
    pub is_verbose: bool,
}

impl Seeds {
    /// Reads the environment. Without variables, the seeds are `0..count`.
    ///
    /// # Panics
    ///
    /// If a variable is not a number.
    #[must_use]
    pub fn from_env(count: u64) -> Self {
        if let Some(seed) = number("KALDA_SEED") {
            return Self { range: seed..seed + 1, is_verbose: true };
        }
        let first = number("KALDA_FIRST_SEED").unwrap_or(0);
        let count = number("KALDA_SEEDS").unwrap_or(count);
        Self { range: first..first + count, is_verbose: false }
    }
}

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

/// Prints the command that repeats a seed if the test panics before this value is dropped.
#[derive(Debug)]
pub struct Replay {
    /// The seed that runs.
    pub seed: u64,
    /// The command, which reads `KALDA_SEED`.
    pub command: &'static str,
}

impl Drop for Replay {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("KALDA_SEED={} {}", self.seed, self.command);
        }
    }
}
