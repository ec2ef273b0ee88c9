//! Azure Blob Storage.
//!
//! Without options, credentials come from the variables of Azure's tools, then from the managed
//! identity.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};

use super::transport::Transport;
use super::{AnyError, Store, Variables, retries, variable};
use crate::Location;

/// The variables of a login, which count only if the location has none.
const LOGIN: &[(Key, &str)] = &[
    (Key::AccessKey, "AZURE_STORAGE_KEY"),
    (Key::SasKey, "AZURE_STORAGE_SAS_TOKEN"),
    (Key::ClientId, "AZURE_CLIENT_ID"),
    (Key::ClientSecret, "AZURE_CLIENT_SECRET"),
    (Key::AuthorityId, "AZURE_TENANT_ID"),
    (Key::AuthorityHost, "AZURE_AUTHORITY_HOST"),
    (Key::FederatedTokenFile, "AZURE_FEDERATED_TOKEN_FILE"),
    (Key::MsiEndpoint, "IDENTITY_ENDPOINT"),
];

/// Also returns its URL for Hadoop: <https://learn.microsoft.com/azure/storage/blobs/data-lake-storage-introduction-abfs-uri>.
pub(super) fn store(
    location: &Location,
    variables: &Variables,
) -> Result<(Arc<dyn Store>, String), AnyError> {
    let var = |name| variable(variables, name);
    let has_account = location.option("account_name").or(location.option("endpoint")).is_some();
    let of_environment = var("AZURE_STORAGE_CONNECTION_STRING").filter(|_| !has_account);
    // https://learn.microsoft.com/azure/storage/common/storage-configure-connection-string
    let connection = location.option("connection_string").or(of_environment).unwrap_or_default();
    let fields: BTreeMap<_, _> =
        connection.split(';').filter_map(|it| it.split_once('=')).collect();
    let value = |option, field| location.option(option).or(fields.get(field).copied());

    let endpoint = value("endpoint", "BlobEndpoint").map(|it| it.trim_end_matches('/'));
    let of_endpoint = || Some(endpoint?.split_once("://")?.1.split_once(".blob.")?.0);
    let account = value("account_name", "AccountName").or_else(of_endpoint);
    let account = account.or(var("AZURE_STORAGE_ACCOUNT")).ok_or("set the option account_name")?;
    let protocol = fields.get("DefaultEndpointsProtocol").unwrap_or(&"https");
    let suffix = fields.get("EndpointSuffix").unwrap_or(&"core.windows.net");
    let usual = format!("{protocol}://{account}.blob.{suffix}");
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(&location.bucket)
        .with_account(account)
        .with_endpoint(endpoint.map_or(usual, str::to_owned))
        .with_retry(retries())
        .with_http_connector(Transport::new(location.option("ca_file"))?);
    if location.option("anonymous") == Some("true") {
        builder = builder.with_skip_signature(true);
    } else if let Some(key) = value("account_key", "AccountKey") {
        builder = builder.with_access_key(key);
    } else if let Some(token) = value("sas_token", "SharedAccessSignature") {
        builder = builder.with_config(Key::SasKey, token);
    } else {
        for (key, name) in LOGIN {
            if let Some(value) = var(name) {
                builder = builder.with_config(*key, value);
            }
        }
    }
    let suffix = endpoint.and_then(|it| it.split_once(".blob.")).map_or(*suffix, |it| it.1);
    let url = format!("abfss://{}@{account}.dfs.{suffix}/{}", location.bucket, location.path);
    Ok((Arc::new(builder.build()?), url.trim_end_matches('/').to_owned()))
}
