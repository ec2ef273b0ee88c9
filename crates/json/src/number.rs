//! Numbers as text, alone and within the text of a document.

use std::fmt;
use std::ops::Range;

use crate::Decimal;
use crate::decimal::split_exponent;

/// A number as it was written. Numbers with the same value are equal.
///
/// Its text has the syntax of JSON, and a [valid exponent](has_valid_exponent).
#[derive(Clone, Copy, Debug)]
pub struct Number<T = String>(pub(crate) T);

/// Whether the exponent, if there is one, fits into 32 bits.
#[inline]
pub(crate) fn has_valid_exponent(digits: &str) -> bool {
    digits.len() < "1e2147483648".len()
        || split_exponent(digits).is_none_or(|(_, exponent)| exponent.parse::<i32>().is_ok())
}

impl<T: AsRef<str>> Number<T> {
    /// Its text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.as_ref()
    }

    /// Its value.
    #[must_use]
    pub fn decimal(&self) -> Decimal {
        Decimal::parse(self.as_str()).expect("each constructor checks the text")
    }

    /// Whether it is written as an integer, and fits into 64 bits with or without a sign.
    #[must_use]
    pub fn is_plain_integer(&self) -> bool {
        is_plain_integer(self.as_str())
    }
}

impl<T: AsRef<str>> PartialEq for Number<T> {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str() || self.decimal() == other.decimal()
    }
}

impl<T: AsRef<str>> Eq for Number<T> {}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How [`respell`] writes the numbers that are no integers of 64 bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spelling {
    /// As the nearest double, which is what most libraries print.
    Rounded,
    /// The same if that keeps the value, and else in one form for each value.
    Exact,
}

/// Valid JSON with another spelling of its numbers, so that two texts can be compared.
#[must_use]
pub fn respell(json: &str, spelling: Spelling) -> String {
    replace(json, |text| {
        if is_plain_integer(text) {
            return None;
        }
        let value = Decimal::parse(text)?;
        let double = text.parse().ok().and_then(serde_json::Number::from_f64);
        let fits = |it: &String| {
            spelling == Spelling::Rounded || Decimal::parse(it).as_ref() == Some(&value)
        };
        Some(double.map(|it| it.to_string()).filter(fits).unwrap_or_else(|| value.to_string()))
    })
}

/// Whether valid JSON has a number that most libraries read as a double.
#[must_use]
pub fn has_doubles(json: &str) -> bool {
    positions(json).any(|at| !is_plain_integer(&json[at]))
}

fn is_plain_integer(text: &str) -> bool {
    text != "-0" && (text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok())
}

/// The text with the numbers for which `new` returns another one.
pub(crate) fn replace(json: &str, new: impl Fn(&str) -> Option<String>) -> String {
    let (mut out, mut done) = (String::new(), 0);
    for at in positions(json) {
        if let Some(new) = new(&json[at.clone()]) {
            out.extend([&json[done..at.start], &new]);
            done = at.end;
        }
    }
    out + &json[done..]
}

/// Where the numbers of valid JSON are, in their order.
pub(crate) fn positions(json: &str) -> impl Iterator<Item = Range<usize>> {
    let (bytes, mut at) = (json.as_bytes(), 0);
    std::iter::from_fn(move || {
        let mut is_quoted = false;
        loop {
            match bytes.get(at)? {
                b'"' => is_quoted = !is_quoted,
                b'\\' => at += 1,
                b'-' | b'0'..=b'9' if !is_quoted => break,
                _ => {}
            }
            at += 1;
        }
        let is_part = |it: &&u8| matches!(it, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
        let start = at;
        at += bytes[start..].iter().take_while(is_part).count();
        Some(start..at)
    })
}
