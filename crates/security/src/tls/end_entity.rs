//! Certificates that Java and OpenSSL accept, and webpki refuses only for their form:
//!
//! - Version 1, which `openssl x509 -req` writes without an extension file.
//! - Marked as an authority, which `openssl req -x509 -CA` does by default.
//!
//! webpki gets them in the form that it knows, and checks everything as always. Only the signature is
//! verified over the original. This applies to the certificate of a node or a client itself: an
//! intermediate authority must have version 3 and the mark, and webpki sees it unchanged.

use std::borrow::Cow;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{Error, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::{Certificate, EXTENSIONS};
use super::der::{INTEGER, SEQUENCE, element, take};
use super::refusal::of_chain;

/// The first field of a certificate with version 3.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// The object identifier `basicConstraints`, which marks an authority.
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 3, 0x55, 0x1d, 0x13];

/// A certificate in the form that webpki knows.
pub(super) struct Restated<'a> {
    certificate: CertificateDer<'static>,
    /// What the issuer would have signed in this form.
    signed: Vec<u8>,
    /// What the issuer has signed.
    original: &'a [u8],
}

impl<'a> Restated<'a> {
    /// `None` if webpki should see the certificate as it is.
    pub(super) fn of(certificate: &'a CertificateDer<'_>) -> Option<Self> {
        let (content, end) = take(certificate, SEQUENCE)?;
        let (fields, signature) = take(content, SEQUENCE)?;
        let original = content.strip_suffix(signature)?;
        // webpki would refuse another encoding of the same fields.
        let is_canonical = element(SEQUENCE, &[fields]) == original && end.is_empty();
        let signed = element(SEQUENCE, &[&restated(fields, certificate)?]);
        let certificate = element(SEQUENCE, &[&signed, signature]).into();
        is_canonical.then_some(Self { certificate, signed, original })
    }

    /// Checks the time, the signature, and the issuers up to a trusted certificate.
    pub(super) fn verify_chain(
        &self,
        roots: &RootCertStore,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let (signed, original) = (&*self.signed, self.original);
        let algorithms = algorithms.all.iter();
        let algorithms: Vec<_> =
            algorithms.map(|inner| OverOriginal { inner: *inner, signed, original }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|algorithm| algorithm as _).collect();
        let certificate = EndEntityCert::try_from(&self.certificate).map_err(of_chain)?;
        certificate
            .verify_for_usage(&algorithms, &roots.roots, intermediates, now, usage, None, None)
            .map(drop)
            .map_err(of_chain)
    }
}

/// The certificate in a form in which webpki can read its key and its names.
pub(super) fn readable<'a>(certificate: &'a CertificateDer<'a>) -> Cow<'a, CertificateDer<'a>> {
    match Restated::of(certificate) {
        Some(restated) => Cow::Owned(restated.certificate),
        None => Cow::Borrowed(certificate),
    }
}

/// The fields of a certificate in the other form.
fn restated(fields: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    let has_version_3 = fields.starts_with(VERSION_3);
    let (_serial, mut rest) = take(fields.strip_prefix(VERSION_3).unwrap_or(fields), INTEGER)?;
    for _ in ["algorithm", "issuer", "validity", "subject", "public key"] {
        (_, rest) = take(rest, SEQUENCE)?;
    }
    if !has_version_3 {
        return rest.is_empty().then(|| [VERSION_3, fields].concat());
    }
    let parsed = Certificate::parse(certificate)?;
    // As in Java and OpenSSL, a certificate that can only sign others does not take part in TLS.
    if !parsed.is_authority() || !parsed.is_for_tls() {
        return None;
    }
    let before = fields.strip_suffix(rest)?;
    let (mut extensions, _) = take(take(rest, EXTENSIONS)?.0, SEQUENCE)?;
    let mut kept: Vec<&[u8]> = Vec::new();
    while !extensions.is_empty() {
        let (extension, next) = take(extensions, SEQUENCE)?;
        if !extension.starts_with(BASIC_CONSTRAINTS) {
            kept.push(extensions.strip_suffix(next)?);
        }
        extensions = next;
    }
    Some([before, &element(EXTENSIONS, &[&element(SEQUENCE, &kept)])].concat())
}

/// Verifies the signature of one certificate over its original, and all others as usual.
#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    signed: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = if message == self.signed { self.original } else { message };
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

#[cfg(test)]
mod tests;
