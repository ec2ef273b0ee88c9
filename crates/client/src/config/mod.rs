//! The client's settings, with Kafka's names, types and defaults.
//!
//! Read by the builder and by the tools. Errors have Kafka's text. The caller decides whether unknown
//! settings are errors.

mod group;
mod kubernetes;
mod misspelt;
mod msk;
mod properties;
pub mod providers;
mod reader;
mod share;

use std::fmt;
use std::sync::Arc;

use kalda_security::{ClientSecurity, SecurityProtocol};

pub use group::{GroupConfig, GroupProtocol};
pub use kalda_records::Compression;
pub(crate) use misspelt::{Unknown, check as check_names};
pub use properties::Properties;
pub(crate) use reader::Reader;
pub use share::ShareConfig;

use crate::backoff::Backoff;
use crate::bootstrap::{HostPort, parse_servers};
use crate::connection::Tokens;

/// A setting is invalid. The text is Kafka's where Kafka has one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError(String);

impl ConfigError {
    /// An error with this text.
    pub fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }

    /// An invalid value of a setting.
    pub(crate) fn value(key: &str, value: &str, why: &str) -> Self {
        Self(format!("Invalid value {value} for configuration {key}: {why}"))
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ConfigError {}

/// What the bootstrap addresses belong to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Bootstrap {
    /// Brokers: `bootstrap.servers`.
    Brokers,
    /// Controllers: `bootstrap.controllers` (KIP-919). Only admin calls work.
    Controllers,
}

/// The settings that producer, consumer and admin share.
#[derive(Clone, PartialEq, Debug)]
pub struct ClientConfig {
    /// `security.protocol`, `ssl.*` and `sasl.*`.
    pub security: Arc<ClientSecurity>,
    /// `bootstrap.servers` or `bootstrap.controllers`.
    pub bootstrap_servers: Vec<HostPort>,
    /// Whether the addresses are brokers or controllers.
    pub bootstrap: Bootstrap,
    /// `client.id`.
    pub client_id: String,
    /// `request.timeout.ms`: how long to wait for one response.
    pub request_timeout_ms: u64,
    /// `default.api.timeout.ms`: how long a call may take, retries included.
    pub default_api_timeout_ms: u64,
    /// `metadata.max.age.ms`: metadata older than this is refreshed.
    pub metadata_max_age_ms: u64,
    /// `socket.connection.setup.timeout.ms`.
    pub connection_setup_timeout_ms: u64,
    /// `enable.metrics.push`: whether producers and consumers push [`Metrics`](crate::Metrics) to brokers
    /// that subscribe to them (KIP-714).
    pub pushes_metrics: bool,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub(crate) retry_backoff: Backoff,
    /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`.
    pub(crate) reconnect_backoff: Backoff,
    /// Logs in with these tokens, if the application or an AWS account supplies them.
    pub(crate) tokens: Option<Tokens>,
}

impl ClientConfig {
    fn read(reader: &mut Reader<'_>) -> Result<Self, ConfigError> {
        let iam = msk::Iam::read(reader.properties())?;
        let security = match iam {
            // The tokens replace the login of the settings.
            Some(_) => reader.security_with(SecurityProtocol::Ssl)?,
            None => reader.security()?,
        };
        let brokers = reader.text("bootstrap.servers", "");
        let controllers = reader.text("bootstrap.controllers", "");
        let (servers, bootstrap) = match (brokers.is_empty(), controllers.is_empty()) {
            (false, false) => {
                let why = "You cannot set both bootstrap.servers and bootstrap.controllers";
                return Err(ConfigError::new(why));
            }
            (true, false) => (controllers, Bootstrap::Controllers),
            _ => (brokers, Bootstrap::Brokers),
        };
        let bootstrap_servers = parse_servers(&servers)?;
        let tokens = iam.map(|iam| iam.tokens(&bootstrap_servers)).transpose()?;
        Ok(Self {
            security,
            bootstrap_servers,
            bootstrap,
            client_id: reader.text("client.id", "kalda"),
            request_timeout_ms: reader.millis("request.timeout.ms", 30_000)?,
            default_api_timeout_ms: reader.millis("default.api.timeout.ms", 60_000)?,
            metadata_max_age_ms: reader.millis("metadata.max.age.ms", 300_000)?,
            connection_setup_timeout_ms: reader
                .millis("socket.connection.setup.timeout.ms", 10_000)?,
            pushes_metrics: reader.boolean("enable.metrics.push", true)?,
            retry_backoff: Backoff {
                first_ms: reader.millis("retry.backoff.ms", 100)?,
                max_ms: reader.millis("retry.backoff.max.ms", 1000)?,
            },
            reconnect_backoff: Backoff {
                first_ms: reader.millis("reconnect.backoff.ms", 50)?,
                max_ms: reader.millis("reconnect.backoff.max.ms", 1000)?,
            },
            tokens,
        })
    }

    /// Reads the settings of an admin client. Also returns the unknown settings.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn from_properties(properties: &Properties) -> Result<(Self, Vec<String>), ConfigError> {
        let mut reader = Reader::new(properties);
        let config = Self::read(&mut reader)?;
        Ok((config, reader.unknown_keys()))
    }
}

/// Lets the tokens of the application replace the login of the settings. What remains is the protocol below
/// the login, so that no setting of an account is needed.
pub(crate) fn leave_login_to_tokens(properties: &mut Properties) -> Result<(), ConfigError> {
    const PROTOCOL: &str = "security.protocol";
    const MECHANISM: &str = "sasl.mechanism";
    let protocol = match properties.get(PROTOCOL).unwrap_or_default().parse() {
        Ok(SecurityProtocol::SaslSsl) => SecurityProtocol::Ssl,
        Ok(SecurityProtocol::SaslPlaintext) => SecurityProtocol::Plaintext,
        _ => return Err(ConfigError::new(format!("a token provider needs {PROTOCOL}=SASL_SSL"))),
    };
    if let Some(other) = properties.get(MECHANISM).filter(|name| name.trim() != "OAUTHBEARER") {
        let why = "A token provider needs OAUTHBEARER";
        return Err(ConfigError::value(MECHANISM, other, why));
    }
    properties.set(PROTOCOL, protocol.name());
    Ok(())
}

/// How many replicas must have a record before the leader responds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// `0`: the leader does not respond.
    None,
    /// `1`: the leader.
    Leader,
    /// `all` or `-1`: every in-sync replica.
    All,
}

impl Acks {
    /// The value on the wire.
    #[must_use]
    pub fn wire(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// Which partitioner a producer uses (`partitioner.class`, `partitioner.ignore.keys`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PartitionerKind {
    /// The hash of the key; without a key one partition until its batch is full.
    Default,
    /// As the default one for records without a key, for all records.
    IgnoringKeys,
    /// All partitions in turn.
    RoundRobin,
}

impl PartitionerKind {
    fn read(reader: &mut Reader<'_>) -> Result<Self, ConfigError> {
        const KEY: &str = "partitioner.class";
        let ignores_keys = reader.boolean("partitioner.ignore.keys", false)?;
        let class = reader.text(KEY, "");
        match class.strip_prefix("org.apache.kafka.clients.producer.").unwrap_or(&class) {
            "" if ignores_keys => Ok(Self::IgnoringKeys),
            "" => Ok(Self::Default),
            "RoundRobinPartitioner" => Ok(Self::RoundRobin),
            _ => {
                let why =
                    "Only RoundRobinPartitioner has a name. Pass your own to Client::producer_with";
                Err(ConfigError::value(KEY, &class, why))
            }
        }
    }
}

/// A producer's settings.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct ProducerConfig {
    /// The shared settings.
    pub client: ClientConfig,
    /// `acks`.
    pub acks: Acks,
    /// `batch.size`: the most bytes in a batch.
    pub batch_size: usize,
    /// `linger.ms`: how long a batch waits for more records.
    pub linger_ms: u64,
    /// `buffer.memory`: the most bytes that wait to be sent.
    pub buffer_memory: usize,
    /// `max.block.ms`: how long a send may wait for metadata and for buffer memory.
    pub max_block_ms: u64,
    /// `max.request.size`: the largest request, and the largest record.
    pub max_request_size: usize,
    /// `compression.type`.
    pub compression: Compression,
    /// `compression.<codec>.level` for the chosen codec, if set.
    pub compression_level: Option<i32>,
    /// `enable.idempotence`.
    pub idempotence: bool,
    /// `max.in.flight.requests.per.connection`.
    pub in_flight_max: usize,
    /// `retries`.
    pub retries: u32,
    /// `delivery.timeout.ms`: from the send to its result, retries included.
    pub delivery_timeout_ms: u64,
    /// `partitioner.class` and `partitioner.ignore.keys`.
    pub partitioner: PartitionerKind,
    /// `partitioner.adaptive.partitioning.enable`: records without a key go less often to partitions
    /// whose batches wait (KIP-794).
    pub adaptive_partitioning: bool,
    /// `partitioner.availability.timeout.ms`: after this time they avoid the partitions of a leader that
    /// takes no batches. 0 for never.
    pub availability_timeout_ms: u64,
    /// `transactional.id`. If set, records can only be sent in transactions.
    pub transactional_id: Option<String>,
    /// `transaction.timeout.ms`: the coordinator aborts a transaction that is open for so long.
    pub transaction_timeout_ms: i32,
}

/// The broker remembers the last five batches of a producer. With more requests in flight it could
/// not recognise all duplicates.
const IDEMPOTENT_IN_FLIGHT_MAX: usize = 5;

impl ProducerConfig {
    /// Reads a producer's settings. Also returns the unknown settings.
    ///
    /// # Errors
    /// A value is invalid, or values contradict each other.
    pub fn from_properties(properties: &Properties) -> Result<(Self, Vec<String>), ConfigError> {
        let mut reader = Reader::new(properties);
        let config = Self::read(&mut reader)?;
        Ok((config, reader.unknown_keys()))
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, ConfigError> {
        let compression = reader.compression()?;
        let acks = match reader.one_of("acks", "all", &["all", "-1", "0", "1"])?.as_str() {
            "0" => Acks::None,
            "1" => Acks::Leader,
            _ => Acks::All,
        };
        let mut config = Self {
            client: ClientConfig::read(reader)?,
            acks,
            batch_size: reader.size("batch.size", 16_384)?,
            linger_ms: reader.millis("linger.ms", 5)?,
            buffer_memory: reader.size("buffer.memory", 32 * 1024 * 1024)?,
            max_block_ms: reader.millis("max.block.ms", 60_000)?,
            max_request_size: reader.size("max.request.size", 1024 * 1024)?,
            compression,
            compression_level: reader.compression_level(compression)?,
            idempotence: reader.boolean("enable.idempotence", true)?,
            in_flight_max: reader.int("max.in.flight.requests.per.connection", 5, 1)? as usize,
            retries: reader.int("retries", i32::MAX, 0)? as u32,
            delivery_timeout_ms: reader.millis("delivery.timeout.ms", 120_000)?,
            partitioner: PartitionerKind::read(reader)?,
            adaptive_partitioning: reader
                .boolean("partitioner.adaptive.partitioning.enable", true)?,
            availability_timeout_ms: reader.millis("partitioner.availability.timeout.ms", 0)?,
            transactional_id: reader.transactional_id()?,
            transaction_timeout_ms: reader.int("transaction.timeout.ms", 60_000, 0)?,
        };
        config.settle_idempotence(reader.properties())?;
        if config.transactional_id.is_some() && !config.idempotence {
            let why = "Cannot set a transactional.id without also enabling idempotence.";
            return Err(ConfigError::new(why));
        }
        config.settle_delivery_timeout(reader.properties())?;
        Ok(config)
    }

    /// Idempotence is on by default. Settings that conflict with it turn it off, or are an error if
    /// `enable.idempotence` was set explicitly.
    fn settle_idempotence(&mut self, properties: &Properties) -> Result<(), ConfigError> {
        if !self.idempotence {
            return Ok(());
        }
        let conflict = if self.acks != Acks::All {
            Some(
                "Must set acks to all in order to use the idempotent producer. Otherwise we cannot guarantee idempotence.",
            )
        } else if self.retries == 0 {
            Some("Must set retries to non-zero when using the idempotent producer.")
        } else if self.in_flight_max > IDEMPOTENT_IN_FLIGHT_MAX {
            Some(
                "Must set max.in.flight.requests.per.connection to at most 5 to use the idempotent producer.",
            )
        } else {
            None
        };
        match conflict {
            Some(why) if properties.get("enable.idempotence").is_some() => {
                Err(ConfigError::new(why))
            }
            Some(_) => {
                self.idempotence = false;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn settle_delivery_timeout(&mut self, properties: &Properties) -> Result<(), ConfigError> {
        let least = self.linger_ms.saturating_add(self.client.request_timeout_ms);
        if self.delivery_timeout_ms >= least {
            return Ok(());
        }
        if properties.get("delivery.timeout.ms").is_some() {
            let why = "delivery.timeout.ms should be equal to or larger than linger.ms + request.timeout.ms";
            return Err(ConfigError::new(why));
        }
        self.delivery_timeout_ms = least;
        Ok(())
    }
}

/// Which transactional records a consumer gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IsolationLevel {
    /// All of them.
    ReadUncommitted,
    /// Only those of committed transactions.
    ReadCommitted,
}

/// Where a consumer starts without a valid position (`auto.offset.reset`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetReset {
    /// At the first record.
    Earliest,
    /// At the end.
    Latest,
    /// The caller gets an error.
    None,
}

/// A consumer's settings.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct ConsumerConfig {
    /// The shared settings.
    pub client: ClientConfig,
    /// `fetch.min.bytes`.
    pub fetch_min_bytes: i32,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: i32,
    /// `fetch.max.wait.ms`.
    pub fetch_max_wait_ms: i32,
    /// `max.partition.fetch.bytes`.
    pub max_partition_fetch_bytes: i32,
    /// `max.poll.records`.
    pub max_poll_records: usize,
    /// `isolation.level`.
    pub isolation_level: IsolationLevel,
    /// `auto.offset.reset`.
    pub auto_offset_reset: OffsetReset,
    /// Whether a consumer that retention has overtaken also skips the records that remain. Unlike Java's, it does so
    /// only if `auto.offset.reset` is set to `latest`, and not by default.
    pub skips_after_retention: bool,
    /// `check.crcs`.
    pub check_crcs: bool,
    /// `client.rack`.
    pub client_rack: String,
    /// `kalda.search`: a search of Kalda's console, which leaves out batches without a match.
    pub search: String,
    /// `kalda.batch.bytes.max`: the largest size of a batch after decompression.
    pub batch_bytes_max: usize,
    /// `allow.auto.create.topics`.
    pub allow_auto_create_topics: bool,
}

impl ConsumerConfig {
    /// Reads a consumer's settings. Also returns the unknown settings.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn from_properties(properties: &Properties) -> Result<(Self, Vec<String>), ConfigError> {
        let mut reader = Reader::new(properties);
        let config = Self::read(&mut reader)?;
        Ok((config, reader.unknown_keys()))
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, ConfigError> {
        let isolation = ["read_committed", "read_uncommitted"];
        let isolation = reader.one_of("isolation.level", "read_uncommitted", &isolation)?;
        let reset = ["latest", "earliest", "none"];
        let config = Self {
            client: ClientConfig::read(reader)?,
            fetch_min_bytes: reader.int("fetch.min.bytes", 1, 0)?,
            fetch_max_bytes: reader.int("fetch.max.bytes", 50 * 1024 * 1024, 0)?,
            fetch_max_wait_ms: reader.int("fetch.max.wait.ms", 500, 0)?,
            max_partition_fetch_bytes: reader.int("max.partition.fetch.bytes", 1024 * 1024, 0)?,
            max_poll_records: reader.int("max.poll.records", 500, 1)? as usize,
            isolation_level: match isolation.as_str() {
                "read_committed" => IsolationLevel::ReadCommitted,
                _ => IsolationLevel::ReadUncommitted,
            },
            auto_offset_reset: match reader.one_of("auto.offset.reset", "latest", &reset)?.as_str()
            {
                "earliest" => OffsetReset::Earliest,
                "none" => OffsetReset::None,
                _ => OffsetReset::Latest,
            },
            skips_after_retention: reader
                .text("auto.offset.reset", "")
                .eq_ignore_ascii_case("latest"),
            check_crcs: reader.boolean("check.crcs", true)?,
            client_rack: reader.text("client.rack", ""),
            search: reader.text("kalda.search", ""),
            batch_bytes_max: reader.int("kalda.batch.bytes.max", 512 * 1024 * 1024, 0)? as usize,
            allow_auto_create_topics: reader.boolean("allow.auto.create.topics", true)?,
        };
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(pairs: &[&str]) -> Properties {
        let mut properties = Properties::default();
        properties.set("bootstrap.servers", "localhost:9092");
        for pair in pairs {
            properties.set_pair(pair).unwrap();
        }
        properties
    }

    #[test]
    fn defaults_are_those_of_the_java_client() {
        let (config, unknown) = ProducerConfig::from_properties(&properties(&[])).unwrap();
        assert_eq!((config.acks, config.linger_ms, config.batch_size), (Acks::All, 5, 16_384));
        assert_eq!((config.delivery_timeout_ms, config.retries), (120_000, i32::MAX as u32));
        assert!(config.idempotence);
        assert!(unknown.is_empty());
    }

    #[test]
    fn a_conflicting_setting_disables_idempotence_unless_it_was_set() {
        let weaker = properties(&["acks=1"]);
        assert!(!ProducerConfig::from_properties(&weaker).unwrap().0.idempotence);
        let explicit = properties(&["acks=1", "enable.idempotence=true"]);
        let error = ProducerConfig::from_properties(&explicit).unwrap_err();
        assert!(error.to_string().starts_with("Must set acks to all"), "{error}");
    }

    #[test]
    fn a_transactional_id_needs_idempotence() {
        let (config, _) =
            ProducerConfig::from_properties(&properties(&["transactional.id=a"])).unwrap();
        assert_eq!((config.transactional_id.as_deref(), config.acks), (Some("a"), Acks::All));
        assert_eq!(config.transaction_timeout_ms, 60_000);
        for weaker in ["acks=1", "enable.idempotence=false", "retries=0"] {
            let set = properties(&["transactional.id=a", weaker]);
            let error = ProducerConfig::from_properties(&set).unwrap_err();
            let text = "Cannot set a transactional.id without also enabling idempotence.";
            assert_eq!(error.to_string(), text, "{weaker}");
        }
    }

    #[test]
    fn errors_have_kafkas_text() {
        for (pair, text) in [
            (
                "compression.type=nope",
                "Invalid value nope for configuration compression.type: String must be one of: none, gzip, snappy, lz4, zstd",
            ),
            (
                "linger.ms=abc",
                "Invalid value abc for configuration linger.ms: Not a number of type LONG",
            ),
            (
                "linger.ms=-1",
                "Invalid value -1 for configuration linger.ms: Value must be at least 0",
            ),
            (
                "acks=2",
                "Invalid value 2 for configuration acks: String must be one of: all, -1, 0, 1",
            ),
        ] {
            let error = ProducerConfig::from_properties(&properties(&[pair])).unwrap_err();
            assert_eq!(error.to_string(), text);
        }
    }

    #[test]
    fn only_keys_that_no_kafka_client_knows_are_unknown() {
        let set = properties(&["ssl.truststore.location=/x", "lingerms=5"]);
        let (_, unknown) = ProducerConfig::from_properties(&set).unwrap();
        assert_eq!(unknown, ["lingerms"]);
    }
}
