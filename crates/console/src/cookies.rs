//! The cookies of the console. Browsers do not separate those of two ports, so each name contains the port.

use hyper::header::{COOKIE, HOST, HeaderMap, HeaderValue, SET_COOKIE};

/// A cookie that no script can read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cookie {
    suffix: &'static str,
    attributes: &'static str,
}

/// The token of the session.
pub(crate) const SESSION: Cookie = Cookie { suffix: "", attributes: "SameSite=Strict" };
/// A login that is under way at the provider, which is another site.
pub(crate) const ATTEMPT: Cookie =
    Cookie { suffix: "-attempt", attributes: "SameSite=Lax; Max-Age=900" };
/// The user has logged out, so the provider must ask who logs in next.
pub(crate) const LOGGED_OUT: Cookie =
    Cookie { suffix: "-out", attributes: "SameSite=Strict; Max-Age=2592000" };

/// The token of the session.
pub(crate) fn session(request: &HeaderMap) -> Option<String> {
    SESSION.read(request)
}

impl Cookie {
    pub(crate) fn read(self, request: &HeaderMap) -> Option<String> {
        let name = self.name(request);
        let cookies = request.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut pairs =
            cookies.flat_map(|cookies| cookies.split(';')).filter_map(|it| it.split_once('='));
        pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().to_owned())
    }

    fn name(self, request: &HeaderMap) -> String {
        let host = request.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        let port = host.rsplit_once(':').map(|(_, port)| port);
        let port = port.filter(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
        format!("kalda-{}{}", port.unwrap_or("console"), self.suffix)
    }
}

/// Writes the cookies of one response.
pub(crate) struct Jar<'a> {
    pub(crate) request: &'a HeaderMap,
    pub(crate) response: &'a mut HeaderMap,
    /// Whether browsers reach the console through HTTPS.
    pub(crate) is_secure: bool,
}

impl Jar<'_> {
    /// The value has only letters, digits, `-`, `_` and `.`.
    pub(crate) fn set(&mut self, cookie: Cookie, value: &str) {
        let secure = if self.is_secure { "; Secure" } else { "" };
        self.add(&format!(
            "{}={value}; Path=/; HttpOnly; {}{secure}",
            cookie.name(self.request),
            cookie.attributes
        ));
    }

    pub(crate) fn remove(&mut self, cookie: Cookie) {
        self.add(&format!("{}=; Path=/; Max-Age=0", cookie.name(self.request)));
    }

    fn add(&mut self, line: &str) {
        self.response.append(
            SET_COOKIE,
            HeaderValue::try_from(line).expect("the name and the value are plain"),
        );
    }
}
