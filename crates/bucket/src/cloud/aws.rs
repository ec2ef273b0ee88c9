//! S3 and the stores that speak its protocol.
//!
//! Credentials are searched in the order of the AWS SDK for Java: options, environment, web
//! identity, profile, container, instance role
//! (<https://docs.aws.amazon.com/sdk-for-java/latest/developer-guide/credentials-chain.html>).

pub(crate) mod account;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsAuthorizer, AwsCredential, Checksum,
};
use parking_lot::Mutex;

use super::transport::Transport;
use super::{AnyError, Variables, retries, variable};
use crate::location::is_endpoint;
use crate::small_file::read_small_text;
use crate::{AwsRequest, Location};

/// Ways of a profile to log in that need the vendor's SDK.
const UNSUPPORTED: &[&str] = &["role_arn", "sso_session", "sso_start_url", "credential_process"];

/// A profile, and the files that describe it. Later files win.
#[derive(Clone, Debug)]
struct Profile {
    name: String,
    files: Vec<String>,
}

/// The keys of a profile. Tools replace them while the process runs, so each request reads them.
struct RotatedKeys {
    profile: Profile,
    /// For the moments in which a file is half written.
    last: Mutex<Arc<AwsCredential>>,
}

pub(super) fn store(location: &Location, variables: &Variables) -> Result<Arc<AmazonS3>, AnyError> {
    let var = |name| variable(variables, name);
    let profile = Profile::of(location, variables);
    let settings = profile.read();
    let setting = |option, names: &[&'static str], of_profile: &str| {
        let in_profile = || settings.get(of_profile).map(String::as_str);
        location.option(option).or_else(|| names.iter().find_map(|it| var(it))).or_else(in_profile)
    };
    let region = setting("region", &["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
    let region = region.unwrap_or("us-east-1");
    let endpoint =
        setting("endpoint", &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
    let mut builder = addressed(location, region, endpoint)?
        .with_retry(retries())
        // Not every store has the request that deletes many objects.
        .with_disable_bulk_delete(true)
        .with_http_connector(Transport::new(setting("ca_file", &["AWS_CA_BUNDLE"], "ca_bundle"))?);
    for name in ["server_side_encryption", "sse_kms_key_id"] {
        if let Some(value) = location.option(name) {
            builder = builder.with_config(name.parse()?, value);
        }
    }
    Ok(Arc::new(with_login(builder, location, variables, profile)?.build()?))
}

/// The headers of a signature of version 4, without `host`.
pub(super) async fn sign(
    store: Arc<AmazonS3>,
    request: AwsRequest,
) -> object_store::Result<Vec<(String, String)>> {
    let keys = store.credentials().get_credential().await?;
    let method = if request.body.is_some() { "POST" } else { "GET" };
    let head = hyper::Request::builder().method(method).uri(request.url);
    let mut signed = head
        .body(request.body.unwrap_or_default().into())
        .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?;
    AwsAuthorizer::new(&keys, request.service, &request.region).try_authorize(&mut signed, None)?;
    let headers = signed.headers().iter().filter(|(name, _)| *name != "host");
    Ok(headers
        .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into()))
        .collect())
}

/// Says where the bucket is, and how that server takes uploads.
pub(super) fn addressed(
    location: &Location,
    region: &str,
    endpoint: Option<&str>,
) -> Result<AmazonS3Builder, AnyError> {
    let bucket = &location.bucket;
    let switch = |name, default| location.option(name).map_or(default, |value| value == "true");
    // The certificate of S3 does not cover the host of a bucket with a dot in its name.
    let is_path_style = switch("path_style", endpoint.is_some() || bucket.contains('.'));
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(region)
        .with_virtual_hosted_style_request(!is_path_style);
    // A bucket with Object Lock refuses uploads without a checksum, and some other stores refuse those with one:
    // <https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html>.
    if switch("checksum", endpoint.is_none()) {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    // Directory buckets have hosts and sessions of their own. `object_store` finds the zone in the name.
    if endpoint.is_none() && ["--x-s3", "--xa-s3"].iter().any(|end| bucket.ends_with(end)) {
        return Ok(builder.with_s3_express(true));
    }
    // `object_store` knows only the domain amazonaws.com.
    let in_china = |service| {
        region.starts_with("cn-").then(|| format!("https://{service}.{region}.amazonaws.com.cn"))
    };
    if let Some(sts) = in_china("sts") {
        builder = builder.with_config(Key::StsEndpoint, sts);
    }
    let endpoint = endpoint.map(|it| it.trim_end_matches('/').to_owned());
    let Some(endpoint) = endpoint.or_else(|| in_china("s3")) else { return Ok(builder) };
    if !is_endpoint(&endpoint) {
        return Err("the endpoint must be like https://host:port".into());
    }
    let host = if is_path_style { "://".to_owned() } else { format!("://{bucket}.") };
    Ok(builder.with_endpoint(endpoint.replacen("://", &host, 1)))
}

fn with_login(
    builder: AmazonS3Builder,
    location: &Location,
    variables: &Variables,
    profile: Profile,
) -> Result<AmazonS3Builder, AnyError> {
    if location.option("anonymous") == Some("true") {
        return Ok(builder.with_skip_signature(true));
    }
    let var = |name: &str| variable(variables, name);
    let is_chosen = location.option("profile").or(location.option("credentials_file")).is_some();
    let of_environment = |name: &str| var(&format!("AWS_{}", name.to_ascii_uppercase()));
    let fixed = keys(|name| location.option(name)).or(keys(of_environment).filter(|_| !is_chosen));
    if let Some(keys) = fixed {
        let provider = object_store::StaticCredentialProvider::new(keys);
        return Ok(builder.with_credentials(Arc::new(provider)));
    }
    let settings = profile.read();
    let of_profile = |name: &str| settings.get(name).map(String::as_str);
    let identity =
        var("AWS_WEB_IDENTITY_TOKEN_FILE").zip(var("AWS_ROLE_ARN")).filter(|_| !is_chosen);
    let mut builder = builder;
    for (key, name) in [
        (Key::RoleSessionName, "AWS_ROLE_SESSION_NAME"),
        (Key::StsEndpoint, "AWS_ENDPOINT_URL_STS"),
        (Key::ContainerCredentialsRelativeUri, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
        (Key::ContainerCredentialsFullUri, "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
        (Key::ContainerAuthorizationTokenFile, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
        (Key::MetadataEndpoint, "AWS_EC2_METADATA_SERVICE_ENDPOINT"),
    ] {
        if let Some(value) = var(name) {
            builder = builder.with_config(key, value.trim_end_matches('/'));
        }
    }
    if let Some((file, role)) =
        identity.or(of_profile("web_identity_token_file").zip(of_profile("role_arn")))
    {
        return Ok(builder
            .with_config(Key::WebIdentityTokenFile, file)
            .with_config(Key::RoleArn, role));
    }
    // To go on would log in as another principal than the operator has chosen.
    if let Some(name) = UNSUPPORTED.iter().find(|name| settings.contains_key(**name)) {
        return Err(format!("the profile {} uses {name}, which Kalda cannot", profile.name).into());
    }
    if let Some(keys) = profile.keys() {
        let last = Mutex::new(Arc::new(keys));
        return Ok(builder.with_credentials(Arc::new(RotatedKeys { profile, last })));
    }
    if is_chosen || (var("AWS_PROFILE").is_some() && settings.is_empty()) {
        let files = profile.files.join(" or ");
        return Err(format!("there are no keys for the profile {} in {files}", profile.name).into());
    }
    let full_uri = var("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    let has_container = var("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").is_some()
        || full_uri.and(var("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")).is_some();
    // `object_store` would ignore the variable, and log in with the role of the instance.
    if full_uri.is_some() && !has_container {
        return Err("AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: write the token into a file, and name that".into());
    }
    let is_off = var("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if is_off && !has_container {
        return Err("there are no credentials, and AWS_EC2_METADATA_DISABLED is set".into());
    }
    Ok(builder)
}

fn keys<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Option<AwsCredential> {
    Some(AwsCredential {
        key_id: value("access_key_id")?.to_owned(),
        secret_key: value("secret_access_key")?.to_owned(),
        token: value("session_token").map(str::to_owned),
    })
}

impl Profile {
    fn of(location: &Location, variables: &Variables) -> Self {
        let var = |name| variable(variables, name);
        let file = |name, default| {
            let at_home = || var("HOME").map(|home| format!("{home}/.aws/{default}"));
            var(name).map(str::to_owned).or_else(at_home)
        };
        let files = match location.option("credentials_file") {
            Some(path) => vec![path.to_owned()],
            None => [
                file("AWS_CONFIG_FILE", "config"),
                file("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
            ]
            .into_iter()
            .flatten()
            .collect(),
        };
        let name = location.option("profile").or(var("AWS_PROFILE")).unwrap_or("default");
        Self { name: name.to_owned(), files }
    }

    /// Reads the profile's sections (<https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html>).
    /// Lines before any section count too: that is the file of Aiven's plugin, whose names have
    /// dots and may have a prefix.
    fn read(&self) -> BTreeMap<String, String> {
        let mut settings = BTreeMap::new();
        for text in self.files.iter().filter_map(|path| read_small_text(path).ok()) {
            let mut is_own = true;
            for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
                if let Some((section, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']'))
                {
                    is_own = section.trim().trim_start_matches("profile ").trim() == self.name;
                } else if let Some((name, value)) = line.split_once('=').filter(|_| is_own) {
                    let name = name.trim().trim_start_matches("rsm.config.storage.");
                    settings.insert(name.replace('.', "_"), value.trim().to_owned());
                }
            }
        }
        settings.retain(|_, value| !value.is_empty());
        settings
    }

    fn keys(&self) -> Option<AwsCredential> {
        let settings = self.read();
        keys(|name| settings.get(&format!("aws_{name}")).map(String::as_str))
    }
}

#[async_trait]
impl CredentialProvider for RotatedKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut last = self.last.lock();
        if let Some(keys) = self.profile.keys() {
            *last = Arc::new(keys);
        }
        Ok(Arc::clone(&last))
    }
}

impl std::fmt::Debug for RotatedKeys {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.profile.fmt(out)
    }
}
