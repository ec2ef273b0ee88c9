//! The numbers that Java's serializers write, for terms, searches by key, erasures and the console.
//!
//! Only their size tells them apart. A `Float` has the size of an `Integer`, and reads as one.

use std::ops::Range;

/// Eight bytes of this magnitude are a `Double`. As a `Long`, they would be above 4·10¹⁸.
const USUAL_DOUBLES: Range<f64> = 1e-15..1e15;

/// The digits of a `Short`, an `Integer`, a `Long` or a `Double`, unless the bytes read as text.
#[must_use]
pub fn number(bytes: &[u8]) -> Option<String> {
    if !matches!(bytes.len(), 2 | 4 | 8) || reads_as_text(bytes) {
        return None;
    }
    if let Ok(two) = bytes.try_into() {
        return Some(i16::from_be_bytes(two).to_string());
    }
    let Ok(eight) = bytes.try_into() else {
        return Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string());
    };
    Some(match f64::from_be_bytes(eight) {
        double if USUAL_DOUBLES.contains(&double.abs()) => double.to_string(),
        _ => i64::from_be_bytes(eight).to_string(),
    })
}

/// The bytes of an `Integer` and a `Long` with these digits. They can read as text, or as a `Double`.
#[must_use]
pub fn integers(digits: &str) -> Vec<Vec<u8>> {
    let long = digits.parse::<i64>().ok().filter(|long| long.to_string() == digits);
    let int = long.and_then(|long| i32::try_from(long).ok()).map(|int| int.to_be_bytes().to_vec());
    int.into_iter().chain(long.map(|long| long.to_be_bytes().to_vec())).collect()
}

/// The bytes of the `Short` and the `Double` for which [`number`] returns these digits.
#[must_use]
pub fn rare_numbers(digits: &str) -> Vec<Vec<u8>> {
    let short = digits.parse::<i16>().map(|short| short.to_be_bytes().to_vec()).ok();
    let double = digits.parse::<f64>().map(|double| double.to_be_bytes().to_vec()).ok();
    let all = short.into_iter().chain(double);
    all.filter(|bytes| number(bytes).as_deref() == Some(digits)).collect()
}

/// Whether a user sees these bytes as text.
#[must_use]
pub fn reads_as_text(bytes: &[u8]) -> bool {
    let is_binary = |letter: char| letter.is_control() && !letter.is_whitespace();
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_binary))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_number_reads_as_that_number() {
        for (digits, count) in [("42", 4), ("-70000", 3), ("1.5", 1), ("042", 0), ("NaN", 0)] {
            let all = [integers(digits), rare_numbers(digits)].concat();
            assert_eq!(all.len(), count, "{digits}");
            assert!(all.iter().all(|bytes| number(bytes).as_deref() == Some(digits)), "{digits}");
        }
    }
}
