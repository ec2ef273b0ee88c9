//! Which requests the console accepts. A page of another site must not be able to use it through
//! the browser of a user.

use std::net::IpAddr;

use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Method, Request};
use kalda_web::{host_name, is_from_own_site, is_known_host};

use crate::{Access, Settings};

/// What a request is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A page, a script or an image. Other sites may link to pages.
    Page,
    /// Data or a change.
    Api,
}

/// Scripts, styles and data come only from the console itself.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
     connect-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Why the request is refused, if it is.
pub(crate) fn refusal<B>(
    settings: &Settings,
    peer: IpAddr,
    kind: Kind,
    request: &Request<B>,
) -> Option<String> {
    match settings.access {
        Access::None => return Some("the console is turned off; see console.access".to_owned()),
        Access::Local if !peer.to_canonical().is_loopback() => {
            let why = "the console only accepts connections from its own machine; \
                       console.access=network opens it to others";
            return Some(why.to_owned());
        }
        Access::Local | Access::Network => {}
    }
    let header = |name: &HeaderName| request.headers().get(name)?.to_str().ok();
    let host = header(&HOST).unwrap_or_default();
    let name = host_name(host);
    if !is_known_host(&settings.hosts, host) {
        return Some(format!("the console is not known as {name:?}; see console.hosts"));
    }
    (kind == Kind::Api && !is_from_own_page(request))
        .then(|| "a page of another site sent this request".to_owned())
}

fn is_from_own_page<B>(request: &Request<B>) -> bool {
    // Another site cannot send this type without permission, which the console never gives.
    let is_json = request.headers().get(CONTENT_TYPE).is_some_and(|it| it == "application/json");
    is_from_own_site(request.headers()) && (request.method() == Method::GET || is_json)
}

/// Adds the headers that protect a user from foreign contents.
pub(crate) fn protect(headers: &mut HeaderMap) {
    let all = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ];
    for (name, value) in all {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "127.0.0.1";

    fn is_refused(access: Access, peer: &str, kind: Kind, headers: &[(&str, &str)]) -> bool {
        let settings = Settings {
            access,
            hosts: vec!["console.example".to_owned()],
            cluster_name: String::new(),
            allows_changes: true,
            registry: None,
            oidc: None,
        };
        let method = if headers.iter().any(|(name, _)| *name == "content-type") {
            Method::POST
        } else {
            Method::GET
        };
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(()).unwrap();
        refusal(&settings, peer.parse().unwrap(), kind, &request).is_some()
    }

    #[test]
    fn only_the_own_machine_is_accepted_unless_configured() {
        let host = [("host", "10.0.0.1:9404")];
        for (access, peer, refused) in [
            (Access::Local, LOCAL, false),
            (Access::Local, "::ffff:127.0.0.1", false),
            (Access::Local, "10.0.0.2", true),
            (Access::Network, "10.0.0.2", false),
            (Access::None, LOCAL, true),
        ] {
            assert_eq!(is_refused(access, peer, Kind::Page, &host), refused, "{access:?} {peer}");
        }
    }

    #[test]
    fn unknown_names_are_refused() {
        for (host, refused) in [
            ("localhost:9404", false),
            ("[::1]:9404", false),
            ("Console.example", false),
            ("evil.example:9404", true),
            ("localhost.evil.example", true),
            ("", true),
        ] {
            let headers = [("host", host)];
            assert_eq!(is_refused(Access::Local, LOCAL, Kind::Page, &headers), refused, "{host}");
        }
    }

    #[test]
    fn other_sites_can_link_to_a_page_but_not_use_the_api() {
        let host = ("host", "localhost:9404");
        let json = ("content-type", "application/json");
        let refused = |kind, headers: &[_]| is_refused(Access::Local, LOCAL, kind, headers);
        assert!(!refused(Kind::Page, &[host, ("sec-fetch-site", "cross-site")]));
        assert!(refused(Kind::Api, &[host, ("sec-fetch-site", "cross-site")]));
        // Another port of the same machine is another site's page, too.
        assert!(refused(Kind::Api, &[host, ("sec-fetch-site", "same-site")]));
        assert!(!refused(Kind::Api, &[host, ("sec-fetch-site", "same-origin"), json]));
        assert!(!refused(Kind::Api, &[host, ("origin", "http://localhost:9404"), json]));
        assert!(refused(Kind::Api, &[host, ("origin", "http://localhost:80"), json]));
        assert!(refused(Kind::Api, &[host, ("origin", "null"), json]));
        assert!(refused(Kind::Api, &[host, ("content-type", "text/plain")]));
    }
}
