//! The lag of a group, as the tools and the console show it.

/// The lag of a group from those of its partitions. Unknown if it has none: a group that has never
/// committed is not up to date.
pub fn total(lags: impl IntoIterator<Item = i64>) -> Option<i64> {
    lags.into_iter().reduce(|sum, lag| sum + lag)
}
