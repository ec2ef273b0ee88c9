//! The settings of the web console and of the alerts.

use kalda_console::{Access, Settings};
use kalda_metadata::config::InvalidConfig;

use super::Reader;

/// Reads the address that gets the alerts.
///
/// # Errors
/// It is not a URL.
pub(super) fn alerts_url(from: &Reader<'_>) -> Result<Option<String>, InvalidConfig> {
    url(from, "alerts.webhook.url")
}

/// Reads the settings of the console.
///
/// # Errors
/// One is invalid.
pub(super) fn settings(from: &Reader<'_>) -> Result<Settings, InvalidConfig> {
    let hosts = from.text("console.hosts").unwrap_or_default().split(',');
    Ok(Settings {
        access: match from.text("console.access") {
            Some("none") => Access::None,
            Some("network") => Access::Network,
            _ => Access::Local,
        },
        hosts: hosts.map(|host| host.trim().to_owned()).filter(|host| !host.is_empty()).collect(),
        cluster_name: from.text("console.cluster.name").unwrap_or_default().to_owned(),
        allows_changes: from.flag("console.write.enable"),
        registry: url(from, "console.schema.registry.url")?,
    })
}

fn url(from: &Reader<'_>, name: &str) -> Result<Option<String>, InvalidConfig> {
    let Some(url) = from.text(name).filter(|url| !url.is_empty()) else { return Ok(None) };
    kalda_console::check_url(url).map_err(|why| from.invalid(name, &why))?;
    Ok(Some(url.to_owned()))
}
