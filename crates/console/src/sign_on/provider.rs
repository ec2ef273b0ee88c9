//! The requests of the console to the OpenID Connect provider.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use form_urlencoded::{Serializer, byte_serialize};
use kalda_client::http::{self, HttpError};
use kalda_net::SystemNet;
use kalda_security::TlsConfig;
use kalda_security::sasl::jwt::Rules;
use kalda_security::sasl::{TokenRequest, issuer_tls};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::CALLBACK;

/// How long the addresses of the provider are kept, and a failure to get them. Anyone can begin a login.
const KEPT: Duration = Duration::from_secs(600);
const FAILURE_KEPT: Duration = Duration::from_secs(2);

/// The settings `console.oidc.*`. The debug text does not contain the secret.
#[derive(Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each field is the setting of its name")]
pub struct OidcSettings {
    pub client_id: String,
    pub client_secret: Option<String>,
    pub issuer: Option<String>,
    pub redirect_url: Option<String>,
    pub scope: String,
    pub parameters: String,
    /// Whether `console.oidc.token` is `id`.
    pub uses_id_token: bool,
    /// Whether `metrics.listener` has TLS.
    pub has_tls: bool,
}

impl fmt::Debug for OidcSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OidcSettings").field("client_id", &self.client_id).finish_non_exhaustive()
    }
}

/// The provider at which the users of the console log in. Clones share what they know of it.
#[derive(Clone, Debug)]
pub struct SignOn {
    pub(super) settings: OidcSettings,
    pub(super) issuer: String,
    /// What the listener demands of a token.
    pub(super) rules: Rules,
    tls: Option<Arc<TlsConfig>>,
    discovered: Arc<Mutex<Option<Discovered>>>,
}

/// The outcome of the last discovery, and until when it is used.
type Discovered = (Result<Endpoints, String>, Instant);

/// <https://openid.net/specs/openid-connect-discovery-1_0.html#ProviderMetadata>
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Endpoints {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl SignOn {
    /// `tls` is how the listener checks the certificate of the issuer, if it gets its keys through HTTPS.
    ///
    /// # Errors
    /// No setting has the URL of the provider, or the listener does not expect the ID tokens of the console.
    pub fn new(
        settings: OidcSettings,
        rules: Rules,
        tls: Option<Arc<TlsConfig>>,
    ) -> Result<Self, String> {
        if settings.uses_id_token && !rules.audiences.contains(&settings.client_id) {
            return Err("console.oidc.token=id needs console.oidc.client.id in sasl.oauthbearer.expected.audience".to_owned());
        }
        let issuer = settings
            .issuer
            .clone()
            .or_else(|| rules.issuer.clone())
            .filter(|url| crate::check_url(url).is_ok());
        let issuer = issuer.ok_or(
            "console.oidc.issuer must be set, because the listener expects no issuer that is a URL",
        )?;
        let tls = match tls {
            Some(tls) => Some(tls),
            None => issuer_tls(&issuer, None).map_err(|error| error.to_string())?,
        };
        let tls = tls.filter(|_| issuer.starts_with("https://"));
        Ok(Self { settings, issuer, rules, tls, discovered: Arc::default() })
    }

    /// Whether browsers reach the console through HTTPS.
    pub(crate) fn is_secure(&self) -> bool {
        self.settings
            .redirect_url
            .as_ref()
            .map_or(self.settings.has_tls, |url| url.starts_with("https://"))
    }

    /// What makes the provider ask again after a logout. Google has no `login`, and gives a refresh token only after a
    /// consent: <https://developers.google.com/identity/openid-connect/reference>.
    pub(super) fn prompt(&self) -> &'static str {
        if self.issuer == "https://accounts.google.com" {
            "consent select_account"
        } else {
            "login"
        }
    }

    pub(super) fn redirect_url(&self, host: &str) -> String {
        let scheme = if self.settings.has_tls { "https" } else { "http" };
        self.settings.redirect_url.clone().unwrap_or_else(|| format!("{scheme}://{host}{CALLBACK}"))
    }

    /// The provider's page for a login.
    pub(super) async fn login_url(&self, parameters: &[(&str, &str)]) -> Result<String, String> {
        let (url, settings) = (self.endpoints().await?.authorization_endpoint, &self.settings);
        let fixed = [
            ("response_type", "code"),
            ("code_challenge_method", "S256"),
            ("client_id", &settings.client_id),
            ("scope", &settings.scope),
        ];
        let own = [&fixed, parameters].concat();
        let more = form_urlencoded::parse(settings.parameters.as_bytes())
            .filter(|(name, _)| own.iter().all(|it| it.0 != name));
        let query = Serializer::new(String::new()).extend_pairs(&own).extend_pairs(more).finish();
        Ok(format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' }))
    }

    /// Sends a form to the token endpoint, with the account of the console.
    pub(super) async fn request(
        &self,
        endpoints: &Endpoints,
        form: &[(&str, &str)],
    ) -> Result<String, HttpError> {
        let (id, mut form, mut authorization) =
            (&*self.settings.client_id, form.to_vec(), String::new());
        let methods = endpoints.token_endpoint_auth_methods_supported.as_ref();
        match &self.settings.client_secret {
            Some(secret)
                if methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic")) =>
            {
                // RFC 6749, section 2.3.1.
                let [id, secret] =
                    [id, secret].map(|text| String::from_iter(byte_serialize(text.as_bytes())));
                authorization = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
            }
            secret => form.extend(
                [("client_id", id)]
                    .into_iter()
                    .chain(secret.as_deref().map(|it| ("client_secret", it))),
            ),
        }
        let body = Serializer::new(String::new()).extend_pairs(form).finish();
        let request = TokenRequest {
            url: endpoints.token_endpoint.clone(),
            authorization,
            body,
            tls: self.tls.clone(),
        };
        http::request_token(&SystemNet, &request).await
    }

    pub(super) async fn endpoints(&self) -> Result<Endpoints, String> {
        let mut discovered = self.discovered.lock().await;
        if let Some((outcome, _)) = discovered.as_ref().filter(|(_, until)| Instant::now() < *until)
        {
            return outcome.clone();
        }
        let outcome = self.discover().await;
        *discovered = Some((
            outcome.clone(),
            Instant::now() + if outcome.is_ok() { KEPT } else { FAILURE_KEPT },
        ));
        outcome
    }

    async fn discover(&self) -> Result<Endpoints, String> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let text = http::get(&SystemNet, &url, self.tls.as_ref())
            .await
            .map_err(|error| error.to_string())?;
        let found: Endpoints =
            serde_json::from_str(&text).map_err(|error| format!("{url}: {error}"))?;
        if found.issuer != self.issuer {
            return Err(format!(
                "{url} names the issuer {}; console.oidc.issuer must be exactly that",
                found.issuer
            ));
        }
        let scheme = if self.tls.is_some() { "https://" } else { "http://" };
        match found.token_endpoint.starts_with(scheme)
            && crate::check_url(&found.authorization_endpoint).is_ok()
        {
            true => Ok(found),
            false => Err(format!("{url} names an endpoint that does not begin with {scheme}")),
        }
    }
}
