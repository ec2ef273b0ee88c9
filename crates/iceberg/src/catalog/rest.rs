//! The client of another REST catalog.
//!
//! <https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml>

use std::sync::Arc;

use kalda_client::Environment;
use kalda_client::http::{self, HttpError};
use kalda_extensions::tables::Name;
use kalda_security::sasl::TokenRequest;
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde_json::{Value, json};

use super::Version;
use crate::metadata::{Properties, schema_json};
use crate::schema::Schema;
use crate::{Error, Result, damaged, pause};

/// How a broker logs in to the catalog.
#[derive(Clone)]
pub enum Login {
    /// Not at all.
    None,
    /// With a bearer token.
    Token(String),
    /// With the client credentials of OAuth 2.
    Client {
        /// `ID:SECRET`, or only the secret.
        credential: String,
        /// The token endpoint, if it is not the catalog's own.
        endpoint: Option<String>,
        /// What the token may do.
        scope: String,
    },
}

/// A catalog that another program serves.
#[derive(Clone)]
pub struct RestCatalog {
    uri: String,
    warehouse: Option<String>,
    login: Login,
    tls: Option<Arc<ClientConfig>>,
    environment: Environment,
    session: Arc<Mutex<Option<Session>>>,
}

#[derive(Clone)]
struct Session {
    authorization: Option<String>,
    /// The URL of the namespaces.
    namespaces: String,
}

impl RestCatalog {
    /// Sends no request. `warehouse` names one of the catalog's warehouses.
    #[must_use]
    pub fn new(
        uri: &str,
        warehouse: Option<String>,
        login: Login,
        tls: Option<Arc<ClientConfig>>,
        environment: Environment,
    ) -> Self {
        Self {
            uri: uri.trim_end_matches('/').to_owned(),
            warehouse,
            login,
            tls,
            environment,
            session: Arc::default(),
        }
    }

    pub(super) async fn load(&self, name: &Name) -> Result<Option<Version>> {
        match self.call(&path_of(name), None).await? {
            Err(error) if error.status == Some(404) => Ok(None),
            loaded => version(loaded).map(Some),
        }
    }

    pub(super) async fn create(
        &self,
        name: &Name,
        location: &str,
        schema: &Schema,
        properties: &Properties,
    ) -> Result<Version> {
        let mut properties = properties.clone();
        properties.insert("format-version".into(), "2".into());
        properties.insert("write.metadata.delete-after-commit.enabled".into(), "true".into());
        let table = json!({"name": name.table(), "location": location, "schema": schema_json(schema, 0), "properties": properties});
        // The login may lack the right for this, although the namespace exists.
        let namespace = self.call("", Some(&json!({"namespace": [name.namespace()]}))).await?;
        match (self.call(&format!("/{}/tables", name.namespace()), Some(&table)).await?, namespace)
        {
            (Err(error), Err(cause)) if error.status == Some(404) => Err(failure(&cause)),
            (created, _) => version(created),
        }
    }

    pub(super) async fn commit(&self, name: &Name, request: &Value) -> Result<Version> {
        version(self.call(&path_of(name), Some(request)).await?)
    }

    /// The outer error is that of the login.
    async fn call(&self, path: &str, body: Option<&Value>) -> Result<Result<String, HttpError>> {
        let known = self.session.lock().clone();
        if let Some(session) = known {
            match self.send(&session, &format!("{}{path}", session.namespaces), body).await {
                // The token has expired.
                Err(error) if matches!(error.status, Some(401 | 419)) => {}
                response => return Ok(response),
            }
        }
        let session = self.log_in().await?;
        *self.session.lock() = Some(session.clone());
        Ok(self.send(&session, &format!("{}{path}", session.namespaces), body).await)
    }

    async fn send(
        &self,
        session: &Session,
        url: &str,
        body: Option<&Value>,
    ) -> Result<String, HttpError> {
        let (net, tls, authorization) =
            (&*self.environment.net, self.tls_for(url), session.authorization.as_deref());
        match body {
            Some(body) => http::post_large(net, url, tls, authorization, body.to_string()).await,
            None => http::get_large(net, url, tls, authorization).await,
        }
    }

    /// The catalog and its token endpoint may have different schemes.
    fn tls_for(&self, url: &str) -> Option<&Arc<ClientConfig>> {
        self.tls.as_ref().filter(|_| url.starts_with("https://"))
    }

    async fn log_in(&self) -> Result<Session> {
        let authorization = self.token().await?.map(|it| format!("Bearer {it}"));
        let mut session = Session { authorization, namespaces: String::new() };
        let query = self.warehouse.as_deref().map(|it| format!("?{}", form(&[("warehouse", it)])));
        let url = format!("{}/v1/config{}", self.uri, query.unwrap_or_default());
        let config = self.send(&session, &url, None).await.map_err(|it| failure(&it))?;
        let config: Value =
            serde_json::from_str(&config).map_err(damaged("the catalog's configuration"))?;
        let prefix = ["overrides", "defaults"].iter().find_map(|it| config[it]["prefix"].as_str());
        let prefix =
            prefix.filter(|it| !it.is_empty()).map(|it| format!("/{}", it.trim_matches('/')));
        session.namespaces = format!("{}/v1{}/namespaces", self.uri, prefix.unwrap_or_default());
        Ok(session)
    }

    async fn token(&self) -> Result<Option<String>> {
        let (credential, endpoint, scope) = match &self.login {
            Login::None => return Ok(None),
            Login::Token(token) => return Ok(Some(token.clone())),
            Login::Client { credential, endpoint, scope } => (credential, endpoint, scope),
        };
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let url = endpoint.clone().unwrap_or_else(|| format!("{}/v1/oauth/tokens", self.uri));
        let request = TokenRequest {
            tls: self.tls_for(&url).cloned(),
            url,
            authorization: String::new(),
            body: form(&[
                ("grant_type", "client_credentials"),
                ("client_id", id),
                ("client_secret", secret),
                ("scope", scope),
            ]),
        };
        let response = http::request_token(&*self.environment.net, &request)
            .await
            .map_err(|it| failure(&it))?;
        match serde_json::from_str::<Value>(&response).unwrap_or_default()["access_token"].as_str()
        {
            Some(token) => Ok(Some(token.to_owned())),
            None => pause("the catalog's token endpoint returns no access_token"),
        }
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("[hidden]")
    }
}

impl std::fmt::Debug for RestCatalog {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("RestCatalog").finish_non_exhaustive()
    }
}

fn path_of(name: &Name) -> String {
    format!("/{}/tables/{}", name.namespace(), name.table())
}

fn form(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs.iter().filter(|it| !it.1.is_empty()))
        .finish()
}

fn version(response: Result<String, HttpError>) -> Result<Version> {
    serde_json::from_str(&response.map_err(|it| failure(&it))?)
        .map_err(damaged("the catalog's response"))
}

fn failure(error: &HttpError) -> Error {
    let text = format!("the catalog: {:.500}", error.problem);
    match error.status {
        Some(409) => Error::Conflict,
        _ if error.is_refusal => Error::Paused(text),
        _ => Error::Unavailable(text),
    }
}
