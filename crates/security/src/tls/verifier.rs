//! Verification of certificates with Java's rules, where they differ from those of rustls.
//!
//! - A certificate that is in the trust store itself is trusted, also if it is not issued by an
//!   authority. Many test and small production clusters use such certificates.
//! - The names of a server may have more forms ([`verify_host_name`]).
//! - Some certificates need another form for webpki ([`Restated`]).
//! - The check of the server's name can be switched off. The issuer is always checked.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use webpki::KeyUsage;

use super::certificate::Certificate;
use super::config::default_provider;
use super::end_entity::{Restated, readable};
use super::host_name::verify_host_name;
use super::refusal::{check_key, naming};

/// The content of a trust store.
#[derive(Clone, Debug)]
pub(super) struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

impl Trusted {
    /// `None` if no certificate can be used.
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        (!roots.is_empty()).then(|| Self { certificates, roots: Arc::new(roots) })
    }

    /// Whether a node with this trust store accepts another one, as a server and as a client.
    pub(super) fn accepts(
        self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> bool {
        let provider = Arc::new(default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let Some(as_client) = ClientVerifier::new(self.clone(), true, provider) else {
            return false;
        };
        let as_server =
            ServerVerifier { trusted: self, host_names: HostNames::Ignored, algorithms };
        let Ok(any_name) = ServerName::try_from("localhost") else { return false };
        as_client.verify_client_cert(own, issuers, now).is_ok()
            && as_server.verify_server_cert(own, issuers, &any_name, &[], now).is_ok()
    }

    /// Whether the trust store contains this certificate itself, and it is not expired.
    fn contains(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        self.certificates.iter().any(|known| **known == **certificate)
            && Certificate::parse(certificate).is_some_and(|parsed| parsed.valid_s.contains(&now_s))
    }
}

/// Whether a client compares the server's certificate with the host name that it dialled.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum HostNames {
    Checked,
    Ignored,
}

/// Verifies servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trusted: Trusted,
    pub(super) host_names: HostNames,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        check_key(end_entity)?;
        if !self.trusted.contains(end_entity, now) {
            let roots = &self.trusted.roots;
            let verified = match Restated::of(end_entity) {
                Some(restated) => {
                    let usage = KeyUsage::server_auth();
                    restated.verify_chain(roots, intermediates, now, usage, self.algorithms)
                }
                None => verify_server_cert_signed_by_trust_anchor(
                    &ParsedCertificate::try_from(end_entity)?,
                    roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                ),
            };
            verified.map_err(|error| naming(error, end_entity))?;
        }
        if self.host_names == HostNames::Checked {
            verify_host_name(end_entity, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &readable(certificate), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trusted: Trusted,
    algorithms: WebPkiSupportedAlgorithms,
    inner: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub(super) fn new(
        trusted: Trusted,
        is_required: bool,
        provider: Arc<CryptoProvider>,
    ) -> Option<Self> {
        let roots = trusted.roots.clone();
        let algorithms = provider.signature_verification_algorithms;
        let builder = WebPkiClientVerifier::builder_with_provider(roots, provider);
        let builder = if is_required { builder } else { builder.allow_unauthenticated() };
        Some(Self { trusted, algorithms, inner: builder.build().ok()? })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        check_key(end_entity)?;
        if self.trusted.contains(end_entity, now) {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = match Restated::of(end_entity) {
            Some(restated) => {
                let (roots, usage) = (&self.trusted.roots, KeyUsage::client_auth());
                let verified =
                    restated.verify_chain(roots, intermediates, now, usage, self.algorithms);
                verified.map(|()| ClientCertVerified::assertion())
            }
            None => self.inner.verify_client_cert(end_entity, intermediates, now),
        };
        verified.map_err(|error| naming(error, end_entity))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, &readable(certificate), signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, &readable(certificate), signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
