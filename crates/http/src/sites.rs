//! Which web pages may use a port. A page of another site must not be able to use it through the browser
//! of a user, unless its origin is allowed (<https://fetch.spec.whatwg.org/#http-cors-protocol>).

use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use kalda_web::{Body, is_from_own_site, is_known_host};

use crate::failure::{Failure, code};

/// Where a port listens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bound {
    /// Its operator expects only local clients. So it must not respond to a name that another
    /// site has pointed at this machine (DNS rebinding).
    Loopback,
    /// Containers and load balancers give it names that the node cannot know.
    Network,
}

/// The rules for both ports.
#[derive(Clone, Debug)]
pub struct Sites {
    /// `http.hosts`.
    pub hosts: Vec<String>,
    /// `http.allowed.origins`.
    pub origins: Vec<String>,
}

impl Sites {
    /// The response to a request that goes no further: a refusal, or the permission that a browser requests.
    pub fn intercept<B>(&self, bound: Bound, request: &Request<B>) -> Option<Response<Body>> {
        let headers = request.headers();
        let refuse = |why: &str| Some(Failure::new(code::NOT_ALLOWED, why).response());
        let is_checked = bound == Bound::Loopback || !self.hosts.is_empty();
        // Browsers always send the header.
        if let Some(host) = headers.get(header::HOST).filter(|_| is_checked)
            && !host.to_str().is_ok_and(|host| is_known_host(&self.hosts, host))
        {
            return refuse(&format!("This node is not known as {host:?}; see http.hosts."));
        }
        if !is_from_own_site(headers) && self.allowed_origin(headers).is_none() {
            return refuse("A page of another site sent this request; see http.allowed.origins.");
        }
        (request.method() == Method::OPTIONS).then(|| {
            let mut response = crate::json::empty(StatusCode::NO_CONTENT);
            let out = response.headers_mut();
            set(out, header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, PATCH, DELETE");
            set(out, header::ACCESS_CONTROL_MAX_AGE, "600");
            if let Some(wanted) = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
                out.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
            }
            response
        })
    }

    /// `Access-Control-Allow-Origin` for a request with these headers.
    #[must_use]
    pub fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = headers.get(header::ORIGIN)?;
        if self.origins.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) {
            return Some(origin.clone());
        }
        self.origins.iter().any(|it| it == "*").then(|| HeaderValue::from_static("*"))
    }

    /// Adds the headers that tell a browser who may read a response, and that it is no page.
    pub fn label(allowed_origin: Option<HeaderValue>, out: &mut HeaderMap) {
        set(out, header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        set(out, header::CACHE_CONTROL, "no-store");
        let Some(origin) = allowed_origin else { return };
        // Only a named site may use the login that the browser remembers.
        if origin != "*" {
            set(out, header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
        }
        set(out, header::ACCESS_CONTROL_EXPOSE_HEADERS, "kalda-position, kalda-end, kalda-missing");
        out.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: &'static str) {
    headers.insert(name, HeaderValue::from_static(value));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(sites: &Sites, bound: Bound, header: (&str, &str)) -> bool {
        let request = Request::builder().header(header.0, header.1).body(()).unwrap();
        sites.intercept(bound, &request).is_none()
    }

    #[test]
    fn names_count_on_loopback_or_if_some_are_set() {
        let mut sites = Sites { hosts: Vec::new(), origins: Vec::new() };
        assert!(passes(&sites, Bound::Loopback, ("host", "localhost:8082")));
        assert!(!passes(&sites, Bound::Loopback, ("host", "kafka:8082")));
        assert!(passes(&sites, Bound::Network, ("host", "kafka:8082")));
        sites.hosts.push("kafka".to_owned());
        assert!(passes(&sites, Bound::Loopback, ("host", "kafka:8082")));
        assert!(!passes(&sites, Bound::Network, ("host", "other:8082")));
    }

    #[test]
    fn other_sites_need_permission() {
        let sites = Sites { hosts: Vec::new(), origins: vec!["https://app.example".to_owned()] };
        assert!(passes(&sites, Bound::Network, ("origin", "https://app.example")));
        for header in [
            ("origin", "https://app.example.org"),
            ("origin", "null"),
            ("sec-fetch-site", "cross-site"),
        ] {
            assert!(!passes(&sites, Bound::Network, header), "{header:?}");
        }
    }
}
