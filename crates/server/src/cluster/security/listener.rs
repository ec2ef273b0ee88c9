//! The security of one listener: TLS, SASL mechanisms and accounts.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use kalda_metadata::Image;
use kalda_protocol::stored::metadata::UserScramCredentialRecord;
use kalda_security::jaas::JaasConfig;
use kalda_security::sasl::jwt::{Bearer, InvalidToken, Rules};
use kalda_security::sasl::scram::ScramCredential;
use kalda_security::sasl::{
    Credentials, Mechanism, PlainUsers, ScramMechanism, TokenCredential, strimzi,
};
use kalda_security::tls::{MappingRules, ignored_values, server_config, subject};
use kalda_security::{Principal, SecurityProtocol};
use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;

use super::signing_keys::SigningKeys;
use super::{ListenerSettings, Tokens};
use crate::config::{BrokerConfig, Listener};

const VALIDATOR_CLASS: &str = "sasl.server.callback.handler.class";

/// What a listener demands of its clients.
#[derive(Debug)]
pub(crate) struct ListenerSecurity {
    pub(crate) listener: String,
    pub(crate) protocol: SecurityProtocol,
    /// Replaced when the certificates change.
    tls: RwLock<Option<Arc<ServerConfig>>>,
    /// In seconds since 1970. 0 if it is unknown.
    pub(crate) certificate_expires_s: AtomicI64,
    rules: MappingRules,
    pub(crate) mechanisms: Vec<EnabledMechanism>,
    /// `sasl.server.max.receive.size`: the largest request before the login.
    pub(crate) login_bytes_max: usize,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
    /// For the salts of unknown SCRAM users.
    pub(in crate::cluster) secret: [u8; 32],
}

/// A mechanism of `sasl.enabled.mechanisms`.
#[derive(Debug)]
pub(crate) struct EnabledMechanism {
    pub(crate) mechanism: Mechanism,
    users: PlainUsers,
    jaas: Option<JaasConfig>,
    /// The rules and the keys for signed tokens.
    tokens: Option<(Rules, Arc<SigningKeys>)>,
    /// `connections.max.reauth.ms`; `None` if sessions have no end.
    pub(crate) session_ms_max: Option<i64>,
}

impl ListenerSecurity {
    /// Loads the settings of a listener. `secret` should be the same on all nodes of a cluster.
    ///
    /// # Errors
    /// One line that names the setting to change.
    pub(crate) fn load(
        config: &BrokerConfig,
        listener: &Listener,
        secret: [u8; 32],
    ) -> Result<Self, String> {
        let settings = ListenerSettings { config, listener: &listener.name };
        let protocol = listener.protocol;
        let tls = protocol.has_tls().then(|| {
            for line in ignored_values(&tls_setting(&settings, protocol)) {
                tracing::warn!("listener {}: {line}", listener.name);
            }
            tls_config(config, listener)
        });
        if let Some(line) = unused_client_auth(&settings, protocol) {
            tracing::warn!("{line}");
        }
        let mechanisms = if protocol.has_sasl() { mechanisms(&settings)? } else { Vec::new() };
        let rules =
            settings.get("ssl.principal.mapping.rules").unwrap_or_else(|| "DEFAULT".to_owned());
        let login_bytes_max = settings.number("sasl.server.max.receive.size")?;
        let delay_ms = settings.number("connection.failed.authentication.delay.ms")?;
        Ok(Self {
            listener: listener.name.clone(),
            protocol,
            tls: RwLock::new(tls.transpose()?),
            certificate_expires_s: AtomicI64::new(0),
            rules: rules.parse::<MappingRules>().map_err(|error| error.to_string())?,
            mechanisms,
            login_bytes_max: usize::try_from(login_bytes_max).unwrap_or(usize::MAX),
            failure_delay: Duration::from_millis(delay_ms),
            secret,
        })
    }

    /// The TLS configuration for new connections.
    pub(crate) fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.tls.read().clone()
    }

    /// Sets the TLS configuration for new connections.
    pub(super) fn replace_tls(&self, tls: Arc<ServerConfig>) {
        *self.tls.write() = Some(tls);
    }

    /// The principal of a client with these certificates, its own first.
    ///
    /// # Errors
    /// No mapping rule applies to the subject.
    pub(crate) fn principal(
        &self,
        certificates: &[CertificateDer<'_>],
    ) -> Result<Principal, String> {
        let Some(own) = certificates.first() else { return Ok(Principal::anonymous()) };
        let subject = subject(own).ok_or("the client's certificate cannot be read")?;
        let name = self.rules.user(&subject).map_err(|error| error.to_string())?;
        Ok(Principal::user(&name))
    }

    /// What the listener demands of signed tokens, and how it checks the certificate of their issuer.
    pub(crate) fn issuer(&self) -> Option<(&Rules, Option<Arc<rustls::ClientConfig>>)> {
        let (rules, keys) = self.mechanisms.iter().find_map(|it| it.tokens.as_ref())?;
        Some((rules, keys.tls.clone()))
    }

    pub(crate) fn enabled(&self, mechanism: &str) -> Option<&EnabledMechanism> {
        self.mechanisms.iter().find(|enabled| enabled.mechanism.name() == mechanism)
    }
}

/// Loads the key, the certificates and the other TLS settings of a listener.
pub(super) fn tls_config(
    config: &BrokerConfig,
    listener: &Listener,
) -> Result<Arc<ServerConfig>, String> {
    let settings = ListenerSettings { config, listener: &listener.name };
    let loaded = server_config(&tls_setting(&settings, listener.protocol));
    loaded.map_err(|error| settings.wrong(error.setting, error.problem))
}

/// The lookup of a listener's TLS settings.
pub(super) fn tls_setting<'a>(
    settings: &'a ListenerSettings<'_>,
    protocol: SecurityProtocol,
) -> impl Fn(&str) -> Option<String> + 'a {
    // As in Kafka, this setting without a prefix applies only to SSL listeners.
    move |name| match name {
        "ssl.client.auth" if protocol.has_sasl() => settings.own(name),
        _ => settings.get(name),
    }
}

/// Whether the listener refuses a client without a certificate.
pub(crate) fn needs_certificates(config: &BrokerConfig, listener: &Listener) -> bool {
    let settings = ListenerSettings { config, listener: &listener.name };
    let value = tls_setting(&settings, listener.protocol)("ssl.client.auth");
    listener.protocol.has_tls() && value.is_some_and(|value| value.eq_ignore_ascii_case("required"))
}

/// Whether the listener refuses anonymous clients.
pub(crate) fn needs_login(config: &BrokerConfig, listener: &Listener) -> bool {
    listener.protocol.has_sasl() || needs_certificates(config, listener)
}

/// A warning about `ssl.client.auth` without a prefix, which does not apply to listeners with SASL.
fn unused_client_auth(
    settings: &ListenerSettings<'_>,
    protocol: SecurityProtocol,
) -> Option<String> {
    const KEY: &str = "ssl.client.auth";
    let common = settings.get(KEY).filter(|value| !value.eq_ignore_ascii_case("none"));
    let is_unused = protocol == SecurityProtocol::SaslSsl && settings.own(KEY).is_none();
    let listener = settings.listener.to_ascii_lowercase();
    common.filter(|_| is_unused).map(|value| {
        format!(
            "listener {}: {KEY}={value} does not apply to listeners with SASL, as in Kafka; set listener.name.{listener}.{KEY}={value} if its clients need certificates too",
            settings.listener
        )
    })
}

fn mechanisms(settings: &ListenerSettings<'_>) -> Result<Vec<EnabledMechanism>, String> {
    const KEY: &str = "sasl.enabled.mechanisms";
    let names = settings.get(KEY).ok_or_else(|| {
        settings
            .wrong(KEY, "must be set, because Kafka's default is GSSAPI, and Kalda has no Kerberos")
    })?;
    let mut enabled = Vec::new();
    for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let mechanism: Mechanism = name.parse().map_err(|error| settings.wrong(KEY, error))?;
        enabled.push(EnabledMechanism::load(settings, mechanism)?);
    }
    if enabled.is_empty() {
        return Err(settings.wrong(KEY, "must name at least one mechanism"));
    }
    Ok(enabled)
}

impl EnabledMechanism {
    fn load(settings: &ListenerSettings<'_>, mechanism: Mechanism) -> Result<Self, String> {
        let prefix = format!(
            "listener.name.{}.{}",
            settings.listener.to_ascii_lowercase(),
            mechanism.name().to_ascii_lowercase()
        );
        let jaas = settings.accounts(mechanism)?;
        let users = jaas.as_ref().map(PlainUsers::from);
        if mechanism == Mechanism::Plain && users.is_none() {
            return Err(format!(
                "{prefix}.sasl.jaas.config must define the users of this listener, or a section KafkaServer of the file in KAFKA_OPTS=-Djava.security.auth.login.config=FILE"
            ));
        }
        if mechanism != Mechanism::OAuthBearer
            && settings.of_mechanism(mechanism, VALIDATOR_CLASS).is_some_and(|it| is_strimzis(&it))
        {
            return Err(format!("{prefix}.{VALIDATOR_CLASS}: this class checks only OAUTHBEARER"));
        }
        let tokens =
            (mechanism == Mechanism::OAuthBearer).then(|| verifier(settings, jaas.as_ref()));
        let reauth = "connections.max.reauth.ms";
        let session_ms_max = match settings.of_mechanism(mechanism, reauth) {
            Some(ms) => {
                ms.trim().parse().map_err(|_| format!("{prefix}.{reauth}: not a number"))?
            }
            None => settings.number(reauth)?.try_into().unwrap_or(i64::MAX),
        };
        Ok(Self {
            mechanism,
            users: users.unwrap_or_default(),
            jaas,
            tokens: tokens.transpose()?,
            session_ms_max: Some(session_ms_max).filter(|ms| *ms > 0),
        })
    }

    /// The keys for signed tokens, if the mechanism has some.
    pub(super) fn signing_keys(&self) -> Option<Arc<SigningKeys>> {
        self.tokens.as_ref().map(|(_, keys)| Arc::clone(keys))
    }
}

/// The rules and the keys for signed tokens, from Kafka's settings or from Strimzi's options.
fn verifier(
    settings: &ListenerSettings<'_>,
    jaas: Option<&JaasConfig>,
) -> Result<(Rules, Arc<SigningKeys>), String> {
    let get = |name: &str| {
        settings.of_mechanism(Mechanism::OAuthBearer, name).or_else(|| settings.get(name))
    };
    if !get(VALIDATOR_CLASS).is_some_and(|class| is_strimzis(&class)) {
        let rules = Rules::from_settings(get).map_err(|error| error.to_string())?;
        return Ok((rules, Arc::new(SigningKeys::load(&get, (jaas, None))?)));
    }
    let of_listener = |why| format!("{why} (listener {})", settings.listener);
    let options = strimzi::Options::read(jaas, &|name| settings.get(name)).map_err(of_listener)?;
    let rules = options.rules(&get).map_err(of_listener)?;
    let translated = |name: &str| options.setting(name).or_else(|| get(name));
    Ok((rules, Arc::new(SigningKeys::load(&translated, (jaas, Some(&options)))?)))
}

/// The check of the settings accepts a class in any case, so this one must too.
fn is_strimzis(class: &str) -> bool {
    class.eq_ignore_ascii_case(strimzi::VALIDATOR)
}

/// The accounts of a listener at one moment.
#[derive(Debug)]
pub(crate) struct Accounts {
    pub(crate) security: Arc<ListenerSecurity>,
    pub(crate) tokens: Arc<Tokens>,
    /// The metadata, which contains the SCRAM users and the delegation tokens.
    pub(crate) image: Arc<Image>,
    /// The users of `storage format --add-scram`, until there is metadata. So the controllers of a
    /// new cluster can log in to each other, which Kafka's cannot.
    pub(crate) first: Vec<UserScramCredentialRecord>,
}

impl Accounts {
    pub(super) fn plain_password(&self, user: &str) -> Option<&str> {
        let mut users = self.of(Mechanism::Plain)?.jaas.as_ref()?.users();
        users.find(|it| it.0 == user).map(|it| it.1)
    }

    fn of(&self, mechanism: Mechanism) -> Option<&EnabledMechanism> {
        self.security.mechanisms.iter().find(|enabled| enabled.mechanism == mechanism)
    }
}

impl Credentials for Accounts {
    fn is_password(&self, user: &str, password: &str) -> bool {
        self.of(Mechanism::Plain).is_some_and(|plain| plain.users.is_password(user, password))
    }

    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let is_it =
            |it: &&UserScramCredentialRecord| it.name == user && it.mechanism == mechanism.code();
        let known = self.image.scram_credential(user, mechanism.code());
        known.or_else(|| self.first.iter().find(is_it)).map(ScramCredential::from)
    }

    fn token(&self, id: &str, mechanism: ScramMechanism) -> Option<TokenCredential> {
        self.tokens.credential(&self.image, id, mechanism, &self.security.secret)
    }

    fn bearer(&self, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        let tokens = self.of(Mechanism::OAuthBearer).and_then(|enabled| enabled.tokens.as_ref());
        let (rules, keys) = tokens.ok_or(InvalidToken::NoVerifier)?;
        keys.verify(rules, token, now_ms)
    }

    fn secret(&self) -> &[u8] {
        &self.security.secret
    }
}
