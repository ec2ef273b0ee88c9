//! Single values as JSON, in both directions.

use std::fmt::Display;
use std::str::FromStr;

use kalda_json::{Decimal, Json, Tape, Value};
use serde_json::ser::{CompactFormatter, Formatter as _};

use crate::limits;

/// How much of a name or a value is quoted in an error.
const QUOTED_CHARS_MAX: usize = 80;
const IN_MEMORY: &str = "a vector takes all bytes";

pub(crate) fn parse(text: &str) -> Result<Value, String> {
    borrow(text).map(|tape| tape.root().into())
}

pub(crate) fn borrow(text: &str) -> Result<Tape<'_>, String> {
    kalda_json::borrow(text).map_err(|error| match error.is_too_deep() {
        true => limits::exceeded(limits::DEPTH_MAX, "levels of nesting"),
        false => format!("invalid JSON: {error}"),
    })
}

pub(crate) fn shortened(text: &str) -> &str {
    text.char_indices().nth(QUOTED_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

/// The error for a value of the wrong kind.
pub(crate) fn expected(wanted: &str, found: &Value) -> String {
    mismatch(wanted, Tape::from(found).root())
}

/// The same for data.
#[cold]
pub(crate) fn mismatch(wanted: &str, found: Json<'_>) -> String {
    let found = match found {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        Json::String(text) => format!("{:?}", shortened(text)),
        other => shortened(&other.to_string()).to_owned(),
    };
    format!("expected {wanted}, found {found}")
}

/// Puts the name of a field in front of an error.
pub(crate) fn at(name: &str) -> impl Fn(String) -> String {
    move |error| format!("{}: {error}", shortened(name))
}

/// The elements of an array. Other values have none.
pub(crate) fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// JSON text that is being written.
#[derive(Default)]
pub(crate) struct Output(pub(crate) Vec<u8>);

impl Output {
    /// With room for the JSON of a usual record.
    pub(crate) fn for_data(data: &[u8]) -> Self {
        Self(Vec::with_capacity((3 * data.len()).min(1_000)))
    }

    #[inline]
    pub(crate) fn raw(&mut self, json: &str) {
        self.0.extend_from_slice(json.as_bytes());
    }

    /// A text in quotation marks. Bytes that are no text become hexadecimal digits.
    pub(crate) fn text(&mut self, bytes: &[u8]) {
        match kalda_json::utf8(bytes) {
            Some(text) => Json::String(text).write(&mut self.0),
            None => self.raw(&hexadecimal(bytes)),
        }
    }

    pub(crate) fn integer(&mut self, number: impl Into<serde_json::Number>) {
        serde_json::to_writer(&mut self.0, &number.into()).expect(IN_MEMORY);
    }

    /// Without an exponent, and without `.0`. JSON has no infinity, so that it becomes a text.
    pub(crate) fn float<T: Display + Into<f64> + Copy>(&mut self, number: T) {
        let (double, start) = (number.into(), self.0.len());
        if !double.is_finite() {
            return self.raw(&format!("\"{number}\"").replace("inf", "Infinity"));
        }
        match size_of::<T>() {
            4 => CompactFormatter.write_f32(&mut self.0, double as f32),
            _ => CompactFormatter.write_f64(&mut self.0, double),
        }
        .expect(IN_MEMORY);
        match self.0[start..].iter().rposition(|byte| *byte == b'e') {
            Some(at) => self.replace(start, &without_exponent(self.since(start).split_at(at))),
            None => self.0.truncate(self.0.strip_suffix(b".0").unwrap_or(&self.0).len()),
        }
    }

    /// What was written from `start` on.
    pub(crate) fn since(&self, start: usize) -> &str {
        str::from_utf8(&self.0[start..]).expect("only text is written")
    }

    /// Puts `json` in the place of what was written from `start` on.
    pub(crate) fn replace(&mut self, start: usize, json: &str) {
        self.0.truncate(start);
        self.raw(json);
    }

    pub(crate) fn finish(self) -> String {
        String::from_utf8(self.0).expect("only text is written")
    }
}

/// `-1.5` and `e-3` become `-0.0015`. The library uses an exponent only if the point lies outside of the digits.
fn without_exponent((number, exponent): (&str, &str)) -> String {
    let exponent: isize = exponent[1..].parse().expect("the library has written it");
    let (minus, digits) =
        (if number.starts_with('-') { "-" } else { "" }, number.replace(['-', '.'], ""));
    match exponent {
        ..0 => format!("{minus}0.{}{digits}", "0".repeat(exponent.unsigned_abs() - 1)),
        _ => format!("{minus}{digits:0<width$}", width = exponent.unsigned_abs() + 1),
    }
}

/// [`Output::text`] by itself.
pub(crate) fn text(bytes: &[u8]) -> String {
    let mut out = Output::default();
    out.text(bytes);
    out.finish()
}

/// Like [`text`], but [`to_bytes`] always gets the same bytes back.
pub(crate) fn bytes(bytes: &[u8]) -> String {
    if from_hexadecimal(bytes).is_some() { hexadecimal(bytes) } else { text(bytes) }
}

pub(crate) fn to_bytes(text: &str) -> Vec<u8> {
    from_hexadecimal(text.as_bytes()).unwrap_or_else(|| text.into())
}

fn hexadecimal(bytes: &[u8]) -> String {
    format!("\"0x{}\"", hex::encode(bytes))
}

fn from_hexadecimal(text: &[u8]) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix(b"0x")?).ok()
}

/// [`Output::float`] by itself.
pub(crate) fn float(number: f64) -> String {
    let mut out = Output::default();
    out.float(number);
    out.finish()
}

/// A number from its big-endian bytes and its decimal places. One with more than 38 digits stays bytes.
pub(crate) fn decimal(bytes: &[u8], scale: u32) -> String {
    let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { 0xff } else { 0 };
    let mut wide = [sign; 16];
    let (Some(start), true) = (16_usize.checked_sub(bytes.len()), scale <= 38) else {
        return hexadecimal(bytes);
    };
    wide[start..].copy_from_slice(bytes);
    let number = i128::from_be_bytes(wide);
    let one = 10_u128.pow(scale);
    let (whole, part) = (number.unsigned_abs() / one, number.unsigned_abs() % one);
    let minus = if number < 0 { "-" } else { "" };
    match scale {
        0 => number.to_string(),
        scale => format!("{minus}{whole}.{part:0>width$}", width = scale as usize),
    }
}

/// The nearest `f32` or `f64` of a number, or of the text that [`float`] writes. `None` if the number
/// is too large.
pub(crate) fn to_float<T: FromStr + Into<f64> + Copy>(value: Json<'_>) -> Option<T> {
    match value.as_str() {
        Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
        _ => value.to::<T>().filter(|it| (*it).into().is_finite()),
    }
}

/// The same for any text with a number.
pub(crate) fn parse_float<T: FromStr + Into<f64> + Copy>(text: &str) -> Option<T> {
    text.parse::<T>().ok().filter(|it| (*it).into().is_finite() || Decimal::parse(text).is_none())
}

/// The value of a number, or of a text with one.
pub(crate) fn to_exact(value: Json<'_>) -> Option<Decimal> {
    value.as_str().map_or_else(|| Some(value.as_number()?.decimal()), Decimal::parse)
}

/// The digits of a decimal number, and how many of them follow the point.
pub(crate) fn to_decimal(value: Json<'_>) -> Result<(i128, u32), String> {
    let exact = || {
        let text = match &value {
            Json::String(text) if !text.contains(['e', 'E']) => text,
            Json::Number(number) => number.as_str(),
            _ => return None,
        };
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let part = digits.split_once('.').map_or(0, |it| it.1.len() as i64);
        let places = u32::try_from((part - exponent.parse::<i64>().ok()?).max(0)).ok()?;
        (places <= 38).then_some((Decimal::parse(text)?.scaled(places)?, places))
    };
    exact().ok_or_else(|| mismatch("a decimal with at most 38 digits", value))
}

/// The shortest big-endian bytes of a number with its sign.
pub(crate) fn twos_complement(number: i128) -> Vec<u8> {
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    number.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads_back<T: Display + Into<f64> + Copy + FromStr + PartialEq>(number: T) -> bool {
        let mut out = Output::default();
        out.float(number);
        let text = out.finish();
        text.len() == number.to_string().len() && text.parse().ok() == Some(number)
    }

    #[test]
    fn floats_have_no_exponent() {
        assert_eq!(
            [-0.0, 1.0, 1e17, -1.5e-7].map(float),
            ["-0", "1", "100000000000000000", "-0.00000015"]
        );
    }

    proptest::proptest! {
        #[test]
        fn floats_keep_their_value_in_the_fewest_digits(any: f64, digits in -9.9..9.9_f64, power in -25..25) {
            let usual = digits * 10_f64.powi(power);
            assert!(reads_back(any) && reads_back(usual) && reads_back(usual as f32));
        }
    }
}
