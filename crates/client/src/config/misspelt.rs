//! Settings that no Kafka client knows, which are mostly misspelt.

use std::collections::BTreeSet;

use super::reader::{Reader, has_known_prefix};
use super::{
    ClientConfig, ConfigError, ConsumerConfig, GroupConfig, ProducerConfig, Properties, ShareConfig,
};

/// How many letters of a known name may be wrong.
const DISTANCE_MAX: usize = 4;
/// As [`DISTANCE_MAX`], for names that begin like those of Java clients. They can be right and new.
const DISTANCE_MAX_OF_JAVA: usize = 2;

/// The prefixes of the settings that protect a connection.
const PROTECTING: [&str; 3] = ["sasl.", "security.", "ssl."];

/// Settings of Java clients that this client reads elsewhere or ignores. Without them, each would count as
/// another one with a slip.
const OF_JAVA: &[&str] = &[
    "key.deserializer",
    "key.serializer",
    "metadata.max.idle.ms",
    "metric.reporters",
    "metrics.num.samples",
    "sasl.jaas.config",
    "sasl.login.class",
    "sasl.mechanism",
    "sasl.oauthbearer.scope",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.key.password",
    "ssl.protocol",
    "ssl.provider",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "value.deserializer",
    "value.serializer",
];

/// Settings of librdkafka whose names have nothing in common with Kafka's.
const OF_LIBRDKAFKA: &[(&str, &str)] = &[
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("queue.buffering.max.kbytes", "buffer.memory"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("sasl.password", "sasl.jaas.config"),
    ("sasl.username", "sasl.jaas.config"),
    ("ssl.ca.location", "ssl.truststore.location"),
];

/// What unknown settings lead to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Unknown {
    /// A warning: applications pass settings of their own, too.
    #[default]
    Warn,
    /// An error.
    Refuse,
}

/// Looks for unknown settings. The text is that of the Java client, with the most similar name. A name is always
/// refused if it stands in place of a setting that protects the connection.
pub(crate) fn check(properties: &Properties, unknown: Unknown) -> Result<(), ConfigError> {
    let is_lacking = |name: &str| {
        PROTECTING.iter().any(|prefix| name.starts_with(prefix)) && properties.get(name).is_none()
    };
    let mut refused = Vec::new();
    for (name, similar) in unknown_names(properties) {
        let text = format!("The configuration '{name}' was supplied but isn't a known config.");
        let text =
            similar.map_or(text.clone(), |similar| format!("{text} Did you mean {similar}?"));
        match unknown == Unknown::Refuse || similar.is_some_and(is_lacking) {
            true => refused.push(text),
            false => tracing::warn!("{text}"),
        }
    }
    if refused.is_empty() { Ok(()) } else { Err(ConfigError::new(refused.join(" "))) }
}

fn unknown_names(properties: &Properties) -> Vec<(String, Option<&'static str>)> {
    let mut known = known();
    known.extend(OF_JAVA);
    let names = properties.iter().map(|(name, _)| name).filter(|name| !known.contains(name));
    let look = |name: &str| {
        let other = OF_LIBRDKAFKA.iter().find(|(other, _)| *other == name);
        let distances =
            known.iter().map(|known| (strsim::damerau_levenshtein(known, name), *known));
        let (distance, nearest) = distances.min()?;
        let similar = |max| (distance <= max).then_some(nearest);
        match (other, has_known_prefix(name)) {
            (Some((_, kafkas)), _) => Some((name.to_owned(), Some(*kafkas))),
            (None, true) => Some((name.to_owned(), Some(similar(DISTANCE_MAX_OF_JAVA)?))),
            (None, false) => Some((name.to_owned(), similar(DISTANCE_MAX))),
        }
    };
    names.filter_map(look).collect()
}

/// The names that the clients read when they are created with the defaults.
fn known() -> BTreeSet<&'static str> {
    let mut least = Properties::default();
    least.set("bootstrap.servers", "localhost:9092");
    least.set("group.id", "g");
    let mut reader = Reader::new(&least);
    let read = ClientConfig::read(&mut reader).map(drop);
    let read = read.and_then(|()| ProducerConfig::read(&mut reader).map(drop));
    let read = read.and_then(|()| ConsumerConfig::read(&mut reader).map(drop));
    let read = read.and_then(|()| GroupConfig::read(&mut reader).map(drop));
    let read = read.and_then(|()| ShareConfig::read(&mut reader).map(drop));
    debug_assert!(read.is_ok(), "the defaults are valid: {read:?}");
    reader.read_keys()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_protection_is_refused_unless_the_right_name_is_there_too() {
        let mut properties = Properties::default();
        properties.set("max.pol.records", "1");
        assert!(check(&properties, Unknown::Warn).is_ok());
        properties.set("security.protocl", "SSL");
        let refusal = check(&properties, Unknown::Warn).unwrap_err().to_string();
        assert!(refusal.ends_with("Did you mean security.protocol?"), "{refusal}");
        properties.set("security.protocol", "SSL");
        assert!(check(&properties, Unknown::Warn).is_ok());
    }

    #[test]
    fn a_misspelt_setting_is_found_with_the_right_one() {
        let mut properties = Properties::default();
        for name in [
            "enable.auto.comit",
            "enable.auto.commit",
            "max.poll.records",
            "delivery.timeout.ms",
            "max.pol.records",
            "ssl.keystore.location",
            "javax.net.ssl.trustStore",
            "our.own.thing",
            "sasl.mechanisms",
            "sasl.oauthbearer.assertion.algorithm",
            "ssl.ca.location",
        ] {
            properties.set(name, "1");
        }
        let expected = [
            ("enable.auto.comit", Some("enable.auto.commit")),
            ("max.pol.records", Some("max.poll.records")),
            ("our.own.thing", None),
            ("sasl.mechanisms", Some("sasl.mechanism")),
            ("ssl.ca.location", Some("ssl.truststore.location")),
        ];
        let expected = expected.map(|(name, similar)| (name.to_owned(), similar));
        assert_eq!(unknown_names(&properties), expected);
    }
}
