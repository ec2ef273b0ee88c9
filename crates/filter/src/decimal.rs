//! Numbers in decimal notation, compared exactly. As floating point, ids above 2^53 would be equal to
//! their neighbours.

use std::cmp::Ordering;

/// A number: its digits without zeros at both ends, and the decimal exponent of the first one.
#[derive(PartialEq, Eq, Debug)]
struct Decimal {
    is_negative: bool,
    exponent: i64,
    digits: Vec<u8>,
}

/// Compares two texts if both are numbers, as JSON writes them.
pub(crate) fn compare(one: &str, other: &str) -> Option<Ordering> {
    let (one, other) = (Decimal::parse(one)?, Decimal::parse(other)?);
    Some(match (one.sign(), other.sign()) {
        (-1, -1) => other.size().cmp(&one.size()),
        (1, 1) => one.size().cmp(&other.size()),
        (one, other) => one.cmp(&other),
    })
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (is_negative, text) = match text.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, text.strip_prefix('+').unwrap_or(text)),
        };
        let (number, exponent) = match text.split_once(['e', 'E']) {
            Some((number, exponent)) => (number, exponent.parse::<i32>().ok()?),
            None => (text, 0),
        };
        let (whole, part) = number.split_once('.').unwrap_or((number, ""));
        let digits = [whole.as_bytes(), part.as_bytes()].concat();
        if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
        let end = digits.iter().rposition(|digit| *digit != b'0').map_or(zeros, |last| last + 1);
        let exponent = i64::from(exponent) + whole.len() as i64 - zeros as i64;
        Some(Self { is_negative, exponent, digits: digits[zeros..end].to_vec() })
    }

    fn sign(&self) -> i32 {
        match (self.digits.is_empty(), self.is_negative) {
            (true, _) => 0,
            (false, true) => -1,
            (false, false) => 1,
        }
    }

    /// What decides between two numbers of the same sign.
    fn size(&self) -> (i64, &[u8]) {
        (self.exponent, &self.digits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_differ() {
        for (one, other, expected) in [
            ("9007199254740992", "9007199254740993", Ordering::Less),
            ("-9007199254740992", "-9007199254740993", Ordering::Greater),
            ("18446744073709551616", "18446744073709551615", Ordering::Greater),
            ("12.50", "12.5", Ordering::Equal),
            ("1.25e1", "12.5", Ordering::Equal),
            ("0.0", "-0", Ordering::Equal),
            ("100", "99", Ordering::Greater),
            ("0.01", "0.1", Ordering::Less),
            ("-1", "0", Ordering::Less),
            ("1e400", "1e399", Ordering::Greater),
        ] {
            assert_eq!(compare(one, other), Some(expected), "{one} {other}");
        }
        for text in ["", "-", ".", "abc", "1a", "1e", "1.2.3", "NaN"] {
            assert_eq!(compare(text, "1"), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn integers_compare_as_such(one: i64, other: i64) {
            assert_eq!(compare(&one.to_string(), &other.to_string()), Some(one.cmp(&other)));
        }

        #[test]
        fn floating_point_numbers_keep_their_order(one: f32, other: f32) {
            if let (true, Some(order)) = (one.is_finite() && other.is_finite(), one.partial_cmp(&other)) {
                assert_eq!(compare(&one.to_string(), &other.to_string()), Some(order));
            }
        }
    }
}
