//! Who uses the console: login, logout, and what the pages need to know first.

use hyper::header::{COOKIE, HOST, HeaderMap, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{Method, Response};
use kalda_web::Body;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Failure;
use crate::Console;

#[derive(Deserialize)]
struct Login {
    user: String,
    password: String,
}

/// Responds if the request is about the session. These requests need no account.
pub(super) async fn respond(
    console: &Console,
    head: &Parts,
    path: &[&str],
    body: &[u8],
) -> Result<Option<Response<Body>>, Failure> {
    let current = token(&head.headers);
    let (cookie, token) = match (&head.method, path) {
        (&Method::GET, ["session"]) => {
            return Ok(Some(super::json(&describe(console, current.as_deref()))));
        }
        (&Method::POST, ["login"]) => {
            let login: Login =
                serde_json::from_slice(body).map_err(|error| Failure::input(error.to_string()))?;
            let token = console.sessions.log_in(&login.user, &login.password).await?;
            (format!("{token}; Path=/; HttpOnly; SameSite=Strict"), Some(token))
        }
        (&Method::POST, ["logout"]) => {
            current.iter().for_each(|token| console.sessions.log_out(token));
            ("; Path=/; Max-Age=0".to_owned(), None)
        }
        _ => return Ok(None),
    };
    let mut response = super::json(&describe(console, token.as_deref()));
    let cookie = format!("{}={cookie}", cookie_name(&head.headers));
    let cookie =
        HeaderValue::try_from(cookie).map_err(|error| Failure::input(error.to_string()))?;
    response.headers_mut().insert(SET_COOKIE, cookie);
    Ok(Some(response))
}

fn describe(console: &Console, token: Option<&str>) -> Value {
    let account = console.sessions.account(token);
    json!({
        "user": account.as_ref().and_then(|account| account.user.as_deref()),
        "isReady": account.is_some(),
        "needsLogin": console.sessions.needs_login(),
        "allowsChanges": console.settings.allows_changes,
        "clusterName": console.settings.cluster_name,
        "bootstrap": console.sessions.target.bootstrap,
        "version": env!("CARGO_PKG_VERSION"),
    })
}

/// The token of the session.
pub(super) fn token(headers: &HeaderMap) -> Option<String> {
    let name = cookie_name(headers);
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|cookies| cookies.split(';')).filter_map(|it| it.split_once('='));
    pairs.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().to_owned())
}

/// Browsers do not separate the cookies of two ports, so that the name contains the port.
fn cookie_name(headers: &HeaderMap) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let port = host.rsplit_once(':').map(|(_, port)| port);
    let port = port.filter(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
    format!("kalda-{}", port.unwrap_or("console"))
}
