//! The settings of the web console and of the alerts.

use kalda_console::{Access, CALLBACK, OidcSettings, Settings};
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
        cluster_name: as_typed(from.text("console.cluster.name").unwrap_or_default()),
        allows_changes: from.flag("console.write.enable"),
        registry: url(from, "console.schema.registry.url")?,
        oidc: oidc(from)?,
    })
}

/// The file is read as ISO-8859-1, so that passwords are those of Kafka. But editors save a name as UTF-8.
fn as_typed(name: &str) -> String {
    let bytes: Option<Vec<u8>> = name.chars().map(|it| u8::try_from(it).ok()).collect();
    bytes.and_then(|it| String::from_utf8(it).ok()).unwrap_or_else(|| name.to_owned())
}

fn oidc(from: &Reader<'_>) -> Result<Option<OidcSettings>, InvalidConfig> {
    const REDIRECT: &str = "console.oidc.redirect.url";
    let text = |name| from.text(name).filter(|it| !it.is_empty()).map(str::to_owned);
    let (issuer, redirect_url) = (url(from, "console.oidc.issuer")?, url(from, REDIRECT)?);
    let Some(client_id) = text("console.oidc.client.id") else {
        return match issuer {
            Some(_) => Err(from.invalid("console.oidc.issuer", "it needs console.oidc.client.id")),
            None => Ok(None),
        };
    };
    if redirect_url.as_ref().is_some_and(|url| !url.ends_with(CALLBACK)) {
        return Err(from.invalid(REDIRECT, &format!("it must end with {CALLBACK}")));
    }
    let scope = text("console.oidc.scope").filter(|it| it.split(' ').any(|word| word == "openid"));
    Ok(Some(OidcSettings {
        client_id,
        uses_id_token: from.text("console.oidc.token") == Some("id"),
        has_tls: text("metrics.listener").is_some_and(|it| it.trim().starts_with("https://")),
        client_secret: text("console.oidc.client.secret"),
        issuer,
        redirect_url,
        scope: scope.ok_or_else(|| from.invalid("console.oidc.scope", "it must contain openid"))?,
        parameters: text("console.oidc.parameters").unwrap_or_default(),
    }))
}

pub(super) fn url(from: &Reader<'_>, name: &str) -> Result<Option<String>, InvalidConfig> {
    let Some(url) = from.text(name).filter(|url| !url.is_empty()) else { return Ok(None) };
    kalda_console::check_url(url).map_err(|why| from.invalid(name, &why))?;
    Ok(Some(url.to_owned()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_name_of_the_cluster_may_have_either_encoding() {
        for name in ["Noë".as_bytes(), b"No\xeb", br"No\u00eb"] {
            let file = [b"console.cluster.name=", name].concat();
            let config = crate::BrokerConfig::load(Some(&file), [], &[]).unwrap().0;
            assert_eq!(config.settings.console.cluster_name, "Noë");
        }
    }
}
