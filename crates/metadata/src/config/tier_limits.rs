//! The order of a tiered log's limits, in the settings of a topic and in the defaults of a broker.

use super::InvalidConfig;

/// The local retention that means "as the total one".
pub const AS_TOTAL: i64 = -2;
const UNLIMITED: i64 = -1;

/// The topic settings for the total limit, the local limit and the delay of the copy: by size, and by time.
pub const TIER_LIMITS: [[&str; 3]; 2] = [
    ["retention.bytes", "local.retention.bytes", "remote.copy.lag.bytes"],
    ["retention.ms", "local.retention.ms", "remote.copy.lag.ms"],
];

/// A segment is copied before it leaves the disk, and leaves the disk before it leaves the log. The names and values
/// are in the order of a row of [`TIER_LIMITS`].
///
/// # Errors
/// The limits are in another order.
pub fn check_tier_limits(
    [of_total, of_local, of_lag]: [String; 3],
    [total, local, lag]: [i64; 3],
) -> Result<(), InvalidConfig> {
    let effective = if local == AS_TOTAL { total } else { local };
    let (name, value, reason) = if total >= 0 && local == UNLIMITED {
        (of_local, local, format!("Value must not be -1 as {of_total} value is set as {total}."))
    } else if total >= 0 && local > total {
        (of_local, local, format!("Value must not be more than {of_total} property value: {total}"))
    } else if effective >= 0 && lag > effective {
        (of_lag, lag, format!("Value must not exceed {of_local} (effective value: {effective})"))
    } else {
        return Ok(());
    };
    Err(InvalidConfig { name, value: value.to_string(), reason })
}
