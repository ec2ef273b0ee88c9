//! Records in the logs of brokers, and binary data inside requests.
//!
//! Used by the raft, metadata, controller and coordinator crates. The format is Kafka's, so that
//! Kafka and Kalda can read each other's data directories. A record that cannot be decoded is an
//! error here, never skipped.

// Kafka's schemas describe the fields.
#![allow(missing_docs)]

pub mod consumer_protocol;
pub mod group;
pub mod metadata;
pub mod principal;
pub mod raft;
pub mod remote_log;
pub mod share;
pub mod transaction;

use bytes::{BufMut, Bytes, BytesMut};

pub use metadata::MetadataRecord;

use crate::wire::{Field, Version};
use crate::{DecodeError, EncodeError, Message};

/// The key of a coordinator's record. A key starts with its type, and a value with its version.
pub trait CoordinatorRecord: Message {
    /// The record type at the start of the key.
    const TYPE: i16;
}

/// Encodes a record key: the type and the key in its only version.
pub fn encode_key<K: CoordinatorRecord>(key: &K) -> Result<Bytes, EncodeError> {
    encode_prefixed(key, K::TYPE, *K::VERSIONS.end())
}

/// Encodes a record value or binary consumer protocol data: the version and the message.
pub fn encode_versioned<V: Message>(value: &V, version: i16) -> Result<Bytes, EncodeError> {
    encode_prefixed(value, version, version)
}

/// Decodes a record value, which starts with its version. Unknown versions and remaining bytes are
/// errors.
pub fn decode_versioned<V: Message>(mut value: Bytes) -> Result<V, DecodeError> {
    let version = read_prefix(&mut value)?;
    let message = V::decode(&mut value, version)?;
    if value.is_empty() { Ok(message) } else { Err(DecodeError::TrailingBytes(value.len())) }
}

/// Decodes data that a newer client may have written. An unknown newer version is read as the
/// newest known one, and remaining bytes are ignored, as consumers do with subscriptions.
pub fn decode_versioned_lenient<V: Message>(mut value: Bytes) -> Result<V, DecodeError> {
    let version = read_prefix(&mut value)?;
    V::decode(&mut value, version.min(*V::VERSIONS.end()))
}

fn encode_prefixed<M: Message>(
    message: &M,
    prefix: i16,
    version: i16,
) -> Result<Bytes, EncodeError> {
    let mut out = BytesMut::new();
    out.put_i16(prefix);
    message.encode(&mut out, version)?;
    Ok(out.freeze())
}

fn read_prefix(input: &mut Bytes) -> Result<i16, DecodeError> {
    i16::read(input, Version::plain(0, false))
}

/// Defines the enum of all record keys in a coordinator's log.
macro_rules! coordinator_keys {
    ($family:literal, $(#[$doc:meta])* pub enum $enum:ident { $($name:ident($key:ident),)* }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub enum $enum {
            $($name($key),)*
        }

        impl $enum {
            /// Decodes a record key. The caller handles `UnknownRecordType`, because a newer
            /// coordinator may have written types that are not needed.
            pub fn decode(
                mut key: ::bytes::Bytes,
            ) -> ::core::result::Result<Self, $crate::DecodeError> {
                use $crate::stored::CoordinatorRecord as _;
                let record_type = $crate::stored::read_prefix(&mut key)?;
                let decoded = match record_type {
                    $($key::TYPE => {
                        let version = *<$key as $crate::Message>::VERSIONS.end();
                        <$key as $crate::Message>::decode(&mut key, version).map(Self::$name)
                    })*
                    _ => Err($crate::DecodeError::UnknownRecordType {
                        family: $family,
                        record_type: record_type.into(),
                    }),
                }?;
                if key.is_empty() {
                    Ok(decoded)
                } else {
                    Err($crate::DecodeError::TrailingBytes(key.len()))
                }
            }
        }
    };
}
use coordinator_keys;
