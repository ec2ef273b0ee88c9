//! Who uses the console: login, logout, and what the pages need to know first.

use hyper::http::request::Parts;
use hyper::{Method, Response};
use kalda_web::Body;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Failure;
pub(super) use crate::cookies::session as token;
use crate::cookies::{Jar, LOGGED_OUT, SESSION};
use crate::{Console, SignOn};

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
    let token = match (&head.method, path) {
        (&Method::GET, ["session"]) => {
            return Ok(Some(super::json(&describe(console, current.as_deref()).await)));
        }
        (&Method::POST, ["login"]) => {
            let login: Login = serde_json::from_slice(body)?;
            Some(console.sessions.log_in(&login.user, &login.password).await?)
        }
        (&Method::POST, ["logout"]) => {
            current.iter().for_each(|token| console.sessions.log_out(token));
            None
        }
        _ => return Ok(None),
    };
    let mut response = super::json(&describe(console, token.as_deref()).await);
    let sign_on = console.sessions.target.sign_on.as_ref();
    let mut jar = Jar {
        request: &head.headers,
        response: response.headers_mut(),
        is_secure: sign_on.is_some_and(SignOn::is_secure),
    };
    match token {
        Some(token) => jar.set(SESSION, &token),
        None => {
            jar.remove(SESSION);
            sign_on.inspect(|_| jar.set(LOGGED_OUT, "1"));
        }
    }
    Ok(Some(response))
}

async fn describe(console: &Console, token: Option<&str>) -> Value {
    let account = console.sessions.account(token);
    let (name, groups) = match console.sessions.grant(token) {
        Some(grant) => (grant.name.clone(), grant.groups().await),
        None => (None, None),
    };
    json!({
        "name": name,
        "groups": groups,
        "user": account.as_ref().and_then(|account| account.user.as_deref()),
        "isReady": account.is_some(),
        "needsLogin": console.sessions.needs_login(),
        "hasPasswords": !console.sessions.target.mechanisms.is_empty(),
        "hasSignOn": console.sessions.target.sign_on.is_some(),
        "allowsChanges": console.settings.allows_changes,
        "clusterName": console.settings.cluster_name,
        "bootstrap": console.sessions.target.bootstrap,
        "version": env!("CARGO_PKG_VERSION"),
    })
}
