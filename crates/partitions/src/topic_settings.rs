//! The settings of a topic, as its logs and replicas use them.

use std::sync::Arc;

use kalda_extensions::settings::STORED_NAME;
use kalda_extensions::state::mirror;
use kalda_extensions::state::store::RESTORING;
use kalda_metadata::Image;
use kalda_metadata::config::{ConfigKey, ConfigSources, MinInsyncReplicas, topic_key};
use kalda_metadata::shrink::{self, Shrunk};
use kalda_metadata::{ConfigResource, config::ConfigSource};
use kalda_records::{BatchRules, Compression, CompressionType, TimestampType};
use kalda_replication::{Durability, Settings, ThrottledReplicas};
use kalda_storage::config::RATIO_ONE;
use kalda_storage::{CleanupPolicy, LogConfig, Tiering};

/// Every poll of a share group appends a few bytes to it and waits for their sync.
const SHARE_GROUP_STATE: &str = "__share_group_state";

/// Brokers read these topics from their own disks, so `remote.storage.enable` does not apply.
const NEVER_TIERED: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", SHARE_GROUP_STATE, "__remote_log_metadata"];

/// The settings of one topic, shared by its partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicSettings {
    /// The settings of the logs.
    pub log: Arc<LogConfig>,
    /// The settings of the replicas.
    pub replication: Settings,
    /// The partitions to which `leader.replication.throttled.rate` applies on this broker.
    pub throttled_leaders: ThrottledReplicas,
    /// The partitions to which `follower.replication.throttled.rate` applies on this broker.
    pub throttled_followers: ThrottledReplicas,
    /// `remote.log.delete.on.disable` without `remote.storage.enable`.
    pub deletes_tier: bool,
    /// `diskless.enable`.
    pub is_diskless: bool,
    /// `mirror.state`, `shrink.paused` and `store.restoring`.
    pub writer: Writer,
    /// `shrink.offsets`.
    pub shrunk: Option<Arc<Shrunk>>,
    /// `store.name`.
    pub stored_name: Option<Arc<str>>,
}

/// Who may append to the partitions of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writer {
    /// Producers and restores.
    Clients,
    /// Only a restore, until it has filled the topic.
    Restore,
    /// Only the mirror, because each offset belongs to a record of the source.
    Mirror,
    /// Neither adds records while a switch or a shrink checks the ends of the logs.
    Neither,
}

/// Settings of the broker that apply to all topics.
#[derive(Clone, Copy, Debug)]
pub struct BrokerWide {
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: i64,
    /// See [`LogConfig::payload_bytes_max`].
    pub payload_bytes_max: usize,
}

impl TopicSettings {
    /// The settings of `topic` in `image`.
    pub fn resolve(
        image: &Image,
        sources: ConfigSources<'_>,
        topic: &str,
        wide: BrokerWide,
    ) -> Arc<Self> {
        let overrides = image.configs.of(&ConfigResource::topic(topic)).cloned();
        let partitions = image.topics.by_name(topic).map(|topic| topic.partitions.values());
        let factors = partitions.into_iter().flatten().map(|it| it.replication_factor());
        let replication_factor = factors.max().unwrap_or(1);
        let view = View { sources, overrides: overrides.as_deref() };
        let policy = view.text("cleanup.policy");
        let has = |word: &str| policy.split(',').any(|named| named.trim() == word);
        let compression = match view.text("compression.type").as_str() {
            "producer" => CompressionType::Producer,
            "uncompressed" => CompressionType::Codec { codec: Compression::None, level: None },
            name => match Compression::from_name(name) {
                Some(codec) => CompressionType::Codec { codec, level: view.level(codec) },
                None => CompressionType::Producer,
            },
        };
        let timestamp_type = match view.text("message.timestamp.type").as_str() {
            "LogAppendTime" => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        };
        let durability = view.durability();
        let log = LogConfig {
            is_relaxed: durability == Durability::PageCache,
            cleanup_policy: CleanupPolicy { delete: has("delete"), compact: has("compact") },
            // Kafka's own tests set the internal key, for segments below the minimum size.
            segment_bytes: view
                .text("internal.segment.bytes")
                .trim()
                .parse()
                .unwrap_or_else(|_| view.unsigned("segment.bytes")),
            segment_ms: view.number("segment.ms"),
            segment_jitter_ms: view.number("segment.jitter.ms"),
            segment_index_bytes: view.unsigned("segment.index.bytes"),
            index_interval_bytes: view.unsigned("index.interval.bytes"),
            retention_ms: view.retention("retention.ms"),
            retention_bytes: view.retention("retention.bytes"),
            retention_min_ms: view.number("retention.min.ms"),
            tiering: view.tiering().filter(|_| !NEVER_TIERED.contains(&topic)),
            max_message_bytes: usize::try_from(view.number("max.message.bytes")).unwrap_or(0),
            max_decompressed_bytes: view.max_decompressed_bytes(),
            payload_bytes_max: wide.payload_bytes_max,
            flush_messages: view.number("flush.messages"),
            flush_ms: view.number("flush.ms"),
            delete_retention_ms: view.number("delete.retention.ms"),
            file_delete_delay_ms: view.number("file.delete.delay.ms"),
            min_compaction_lag_ms: view.number("min.compaction.lag.ms"),
            min_cleanable_dirty_ratio: view.ratio("min.cleanable.dirty.ratio"),
            max_compaction_lag_ms: view.number("max.compaction.lag.ms"),
            compression,
            timestamp_type,
            timestamp_before_max_ms: view.number("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: view.number("message.timestamp.after.max.ms"),
            preallocate: durability == Durability::Fsync
                && (topic == SHARE_GROUP_STATE || view.flag("preallocate")),
            producer_id_expiration_ms: wide.producer_id_expiration_ms,
        };
        let throttled = |name: &str| ThrottledReplicas::parse(&view.text(name), sources.broker);
        Arc::new(Self {
            throttled_leaders: throttled("leader.replication.throttled.replicas"),
            throttled_followers: throttled("follower.replication.throttled.replicas"),
            deletes_tier: log.tiering.is_none() && view.flag("remote.log.delete.on.disable"),
            is_diskless: view.flag("diskless.enable") && !NEVER_TIERED.contains(&topic),
            writer: view.writer(),
            stored_name: view
                .overrides
                .and_then(|own| own.get(STORED_NAME))
                .map(|name| name.as_str().into()),
            shrunk: image.topics.by_name(topic).and_then(|it| it.shrunk.clone()),
            log: Arc::new(log),
            replication: Settings {
                durability,
                min_insync_replicas: MinInsyncReplicas::resolve(&sources, overrides.as_deref())
                    .configured(replication_factor),
                unclean_leader_election: view.flag("unclean.leader.election.enable"),
                lag_time_max_ms: wide.lag_time_max_ms,
            },
        })
    }
}

struct View<'a> {
    sources: ConfigSources<'a>,
    overrides: Option<&'a std::collections::BTreeMap<String, String>>,
}

impl View<'_> {
    /// `flush.messages` or `flush.ms`, on the topic or the broker, selects page-cache durability as
    /// in Kafka. `flush.messages=1` means the default: an fsync before each acknowledgement.
    fn durability(&self) -> Durability {
        let is_set = |name: &str| {
            self.sources.topic(key(name), self.overrides).source != ConfigSource::Default
        };
        let relaxed = is_set("flush.messages") || is_set("flush.ms");
        if relaxed && self.number("flush.messages") > 1 {
            Durability::PageCache
        } else {
            Durability::Fsync
        }
    }

    fn writer(&self) -> Writer {
        match self.text(mirror::STATE).trim() {
            mirror::FOLLOWING => Writer::Mirror,
            mirror::SWITCHING => Writer::Neither,
            _ if !self.text(shrink::PAUSED).is_empty() => Writer::Neither,
            _ if !self.text(RESTORING).is_empty() => Writer::Restore,
            _ => Writer::Clients,
        }
    }

    /// The copy of a mirror starts where its source starts. With other segments and other times of the
    /// check, the same retention would delete records that the source still has.
    fn retention(&self, name: &str) -> i64 {
        let is_copy =
            !self.text(mirror::ORIGIN).is_empty() && mirror::is_copy(&self.text(mirror::STATE));
        if is_copy { -1 } else { self.number(name) }
    }

    fn tiering(&self) -> Option<Tiering> {
        let or = |name, special, other| {
            Some(self.number(name)).filter(|it| *it != special).unwrap_or(other)
        };
        self.flag("remote.storage.enable").then(|| {
            let local_retention_ms = or("local.retention.ms", -2, self.number("retention.ms"));
            let local_retention_bytes =
                or("local.retention.bytes", -2, self.number("retention.bytes"));
            Tiering {
                // The default of the broker can make a tiered topic compacted.
                is_copying: !self.flag("remote.log.copy.disable")
                    && !self.text("cleanup.policy").contains("compact"),
                local_retention_ms,
                local_retention_bytes,
                copy_lag_ms: or("remote.copy.lag.ms", -1, local_retention_ms),
                copy_lag_bytes: or("remote.copy.lag.bytes", -1, local_retention_bytes),
            }
        })
    }

    fn flag(&self, name: &str) -> bool {
        self.text(name).trim().eq_ignore_ascii_case("true")
    }

    /// Kafka's default is the maximum size of a Java array. The default here is smaller, because a
    /// broker that recompresses a batch holds all of it in memory.
    fn max_decompressed_bytes(&self) -> usize {
        const NAME: &str = "max.decompressed.message.bytes";
        match self.sources.topic(key(NAME), self.overrides).source {
            ConfigSource::Default => BatchRules::default().decompressed_bytes_max,
            _ => usize::try_from(self.number(NAME)).unwrap_or(0),
        }
    }

    fn level(&self, codec: Compression) -> Option<i32> {
        let name = match codec {
            Compression::Gzip => "compression.gzip.level",
            Compression::Lz4 => "compression.lz4.level",
            Compression::Zstd => "compression.zstd.level",
            Compression::None | Compression::Snappy => return None,
        };
        i32::try_from(self.number(name)).ok()
    }

    fn text(&self, name: &str) -> String {
        self.sources.topic(key(name), self.overrides).value.unwrap_or_default()
    }

    /// The value of a number setting. Values are validated when they are set, so an invalid one is
    /// replaced by the default.
    fn number(&self, name: &str) -> i64 {
        let key = key(name);
        let default = || key.default.and_then(|value| value.parse().ok()).unwrap_or(-1);
        self.text(name).trim().parse().unwrap_or_else(|_| default())
    }

    /// A ratio between 0 and 1, in units of 1 / [`RATIO_ONE`].
    fn ratio(&self, name: &str) -> u32 {
        let of = |text: &str| text.trim().parse::<f64>().ok();
        let ratio = of(&self.text(name)).or_else(|| of(key(name).default?));
        (ratio.unwrap_or(1.0).clamp(0.0, 1.0) * f64::from(RATIO_ONE)) as u32
    }

    fn unsigned(&self, name: &str) -> u64 {
        u64::try_from(self.number(name)).unwrap_or(0)
    }
}

fn key(name: &str) -> &'static ConfigKey {
    topic_key(name).expect("the key is in the table")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kalda_model::BrokerId;

    use super::*;

    const WIDE: BrokerWide = BrokerWide {
        producer_id_expiration_ms: 1,
        lag_time_max_ms: 30_000,
        payload_bytes_max: 1 << 30,
    };

    fn resolve(static_config: &[(&str, &str)]) -> Arc<TopicSettings> {
        let image = Image::default();
        let static_config: BTreeMap<String, String> = static_config
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let sources = ConfigSources {
            dynamic: &image.configs,
            broker: BrokerId(1),
            static_config: &static_config,
        };
        TopicSettings::resolve(&image, sources, "t", WIDE)
    }

    #[test]
    fn the_defaults_are_those_of_kafka_except_for_fsync_before_acknowledgement() {
        let settings = resolve(&[]);
        let expected = LogConfig { producer_id_expiration_ms: 1, ..LogConfig::default() };
        assert_eq!(*settings.log, expected);
        assert_eq!(settings.replication.durability, Durability::Fsync);
        assert!(!settings.replication.unclean_leader_election);
    }

    #[test]
    fn flush_settings_choose_the_page_cache() {
        let of = |name, value| resolve(&[(name, value)]).replication.durability;
        assert_eq!(of("log.flush.interval.messages", "10000"), Durability::PageCache);
        assert_eq!(of("log.flush.interval.messages", "9223372036854775807"), Durability::PageCache);
        assert_eq!(of("log.flush.interval.ms", "1000"), Durability::PageCache);
        assert_eq!(of("log.flush.interval.messages", "1"), Durability::Fsync);
    }

    #[test]
    fn the_dirty_ratio_is_in_millionths() {
        let of = |ratio| {
            resolve(&[("log.cleaner.min.cleanable.ratio", ratio)]).log.min_cleanable_dirty_ratio
        };
        assert_eq!((of("0"), of("0.25"), of("1.0")), (0, 250_000, 1_000_000));
    }

    #[test]
    fn segments_have_jitter_and_batches_a_maximum_size() {
        let jitter = |value| resolve(&[("log.roll.jitter.ms", value)]).log.segment_jitter_ms;
        assert_eq!(jitter("0"), 0);
        assert_eq!(jitter("1000"), 1000);
        let bound = |settings| resolve(settings).log.max_decompressed_bytes;
        assert_eq!(bound(&[]), 256 * 1024 * 1024);
        assert_eq!(bound(&[("max.decompressed.message.bytes", "1000")]), 1000);
    }

    #[test]
    fn the_brokers_retention_hours_are_converted_to_milliseconds() {
        assert_eq!(resolve(&[("log.retention.hours", "1")]).log.retention_ms, 3_600_000);
        let both = [("log.retention.hours", "1"), ("log.retention.ms", "5")];
        assert_eq!(resolve(&both).log.retention_ms, 5);
        assert_eq!(resolve(&[("log.retention.hours", "-1")]).log.retention_ms, -1);
    }
}
