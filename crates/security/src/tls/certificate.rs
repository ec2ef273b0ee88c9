//! Reads the few fields of a certificate that webpki does not show
//! (<https://www.rfc-editor.org/rfc/rfc5280#section-4.1>).
//!
//! It verifies nothing. The tests compare each field with that of `x509-parser`.

use super::der::{BIT_STRING, INTEGER, OBJECT_ID, OCTET_STRING, SEQUENCE, elements, take};

const BOOLEAN: u8 = 0x01;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const VERSION: u8 = 0xa0;
pub(super) const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;

const KEY_USAGE: &str = "2.5.29.15";
const ALTERNATIVE_NAMES: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const RSA: &str = "1.2.840.113549.1.1.1";
const DSA: &str = "1.2.840.10040.4.1";
const EC: &str = "1.2.840.10045.2.1";

/// The fields of a certificate.
pub(super) struct Certificate<'a> {
    /// The first and the last valid second since 1970.
    pub(super) valid_s: std::ops::RangeInclusive<i64>,
    /// The parts of the subject in their stored order. Most have one attribute.
    pub(super) subject: Vec<Vec<Attribute<'a>>>,
    pub(super) public_key: &'a [u8],
    key_algorithm: &'a [u8],
    extensions: Vec<(String, &'a [u8])>,
}

/// One value of a subject, such as the common name.
pub(super) struct Attribute<'a> {
    /// The object identifier, with dots.
    pub(super) id: String,
    pub(super) tag: u8,
    pub(super) value: &'a [u8],
}

/// What decides whether a public key can be used.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum KeyKind {
    Rsa { bits: usize },
    Dsa,
    Elliptic { curve: String },
}

impl<'a> Certificate<'a> {
    /// `None` if the bytes are not a certificate.
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let (fields, _) = take(take(der, SEQUENCE)?.0, SEQUENCE)?;
        let fields = take(fields, VERSION).map_or(fields, |(_, rest)| rest);
        let (_serial, fields) = take(fields, INTEGER)?;
        let (_algorithm, fields) = take(fields, SEQUENCE)?;
        let (_issuer, fields) = take(fields, SEQUENCE)?;
        let (validity, fields) = take(fields, SEQUENCE)?;
        let (subject, fields) = take(fields, SEQUENCE)?;
        let (key, optional) = take(fields, SEQUENCE)?;
        let [first, last] = elements(validity)?[..] else { return None };
        let (key_algorithm, key) = take(key, SEQUENCE)?;
        let listed = elements(optional)?.into_iter().find(|(tag, _)| *tag == EXTENSIONS);
        Some(Self {
            valid_s: seconds(first)?..=seconds(last)?,
            subject: name(subject)?,
            public_key: take(key, BIT_STRING)?.0.get(1..)?,
            key_algorithm,
            extensions: listed.map_or(Some(Vec::new()), |(_, listed)| extensions(listed))?,
        })
    }

    /// `None` for other kinds.
    pub(super) fn key_kind(&self) -> Option<KeyKind> {
        let (algorithm, parameters) = take_id(self.key_algorithm)?;
        match &*algorithm {
            RSA => {
                let (modulus, _) = take(take(self.public_key, SEQUENCE)?.0, INTEGER)?;
                Some(KeyKind::Rsa { bits: 8 * modulus.strip_prefix(&[0]).unwrap_or(modulus).len() })
            }
            DSA => Some(KeyKind::Dsa),
            EC => Some(KeyKind::Elliptic { curve: take_id(parameters)?.0 }),
            _ => None,
        }
    }

    /// Whether it is marked as one that signs others.
    pub(super) fn is_authority(&self) -> bool {
        let mark = || take(take(self.extension(BASIC_CONSTRAINTS)?, SEQUENCE)?.0, BOOLEAN);
        matches!(mark(), Some(([1..=0xff], _)))
    }

    /// Whether its key may sign data, encrypt keys or agree on keys.
    pub(super) fn is_for_tls(&self) -> bool {
        const USES: u8 = 0b1010_1000;
        self.extension(KEY_USAGE).is_none_or(
            |usage| matches!(take(usage, BIT_STRING), Some(([_, bits, ..], _)) if bits & USES != 0),
        )
    }

    /// The DNS names among the alternative names. `None` if they are malformed.
    pub(super) fn dns_names(&self) -> Option<Vec<&'a str>> {
        let Some(names) = self.extension(ALTERNATIVE_NAMES) else { return Some(Vec::new()) };
        let names = elements(take(names, SEQUENCE)?.0)?.into_iter();
        names
            .filter(|(tag, _)| *tag == DNS_NAME)
            .map(|(_, name)| str::from_utf8(name).ok())
            .collect()
    }

    fn extension(&self, id: &str) -> Option<&'a [u8]> {
        self.extensions.iter().find(|(found, _)| found == id).map(|(_, value)| *value)
    }
}

/// The parts of a name.
pub(super) fn name(parts: &[u8]) -> Option<Vec<Vec<Attribute<'_>>>> {
    let attributes = |(_, part)| elements(part)?.into_iter().map(attribute).collect();
    elements(parts)?.into_iter().map(attributes).collect()
}

fn attribute((_, pair): (u8, &[u8])) -> Option<Attribute<'_>> {
    let (id, value) = take_id(pair)?;
    let [(tag, value)] = elements(value)?[..] else { return None };
    Some(Attribute { id, tag, value })
}

/// The extensions that are read here. Each may stand once, so that webpki cannot see another one.
fn extensions(listed: &[u8]) -> Option<Vec<(String, &[u8])>> {
    let mut found: Vec<(String, &[u8])> = Vec::new();
    for (_, extension) in elements(take(listed, SEQUENCE)?.0)? {
        let Some((id, rest)) = take_id(extension) else { continue };
        if found.iter().any(|(known, _)| *known == id) {
            return None;
        }
        if [KEY_USAGE, ALTERNATIVE_NAMES, BASIC_CONSTRAINTS].contains(&&*id) {
            let rest = take(rest, BOOLEAN).map_or(rest, |(_is_critical, rest)| rest);
            found.push((id, take(rest, OCTET_STRING)?.0));
        }
    }
    Some(found)
}

/// An object identifier with dots, and what follows it. Padding and overflow are refused: with them
/// another attribute could pass for a common name.
fn take_id(der: &[u8]) -> Option<(String, &[u8])> {
    let (id, rest) = take(der, OBJECT_ID)?;
    let mut numbers = id.split_inclusive(|byte| *byte < 0x80).map(|digits| match digits {
        [0x80, ..] | [.., 0x80..=0xff] => None,
        _ => digits
            .iter()
            .try_fold(0u128, |sum, digit| Some(sum.checked_mul(0x80)? | u128::from(digit & 0x7f))),
    });
    let first = numbers.next()??;
    let root = (first / 40).min(2);
    let mut text = format!("{root}.{}", first - 40 * root);
    for number in numbers {
        text += &format!(".{}", number?);
    }
    Some((text, rest))
}

/// The seconds since 1970 of `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ`.
fn seconds((tag, text): (u8, &[u8])) -> Option<i64> {
    let pairs = text.strip_suffix(b"Z")?.chunks(2).map(|pair| match pair {
        [high @ b'0'..=b'9', low @ b'0'..=b'9'] => {
            Some(i64::from(10 * (high - b'0') + (low - b'0')))
        }
        _ => None,
    });
    let pairs: Vec<i64> = pairs.collect::<Option<_>>()?;
    let (year, &[month, day, hour, minute, second]) = pairs.split_last_chunk()?;
    let year = match (tag, year) {
        (UTC_TIME, [year @ 50..=99]) => 1900 + year,
        (UTC_TIME, [year]) => 2000 + year,
        (GENERALIZED_TIME, [century, year]) => 100 * century + year,
        _ => return None,
    };
    let days = kalda_model::days_since_1970([year, month, day]);
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests;
