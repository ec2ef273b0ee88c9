//! Selects the segments that are merged into one. Their total size must fit into a segment.

use std::ops::Range;

use crate::config::LogConfig;

use super::plan::Source;

/// The size of an entry of the offset index in bytes.
const ENTRY_BYTES: u64 = 8;

/// Divides the sources that begin below `end` into groups.
pub(super) fn groups(
    sources: &[Source],
    end: i64,
    config: &LogConfig,
) -> impl Iterator<Item = Range<usize>> {
    let bytes_max = config.segment_bytes.min(i32::MAX as u64);
    let index_bytes = |bytes: u64| (bytes / config.index_interval_bytes.max(1) + 1) * ENTRY_BYTES;
    let sources = &sources[..sources.partition_point(|source| source.base < end)];
    let mut next = 0;
    std::iter::from_fn(move || {
        let (start, first) = (next, sources.get(next)?);
        let mut bytes = first.size;
        let fits = |source: &&Source| {
            bytes += source.size;
            bytes <= bytes_max
                && index_bytes(bytes) <= config.segment_index_bytes
                && source.end - 1 - first.base <= i64::from(i32::MAX)
        };
        next += 1 + sources[start + 1..].iter().take_while(fits).count();
        Some(start..next)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(base: i64, size: u64, end: i64) -> Source {
        Source { base, size, end }
    }

    #[test]
    fn groups_fit_into_a_segment_by_bytes_and_offsets() {
        let config = LogConfig { segment_bytes: 100, ..LogConfig::default() };
        let far = i64::from(i32::MAX);
        let sources = [
            source(0, 60, 10),
            source(10, 40, 20),
            source(20, 1, 30),
            source(30, 500, 40),
            source(40, 1, 50),
            source(50, 1, far + 41),
            source(far + 41, 1, far + 60),
        ];
        let cut = |end, config: &LogConfig| -> Vec<(usize, usize)> {
            groups(&sources, end, config).map(|run| (run.start, run.end)).collect()
        };
        let of = |end| cut(end, &config);
        assert_eq!(of(i64::MAX), [(0, 2), (2, 3), (3, 4), (4, 6), (6, 7)]);
        assert_eq!(of(15), [(0, 2)], "a partly mapped segment is rewritten too");
        assert_eq!(of(10), [(0, 1)]);
        assert_eq!(of(0), []);
        let config = LogConfig { segment_index_bytes: 8, ..config };
        assert_eq!(cut(20, &config), [(0, 2)], "less than one interval: one entry");
        let config = LogConfig { index_interval_bytes: 50, ..config };
        assert_eq!(cut(20, &config), [(0, 1), (1, 2)]);
    }
}
