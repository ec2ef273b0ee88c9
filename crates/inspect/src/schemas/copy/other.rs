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

use super::{Step, context_of, path_of};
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
    headers: Vec<(&'static str, String)>,
    /// The versions that were read, by subject and number. Only a permanent deletion frees a number.
    known: Mutex<BTreeMap<(String, i64), Value>>,
}

/// What a registry contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    pub(super) versions: Vec<Step>,
    /// The body is null for a scope without settings.
    pub(super) settings: Vec<Step>,
    /// The settings in force for subjects that have none of their own, by context.
    pub(super) inherited: BTreeMap<String, Value>,
    /// The contexts in which such a subject has been asked for them.
    heirs: BTreeSet<String>,
    /// The scopes whose settings the login may not read.
    pub(super) hidden: Vec<String>,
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
        // Confluent Cloud needs the last two beside a token: `RestService.setAuthRequestHeaders`.
        let headers = [
            ("authorization", authorization),
            ("target-sr-cluster", any("bearer.auth.logical.cluster").map(Into::into)),
            ("confluent-identity-pool-id", any("bearer.auth.identity.pool.id").map(Into::into)),
        ];
        let headers = headers.into_iter().filter_map(|(name, it)| Some((name, it?))).collect();
        let url = Remote::new(url)?.url().to_owned();
        let is_plain = url.get(..5).is_some_and(|it| it.eq_ignore_ascii_case("http:"));
        let setting = |name: &str| own(name).map(str::to_owned);
        let tls = (!is_plain).then(|| kalda_security::tls::client_config(&setting)).transpose();
        let tls = tls.map_err(|error| format!("schema.registry.{error}"))?;
        Ok(Self { url, tls, headers, known: Mutex::default() })
    }

    /// Reads all versions and settings. A later call reads only the schemas of new versions.
    ///
    /// # Errors
    /// The registry refuses a request, or cannot be reached.
    pub async fn list(&self) -> Result<Listing, SchemaError> {
        let (mut listing, mut scopes) = (Listing::default(), BTreeSet::from([String::new()]));
        for subject in self.pages::<String>("/subjects?deleted=true&").await? {
            self.add_versions(&subject, &mut listing).await?;
            scopes.insert(context_of(&subject).to_owned());
            scopes.insert(subject);
        }
        for scope in scopes {
            match self.add_settings(&scope, &mut listing).await {
                Err(error) if error.code == 403 => listing.hidden.push(scope),
                added => added?,
            }
        }
        Ok(listing)
    }

    /// Registries differ in what a subject inherits. Confluent's has `:.__GLOBAL:` above all, and skips the top level
    /// for named contexts, so only the result is copied:
    /// <https://github.com/confluentinc/schema-registry/blob/0c1e8fdcf41d6300a956df42a8acd96f7ed719af/core/src/main/java/io/confluent/kafka/schemaregistry/storage/InMemoryCache.java>
    async fn add_settings(&self, scope: &str, listing: &mut Listing) -> Result<(), SchemaError> {
        let (path, context) = (path_of("config", scope), context_of(scope));
        let read = async |path: &str| {
            let found: Option<Map<_, _>> = found(self.get(path).await)?;
            Ok::<_, SchemaError>(found.filter(|it| !it.is_empty()).map(Value::Object))
        };
        let own = read(&path).await?;
        let is_first_heir = own.is_none() && scope != context && !listing.heirs.contains(context);
        if (scope == context || is_first_heir)
            && let Some(in_force) = read(&format!("{path}?defaultToGlobal=true")).await?
        {
            listing.inherited.insert(context.to_owned(), in_force);
        }
        listing.heirs.extend(is_first_heir.then(|| context.to_owned()));
        listing.settings.push(Step::settings(scope, own.unwrap_or_default()));
        Ok(())
    }

    /// `start` ends with `?` or `&`.
    async fn pages<T: DeserializeOwned + Ord>(
        &self,
        start: &str,
    ) -> Result<BTreeSet<T>, SchemaError> {
        let mut all = BTreeSet::new();
        // Confluent's registry limits a response. Karapace ignores the offset, and repeats the list.
        loop {
            let count = all.len();
            match self.get::<Vec<T>>(&format!("{start}offset={count}")).await {
                Err(error) if error.code == 404 && count > 0 => {}
                page => all.extend(page?),
            }
            if all.len() == count {
                return Ok(all);
            }
        }
    }

    async fn add_versions(&self, subject: &str, listing: &mut Listing) -> Result<(), SchemaError> {
        let path = format!("/subjects/{}/versions", percent::encode(subject));
        // In this order, a version that is registered in between does not look deleted.
        let all = found(self.pages::<i64>(&format!("{path}?deleted=true&")).await)?;
        let live = found(self.pages::<i64>(&format!("{path}?")).await)?.unwrap_or_default();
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

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, SchemaError> {
        let url = format!("{}{path}", self.url);
        let mut retries = 0..RETRIES_MAX;
        let text = loop {
            let error =
                match http::get_with_headers(&SystemNet, &url, self.tls.as_ref(), &self.headers)
                    .await
                {
                    Ok(text) => break text,
                    Err(error) => error,
                };
            if !matches!(error.status, Some(408 | 429 | 500 | 502..=504))
                || retries.next().is_none()
            {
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

/// `None` for the status 404.
fn found<T>(read: Result<T, SchemaError>) -> Result<Option<T>, SchemaError> {
    match read {
        Err(error) if error.code == 404 => Ok(None),
        read => read.map(Some),
    }
}
