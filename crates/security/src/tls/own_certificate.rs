//! What a node can know about its own certificate before the first client connects.

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::certificate::Certificate;
use super::host_name::verify_host_name;
use super::{InvalidTls, Lookup, config, keys, subject};

/// The certificate of a listener's key store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnCertificate(CertificateDer<'static>);

impl OwnCertificate {
    /// Loads the certificate. `None` if no key store is set.
    ///
    /// # Errors
    /// A setting is wrong, or the file cannot be read.
    pub fn load(setting: Lookup<'_>) -> Result<Option<Self>, InvalidTls> {
        let identity = keys::identity(setting)?;
        Ok(identity.and_then(|identity| identity.chain.into_iter().next()).map(Self))
    }

    /// The subject, which other nodes see as this node's principal unless mapping rules change it.
    #[must_use]
    pub fn subject(&self) -> Option<String> {
        subject(&self.0)
    }

    /// When the certificate expires, in seconds since 1970.
    #[must_use]
    pub fn expires_s(&self) -> Option<i64> {
        let certificate = Certificate::parse(&self.0)?;
        Some(*certificate.valid_s.end())
    }

    /// Whether clients accept the certificate for this host name or address. Check every advertised
    /// listener: clients report a mismatch only as a failed handshake.
    #[must_use]
    pub fn is_valid_for(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|name| verify_host_name(&self.0, &name).is_ok())
    }

    /// Whether nodes with the same settings accept each other, as servers and as clients. If they did
    /// before a change of the files and do not after it, another file is still to be replaced.
    ///
    /// # Errors
    /// A setting is wrong, or a file cannot be read.
    pub fn is_trusted_by_its_own_store(setting: Lookup<'_>) -> Result<bool, InvalidTls> {
        let Some(identity) = keys::identity(setting)? else { return Ok(false) };
        let Some((own, issuers)) = identity.chain.split_first() else { return Ok(false) };
        Ok(config::trusted(setting)?.accepts(own, issuers, UnixTime::now()))
    }
}
