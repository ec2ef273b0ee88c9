//! Single values as JSON, in both directions.

use std::fmt::Display;

use serde_json::Value;

use crate::limits;

/// How much of a name or a value is quoted in an error.
const QUOTED_CHARS_MAX: usize = 80;
/// The number of decimal digits that a double always keeps.
const EXACT_DIGITS: usize = 15;

pub(crate) fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| match error.to_string() {
        text if text.starts_with("recursion limit") => {
            limits::exceeded(limits::DEPTH_MAX, "levels of nesting")
        }
        text => format!("invalid JSON: {text}"),
    })
}

pub(crate) fn shortened(text: &str) -> &str {
    text.char_indices().nth(QUOTED_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

/// The error for a value of the wrong kind.
pub(crate) fn expected(wanted: &str, found: &Value) -> String {
    let found = match found {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        Value::String(text) => format!("{:?}", shortened(text)),
        other => other.to_string(),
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

/// A text in quotation marks. Bytes that are no text become hexadecimal digits.
pub(crate) fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => Value::from(text).to_string(),
        Err(_) => hexadecimal(bytes),
    }
}

/// Like [`text`], but [`to_bytes`] always gets the same bytes back.
pub(crate) fn bytes(bytes: &[u8]) -> String {
    if from_hexadecimal(bytes).is_some() { hexadecimal(bytes) } else { text(bytes) }
}

pub(crate) fn to_bytes(text: &str) -> Vec<u8> {
    from_hexadecimal(text.as_bytes()).unwrap_or_else(|| text.into())
}

fn hexadecimal(bytes: &[u8]) -> String {
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("\"0x{digits}\"")
}

fn from_hexadecimal(text: &[u8]) -> Option<Vec<u8>> {
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(&pair[0])? << 4 | digit(pair.get(1)?)?) as u8);
    text.strip_prefix(b"0x")?.chunks(2).map(byte).collect()
}

/// JSON has no infinity, so that it becomes a text.
pub(crate) fn float<T: Display + Into<f64> + Copy>(number: T) -> String {
    match number.into().is_finite() {
        true => number.to_string(),
        false => format!("\"{number}\"").replace("inf", "Infinity"),
    }
}

/// A number from its big-endian bytes and its decimal places. One with more than 38 digits stays bytes.
pub(crate) fn decimal(bytes: &[u8], scale: u32) -> String {
    let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { 0xff } else { 0 };
    let mut wide = [sign; 16];
    let (Some(start), true) = (16_usize.checked_sub(bytes.len()), scale < 38) else {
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

/// A number, or the text that [`float`] writes.
pub(crate) fn to_float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
        _ => value.as_f64(),
    }
}

/// `None` if the number is too large for 32 bits.
pub(crate) fn narrow(number: f64) -> Option<f32> {
    Some(number as f32).filter(|narrow| narrow.is_finite() == number.is_finite())
}

/// The digits of a decimal number, and how many of them follow the point.
pub(crate) fn to_decimal(value: &Value) -> Result<(i128, u32), String> {
    let text = match (value, value.as_f64()) {
        (Value::String(text), _) => text.clone(),
        (_, Some(number)) if value.is_f64() => number.to_string(),
        (_, Some(_)) => value.to_string(),
        (_, None) => String::new(),
    };
    let (whole, part) = text.split_once('.').unwrap_or((&text, ""));
    let digits = format!("{whole}{part}");
    if value.is_f64() && digits.trim_matches(['-', '0']).len() > EXACT_DIGITS {
        return Err(format!(
            "a decimal with more than {EXACT_DIGITS} digits needs quotation marks"
        ));
    }
    let number = digits.parse().ok().filter(|_| !part.starts_with(['-', '+']));
    Ok((number.ok_or_else(|| expected("a decimal", value))?, part.len() as u32))
}

/// The shortest big-endian bytes of a number with its sign.
pub(crate) fn twos_complement(number: i128) -> Vec<u8> {
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    number.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec()
}
