//! Configurations for rustls from the settings `ssl.*`.

use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
#[cfg(feature = "aws-lc")]
use rustls::crypto::aws_lc_rs as library;
#[cfg(not(feature = "aws-lc"))]
use rustls::crypto::ring as library;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion, version};

use super::end_entity::readable;
use super::keys::{self, Identity};
use super::refusal::unsupported_key;
use super::verifier::{ClientVerifier, HostNames, ServerVerifier, Trusted};
use super::{InvalidTls, Lookup};

const CLIENT_AUTH: &str = "ssl.client.auth";
const PROTOCOLS: &str = "ssl.enabled.protocols";
const PROTOCOL: &str = "ssl.protocol";
const SUITES: &str = "ssl.cipher.suites";
const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// The configuration of a listener.
///
/// # Errors
/// A setting is wrong, a file cannot be read, or the listener has no key.
pub fn server_config(setting: Lookup<'_>) -> Result<Arc<ServerConfig>, InvalidTls> {
    let provider = provider(setting)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&protocols(setting)?)
        .map_err(no_common_suite)?;
    let client_auth = setting(CLIENT_AUTH).map(|value| value.to_ascii_lowercase());
    let builder = match client_auth.as_deref() {
        None | Some("none") => builder.with_no_client_auth(),
        Some(word @ ("requested" | "required")) => {
            let is_required = word == "required";
            let verifier = ClientVerifier::new(trusted(setting)?, is_required, provider.clone());
            builder.with_client_cert_verifier(Arc::new(verifier.ok_or_else(no_trust)?))
        }
        Some(other) => {
            let text = format!("{other} is not one of none, requested and required");
            return Err(InvalidTls::new(CLIENT_AUTH, text));
        }
    };
    let identity = keys::identity(setting)?.ok_or_else(|| {
        InvalidTls::new("ssl.keystore.location", "must be set for a listener with TLS")
    })?;
    let mut config = builder.with_cert_resolver(Arc::new(certified(identity, &provider)?));
    // Clients that connect again skip the expensive part of the handshake.
    config.ticketer = library::Ticketer::new().map_err(unusable_key)?;
    Ok(Arc::new(config))
}

/// The configuration of a client, or of a node that connects to another one.
///
/// # Errors
/// A setting is wrong, or a file cannot be read.
pub fn client_config(setting: Lookup<'_>) -> Result<Arc<ClientConfig>, InvalidTls> {
    let provider = provider(setting)?;
    let mut protocols = protocols(setting)?;
    if setting(PROTOCOL).is_some_and(|only| only == "TLSv1.2") {
        protocols.retain(|version| *version == &version::TLS12);
    }
    let host_names =
        match setting(IDENTIFICATION).map(|value| value.to_ascii_lowercase()).as_deref() {
            None | Some("https") => HostNames::Checked,
            Some("") => HostNames::Ignored,
            Some(other) => {
                let text = format!("{other} is neither https nor empty");
                return Err(InvalidTls::new(IDENTIFICATION, text));
            }
        };
    let algorithms = provider.signature_verification_algorithms;
    let trusted = trusted(setting)?;
    let verifier: Arc<dyn ServerCertVerifier> =
        Arc::new(ServerVerifier { trusted, host_names, algorithms });
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&protocols)
        .map_err(no_common_suite)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match keys::identity(setting)? {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(certified(identity, &provider)?))
        }
        None => builder.with_no_client_auth(),
    };
    Ok(Arc::new(config))
}

/// The key with its certificates, after a check that they belong together.
fn certified(
    identity: Identity,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, InvalidTls> {
    let Identity { key, chain } = identity;
    let own = chain.first().map(|own| CertificateDer::from(readable(own).to_vec()));
    // `aws-lc-rs` could sign with P-521, but the other nodes would refuse the certificate.
    if let Some(problem) = chain.first().and_then(unsupported_key) {
        return Err(InvalidTls::new("ssl.keystore.location", problem));
    }
    let mut certified =
        CertifiedKey::from_der(own.into_iter().collect(), key, provider).map_err(unusable_key)?;
    certified.cert = chain;
    Ok(certified.into())
}

/// Lines about protocols and cipher suites that have no effect, for one warning at the start.
#[must_use]
pub fn ignored_values(setting: Lookup<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    let mut unsupported = |name: &str, is_supported: &dyn Fn(&str) -> bool| {
        let value = setting(name).unwrap_or_default();
        let words = words(&value).filter(|word| !is_supported(word));
        lines.extend(words.map(|word| format!("{name}: {word} is not supported and never used")));
    };
    unsupported(PROTOCOLS, &|word| protocol(word).is_some());
    let known = default_provider();
    unsupported(SUITES, &|word| known.cipher_suites.iter().any(|suite| name_of(suite) == word));
    lines
}

/// The cryptography of all connections. Programs with the client keep `ring`, which compiles five times as fast.
#[cfg_attr(
    not(feature = "aws-lc"),
    expect(deprecated, reason = "`ring` has no post-quantum key exchange")
)]
pub(super) fn default_provider() -> CryptoProvider {
    let provider = library::default_provider();
    // Without AVX-512, only `ring` uses the wide instructions for AES, which are twice as fast.
    #[cfg(target_arch = "x86_64")]
    if !is_x86_feature_detected!("avx512f") {
        return CryptoProvider {
            cipher_suites: rustls::crypto::ring::DEFAULT_CIPHER_SUITES.to_vec(),
            ..provider
        };
    }
    provider
}

fn provider(setting: Lookup<'_>) -> Result<Arc<CryptoProvider>, InvalidTls> {
    let mut provider = default_provider();
    let wanted = setting(SUITES).unwrap_or_default();
    if words(&wanted).next().is_some() {
        provider.cipher_suites.retain(|suite| words(&wanted).any(|name| name == name_of(suite)));
        if provider.cipher_suites.is_empty() {
            let text = format!("none of {wanted} is supported; use suites with ECDHE and GCM");
            return Err(InvalidTls::new(SUITES, text));
        }
    }
    Ok(Arc::new(provider))
}

/// The name of a suite in the registry of IANA, which Java uses. rustls marks those of TLS 1.3.
fn name_of(suite: &rustls::SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

fn protocols(setting: Lookup<'_>) -> Result<Vec<&'static SupportedProtocolVersion>, InvalidTls> {
    let Some(value) = setting(PROTOCOLS) else { return Ok(rustls::ALL_VERSIONS.to_vec()) };
    let protocols: Vec<_> = words(&value).filter_map(protocol).collect();
    if protocols.is_empty() {
        let text = format!("none of {value} is supported; use TLSv1.2 or TLSv1.3");
        return Err(InvalidTls::new(PROTOCOLS, text));
    }
    Ok(protocols)
}

fn protocol(name: &str) -> Option<&'static SupportedProtocolVersion> {
    match name {
        "TLSv1.3" => Some(&version::TLS13),
        "TLSv1.2" => Some(&version::TLS12),
        _ => None,
    }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

pub(super) fn trusted(setting: Lookup<'_>) -> Result<Trusted, InvalidTls> {
    Trusted::new(keys::trusted(setting)?).ok_or_else(no_trust)
}

fn no_trust() -> InvalidTls {
    InvalidTls::new("ssl.truststore.location", "there is no usable certificate")
}

fn no_common_suite(_: rustls::Error) -> InvalidTls {
    InvalidTls::new(SUITES, format!("no suite fits the versions of {PROTOCOLS}"))
}

fn unusable_key(error: rustls::Error) -> InvalidTls {
    InvalidTls::new("ssl.keystore.location", format!("the key cannot be used: {error}"))
}

#[cfg(all(test, feature = "aws-lc"))]
mod tests {
    #[test]
    fn the_first_key_exchange_is_post_quantum() {
        assert_eq!(
            super::default_provider().kx_groups[0].name(),
            rustls::NamedGroup::X25519MLKEM768
        );
    }
}
