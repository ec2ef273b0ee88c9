//! Where a client gets its signed tokens for OAUTHBEARER: from a file, or from their issuer with a
//! client id and a secret (KIP-768). Keeps a token until most of its life is over. The caller reads
//! the file or sends the request.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde_json::Value;

use super::jwt::claimed_expiry_ms;
use super::strimzi::Options;
use crate::connect::InvalidSecurity;
use crate::file_url;
use crate::jaas::JaasConfig;
use crate::tls::{self, Lookup};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
/// Whether the issuer expects the id and the secret in the encoding of a form (RFC 6749, section 2.3.1).
const URL_ENCODE: &str = "sasl.oauthbearer.header.urlencode";
/// The URLs that may be opened. In Kafka it is a property of the JVM.
pub const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

/// The source of the tokens of a client. The debug text contains no secrets.
pub struct TokenSource {
    place: TokenPlace,
    held: Mutex<Option<Held>>,
}

/// Where new tokens are.
#[derive(Clone, Debug)]
pub enum TokenPlace {
    /// In a file, which another program may replace.
    File(PathBuf),
    /// At the issuer.
    Issuer(TokenRequest),
}

/// A request for a token: `POST` with `application/x-www-form-urlencoded`.
#[derive(Clone)]
pub struct TokenRequest {
    /// The endpoint.
    pub url: String,
    /// The value of the header `Authorization`. Empty for a client without a secret.
    pub authorization: String,
    /// The parameters.
    pub body: String,
    /// For `https:`.
    pub tls: Option<Arc<ClientConfig>>,
}

struct Held {
    token: String,
    renew_at_ms: i64,
}

/// The response of the issuer has no token.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the response of {0} contains neither access_token nor id_token")]
pub struct NoToken(String);

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenSource({:?})", self.place)
    }
}

impl fmt::Debug for TokenRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenRequest({})", self.url)
    }
}

impl PartialEq for TokenSource {
    /// Sources are equal if they hold the same token.
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for TokenSource {}

impl TokenSource {
    /// Reads the settings of a client. Those of the client id and its secret can also be options of the
    /// JAAS text, and so can `ssl.*` for the connection to the issuer.
    pub(crate) fn from_settings(
        jaas: &JaasConfig,
        setting: Lookup<'_>,
    ) -> Result<Self, InvalidSecurity> {
        Self::read(jaas, None, setting)
    }

    /// The same for a client with the options of Strimzi's library.
    pub(crate) fn from_strimzi(
        jaas: &JaasConfig,
        options: &Options,
        setting: Lookup<'_>,
    ) -> Result<Self, InvalidSecurity> {
        if options.setting(URL).is_none() {
            return Err(InvalidSecurity(
                "sasl.jaas.config: oauth.token.endpoint.uri must be set".to_owned(),
            ));
        }
        Self::read(jaas, Some(options), &|name| options.setting(name).or_else(|| setting(name)))
    }

    fn read(
        jaas: &JaasConfig,
        strimzi: Option<&Options>,
        setting: Lookup<'_>,
    ) -> Result<Self, InvalidSecurity> {
        let url = setting(URL).ok_or_else(|| {
            InvalidSecurity(format!(
                "{URL} must be set for OAUTHBEARER: the file: or https: URL of a signed token"
            ))
        })?;
        check_url(URL, &url, setting)?;
        let held = Mutex::default();
        if let Some(path) = file_url(&url) {
            return Ok(Self { place: TokenPlace::File(path.into()), held });
        }
        let value = |name, option| setting(name).or_else(|| jaas.option(option).map(str::to_owned));
        let needed = |name, option| {
            let missing = || InvalidSecurity(format!("{name} must be set with {URL}"));
            value(name, option).ok_or_else(missing)
        };
        let (id, secret) = (needed(CLIENT_ID, "clientId")?, needed(CLIENT_SECRET, "clientSecret")?);
        let mut body = "grant_type=client_credentials".to_owned();
        if let Some(scope) = value(SCOPE, "scope") {
            body.push_str("&scope=");
            body.extend(form_urlencoded::byte_serialize(scope.as_bytes()));
        }
        let is_encoded = setting(URL_ENCODE).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let encoded = |text: String| match is_encoded {
            true => form_urlencoded::byte_serialize(text.as_bytes()).collect(),
            false => text,
        };
        let account = format!("{}:{}", encoded(id), encoded(secret));
        let authorization = format!("Basic {}", STANDARD.encode(account));
        if let Some(audience) = strimzi.and_then(|it| it.get("oauth.audience")) {
            body.push_str("&audience=");
            body.extend(form_urlencoded::byte_serialize(audience.as_bytes()));
        }
        let tls = issuer_tls_with(&url, (Some(jaas), strimzi), setting)?;
        let request = TokenRequest { url, authorization, body, tls };
        Ok(Self { place: TokenPlace::Issuer(request), held })
    }

    /// Where to get a new token.
    #[must_use]
    pub fn place(&self) -> &TokenPlace {
        &self.place
    }

    /// The last token, unless most of its life is over. `now_ms` is the wall clock.
    #[must_use]
    pub fn held(&self, now_ms: i64) -> Option<String> {
        let held = self.held.lock();
        held.as_ref().filter(|held| now_ms < held.renew_at_ms).map(|held| held.token.clone())
    }

    /// Takes the token from the content of the file, or from the response of the issuer.
    ///
    /// # Errors
    /// The response has no token.
    pub fn accept(&self, text: &str, now_ms: i64) -> Result<String, NoToken> {
        let TokenPlace::Issuer(request) = &self.place else { return Ok(text.trim().to_owned()) };
        let response: Value = serde_json::from_str(text).unwrap_or_default();
        let tokens = ["access_token", "id_token"].iter().filter_map(|name| response[name].as_str());
        let token = tokens.map(str::trim).find(|token| !token.is_empty());
        let token = token.ok_or_else(|| NoToken(request.url.clone()))?;
        let lifetime_ms = response["expires_in"].as_i64().map(|seconds| seconds * 1000);
        let expires_ms =
            claimed_expiry_ms(token).or(lifetime_ms.map(|lifetime_ms| now_ms + lifetime_ms));
        let left_ms = expires_ms.unwrap_or(now_ms).saturating_sub(now_ms);
        // Kafka's clients renew a token after four fifths of its life.
        let renew_at_ms = now_ms + left_ms / 5 * 4;
        *self.held.lock() = Some(Held { token: token.to_owned(), renew_at_ms });
        Ok(token.to_owned())
    }
}

/// Checks that a URL has a known scheme, and that the operator allows it. A configuration from another
/// source could otherwise make this process read files, and send requests inside its network
/// (CVE-2025-27817).
///
/// # Errors
/// The URL must not be opened.
pub fn check_url(name: &str, url: &str, setting: Lookup<'_>) -> Result<(), InvalidSecurity> {
    let is_http = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    if !is_http && file_url(url).is_none() {
        return Err(InvalidSecurity(format!("{name}: {url} is not a file:, http: or https: URL")));
    }
    let allowed = setting(ALLOWED_URLS).unwrap_or_default();
    if allowed.split(',').any(|allowed| allowed.trim() == url) {
        return Ok(());
    }
    Err(InvalidSecurity(format!("{name}: to allow this URL, also set {ALLOWED_URLS}={url}")))
}

/// The allowed URLs in the options of a JVM (`KAFKA_OPTS`), where Kafka expects them.
#[must_use]
pub fn allowed_urls_of(java_options: &str) -> Option<&str> {
    let mut options = java_options.split_whitespace();
    options
        .find_map(|option| option.strip_prefix("-D")?.strip_prefix(ALLOWED_URLS)?.strip_prefix('='))
}

/// The TLS configuration for requests to an issuer, from the options of a JAAS text. Without options,
/// the authorities of the operating system are trusted. `None` if the URL does not begin with `https:`.
///
/// # Errors
/// A setting is wrong.
pub fn issuer_tls(
    url: &str,
    jaas: Option<&JaasConfig>,
) -> Result<Option<Arc<ClientConfig>>, InvalidSecurity> {
    issuer_tls_of(url, jaas, &|_| None)
}

/// As [`issuer_tls`]. Without options, the trust store of the JVM is used if `setting` names one.
///
/// # Errors
/// A setting is wrong.
pub fn issuer_tls_of(
    url: &str,
    jaas: Option<&JaasConfig>,
    setting: Lookup<'_>,
) -> Result<Option<Arc<ClientConfig>>, InvalidSecurity> {
    issuer_tls_with(url, (jaas, None), setting)
}

/// As [`issuer_tls_of`], with the options of Strimzi's library if there are some.
///
/// # Errors
/// A setting is wrong.
pub fn issuer_tls_with(
    url: &str,
    (jaas, strimzi): (Option<&JaasConfig>, Option<&Options>),
    setting: Lookup<'_>,
) -> Result<Option<Arc<ClientConfig>>, InvalidSecurity> {
    let option = |name: &str| match strimzi {
        _ if tls::is_of_jvm(name) => setting(name),
        Some(options) => options.tls_setting(name),
        None => jaas?.option(name).map(str::to_owned),
    };
    let tls = url.starts_with("https://").then(|| tls::client_config(&option)).transpose();
    tls.map_err(|error| InvalidSecurity(format!("sasl.jaas.config: {error} (for {url})")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ISSUER: &str = "http://issuer/token";

    fn load(settings: &[(&str, &str)]) -> Result<TokenSource, String> {
        let jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                    clientId=\"me\" clientSecret=\"secret\" scope=\"read all/topics\";";
        let setting = |name: &str| {
            settings.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        };
        let source = TokenSource::from_settings(&jaas.parse().unwrap(), &setting);
        source.map_err(|error| error.to_string())
    }

    #[test]
    fn a_client_id_gets_tokens_and_keeps_them_for_most_of_their_life() {
        let source = load(&[(URL, ISSUER), (ALLOWED_URLS, ISSUER)]).unwrap();
        let TokenPlace::Issuer(request) = source.place() else { panic!("{source:?}") };
        assert_eq!(request.authorization, "Basic bWU6c2VjcmV0");
        assert_eq!(request.body, "grant_type=client_credentials&scope=read+all%2Ftopics");
        assert!(!format!("{source:?}").contains("secret"));
        assert_eq!(source.held(0), None);
        let response = r#"{"access_token":"abc","expires_in":100}"#;
        assert_eq!(source.accept(response, 1000).as_deref(), Ok("abc"));
        assert_eq!(source.held(80_999).as_deref(), Some("abc"));
        assert_eq!(source.held(81_000), None);
        assert!(source.accept(r#"{"error":"invalid_client"}"#, 0).is_err());
        let response = r#"{"access_token":" ","id_token":"def"}"#;
        assert_eq!(source.accept(response, 0).as_deref(), Ok("def"));
    }

    /// RFC 6749 wants the encoding, and many issuers do not (KIP-1025).
    #[test]
    fn id_and_secret_are_encoded_on_demand() {
        let account = |more: &[(&str, &str)]| {
            let id = [(CLIENT_ID, "a+b"), (CLIENT_SECRET, "50% c"), (URL, ISSUER)];
            let source = load(&[&id[..], &[(ALLOWED_URLS, ISSUER)], more].concat()).unwrap();
            let TokenPlace::Issuer(request) = source.place() else { panic!("{source:?}") };
            let account = request.authorization.strip_prefix("Basic ").unwrap();
            String::from_utf8(STANDARD.decode(account).unwrap()).unwrap()
        };
        assert_eq!(account(&[]), "a+b:50% c");
        assert_eq!(account(&[(URL_ENCODE, "true")]), "a%2Bb:50%25+c");
    }

    /// CVE-2025-27817: the URLs of a configuration could name files and hosts inside the network.
    #[test]
    fn only_allowed_urls_are_opened() {
        let secret = "file:///etc/shadow";
        for settings in [&[(URL, secret)][..], &[(URL, secret), (ALLOWED_URLS, ISSUER)]] {
            let refusal = load(settings).unwrap_err();
            assert!(refusal.contains(&format!("also set {ALLOWED_URLS}=")), "{refusal}");
        }
        assert!(load(&[(URL, secret), (ALLOWED_URLS, "file:///a, file:///etc/shadow")]).is_ok());
        let java = [(URL, "file:/token"), (ALLOWED_URLS, "file:/token")];
        assert!(
            matches!(load(&java).unwrap().place(), TokenPlace::File(path) if path.as_os_str() == "/token")
        );
        assert!(load(&[(URL, "ftp://a"), (ALLOWED_URLS, "ftp://a")]).is_err());
        let options = format!("-Xmx1g -D{ALLOWED_URLS}={ISSUER},file:///a -Dx=y");
        assert_eq!(allowed_urls_of(&options), Some("http://issuer/token,file:///a"));
    }
}
