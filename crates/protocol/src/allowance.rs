//! Limits what the entries of a request may cost, because an entry of one byte becomes a struct and a response.

use std::cell::Cell;

use crate::DecodeError;

/// What an entry of an array costs its receiver, in bytes, without copies of strings.
const ENTRY_BYTES: usize = 256;

#[derive(Clone, Copy)]
struct Allowance {
    bytes_max: usize,
    bytes: usize,
    /// A handler may copy a name for each entry below it.
    longest_string: usize,
}

thread_local! {
    static ALLOWANCE: Cell<Option<Allowance>> = const { Cell::new(None) };
}

/// Runs `decode`, which fails as soon as its entries would cost more than `bytes_max`.
///
/// # Errors
/// Those of `decode`.
pub fn decode_within<T>(
    bytes_max: usize,
    decode: impl FnOnce() -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let before = ALLOWANCE.replace(Some(Allowance { bytes_max, bytes: 0, longest_string: 0 }));
    let _restored = std::mem::DropGuard::new(before, |before| ALLOWANCE.set(before));
    decode()
}

#[inline]
pub(crate) fn on_string(len: usize) {
    let longer = |it: Allowance| Allowance { longest_string: it.longest_string.max(len), ..it };
    ALLOWANCE.set(ALLOWANCE.get().map(longer));
}

#[inline]
pub(crate) fn on_array(len: usize) -> Result<(), DecodeError> {
    let Some(mut allowance) = ALLOWANCE.get() else { return Ok(()) };
    let cost = len.saturating_mul(ENTRY_BYTES + allowance.longest_string);
    allowance.bytes = allowance.bytes.saturating_add(cost);
    ALLOWANCE.set(Some(allowance));
    match allowance.bytes <= allowance.bytes_max {
        true => Ok(()),
        false => Err(DecodeError::TooManyEntries { bytes_max: allowance.bytes_max }),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::Message as _;
    use crate::messages::describe_producers::{DescribeProducersRequest, TopicRequest};

    #[test]
    fn entries_cost_more_below_a_long_name() {
        let is_decoded = |name_len, partitions| {
            let (name, partition_indexes) = ("t".repeat(name_len), vec![0; partitions]);
            let topics = vec![TopicRequest { name, partition_indexes }];
            let mut bytes = BytesMut::new();
            DescribeProducersRequest { topics }.encode(&mut bytes, 0).unwrap();
            let decode = || DescribeProducersRequest::decode(&mut bytes.clone().freeze(), 0);
            assert!(decode().is_ok(), "there is no limit outside");
            decode_within(1 << 20, decode).is_ok()
        };
        assert!(is_decoded(5, 4000) && is_decoded(30_000, 30));
        assert!(!is_decoded(5, 5000) && !is_decoded(30_000, 40));
    }
}
