//! Times and durations as text, with seconds and nanoseconds.

use kalda_json::Json;
use kalda_model::WallMs;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::{Style, json};

const NANOS: i128 = 1_000_000_000;

pub(crate) fn timestamp(seconds: i64, nanos: i64, style: Style) -> Option<String> {
    let part =
        if nanos == 0 && style == Style::Readable { ".000".to_owned() } else { fraction(nanos) };
    Some(format!("\"{}{part}Z\"", clock(seconds)?))
}

pub(crate) fn duration(seconds: i64, nanos: i64) -> String {
    let minus = if seconds < 0 || nanos < 0 { "-" } else { "" };
    format!("\"{minus}{}{}s\"", seconds.unsigned_abs(), fraction(nanos))
}

fn clock(seconds: i64) -> Option<String> {
    Some(WallMs(seconds.checked_mul(1000)?).as_text().split(',').next()?.replace(' ', "T"))
}

/// Has 0, 3, 6 or 9 digits.
fn fraction(nanos: i64) -> String {
    format!(".{:09}", nanos.unsigned_abs()).trim_end_matches("000").trim_end_matches('.').to_owned()
}

/// The seconds and nanoseconds of a time in RFC 3339.
pub(crate) fn parse_timestamp(text: &str) -> Option<[i64; 2]> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some([time.unix_timestamp(), time.nanosecond().into()])
}

/// The microseconds since 1970. A time without a zone, as Python writes it, counts as UTC.
pub(crate) fn parse_micros(text: &str) -> Option<i64> {
    let [seconds, nanos] =
        parse_timestamp(text).or_else(|| parse_timestamp(&format!("{text}Z")))?;
    Some(seconds * 1_000_000 + nanos / 1000)
}

/// The days since 1970.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    Some(parse_timestamp(&format!("{text}T00:00:00Z"))?[0] / 86_400)
}

pub(crate) fn parse_duration(text: &str) -> Option<[i64; 2]> {
    let (digits, places) = json::to_decimal(Json::String(text.strip_suffix('s')?)).ok()?;
    let nanos = digits.checked_mul(10_i128.pow(9_u32.checked_sub(places)?))?;
    Some([(nanos / NANOS).try_into().ok()?, (nanos % NANOS) as i64])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_programs_print_them() {
        for text in [
            "1970-01-01T00:00:01.5Z",
            "1970-01-01t00:00:01.500000000z",
            "1970-01-01 01:00:01.500000+01:00",
            "1970-01-01 00:00:01.5",
        ] {
            assert_eq!(parse_micros(text), Some(1_500_000), "{text}");
        }
        assert_eq!(parse_timestamp("1969-12-31T23:59:59.25Z"), Some([-1, 250_000_000]));
        assert_eq!([parse_date("1969-12-30"), parse_date("2023-02-29")], [Some(-2), None]);
        assert_eq!([parse_micros("1970-01-01"), parse_micros("1970-01-01T24:00:00Z")], [None; 2]);
    }
}
