//! Durations, sizes and times as people type them.

use kalda_env::{Clock as _, SystemClock};
use kalda_model::Capacity;
use kalda_moves::duration_ms;

use crate::consumer_groups::reset::moment::datetime_ms;

/// The value that a broker expects for a setting: for `7d` in `retention.ms`, `1GB` in `retention.bytes`, `1_000` in
/// either, or YAML's `on` in `preallocate`. Any other value stays as it is, and the broker judges it.
pub(crate) fn plain(setting: &str, value: &str) -> String {
    let has_unit = value.ends_with(char::is_alphabetic);
    let size = || Capacity::parse(value).map(|size| size.of(0).to_string());
    let converted = match setting.rsplit('.').next().unwrap_or_default() {
        "ms" if has_unit => duration_ms(value).map(|ms| ms.to_string()),
        "bytes" | "producer_byte_rate" | "consumer_byte_rate" if has_unit => size(),
        "ms" | "bytes" | "messages" | "producer_byte_rate" | "consumer_byte_rate"
            if value.contains('_') =>
        {
            value.replace('_', "").parse::<i64>().ok().map(|number| number.to_string())
        }
        "enable" | "disable" | "validation" | "preallocate" => match &*value.to_lowercase() {
            "on" | "yes" => Some("true".to_owned()),
            "off" | "no" => Some("false".to_owned()),
            _ => None,
        },
        _ => None,
    };
    converted.unwrap_or_else(|| value.to_owned())
}

/// The milliseconds since 1970 of `1h-ago`, or of `2026-03-01T12:00:00Z`. A time without a zone is in UTC.
pub(crate) fn moment_ms(text: &str) -> Option<i64> {
    if let Some(age) = text.strip_suffix("-ago") {
        return Some((SystemClock::new().wall_ms().0 - duration_ms(age)?).max(0));
    }
    let (seconds, rest) = text.split_at_checked("2026-03-01T12:00:00".len())?;
    datetime_ms(&format!("{seconds}{}{rest}", if rest.starts_with('.') { "" } else { ".000" })).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_unit_that_suits_the_setting_is_converted() {
        for (setting, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.bytes", "1.5GB", "1500000000"),
            ("segment.bytes", "1 MiB", "1048576"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "1GB", "1GB"),
            ("retention.bytes", "80%", "80%"),
            ("view.source", "7d", "7d"),
            ("retention.ms", "604_800_000", "604800000"),
            ("consumer_byte_rate", "10MB", "10000000"),
            ("preallocate", "on", "true"),
            ("balance", "on", "on"),
        ] {
            assert_eq!(plain(setting, value), expected);
        }
    }

    #[test]
    fn a_moment_is_an_age_or_a_time() {
        assert_eq!(moment_ms("1970-01-01T01:00:01+01:00"), Some(1000));
        assert!(moment_ms("2h-ago") < moment_ms("1h-ago"));
        assert_eq!([moment_ms("1h"), moment_ms("-ago"), moment_ms("17")], [None; 3]);
    }
}
