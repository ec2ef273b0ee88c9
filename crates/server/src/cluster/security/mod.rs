//! What the listeners demand of clients, and how this node identifies itself to other nodes.
//!
//! Loaded at the start, and certificates also when their files change. A protective setting that
//! cannot take effect stops the start.

mod access;
mod acting;
mod activity;
mod audit;
mod caller;
mod catalog_tokens;
mod http_login;
mod listener;
mod login;
mod peers;
pub(crate) mod reload;
pub(crate) mod signing_keys;
mod tokens;
mod topic_rights;
mod warnings;

pub(crate) use access::{Access, AccessControl, LastAllowed};
pub(crate) use acting::ActingFor;
pub(crate) use activity::{Activities, Done, OwnRow, Who};
pub(crate) use caller::{Caller, ListenerKind, author};
pub(crate) use catalog_tokens::CatalogTokens;
pub(crate) use http_login::{HttpLogins, LoggedIn};
pub(crate) use listener::{ListenerSecurity, needs_certificates, needs_login};
pub(crate) use login::{Login, Reply as LoginReply};
pub(crate) use peers::PeerSecurity;
pub(crate) use tokens::Tokens;
pub(crate) use topic_rights::ClientTopicRights;

use kalda_metadata::config::broker_key;
use kalda_security::jaas::JaasConfig;
use kalda_security::sasl::Mechanism;
use kalda_security::tls::is_of_jvm;

use crate::config::BrokerConfig;

/// Settings whose empty value differs from the default: no check of host names, and no rule that accepts a
/// certificate.
const EMPTY_HAS_MEANING: [&str; 2] =
    ["ssl.endpoint.identification.algorithm", "ssl.principal.mapping.rules"];

/// The settings of one listener. `listener.name.<listener>.<setting>` comes before `<setting>`.
#[derive(Clone, Copy)]
pub(crate) struct ListenerSettings<'a> {
    pub(crate) config: &'a BrokerConfig,
    /// The name in upper case.
    pub(crate) listener: &'a str,
}

impl ListenerSettings<'_> {
    /// The value of a setting, if it has one of its own, or of a property of the JVM for TLS.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        if is_of_jvm(name) || name.starts_with("oauth.") {
            return self.config.jvm.get(name).map(str::to_owned);
        }
        let value = self.own(name).or_else(|| self.config.values.get(name).cloned());
        value.filter(|value| !value.is_empty() || EMPTY_HAS_MEANING.contains(&name))
    }

    /// The value for this listener only.
    pub(crate) fn own(&self, name: &str) -> Option<String> {
        let listener = self.listener.to_ascii_lowercase();
        self.config.listener_values.get(&format!("{listener}.{name}")).cloned()
    }

    /// The value for one SASL mechanism of this listener.
    pub(crate) fn of_mechanism(&self, mechanism: Mechanism, name: &str) -> Option<String> {
        self.own(&format!("{}.{name}", mechanism.name().to_ascii_lowercase()))
    }

    /// The accounts for one SASL mechanism of this listener. Without a setting of their own they are in the
    /// JAAS file of the JVM, and the section for this listener comes before the common one.
    ///
    /// # Errors
    /// The setting or the file is wrong. The text names it.
    pub(crate) fn accounts(&self, mechanism: Mechanism) -> Result<Option<JaasConfig>, String> {
        const KEY: &str = "sasl.jaas.config";
        let listener = self.listener.to_ascii_lowercase();
        if let Some(text) = self.of_mechanism(mechanism, KEY) {
            let mechanism = mechanism.name().to_ascii_lowercase();
            let parsed = text.parse().map(Some);
            return parsed
                .map_err(|error| format!("listener.name.{listener}.{mechanism}.{KEY}: {error}"));
        }
        let sections = [&*format!("{listener}.KafkaServer"), "KafkaServer"];
        self.config.jvm.account(&sections, mechanism.login_module())
    }

    /// The value of a number, or its default.
    pub(crate) fn number(&self, name: &str) -> Result<u64, String> {
        let default = || broker_key(name).and_then(|key| key.default).unwrap_or("0").to_owned();
        let value = self.get(name).unwrap_or_else(default);
        value.trim().parse().map_err(|_| self.wrong(name, "is not a number of 0 or more"))
    }

    /// An error that names the setting.
    pub(crate) fn wrong(&self, name: &str, problem: impl std::fmt::Display) -> String {
        match self.own(name) {
            Some(_) => {
                let listener = self.listener.to_ascii_lowercase();
                format!("listener.name.{listener}.{name}: {problem}")
            }
            None => format!("{name}: {problem} (listener {})", self.listener),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(file: &str, options: &str) -> BrokerConfig {
        let variables = [("KAFKA_OPTS".to_owned(), options.to_owned())];
        BrokerConfig::load(Some(file.as_bytes()), variables, &[]).unwrap().0
    }

    fn users(config: &BrokerConfig, listener: &str) -> Result<Vec<String>, String> {
        let accounts = ListenerSettings { config, listener }.accounts(Mechanism::Plain)?;
        let users = accounts.iter().flat_map(JaasConfig::users);
        Ok(users.map(|(user, _)| user.to_owned()).collect())
    }

    #[test]
    fn accounts_are_in_a_setting_or_in_the_file_of_the_jvm() {
        const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let file = tempfile::NamedTempFile::new().unwrap();
        let sections = format!(
            "KafkaServer {{ {PLAIN} user_common=x; }};\nclient.KafkaServer {{ {PLAIN} user_own=x; }};"
        );
        std::fs::write(file.path(), sections).unwrap();
        let options = format!("-Djava.security.auth.login.config={}", file.path().display());
        let setting = format!("listener.name.set.plain.sasl.jaas.config={PLAIN} user_set=x;");
        let config = config(&setting, &options);
        assert_eq!(users(&config, "CLIENT").unwrap(), ["own"]);
        assert_eq!(users(&config, "OTHER").unwrap(), ["common"]);
        assert_eq!(users(&config, "SET").unwrap(), ["set"]);
        std::fs::write(file.path(), "KafkaClient {").unwrap();
        let problem = users(&config, "OTHER").unwrap_err();
        assert!(problem.contains(file.path().to_str().unwrap()), "{problem}");
        assert_eq!(users(&self::config("", ""), "OTHER").unwrap(), [""; 0]);
    }

    #[test]
    fn an_empty_value_can_switch_a_check_off() {
        let config = config(
            "ssl.endpoint.identification.algorithm=\nssl.keystore.location=\n",
            "-Djavax.net.ssl.trustStore=/trust",
        );
        let settings = ListenerSettings { config: &config, listener: "A" };
        let values = [
            "ssl.endpoint.identification.algorithm",
            "ssl.keystore.location",
            "javax.net.ssl.trustStore",
        ];
        let values = values.map(|name| settings.get(name));
        assert_eq!(values, [Some(String::new()), None, Some("/trust".to_owned())]);
    }
}
