//! The `storage.*` settings of Aiven's tiered-storage plugin:
//! <https://github.com/Aiven-Open/tiered-storage-for-apache-kafka/blob/main/docs/configs.rst>.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::{Kind, Location, LocationError, fail};

const URL: &str = "storage.url";
const CLASS: &str = "storage.backend.class";
const PROVIDER: &str = "storage.aws.credentials.provider.class";
const PACKAGE: &str = "io.aiven.kafka.tieredstorage.storage.";

/// Each class, and the setting that names its bucket.
const BACKENDS: &[(&str, Kind, &str)] = &[
    ("filesystem.FileSystemStorage", Kind::Directory, "storage.root"),
    ("s3.S3Storage", Kind::S3, "storage.s3.bucket.name"),
    ("gcs.GcsStorage", Kind::Google, "storage.gcs.bucket.name"),
    ("azure.AzureBlobStorage", Kind::Azure, "storage.azure.container.name"),
];

/// The settings that are options of a location.
const OPTIONS: &[(Kind, &str, &str)] = &[
    (Kind::S3, "storage.s3.region", "region"),
    (Kind::S3, "storage.s3.endpoint.url", "endpoint"),
    (Kind::S3, "storage.s3.path.style.access.enabled", "path_style"),
    (Kind::S3, "storage.s3.storage.class", "storage_class"),
    (Kind::S3, "storage.aws.access.key.id", "access_key_id"),
    (Kind::S3, "storage.aws.secret.access.key", "secret_access_key"),
    (Kind::S3, "storage.aws.session.token", "session_token"),
    (Kind::S3, "storage.aws.credentials.file", "credentials_file"),
    (Kind::S3, "storage.aws.checksum.check.enabled", "checksum"),
    (Kind::Google, "storage.gcs.endpoint.url", "endpoint"),
    (Kind::Google, "storage.gcs.credentials.json", "credentials_json"),
    (Kind::Google, "storage.gcs.credentials.path", "credentials_file"),
    (Kind::Azure, "storage.azure.account.name", "account_name"),
    (Kind::Azure, "storage.azure.account.key", "account_key"),
    (Kind::Azure, "storage.azure.sas.token", "sas_token"),
    (Kind::Azure, "storage.azure.connection.string", "connection_string"),
    (Kind::Azure, "storage.azure.endpoint.url", "endpoint"),
];

/// The classes of the AWS SDK whose sources Kalda searches too.
const PROVIDERS: &[&str] = &[
    "DefaultCredentialsProvider",
    "EnvironmentVariableCredentialsProvider",
    "ProfileCredentialsProvider",
    "WebIdentityTokenFileCredentialsProvider",
    "ContainerCredentialsProvider",
    "InstanceProfileCredentialsProvider",
];

/// A setting with such a word in its name requires protection.
const PROTECTION: &[&str] = &["proxy", "sse", "kms", "encryption", "encrypt", "ssl", "tls"];

impl Location {
    /// Reads the settings of Aiven's plugin, without their prefix `rsm.config.`. `storage.url` is a
    /// short form of the class and the bucket. Settings that do not begin with `storage.` are
    /// ignored, and so are those that only tune the plugin.
    ///
    /// # Errors
    /// The store is not named, a value is not valid, or a setting requires protection that Kalda
    /// cannot give.
    pub fn of_plugin(settings: &BTreeMap<String, String>) -> Result<Self, LocationError> {
        let setting =
            |name: &str| settings.get(name).map(|it| it.trim()).filter(|it| !it.is_empty());
        refuse_protection(settings)?;
        let mut location = match (setting(URL), setting(CLASS)) {
            (Some(url), None) => Self::parse(url, []).map_err(within(URL))?,
            (None, Some(class)) => of_class(class, &setting)?,
            (Some(_), Some(_)) => return fail(format!("set only one of {URL} and {CLASS}")),
            (None, None) => return fail(format!("the store is not named: set {URL} or {CLASS}")),
        };
        for (kind, name, option) in OPTIONS {
            if let Some(value) = setting(name).filter(|_| *kind == location.kind) {
                location.set(option, value).map_err(within(name))?;
            }
        }
        // Without this, a login under its own name would be ignored, and the store would get that of the instance.
        for option in location.kind.options() {
            let name = format!("storage.{option}");
            if let Some(value) = setting(&name) {
                location.set(option, value).map_err(within(&name))?;
            }
        }
        if setting(CLASS).is_some() && location.kind == Kind::S3 && has_bucket_hosts(&location) {
            location.set("path_style", "false")?;
        }
        if let Some(class) = setting(PROVIDER).filter(|_| location.kind == Kind::S3) {
            match class.strip_prefix("software.amazon.awssdk.auth.credentials.") {
                Some("AnonymousCredentialsProvider") => location.set("anonymous", "true")?,
                Some(name) if PROVIDERS.contains(&name) => {}
                _ => return fail(format!("{PROVIDER}: Kalda cannot run the Java class {class}")),
            }
        }
        // The plugin sends no credentials when the default ones are switched off.
        let is_off = setting("storage.gcs.credentials.default")
            .is_some_and(|value| value.eq_ignore_ascii_case("false"));
        let has_own = location.option("credentials_json").or(location.option("credentials_file"));
        if location.kind == Kind::Google && is_off && has_own.is_none() {
            location.set("anonymous", "true")?;
        }
        location.checked()
    }
}

fn of_class<'a>(
    class: &str,
    setting: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<Location, LocationError> {
    let backend = BACKENDS.iter().find(|(name, ..)| class.strip_prefix(PACKAGE) == Some(name));
    let Some((_, kind, name)) = backend else {
        return fail(format!("{CLASS}: Kalda cannot run the Java class {class}"));
    };
    let Some(value) = setting(name) else { return fail(format!("{class} needs {name}")) };
    if *kind != Kind::Directory {
        return Location::new(*kind, value, "").map_err(within(name));
    }
    let root = std::path::absolute(value).or_else(|error| fail(format!("{name}: {error}")))?;
    Location::new(*kind, "", &root.to_string_lossy())
}

/// Without a setting, the plugin names the bucket in the host (its `S3ClientBuilder`). A public endpoint has such
/// hosts. An address, a single name or a port shows a private store, which usually lacks them.
fn has_bucket_hosts(location: &Location) -> bool {
    let host = location.option("endpoint").and_then(|it| it.split('/').nth(2)).unwrap_or_default();
    let is_public = host.contains('.') && !host.contains(':') && host.parse::<Ipv4Addr>().is_err();
    is_public && location.option("path_style").is_none() && !location.bucket.contains('.')
}

fn refuse_protection(settings: &BTreeMap<String, String>) -> Result<(), LocationError> {
    for (name, value) in settings.iter().filter(|(name, _)| name.starts_with("storage.")) {
        let is_off = matches!(value.trim(), "" | "false");
        if !is_off && name.split(['.', '_', '-']).any(|word| PROTECTION.contains(&word)) {
            return fail(format!("{name} requires protection, and Kalda cannot apply it"));
        }
    }
    Ok(())
}

fn within(name: &str) -> impl Fn(LocationError) -> LocationError {
    move |error| LocationError(format!("{name}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(lines: &str) -> Result<Location, LocationError> {
        let lines = lines.replace('@', PACKAGE);
        let pairs = lines.split_whitespace().map(|line| line.split_once('=').unwrap());
        Location::of_plugin(&pairs.map(|(name, value)| (name.into(), value.into())).collect())
    }

    #[test]
    fn the_short_form_names_the_same_directory() {
        let long = "storage.backend.class=@filesystem.FileSystemStorage storage.root=/tier/ \
                    chunk.size=4 encryption.enabled=true storage.overwrite.enabled=true";
        assert_eq!(of(long).unwrap(), of("storage.url=file:///tier").unwrap());
    }

    #[cfg(feature = "cloud")]
    #[test]
    fn settings_become_options() {
        let location = of("storage.backend.class=@s3.S3Storage storage.s3.bucket.name=b \
             storage.s3.region=r storage.s3.path.style.access.enabled=TRUE storage.gcs.endpoint.url=x");
        assert_eq!(location, Location::parse("s3://b?region=r&path_style=true", []));
        assert!(location.is_ok());
    }

    #[cfg(feature = "cloud")]
    #[test]
    fn the_class_of_the_plugin_keeps_its_hosts_for_buckets() {
        let path_style = |more: &str| {
            let class = "storage.backend.class=@s3.S3Storage storage.s3.bucket.name=b";
            let location = of(&format!("{class} storage.s3.endpoint.url={more}")).unwrap();
            location.option("path_style").map(str::to_owned)
        };
        assert_eq!(path_style("https://oss.example.com").as_deref(), Some("false"));
        let chosen = "https://oss.example.com storage.s3.path.style.access.enabled=true";
        assert_eq!(path_style(chosen).as_deref(), Some("true"));
        for private in ["http://minio", "http://store.example:9000", "http://192.0.2.1"] {
            assert_eq!(path_style(private), None, "{private}");
        }
    }

    #[cfg(feature = "cloud")]
    #[test]
    fn an_option_is_also_read_under_its_own_name() {
        assert_eq!(
            of("storage.url=s3://b storage.anonymous=true").unwrap().option("anonymous"),
            Some("true")
        );
    }

    #[test]
    fn an_error_names_its_setting() {
        for (lines, name) in [
            ("", URL),
            ("storage.backend.class=com.example.Storage", CLASS),
            ("storage.backend.class=@gcs.GcsStorage", "storage.gcs.bucket.name"),
            ("storage.url=file:///a storage.proxy.host=h", "storage.proxy.host"),
            ("storage.url=file:///a storage.s3.sse.kms.key=k", "storage.s3.sse.kms.key"),
            (
                "storage.backend.class=@s3.S3Storage storage.s3.bucket.name=b \
                 storage.aws.credentials.provider.class=com.example.Vault",
                PROVIDER,
            ),
        ] {
            let error = of(lines).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }
}
