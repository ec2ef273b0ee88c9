//! Kafka's wire protocol as plain structs with versions: requests, responses, headers, error codes
//! and stored records.
//!
//! Used by the server, client, raft, metadata, controller and coordinator crates. It only encodes
//! and decodes. Invalid input returns an error: decoding never panics, and never allocates memory
//! because of a declared length alone.

// `#[derive(Message)]` uses the full path of this crate, also inside it.
extern crate self as kalda_protocol;

mod allowance;
mod api_key;
mod cursor;
mod error;
mod header;
mod message;
pub mod messages;
mod pieces;
pub mod produce;
pub mod stored;
#[cfg(feature = "testing")]
pub mod testing;
#[doc(hidden)]
pub mod wire;

pub use allowance::decode_within;
pub use api_key::{ApiKey, request_header_version, response_header_version};
pub use error::{ErrorCode, downgrade_error};
pub use header::{RequestHeader, RequestPrefix, ResponseHeader};
pub use kalda_protocol_derive::Message;
pub use message::{DecodeError, EncodeError, Message, Request};
pub use pieces::Pieces;
