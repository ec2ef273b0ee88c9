//! Times and durations as text, with seconds and nanoseconds.

use kalda_json::Value;
use kalda_model::WallMs;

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
    let (local, rest) = text.split_at_checked("2026-01-01T00:00:00".len())?;
    let (part, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
    let numbers = |text: &str| {
        text.split(['-', 'T', ':'])
            .map(|it| it.parse::<u16>().ok().map(i64::from))
            .collect::<Option<Vec<_>>>()
    };
    let [year, month, day, hours, minutes, seconds] = numbers(local)?[..] else { return None };
    // Years begin in March, so that a leap day is the last one.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days =
        year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    let seconds = ((days * 24 + hours) * 60 + minutes) * 60 + seconds;
    let ahead = match (&zone[..1], numbers(&zone[1..]).as_deref()) {
        _ if zone == "Z" => 0,
        ("+", Some([hours, minutes])) => hours * 60 + minutes,
        ("-", Some([hours, minutes])) => -hours * 60 - minutes,
        _ => return None,
    };
    let [0, nanos] = parse_duration(&format!("0{part}s"))? else { return None };
    // A day that does not exist is printed as another one.
    (clock(seconds)? == local).then_some([seconds - ahead * 60, nanos])
}

/// The microseconds since 1970. A time without a zone, as Python writes it, counts as UTC.
pub(crate) fn parse_micros(text: &str) -> Option<i64> {
    let [seconds, nanos] = parse_timestamp(text).or_else(|| {
        let text = text.to_ascii_uppercase().replacen(' ', "T", 1);
        parse_timestamp(&text).or_else(|| parse_timestamp(&format!("{text}Z")))
    })?;
    Some(seconds * 1_000_000 + nanos / 1000)
}

/// The days since 1970.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    Some(parse_timestamp(&format!("{text}T00:00:00Z"))?[0] / 86_400)
}

pub(crate) fn parse_duration(text: &str) -> Option<[i64; 2]> {
    let (digits, places) = json::to_decimal(&Value::from(text.strip_suffix('s')?)).ok()?;
    let nanos = digits.checked_mul(10_i128.pow(9_u32.checked_sub(places)?))?;
    Some([(nanos / NANOS).try_into().ok()?, (nanos % NANOS) as i64])
}
