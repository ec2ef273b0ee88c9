//! Texts about certificates that cannot be used. They name the certificate and the way out.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, InvalidMessage, OtherError};
use webpki::Error as ChainError;

use super::certificate::{Certificate, KeyKind};
use super::subject;

/// ring signs and verifies with no shorter keys.
const RSA_BITS_MIN: usize = 2048;
/// The object identifiers of the curves that ring knows.
const CURVES: [&str; 2] = ["1.2.840.10045.3.1.7", "1.3.132.0.34"];

const KEY_HELP: &str =
    "create another key, with RSA and at least 2048 bits, or with the curve P-256 or P-384";

/// The text of a refused certificate.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(String);

/// The error of a failed TLS handshake as text.
#[must_use]
pub fn explain(error: &std::io::Error) -> String {
    match cause(error) {
        Some(Error::InvalidCertificate(CertificateError::Other(refusal))) => refusal.to_string(),
        _ => error.to_string(),
    }
}

/// Whether a handshake failed because the other side does not use TLS.
#[must_use]
pub fn is_plaintext(error: &std::io::Error) -> bool {
    matches!(cause(error), Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)))
}

/// The error of rustls with which a handshake failed.
#[must_use]
pub fn cause(error: &std::io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The error of rustls for an error of webpki, as rustls converts its own.
pub(super) fn of_chain(error: ChainError) -> Error {
    let error = match error {
        ChainError::BadDer | ChainError::BadDerTime => CertificateError::BadEncoding,
        ChainError::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        ChainError::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        ChainError::UnknownIssuer => CertificateError::UnknownIssuer,
        ChainError::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    };
    error.into()
}

/// Refuses the certificate of the other side if its key is of an unsupported kind. The error of the
/// library would be that of a wrong signature.
pub(super) fn check_key(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    match unsupported_key(certificate) {
        Some(text) => Err(CertificateError::Other(OtherError(Arc::new(Refusal(text)))).into()),
        None => Ok(()),
    }
}

/// Explains an error that rustls or webpki shows only as its type.
pub(super) fn naming(error: Error, certificate: &CertificateDer<'_>) -> Error {
    let problem = match &error {
        Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => {
            match inner.downcast_ref::<ChainError>() {
                Some(ChainError::EndEntityUsedAsCa | ChainError::UnsupportedCertVersion) => {
                    "its issuer is not an authority: sign the certificate of the issuer again, with the extension basicConstraints=CA:TRUE".to_owned()
                }
                Some(ChainError::UnsupportedSignatureAlgorithmContext(_)) => unsupported_signature(),
                Some(ChainError::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {
                    unsupported_signature()
                }
                _ => inner.to_string(),
            }
        }
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => unsupported_signature(),
        _ => return error,
    };
    let subject = subject(certificate).unwrap_or_default();
    let text = format!("the certificate of {subject} cannot be used: {problem}");
    CertificateError::Other(OtherError(Arc::new(Refusal(text)))).into()
}

fn unsupported_signature() -> String {
    "it is signed with SHA-1, or with a key that is not supported: sign it again with SHA-256, and a key with RSA or the curve P-256 or P-384".to_owned()
}

/// Why the key of a certificate cannot be used. `None` if its kind is supported.
pub(super) fn unsupported_key(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = Certificate::parse(certificate)?;
    let kind = match parsed.key_kind()? {
        KeyKind::Rsa { bits } if bits < RSA_BITS_MIN => format!("an RSA key of {bits} bits"),
        KeyKind::Dsa => "a DSA key".to_owned(),
        KeyKind::Elliptic { curve } if !CURVES.contains(&&*curve) => {
            "a key with another curve than P-256 and P-384".to_owned()
        }
        _ => return None,
    };
    let subject = subject(certificate)?;
    Some(format!("the certificate of {subject} has {kind}, which is not supported: {KEY_HELP}"))
}
