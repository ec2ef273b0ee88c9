//! How a key or a value names its schema. Confluent's serializers write a 0 and a number in front of
//! the data, or a 1 and a GUID into a header.
//!
//! <https://docs.confluent.io/platform/current/schema-registry/fundamentals/serdes-develop/index.html#wire-format>

use std::fmt;
use std::ops::Range;

/// Registries count from 1 or from 100,001. Other binary data rarely begins with so small a number.
pub const LIKELY_IDS: Range<i32> = 1..1 << 24;

/// The key or the value of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Side {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Side {
    /// The word in the names of subjects and settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The header that can name the schema. The last one counts.
    #[must_use]
    pub fn header(self) -> &'static [u8] {
        match self {
            Self::Key => b"__key_schema_id",
            Self::Value => b"__value_schema_id",
        }
    }
}

/// The hash of a schema, which is the same in all registries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Reads the five groups of hexadecimal digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let guid = Self(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes());
        guid.to_string().eq_ignore_ascii_case(text).then_some(guid)
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = u128::from_be_bytes(self.0);
        write!(f, "{:08x}-{:04x}-{:04x}", id >> 96, id >> 80 & 0xffff, id >> 64 & 0xffff)?;
        write!(f, "-{:04x}-{:012x}", id >> 48 & 0xffff, id & 0xffff_ffff_ffff)
    }
}

/// How data names its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SchemaId {
    /// Within a context of one registry.
    Number(i32),
    /// In all registries.
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(id) => id.fmt(f),
        }
    }
}

/// A key or a value with a schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Framed<'a> {
    /// Its schema.
    pub id: SchemaId,
    /// The position of a Protobuf message within the schema, if it is in the header.
    pub position: Option<&'a [u8]>,
    /// The rest.
    pub data: &'a [u8],
}

impl<'a> Framed<'a> {
    /// Splits a key or a value. `header` is the value of [`Side::header`].
    #[must_use]
    #[inline]
    pub fn read(data: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        if let Some(header) = header.and_then(|header| header.strip_prefix(&[1])) {
            let (id, position) = header.split_first_chunk()?;
            return Some(Self { id: SchemaId::Guid(Guid(*id)), position: Some(position), data });
        }
        let (id, data) = data.strip_prefix(&[0])?.split_first_chunk()?;
        Some(Self { id: SchemaId::Number(i32::from_be_bytes(*id)), position: None, data })
    }

    /// The first bytes of data with the schema `id`.
    #[must_use]
    pub fn begin(id: i32) -> Vec<u8> {
        Self::prefix(id).into()
    }

    /// The same without an allocation.
    #[must_use]
    pub fn prefix(id: i32) -> [u8; 5] {
        let [a, b, c, d] = id.to_be_bytes();
        [0, a, b, c, d]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_is_named_in_the_data_or_in_a_header() {
        let data = [0, 0, 0, 1, 0, 7];
        let number = Framed { id: SchemaId::Number(256), position: None, data: &[7] };
        assert_eq!(Framed::read(&data, None), Some(number));
        let header: Vec<u8> = [1].into_iter().chain(0..16).chain([0]).collect();
        let id = SchemaId::Guid(Guid::parse("00010203-0405-0607-0809-0a0b0c0d0e0f").unwrap());
        let guid = Framed { id, position: Some(&[0]), data: &data };
        assert_eq!(Framed::read(&data, Some(&header)), Some(guid));
        assert_eq!(Framed::read(b"{}", Some(&[1, 2])), None);
        assert_eq!(Framed::read(b"{}", None), None);
    }
}
