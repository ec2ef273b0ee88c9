//! Parses ISO 8601 times, as Java does.

const DAY_MS: i64 = 86_400_000;

/// The milliseconds since 1970 of `2017-08-04T00:00:00.000`, in UTC unless an offset such as `Z`,
/// `+02`, `+0200` or `+02:00` follows.
pub(crate) fn datetime_ms(text: &str) -> Result<i64, String> {
    let Some((date, time)) = text.split_once('T') else {
        return Err(
            "java.text.ParseException: Error parsing timestamp. It does not contain a 'T' according to ISO8601 format"
                .to_owned(),
        );
    };
    let unparseable = || format!("java.text.ParseException: Unparseable date: \"{text}\"");
    let days = days_of(date).ok_or_else(unparseable)?;
    let (time, offset_ms) = match time.find(['Z', '+', '-']) {
        Some(at) => (&time[..at], zone_ms(&time[at..]).ok_or_else(unparseable)?),
        None => (time, 0),
    };
    let of_day = of_day_ms(time).ok_or_else(unparseable)?;
    Ok(days * DAY_MS + of_day - offset_ms)
}

/// A number with exactly `count` digits.
fn digits(text: &str, count: usize) -> Option<i64> {
    let fits = text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    if fits { text.parse().ok() } else { None }
}

fn days_of(date: &str) -> Option<i64> {
    let mut parts = date.split('-');
    let (year, month, day) = (parts.next()?, parts.next()?, parts.next()?);
    let (year, month, day) = (digits(year, 4)?, digits(month, 2)?, digits(day, 2)?);
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let length = match month {
        2 => 28 + i64::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => return None,
    };
    if parts.next().is_some() || !(1..=length).contains(&day) {
        return None;
    }
    Some(kalda_model::days_since_1970([year, month, day]))
}

fn of_day_ms(time: &str) -> Option<i64> {
    let (clock, millis) = time.split_once('.')?;
    let mut parts = clock.split(':');
    let (hours, minutes, seconds) = (parts.next()?, parts.next()?, parts.next()?);
    let (hours, minutes, seconds) = (digits(hours, 2)?, digits(minutes, 2)?, digits(seconds, 2)?);
    let is_time = hours < 24 && minutes < 60 && seconds < 60 && parts.next().is_none();
    let millis = digits(millis, 3)?;
    is_time.then_some(((hours * 60 + minutes) * 60 + seconds) * 1000 + millis)
}

fn zone_ms(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let plain = zone.get(1..)?.replace(':', "");
    let (hours, minutes) = match plain.len() {
        2 => (digits(&plain, 2)?, 0),
        4 => (digits(&plain[..2], 2)?, digits(&plain[2..], 2)?),
        _ => return None,
    };
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes) * 60_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datetimes_are_parsed_as_in_java() {
        assert_eq!(datetime_ms("1970-01-02T00:00:01.005"), Ok(DAY_MS + 1005));
        assert_eq!(datetime_ms("2026-11-20T23:23:50.755Z"), Ok(1_795_217_030_755));
        assert_eq!(datetime_ms("2026-11-21T01:23:50.755+02:00"), Ok(1_795_217_030_755));
        assert_eq!(datetime_ms("2026-11-20T21:53:50.755-0130"), Ok(1_795_217_030_755));
        assert_eq!(datetime_ms("2000-02-29T00:00:00.000+00"), Ok(951_782_400_000));
        for text in ["2001-02-29T00:00:00.000", "2001-01-01T24:00:00.000", "2001-01-01T00:00:00"] {
            let expected = format!("java.text.ParseException: Unparseable date: \"{text}\"");
            assert_eq!(datetime_ms(text), Err(expected));
        }
        assert!(datetime_ms("2035-01-01").unwrap_err().contains("does not contain a 'T'"));
        assert!(datetime_ms("2035-01-01Tü").is_err());
    }
}
