//! The client's part of `security.protocol`: what to do after connecting, before the first request.
//!
//! Clients read it from their own settings, and nodes from those of the listener to which they
//! connect.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

#[cfg(feature = "tls")]
use rustls::pki_types::ServerName;

use crate::jaas::{JaasConfig, LoginModule};
use crate::sasl::{ClientCredentials, Mechanism};
#[cfg(feature = "oauthbearer")]
use crate::sasl::{TokenSource, strimzi};

/// Settings with classes that supply the account of a client, or check tokens.
const SASL_CLASSES: &[&str] = &[
    "sasl.client.callback.handler.class",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.jwt.validator.class",
];
/// Settings with classes that check certificates.
const TLS_CLASSES: &[&str] = &["security.providers", "ssl.engine.factory.class"];

/// Returns the value of a setting such as `ssl.keystore.location`. `None` if it is not set.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

#[cfg(feature = "tls")]
pub use rustls::ClientConfig as TlsConfig;

/// There is no TLS without the feature `tls`, and so no value.
#[cfg(not(feature = "tls"))]
#[derive(Debug)]
pub enum TlsConfig {}

/// The layers of a connection (`security.protocol`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    Plaintext,
    /// TLS. A client certificate gives the principal.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL inside of TLS.
    SaslSsl,
}

/// Not one of Kafka's four protocols.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} is not a security protocol; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")]
pub struct UnknownProtocol(pub String);

impl SecurityProtocol {
    /// All protocols. The position is the number in metadata records.
    pub const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Whether the connection is encrypted.
    #[must_use]
    pub const fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether the client logs in with SASL.
    #[must_use]
    pub const fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// The name in settings.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The number in metadata records.
    #[must_use]
    pub const fn code(self) -> i16 {
        self as i16
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for SecurityProtocol {
    type Err = UnknownProtocol;

    fn from_str(text: &str) -> Result<Self, UnknownProtocol> {
        let known = Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(text.trim()));
        known.ok_or_else(|| UnknownProtocol(text.to_owned()))
    }
}

/// How a client secures its connections. The debug text contains no secrets.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    /// For connections with TLS.
    pub tls: Option<Arc<TlsConfig>>,
    /// For connections with SASL.
    pub login: Option<(Mechanism, ClientCredentials)>,
}

/// A setting is missing or wrong. The text names it and contains no secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSecurity(pub String);

impl PartialEq for ClientSecurity {
    /// TLS configurations are equal if they were loaded together.
    fn eq(&self, other: &Self) -> bool {
        let is_same_tls = match (&self.tls, &other.tls) {
            (Some(own), Some(other)) => Arc::ptr_eq(own, other),
            (own, other) => own.is_none() && other.is_none(),
        };
        is_same_tls && self.login == other.login
    }
}

impl ClientSecurity {
    /// Reads `ssl.*` and `sasl.*`, as far as the protocol needs them.
    ///
    /// # Errors
    /// A setting is missing or wrong, a file cannot be read, or the program was built without the
    /// feature that the settings need.
    pub fn from_settings(
        protocol: SecurityProtocol,
        setting: Lookup<'_>,
    ) -> Result<Self, InvalidSecurity> {
        let invalid = |error: &dyn fmt::Display| InvalidSecurity(error.to_string());
        refuse_classes(protocol, setting)?;
        let tls = protocol.has_tls().then(|| tls_config(setting)).transpose();
        let login = protocol.has_sasl().then(|| {
            let name = setting("sasl.mechanism").unwrap_or_else(|| "GSSAPI".to_owned());
            let mechanism: Mechanism = name.parse().map_err(|error| invalid(&error))?;
            match mechanism {
                Mechanism::Scram(_) if !cfg!(feature = "scram") => Err(absent(&name, "scram")),
                Mechanism::OAuthBearer if !cfg!(feature = "oauthbearer") => {
                    Err(absent(&name, "oauthbearer"))
                }
                _ => Ok(()),
            }?;
            Ok((mechanism, credentials(mechanism, setting)?))
        });
        Ok(Self { tls: tls?, login: login.transpose()? })
    }

    /// The name that the server's certificate must have.
    ///
    /// # Errors
    /// The host is neither a host name nor an address.
    #[cfg(feature = "tls")]
    pub fn server_name(host: &str) -> Result<ServerName<'static>, InvalidSecurity> {
        ServerName::try_from(host.to_owned())
            .map_err(|_| InvalidSecurity(format!("{host} is not a valid host name")))
    }
}

/// A setting needs a feature with which the program was not built.
fn absent(what: &str, feature: &str) -> InvalidSecurity {
    InvalidSecurity(format!(
        "this program was built without {what}: enable the feature `{feature}` of kalda-client"
    ))
}

#[cfg(feature = "tls")]
fn tls_config(setting: Lookup<'_>) -> Result<Arc<TlsConfig>, InvalidSecurity> {
    crate::tls::client_config(setting).map_err(|error| InvalidSecurity(error.to_string()))
}

#[cfg(not(feature = "tls"))]
fn tls_config(_: Lookup<'_>) -> Result<Arc<TlsConfig>, InvalidSecurity> {
    Err(absent("TLS", "tls"))
}

/// Refuses settings that let a Java class log in or check the server. Kafka's own classes are allowed.
fn refuse_classes(protocol: SecurityProtocol, setting: Lookup<'_>) -> Result<(), InvalidSecurity> {
    let of_sasl = SASL_CLASSES.iter().filter(|_| protocol.has_sasl());
    for name in of_sasl.chain(TLS_CLASSES.iter().filter(|_| protocol.has_tls())) {
        let class = setting(name).unwrap_or_default();
        #[cfg(feature = "oauthbearer")]
        if class == strimzi::LOGIN
            && setting("sasl.mechanism").is_some_and(|it| it == Mechanism::OAuthBearer.name())
        {
            continue;
        }
        if !class.is_empty() && !class.starts_with("org.apache.kafka.") {
            return Err(InvalidSecurity(format!(
                "{name}: {class} would not be used, because Kalda runs no Java classes. Remove the setting."
            )));
        }
    }
    Ok(())
}

/// Reads the account of a client from `sasl.jaas.config`.
fn credentials(
    mechanism: Mechanism,
    setting: Lookup<'_>,
) -> Result<ClientCredentials, InvalidSecurity> {
    const KEY: &str = "sasl.jaas.config";
    let wrong = |problem: &dyn fmt::Display| InvalidSecurity(format!("{KEY}: {problem}"));
    let text = setting(KEY).ok_or_else(|| {
        InvalidSecurity(format!("{KEY} must be set for the SASL mechanism {mechanism}"))
    })?;
    let jaas: JaasConfig = text.parse().map_err(|error| wrong(&error))?;
    // Both modules have the same options, and Java's clients accept this pair.
    let is_similar = mechanism == Mechanism::Plain && jaas.module == LoginModule::Scram;
    if jaas.module != mechanism.login_module() && !is_similar {
        return Err(wrong(&format_args!("the login module does not fit {mechanism}")));
    }
    #[cfg(feature = "oauthbearer")]
    if mechanism == Mechanism::OAuthBearer {
        return tokens(&jaas, setting);
    }
    let option = |name: &str| {
        let value = jaas.option(name).map(str::to_owned);
        value.ok_or_else(|| wrong(&format_args!("the option {name} is missing")))
    };
    let (user, password) = (option("username")?, option("password")?);
    let is_token = jaas.option("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    Ok(match is_token {
        true => ClientCredentials::DelegationToken { id: user, hmac: password },
        false => ClientCredentials::Password { user, password },
    })
}

#[cfg(feature = "oauthbearer")]
fn tokens(jaas: &JaasConfig, setting: Lookup<'_>) -> Result<ClientCredentials, InvalidSecurity> {
    if setting("sasl.login.callback.handler.class").is_none_or(|class| class != strimzi::LOGIN) {
        return Ok(ClientCredentials::Tokens(Arc::new(TokenSource::from_settings(jaas, setting)?)));
    }
    let options = strimzi::Options::read(Some(jaas), setting).map_err(InvalidSecurity)?;
    Ok(
        match options
            .get("oauth.access.token")
            .filter(|_| options.get("oauth.access.token.location").is_none())
        {
            Some(token) => ClientCredentials::Bearer { token: token.to_owned() },
            None => ClientCredentials::Tokens(Arc::new(TokenSource::from_strimzi(
                jaas, &options, setting,
            )?)),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(protocol: &str, settings: &[(&str, &str)]) -> Result<ClientSecurity, String> {
        let setting = |name: &str| {
            settings.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        };
        let loaded = ClientSecurity::from_settings(protocol.parse().unwrap(), &setting);
        loaded.map_err(|error| error.to_string())
    }

    #[test]
    fn the_account_comes_from_the_jaas_text() {
        let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required \
                    username=\"alice\" password=\"secret\";";
        let settings = [("sasl.mechanism", "SCRAM-SHA-512"), ("sasl.jaas.config", jaas)];
        let loaded = load("sasl_plaintext", &settings).unwrap();
        let (mechanism, credentials) = loaded.login.unwrap();
        assert_eq!(mechanism.name(), "SCRAM-SHA-512");
        let password = "secret".to_owned();
        assert_eq!(credentials, ClientCredentials::Password { user: "alice".to_owned(), password });
        assert!(loaded.tls.is_none());
    }

    #[test]
    fn java_classes_that_log_in_or_check_the_server_are_refused() {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    username=\"alice\" password=\"secret\";";
        let login = [("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", jaas)];
        for name in SASL_CLASSES.iter().chain(TLS_CLASSES) {
            let with = |class| [&login[..], &[(*name, class)]].concat();
            let error = load("SASL_SSL", &with("com.example.Mine")).unwrap_err();
            assert!(error.starts_with(&format!("{name}: com.example.Mine")), "{error}");
            assert!(load("SASL_PLAINTEXT", &with("org.apache.kafka.Own")).is_ok());
            assert!(load("PLAINTEXT", &with("com.example.Mine")).is_ok());
        }
    }

    #[test]
    fn errors_name_the_setting_and_hide_the_password() {
        let plain = [("sasl.mechanism", "PLAIN")];
        assert!(load("SASL_SSL", &plain).unwrap_err().starts_with("sasl.jaas.config must be set"));
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    password=\"secret\";";
        let error = load("SASL_PLAINTEXT", &[plain[0], ("sasl.jaas.config", jaas)]).unwrap_err();
        assert_eq!(error, "sasl.jaas.config: the option username is missing");
        assert!(load("SASL_PLAINTEXT", &[]).unwrap_err().contains("GSSAPI is not supported"));
        assert!("TLS".parse::<SecurityProtocol>().is_err());
    }
}
