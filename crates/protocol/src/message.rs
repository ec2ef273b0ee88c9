//! The traits of messages, and the errors of encoding and decoding.
//!
//! `#[derive(Message)]` implements the traits. The server, client, raft, metadata and coordinator
//! crates use them.

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};

use crate::api_key::ApiKey;
use crate::wire::Version;

/// A struct with versions and a binary format: a request, a response or a stored record.
pub trait Message: Sized {
    /// The supported versions.
    const VERSIONS: RangeInclusive<i16>;

    /// Appends the message in a version. If a value is set that the version does not have, a
    /// response omits it. In other messages this is an error, unless the field is ignorable, as in
    /// Kafka. After an error, `out` contains a part of the message.
    fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;

    /// Reads a message of a version from the front of `input`. Byte fields are slices of `input`,
    /// not copies, and keep its memory alive.
    fn decode(input: &mut Bytes, version: i16) -> Result<Self, DecodeError>;

    /// The number of bytes that [`Message::encode`] appends; 0 for an unsupported version.
    /// It takes as long as encoding the message.
    fn size(&self, version: i16) -> usize;

    /// The field `throttle_time_ms` of a response: for how long the broker will not read from the
    /// connection. `None` if the message does not have it.
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        None
    }

    /// A response that refuses the whole request. `None` if this version has errors only for single entries.
    #[must_use]
    fn refusal(_version: i16, _code: i16, _why: &str) -> Option<Self> {
        None
    }

    /// Calls `seen` with every error code in a response, also with those for no error.
    fn error_codes(&self, _seen: &mut dyn FnMut(i16)) {}
}

/// A request.
pub trait Request: Message {
    /// The API of the request.
    const KEY: ApiKey;
    /// The first version with flexible encoding (KIP-482), `i16::MAX` if there is none.
    const FLEXIBLE_FROM: i16;
    /// The response. It has the same version as the request.
    type Response: Message;
}

/// A message cannot be encoded in the requested version. The sender's fault.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodeError {
    /// The message does not have this version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The name of the struct.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is set that the version does not have.
    #[error("{message}.{field} is set, but version {version} does not have it")]
    FieldAbsent {
        /// The name of the struct.
        message: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null that must not be.
    #[error("{message}.{field} is null, which version {version} does not allow")]
    Null {
        /// The name of the struct.
        message: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string, byte field or array is longer than its length field allows.
    #[error("a length of {length} is over the maximum of {max}")]
    TooLong {
        /// The actual length.
        length: usize,
        /// The largest allowed length.
        max: usize,
    },
}

/// The bytes are not a valid message of their version. The fault of the peer or the disk.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The message does not have this version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The name of the struct.
        message: &'static str,
        /// The version in the input.
        version: i16,
    },
    /// Kafka has no API with this key.
    #[error("there is no API with key {0}")]
    UnknownApiKey(i16),
    /// This log has no records of this type.
    #[error("there is no {family} record of type {record_type}")]
    UnknownRecordType {
        /// The log of the record.
        family: &'static str,
        /// The type in the input.
        record_type: i32,
    },
    /// The frame of a metadata record has a version other than 1.
    #[error("metadata record frames have version 1, not {0}")]
    UnknownFrameVersion(u32),
    /// The input ends before the message does.
    #[error("{needed} more bytes were declared, {remaining} remain")]
    Truncated {
        /// The required bytes.
        needed: usize,
        /// The remaining bytes.
        remaining: usize,
    },
    /// The record is followed by unexpected bytes.
    #[error("{0} bytes follow the end of the record")]
    TrailingBytes(usize),
    /// A variable-length number does not fit into 32 bits.
    #[error("a variable-length number is longer than 32 bits")]
    Varint,
    /// A string is longer than the protocol allows.
    #[error("a string declares {length} bytes, over the maximum of 32767")]
    StringLength {
        /// The declared length.
        length: usize,
    },
    /// See [`crate::decode_within`].
    #[error("its entries would need more than {bytes_max} bytes, an eighth of memory.max.bytes")]
    TooManyEntries {
        /// The limit.
        bytes_max: usize,
    },
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    Utf8,
    /// A value is null that must never be.
    #[error("null where a value is required")]
    Null,
    /// A value is null that must not be in this version.
    #[error("{message}.{field} is null, which version {version} does not allow")]
    NullField {
        /// The name of the struct.
        message: &'static str,
        /// The name of the field.
        field: &'static str,
        /// The version in the input.
        version: i16,
    },
    /// A tagged field is longer than its value.
    #[error("tagged field {tag} has {unread} bytes after its value")]
    TagLength {
        /// The tag.
        tag: u32,
        /// The number of remaining bytes.
        unread: usize,
    },
}

impl EncodeError {
    /// For the derive macro: a field is set that the version lacks.
    #[doc(hidden)]
    #[must_use]
    #[cold]
    pub fn absent(message: &'static str, field: &'static str, version: Version) -> Self {
        Self::FieldAbsent { message, field, version: version.number }
    }

    /// For the derive macro: a field is null that the version requires.
    #[doc(hidden)]
    #[must_use]
    #[cold]
    pub fn null(message: &'static str, field: &'static str, version: Version) -> Self {
        Self::Null { message, field, version: version.number }
    }
}

impl DecodeError {
    /// For the derive macro: a field is null that the version requires.
    #[doc(hidden)]
    #[must_use]
    #[cold]
    pub fn null(message: &'static str, field: &'static str, version: Version) -> Self {
        Self::NullField { message, field, version: version.number }
    }
}
