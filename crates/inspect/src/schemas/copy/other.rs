//! Reads all of another registry, with requests that Confluent's registry and Karapace both serve.
//!
//! <https://docs.confluent.io/platform/current/schema-registry/develop/api.html>

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kalda_client::{Properties, http};
use kalda_net::SystemNet;
use kalda_schemas::percent;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{Step, path_of};
use crate::remote::Remote;
use crate::schemas::SchemaError;

/// How often a request is repeated while the registry is busy, and the longest pause before that.
const RETRIES_MAX: usize = 10;
const PAUSE_MAX: Duration = Duration::from_secs(30);
const LOGIN_HINT: &str = ". Put basic.auth.user.info=USER:PASSWORD or bearer.auth.token=TOKEN into the file of --source-config";

/// The source of a copy. It has no debug text, because it contains the login.
pub struct OtherRegistry {
    url: String,
    tls: Option<Arc<ClientConfig>>,
    authorization: Option<String>,
    /// The versions that were read, by subject and number. Only a permanent deletion frees a number.
    known: Mutex<BTreeMap<(String, i64), Value>>,
}

/// What a registry contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    pub(super) versions: Vec<Step>,
    /// The body is null for a scope without settings.
    pub(super) settings: Vec<Step>,
    pub(super) notes: Vec<String>,
}

impl OtherRegistry {
    /// `login` has the settings of Confluent's serializers, with or without the prefix `schema.registry.`. Those for
    /// TLS need the prefix, because the same file can have the login of a Kafka client.
    ///
    /// # Errors
    /// The URL or a setting is not valid.
    pub fn new(url: &str, login: &Properties) -> Result<Self, String> {
        let mut login = login.clone();
        login.resolve().map_err(|error| error.to_string())?;
        let own = |name: &str| login.get(&format!("schema.registry.{name}")).map(str::trim);
        let any = |name| own(name).or(login.get(name)).map(str::trim).filter(|it| !it.is_empty());
        let basic = any("basic.auth.user.info").map(|it| format!("Basic {}", STANDARD.encode(it)));
        let authorization = basic.or(any("bearer.auth.token").map(|it| format!("Bearer {it}")));
        let url = Remote::new(url)?.url().to_owned();
        let is_plain = url.get(..5).is_some_and(|it| it.eq_ignore_ascii_case("http:"));
        let setting = |name: &str| own(name).map(str::to_owned);
        let tls = (!is_plain).then(|| kalda_security::tls::client_config(&setting)).transpose();
        let tls = tls.map_err(|error| format!("schema.registry.{error}"))?;
        Ok(Self { url, tls, authorization, known: Mutex::default() })
    }

    /// Reads all versions and settings. A later call reads only the schemas of new versions.
    ///
    /// # Errors
    /// The registry refuses a request, or cannot be reached.
    pub async fn list(&self) -> Result<Listing, SchemaError> {
        let (mut listing, mut scopes) = (Listing::default(), BTreeSet::from([String::new()]));
        for subject in self.subjects().await? {
            self.add_versions(&subject, &mut listing).await?;
            let context = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
            scopes.extend(context.map(|(name, _)| format!(":.{name}:")));
            scopes.insert(subject);
        }
        for scope in scopes {
            let found: Option<Map<_, _>> = self.find(&path_of("config", &scope)).await?;
            let body = found.filter(|it| !it.is_empty()).map_or(Value::Null, Value::Object);
            listing.settings.push(Step::settings(&scope, body));
        }
        Ok(listing)
    }

    async fn subjects(&self) -> Result<BTreeSet<String>, SchemaError> {
        let mut all = BTreeSet::new();
        // Confluent's registry limits a response. Karapace ignores the offset, and repeats the list.
        loop {
            let count = all.len();
            all.extend(
                self.get::<Vec<_>>(&format!("/subjects?deleted=true&offset={count}")).await?,
            );
            if all.len() == count {
                return Ok(all);
            }
        }
    }

    async fn add_versions(&self, subject: &str, listing: &mut Listing) -> Result<(), SchemaError> {
        let path = format!("/subjects/{}/versions", percent::encode(subject));
        // In this order, a version that is registered in between does not look deleted.
        let all: Option<Vec<i64>> = self.find(&format!("{path}?deleted=true")).await?;
        let live: BTreeSet<i64> = self.find(&path).await?.unwrap_or_default();
        if all.is_none() {
            listing.notes.push(format!("The source lists {subject}, but shows no version of it"));
        }
        for version in all.unwrap_or_default() {
            let key = (subject.to_owned(), version);
            let known = self.known.lock().get(&key).cloned();
            let mut body = match known {
                Some(body) => body,
                None => Value::Object(self.get(&format!("{path}/{version}?deleted=true")).await?),
            };
            if let Some(other) = body["subject"].as_str().filter(|it| *it != subject) {
                listing.notes.push(format!(
                    "The source shows {other} in place of {subject}, whose own versions are left out"
                ));
                break;
            }
            self.known.lock().insert(key, body.clone());
            body["deleted"] = (!live.contains(&version)).into();
            listing.versions.push(Step { scope: subject.to_owned(), version: Some(version), body });
        }
        Ok(())
    }

    /// `None` for the status 404.
    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, SchemaError> {
        match self.get(path).await {
            Err(error) if error.code == 404 => Ok(None),
            found => found.map(Some),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, SchemaError> {
        let (url, login) = (format!("{}{path}", self.url), self.authorization.as_deref());
        let mut retries = 0..RETRIES_MAX;
        let text = loop {
            let error = match http::get_large(&SystemNet, &url, self.tls.as_ref(), login).await {
                Ok(text) => break text,
                Err(error) => error,
            };
            if !matches!(error.status, Some(429 | 503)) || retries.next().is_none() {
                let hint = if error.status == Some(401) { LOGIN_HINT } else { "" };
                let code = error.status.map_or(503, u32::from);
                return Err(SchemaError { code, message: format!("{error}{hint}") });
            }
            let pause = error.retry_after().unwrap_or(Duration::from_secs(1));
            tokio::time::sleep(pause.min(PAUSE_MAX)).await;
        };
        serde_json::from_str(&text).map_err(|_| {
            SchemaError::unfit(format!("the response to {path} is not that of a schema registry"))
        })
    }
}
