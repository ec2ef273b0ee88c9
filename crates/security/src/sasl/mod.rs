//! SASL exchanges as state machines: bytes of the peer in, bytes for the peer out.
//!
//! [`SaslServer`] runs at the broker and the controller, [`SaslClient`] at every node and tool that
//! connects. The caller owns the socket and the Kafka messages around the bytes.

mod client;
#[cfg(feature = "oauthbearer")]
pub mod jwt;
mod mechanism;
#[cfg(feature = "server")]
mod oauthbearer;
#[cfg(feature = "server")]
mod plain;
#[cfg(feature = "scram")]
pub mod scram;
#[cfg(feature = "server")]
mod server;
#[cfg(feature = "oauthbearer")]
pub mod strimzi;
#[cfg(test)]
#[cfg(feature = "server")]
mod tests;
#[cfg(feature = "oauthbearer")]
mod token_source;

pub use client::{ClientCredentials, ClientStep, SaslClient};
pub use mechanism::{Mechanism, ScramMechanism};
#[cfg(feature = "server")]
pub use plain::PlainUsers;
#[cfg(feature = "server")]
pub use server::{Credentials, SaslServer, Step, TokenCredential};
#[cfg(feature = "oauthbearer")]
pub use token_source::{
    ALLOWED_URLS, NoToken, TokenPlace, TokenRequest, TokenSource, allowed_urls_of, check_url,
    issuer_tls, issuer_tls_of, issuer_tls_with,
};

/// Random bytes for one exchange. The caller must not use them twice.
pub type Nonce = [u8; 24];

/// The exchange failed. The error code is `SASL_AUTHENTICATION_FAILED`, then the connection closes.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct SaslFailure {
    /// The text for the client. It does not tell which users exist.
    pub message: String,
    /// The text for the server's log. It contains no secrets.
    pub reason: String,
    /// The user name that the client sent, for the audit log.
    pub user: Option<String>,
}

impl SaslFailure {
    /// A failure whose cause the client may know.
    pub(crate) fn open(message: impl Into<String>) -> Self {
        let message = message.into();
        Self { reason: message.clone(), message, user: None }
    }
}

/// Compares secrets in a time that does not depend on where they differ, nor on their lengths.
#[cfg(feature = "scram")]
#[must_use]
pub fn is_same_secret(a: &[u8], b: &[u8]) -> bool {
    use ring::digest::{SHA256, digest};
    use subtle::ConstantTimeEq as _;
    digest(&SHA256, a).as_ref().ct_eq(digest(&SHA256, b).as_ref()).into()
}
