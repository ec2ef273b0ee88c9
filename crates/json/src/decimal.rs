//! Numbers in decimal notation, compared exactly. As floating point, ids above 2^53 would be equal to
//! their neighbours.

use std::cmp::Ordering;
use std::fmt;

/// The value of a number. `1.50` and `15e-1` have the same one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decimal {
    is_negative: bool,
    /// The power of ten of the last digit.
    exponent: i64,
    /// Without zeros at both ends.
    digits: String,
}

/// The value of a number within its text.
struct Written<'a> {
    is_negative: bool,
    /// The power of ten of the last digit.
    exponent: i64,
    /// The digits before and behind the point, without zeros at both ends.
    digits: [&'a str; 2],
}

/// The text before and behind the `e`.
#[inline]
pub(crate) fn split_exponent(text: &str) -> Option<(&str, &str)> {
    let at = text.bytes().position(|byte| matches!(byte, b'e' | b'E'))?;
    Some((&text[..at], &text[at + 1..]))
}

impl<'a> Written<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (is_negative, text) = match text.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, text.strip_prefix('+').unwrap_or(text)),
        };
        let (number, exponent) = match split_exponent(text) {
            Some((number, exponent)) => (number, exponent.parse::<i32>().ok()?),
            None => (text, 0),
        };
        let (whole, rest) = number.split_at(number.bytes().take_while(u8::is_ascii_digit).count());
        let part = if rest.is_empty() { rest } else { rest.strip_prefix('.')? };
        if whole.len() + part.len() == 0 || !part.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let (whole, part) = (whole.trim_start_matches('0'), part.trim_end_matches('0'));
        let digits = [
            if part.is_empty() { whole.trim_end_matches('0') } else { whole },
            if whole.is_empty() { part.trim_start_matches('0') } else { part },
        ];
        let exponent =
            i64::from(exponent) + (whole.len() - digits[0].len()) as i64 - part.len() as i64;
        Some(match digits {
            ["", ""] => Self { is_negative: false, exponent: 0, digits },
            _ => Self { is_negative, exponent, digits },
        })
    }

    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits[0].bytes().chain(self.digits[1].bytes())
    }

    fn sign(&self) -> i128 {
        if self.is_negative { -1 } else { self.digits().next().is_some().into() }
    }

    fn order(&self, other: &Written<'_>) -> Ordering {
        let first_power =
            |of: &Written<'_>| of.exponent + (of.digits[0].len() + of.digits[1].len()) as i64;
        let size = || {
            first_power(self)
                .cmp(&first_power(other))
                .then_with(|| self.digits().cmp(other.digits()))
        };
        match (self.sign(), other.sign()) {
            (-1, -1) => size().reverse(),
            (1, 1) => size(),
            (own, theirs) => own.cmp(&theirs),
        }
    }
}

impl Decimal {
    /// Reads a number as JSON writes it. Also accepts `+1`, `01`, `.1` and `1.`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let Written { is_negative, exponent, digits } = Written::parse(text)?;
        Some(Self { is_negative, exponent, digits: digits.concat() })
    }

    /// How the number in a text compares with this one. It takes no memory, because a search calls it for each record.
    #[must_use]
    pub fn order_of(&self, text: &str) -> Option<Ordering> {
        Some(Written::parse(text)?.order(&self.written()))
    }

    /// Whether it has no fraction.
    #[must_use]
    pub fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// Whether it is above zero.
    #[must_use]
    pub fn is_positive(&self) -> bool {
        self.written().sign() > 0
    }

    /// The number times 10^`places`. `None` if that has a fraction or is too large.
    #[must_use]
    pub fn scaled(&self, places: u32) -> Option<i128> {
        if self.digits.is_empty() {
            return Some(0);
        }
        let factor = 10_i128.checked_pow((self.exponent + i64::from(places)).try_into().ok()?)?;
        self.coefficient()?.checked_mul(factor * self.written().sign())
    }

    /// Whether the division leaves no rest. `None` if the divisor is zero or has more than 37 digits.
    #[must_use]
    pub fn is_multiple_of(&self, divisor: &Self) -> Option<bool> {
        let by = divisor.coefficient().filter(|it| (1..10_i128.pow(37)).contains(it))?;
        let Ok(zeros) = usize::try_from(self.exponent - divisor.exponent) else {
            return Some(self.digits.is_empty());
        };
        // Zeros only cancel the factors 2 and 5, of which the divisor has fewer than 128.
        let all = self.digits.bytes().chain(std::iter::repeat_n(b'0', zeros.min(128)));
        Some(all.fold(0, |rest, digit| (rest * 10 + i128::from(digit - b'0')) % by) == 0)
    }

    fn coefficient(&self) -> Option<i128> {
        let append = |sum: i128, digit: u8| sum.checked_mul(10)?.checked_add((digit - b'0').into());
        self.digits.bytes().try_fold(0, append)
    }

    fn written(&self) -> Written<'_> {
        Written {
            is_negative: self.is_negative,
            exponent: self.exponent,
            digits: [&self.digits, ""],
        }
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        self.written().order(&other.written())
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One text for each value. Only very large and very small numbers have an exponent.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = &self.digits;
        let minus = if self.is_negative { "-" } else { "" };
        let places = self.exponent.unsigned_abs() as usize;
        match self.exponent {
            _ if digits.is_empty() => f.write_str("0"),
            0..=20 => write!(f, "{minus}{digits}{}", "0".repeat(places)),
            -20..0 => {
                let digits = format!("{digits:0>width$}", width = places + 1);
                let (whole, part) = digits.split_at(digits.len() - places);
                write!(f, "{minus}{whole}.{part}")
            }
            exponent => write!(f, "{minus}{digits}e{exponent}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(one: &str, other: &str) -> Option<Ordering> {
        let other = Decimal::parse(other)?;
        let order = Decimal::parse(one).map(|one| one.cmp(&other));
        assert_eq!(other.order_of(one), order);
        order
    }

    #[test]
    fn neighbours_differ() {
        for (one, other, expected) in [
            ("9007199254740992", "9007199254740993", Ordering::Less),
            ("-9007199254740992", "-9007199254740993", Ordering::Greater),
            ("18446744073709551616", "18446744073709551615", Ordering::Greater),
            ("12.50", "12.5", Ordering::Equal),
            ("1.25e1", "12.5", Ordering::Equal),
            ("0.0", "-0", Ordering::Equal),
            ("0100.00", "1e2", Ordering::Equal),
            ("0.0120", "1.2e-2", Ordering::Equal),
            ("100.5", "1005e-1", Ordering::Equal),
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
        fn multiples_are_those_of_integers(number in -999_i128..999, by in 1_i128..50, shift in 0_u32..4) {
            let parse = |text: String| Decimal::parse(&text).unwrap();
            let (one, other) = (parse(format!("{number}e-2")), parse(format!("{by}e-{shift}")));
            assert_eq!(one.is_multiple_of(&other), Some(number * 10_i128.pow(shift) % (by * 100) == 0));
            assert_eq!((one.scaled(3), parse(one.to_string())), (Some(number * 10), one));
        }

        #[test]
        fn floating_point_numbers_keep_their_order(one: f32, other: f32) {
            if let (true, Some(order)) = (one.is_finite() && other.is_finite(), one.partial_cmp(&other)) {
                assert_eq!(compare(&one.to_string(), &other.to_string()), Some(order));
            }
        }
    }
}
