//! Another HTTP service, which a setting names: a schema registry or a receiver of alerts.

use std::sync::Arc;

use hyper::Uri;
use kalda_client::http::{self, HttpError};
use kalda_net::SystemNet;
use rustls::ClientConfig;

/// A service at a URL, which can contain an account, as in `https://user:password@host/path`.
#[derive(Clone, Debug)]
pub struct Remote {
    url: String,
    /// For `https`. Trusts the authorities that the operating system trusts.
    tls: Option<Arc<ClientConfig>>,
}

impl Remote {
    /// # Errors
    /// It is not a URL with `http` or `https`.
    pub fn new(url: &str) -> Result<Self, String> {
        let invalid = || "not a URL like http://host:port/path".to_owned();
        let parsed: Uri = url.parse().map_err(|_| invalid())?;
        parsed.host().ok_or_else(invalid)?;
        let tls = match parsed.scheme_str() {
            Some("http") => None,
            Some("https") => {
                let config = kalda_security::tls::client_config(&|_| None);
                Some(config.map_err(|error| error.to_string())?)
            }
            _ => return Err(invalid()),
        };
        Ok(Self { url: url.trim_end_matches('/').to_owned(), tls })
    }

    /// The URL, without a slash at its end.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Gets the text at a path below the URL.
    pub async fn get(&self, path: &str) -> Result<String, HttpError> {
        http::get(&SystemNet, &format!("{}{path}", self.url), self.tls.as_ref()).await
    }

    /// Posts to the URL.
    pub async fn post(&self, json: String) -> Result<String, HttpError> {
        self.post_to("", json).await
    }

    /// Posts to a path below the URL.
    pub async fn post_to(&self, path: &str, json: String) -> Result<String, HttpError> {
        http::post_json(&SystemNet, &format!("{}{path}", self.url), self.tls.as_ref(), json).await
    }
}
