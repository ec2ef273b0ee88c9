//! The binary format of Kafka's types: integers, strings, byte fields, arrays, structs and tagged
//! fields, in the classic and the flexible (KIP-482) encoding.
//!
//! Called by the code that `#[derive(Message)]` generates. Reading never panics. A declared length
//! never causes an allocation larger than the remaining input could fill.

use bytes::{Buf, Bytes, BytesMut};
use kalda_model::Uuid;

use crate::allowance;
use crate::message::{DecodeError, EncodeError};

/// The longest string in bytes, in both encodings.
const STRING_LEN_MAX: usize = i16::MAX as usize;
/// The memory that an array reserves for its declared length, in bytes. It grows further only as
/// elements are read.
const ARRAY_RESERVE_BYTES_MAX: usize = 4096;

/// The current version.
#[derive(Clone, Copy, Debug)]
pub struct Version {
    /// The version of the whole message.
    pub number: i16,
    /// Whether lengths are compact and structs end with tagged fields.
    pub flexible: bool,
    /// Whether the message is a response. A response omits values that its version does not have,
    /// so that every client gets a response. In a request or a record they are an error.
    pub is_response: bool,
}

impl Version {
    /// The version of a request or a record.
    #[must_use]
    pub const fn plain(number: i16, flexible: bool) -> Self {
        Self { number, flexible, is_response: false }
    }

    /// Whether the version is between `first` and `last`, inclusive.
    #[must_use]
    pub const fn is_within(self, first: i16, last: i16) -> bool {
        first <= self.number && self.number <= last
    }
}

/// The versions of a message.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// The name for error messages.
    pub name: &'static str,
    /// The oldest valid version.
    pub first: i16,
    /// The newest valid version.
    pub last: i16,
    /// The first flexible version, `i16::MAX` if there is none.
    pub flexible_from: i16,
    /// Whether the message is a response.
    pub is_response: bool,
}

impl Schema {
    /// The [`Version`] with this number; `None` if the message does not have it.
    #[must_use]
    pub const fn version(&self, number: i16) -> Option<Version> {
        if number < self.first || number > self.last {
            return None;
        }
        let flexible = number >= self.flexible_from;
        Some(Version { number, flexible, is_response: self.is_response })
    }
}

/// A whole message, which has its own versions.
pub trait Versioned {
    /// Its name and versions.
    const SCHEMA: Schema;
}

/// The destination of encoded bytes. The fewer there are, the less code has to be compiled.
pub trait Sink {
    /// Appends bytes.
    fn put(&mut self, bytes: &[u8]);

    /// Appends a byte field: its length and its value.
    fn put_field(&mut self, bytes: &Bytes, version: Version) -> Result<(), EncodeError>
    where
        Self: Sized,
    {
        write_length(Some(bytes.len()), self, version)?;
        self.put(bytes);
        Ok(())
    }
}

impl Sink for BytesMut {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// A value in a message.
pub trait Field: Sized {
    /// Appends the value.
    fn write<S: Sink>(&self, sink: &mut S, version: Version) -> Result<(), EncodeError>;
    /// Reads a value.
    fn read(input: &mut Bytes, version: Version) -> Result<Self, DecodeError>;
    /// Calls `seen` with every error code in the value.
    fn errors(&self, _seen: &mut dyn FnMut(i16)) {}
}

/// A value that may be null. The default methods are for structs, which have a leading byte: 1 for
/// a value, -1 for null. Types with a length encode null in it.
pub trait Nullable: Field {
    /// Appends the value or null.
    fn write_nullable<S: Sink>(
        value: Option<&Self>,
        sink: &mut S,
        version: Version,
    ) -> Result<(), EncodeError> {
        match value {
            None => {
                sink.put(&(-1i8).to_be_bytes());
                Ok(())
            }
            Some(value) => {
                sink.put(&1i8.to_be_bytes());
                value.write(sink, version)
            }
        }
    }

    /// Reads a value or null.
    fn read_nullable(input: &mut Bytes, version: Version) -> Result<Option<Self>, DecodeError> {
        if i8::read(input, version)? < 0 {
            return Ok(None);
        }
        Self::read(input, version).map(Some)
    }
}

impl<T: Nullable> Field for Option<T> {
    fn write<S: Sink>(&self, sink: &mut S, version: Version) -> Result<(), EncodeError> {
        T::write_nullable(self.as_ref(), sink, version)
    }

    fn read(input: &mut Bytes, version: Version) -> Result<Self, DecodeError> {
        T::read_nullable(input, version)
    }

    fn errors(&self, seen: &mut dyn FnMut(i16)) {
        self.iter().for_each(|value| value.errors(seen));
    }
}

/// Appends `message` in `version`.
pub fn encode<T: Field + Versioned, S: Sink>(
    message: &T,
    out: &mut S,
    version: i16,
) -> Result<(), EncodeError> {
    let Schema { name, .. } = T::SCHEMA;
    let version = T::SCHEMA
        .version(version)
        .ok_or(EncodeError::UnsupportedVersion { message: name, version })?;
    message.write(out, version)
}

/// Reads a message in `version` and leaves the following bytes.
pub fn decode<T: Field + Versioned>(input: &mut Bytes, version: i16) -> Result<T, DecodeError> {
    let Schema { name, .. } = T::SCHEMA;
    let version = T::SCHEMA
        .version(version)
        .ok_or(DecodeError::UnsupportedVersion { message: name, version })?;
    T::read(input, version)
}

/// The number of bytes that [`encode`] appends, up to the first error. It encodes the message.
pub fn size<T: Field + Versioned>(message: &T, version: i16) -> usize {
    let mut encoded = BytesMut::new();
    // The caller gets the error when it encodes the message for use.
    let _ = encode(message, &mut encoded, version);
    encoded.len()
}

/// Whether a tagged field must be written.
pub fn differs<T: PartialEq>(value: &T, default: &T) -> bool {
    value != default
}

/// Returns an error for a value that the version does not have, unless it is the default or the
/// message is a response.
pub fn require_default<T: PartialEq>(
    value: &T,
    default: &T,
    message: &'static str,
    field: &'static str,
    version: Version,
) -> Result<(), EncodeError> {
    if version.is_response || value == default {
        Ok(())
    } else {
        Err(EncodeError::absent(message, field, version))
    }
}

/// Appends an empty value instead of a null that the version does not allow.
pub fn write_empty<T: Nullable + Default, S: Sink>(
    _null: &Option<T>,
    sink: &mut S,
    version: Version,
) -> Result<(), EncodeError> {
    Some(T::default()).write(sink, version)
}

/// Ends a struct without tagged fields.
#[inline]
pub fn write_no_tags<S: Sink>(sink: &mut S, version: Version) -> Result<(), EncodeError> {
    if version.flexible {
        write_uvarint(0, sink);
    }
    Ok(())
}

/// Starts the tagged fields with the number of those that are set.
pub fn write_tag_count<S: Sink>(set: &[bool], sink: &mut S) {
    let count = set.iter().filter(|set| **set).count();
    write_uvarint(u32::try_from(count).unwrap_or(u32::MAX), sink);
}

/// Appends a tagged field: tag, size, value.
pub fn write_tag<T: Field, S: Sink>(
    tag: u32,
    value: &T,
    sink: &mut S,
    version: Version,
) -> Result<(), EncodeError> {
    write_uvarint(tag, sink);
    let mut encoded = BytesMut::new();
    value.write(&mut encoded, version)?;
    write_uvarint(u32_length(encoded.len())?, sink);
    sink.put(&encoded);
    Ok(())
}

/// Whether a struct knows a tag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tag {
    /// The value was read. It must have the size of the whole field.
    Known,
    /// The sender is newer. The field is skipped.
    Unknown,
}

/// Reads the tagged fields at the end of a struct, and calls `on_tag` for each.
pub fn read_tags(
    input: &mut Bytes,
    version: Version,
    mut on_tag: impl FnMut(u32, &mut Bytes) -> Result<Tag, DecodeError>,
) -> Result<(), DecodeError> {
    if !version.flexible {
        return Ok(());
    }
    for _ in 0..read_uvarint(input)? {
        let tag = read_uvarint(input)?;
        let length = read_uvarint(input)? as usize;
        let mut body = take(input, length)?;
        if on_tag(tag, &mut body)? == Tag::Known && !body.is_empty() {
            return Err(DecodeError::TagLength { tag, unread: body.len() });
        }
    }
    Ok(())
}

/// Skips the tagged fields of a struct that has none.
pub fn skip_tags(input: &mut Bytes, version: Version) -> Result<(), DecodeError> {
    read_tags(input, version, |_, _| Ok(Tag::Unknown))
}

/// Appends an unsigned LEB128 number.
#[inline]
pub fn write_uvarint<S: Sink>(value: u32, sink: &mut S) {
    match u8::try_from(value) {
        // Most numbers have one byte.
        Ok(byte @ ..0x80) => sink.put(&[byte]),
        _ => write_long_uvarint(value, sink),
    }
}

fn write_long_uvarint<S: Sink>(mut value: u32, sink: &mut S) {
    let mut bytes = [0u8; 5];
    let mut length = 0;
    while value >= 0x80 {
        bytes[length] = (value as u8) | 0x80;
        value >>= 7;
        length += 1;
    }
    bytes[length] = value as u8;
    sink.put(&bytes[..=length]);
}

/// Reads an unsigned LEB128 number of at most 32 bits.
pub fn read_uvarint(input: &mut Bytes) -> Result<u32, DecodeError> {
    let mut value = 0u32;
    for (index, &byte) in input.iter().take(5).enumerate() {
        if index == 4 && byte > 0x0f {
            return Err(DecodeError::Varint);
        }
        value |= u32::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            input.advance(index + 1);
            return Ok(value);
        }
    }
    Err(DecodeError::Truncated { needed: 1, remaining: 0 })
}

/// Removes `length` bytes from the front without copying them.
pub fn take(input: &mut Bytes, length: usize) -> Result<Bytes, DecodeError> {
    if length > input.len() {
        return Err(DecodeError::Truncated { needed: length, remaining: input.len() });
    }
    Ok(input.split_to(length))
}

fn take_array<const N: usize>(input: &mut Bytes) -> Result<[u8; N], DecodeError> {
    let Some(bytes) = input.first_chunk::<N>().copied() else {
        return Err(DecodeError::Truncated { needed: N, remaining: input.len() });
    };
    input.advance(N);
    Ok(bytes)
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Field for $number {
            fn write<S: Sink>(&self, sink: &mut S, _: Version) -> Result<(), EncodeError> {
                sink.put(&self.to_be_bytes());
                Ok(())
            }

            fn read(input: &mut Bytes, _: Version) -> Result<Self, DecodeError> {
                take_array(input).map(Self::from_be_bytes)
            }
        }
    )*};
}

numbers!(i8, i16, i32, i64, u16, u32, f64);

impl Field for bool {
    fn write<S: Sink>(&self, sink: &mut S, _: Version) -> Result<(), EncodeError> {
        sink.put(&[u8::from(*self)]);
        Ok(())
    }

    fn read(input: &mut Bytes, version: Version) -> Result<Self, DecodeError> {
        i8::read(input, version).map(|byte| byte != 0)
    }
}

impl Field for Uuid {
    fn write<S: Sink>(&self, sink: &mut S, _: Version) -> Result<(), EncodeError> {
        sink.put(&self.to_bytes());
        Ok(())
    }

    fn read(input: &mut Bytes, _: Version) -> Result<Self, DecodeError> {
        take_array(input).map(Self::from_bytes)
    }
}

/// Reads the length of a byte field or an array: `i32` or compact; `None` is null.
#[inline]
pub fn write_length<S: Sink>(
    length: Option<usize>,
    sink: &mut S,
    version: Version,
) -> Result<(), EncodeError> {
    let length = length.map(u32_length).transpose()?;
    if version.flexible {
        write_uvarint(length.map_or(0, |length| length + 1), sink);
    } else {
        sink.put(&length.unwrap_or(u32::MAX).to_be_bytes());
    }
    Ok(())
}

fn read_length(input: &mut Bytes, version: Version) -> Result<Option<usize>, DecodeError> {
    if version.flexible {
        return Ok((read_uvarint(input)? as usize).checked_sub(1));
    }
    Ok(usize::try_from(i32::read(input, version)?).ok())
}

fn u32_length(length: usize) -> Result<u32, EncodeError> {
    let too_long = EncodeError::TooLong { length, max: i32::MAX as usize };
    let length = i32::try_from(length).map_err(|_| too_long)?;
    Ok(length.unsigned_abs())
}

macro_rules! non_null {
    () => {
        fn write<S: Sink>(&self, sink: &mut S, version: Version) -> Result<(), EncodeError> {
            Self::write_nullable(Some(self), sink, version)
        }

        fn read(input: &mut Bytes, version: Version) -> Result<Self, DecodeError> {
            Self::read_nullable(input, version)?.ok_or(DecodeError::Null)
        }
    };
}

impl Field for String {
    non_null!();
}

impl Nullable for String {
    fn write_nullable<S: Sink>(
        value: Option<&Self>,
        sink: &mut S,
        version: Version,
    ) -> Result<(), EncodeError> {
        let text = value.map_or("", String::as_str);
        if text.len() > STRING_LEN_MAX {
            return Err(EncodeError::TooLong { length: text.len(), max: STRING_LEN_MAX });
        }
        if version.flexible {
            write_length(value.map(String::len), sink, version)?;
        } else {
            sink.put(&value.map_or(u16::MAX, |text| text.len() as u16).to_be_bytes());
        }
        sink.put(text.as_bytes());
        Ok(())
    }

    fn read_nullable(input: &mut Bytes, version: Version) -> Result<Option<Self>, DecodeError> {
        let length = if version.flexible {
            read_length(input, version)?
        } else {
            usize::try_from(i16::read(input, version)?).ok()
        };
        let Some(length) = length else { return Ok(None) };
        if length > STRING_LEN_MAX {
            return Err(DecodeError::StringLength { length });
        }
        allowance::on_string(length);
        let text = take(input, length)?;
        let text = std::str::from_utf8(&text).map_err(|_| DecodeError::Utf8)?;
        Ok(Some(text.to_owned()))
    }
}

/// A string without Kafka's limit. In a tagged field, bytes have the encoding of a string.
#[must_use]
pub fn long_string(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Reads a [`long_string`].
///
/// # Errors
/// It is incomplete, or not UTF-8.
pub fn read_long_string(input: &mut Bytes, version: Version) -> Result<String, DecodeError> {
    String::from_utf8(Bytes::read(input, version)?.into()).map_err(|_| DecodeError::Utf8)
}

impl Field for Bytes {
    non_null!();
}

impl Nullable for Bytes {
    fn write_nullable<S: Sink>(
        value: Option<&Self>,
        sink: &mut S,
        version: Version,
    ) -> Result<(), EncodeError> {
        match value {
            None => write_length(None, sink, version),
            Some(bytes) => sink.put_field(bytes, version),
        }
    }

    fn read_nullable(input: &mut Bytes, version: Version) -> Result<Option<Self>, DecodeError> {
        read_length(input, version)?.map(|length| take(input, length)).transpose()
    }
}

impl<T: Field> Field for Vec<T> {
    non_null!();

    fn errors(&self, seen: &mut dyn FnMut(i16)) {
        self.iter().for_each(|element| element.errors(seen));
    }
}

impl<T: Field> Nullable for Vec<T> {
    fn write_nullable<S: Sink>(
        value: Option<&Self>,
        sink: &mut S,
        version: Version,
    ) -> Result<(), EncodeError> {
        write_length(value.map(Vec::len), sink, version)?;
        for element in value.into_iter().flatten() {
            element.write(sink, version)?;
        }
        Ok(())
    }

    fn read_nullable(input: &mut Bytes, version: Version) -> Result<Option<Self>, DecodeError> {
        let Some(length) = read_length(input, version)? else { return Ok(None) };
        // Every element takes at least one byte.
        if length > input.len() {
            return Err(DecodeError::Truncated { needed: length, remaining: input.len() });
        }
        allowance::on_array(length)?;
        let reserve = ARRAY_RESERVE_BYTES_MAX / size_of::<T>().max(1);
        let mut elements = Vec::with_capacity(length.min(reserve));
        for _ in 0..length {
            elements.push(T::read(input, version)?);
        }
        Ok(Some(elements))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLASSIC: Version = Version::plain(0, false);
    const FLEXIBLE: Version = Version::plain(0, true);

    fn read<T: Field>(bytes: &[u8], version: Version) -> Result<(T, usize), DecodeError> {
        let mut input = Bytes::copy_from_slice(bytes);
        T::read(&mut input, version).map(|value| (value, input.len()))
    }

    #[test]
    fn varints_round_trip_and_stay_within_32_bits() {
        for value in [0, 1, 0x7f, 0x80, 0x3fff, 0x4000, 0x1f_ffff, 0x0fff_ffff, u32::MAX] {
            let mut bytes = BytesMut::new();
            write_uvarint(value, &mut bytes);
            let mut input = bytes.freeze();
            assert_eq!(read_uvarint(&mut input), Ok(value));
            assert!(input.is_empty());
        }
        let varint = |bytes: &'static [u8]| read_uvarint(&mut Bytes::from_static(bytes));
        assert_eq!(varint(&[0xff, 0xff, 0xff, 0xff, 0x0f]), Ok(u32::MAX));
        assert_eq!(varint(&[0xff, 0xff, 0xff, 0xff, 0x10]), Err(DecodeError::Varint));
        assert_eq!(varint(&[0xff, 0xff, 0xff, 0xff, 0xff, 0x01]), Err(DecodeError::Varint));
        assert!(varint(&[0x80, 0x80]).is_err());
        // Longer than necessary, which Kafka also accepts.
        assert_eq!(varint(&[0x81, 0x80, 0x00]), Ok(1));
    }

    #[test]
    fn null_and_empty_differ_in_both_encodings() {
        assert_eq!(read::<Option<String>>(&[0xff, 0xff], CLASSIC), Ok((None, 0)));
        assert_eq!(read::<Option<String>>(&[0], FLEXIBLE), Ok((None, 0)));
        assert_eq!(read::<Option<String>>(&[0, 0], CLASSIC), Ok((Some(String::new()), 0)));
        assert_eq!(read::<Option<String>>(&[1], FLEXIBLE), Ok((Some(String::new()), 0)));
        assert_eq!(read::<Option<Vec<i32>>>(&[0xff; 4], CLASSIC), Ok((None, 0)));
        assert_eq!(read::<Option<Bytes>>(&[1, 9], FLEXIBLE), Ok((Some(Bytes::new()), 1)));
        assert_eq!(read::<String>(&[0], FLEXIBLE), Err(DecodeError::Null));
        assert_eq!(read::<Vec<i32>>(&[0xff; 4], CLASSIC), Err(DecodeError::Null));
        assert_eq!(read::<Bytes>(&[0xff; 4], CLASSIC), Err(DecodeError::Null));
    }

    /// CVE-2026-111108: arrays had the size that the sender declared.
    #[test]
    fn an_array_reserves_little_memory_for_its_declared_length() {
        // This length would be valid if every element took one byte.
        let mut bytes = BytesMut::from(&1_000_000i32.to_be_bytes()[..]);
        bytes.resize(1_000_004, 0);
        assert!(read::<Vec<Uuid>>(&bytes, CLASSIC).is_err());
        let mut bytes = BytesMut::from(&3i32.to_be_bytes()[..]);
        bytes.resize(1000, 0);
        let (three, rest) = read::<Vec<i16>>(&bytes, CLASSIC).unwrap();
        assert_eq!((three.len(), rest), (3, 990));
        assert!(three.capacity() < 16);
    }

    /// CVE-2026-111115: the number of tagged fields was trusted, also in headers before the login.
    #[test]
    fn tagged_fields_take_no_memory_and_end_with_the_message() {
        let mut many = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f, 1, 0, 2, 0]);
        let mut seen = 0;
        let read = read_tags(&mut many, FLEXIBLE, |_, _| {
            seen += 1;
            Ok(Tag::Unknown)
        });
        assert!(read.is_err());
        assert_eq!(seen, 2);
    }

    #[test]
    fn a_string_that_is_not_utf8_is_an_error() {
        assert_eq!(read::<String>(&[0, 2, 0xc3, 0x28], CLASSIC), Err(DecodeError::Utf8));
    }
}
