//! Whether a request comes from a page of another site, through the browser of a user.

use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, ORIGIN};

/// Whether the header `Host` has `localhost`, an address, or one of `known`. Another site can point its
/// own name at this address (DNS rebinding).
#[must_use]
pub fn is_known_host(known: &[String], host: &str) -> bool {
    let name = host_name(host);
    name.eq_ignore_ascii_case("localhost")
        || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || known.iter().any(|own| own.eq_ignore_ascii_case(name))
}

/// The `Host` header without the port.
#[must_use]
pub fn host_name(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whether no page of another site sent the request. Browsers send `Sec-Fetch-Site` to trustworthy
/// addresses, and `Origin` with each change.
#[must_use]
pub fn is_from_own_site(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin" || site == "none";
    }
    let is_own = |origin: &str| {
        origin
            .split_once("://")
            .zip(headers.get(HOST))
            .is_some_and(|((_, from), host)| host == from)
    };
    headers.get(ORIGIN).is_none_or(|origin| origin.to_str().is_ok_and(is_own))
}
