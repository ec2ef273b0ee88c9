//! Durations and sizes as people type them, in commands, cluster files and the console.

use kalda_model::Capacity;

/// The milliseconds of a positive duration such as `30s`, `1h30m` or `2w`. A year has 365.25 days.
#[must_use]
pub fn duration_ms(text: &str) -> Option<i64> {
    humantime::parse_duration(text).ok()?.as_millis().try_into().ok().filter(|ms| *ms > 0)
}

/// The value that a broker expects for a setting: for `7d` in `retention.ms`, `1GB` in `retention.bytes`, `1_000` in
/// either, or YAML's `on` in `preallocate`. Any other value stays as it is, and the broker judges it.
#[must_use]
pub fn plain(setting: &str, value: &str) -> String {
    let has_unit = value.ends_with(char::is_alphabetic);
    // Kubernetes writes `1Gi` for `1GiB`.
    let bytes = if value.ends_with('i') { "B" } else { "" };
    let size = || Capacity::parse(&format!("{value}{bytes}")).map(|size| size.of(0).to_string());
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

/// The units that a setting takes, if what [`plain`] has returned still ends with one.
#[must_use]
pub fn missed_units(setting: &str, plain: &str) -> Option<&'static str> {
    let has_unit =
        plain.starts_with(|it: char| it.is_ascii_digit()) && plain.ends_with(char::is_alphabetic);
    match setting.rsplit('.').next().filter(|_| has_unit)? {
        "ms" => Some("a positive duration in ms, s, m, h, d, w, M or y, such as 7d"),
        "bytes" => Some("a size in kB, MB, GB or TB, or in KiB, MiB, GiB or TiB, such as 1GB"),
        _ => None,
    }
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
            ("segment.bytes", "1Gi", "1073741824"),
            ("retention.ms", "7 days", "604800000"),
            ("retention.ms", "1.5d", "129600000"),
            ("retention.ms", "1w", "604800000"),
            ("retention.ms", "1y", "31557600000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "15m", "900000"),
            ("retention.ms", "6h", "21600000"),
            ("retention.ms", "30s", "30000"),
            ("retention.ms", "0s", "0s"),
            ("retention.ms", "-1d", "-1d"),
            ("retention.ms", "400000000y", "400000000y"),
            ("flush.ms", "5ms", "5"),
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
}
