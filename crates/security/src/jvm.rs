//! The properties of a Java program that Kafka reads besides its own settings. Scripts, compose files and
//! unit files for Kafka pass them in environment variables: `KAFKA_OPTS=-Dname=value`.
//!
//! | Property | Meaning |
//! |---|---|
//! | `java.security.auth.login.config` | a file with the accounts ([`crate::jaas::LoginFile`]) |
//! | `javax.net.ssl.trustStore`, `….trustStorePassword` | the trust store where no setting names one |
//! | `org.apache.kafka.sasl.oauthbearer.allowed.urls` | the URLs that OAUTHBEARER may open |
//! | `oauth.*`, also as variables such as `OAUTH_CLIENT_ID` | the options of Strimzi's OAuth library |

use std::collections::BTreeMap;
use std::fmt;

use crate::jaas::{JaasConfig, LOGIN_FILE, LoginFile, LoginModule};

/// The variables that Kafka's scripts pass to Java, in this order. The last value of a property counts.
const VARIABLES: [&str; 6] = [
    "JAVA_TOOL_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
];

/// The properties of the JVM. The debug text contains only their names, because some are passwords.
#[derive(Clone, Default)]
pub struct JvmProperties(BTreeMap<String, String>);

impl JvmProperties {
    /// Reads the options in the environment variables, which `variable` returns.
    #[must_use]
    pub fn of(variable: impl Fn(&str) -> Option<String>) -> Self {
        let mut properties = BTreeMap::new();
        for options in VARIABLES.iter().filter_map(|name| variable(name)) {
            let named = options.split_whitespace().filter_map(|option| option.strip_prefix("-D"));
            properties.extend(named.map(|option| {
                let (name, value) = option.split_once('=').unwrap_or((option, ""));
                (name.to_owned(), value.to_owned())
            }));
        }
        #[cfg(feature = "oauthbearer")]
        for name in crate::sasl::strimzi::option_names() {
            if let Some(value) =
                variable(&name.to_uppercase().replace('.', "_")).or_else(|| variable(name))
            {
                properties.entry(name.to_owned()).or_insert(value);
            }
        }
        Self(properties)
    }

    /// The value of a property.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The account for a login in the file of [`LOGIN_FILE`], from the first of these sections that
    /// exists. `None` without the property.
    ///
    /// # Errors
    /// The file cannot be read, or has none of the sections. The text names the file.
    pub fn account(
        &self,
        sections: &[&str],
        module: LoginModule,
    ) -> Result<Option<JaasConfig>, String> {
        // With two equals signs, Java reads no other file besides.
        let Some(place) = self.get(LOGIN_FILE).map(|place| place.trim_start_matches('=')) else {
            return Ok(None);
        };
        let path = crate::file_url(place).unwrap_or(place);
        let wrong = |problem: String| format!("-D{LOGIN_FILE}={place}: {problem}");
        let text = std::fs::read_to_string(path)
            .map_err(|error| wrong(format!("the file cannot be read: {error}")))?;
        let property = |name: &str| self.get(name).map(str::to_owned);
        let entry = LoginFile::parse(&text, &property)
            .and_then(|file| file.entry(sections, module))
            .map_err(|error| wrong(error.to_string()))?;
        let missing = || wrong(format!("there is no section {}", sections.join(" or ")));
        entry.ok_or_else(missing).map(Some)
    }
}

impl fmt::Debug for JvmProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_property_counts() {
        let variables = [
            ("KAFKA_OPTS", "-Xmx1g -Da=1 -Da=2\t-Dflag"),
            ("JAVA_TOOL_OPTIONS", "-Da=0 -Db=x=y"),
            ("OTHER", "-Dc=1"),
        ];
        let of = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, it)| (*it).to_owned())
        };
        let properties = JvmProperties::of(of);
        let values = ["a", "b", "flag", "c"].map(|name| properties.get(name));
        assert_eq!(values, [Some("2"), Some("x=y"), Some(""), None]);
    }

    #[test]
    fn an_unusable_file_of_accounts_is_named() {
        let account = |place: &str| {
            let options = format!("-D{LOGIN_FILE}={place}");
            let properties =
                JvmProperties::of(|name| (name == "KAFKA_OPTS").then(|| options.clone()));
            properties.account(&["a.KafkaServer", "KafkaServer"], LoginModule::Plain)
        };
        let text = account("/missing").unwrap_err();
        assert!(text.starts_with(&format!("-D{LOGIN_FILE}=/missing: the file cannot be read")));
        for place in ["/dev/null", "=/dev/null", "file:/dev/null", "file:///dev/null"] {
            let text = account(place).unwrap_err();
            assert!(text.ends_with("there is no section a.KafkaServer or KafkaServer"), "{text}");
        }
        assert_eq!(
            JvmProperties::default().account(&["KafkaServer"], LoginModule::Plain),
            Ok(None)
        );
    }
}
