//! Google Cloud Storage.
//!
//! Without options, credentials are searched as Google's libraries do: the file of
//! `GOOGLE_APPLICATION_CREDENTIALS`, the file of `gcloud`, the instance's service account
//! (<https://cloud.google.com/docs/authentication/application-default-credentials>).

use std::sync::Arc;

use async_trait::async_trait;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{CredentialProvider, StaticCredentialProvider};

use super::transport::Transport;
use super::{AnyError, Store, Variables, retries, variable};
use crate::Location;
use crate::small_file::read_small_text;

/// A file with an `access_token`, which another program renews. Aiven's plugin reads such files.
#[derive(Debug)]
struct TokenFile(String);

pub(super) fn store(
    location: &Location,
    variables: &Variables,
) -> Result<Arc<dyn Store>, AnyError> {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(&location.bucket)
        .with_retry(retries())
        .with_http_connector(Transport::new(location.option("ca_file"))?);
    if let Some(endpoint) = location.option("endpoint") {
        builder = builder.with_config(GoogleConfigKey::BaseUrl, endpoint.trim_end_matches('/'));
    }
    let file = location.option("credentials_file");
    let file = file.or(variable(variables, "GOOGLE_APPLICATION_CREDENTIALS"));
    let fixed = |bearer| Arc::new(StaticCredentialProvider::new(GcpCredential { bearer }));
    builder = if location.option("anonymous") == Some("true") {
        builder.with_skip_signature(true).with_credentials(fixed(String::new()))
    } else if let Some(json) = location.option("credentials_json") {
        match access_token(json) {
            Some(token) => builder.with_credentials(fixed(token)),
            None => builder.with_service_account_key(json),
        }
    } else if let Some(path) = file {
        let json = read_small_text(path).map_err(|error| format!("{path}: {error}"))?;
        match access_token(&json) {
            Some(_) => builder.with_credentials(Arc::new(TokenFile(path.to_owned()))),
            None => builder.with_application_credentials(path),
        }
    } else {
        builder
    };
    Ok(Arc::new(builder.build()?))
}

fn access_token(json: &str) -> Option<String> {
    let value: serde_json::Value = serde_json::from_str(json).ok()?;
    value["access_token"].as_str().map(str::to_owned)
}

#[async_trait]
impl CredentialProvider for TokenFile {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let token = read_small_text(&self.0).ok().and_then(|json| access_token(&json));
        let missing = || object_store::Error::Generic {
            store: "GCS",
            source: format!("{} has no access_token", self.0).into(),
        };
        token.map(|bearer| Arc::new(GcpCredential { bearer })).ok_or_else(missing)
    }
}
