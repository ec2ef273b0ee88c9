//! The settings of tiered storage: Kafka's, and those that it passes to its two plug-ins.
//!
//! The plug-in's settings are listed in `docs/configs.rst` of
//! <https://github.com/Aiven-Open/tiered-storage-for-apache-kafka>.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use kalda_bucket::Location;
use kalda_metadata::config::InvalidConfig;
use kalda_model::CollectTree as _;
use kalda_replication::QuotaWindow;
use kalda_tier::{CustomField, Layout, Packing, PluginLayout};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::Reader;

const ENABLE: &str = "remote.log.storage.system.enable";
const CLASS: &str = "remote.log.storage.manager.class.name";
const STORE_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
const METADATA_PREFIX: &str = "remote.log.metadata.manager.impl.prefix";

const PLUGIN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const FILES: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
const TOPIC_BASED: &str =
    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";

/// The beginnings of the settings that one of the two classes has.
const OF_STORE: &[&str] = &[
    "chunk.size",
    "compression.enabled",
    "compression.heuristic.enabled",
    "custom.metadata.fields.include",
    "delete.",
    "dir",
    "encryption.enabled",
    "encryption.key.pair",
    "fetch.",
    "key.prefix",
    "metrics.",
    "segment.format",
    "storage.",
    "upload.rate.limit.bytes.per.second",
];

/// The settings of a broker with `remote.log.storage.system.enable`.
#[derive(Clone, Debug)]
pub(crate) struct TierSettings {
    pub(crate) location: Location,
    pub(crate) layout: Layout,
    pub(crate) packing: Packing,
    /// `remote.log.manager.task.interval.ms`.
    pub(crate) interval: Duration,
    /// `store.delete.delay.ms`.
    pub(crate) delete_delay_ms: i64,
    /// `remote.log.metadata.custom.metadata.max.bytes`.
    pub(crate) custom_bytes_max: usize,
    /// `upload.rate.limit.bytes.per.second`.
    pub(crate) upload_rate: Option<i64>,
    /// `remote.log.manager.copy.quota.window.…`.
    pub(crate) copy_window: QuotaWindow,
    /// `remote.log.manager.fetch.quota.window.…`.
    pub(crate) fetch_window: QuotaWindow,
    pub(crate) cache: CacheSettings,
    pub(crate) diskless: DisklessSettings,
    pub(crate) topic: MetadataTopicSettings,
}

/// `diskless.append.…`.
#[derive(Clone, Debug)]
pub(crate) struct DisklessSettings {
    /// `commit.interval.ms`.
    pub(crate) interval_ms: i64,
    /// `buffer.max.bytes`.
    pub(crate) object_bytes: usize,
}

/// `fetch.chunk.cache.…`.
#[derive(Clone, Debug)]
pub(crate) struct CacheSettings {
    /// `size`; `None` if Kalda chooses it.
    pub(crate) bytes: Option<u64>,
    /// `path`; `None` for a log directory.
    pub(crate) directory: Option<PathBuf>,
    /// Whether `class` is `MemoryChunkCache`.
    pub(crate) is_in_memory: bool,
    /// `retention.ms`.
    pub(crate) idle_ms_max: i64,
}

/// `remote.log.metadata.topic.…`. Without a value, the replicas depend on the size of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct MetadataTopicSettings {
    pub(crate) partitions: i32,
    pub(crate) replication_factor: Option<i16>,
    pub(crate) min_isr: Option<i16>,
    pub(crate) retention_ms: i64,
}

/// Whether Kafka passes this setting to one of the plug-ins, and the plug-in knows it.
pub(crate) fn is_for_tier(name: &str, values: &BTreeMap<String, String>) -> bool {
    let from = Reader { values };
    let rest = |prefix| name.strip_prefix(from.text(prefix).filter(|it| !it.is_empty())?);
    rest(STORE_PREFIX).is_some_and(|rest| OF_STORE.iter().any(|known| rest.starts_with(known)))
        || rest(METADATA_PREFIX).is_some_and(|rest| rest.starts_with("remote.log.metadata."))
}

impl TierSettings {
    /// `None` without tiered storage. A controller only needs to know that it is on.
    pub(super) fn read(from: &Reader<'_>) -> Result<Option<Self>, InvalidConfig> {
        const METADATA_CLASS: &str = "remote.log.metadata.manager.class.name";
        if !from.flag(ENABLE) || from.text("process.roles") == Some("controller") {
            return Ok(None);
        }
        if from.text(METADATA_CLASS) != Some(TOPIC_BASED) {
            let reason = "Kalda runs no Java classes, and keeps the metadata in __remote_log_metadata. Remove the setting.";
            return Err(from.invalid(METADATA_CLASS, reason));
        }
        let store = Prefixed::new(from, STORE_PREFIX);
        let (location, layout) = match from.text(CLASS).unwrap_or_default() {
            "" | PLUGIN => (Location::of_plugin(&store.values), Layout::Plugin(store.layout()?)),
            FILES => (Location::parse(&store.directory_url()?, []), Layout::Files),
            _ => {
                let reason = format!("Kalda runs no Java classes. It has the objects of {PLUGIN}");
                return Err(from.invalid(CLASS, &reason));
            }
        };
        let unnamed =
            |error| from.invalid(ENABLE, &format!("in the settings {}*, {error}", store.prefix));
        let window = |size, count| -> Result<_, InvalidConfig> {
            Ok(QuotaWindow { size_ms: from.seconds_in_ms(size)?, count: from.number(count)? })
        };
        Ok(Some(Self {
            location: location.map_err(unnamed)?,
            packing: if layout == Layout::Files { Packing::default() } else { store.packing()? },
            layout,
            interval: from.ms("remote.log.manager.task.interval.ms")?,
            delete_delay_ms: from.number("store.delete.delay.ms")?,
            custom_bytes_max: from.number("remote.log.metadata.custom.metadata.max.bytes")?,
            upload_rate: store.positive("upload.rate.limit.bytes.per.second")?,
            copy_window: window(
                "remote.log.manager.copy.quota.window.size.seconds",
                "remote.log.manager.copy.quota.window.num",
            )?,
            fetch_window: window(
                "remote.log.manager.fetch.quota.window.size.seconds",
                "remote.log.manager.fetch.quota.window.num",
            )?,
            cache: store.cache()?,
            diskless: DisklessSettings {
                interval_ms: from.number("diskless.append.commit.interval.ms")?,
                object_bytes: from.number("diskless.append.buffer.max.bytes")?,
            },
            topic: Prefixed::new(from, METADATA_PREFIX).metadata_topic()?,
        }))
    }
}

/// The settings of one plug-in, without their prefix.
struct Prefixed {
    prefix: String,
    values: BTreeMap<String, String>,
}

impl Prefixed {
    fn new(from: &Reader<'_>, prefix_setting: &str) -> Self {
        let prefix = from.text(prefix_setting).unwrap_or_default().to_owned();
        let values = from.values.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(&prefix)?.to_owned(), value.clone()))
        });
        Self { values: values.collect_tree(), prefix }
    }

    fn directory_url(&self) -> Result<String, InvalidConfig> {
        let path = std::path::absolute(self.text("dir"))
            .map_err(|_| self.invalid("dir", "Name a directory that all brokers share"))?;
        const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');
        Ok(format!("file://{}", utf8_percent_encode(&path.to_string_lossy(), ESCAPED)))
    }

    fn layout(&self) -> Result<PluginLayout, InvalidConfig> {
        const FIELDS: &str = "custom.metadata.fields.include";
        if self.flag("encryption.enabled")? {
            let reason = "Kalda does not encrypt tiered segments itself. Let the store encrypt them, and remove the setting.";
            return Err(self.invalid("encryption.enabled", reason));
        }
        if !["", "kafka"].contains(&self.text("segment.format").to_ascii_lowercase().as_str()) {
            return Err(self.invalid("segment.format", "Kalda has only the format kafka"));
        }
        let names = self.text(FIELDS).split(',').map(str::trim).filter(|name| !name.is_empty());
        let fields = names.map(|name| match name {
            "REMOTE_SIZE" => Ok(CustomField::RemoteSize),
            "OBJECT_PREFIX" => Ok(CustomField::ObjectPrefix),
            "OBJECT_KEY" => Ok(CustomField::ObjectKey),
            _ => Err(self.invalid(FIELDS, "Use REMOTE_SIZE, OBJECT_PREFIX and OBJECT_KEY")),
        });
        let mut custom_fields = fields.collect::<Result<Vec<_>, _>>()?;
        custom_fields.sort_unstable();
        custom_fields.dedup();
        Ok(PluginLayout { prefix: self.text("key.prefix").to_owned(), custom_fields })
    }

    fn packing(&self) -> Result<Packing, InvalidConfig> {
        let chunk_bytes = self.positive::<i32>("chunk.size")?.map(|it| it.unsigned_abs().into());
        let packing = Packing {
            chunk_bytes: chunk_bytes.unwrap_or(Packing::default().chunk_bytes),
            compresses: self.flag("compression.enabled")?,
            skips_compressed: self.flag("compression.heuristic.enabled")?,
        };
        if packing.compresses && packing.chunk_bytes > Packing::CHUNK_BYTES_MAX {
            return Err(self.invalid("chunk.size", "With compression, the limit is 64 MiB"));
        }
        Ok(packing)
    }

    /// The plug-in takes -1 for "no limit". Kalda then uses its own limits.
    fn cache(&self) -> Result<CacheSettings, InvalidConfig> {
        let limit = |name| Ok(self.parsed::<i64>(name)?.filter(|limit| *limit > 0));
        let directory = Some(self.text("fetch.chunk.cache.path")).filter(|path| !path.is_empty());
        Ok(CacheSettings {
            bytes: limit("fetch.chunk.cache.size")?.map(i64::unsigned_abs),
            directory: directory.map(PathBuf::from),
            is_in_memory: self.text("fetch.chunk.cache.class").ends_with("MemoryChunkCache"),
            idle_ms_max: limit("fetch.chunk.cache.retention.ms")?.unwrap_or(600_000),
        })
    }

    fn metadata_topic(&self) -> Result<MetadataTopicSettings, InvalidConfig> {
        Ok(MetadataTopicSettings {
            partitions: self.positive("remote.log.metadata.topic.num.partitions")?.unwrap_or(50),
            replication_factor: self.positive("remote.log.metadata.topic.replication.factor")?,
            min_isr: self.positive("remote.log.metadata.topic.min.isr")?,
            retention_ms: self.parsed("remote.log.metadata.topic.retention.ms")?.unwrap_or(-1),
        })
    }

    fn text(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    fn flag(&self, name: &str) -> Result<bool, InvalidConfig> {
        match self.text(name).to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "" | "false" => Ok(false),
            _ => Err(self.invalid(name, "Expected value to be either true or false")),
        }
    }

    fn parsed<N: FromStr>(&self, name: &str) -> Result<Option<N>, InvalidConfig> {
        let given = Some(self.text(name)).filter(|text| !text.is_empty());
        given.map(|text| text.parse().map_err(|_| self.invalid(name, "Not a number"))).transpose()
    }

    fn positive<N: FromStr + Default + Ord>(&self, name: &str) -> Result<Option<N>, InvalidConfig> {
        match self.parsed(name)? {
            Some(number) if number <= N::default() => {
                Err(self.invalid(name, "Value must be at least 1"))
            }
            number => Ok(number),
        }
    }

    fn invalid(&self, name: &str, reason: &str) -> InvalidConfig {
        let (value, reason) = (self.text(name).to_owned(), reason.to_owned());
        InvalidConfig { name: format!("{}{name}", self.prefix), value, reason }
    }
}
