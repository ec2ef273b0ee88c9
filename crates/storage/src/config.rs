//! The settings of one partition's log, with Kafka's defaults. The server derives them from the
//! topic and broker configs.

use kalda_model::WallMs;
use kalda_records::{BatchRules, CompressionType, TimestampType};

/// The ratio 1: ratios are stored in millionths.
pub const RATIO_ONE: u32 = 1_000_000;

/// The size of a preallocated file is a multiple of this.
pub const PREALLOCATED_BYTES: u64 = 64 * 1024;

/// What happens to old records (`cleanup.policy`). Both can be set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    /// Old segments are removed.
    pub delete: bool,
    /// Only the last record of each key is kept.
    pub compact: bool,
}

/// The settings of a topic with `remote.storage.enable`. -1 means "no limit".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tiering {
    /// False with `remote.log.copy.disable`: the tier stays readable, and local segments follow the
    /// retention of the topic.
    pub is_copying: bool,
    /// `local.retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`: the age at which a segment is copied.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`: the size of the newer segments at which it is copied.
    pub copy_lag_bytes: i64,
}

/// The settings, named like the topic configs. Sizes are in bytes and times in ms; -1 means "no
/// limit" where Kafka allows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogConfig {
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: each segment rolls up to this much before `segment_ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
    /// `retention.ms`; -1 for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; -1 for no limit.
    pub retention_bytes: i64,
    /// `retention.min.ms`: the minimum age of a record for an early deletion.
    pub retention_min_ms: i64,
    /// Set if old segments go to an object store.
    pub tiering: Option<Tiering>,
    /// `max.message.bytes`.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`.
    pub max_decompressed_bytes: usize,
    /// The largest batch that the memory of this broker allows, without compression.
    pub payload_bytes_max: usize,
    /// `flush.messages`.
    pub flush_messages: i64,
    /// `flush.ms`.
    pub flush_ms: i64,
    /// Whether records count as written once they are in the page cache.
    pub is_relaxed: bool,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: i64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`, in parts of [`RATIO_ONE`].
    pub min_cleanable_dirty_ratio: u32,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `compression.type`.
    pub compression: CompressionType,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `preallocate`. The file of the active segment ends with zeros and grows by
    /// [`PREALLOCATED_BYTES`], so that few syncs have to store a new size. Kafka allocates the whole
    /// segment. Topics with page-cache durability do not need it.
    pub preallocate: bool,
    /// `producer.id.expiration.ms` of the broker.
    pub producer_id_expiration_ms: i64,
}

impl Default for LogConfig {
    fn default() -> Self {
        const DAY_MS: i64 = 86_400_000;
        Self {
            cleanup_policy: CleanupPolicy { delete: true, compact: false },
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * DAY_MS,
            retention_bytes: -1,
            retention_min_ms: 0,
            tiering: None,
            max_message_bytes: 1_048_588,
            max_decompressed_bytes: 256 * 1024 * 1024,
            payload_bytes_max: 1 << 30,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            is_relaxed: false,
            delete_retention_ms: DAY_MS,
            file_delete_delay_ms: 60_000,
            min_compaction_lag_ms: 0,
            min_cleanable_dirty_ratio: RATIO_ONE / 2,
            max_compaction_lag_ms: i64::MAX,
            compression: CompressionType::Producer,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            preallocate: false,
            producer_id_expiration_ms: DAY_MS,
        }
    }
}

impl LogConfig {
    /// The largest compressed record that this broker reads. A leader with more memory may have accepted it.
    #[must_use]
    pub fn record_bytes_max(&self) -> usize {
        self.payload_bytes_max.saturating_mul(2)
    }

    /// The validation rules for a batch that is appended now.
    #[must_use]
    pub fn batch_rules(&self, now_ms: WallMs) -> BatchRules {
        BatchRules {
            max_message_bytes: self.max_message_bytes,
            timestamp_type: self.timestamp_type,
            timestamp_before_max_ms: self.timestamp_before_max_ms,
            timestamp_after_max_ms: self.timestamp_after_max_ms,
            now_ms,
            compression: self.compression,
            is_compacted: self.cleanup_policy.compact,
            decompressed_bytes_max: self.max_decompressed_bytes,
            payload_bytes_max: self.payload_bytes_max,
            ..BatchRules::default()
        }
    }
}
