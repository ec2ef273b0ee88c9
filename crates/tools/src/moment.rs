//! Times as people type them, and as their programs print them.

use std::sync::LazyLock;

use kalda_env::{Clock as _, SystemClock};
use kalda_operations::units::duration_ms;
use regex_lite::Regex;
use time::OffsetDateTime;
use time::format_description::{OwnedFormatItem, parse_owned};
use time::parsing::Parsed;

/// A zone that is only an abbreviation is refused, because `CST` or `IST` mean several.
static FORMATS: LazyLock<[OwnedFormatItem; 4]> = LazyLock::new(|| {
    let rest = ":[minute][optional [:[second][optional [[first [.] [,]][subsecond]]]]]";
    let clock = format!("[first [[hour repr:12]{rest} [period]] [[hour]{rest}]]");
    let offset = "[offset_hour sign:mandatory][optional [[optional [:]][offset_minute]]]";
    let zone = format!(
        "[optional [[optional [ ]][first [[optional [GMT]]{offset}] [Z] [z] [UTC] [GMT]]]]"
    );
    let (weekday, day, month) =
        ("[weekday repr:short]", "[day padding:none]", "[month repr:short]");
    [
        // RFC 3339 and ISO 8601, and what Python and Go print.
        format!("[year]-[month]-[day][optional [[first [T] [t] [ ]]{clock}{zone}]]"),
        // `date`, and Java's `Date`.
        format!("{weekday} {month} {day} {clock}{zone} [year]"),
        // `date -R`, `date` in most languages, and JavaScript's `toUTCString`.
        format!("{weekday}[optional [,]] {day} {month} [year] {clock}{zone}"),
        // JavaScript's `toString`.
        format!("{weekday} {month} {day} [year] {clock}{zone}"),
    ]
    .map(|it| parse_owned::<2>(&it).expect("the format is valid"))
});

/// The name that Java, JavaScript and Go print after the offset of a zone. Go adds its monotonic clock.
static ZONE_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(\[.+\]| \(.+\)| ([A-Z]{3,5}|[+-]\d+)( m=\S+)?)$").expect("the pattern is valid")
});

/// The milliseconds since 1970 of an age such as `1h-ago`, or of a time.
pub(crate) fn moment_ms(text: &str) -> Option<i64> {
    match text.strip_suffix("-ago") {
        Some(age) => Some((SystemClock::new().wall_ms().0 - duration_ms(age)?).max(0)),
        None => time_ms(text),
    }
}

/// The value of `--to-datetime` in Kafka's tools, or Java's error.
pub(crate) fn datetime_ms(text: &str) -> Result<i64, String> {
    let why = || match text.contains('T') {
        true => format!("Unparseable date: \"{text}\""),
        false => "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format"
            .to_owned(),
    };
    let ms = time_ms(text).filter(|_| has_time_of_day(text));
    ms.ok_or_else(|| format!("java.text.ParseException: {}", why()))
}

/// Whether a valid time is more than a date.
pub(crate) fn has_time_of_day(text: &str) -> bool {
    text.contains(':')
}

/// A time without a zone is in UTC, and a day begins at midnight.
fn time_ms(text: &str) -> Option<i64> {
    // `date` pads the day with a space.
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    FORMATS.iter().find_map(|format| {
        let mut parsed = Parsed::new();
        let rest = str::from_utf8(parsed.parse_item(text.as_bytes(), format).ok()?).ok()?;
        let has_offset = parsed.offset_hour().is_some();
        let has_zone = has_offset || text.strip_suffix(rest)?.ends_with('Z');
        (rest.is_empty() || has_zone && ZONE_NAME.is_match(rest)).then_some(())?;
        if !has_offset {
            parsed.set_offset_hour(0)?;
        }
        if parsed.minute().is_none() {
            parsed.set_hour_24(0)?;
        }
        let time = OffsetDateTime::try_from(parsed).ok()?;
        Some(time.unix_timestamp() * 1000 + i64::from(time.millisecond()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01T12:00:00Z.
    const NOON_MS: i64 = 1_772_366_400_000;

    #[test]
    fn times_are_accepted_as_programs_print_them() {
        for (text, ms) in [
            // Python: isoformat, str, ctime and logging.
            ("2026-03-01T12:00:00.123456+00:00", 123),
            ("2026-03-01 13:00:00.123456+01:00", 123),
            ("2026-03-01 12:00:00", 0),
            ("Sun Mar  1 12:00:00 2026", 0),
            ("2026-03-01 12:00:00,250", 250),
            // Go: RFC3339Nano and String.
            ("2026-03-01T12:00:00.5Z", 500),
            ("2026-03-01 12:00:00 +0000 UTC", 0),
            ("2026-03-01 13:00:00.123456789 +0100 CET m=+0.000012345", 123),
            ("2026-03-01 16:00:00 +0400 +04", 0),
            // Java: Instant, OffsetDateTime, ZonedDateTime, Date, and Kafka's formats.
            ("2026-03-01T12:00:00.123456789Z", 123),
            ("2026-03-01T11:30-00:30", 0),
            ("2026-03-01T13:00+01:00[Europe/Berlin]", 0),
            ("2026-03-01T12:00Z[UTC]", 0),
            ("Sun Mar 01 12:00:00 UTC 2026", 0),
            ("2026-03-01T12:00:00.005", 5),
            ("2026-03-01T10:30:00.755-0130", 755),
            ("2026-03-01T14:00:00.000+02", 0),
            // JavaScript: toISOString, toString and toUTCString.
            ("2026-03-01T12:00:00.000Z", 0),
            ("Sun Mar 01 2026 13:00:00 GMT+0100 (Central European Standard Time)", 0),
            ("Sun, 01 Mar 2026 12:00:00 GMT", 0),
            // date: plain, in English, -R, -Ins and --rfc-3339.
            ("Sun Mar  1 12:00:00 UTC 2026", 0),
            ("Sun Mar  1 04:00:00 PM +04 2026", 0),
            ("Sun 01 Mar 2026 12:00:00 PM UTC", 0),
            ("Sun, 01 Mar 2026 07:00:00 -0500", 0),
            ("2026-03-01T12:00:00,001000000+00:00", 1),
            ("2026-03-01 12:00:00+00:00", 0),
        ] {
            assert_eq!(moment_ms(text), Some(NOON_MS + ms), "{text}");
            assert_eq!(datetime_ms(text), Ok(NOON_MS + ms), "{text}");
        }
        assert_eq!(moment_ms("1970-01-02"), Some(86_400_000));
        assert!(moment_ms("2h-ago").unwrap() < moment_ms("1h-ago").unwrap());
    }

    #[test]
    fn what_is_no_certain_time_is_refused() {
        for text in [
            "1h",
            "-ago",
            "17",
            "1234567890",
            "2026-02-29",
            "2026-03-01T24:00:00",
            "2026-03-01 12:00:00 CST",
            "Sun Mar  1 12:00:00 IST 2026",
            "2026-03-01T12:00[Europe/Berlin]",
            "2026-03-01T12:00:00Z tomorrow",
        ] {
            assert_eq!(moment_ms(text), None, "{text}");
        }
    }

    #[test]
    fn kafkas_tools_have_the_errors_of_java() {
        for text in ["2001-02-29T00:00:00.000", "2001-01-01T24:00:00.000", "2035-01-01Tü"] {
            let expected = format!("java.text.ParseException: Unparseable date: \"{text}\"");
            assert_eq!(datetime_ms(text), Err(expected));
        }
        assert!(datetime_ms("2035-01-01").unwrap_err().contains("does not contain a 'T'"));
    }
}
