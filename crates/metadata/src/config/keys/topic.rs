//! The settings of a topic (`TopicConfig`).
//!
//! Names, types, defaults and limits are those of Kafka 4.4. The descriptions are written for this
//! project. Other modules read the table through `super`.

use super::topic;
use crate::config::ConfigKey;
use crate::config::ConfigType::{Boolean, Double, Int, List, Long, String};
use crate::config::Valid::{Any, AtLeast, Between, Fraction, Level, ListOf, OneOf, Replicas};

#[rustfmt::skip]
pub(super) static KEYS: &[ConfigKey] = &[
    topic("cleanup.policy", List, Some("delete"), ListOf(&["compact", "delete"]), &[("log.cleanup.policy", 1)], "What happens to old records of this topic: delete, compact, or both."),
    topic("compression.gzip.level", Int, Some("-1"), Level(&[-1], 1, 9), &[("compression.gzip.level", 1)], "gzip level when the broker compresses records of this topic; -1 is the default of the codec."),
    topic("compression.lz4.level", Int, Some("9"), Between(1, 17), &[("compression.lz4.level", 1)], "lz4 level when the broker compresses records of this topic."),
    topic("compression.type", String, Some("producer"), OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), &[("compression.type", 1)], "Codec of this topic's stored batches; producer keeps the codec of the producer."),
    topic("compression.zstd.level", Int, Some("3"), Between(-131072, 22), &[("compression.zstd.level", 1)], "zstd level when the broker compresses records of this topic."),
    topic("delete.retention.ms", Long, Some("86400000"), AtLeast(0), &[("log.cleaner.delete.retention.ms", 1)], "How long compaction keeps tombstones for readers."),
    topic("errors.deadletterqueue.group.enable", Boolean, Some("false"), Any, &[], "Whether share groups can use this topic as their dead letter topic."),
    topic("file.delete.delay.ms", Long, Some("60000"), AtLeast(0), &[("log.segment.delete.delay.ms", 1)], "Delay between the removal of a segment from the log and the removal of its files."),
    topic("flush.messages", Long, Some("9223372036854775807"), AtLeast(1), &[("log.flush.interval.messages", 1)], "Number of messages after which a partition of this topic is flushed to disk."),
    topic("flush.ms", Long, Some("9223372036854775807"), AtLeast(0), &[("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)], "Time after which a partition of this topic is flushed to disk."),
    topic("follower.replication.throttled.replicas", List, Some(""), Replicas, &[], "Replicas that are throttled on the follower, as partition:broker pairs, or * for all."),
    topic("index.interval.bytes", Int, Some("4096"), AtLeast(0), &[("log.index.interval.bytes", 1)], "Number of log bytes between two entries of the offset index."),
    topic("leader.replication.throttled.replicas", List, Some(""), Replicas, &[], "Replicas that are throttled on the leader, as partition:broker pairs, or * for all."),
    topic("local.retention.bytes", Long, Some("-2"), AtLeast(-2), &[("log.local.retention.bytes", 1)], "Maximum number of local bytes per partition with tiered storage; -2 means retention.bytes."),
    topic("local.retention.ms", Long, Some("-2"), AtLeast(-2), &[("log.local.retention.ms", 1)], "Maximum age of local segments with tiered storage; -2 means retention.ms."),
    topic("max.compaction.lag.ms", Long, Some("9223372036854775807"), AtLeast(1), &[("log.cleaner.max.compaction.lag.ms", 1)], "Maximum time for which a record is not compacted."),
    topic("max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2147483639), &[("max.decompressed.message.bytes", 1)], "Maximum size of a batch after decompression. The default of Kalda is 268435456 bytes."),
    topic("max.message.bytes", Int, Some("1048588"), AtLeast(0), &[("message.max.bytes", 1)], "Maximum size of a compressed batch."),
    topic("message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0), &[("log.message.timestamp.after.max.ms", 1)], "How far a record's timestamp can be after the broker's clock."),
    topic("message.timestamp.before.max.ms", Long, Some("9223372036854775807"), AtLeast(0), &[("log.message.timestamp.before.max.ms", 1)], "How far a record's timestamp can be before the broker's clock."),
    topic("message.timestamp.type", String, Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), &[("log.message.timestamp.type", 1)], "Whether records have the timestamp of the producer or that of the append."),
    topic("min.cleanable.dirty.ratio", Double, Some("0.5"), Fraction(0.0, 1.0), &[("log.cleaner.min.cleanable.ratio", 1)], "Minimum dirty part of the log for compaction."),
    topic("min.compaction.lag.ms", Long, Some("0"), AtLeast(0), &[("log.cleaner.min.compaction.lag.ms", 1)], "Minimum age of a record for compaction."),
    topic("min.insync.replicas", Int, Some("1"), AtLeast(1), &[("min.insync.replicas", 1)], "Minimum number of in-sync replicas for a write with acks=all."),
    topic("preallocate", Boolean, Some("false"), Any, &[("log.preallocate", 1)], "Whether segment files grow in steps ahead of their records, so that syncs cost less. Kafka creates them with their full size."),
    topic("remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), &[("log.remote.copy.lag.bytes", 1)], "Number of bytes by which the copy of a rolled segment to remote storage is delayed; -1 means local retention."),
    topic("remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), &[("log.remote.copy.lag.ms", 1)], "Time before a rolled segment is copied to remote storage; -1 means local retention."),
    topic("remote.log.copy.disable", Boolean, Some("false"), Any, &[], "Whether copying to remote storage is stopped. Existing remote data stays readable."),
    topic("remote.log.delete.on.disable", Boolean, Some("false"), Any, &[], "Whether remote data is deleted when tiered storage is disabled for this topic."),
    topic("remote.storage.enable", Boolean, Some("false"), Any, &[], "Whether this topic uses tiered storage."),
    topic("retention.bytes", Long, Some("-1"), Any, &[("log.retention.bytes", 1)], "Size of a partition in bytes above which old segments are deleted; -1 for no limit."),
    topic("retention.ms", Long, Some("604800000"), AtLeast(-1), &[("log.retention.ms", 1), ("log.retention.minutes", 60000), ("log.retention.hours", 3600000)], "Age after which old segments are deleted; -1 for no limit."),
    topic("segment.bytes", Int, Some("1073741824"), AtLeast(1048576), &[("log.segment.bytes", 1)], "Size at which the active segment is rolled."),
    topic("segment.index.bytes", Int, Some("10485760"), AtLeast(4), &[("log.index.size.max.bytes", 1)], "Maximum size of an offset index. A full index rolls the segment."),
    topic("segment.jitter.ms", Long, Some("0"), AtLeast(0), &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", 3600000)], "Maximum random time to subtract from segment.ms, so that segments are not rolled at the same time."),
    topic("segment.ms", Long, Some("604800000"), AtLeast(1), &[("log.roll.ms", 1), ("log.roll.hours", 3600000)], "Age at which the active segment is rolled even if it is not full."),
    topic("unclean.leader.election.enable", Boolean, Some("false"), Any, &[("unclean.leader.election.enable", 1)], "Whether a replica outside the ISR can be elected if no other one is left. This can lose records."),
];

const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// Settings that Kafka hides or lacks. DescribeConfigs lists them only for topics that have them, because
/// the lists of Kafka's tools must stay the same.
#[rustfmt::skip]
pub(super) static INTERNAL: &[ConfigKey] = &[
    topic("confluent.key.schema.validation", Boolean, Some("false"), Any, &[], "Whether the broker refuses a key without a schema id of its subject."),
    topic("confluent.key.subject.name.strategy", String, Some(STRATEGIES[0]), OneOf(STRATEGIES), &[], "How the subject of a key is named."),
    topic("confluent.value.schema.validation", Boolean, Some("false"), Any, &[], "Whether the broker refuses a value without a schema id of its subject."),
    topic("confluent.value.subject.name.strategy", String, Some(STRATEGIES[0]), OneOf(STRATEGIES), &[], "How the subject of a value is named."),
    topic("deletion.protection", Boolean, Some("false"), Any, &[], "Whether everybody, also a super user, is refused the deletion of the topic or its records, and a shorter retention. A setting of Kalda."),
    topic("diskless.enable", Boolean, Some("false"), Any, &[], "Whether new records go to the object store, and the logs get only placeholders. A setting of Kalda."),
    topic("erase.orders", List, None, Any, &[], "The erasures that are not complete. Brokers set it for kalda topic erase."),
    topic("held.by.queues", List, Some(""), Any, &[], "The queues whose unfinished jobs retention and compaction spare, and whose failed jobs they spare for two weeks. A setting of Kalda."),
    topic("iceberg.commit.ms", Long, Some("60000"), Between(100, 86_400_000), &[], "Time between two commits to the topic's table. A setting of Kalda."),
    topic("iceberg.envelope", String, Some("none"), OneOf(&["none", "debezium"]), &[], "With debezium, the columns of the table are those of the changed row in each value. A setting of Kalda."),
    topic("iceberg.errors", String, Some("keep"), OneOf(&["keep", "pause", "continue"]), &[], "Whether a value that does not decode stays in the table as bytes, or pauses the table. With continue, the table also goes on after a schema with too many columns or deleted records. A setting of Kalda."),
    topic("iceberg.locations", List, None, Any, &[], "The URLs of the tables of this topic and of its views. Brokers set it. Remove it only to give up a table that is lost."),
    topic("iceberg.mode", String, Some("off"), OneOf(&["off", "bytes", "text", "schema"]), &[], "Whether the topic is also written to an Iceberg table, and what that has of each value. A setting of Kalda."),
    topic("iceberg.rebuild", String, None, Any, &[], "The offsets from which the table was last rebuilt. `kalda table rebuild` sets it. Removing it cancels a rebuild that has not finished. A setting of Kalda."),
    topic("iceberg.retention.ms", Long, Some("-1"), AtLeast(-1), &[], "How long a row stays in the table after its timestamp. With -1, it stays for ever. A setting of Kalda."),
    topic("iceberg.rows", String, Some("all"), OneOf(&["all", "latest"]), &[], "Whether the table has a row for each record, or only the latest one of each key. A setting of Kalda."),
    topic("iceberg.snapshot.retention.ms", Long, Some("3600000"), AtLeast(1000), &[], "How long a snapshot of the table stays readable after the next one. A setting of Kalda."),
    topic("iceberg.table", String, None, Any, &[], "Name of the topic's table, as namespace.table. By default kalda.TOPIC, in lower case and with underscores for dots and hyphens. A setting of Kalda."),
    topic("internal.segment.bytes", Int, None, Any, &[], ""),
    topic("key.index.enable", Boolean, Some("true"), Any, &[("log.key.index.enable", 1)], "Whether segments get an index of their keys, for a search by key. A setting of Kalda."),
    topic("mirror.findings", List, None, Any, &[], "Where this copy differs or may differ from its source. The mirror sets it."),
    topic("mirror.origin", String, None, Any, &[], "The cluster and the topic that this one is copied from. kalda mirror sets it."),
    topic("mirror.state", String, None, OneOf(&["following", "switching", "switched"]), &[], "Whether the mirror or producers write to this topic. kalda mirror sets it."),
    topic("retention.min.ms", Long, Some("0"), AtLeast(0), &[("log.retention.min.ms", 1)], "Minimum age of a record for a deletion because of log.retention.total.bytes. A setting of Kalda."),
    topic("shrink.lease", String, None, Any, &[], "How long the controller keeps this copy of a topic. kalda topic shrink sets it."),
    topic("shrink.offsets", String, None, Any, &[], "Where consumers with offsets from before a shrink continue. kalda topic shrink sets it."),
    topic("shrink.paused", String, None, Any, &[], "The copy for which the producers of this topic wait. kalda topic shrink sets it."),
    topic("store.earlier.ids", String, None, Any, &[], "The ids that this topic had before a shrink or a restore. Those commands set it."),
    topic("store.earlier.topics", String, None, Any, &[], "The names and ids that this topic had before an undelete or a shrink. Only the controller sets it."),
    topic("store.name", String, None, Any, &[], "The name of this topic in the object store. kalda topic undelete --as sets it."),
    topic("store.recovery", String, None, Any, &[], "The topic in the object store after whose records the logs begin. kalda store recover sets it."),
    topic("store.restoring", String, None, Any, &[], "Makes producers wait until the topic is filled. kalda restore sets it."),
    topic("view.filter", String, None, Any, &[], "Terms that select the records of a view. A setting of Kalda."),
    topic("view.scan.max.bytes.per.second", Long, Some("104857600"), AtLeast(1_048_576), &[], "How much of the source each broker reads for the filter of a view. A setting of Kalda."),
    topic("view.source", String, None, Any, &[], "The topic whose records this one shows. It is set when the view is created. A setting of Kalda."),
];
