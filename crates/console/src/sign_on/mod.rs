//! Single sign-on: the code flow of OpenID Connect with PKCE, as the browser sees it.
//!
//! The node keeps nothing for a login that is under way, so strangers cannot fill its memory. A cookie has one
//! secret, from which `state`, `nonce` and the challenge follow. See <https://www.rfc-editor.org/rfc/rfc9700#section-2.1>.

mod grant;
mod provider;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::header::{HOST, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use kalda_model::CollectTree as _;
use kalda_security::sasl::jwt::unverified_claims;
use kalda_web::Body;
use ring::digest::{SHA256, digest};

pub(crate) use grant::Grant;
pub use provider::{OidcSettings, SignOn};

use crate::cookies::{ATTEMPT, Jar, LOGGED_OUT, SESSION};
use crate::sessions::{Sessions, secret};

const START: &str = "/login/start";
/// The path to which the provider sends the browser back.
pub const CALLBACK: &str = "/login/callback";
/// A cookie has room for about 4,000 bytes.
const PAGE_LEN_MAX: usize = 2000;

/// Why a login has failed. The page has a sentence for each word, so no text of a stranger appears on it.
#[derive(Debug)]
enum Failed {
    /// The response does not belong to a login that this browser has begun.
    State,
    /// The provider has refused the user.
    Refused(String),
    /// The provider cannot be reached, or its response is wrong.
    Provider(String),
    /// The brokers do not accept the provider's token.
    Token(String),
}

/// One login of one browser.
#[derive(PartialEq, Eq, Debug)]
struct Attempt {
    /// The `code_verifier` of PKCE.
    secret: String,
    /// The page that the user wanted.
    page: String,
}

type Query = BTreeMap<String, String>;

pub(crate) fn is_step<B>(request: &Request<B>) -> bool {
    request.method() == Method::GET && [START, CALLBACK].contains(&request.uri().path())
}

/// Sends the browser to the provider, or from there to its page.
pub(crate) async fn respond(sessions: &Sessions, head: &Parts) -> Response<Body> {
    let Some(sign_on) = &sessions.target.sign_on else {
        return crate::text(
            StatusCode::NOT_FOUND,
            "single sign-on is off; see console.oidc.client.id\n",
        );
    };
    let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect_tree();
    let mut response = crate::text(StatusCode::SEE_OTHER, "");
    let mut jar = Jar {
        request: &head.headers,
        response: response.headers_mut(),
        is_secure: sign_on.is_secure(),
    };
    let host = head.headers.get(HOST).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let back = sign_on.redirect_url(host);
    let next = match head.uri.path() {
        START => start(sign_on, &back, &query, &mut jar).await,
        _ => finish(sessions, sign_on, &back, &query, &mut jar).await,
    };
    let next = next.and_then(|url| {
        HeaderValue::try_from(url)
            .map_err(|_| Failed::Provider("its address is invalid".to_owned()))
    });
    response
        .headers_mut()
        .insert(LOCATION, next.unwrap_or_else(|failed| HeaderValue::from_static(failed.page())));
    response
}

async fn start(
    sign_on: &SignOn,
    back: &str,
    query: &Query,
    jar: &mut Jar<'_>,
) -> Result<String, Failed> {
    let attempt = Attempt::new(secret(), query.get("to").map_or("", |it| it));
    let (state, nonce, challenge) =
        (attempt.hash("state"), attempt.hash("nonce"), attempt.hash(""));
    let mut parameters = vec![
        ("redirect_uri", back),
        ("state", &state),
        ("nonce", &nonce),
        ("code_challenge", &challenge),
    ];
    parameters.extend(LOGGED_OUT.read(jar.request).map(|_| ("prompt", sign_on.prompt())));
    let url = sign_on.login_url(&parameters).await.map_err(Failed::Provider)?;
    jar.set(ATTEMPT, &attempt.cookie());
    Ok(url)
}

async fn finish(
    sessions: &Sessions,
    sign_on: &SignOn,
    back: &str,
    query: &Query,
    jar: &mut Jar<'_>,
) -> Result<String, Failed> {
    let attempt = ATTEMPT.read(jar.request).and_then(|cookie| Attempt::of_cookie(&cookie));
    let attempt =
        attempt.filter(|it| query.get("state") == Some(&it.hash("state"))).ok_or(Failed::State)?;
    jar.remove(ATTEMPT);
    // RFC 9207.
    if query.get("iss").is_some_and(|issuer| *issuer != sign_on.issuer) {
        return Err(Failed::State);
    }
    let error =
        || ["error", "error_description"].map(|name| query.get(name).map_or("", |it| it)).join(" ");
    let code = query.get("code").ok_or_else(|| Failed::Refused(error()))?;
    let form = [
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", back),
        ("code_verifier", &attempt.secret),
    ];
    let grant =
        Grant::new(sign_on, &form, &attempt.hash("nonce")).await.map_err(Failed::Provider)?;
    let claims = grant.token().await.as_deref().and_then(unverified_claims);
    let claims = claims.ok_or_else(|| {
        Failed::Token(
            "the access token is no valid JSON Web Token; with Google, set console.oidc.token=id"
                .to_owned(),
        )
    })?;
    let user = sign_on.rules.subject(&claims).ok_or_else(|| {
        Failed::Token("the token has no user name; see sasl.oauthbearer.sub.claim.name".to_owned())
    })?;
    let session =
        sessions.sign_on(&user, grant).await.map_err(|error| Failed::Token(error.to_string()))?;
    SESSION.read(jar.request).inspect(|earlier| sessions.log_out(earlier));
    jar.set(SESSION, &session);
    jar.remove(LOGGED_OUT);
    Ok(attempt.page)
}

impl Failed {
    /// Logs the details, and returns the page that tells the user.
    fn page(self) -> &'static str {
        let (page, why) = match self {
            Self::State => return "/?login=state",
            Self::Refused(why) => ("/?login=refused", why),
            Self::Provider(why) => ("/?login=provider", why),
            Self::Token(why) => ("/?login=token", why),
        };
        tracing::warn!(
            "a single sign-on at the console has failed: {:.300}",
            why.escape_debug().to_string()
        );
        page
    }
}

impl Attempt {
    /// Only a page of the console can follow a login. Browsers take `//host` and `/\host` for another site.
    fn new(secret: String, page: &str) -> Self {
        let is_plain = page.len() <= PAGE_LEN_MAX
            && page.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
        let is_own = is_plain && page.starts_with('/') && !page.starts_with("//");
        Self { secret, page: if is_own { page } else { "/" }.to_owned() }
    }

    fn cookie(&self) -> String {
        format!("{}.{}", self.secret, URL_SAFE_NO_PAD.encode(&self.page))
    }

    fn of_cookie(cookie: &str) -> Option<Self> {
        let (secret, page) = cookie.split_once('.')?;
        Some(Self::new(
            secret.to_owned(),
            str::from_utf8(&URL_SAFE_NO_PAD.decode(page).ok()?).ok()?,
        ))
    }

    /// Without a purpose, this is the challenge `S256` (RFC 7636).
    fn hash(&self, purpose: &str) -> String {
        URL_SAFE_NO_PAD.encode(digest(&SHA256, format!("{purpose}{}", self.secret).as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_rfc_7636() {
        let attempt = Attempt::new(
            "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk".to_owned(),
            "/topics/a?q=b.c",
        );
        assert_eq!(attempt.hash(""), "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
        assert_eq!(Attempt::of_cookie(&attempt.cookie()), Some(attempt));
    }

    #[test]
    fn a_login_never_ends_at_another_site() {
        for page in [
            "//other.example",
            "/\\other.example",
            "/\t/other.example",
            "https://other.example",
            "",
            "/a\r\nb: c",
        ] {
            assert_eq!(Attempt::new(secret(), page).page, "/", "{page}");
        }
    }
}
