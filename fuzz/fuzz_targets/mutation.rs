//! Mutations that begin with valid inputs, so that a target needs no stored corpus.

use std::ops::Range;

use kalda_env::{Rng as _, SeededRng};

/// Separates the parts of an input.
const SEPARATOR: &[u8] = b"<=>";
/// Numbers at which sums and differences overflow.
const EXTREMES: [i128; 12] = [
    0,
    1,
    -1,
    i32::MIN as i128,
    i32::MAX as i128,
    u32::MAX as i128,
    1 << 26,
    1 << 62,
    i64::MIN as i128,
    i64::MAX as i128 - 1,
    i64::MAX as i128,
    u64::MAX as i128,
];

/// The parts of an input.
#[allow(dead_code, reason = "some targets have only one part")]
pub fn split(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some(at) = input.windows(SEPARATOR.len()).position(|it| it == SEPARATOR) {
        parts.push(&input[..at]);
        input = &input[at + SEPARATOR.len()..];
    }
    parts.push(input);
    parts
}

/// An input with a first byte and these parts.
pub fn join(choice: u8, parts: &[impl AsRef<[u8]>]) -> Vec<u8> {
    [vec![choice], Vec::from_iter(parts.iter().map(AsRef::as_ref)).join(SEPARATOR)].concat()
}

/// Changes the first `size` bytes of `data`, or a sample in their place. Returns the new size.
pub fn mutate(samples: &[Vec<u8>], data: &mut [u8], size: usize, max: usize, seed: u32) -> usize {
    let rng = SeededRng::new(seed.into());
    let below = |bound: usize| rng.below(bound as u64) as usize;
    let is_sample = size < 9 || below(8) == 0;
    if !is_sample && below(3) > 0 {
        return libfuzzer_sys::fuzzer_mutate(data, size, max);
    }
    let mut input = if is_sample { &samples[below(samples.len())] } else { &data[..size] }.to_vec();
    let (number, len) = (EXTREMES[below(EXTREMES.len())], input.len());
    let decimals = decimals(&input);
    match below(8) {
        0 | 1 => input[below(len - 7)..][..8].copy_from_slice(&(number as i64).to_be_bytes()),
        2 => input[below(len - 3)..][..4].copy_from_slice(&(number as i32).to_be_bytes()),
        3..=6 if !decimals.is_empty() => {
            input.splice(decimals[below(decimals.len())].clone(), number.to_string().into_bytes());
        }
        _ => {}
    }
    input.truncate(max);
    data[..input.len()].copy_from_slice(&input);
    input.len()
}

/// The places of the decimal numbers that are no part of a word.
fn decimals(text: &[u8]) -> Vec<Range<usize>> {
    let (mut places, mut start) = (Vec::new(), 0);
    for word in text.split(|byte| !byte.is_ascii_alphanumeric()) {
        if !word.is_empty() && word.iter().all(u8::is_ascii_digit) {
            places.push(start..start + word.len());
        }
        start += word.len() + 1;
    }
    places
}

/// Makes the fuzzer start from the inputs that a function returns.
macro_rules! start_from {
    ($samples:path) => {
        static SAMPLES: std::sync::LazyLock<Vec<Vec<u8>>> = std::sync::LazyLock::new($samples);

        libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
            $crate::mutation::mutate(&SAMPLES, data, size, max, seed)
        });
    };
}
pub(crate) use start_from;
