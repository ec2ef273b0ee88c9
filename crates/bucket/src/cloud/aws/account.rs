//! The credentials of an AWS account for another service than S3. They come from the same places.

use std::sync::Arc;

use object_store::aws::AwsCredentialProvider;

use super::{Profile, addressed, with_login};
use crate::Location;
use crate::cloud::transport::Transport;
use crate::cloud::{AnyError, Variables, retries, variable};

/// The source of the keys with which a process signs requests to AWS.
pub struct AwsAccount {
    /// The region of the service.
    pub region: String,
    provider: AwsCredentialProvider,
}

/// The keys for one signature.
pub struct AwsKeys {
    /// The id of the access key.
    pub id: String,
    /// The secret access key.
    pub secret: String,
    /// The session token of temporary keys.
    pub token: Option<String>,
}

impl AwsAccount {
    /// Finds the account in the environment `variables`, or in `profile` if there is one. Sends no request.
    /// `region` takes precedence over that of the environment.
    ///
    /// # Errors
    /// There is no region or no source of keys, or the profile logs in in a way that Kalda does not support.
    pub fn find(
        profile: Option<&str>,
        variables: &Variables,
        region: Option<&str>,
    ) -> Result<Self, AnyError> {
        // `object_store` offers its providers only as a part of a store.
        let option = profile.map(|name| ("profile".to_owned(), name.to_owned()));
        let location = Location::parse("s3://unused", option)?;
        let profile = Profile::of(&location, variables);
        let settings = profile.read();
        let setting = |names: &[&str], of_profile: &str| {
            let set = names.iter().find_map(|name| variable(variables, name));
            set.or_else(|| settings.get(of_profile).map(String::as_str))
        };
        let region = region.or_else(|| setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region"));
        let region = region.ok_or("the region is not known: set AWS_REGION")?;
        let builder = addressed(&location, region, None)?
            .with_retry(retries())
            .with_http_connector(Transport::new(setting(&["AWS_CA_BUNDLE"], "ca_bundle"))?);
        let store = with_login(builder, &location, variables, profile)?.build()?;
        Ok(Self { region: region.to_owned(), provider: Arc::clone(store.credentials()) })
    }

    /// The current keys. Those of a role are renewed before they expire.
    ///
    /// # Errors
    /// The service that gives out the keys of the role refuses, or cannot be reached.
    pub async fn keys(&self) -> Result<AwsKeys, AnyError> {
        let it = self.provider.get_credential().await?;
        Ok(AwsKeys {
            id: it.key_id.clone(),
            secret: it.secret_key.clone(),
            token: it.token.clone(),
        })
    }
}
