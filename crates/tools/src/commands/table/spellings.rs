//! Times, bytes and arrays as PostgreSQL, MySQL and DuckDB print them. Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use time::{Date, Month};

const DAY_MICROS: i64 = 86_400_000_000;
/// The calendar repeats after 400 years. The crate `time` knows only years with four digits.
const CYCLE_DAYS: i64 = 146_097;
const JULIAN_1970: i64 = 2_440_588;
/// What a table has for `infinity`.
const INFINITE_DAYS: i64 = i32::MAX as i64;

/// The days since 1970 of `2026-03-01`, `0044-03-15 BC` or `infinity`.
pub(super) fn day(text: &str) -> Option<i64> {
    infinite(text)
        .map(|sign| sign * INFINITE_DAYS)
        .or_else(|| day_and_rest(text).filter(|it| it.1.is_empty()).map(|it| it.0))
}

/// The microseconds since 1970 of such a day with its time, which has an offset only if it `has_zone`.
pub(super) fn moment(text: &str, has_zone: bool) -> Option<i64> {
    if let Some(sign) = infinite(text) {
        return Some(sign * i64::MAX);
    }
    let (days, rest) = day_and_rest(text)?;
    let rest = rest.strip_prefix([' ', 'T'])?;
    let (time, zone) =
        rest.split_at(rest.bytes().position(|byte| b"+-Z".contains(&byte)).unwrap_or(rest.len()));
    let offset = match zone.len() {
        0 if !has_zone => 0,
        1 if has_zone && zone == "Z" => 0,
        3 | 6 | 9 if has_zone => clock(zone)?,
        _ => return None,
    };
    days.checked_mul(DAY_MICROS)?
        .checked_add(clock(time).filter(|_| time.get(2..3) == Some(":"))? - offset)
}

/// The microseconds of `12:00:00.5`, `-838:59:59` or `3 days 00:00:01.5`.
pub(super) fn duration(text: &str) -> Option<i64> {
    match text.split_once(" day") {
        None => clock(text).filter(|_| text.contains(':')),
        Some((days, rest)) => {
            let rest = rest.trim_start_matches(['s', ' ']);
            let micros = if rest.is_empty() { 0 } else { clock(rest)? };
            days.parse::<i64>().ok()?.checked_mul(DAY_MICROS)?.checked_add(micros)
        }
    }
}

pub(super) fn show_day(days: i64) -> String {
    if days.abs() >= INFINITE_DAYS {
        return if days < 0 { "-infinity" } else { "infinity" }.to_owned();
    }
    let date = Date::from_julian_day((days.rem_euclid(CYCLE_DAYS) + JULIAN_1970) as i32)
        .expect("it is before 2371");
    let year = i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS);
    format!("{year:04}-{:02}-{:02}", u8::from(date.month()), date.day())
}

pub(super) fn show_moment(micros: i64, has_zone: bool) -> String {
    if micros.unsigned_abs() >= i64::MAX.unsigned_abs() {
        return show_day(micros.signum() * INFINITE_DAYS);
    }
    let (day, rest) = (show_day(micros.div_euclid(DAY_MICROS)), micros.rem_euclid(DAY_MICROS));
    let (seconds, part) = (rest / 1_000_000, format!(".{:06}", rest % 1_000_000));
    let (part, zone) =
        (part.trim_end_matches('0').trim_end_matches('.'), if has_zone { "Z" } else { "" });
    format!("{day}T{:02}:{:02}:{:02}{part}{zone}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// The bytes of `\x00ff`, of MySQL's `0x00FF` and `base64:type252:AP8=`, of DuckDB's `\x00\xFFa`, or of a plain text.
pub(super) fn bytes(text: &str) -> Vec<u8> {
    let digits = text.strip_prefix("\\x").or_else(|| text.strip_prefix("0x"));
    let base64 = || {
        STANDARD.decode(text.strip_prefix("base64:type")?.split_once(':')?.1.replace('\n', "")).ok()
    };
    digits.and_then(|digits| hex::decode(digits).ok()).or_else(base64).unwrap_or_else(|| {
        let mut parts = text.split("\\x");
        let mut all = Vec::from(parts.next().unwrap_or_default());
        for part in parts {
            match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
                Some(byte) => all.extend([byte].into_iter().chain(part[2..].bytes())),
                None => all.extend(b"\\x".iter().copied().chain(part.bytes())),
            }
        }
        all
    })
}

/// The elements of PostgreSQL's `{a,NULL,"b,c"}` or DuckDB's `[a, NULL, 'b,c']`. An inner array stays one text.
pub(super) fn elements(text: &str) -> Option<Vec<Option<String>>> {
    let (quote, inner) = match text.strip_prefix('{') {
        Some(rest) => ('"', rest.strip_suffix('}')?),
        None => ('\'', text.strip_prefix('[')?.strip_suffix(']')?),
    };
    let (mut all, mut own, mut depth) = (Vec::new(), String::new(), 0);
    let (mut is_open, mut is_quoted) = (false, false);
    let mut letters = inner.chars().chain((!inner.is_empty()).then_some(','));
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if is_open => own.extend(letters.next()),
            _ if letter == quote && depth == 0 => (is_open, is_quoted) = (!is_open, true),
            _ if is_open => own.push(letter),
            ' ' if own.is_empty() => {}
            ',' if depth == 0 => {
                let is_null = !std::mem::take(&mut is_quoted) && own == "NULL";
                all.push((!is_null).then_some(std::mem::take(&mut own)));
            }
            _ => {
                let brackets = if quote == '"' { ['{', '}'] } else { ['[', ']'] };
                depth += i32::from(letter == brackets[0]) - i32::from(letter == brackets[1]);
                own.push(letter);
            }
        }
    }
    own.is_empty().then_some(all)
}

fn infinite(text: &str) -> Option<i64> {
    match text {
        "infinity" => Some(1),
        "-infinity" => Some(-1),
        _ => None,
    }
}

/// A year has at least four digits, or else the day or the month comes first.
fn day_and_rest(text: &str) -> Option<(i64, &str)> {
    let before_christ = text.strip_suffix(" BC");
    let (year, rest) = before_christ
        .unwrap_or(text)
        .split_once('-')
        .filter(|(year, _)| (4..8).contains(&year.len()))?;
    let (month, day) = (number(rest.get(..2)?)?, number(rest.get(2..5)?.strip_prefix('-')?)?);
    let year = if before_christ.is_some() { 1 - number(year)? } else { number(year)? };
    let date = Date::from_calendar_date(
        year.rem_euclid(400) as i32,
        Month::try_from(month as u8).ok()?,
        day as u8,
    )
    .ok()?;
    Some((
        i64::from(date.to_julian_day()) - JULIAN_1970 + year.div_euclid(400) * CYCLE_DAYS,
        &rest[5..],
    ))
}

/// Hours with an optional sign, which minutes and seconds may follow.
fn clock(text: &str) -> Option<i64> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let mut parts = whole.split(':');
    let mut seconds = number(parts.next()?)?;
    for _ in 0..2 {
        seconds =
            seconds * 60 + parts.next().map_or(Some(0), number).filter(|count| *count < 60)?;
    }
    // A table has no nanoseconds.
    let micros = number(part)? * 10_i64.pow(9 - part.len() as u32) / 1000;
    parts.next().is_none().then_some(sign * (seconds * 1_000_000 + micros))
}

fn number(digits: &str) -> Option<i64> {
    let add = |all: i64, byte: u8| byte.is_ascii_digit().then(|| all * 10 + i64::from(byte - b'0'));
    (1..=9).contains(&digits.len()).then(|| digits.bytes().try_fold(0, add))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_keep_their_meaning() {
        for (text, has_zone, shown) in [
            ("2026-03-01 12:00:00.5+05:30", true, Some("2026-03-01T06:30:00.5Z")),
            ("1969-12-31T23:59:59.999-01", true, Some("1970-01-01T00:59:59.999Z")),
            ("0044-03-15 00:00:00+00 BC", true, Some("-043-03-15T00:00:00Z")),
            ("12026-01-01 00:00", false, Some("12026-01-01T00:00:00")),
            ("-infinity", false, Some("-infinity")),
            ("2026-03-01 12:00:00", true, None),
            ("2026-03-01 12:00:00Z", false, None),
            ("2026-02-29 12:00:00", false, None),
            ("01-03-2026 12:00:00", false, None),
        ] {
            assert_eq!(
                moment(text, has_zone).map(|it| show_moment(it, has_zone)).as_deref(),
                shown,
                "{text}"
            );
        }
        assert_eq!(
            ["1969-12-31", "infinity", "1970-01-01 x"].map(day),
            [Some(-1), Some(INFINITE_DAYS), None]
        );
        let durations = ["-00:00:01.5", "1 day -24:00:00", "2 days", "1 mon", "7"].map(duration);
        assert_eq!(durations, [Some(-1_500_000), Some(0), Some(2 * DAY_MICROS), None, None]);
    }

    #[test]
    fn bytes_and_arrays_are_read_as_each_database_prints_them() {
        for text in ["\\x00ff61", "0x00FF61", "base64:type252:AP9h", "\\x00\\xFFa"] {
            assert_eq!(bytes(text), b"\0\xffa", "{text}");
        }
        let expected =
            [Some("a b"), None, Some("NULL"), Some(",'\"")].map(|it| it.map(str::to_owned));
        for text in [r#"{"a b",NULL,"NULL",",'\""}"#, r#"[a b, NULL, 'NULL', ',\'"']"#] {
            assert_eq!(elements(text).unwrap(), expected, "{text}");
        }
        assert_eq!([elements("{}"), elements("{\"a}")], [Some(Vec::new()), None]);
        assert_eq!(elements("{{1,2},{3,4}}").unwrap().len(), 2);
    }
}
