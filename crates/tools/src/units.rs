//! Durations, sizes and times as people type them.

use kalda_env::{Clock as _, SystemClock};
use kalda_moves::duration_ms;
pub(crate) use kalda_moves::units::plain;

use crate::kafka::consumer_groups::reset::moment::datetime_ms;

/// The milliseconds since 1970 of `1h-ago`, or of `2026-03-01T12:00:00Z`. A time without a zone is in UTC.
pub(crate) fn moment_ms(text: &str) -> Option<i64> {
    if let Some(age) = text.strip_suffix("-ago") {
        return Some((SystemClock::new().wall_ms().0 - duration_ms(age)?).max(0));
    }
    // A day begins at midnight.
    let text = if text.len() == "2026-03-01".len() { &format!("{text}T00:00:00") } else { text };
    let (seconds, rest) = text.split_at_checked("2026-03-01T12:00:00".len())?;
    datetime_ms(&format!("{seconds}{}{rest}", if rest.starts_with('.') { "" } else { ".000" })).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_an_age_or_a_time() {
        assert_eq!(moment_ms("1970-01-01T01:00:01+01:00"), Some(1000));
        assert_eq!([moment_ms("1970-01-02"), moment_ms("1234567890")], [Some(86_400_000), None]);
        assert!(moment_ms("2h-ago") < moment_ms("1h-ago"));
        assert_eq!([moment_ms("1h"), moment_ms("-ago"), moment_ms("17")], [None; 3]);
    }
}
