//! The settings of a group (`GroupConfig`).
//!
//! Names, types, defaults and limits are those of Kafka 4.4, except for names with `kalda`. The descriptions are written for this
//! project. Other modules read the table through `super`.

use super::topic;
use crate::config::ConfigKey;
use crate::config::ConfigType::{Boolean, Double, Int, List, Long, String};
use crate::config::Valid::{Any, AtLeast, OneOf, ShareStart};

#[rustfmt::skip]
pub(super) static KEYS: &[ConfigKey] = &[
    topic("consumer.assignment.interval.ms", Int, Some("1000"), AtLeast(0), &[("group.consumer.assignment.interval.ms", 1)], "Minimum time between two assignments of this consumer group."),
    topic("consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), &[("group.consumer.heartbeat.interval.ms", 1)], "Heartbeat interval of the members of this consumer group."),
    topic("consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1), &[("group.consumer.session.timeout.ms", 1)], "Time without a heartbeat after which a member of this consumer group is removed."),
    topic("errors.deadletterqueue.copy.record.enable", Boolean, Some("false"), Any, &[], "Whether key, value and headers of a record are copied to the dead letter topic."),
    topic("errors.deadletterqueue.topic.name", String, Some(""), Any, &[], "Dead letter topic of this share group."),
    topic("kalda.lag.alert.ms", Long, None, AtLeast(0), &[], "Raises an alert when the oldest record that this group has to read is older. It replaces the built-in alerts for this group. Not in Kafka."),
    topic("kalda.lag.alert.records", Long, None, AtLeast(0), &[], "Raises an alert when this group has more records to read. It replaces the built-in alerts for this group. Not in Kafka."),
    topic("kalda.share.deliver.at.enable", Boolean, None, Any, &[], "Whether this share group delivers records with the header kalda.deliver-at only from that time on. A queue does that by default. Not in Kafka."),
    topic("kalda.share.jobs.per.second", Double, None, Any, &[], "The most records that this share group delivers in a second, to all its members together. Not in Kafka."),
    topic("kalda.share.order.by.key", Boolean, Some("false"), Any, &[], "Whether this share group delivers a record only when the earlier ones of its key are finished. Not in Kafka."),
    topic("kalda.share.paused", Boolean, Some("false"), Any, &[], "Whether this share group delivers no records at present. Not in Kafka."),
    topic("kalda.share.release.delay.ms", Long, Some("0"), AtLeast(0), &[], "How long a released record waits before this share group delivers it again. Not in Kafka."),
    topic("kalda.share.retry.pauses", String, Some(""), Any, &[], "How long a record waits after each release or expired lock, such as 1s,30s,10m. The last pause repeats. A share group with this setting is a queue. Not in Kafka."),
    topic("share.assignment.interval.ms", Int, Some("1000"), AtLeast(0), &[("group.share.assignment.interval.ms", 1)], "Minimum time between two assignments of this share group."),
    topic("share.auto.offset.reset", String, Some("latest"), ShareStart, &[], "Where this share group starts on a new partition: earliest, latest or a duration."),
    topic("share.delivery.count.limit", Int, Some("5"), AtLeast(2), &[("group.share.delivery.count.limit", 1)], "Maximum number of deliveries of a record by this share group."),
    topic("share.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), &[("group.share.heartbeat.interval.ms", 1)], "Heartbeat interval of the members of this share group."),
    topic("share.isolation.level", String, Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]), &[], "Whether this share group reads records of uncommitted transactions."),
    topic("share.partition.max.record.locks", Int, Some("2000"), AtLeast(100), &[("group.share.partition.max.record.locks", 1)], "Maximum number of locked records of this share group in one partition."),
    topic("share.record.lock.duration.ms", Int, Some("30000"), AtLeast(1000), &[("group.share.record.lock.duration.ms", 1)], "How long a record is locked for the member of this share group that received it."),
    topic("share.renew.acknowledge.enable", Boolean, Some("true"), Any, &[], "Whether members can extend the lock of a record."),
    topic("share.session.timeout.ms", Int, Some("45000"), AtLeast(1), &[("group.share.session.timeout.ms", 1)], "Time without a heartbeat after which a member of this share group is removed."),
    topic("streams.assignment.interval.ms", Int, Some("1000"), AtLeast(0), &[("group.streams.assignment.interval.ms", 1)], "Minimum time between two assignments of this streams group."),
    topic("streams.assignor.name", String, Some("sticky"), OneOf(&["sticky"]), &[], "Assignor of this streams group."),
    topic("streams.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), &[("group.streams.heartbeat.interval.ms", 1)], "Heartbeat interval of the members of this streams group."),
    topic("streams.initial.rebalance.delay.ms", Int, Some("3000"), AtLeast(0), &[("group.streams.initial.rebalance.delay.ms", 1)], "How long this streams group waits for more members before its first assignment."),
    topic("streams.num.standby.replicas", Int, Some("0"), AtLeast(0), &[("group.streams.num.standby.replicas", 1)], "Number of standby replicas per task of this streams group."),
    topic("streams.rack.aware.assignment.tags", List, Some(""), Any, &[("group.streams.rack.aware.assignment.tags", 1)], "Client tags that are used to spread the standby tasks of this streams group."),
    topic("streams.session.timeout.ms", Int, Some("45000"), AtLeast(1), &[("group.streams.session.timeout.ms", 1)], "Time without a heartbeat after which a member of this streams group is removed."),
];

/// Internal settings of Kafka. A group can have them, but DescribeConfigs does not list them.
#[rustfmt::skip]
pub(super) static INTERNAL: &[ConfigKey] = &[
    topic("consumer.assignor.offload.enable", Boolean, Some("true"), Any, &[], ""),
    topic("share.assignor.offload.enable", Boolean, Some("true"), Any, &[], ""),
    topic("streams.acceptable.recovery.lag", Long, Some("10000"), AtLeast(0), &[], ""),
    topic("streams.assignor.offload.enable", Boolean, Some("true"), Any, &[], ""),
    topic("streams.num.warmup.replicas", Int, Some("2"), AtLeast(0), &[], ""),
    topic("streams.task.offset.interval.ms", Int, Some("60000"), AtLeast(1), &[], ""),
];
