//! The tokens of one user. They never leave the node, except to the provider and the brokers.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_env::{Clock as _, SystemClock};
use kalda_security::sasl::jwt::{claimed_expiry_ms, unverified_claims};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Mutex;

use super::SignOn;
use super::provider::Endpoints;

/// The pause after a provider has not responded to a renewal.
const RETRY_MS: i64 = 5000;

pub(crate) struct Grant {
    sign_on: SignOn,
    endpoints: Endpoints,
    /// What people call the user. ACLs do not know it.
    pub(crate) name: Option<String>,
    /// Locked during a renewal, because a provider may accept a refresh token only once.
    held: Mutex<Held>,
    has_ended: AtomicBool,
}

struct Held {
    /// For the brokers.
    token: String,
    refresh: Option<String>,
    renew_at_ms: i64,
    expires_at_ms: i64,
}

#[derive(Deserialize)]
struct Issued {
    access_token: String,
    refresh_token: Option<String>,
    id_token: Option<String>,
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Grant")
    }
}

impl Grant {
    /// Exchanges a code for tokens.
    pub(super) async fn new(
        sign_on: &SignOn,
        form: &[(&str, &str)],
        nonce: &str,
    ) -> Result<Self, String> {
        let endpoints = sign_on.endpoints().await?;
        let text = sign_on.request(&endpoints, form).await.map_err(|error| error.to_string())?;
        let issued: Issued =
            serde_json::from_str(&text).map_err(|_| "the response has no access token")?;
        let claims = issued
            .id_token
            .as_deref()
            .and_then(unverified_claims)
            .ok_or("the response has no ID token")?;
        check_identity(&claims, [&sign_on.issuer, &sign_on.settings.client_id, nonce])?;
        let held = Mutex::new(Held::of(sign_on, issued, None));
        let name = ["name", "preferred_username", "email"]
            .iter()
            .find_map(|it| claims[it].as_str())
            .map(str::to_owned);
        Ok(Self {
            sign_on: sign_on.clone(),
            endpoints,
            name,
            held,
            has_ended: AtomicBool::new(false),
        })
    }

    /// A valid token. `None` if the user must log in again.
    pub(crate) async fn token(&self) -> Option<String> {
        let mut held = self.held.lock().await;
        if self.has_ended.load(Ordering::Relaxed) {
            return None;
        }
        if let Some(refresh) = held.refresh.clone().filter(|_| now_ms() >= held.renew_at_ms) {
            let form = [("grant_type", "refresh_token"), ("refresh_token", &refresh)];
            let response = self.sign_on.request(&self.endpoints, &form).await;
            match response.as_deref().map(serde_json::from_str::<Issued>) {
                // A provider need not renew ID tokens. The session then ends with this one.
                Ok(Ok(Issued { id_token: None, .. })) if self.sign_on.settings.uses_id_token => {
                    held.refresh = None
                }
                Ok(Ok(issued)) => *held = Held::of(&self.sign_on, issued, Some(refresh)),
                // The user's session at the provider is over.
                Err(error) if error.is_refusal => {
                    self.end();
                    return None;
                }
                _ => held.renew_at_ms = now_ms() + RETRY_MS,
            }
        }
        (now_ms() < held.expires_at_ms).then(|| held.token.clone())
    }

    /// The groups that the brokers find in the current token. `None` if they look for none.
    pub(crate) async fn groups(&self) -> Option<Vec<String>> {
        let rules = &self.sign_on.rules;
        rules.groups_claim.as_ref()?;
        let claims = unverified_claims(&self.held.lock().await.token)?;
        Some(rules.groups(&claims).ok()?.names())
    }

    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }
}

impl Held {
    /// A provider may leave out the refresh token if the `earlier` one stays valid.
    fn of(sign_on: &SignOn, issued: Issued, earlier: Option<String>) -> Self {
        let token = issued
            .id_token
            .filter(|_| sign_on.settings.uses_id_token)
            .unwrap_or(issued.access_token);
        // The brokers refuse a token without an end.
        let (now_ms, expires_at_ms) = (now_ms(), claimed_expiry_ms(&token).unwrap_or(i64::MAX));
        let renew_at_ms = now_ms.saturating_add(expires_at_ms.saturating_sub(now_ms) / 3 * 2);
        Self { token, refresh: issued.refresh_token.or(earlier), renew_at_ms, expires_at_ms }
    }
}

/// Checks that the provider has responded to this login. The ID token comes straight from the provider, so only
/// brokers check its signature: <https://openid.net/specs/openid-connect-core-1_0.html#IDTokenValidation>.
fn check_identity(claims: &Value, [issuer, client_id, nonce]: [&str; 3]) -> Result<(), String> {
    let audience = &claims["aud"];
    let checks = [
        ("iss", claims["iss"] == issuer),
        (
            "aud",
            audience == client_id
                || audience.as_array().is_some_and(|all| all.iter().any(|it| it == client_id)),
        ),
        ("nonce", claims["nonce"] == nonce),
        ("exp", claims["exp"].as_f64().is_some_and(|seconds| seconds * 1000.0 > now_ms() as f64)),
    ];
    let wrong = checks.iter().find(|(_, holds)| !holds);
    wrong.map_or(Ok(()), |(claim, _)| {
        Err(format!("the claim {claim} of the ID token is missing or wrong"))
    })
}

fn now_ms() -> i64 {
    SystemClock::new().wall_ms().0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_id_token_of_another_login_is_refused() {
        let claims = json!({"iss": "i", "aud": ["x", "c"], "nonce": "n", "exp": 1e11});
        assert_eq!(check_identity(&claims, ["i", "c", "n"]), Ok(()));
        for (name, value) in
            [("iss", json!("j")), ("aud", json!("x")), ("nonce", Value::Null), ("exp", json!(1))]
        {
            let mut claims = claims.clone();
            claims[name] = value;
            assert!(check_identity(&claims, ["i", "c", "n"]).unwrap_err().contains(name));
        }
    }
}
