//! TLS configurations from Kafka's settings, and user names from certificates.
//!
//! The functions get a lookup of settings, so the caller decides about the prefixes of listeners. They
//! read the files that the settings name, at the start and when a file changes.

#[cfg(feature = "authority")]
pub mod authority;
mod certificate;
mod config;
mod der;
mod ec_key;
#[cfg(feature = "keystores")]
mod encrypted_key;
mod end_entity;
mod host_name;
mod jks;
mod keys;
#[cfg(feature = "server")]
mod mapping;
mod own_certificate;
mod pem;
#[cfg(feature = "keystores")]
mod pkcs12;
mod refusal;
mod store;
mod subject;
#[cfg(test)]
#[cfg(all(feature = "server", feature = "keystores", feature = "authority"))]
mod tests;
mod verifier;

use std::fmt;

pub use crate::connect::Lookup;
pub use config::{client_config, ignored_values, server_config};
pub use keys::{JVM_TRUST_STORE, files, is_of_jvm};
#[cfg(feature = "server")]
pub use mapping::{InvalidRule, MappingRules, NoMatchingRule};
pub use own_certificate::OwnCertificate;
pub use refusal::{cause, explain, is_plaintext};
pub use subject::{subject, valid_until_ms};

/// A setting is wrong. The text is one line that names the setting, and contains no secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{setting}: {problem}")]
pub struct InvalidTls {
    /// The name without the prefix of a listener.
    pub setting: &'static str,
    /// What is wrong.
    pub problem: String,
}

impl InvalidTls {
    fn new(setting: &'static str, problem: impl fmt::Display) -> Self {
        Self { setting, problem: problem.to_string() }
    }

    fn in_file(setting: &'static str, location: &str, problem: impl fmt::Display) -> Self {
        Self::new(setting, format!("{location}: {problem}"))
    }
}
