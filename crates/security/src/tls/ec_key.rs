//! Private keys of elliptic curves from Java. Java stores them without the public key, which is
//! optional, but ring requires it. The certificate has it too.

use super::certificate::Certificate;
use super::der::{BIT_STRING, INTEGER, OCTET_STRING, SEQUENCE, element, take};

/// The object identifier `ecPublicKey`.
const EC_PUBLIC_KEY: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
/// The tags of the optional parts of an `ECPrivateKey` (RFC 5915).
const PARAMETERS: u8 = 0xa0;
const PUBLIC_KEY: u8 = 0xa1;

/// Adds the public key of a certificate to a PKCS#8 key. `None` if the key needs no change.
pub(super) fn with_public_key(pkcs8: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    let (info, _) = take(pkcs8, SEQUENCE)?;
    let (version, info) = take(info, INTEGER)?;
    let (algorithm, info) = take(info, SEQUENCE)?;
    if !algorithm.starts_with(EC_PUBLIC_KEY) {
        return None;
    }
    let (key, _) = take(info, OCTET_STRING)?;
    let (key, _) = take(key, SEQUENCE)?;
    let (key_version, key) = take(key, INTEGER)?;
    let (secret, optional) = take(key, OCTET_STRING)?;
    let optional = take(optional, PARAMETERS).map_or(optional, |(_, rest)| rest);
    if take(optional, PUBLIC_KEY).is_some() {
        return None;
    }
    let certificate = Certificate::parse(certificate)?;
    let point = certificate.public_key;
    let public_key = element(PUBLIC_KEY, &[&element(BIT_STRING, &[&[0], point])]);
    let secret = element(OCTET_STRING, &[secret]);
    let key = element(SEQUENCE, &[&element(INTEGER, &[key_version]), &secret, &public_key]);
    let version = element(INTEGER, &[version]);
    let algorithm = element(SEQUENCE, &[algorithm]);
    Some(element(SEQUENCE, &[&version, &algorithm, &element(OCTET_STRING, &[&key])]))
}
