//! The settings of the parts of a broker, with their types. They are read once, when the
//! configuration is loaded.
//!
//! The fields are private to this crate, so the compiler reports a setting that no code uses.

mod console;
mod dynamic;
mod groups;
mod http;
mod internal_topics;
mod memory;
mod metrics;
mod shares;
mod tables;
mod tier;
mod traces;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_coordinator::{GroupSettings, TransactionSettings};
use kalda_metadata::config::{InvalidConfig, broker_key};
use kalda_partitions::topic_settings::BrokerWide;
use kalda_raft::Retention;
use kalda_raft::quorum::QuorumSettings;
use kalda_replication::QuotaWindow;
use kalda_security::quota::Window;

pub(crate) use dynamic::DynamicSettings;
pub(crate) use http::HttpAddress;
pub use http::HttpPort;
pub(crate) use internal_topics::{
    DEFAULT_REPLICAS, InternalTopic, InternalTopicSettings, OFFSETS_TOPIC, default_min_isr,
    wanted_replicas,
};
pub(crate) use memory::Memory;
pub(crate) use metrics::{Address, MetricsSettings};
pub(crate) use shares::ShareSettings;
pub(crate) use tier::{CacheSettings, TierSettings, is_for_tier};
pub(crate) use traces::TraceSettings;

/// The only supported replica selector, by its name in Kafka (KIP-392).
pub(crate) const RACK_AWARE_SELECTOR: &str =
    "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The settings by part.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) memory: Memory,
    pub(crate) clients: ClientSettings,
    pub(crate) peers: PeerSettings,
    pub(crate) lifecycle: LifecycleSettings,
    pub(crate) controller: ControllerSettings,
    /// Without the addresses, which are known when the listeners are open.
    pub(crate) quorum: QuorumSettings,
    pub(crate) fetcher: FetcherSettings,
    pub(crate) quotas: QuotaSettings,
    pub(crate) housekeeping: HousekeepingSettings,
    pub(crate) topics: TopicDefaults,
    pub(crate) tier: Option<TierSettings>,
    pub(crate) tables: tables::TableSettings,
    /// For the logs and the replicas of all topics.
    pub(crate) broker_wide: BrokerWide,
    pub(crate) groups: GroupSettings,
    /// `offsets.commit.timeout.ms`.
    pub(crate) offset_commit_timeout: Duration,
    /// Whether `group.coordinator.rebalance.protocols` has the consumer protocol.
    pub(crate) has_consumer_protocol: bool,
    /// Whether `group.coordinator.rebalance.protocols` has the streams protocol.
    pub(crate) has_streams_protocol: bool,
    pub(crate) transactions: TransactionSettings,
    pub(crate) offsets_topic: InternalTopicSettings,
    pub(crate) transaction_topic: InternalTopicSettings,
    pub(crate) share_topic: InternalTopicSettings,
    pub(crate) shares: ShareSettings,
    pub(crate) metrics: MetricsSettings,
    pub(crate) console: kalda_console::Settings,
    pub(crate) http: http::HttpSettings,
    /// `schema.registry.topic`.
    pub(crate) schemas_topic: String,
    /// `alerts.webhook.url`.
    pub(crate) alerts_url: Option<String>,
}

/// The settings for the connections and the requests of clients.
#[derive(Clone, Debug)]
pub(crate) struct ClientSettings {
    /// `socket.listen.backlog.size`.
    pub(crate) backlog: i32,
    /// `connections.max.idle.ms`; `i64::MAX` if idle connections stay open.
    pub(crate) idle_ms_max: i64,
    /// `request.timeout.ms`: how long a client may take to send a request.
    pub(crate) stuck_ms_max: i64,
    /// `num.io.threads`, if it is set.
    pub(crate) io_threads: Option<usize>,
    /// `queued.max.request.bytes`; `None` for the default of Kalda.
    pub(crate) queued_bytes_max: Option<usize>,
    /// `socket.request.max.bytes`.
    pub(crate) request_bytes_max: usize,
    /// `fetch.max.bytes`.
    pub(crate) fetch_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub(crate) fetch_sessions_max: usize,
    /// `telemetry.max.bytes`.
    pub(crate) telemetry_bytes_max: usize,
    /// `max.request.partition.size.limit`.
    pub(crate) described_partitions_max: i32,
    /// Whether consumers are sent to replicas in their own rack (`replica.selector.class`).
    pub(crate) is_rack_aware: bool,
    /// `scram.key.export.enable`.
    pub(crate) exports_scram_keys: bool,
}

/// The settings for requests to other nodes.
#[derive(Clone, Debug)]
pub(crate) struct PeerSettings {
    /// `request.timeout.ms`.
    pub(crate) request_timeout: Duration,
    /// `controller.socket.timeout.ms`.
    pub(crate) controller_timeout: Duration,
    /// `controller.quorum.request.timeout.ms`.
    pub(crate) quorum_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`.
    pub(crate) connect_timeout: Duration,
}

/// The settings for the registration of a broker.
#[derive(Clone, Debug)]
pub(crate) struct LifecycleSettings {
    /// `initial.broker.registration.timeout.ms`.
    pub(crate) registration_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub(crate) heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`.
    pub(crate) session_timeout: Duration,
    /// `controlled.shutdown.enable`.
    pub(crate) has_controlled_shutdown: bool,
    /// `broker.rack`.
    pub(crate) rack: Option<String>,
}

/// The settings of the active controller.
#[derive(Clone, Debug)]
pub(crate) struct ControllerSettings {
    /// `broker.session.timeout.ms`.
    pub(crate) session_timeout_ms: i64,
    /// `broker.heartbeat.interval.ms`.
    pub(crate) heartbeat_interval_ms: i64,
    /// `unclean.leader.election.interval.ms`.
    pub(crate) unclean_interval_ms: i64,
    /// `balance.interval.ms`.
    pub(crate) load_interval: Duration,
    /// `leader.imbalance.check.interval.seconds`; `None` without `auto.leader.rebalance.enable`.
    pub(crate) balance_interval_ms: Option<i64>,
    /// `metadata.max.idle.interval.ms`; `None` if it is 0.
    pub(crate) idle_interval_ms: Option<i64>,
    /// `delegation.token.expiry.check.interval.ms`; `None` without `delegation.token.secret.key`.
    pub(crate) tokens_interval_ms: Option<i64>,
    /// The limits of the metadata log, on brokers too.
    pub(crate) retention: Retention,
}

/// The settings of the replica fetchers.
#[derive(Clone, Debug)]
pub(crate) struct FetcherSettings {
    /// `replica.fetch.wait.max.ms`.
    pub(crate) wait_ms_max: i32,
    /// `replica.fetch.min.bytes`.
    pub(crate) bytes_min: i32,
    /// `replica.fetch.response.max.bytes`.
    pub(crate) response_bytes_max: i32,
    /// `replica.fetch.max.bytes`.
    pub(crate) partition_bytes_max: i32,
    /// `replica.fetch.backoff.ms`.
    pub(crate) backoff_max: Duration,
    /// `replica.socket.timeout.ms`.
    pub(crate) timeout: Duration,
}

/// The windows of the quotas.
#[derive(Clone, Debug)]
pub(crate) struct QuotaSettings {
    /// `replication.quota.window.…`.
    pub(crate) replication: QuotaWindow,
    /// `alter.log.dirs.replication.quota.window.…`.
    pub(crate) directory_moves: QuotaWindow,
    /// `quota.window.…`.
    pub(crate) clients: Window,
    /// `controller.quota.window.…`.
    pub(crate) mutations: Window,
}

/// The intervals of the housekeeping.
#[derive(Clone, Debug)]
pub(crate) struct HousekeepingSettings {
    /// `log.initial.task.delay.ms`.
    pub(crate) first_delay_ms: i64,
    /// `log.retention.check.interval.ms`.
    pub(crate) retention_interval_ms: i64,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub(crate) checkpoint_interval_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub(crate) high_watermarks_interval_ms: i64,
    /// `producer.id.expiration.check.interval.ms`.
    pub(crate) producers_interval_ms: i64,
    /// `log.journal.bytes`, or 0 without `log.journal.enable`.
    pub(crate) journal_bytes_max: u64,
}

/// The settings for topics that are created without them.
#[derive(Clone, Debug)]
pub(crate) struct TopicDefaults {
    /// `auto.create.topics.enable`.
    pub(crate) is_created_on_demand: bool,
    /// `num.partitions`.
    pub(crate) partitions: i32,
    /// The same for topics that are created on demand; -1 if this node does not set it, so that the
    /// controller's value counts.
    pub(crate) partitions_on_demand: i32,
    /// `default.replication.factor`, also with -1.
    pub(crate) replication_factor_on_demand: i16,
}

/// With Kafka's default of 50, some of a hundred clients that connect at once must retry after a
/// second.
const BACKLOG_DEFAULT: i32 = 1024;

impl Settings {
    /// Reads all settings.
    ///
    /// # Errors
    /// A value is out of range.
    pub(super) fn read(values: &BTreeMap<String, String>) -> Result<Self, InvalidConfig> {
        let from = Reader { values };
        let topic = |topic: &InternalTopic| InternalTopicSettings::read(topic, &from);
        let protocols = from.text("group.coordinator.rebalance.protocols").unwrap_or_default();
        let has_protocol = |wanted| protocols.split(',').any(|name| name.trim() == wanted);
        let memory = Memory::new(from.number_if_given("memory.max.bytes")?);
        Ok(Self {
            memory,
            clients: ClientSettings::read(&from)?,
            peers: PeerSettings {
                request_timeout: from.ms("request.timeout.ms")?,
                controller_timeout: from.ms("controller.socket.timeout.ms")?,
                quorum_timeout: from.ms("controller.quorum.request.timeout.ms")?,
                connect_timeout: from.ms("socket.connection.setup.timeout.ms")?,
            },
            lifecycle: LifecycleSettings {
                registration_timeout: from.ms("initial.broker.registration.timeout.ms")?,
                heartbeat_interval: from.ms("broker.heartbeat.interval.ms")?,
                session_timeout: from.ms("broker.session.timeout.ms")?,
                has_controlled_shutdown: from.flag("controlled.shutdown.enable"),
                rack: from.text("broker.rack").map(str::to_owned),
            },
            controller: ControllerSettings::read(&from)?,
            quorum: QuorumSettings {
                election_timeout_ms: from.number("controller.quorum.election.timeout.ms")?,
                fetch_timeout_ms: from.number("controller.quorum.fetch.timeout.ms")?,
                election_backoff_max_ms: from
                    .number("controller.quorum.election.backoff.max.ms")?,
                request_timeout_ms: from.number("controller.quorum.request.timeout.ms")?,
                retry_backoff_ms: from.number("controller.quorum.retry.backoff.ms")?,
                auto_join: from.flag("controller.quorum.auto.join.enable"),
                ..QuorumSettings::default()
            },
            fetcher: FetcherSettings::read(&from)?,
            quotas: QuotaSettings {
                replication: QuotaWindow {
                    size_ms: from.seconds_in_ms("replication.quota.window.size.seconds")?,
                    count: from.number("replication.quota.window.num")?,
                },
                directory_moves: QuotaWindow {
                    size_ms: from
                        .seconds_in_ms("alter.log.dirs.replication.quota.window.size.seconds")?,
                    count: from.number("alter.log.dirs.replication.quota.window.num")?,
                },
                clients: Window {
                    samples: from.number("quota.window.num")?,
                    sample_ms: from.seconds_in_ms("quota.window.size.seconds")?,
                },
                mutations: Window {
                    samples: from.number("controller.quota.window.num")?,
                    sample_ms: from.seconds_in_ms("controller.quota.window.size.seconds")?,
                },
            },
            housekeeping: HousekeepingSettings::read(&from)?,
            topics: TopicDefaults {
                is_created_on_demand: from.flag("auto.create.topics.enable"),
                partitions: from.number("num.partitions")?,
                partitions_on_demand: from.number_if_given("num.partitions")?.unwrap_or(-1),
                replication_factor_on_demand: from
                    .number_if_given("default.replication.factor")?
                    .unwrap_or(-1),
            },
            tier: TierSettings::read(&from)?,
            tables: tables::TableSettings::read(&from)?,
            broker_wide: BrokerWide {
                producer_id_expiration_ms: from.number("producer.id.expiration.ms")?,
                lag_time_max_ms: from.number("replica.lag.time.max.ms")?,
                payload_bytes_max: memory.batch_bytes_max(),
            },
            groups: groups::settings(&from)?,
            offset_commit_timeout: from.ms("offsets.commit.timeout.ms")?,
            has_consumer_protocol: has_protocol("consumer"),
            has_streams_protocol: has_protocol("streams"),
            transactions: transactions::settings(&from)?,
            offsets_topic: topic(&InternalTopic::OFFSETS)?,
            transaction_topic: topic(&InternalTopic::TRANSACTIONS)?,
            share_topic: topic(&InternalTopic::SHARE_GROUPS)?,
            shares: shares::settings(&from)?,
            metrics: MetricsSettings::read(&from)?,
            console: console::settings(&from)?,
            http: http::HttpSettings::read(&from)?,
            schemas_topic: from.topic("schema.registry.topic")?,
            alerts_url: console::alerts_url(&from)?,
        })
    }
}

impl ClientSettings {
    fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        const BACKLOG: &str = "socket.listen.backlog.size";
        const IO_THREADS: &str = "num.io.threads";
        let given_backlog = from.number_if_given(BACKLOG)?;
        let queued_bytes: i64 = from.number("queued.max.request.bytes")?;
        let idle_ms: i64 = from.number("connections.max.idle.ms")?;
        Ok(Self {
            backlog: given_backlog.unwrap_or(BACKLOG_DEFAULT),
            idle_ms_max: if idle_ms < 0 { i64::MAX } else { idle_ms },
            stuck_ms_max: from.number("request.timeout.ms")?,
            io_threads: from.number_if_given(IO_THREADS)?,
            queued_bytes_max: usize::try_from(queued_bytes).ok().filter(|bytes| *bytes > 0),
            request_bytes_max: from.number("socket.request.max.bytes")?,
            fetch_bytes_max: from.number("fetch.max.bytes")?,
            fetch_sessions_max: from.number("max.incremental.fetch.session.cache.slots")?,
            telemetry_bytes_max: from.number("telemetry.max.bytes")?,
            described_partitions_max: from.number("max.request.partition.size.limit")?,
            is_rack_aware: from.text("replica.selector.class") == Some(RACK_AWARE_SELECTOR),
            exports_scram_keys: from.flag("scram.key.export.enable"),
        })
    }
}

impl ControllerSettings {
    fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        let balance_interval_ms = from.seconds_in_ms("leader.imbalance.check.interval.seconds")?;
        let idle_interval_ms: i64 = from.number("metadata.max.idle.interval.ms")?;
        let is_balanced = from.flag("auto.leader.rebalance.enable");
        Ok(Self {
            session_timeout_ms: from.number("broker.session.timeout.ms")?,
            heartbeat_interval_ms: from.number("broker.heartbeat.interval.ms")?,
            unclean_interval_ms: from.number("unclean.leader.election.interval.ms")?,
            tokens_interval_ms: from
                .given("delegation.token.secret.key")
                .then(|| from.number("delegation.token.expiry.check.interval.ms"))
                .transpose()?,
            load_interval: from.ms("balance.interval.ms")?,
            balance_interval_ms: is_balanced.then_some(balance_interval_ms),
            idle_interval_ms: Some(idle_interval_ms).filter(|ms| *ms > 0),
            retention: metadata_retention(from)?,
        })
    }
}

fn metadata_retention(from: &Reader<'_>) -> Result<Retention, InvalidConfig> {
    let bytes: i64 = from.number("metadata.max.retention.bytes")?;
    let ms: i64 = from.number("metadata.max.retention.ms")?;
    let segment_ms: i64 = from.number("metadata.log.segment.ms")?;
    let snapshot_ms: i64 = from.number("metadata.log.max.snapshot.interval.ms")?;
    Ok(Retention {
        bytes: u64::try_from(bytes).unwrap_or(u64::MAX),
        ms: if ms < 0 { i64::MAX } else { ms },
        segment_bytes: from.number("metadata.log.segment.bytes")?,
        segment_ms: if segment_ms <= 0 { i64::MAX } else { segment_ms },
        snapshot_bytes: from.number("metadata.log.max.record.bytes.between.snapshots")?,
        snapshot_ms: if snapshot_ms == 0 { i64::MAX } else { snapshot_ms },
    })
}

impl FetcherSettings {
    fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        Ok(Self {
            wait_ms_max: from.number("replica.fetch.wait.max.ms")?,
            bytes_min: from.number("replica.fetch.min.bytes")?,
            response_bytes_max: from.number("replica.fetch.response.max.bytes")?,
            partition_bytes_max: from.number("replica.fetch.max.bytes")?,
            backoff_max: from.ms("replica.fetch.backoff.ms")?,
            timeout: from.ms("replica.socket.timeout.ms")?,
        })
    }
}

impl HousekeepingSettings {
    fn read(from: &Reader<'_>) -> Result<Self, InvalidConfig> {
        Ok(Self {
            journal_bytes_max: match from.flag("log.journal.enable") {
                true => from.number("log.journal.bytes")?,
                false => 0,
            },
            first_delay_ms: from.number("log.initial.task.delay.ms")?,
            retention_interval_ms: from.number("log.retention.check.interval.ms")?,
            checkpoint_interval_ms: from.number("log.flush.offset.checkpoint.interval.ms")?,
            high_watermarks_interval_ms: from
                .number::<i64>("replica.high.watermark.checkpoint.interval.ms")?
                .max(1),
            producers_interval_ms: from.number("producer.id.expiration.check.interval.ms")?,
        })
    }
}

/// Reads settings with their types. The values have the format that their key demands.
pub(crate) struct Reader<'a> {
    values: &'a BTreeMap<String, String>,
}

impl Reader<'_> {
    /// Whether the setting has a value of its own.
    pub(crate) fn given(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// The value of a setting, or its default.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let given = self.values.get(name).map(String::as_str);
        given.or_else(|| broker_key(name).and_then(|key| key.default))
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    pub(crate) fn number<N: TryFrom<i64>>(&self, name: &str) -> Result<N, InvalidConfig> {
        let number: i64 = self.parsed(name)?;
        let reason = if number < 0 { "Value must be at least 0" } else { "Value is too large" };
        N::try_from(number).map_err(|_| self.invalid(name, reason))
    }

    /// The value of a setting, without its default.
    pub(crate) fn number_if_given<N: TryFrom<i64>>(
        &self,
        name: &str,
    ) -> Result<Option<N>, InvalidConfig> {
        self.given(name).then(|| self.number(name)).transpose()
    }

    fn topic(&self, name: &str) -> Result<String, InvalidConfig> {
        let topic = self.text(name).unwrap_or_default().trim();
        kalda_model::validate_topic_name(topic)
            .map_err(|why| self.invalid(name, &why.to_string()))?;
        Ok(topic.to_owned())
    }

    /// A time in milliseconds.
    pub(crate) fn ms(&self, name: &str) -> Result<Duration, InvalidConfig> {
        self.number(name).map(Duration::from_millis)
    }

    /// A time in seconds, as milliseconds.
    fn seconds_in_ms(&self, name: &str) -> Result<i64, InvalidConfig> {
        let ms = self.number::<i64>(name)?.checked_mul(1000);
        ms.ok_or_else(|| self.invalid(name, "Value is too large"))
    }

    pub(crate) fn parsed<T: std::str::FromStr>(&self, name: &str) -> Result<T, InvalidConfig> {
        let value = self.text(name).and_then(|value| value.trim().parse().ok());
        value.ok_or_else(|| self.invalid(name, "Not a number"))
    }

    pub(crate) fn invalid(&self, name: &str, reason: &str) -> InvalidConfig {
        let value = self.text(name).unwrap_or_default().to_owned();
        InvalidConfig { name: name.to_owned(), value, reason: reason.to_owned() }
    }
}
