//! SCRAM (RFC 5802, RFC 7677) and its credentials.
//!
//! The server stores keys that are derived from the password. They prove that the client knows the
//! password, but are not enough to log in.

#![cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only servers read the messages of clients")
)]

#[cfg(feature = "server")]
mod argument;
mod client;
mod credential;
#[cfg(feature = "server")]
mod hashed;
mod message;
#[cfg(feature = "server")]
mod server;

#[cfg(feature = "server")]
pub use argument::{InvalidArgument, record_from_argument};
pub(super) use client::Client;
pub use credential::{
    ITERATIONS_DEFAULT, ITERATIONS_MAX, ITERATIONS_MIN, InvalidIterations, ScramCredential,
    check_iterations, is_token_hmac, salt, salted_password, token_hmac, token_password,
};
#[cfg(feature = "server")]
pub use hashed::{HashedUser, InvalidHashedUser};
#[cfg(feature = "server")]
pub(super) use server::Server;

/// The id of the delegation token, if this is the first message of a client that logs in with one. Hash
/// its HMAC before the exchange continues: that takes milliseconds.
#[must_use]
pub fn token_of(message: &[u8]) -> Option<String> {
    message::ClientFirst::token(message)
}
