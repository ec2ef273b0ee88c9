//! Reads typed values from [`Properties`] and remembers which keys were read.
//!
//! Used by the client, producer, consumer and group settings. Error texts are those of Kafka's
//! `ConfigDef`.

use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_records::Compression;
use kalda_security::{ClientSecurity, SecurityProtocol};

use super::{ConfigError, Properties};

/// Settings of Java clients that this client ignores without a warning.
const KNOWN_PREFIXES: &[&str] = &[
    "ssl.",
    "sasl.",
    "javax.net.ssl.",
    "org.apache.kafka.sasl.",
    "schema.registry.",
    "basic.auth.",
    "bearer.auth.",
    "metric",
    "auto.commit.",
    "compression.",
    "client.dns.lookup",
    "connections.max.idle.ms",
    "enable.auto.commit",
    "enable.auto.offset.store",
    "enable.metrics.push",
    "exclude.internal.topics",
    "group.",
    "heartbeat.interval.ms",
    "interceptor.classes",
    "key.",
    "max.poll.interval.ms",
    "metadata.",
    "partition",
    "receive.buffer.bytes",
    "security.",
    "send.buffer.bytes",
    "session.timeout.ms",
    "share.",
    "socket.connection.setup.timeout.max.ms",
    "transaction",
    "value.",
    "acks",
    "batch.size",
    "linger.ms",
    "fetch.",
    "isolation.level",
];

/// Whether a setting may belong to a Java client.
pub(super) fn has_known_prefix(key: &str) -> bool {
    KNOWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Reads values and records the keys.
pub(crate) struct Reader<'a> {
    properties: &'a Properties,
    read: BTreeSet<&'static str>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(properties: &'a Properties) -> Self {
        Self { properties, read: BTreeSet::new() }
    }

    /// The keys that are set, were not read, and belong to no Kafka client.
    pub(crate) fn unknown_keys(&self) -> Vec<String> {
        let keys = self.properties.iter().map(|(key, _)| key);
        keys.filter(|key| !self.read.contains(key) && !has_known_prefix(key))
            .map(str::to_owned)
            .collect()
    }

    /// The keys that were read.
    pub(super) fn read_keys(self) -> BTreeSet<&'static str> {
        self.read
    }

    pub(super) fn properties(&self) -> &'a Properties {
        self.properties
    }

    fn value(&mut self, key: &'static str) -> Option<&'a str> {
        self.read.insert(key);
        self.properties.get(key).map(str::trim)
    }

    pub(crate) fn text(&mut self, key: &'static str, default: &str) -> String {
        self.value(key).unwrap_or(default).to_owned()
    }

    /// How the client secures its connections.
    pub(crate) fn security(&mut self) -> Result<Arc<ClientSecurity>, ConfigError> {
        const KEY: &str = "security.protocol";
        let protocol = self.text(KEY, "PLAINTEXT");
        let protocol: SecurityProtocol =
            protocol.parse().map_err(|error| ConfigError::new(format!("{KEY}: {error}")))?;
        self.security_with(protocol)
    }

    pub(super) fn security_with(
        &self,
        protocol: SecurityProtocol,
    ) -> Result<Arc<ClientSecurity>, ConfigError> {
        let setting = |name: &str| {
            let value = self.properties.get(name).map(str::trim);
            // An empty value turns the check of host names off.
            let is_value = |value: &&str| !value.is_empty() || name.starts_with("ssl.endpoint");
            value.filter(is_value).map(str::to_owned)
        };
        let security = ClientSecurity::from_settings(protocol, &setting);
        security.map(Arc::new).map_err(|error| ConfigError::new(error.to_string()))
    }

    pub(crate) fn boolean(
        &mut self,
        key: &'static str,
        default: bool,
    ) -> Result<bool, ConfigError> {
        match self.value(key) {
            None => Ok(default),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            Some(text) => {
                let why = "Expected value to be either true or false";
                Err(ConfigError::value(key, text, why))
            }
        }
    }

    pub(crate) fn int(
        &mut self,
        key: &'static str,
        default: i32,
        least: i32,
    ) -> Result<i32, ConfigError> {
        let Some(text) = self.value(key) else { return Ok(default) };
        let number =
            text.parse().map_err(|_| ConfigError::value(key, text, "Not a number of type INT"))?;
        if number < least {
            let why = format!("Value must be at least {least}");
            return Err(ConfigError::value(key, text, &why));
        }
        Ok(number)
    }

    /// A non-negative number of type LONG.
    fn long(&mut self, key: &'static str, default: u64) -> Result<u64, ConfigError> {
        let Some(text) = self.value(key) else { return Ok(default) };
        let number: i64 =
            text.parse().map_err(|_| ConfigError::value(key, text, "Not a number of type LONG"))?;
        u64::try_from(number).map_err(|_| ConfigError::value(key, text, "Value must be at least 0"))
    }

    pub(crate) fn millis(&mut self, key: &'static str, default: u64) -> Result<u64, ConfigError> {
        self.long(key, default)
    }

    pub(crate) fn size(&mut self, key: &'static str, default: u64) -> Result<usize, ConfigError> {
        Ok(usize::try_from(self.long(key, default)?).unwrap_or(usize::MAX))
    }

    pub(crate) fn one_of(
        &mut self,
        key: &'static str,
        default: &str,
        choices: &[&str],
    ) -> Result<String, ConfigError> {
        let text = self.text(key, default);
        if choices.contains(&text.as_str()) {
            return Ok(text);
        }
        let why = format!("String must be one of: {}", choices.join(", "));
        Err(ConfigError::value(key, &text, &why))
    }

    pub(crate) fn transactional_id(&mut self) -> Result<Option<String>, ConfigError> {
        match self.value("transactional.id") {
            Some("") => {
                let why = "String must be non-empty";
                Err(ConfigError::value("transactional.id", "", why))
            }
            id => Ok(id.map(str::to_owned)),
        }
    }

    pub(crate) fn compression(&mut self) -> Result<Compression, ConfigError> {
        let names = Compression::ALL.map(Compression::name);
        let name = self.one_of("compression.type", "none", &names)?;
        let codec = Compression::from_name(&name).unwrap_or_default();
        match codec.is_built_in() {
            true => Ok(codec),
            false => Err(ConfigError::value("compression.type", &name, &codec.absence())),
        }
    }

    pub(crate) fn compression_level(
        &mut self,
        codec: Compression,
    ) -> Result<Option<i32>, ConfigError> {
        let (key, levels) = match (codec, codec.levels()) {
            (Compression::Gzip, Some(levels)) => ("compression.gzip.level", levels),
            (Compression::Lz4, Some(levels)) => ("compression.lz4.level", levels),
            (Compression::Zstd, Some(levels)) => ("compression.zstd.level", levels),
            _ => return Ok(None),
        };
        let Some(text) = self.value(key) else { return Ok(None) };
        let level: i32 =
            text.parse().map_err(|_| ConfigError::value(key, text, "Not a number of type INT"))?;
        if !levels.contains(&level) {
            let why = format!("Value must be between {} and {}", levels.start(), levels.end());
            return Err(ConfigError::value(key, text, &why));
        }
        Ok(Some(level))
    }
}
