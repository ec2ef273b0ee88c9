//! The settings `iceberg.*` of a broker.

use std::path::Path;

use hyper::header::{HeaderName, HeaderValue};
use kalda_bucket::Location;
use kalda_iceberg::{Access, Login};
use kalda_metadata::config::InvalidConfig;
use kalda_moves::Repository;

use super::Reader;
use super::console::url;

const STORE: &str = "iceberg.store.url";
const OPTIONS: &str = "iceberg.store.config.file";
const URI: &str = "iceberg.catalog.uri";
const TOKEN: &str = "iceberg.catalog.token";
const CREDENTIAL: &str = "iceberg.catalog.credential";
const ENDPOINT: &str = "iceberg.catalog.oauth2.server.uri";
const AUTHORITIES: &str = "iceberg.catalog.ca.file";
const HEADERS: &str = "iceberg.catalog.headers";
const GLUE: &str = "iceberg.catalog.glue.region";

#[derive(Clone, Debug)]
pub(crate) struct TableSettings {
    pub(crate) store: Option<Location>,
    pub(crate) catalog: Option<Access>,
    pub(crate) registry: Option<String>,
}

impl TableSettings {
    pub(super) fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        let text = |name| from.text(name).filter(|it| !it.is_empty());
        for (given, needed) in [
            (OPTIONS, STORE),
            (TOKEN, URI),
            (CREDENTIAL, URI),
            (AUTHORITIES, URI),
            (HEADERS, URI),
            (GLUE, URI),
        ] {
            if text(given).is_some() && text(needed).is_none() {
                return Err(from.invalid(needed, &format!("{given} needs it")));
            }
        }
        let store = text(STORE).map(|url| Repository::locate(url, text(OPTIONS).map(Path::new)));
        let store = store.transpose().map_err(|error| from.invalid(STORE, &error.to_string()))?;
        let hidden = |error| InvalidConfig { value: "[hidden]".to_owned(), ..error };
        let registry = url(from, "iceberg.schema.registry.url").map_err(hidden)?;
        let Some(uri) = url(from, URI)? else { return Ok(Self { store, catalog: None, registry }) };
        let is_s3 = text(STORE).is_some_and(|it| it.starts_with("s3://"));
        if text(GLUE).is_some() && (!is_s3 || text(TOKEN).or(text(CREDENTIAL)).is_some()) {
            return Err(
                from.invalid(GLUE, &format!("it needs an {STORE} in S3, and no other login"))
            );
        }
        let headers: Option<_> =
            text(HEADERS).unwrap_or_default().split_terminator(',').map(header).collect();
        let headers = headers
            .ok_or_else(|| hidden(from.invalid(HEADERS, "each header is like NAME:VALUE")))?;
        let login = match (text(TOKEN), text(CREDENTIAL)) {
            (None, None) => text(GLUE).map_or(Login::None, |region| Login::Glue(region.to_owned())),
            (Some(token), None) => Login::Token(token.to_owned()),
            (None, Some(credential)) => Login::Client {
                credential: credential.to_owned(),
                endpoint: url(from, ENDPOINT)?,
                scope: text("iceberg.catalog.scope").unwrap_or_default().to_owned(),
            },
            (Some(_), Some(_)) => {
                return Err(from.invalid(URI, &format!("set {TOKEN} or {CREDENTIAL}, not both")));
            }
        };
        let endpoint = text(ENDPOINT).unwrap_or_default();
        let has_tls = [&*uri, endpoint].iter().any(|it| it.starts_with("https://"));
        if text(AUTHORITIES).is_some() && !has_tls {
            return Err(
                from.invalid(URI, &format!("{AUTHORITIES} has an effect only with https://"))
            );
        }
        let trust = |name: &str| match name {
            "ssl.truststore.type" => text(AUTHORITIES).map(|_| "PEM".to_owned()),
            "ssl.truststore.location" => text(AUTHORITIES).map(str::to_owned),
            _ => None,
        };
        let tls = has_tls.then(|| kalda_security::tls::client_config(&trust)).transpose();
        let tls = tls.map_err(|it| from.invalid(AUTHORITIES, &it.to_string()))?;
        let warehouse = text("iceberg.catalog.warehouse");
        Ok(Self {
            store,
            registry,
            catalog: Some(Access {
                headers,
                uri,
                warehouse: warehouse.map(str::to_owned),
                login,
                tls,
            }),
        })
    }
}

fn header(text: &str) -> Option<(String, String)> {
    let (name, value) = text.trim().split_once(':')?;
    HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok())?;
    Some((name.to_owned(), value.trim().to_owned()))
}
