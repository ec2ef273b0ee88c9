//! Turns the text of a cell or a key into the JSON that its place in a schema takes. Pure.
//!
//! A text with two meanings, such as `1.234` or `01/02/2026`, is refused until an option settles it.

use std::sync::LazyLock;

use kalda_inspect::schemas::{Slot, Takes};
use regex_lite::Regex;
use serde_json::value::RawValue;
use serde_json::{Number, json};

use crate::csv_file::unshortened;
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;

/// What can stand between groups of three digits, beside the point and the comma.
const GROUP_SIGNS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

static DAY: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(?:(\d{4})(\d\d)(\d\d)|(\d{1,4})[-/.](\d\d?)[-/.](\d{1,4}))(?:(?:T|,? +)(.+))?$")
        .expect("the pattern is valid")
});
/// `8 Jan 2026`, `08-JAN-2026` and `Thursday, January 8th, 2026`.
static NAMED_DAY: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)^(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? +)?(?:(\d\d?)\.?[- ]([a-z]{3,})\.?|([a-z]{3,})\.? (\d\d?)(?:st|nd|rd|th)?),?[- ](\d{4})(.*)$")
        .expect("the pattern is valid")
});
static CLOCK: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)^(\d\d?):([0-5]\d)(?::([0-5]\d)(?:[.,](\d{1,9}))?)? ?([ap]m)? ?(.*)$")
        .expect("the pattern is valid")
});
static ZONE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?$").expect("the pattern is valid")
});

/// How a file writes its values, as far as the user has said it.
#[derive(Clone, Default)]
pub(in crate::commands) struct Notation {
    decimal_sign: Option<char>,
    order: Option<Order>,
    /// As in RFC 3339.
    zone: Option<String>,
    null: Option<String>,
    /// Whether the file may come from a country where a point separates thousands.
    pub(super) may_group_with_points: bool,
}

/// What comes first in a date that ends with the year.
#[derive(Clone, Copy)]
enum Order {
    Day,
    Month,
}

/// A date with an optional time, in the parts of RFC 3339.
struct Moment {
    day: String,
    clock: String,
    zone: Option<String>,
}

impl Notation {
    pub(in crate::commands) fn of(parsed: &Parsed) -> Outcome<Self> {
        let zone = parsed.value("zone")?.map(|text| {
            zone(text).ok_or_else(|| Failure::usage("--zone takes UTC or an offset such as +01:00"))
        });
        Ok(Self {
            decimal_sign: match parsed.value("decimal")? {
                None => None,
                Some("point" | ".") => Some('.'),
                Some("comma" | ",") => Some(','),
                Some(_) => return Err(Failure::usage("--decimal takes point or comma")),
            },
            order: match parsed.value("dates")? {
                None => None,
                Some("dmy") => Some(Order::Day),
                Some("mdy") => Some(Order::Month),
                Some(_) => return Err(Failure::usage("--dates takes dmy or mdy")),
            },
            zone: zone.transpose()?,
            null: parsed.value("null-cell")?.map(str::to_owned),
            may_group_with_points: false,
        })
    }

    /// The JSON of a cell, or `None` to leave its field out. An error continues a sentence about the cell.
    pub(in crate::commands) fn json(
        &self,
        cell: &str,
        slot: &Slot,
    ) -> Result<Option<String>, String> {
        let mut json = Vec::new();
        self.write(cell, slot, &mut json)?;
        Ok(String::from_utf8(json).ok().filter(|json| !json.is_empty()))
    }

    /// Appends the same to `out`.
    pub(super) fn write(&self, cell: &str, slot: &Slot, out: &mut Vec<u8>) -> Result<(), String> {
        if slot.takes.contains(&Takes::Text)
            && !self.is_null(cell)
            && !(cell.is_empty() && slot.is_nullable)
        {
            return serde_json::to_writer(out, cell).map_err(|error| error.to_string());
        }
        self.converted(cell.trim(), slot)
            .map(|json| out.extend(json.unwrap_or_default().as_bytes()))
    }

    fn converted(&self, text: &str, slot: &Slot) -> Result<Option<String>, String> {
        if self.is_null(text) || text.is_empty() {
            return match slot {
                Slot { is_nullable: true, .. } => Ok(Some("null".to_owned())),
                Slot { is_optional: true, .. } => Ok(None),
                _ => Err("is no value, and the schema has neither null nor a default".to_owned()),
            };
        }
        let mut cause = None;
        for takes in &slot.takes {
            match self.value(text, *takes) {
                Ok(json) => return Ok(Some(json)),
                Err(why) => cause = Some(why),
            }
        }
        let means_null = ["null", "none", "na", "n/a", "#n/a", "nan", "\\n", "-"];
        if means_null.contains(&&*text.to_lowercase()) {
            return Err(format!(
                "has the wrong type. If it means no value, add --null-cell '{text}'"
            ));
        }
        Err(cause.unwrap_or_else(|| "is a value, but the schema takes only null".to_owned()))
    }

    pub(in crate::commands) fn has_decimal_comma(&self) -> bool {
        self.decimal_sign == Some(',')
    }

    /// Whether a cell is the text of `--null-cell`.
    pub(in crate::commands) fn is_null(&self, cell: &str) -> bool {
        self.null.as_deref().is_some_and(|null| null == cell.trim())
    }

    fn value(&self, text: &str, takes: Takes) -> Result<String, String> {
        let string = match takes {
            Takes::Float if ["NaN", "Infinity", "-Infinity"].contains(&text) => text.to_owned(),
            Takes::Float if ["inf", "-inf"].contains(&text) => text.replace("inf", "Infinity"),
            Takes::Integer | Takes::Number | Takes::Float => return self.number(text, takes),
            Takes::Boolean => return boolean(text).map(|it| it.to_string()),
            Takes::Nested => {
                let is_valid = text.starts_with(['{', '[']) && is_json(text);
                let wrong = || "is not an object or an array in JSON".to_owned();
                return is_valid.then(|| text.to_owned()).ok_or_else(wrong);
            }
            Takes::Date => match self.moment(text, "a date like 2026-03-01")? {
                Moment { day, clock, zone }
                    if clock == "00:00:00" && zone.as_ref().is_none_or(|it| it == "Z") =>
                {
                    day
                }
                _ => {
                    return Err(
                        "has a time, but the schema takes a date like 2026-03-01".to_owned()
                    );
                }
            },
            Takes::TimeOfDay => match clock(text) {
                Some((clock, None)) => clock,
                _ => return Err(not_a("a time like 12:00:00", text)),
            },
            Takes::Timestamp => {
                let Moment { day, clock, zone } =
                    self.moment(text, "a time like 2026-03-01T12:00:00Z")?;
                let lacks = "has no zone. Write it like 2026-03-01T12:00:00Z, or add --zone UTC or --zone +01:00";
                format!("{day}T{clock}{}", zone.as_ref().or(self.zone.as_ref()).ok_or(lacks)?)
            }
            Takes::LocalTimestamp => match self.moment(text, "a time like 2026-03-01T12:00:00")? {
                Moment { day, clock, zone: None } => format!("{day}T{clock}"),
                _ => return Err("has a zone, but the schema takes a local time".to_owned()),
            },
            Takes::Symbol | Takes::Text => text.to_owned(),
        };
        Ok(json!(string).to_string())
    }

    /// Keeps all digits.
    fn number(&self, text: &str, takes: Takes) -> Result<String, String> {
        let (sign, rest) = match text.strip_prefix(['-', '−']) {
            Some(rest) => ("-", rest),
            None => ("", text.strip_prefix('+').unwrap_or(text)),
        };
        let (digits, exponent) = rest.split_at(rest.find(['e', 'E']).unwrap_or(rest.len()));
        let (whole, part) =
            digits.split_once(self.decimal_sign.unwrap_or('.')).unwrap_or((digits, ""));
        let groups = Vec::from_iter(whole.split(|it| {
            GROUP_SIGNS.contains(&it) || self.decimal_sign.is_some() && ['.', ','].contains(&it)
        }));
        let may_lead = (1..=3).contains(&groups[0].len()) && !groups[0].starts_with('0');
        let is_grouped_well =
            groups.len() == 1 || may_lead && groups[1..].iter().all(|it| it.len() == 3);
        let whole = groups.concat();
        let has_digits = !(whole.is_empty() && part.is_empty())
            && whole.bytes().chain(part.bytes()).all(|it| it.is_ascii_digit());
        let whole = Some(whole.trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
        let point = if part.is_empty() { "" } else { "." };
        let number = [sign, whole, point, part, exponent].concat();
        if !is_grouped_well || !has_digits || number.parse::<Number>().is_err() {
            return Err(match self.decimal_sign {
                Some(sign) => format!("is not a number like -1234{sign}5"),
                None if text.contains(',') || text.matches('.').count() > 1 => {
                    "is not a number like -1234.5. For 1.234,5 add --decimal comma, and for 1,234.5 --decimal point".to_owned()
                }
                None => "is not a number like -1234.5".to_owned(),
            });
        }
        let looks_grouped = may_lead && groups.len() == 1 && part.len() == 3 && exponent.is_empty();
        let may_be_grouped = self.may_group_with_points || takes == Takes::Integer;
        if self.decimal_sign.is_none() && looks_grouped && may_be_grouped {
            return Err(format!(
                "is {number} with --decimal point, or {sign}{whole}{part} with --decimal comma. Add one of them"
            ));
        }
        match (takes, exponent) {
            (Takes::Integer, "") if part.bytes().all(|it| it == b'0') => Ok(format!("{sign}{whole}")),
            (Takes::Integer, "") => Err("is not a whole number".to_owned()),
            (Takes::Integer, _) => unshortened(&number).map(|it| it.to_string()).ok_or_else(|| {
                "may have lost digits in a spreadsheet. Format the column as a number without decimals".to_owned()
            }),
            _ => Ok(number),
        }
    }

    fn moment(&self, text: &str, wanted: &str) -> Result<Moment, String> {
        let wrong = || not_a(wanted, text);
        let numbered = with_month_number(text);
        let found = DAY.captures(numbered.as_deref().unwrap_or(text)).ok_or_else(wrong)?;
        let part =
            |at: usize| found.get(at).or_else(|| found.get(at + 3)).map_or("", |it| it.as_str());
        let [year, month, day] = match ([1, 2, 3].map(part), self.order) {
            (parts @ [year, ..], _) if year.len() == 4 => parts,
            ([.., year], _) if year.len() != 4 => return Err(wrong()),
            ([day, month, year], Some(Order::Day)) | ([month, day, year], Some(Order::Month)) => {
                [year, month, day]
            }
            (_, None) => {
                return Err(format!(
                    "is not {wanted}. Add --dates dmy if the day comes first, or --dates mdy for the month"
                ));
            }
        };
        let date = || {
            let month = month.parse::<u8>().ok()?.try_into().ok()?;
            time::Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()
        };
        let (clock, zone) =
            clock(found.get(7).map_or("0:00", |it| it.as_str())).ok_or_else(wrong)?;
        Ok(Moment { day: date().ok_or_else(wrong)?.to_string(), clock, zone })
    }
}

/// A date with the English name of a month, as year, month and day. The time stays behind it.
fn with_month_number(text: &str) -> Option<String> {
    let found = NAMED_DAY.captures(text)?;
    let either = |one, other| Some(found.get(one).or(found.get(other))?.as_str());
    let (day, name) = (either(1, 4)?, either(2, 3)?.to_lowercase());
    let is_named = |month: &time::Month| month.to_string().to_lowercase().starts_with(&name);
    let month = (1..=12).filter_map(|number| time::Month::try_from(number).ok()).find(is_named)?;
    Some(format!("{}-{}-{day}{}", &found[5], u8::from(month), &found[6]))
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// A bare number can count from 1970, or from 1900 as in a spreadsheet, and in any unit.
fn not_a(wanted: &str, text: &str) -> String {
    match text.parse::<i64>() {
        Ok(_) => format!(
            "is not {wanted}. A spreadsheet's number for it would become another time. If the number is in the schema's own unit, name the column in --numbers"
        ),
        Err(_) => format!("is not {wanted}"),
    }
}

fn boolean(text: &str) -> Result<bool, String> {
    match &*text.to_lowercase() {
        "true" | "t" | "yes" | "y" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "0" => Ok(false),
        _ => Err("is neither true nor false".to_owned()),
    }
}

/// The time of day, and the zone behind it.
fn clock(text: &str) -> Option<(String, Option<String>)> {
    let found = CLOCK.captures(text)?;
    let part = |at| found.get(at).map_or("", |it| it.as_str());
    let hour = match (part(1).parse::<u8>().ok()?, &*part(5).to_lowercase()) {
        (hour @ 0..24, "") => hour,
        (hour @ 1..=12, "am") => hour % 12,
        (hour @ 1..=12, "pm") => hour % 12 + 12,
        _ => return None,
    };
    let fraction = format!(".{}", part(4));
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    let zone = if part(6).is_empty() { None } else { Some(zone(part(6))?) };
    Some((format!("{hour:02}:{}:{:0>2}{fraction}", part(2), part(3)), zone))
}

fn zone(text: &str) -> Option<String> {
    if ["Z", "UTC", "GMT", "+00", "+0000", "+00:00"].contains(&&*text.to_uppercase()) {
        return Some("Z".to_owned());
    }
    let found = ZONE.captures(text)?;
    Some(format!("{}:{}", &found[1], found.get(2).map_or("00", |it| it.as_str())))
}

#[cfg(test)]
mod tests {
    use Takes::*;

    use super::*;

    fn read(notation: &Notation, cell: &str, takes: Takes) -> String {
        notation.json(cell, &Slot::of(takes)).map_or_else(|why| why, Option::unwrap)
    }

    #[test]
    fn a_text_with_one_meaning_needs_no_option() {
        for (takes, cells, json) in [
            (Integer, &["1234", " +01234", "1234.0", "1 234", "1.234E+03"][..], "1234"),
            (Integer, &["18446744073709551615"], "18446744073709551615"),
            (Number, &["-0.50", "−.50"], "-0.50"),
            (Float, &["1.234"], "1.234"),
            (Float, &["-inf", "-Infinity"], r#""-Infinity""#),
            (Float, &["NaN"], r#""NaN""#),
            (Boolean, &["true", "TRUE", "1", "Yes"], "true"),
            (
                Date,
                &["2026-03-01", "2026/3/1", "20260301", "2026-03-01 00:00:00.000"],
                r#""2026-03-01""#,
            ),
            (TimeOfDay, &["13:05", "1:05:00 PM"], r#""13:05:00""#),
            (
                Timestamp,
                &["2026-03-01T00:30:00.5+01:00", "2026-03-01 12:30:00,50 am +01"],
                r#""2026-03-01T00:30:00.5+01:00""#,
            ),
            (LocalTimestamp, &["2026-03-01 12:00"], r#""2026-03-01T12:00:00""#),
            (Nested, &[" [1.50]"], "[1.50]"),
            (Symbol, &[" NEW "], r#""NEW""#),
            (Text, &[" 01 "], r#"" 01 ""#),
        ] {
            for cell in cells {
                assert_eq!(read(&Notation::default(), cell, takes), json, "{cell}");
            }
        }
    }

    #[test]
    fn any_other_is_refused_with_its_remedy() {
        let notation = Notation { may_group_with_points: true, ..Notation::default() };
        for (takes, cell, words) in [
            (Float, "1.234", "or 1234 with --decimal comma"),
            (Float, "1,5", "--decimal comma"),
            (Float, "1 5", "not a number"),
            (Float, "-", "--null-cell '-'"),
            (Integer, "1.23457E+11", "lost digits"),
            (Integer, "1.5", "not a whole number"),
            (Integer, "", "neither null nor a default"),
            (Date, "46082", "--numbers"),
            (Date, "01.03.2026", "like 2026-03-01. Add --dates"),
            (Date, "01.03.26", "like 2026-03-01"),
            (Date, "2026-02-29", "like 2026-03-01"),
            (Date, "2026-03-01 12:00", "has a time"),
            (Timestamp, "2026-03-01 12:00:00", "--zone"),
            (Timestamp, "2026-03-01 12:00:00 CST", "a time like"),
            (Timestamp, "1772366400", "--numbers"),
            (LocalTimestamp, "2026-03-01T12:00:00Z", "has a zone"),
            (Nested, r#"[1],"a":[2]"#, "JSON"),
        ] {
            let error = read(&notation, cell, takes);
            assert!(error.contains(words), "{cell}: {error}");
        }
    }

    #[test]
    fn the_name_of_a_month_needs_no_option() {
        for cell in [
            "8 Jan 2026",
            "08-JAN-2026",
            "8. January 2026",
            "Thursday, January 8th, 2026",
            "Jan. 8 2026",
        ] {
            assert_eq!(read(&Notation::default(), cell, Date), r#""2026-01-08""#, "{cell}");
        }
        assert!(read(&Notation::default(), "8 Foo 2026", Date).starts_with("is not"));
    }

    #[test]
    fn options_settle_the_meaning() {
        let with = |sign, order| Notation {
            decimal_sign: Some(sign),
            order: Some(order),
            zone: zone("+0530"),
            ..Notation::default()
        };
        let (german, american) = (with(',', Order::Day), with('.', Order::Month));
        for (takes, cell, json) in [
            (Number, "1.234", ["1234", "1.234"]),
            (Number, "1,234", ["1.234", "1234"]),
            (Number, "2.5", ["is not a number like -1234,5", "2.5"]),
            (
                Timestamp,
                "1/2/2026 9:00",
                [r#""2026-02-01T09:00:00+05:30""#, r#""2026-01-02T09:00:00+05:30""#],
            ),
        ] {
            assert_eq!([&german, &american].map(|it| read(it, cell, takes)), json);
        }
    }
}
