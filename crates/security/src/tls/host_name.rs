//! Compares the names in a certificate with the host that a client dialled. The rules are those of Java
//! (`HostnameChecker`), which accepts more than webpki:
//!
//! - Without DNS names, the common name counts.
//! - `*` stands for any characters within one part of the name, as in `*.kafka` and `kafka-*.example.com`,
//!   but not in the last part.

use rustls::Error;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;

use super::certificate::Certificate;
use super::end_entity::readable;

/// Checks that a server's certificate is for the name or the address that a client dialled.
pub(super) fn verify_host_name(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), Error> {
    if let ServerName::DnsName(host) = name
        && is_for(certificate, host.as_ref())
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(&*readable(certificate))?, name)
}

fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    const COMMON_NAME: &str = "2.5.4.3";
    /// UTF8String, NumericString, PrintableString and IA5String.
    const TEXTS: [u8; 4] = [12, 18, 19, 22];
    let Some(certificate) = Certificate::parse(certificate) else { return false };
    let Some(dns_names) = certificate.dns_names() else { return false };
    if !dns_names.is_empty() {
        return dns_names.iter().any(|name| is_like(name, host));
    }
    let common_name = certificate.subject.iter().flatten().rfind(|it| it.id == COMMON_NAME);
    let text = common_name.filter(|it| TEXTS.contains(&it.tag)).map(|it| str::from_utf8(it.value));
    matches!(text, Some(Ok(name)) if is_like(name, host))
}

/// Whether a name in a certificate stands for this host.
fn is_like(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.to_ascii_lowercase());
    let (parts, of_host): (Vec<_>, Vec<_>) = (name.split('.').collect(), host.split('.').collect());
    let is_part = |part: &str, of_host: &str| match part.split_once('*') {
        None => part == of_host,
        Some((start, end)) => {
            let between = of_host.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
            between.is_some() && !end.contains('*')
        }
    };
    parts.len() == of_host.len()
        && !parts.last().is_some_and(|last| last.contains('*'))
        && parts.iter().zip(of_host).all(|(part, of_host)| is_part(part, of_host))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `sun.security.util.HostnameChecker` of Java 17 accepts for TLS.
    #[test]
    fn wildcards_stand_for_the_same_hosts_as_in_java() {
        for (name, host, expected) in [
            ("kafka", "KAFKA", true),
            ("*.example.com", "a.example.com", true),
            ("*.example.com", "a.b.example.com", false),
            ("*.example.com", "example.com", false),
            ("kafka-*.example.com", "kafka-1.example.com", true),
            ("kafka-*.example.com", "other-1.example.com", false),
            ("*-1.example.com", "kafka-1.example.com", true),
            ("aa*aa.b", "aaa.b", false),
            ("*.kafka", "broker.kafka", true),
            ("*.*.svc", "a.b.svc", true),
            ("*", "kafka", false),
            ("kafka.*", "kafka.com", false),
            ("example.com", "example.org", false),
        ] {
            assert_eq!(is_like(name, host), expected, "{name} for {host}");
        }
    }
}
