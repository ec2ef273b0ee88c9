//! The client of another REST catalog.
//!
//! <https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml>

use std::sync::Arc;

use kalda_bucket::{AwsRequest, Bucket};
use kalda_client::Environment;
use kalda_client::http::{self, HttpError};
use kalda_extensions::tables::Name;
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
    /// With a signature for AWS Glue in this region: <https://docs.aws.amazon.com/glue/latest/dg/connect-glu-iceberg-rest.html>.
    Glue(String),
}

/// How to reach a catalog.
#[derive(Clone)]
pub struct Access {
    /// Its URL.
    pub uri: String,
    /// One of its warehouses.
    pub warehouse: Option<String>,
    /// How the broker logs in.
    pub login: Login,
    /// Further headers of each request, such as the realm of Polaris.
    pub headers: Vec<(String, String)>,
    /// Whom to trust.
    pub tls: Option<Arc<ClientConfig>>,
}

/// A catalog that another program serves.
#[derive(Clone)]
pub struct RestCatalog {
    access: Access,
    /// Its keys sign the requests to Glue.
    bucket: Arc<dyn Bucket>,
    environment: Environment,
    session: Arc<Mutex<Option<Session>>>,
}

#[derive(Clone, Default)]
struct Session {
    token: Option<String>,
    /// When the token is replaced, on the monotonic clock.
    renewal_ms: Option<i64>,
    /// The URL of the namespaces.
    namespaces: String,
}

/// The outer error is that of the login.
type Response = Result<Result<String, HttpError>>;

impl RestCatalog {
    /// Sends no request.
    #[must_use]
    pub fn new(mut access: Access, bucket: Arc<dyn Bucket>, environment: Environment) -> Self {
        access.uri.truncate(access.uri.trim_end_matches('/').len());
        Self { access, bucket, environment, session: Arc::default() }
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

    async fn call(&self, path: &str, body: Option<&Value>) -> Response {
        let known = self.session.lock().clone();
        if let Some(session) = known.filter(|it| it.renewal_ms.is_none_or(|at| self.now_ms() < at))
        {
            match self.send(&session, &format!("{}{path}", session.namespaces), body).await? {
                // The token has expired.
                Err(error) if matches!(error.status, Some(401 | 419)) => {}
                // Catalogs also answer such a token with 403 or 501. A commit may have happened, so it is not repeated.
                Err(error) if !matches!(error.status, None | Some(404 | 409 | 429)) => {
                    *self.session.lock() = None;
                    return Ok(Err(error));
                }
                response => return Ok(response),
            }
        }
        let session = self.log_in().await?;
        *self.session.lock() = Some(session.clone());
        self.send(&session, &format!("{}{path}", session.namespaces), body).await
    }

    async fn send(&self, session: &Session, url: &str, body: Option<&Value>) -> Response {
        let (body, mut headers) = (body.map(Value::to_string), self.access.headers.clone());
        headers.extend(
            session.token.as_ref().map(|it| ("authorization".into(), format!("Bearer {it}"))),
        );
        if let Login::Glue(region) = &self.access.login {
            let request = AwsRequest {
                service: "glue",
                region: region.clone(),
                url: url.into(),
                body: body.clone(),
            };
            let Some(signing) = self.bucket.sign(request) else {
                return pause("AWS Glue needs an iceberg.store.url in S3, with a login");
            };
            headers.extend(signing.await?);
        }
        Ok(self.exchange(url, &headers, body.map(|it| ("application/json", it))).await)
    }

    /// A body comes with its type.
    async fn exchange(
        &self,
        url: &str,
        headers: &[(String, String)],
        body: Option<(&str, String)>,
    ) -> Result<String, HttpError> {
        // The catalog and its token endpoint may have different schemes.
        let tls = self.access.tls.as_ref().filter(|_| url.starts_with("https://"));
        let net = &*self.environment.net;
        let mut headers =
            Vec::from_iter(headers.iter().map(|(name, value)| (name.as_str(), value.clone())));
        let Some((kind, body)) = body else {
            return http::get_with_headers(net, url, tls, &headers).await;
        };
        headers.push(("content-type", kind.to_owned()));
        http::post_with_headers(net, url, tls, &headers, body).await
    }

    fn now_ms(&self) -> i64 {
        self.environment.clock.monotonic_ms().0
    }

    async fn log_in(&self) -> Result<Session> {
        let (mut session, Access { uri, warehouse, .. }) = (self.token().await?, &self.access);
        let query = warehouse.as_deref().map(|it| format!("?{}", form(&[("warehouse", it)])));
        let url = format!("{uri}/v1/config{}", query.unwrap_or_default());
        let config = self.send(&session, &url, None).await?.map_err(|it| failure(&it))?;
        let config: Value =
            serde_json::from_str(&config).map_err(damaged("the catalog's configuration"))?;
        let prefix = ["overrides", "defaults"].iter().find_map(|it| config[it]["prefix"].as_str());
        let prefix =
            prefix.filter(|it| !it.is_empty()).map(|it| format!("/{}", it.trim_matches('/')));
        session.namespaces = format!("{uri}/v1{}/namespaces", prefix.unwrap_or_default());
        Ok(session)
    }

    async fn token(&self) -> Result<Session> {
        let Access { uri, login, headers, .. } = &self.access;
        let (credential, endpoint, scope) = match login {
            Login::None | Login::Glue(_) => return Ok(Session::default()),
            Login::Token(token) => {
                return Ok(Session { token: Some(token.clone()), ..Session::default() });
            }
            Login::Client { credential, endpoint, scope } => (credential, endpoint, scope),
        };
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let url = endpoint.clone().unwrap_or_else(|| format!("{uri}/v1/oauth/tokens"));
        let body = form(&[
            ("grant_type", "client_credentials"),
            ("client_id", id),
            ("client_secret", secret),
            ("scope", scope),
        ]);
        // The headers can have secrets, which are not for another server.
        let headers = if url.starts_with(&format!("{uri}/")) { &headers[..] } else { &[] };
        let (body, asked_ms) = (("application/x-www-form-urlencoded", body), self.now_ms());
        let response = self.exchange(&url, headers, Some(body)).await.map_err(|it| failure(&it))?;
        let response: Value = serde_json::from_str(&response).unwrap_or_default();
        let Some(token) = response["access_token"].as_str() else {
            return pause("the catalog's token endpoint returns no access_token");
        };
        // After four fifths of its seconds.
        let renewal_ms = response["expires_in"]
            .as_i64()
            .map(|it| it.saturating_mul(800).saturating_add(asked_ms));
        Ok(Session { token: Some(token.to_owned()), renewal_ms, ..Session::default() })
    }
}

impl std::fmt::Debug for Access {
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
