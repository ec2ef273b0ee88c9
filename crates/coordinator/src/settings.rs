//! The broker settings for groups. The server sets them when it loads a partition.

use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use kalda_extensions::state::queue::LIMITS;
use kalda_metadata::{ConfigResource, Image, ResourceType};
use kalda_model::BrokerId;

use crate::consumer::ASSIGNORS;

/// `group.consumer.migration.policy`: which conversions between group protocols are allowed while a
/// group has members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)] // Each variant is the value of that name.
pub enum MigrationPolicy {
    Bidirectional,
    Upgrade,
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    /// Finds the policy by its name, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [
            ("bidirectional", Self::Bidirectional),
            ("upgrade", Self::Upgrade),
            ("downgrade", Self::Downgrade),
            ("disabled", Self::Disabled),
        ];
        all.into_iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, policy)| policy)
    }

    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

/// The broker settings for groups. The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupSettings {
    /// The broker, whose settings can change while it runs.
    pub node: BrokerId,
    /// `group.initial.rebalance.delay.ms`: how long the first join of an empty group waits for more
    /// members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.max.size`: the largest number of members of a classic group.
    pub max_group_size: usize,
    /// `offset.metadata.max.bytes`: the longest metadata of a committed offset, in UTF-16 code
    /// units as in Kafka.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: the time between two checks for expired offsets.
    pub offsets_retention_check_interval_ms: i64,
    /// `group.consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: i32,
    /// `group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`.
    pub consumer_session_timeout_bounds_ms: RangeInclusive<i32>,
    /// `group.consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: i32,
    /// `group.consumer.min.heartbeat.interval.ms` and `group.consumer.max.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_bounds_ms: RangeInclusive<i32>,
    /// `consumer.assignment.interval.ms`: the shortest time between two assignments.
    pub consumer_assignment_interval_ms: GroupNumber,
    /// `group.consumer.assignors`, as returned by [`assignor`]. The first is the default.
    pub consumer_assignors: Vec<&'static str>,
    /// `group.consumer.max.size`.
    pub consumer_max_group_size: usize,
    /// `group.consumer.migration.policy`.
    pub consumer_migration_policy: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`: how long the topics of a regular expression are
    /// valid if the metadata does not change.
    pub consumer_regex_refresh_interval_ms: i32,
    /// The settings for share groups.
    pub share: ShareGroupSettings,
    /// The settings for streams groups.
    pub streams: StreamsGroupSettings,
    /// How long a new member's first join may wait before the member is removed. Five minutes, a
    /// constant in Kafka.
    pub new_member_join_timeout_ms: i32,
}

impl Default for GroupSettings {
    fn default() -> Self {
        Self {
            node: BrokerId(0),
            initial_rebalance_delay_ms: 3_000,
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_group_size: usize::MAX,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: Duration::from_secs(7 * 24 * 60 * 60).as_millis() as i64,
            offsets_retention_check_interval_ms: 600_000,
            consumer_session_timeout_ms: 45_000,
            consumer_session_timeout_bounds_ms: 45_000..=60_000,
            consumer_heartbeat_interval_ms: 5_000,
            consumer_heartbeat_interval_bounds_ms: 5_000..=15_000,
            consumer_assignment_interval_ms: GroupNumber {
                name: "consumer.assignment.interval.ms",
                default: 1_000,
                bounds: 0..=15_000,
            },
            consumer_assignors: ASSIGNORS.to_vec(),
            consumer_max_group_size: usize::MAX,
            consumer_migration_policy: MigrationPolicy::Bidirectional,
            consumer_regex_refresh_interval_ms: 600_000,
            share: ShareGroupSettings::default(),
            streams: StreamsGroupSettings::default(),
            new_member_join_timeout_ms: 300_000,
        }
    }
}

impl GroupSettings {
    /// The session timeout of a consumer group: `consumer.session.timeout.ms` of the group, or the
    /// broker's default.
    pub(crate) fn session_timeout_ms(&self, image: &Image, group: &str) -> i32 {
        let own = own_number(image, group, "consumer.session.timeout.ms");
        let bounds = &self.consumer_session_timeout_bounds_ms;
        own.map_or(self.consumer_session_timeout_ms, |own: i32| {
            own.clamp(*bounds.start(), *bounds.end())
        })
    }

    /// The heartbeat interval of a consumer group: `consumer.heartbeat.interval.ms` of the group,
    /// or the broker's default.
    pub(crate) fn heartbeat_interval_ms(&self, image: &Image, group: &str) -> i32 {
        let own = own_number(image, group, "consumer.heartbeat.interval.ms");
        let bounds = &self.consumer_heartbeat_interval_bounds_ms;
        own.map_or(self.consumer_heartbeat_interval_ms, |own: i32| {
            own.clamp(*bounds.start(), *bounds.end())
        })
    }
}

/// A number that each group can set for itself, within the limits of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupNumber<N = i32> {
    /// The name of the group's setting.
    pub name: &'static str,
    /// The broker's default.
    pub default: N,
    /// The broker's limits.
    pub bounds: RangeInclusive<N>,
}

impl<N: Ord + Copy + FromStr> GroupNumber<N> {
    /// The number for a group.
    #[must_use]
    pub fn of(&self, image: &Image, group: &str) -> N {
        let own = own_number(image, group, self.name);
        own.map_or(self.default, |own: N| own.clamp(*self.bounds.start(), *self.bounds.end()))
    }
}

impl GroupNumber {
    /// The number for a share group. A queue has limits of its own.
    #[must_use]
    pub fn of_share_group(&self, image: &Image, group: &str) -> i32 {
        let limit = LIMITS.iter().find(|(name, _)| *name == self.name && image.is_queue(group));
        let own = own_number(image, group, self.name)
            .filter(|own| limit.is_some_and(|(_, max)| own <= max));
        own.unwrap_or_else(|| self.of(image, group))
    }
}

/// The broker settings for share groups. The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupSettings {
    /// `share.session.timeout.ms`.
    pub session_timeout_ms: GroupNumber,
    /// `share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: GroupNumber,
    /// `share.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: GroupNumber,
    /// `share.record.lock.duration.ms`.
    pub record_lock_duration_ms: GroupNumber,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: GroupNumber,
    /// `share.partition.max.record.locks`.
    pub partition_max_record_locks: GroupNumber,
    /// `group.share.max.size`.
    pub group_size_max: usize,
}

impl Default for ShareGroupSettings {
    fn default() -> Self {
        let number = |name, default, bounds| GroupNumber { name, default, bounds };
        Self {
            session_timeout_ms: number("share.session.timeout.ms", 45_000, 45_000..=60_000),
            heartbeat_interval_ms: number("share.heartbeat.interval.ms", 5_000, 5_000..=15_000),
            assignment_interval_ms: number("share.assignment.interval.ms", 1_000, 0..=15_000),
            record_lock_duration_ms: number(
                "share.record.lock.duration.ms",
                30_000,
                15_000..=60_000,
            ),
            delivery_count_limit: number("share.delivery.count.limit", 5, 2..=10),
            partition_max_record_locks: number(
                "share.partition.max.record.locks",
                2_000,
                100..=4_000,
            ),
            group_size_max: 200,
        }
    }
}

/// The broker settings for streams groups. The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupSettings {
    /// `streams.session.timeout.ms`.
    pub session_timeout_ms: GroupNumber,
    /// `streams.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: GroupNumber,
    /// `streams.initial.rebalance.delay.ms`: how long a new group waits for more members before its
    /// first assignment.
    pub initial_rebalance_delay_ms: GroupNumber,
    /// `streams.assignment.interval.ms`: the shortest time between two assignments.
    pub assignment_interval_ms: GroupNumber,
    /// `streams.num.standby.replicas`.
    pub standby_replicas: GroupNumber,
    /// `streams.num.warmup.replicas`.
    pub warmup_replicas: GroupNumber,
    /// `streams.task.offset.interval.ms`: how often members report how far they have restored states.
    pub task_offset_interval_ms: GroupNumber,
    /// `streams.acceptable.recovery.lag`.
    pub acceptable_recovery_lag: GroupNumber<i64>,
    /// `group.streams.rack.aware.assignment.tags`.
    pub rack_aware_assignment_tags: Vec<String>,
    /// `group.streams.max.size`.
    pub group_size_max: usize,
}

impl Default for StreamsGroupSettings {
    fn default() -> Self {
        let number = |name, default, bounds| GroupNumber { name, default, bounds };
        Self {
            session_timeout_ms: number("streams.session.timeout.ms", 45_000, 45_000..=60_000),
            heartbeat_interval_ms: number("streams.heartbeat.interval.ms", 5_000, 5_000..=15_000),
            initial_rebalance_delay_ms: number(
                "streams.initial.rebalance.delay.ms",
                3_000,
                0..=i32::MAX,
            ),
            assignment_interval_ms: number("streams.assignment.interval.ms", 1_000, 0..=15_000),
            standby_replicas: number("streams.num.standby.replicas", 0, 0..=2),
            warmup_replicas: number("streams.num.warmup.replicas", 2, 0..=20),
            task_offset_interval_ms: number(
                "streams.task.offset.interval.ms",
                60_000,
                15_000..=i32::MAX,
            ),
            acceptable_recovery_lag: GroupNumber {
                name: "streams.acceptable.recovery.lag",
                default: 10_000,
                bounds: 0..=i64::MAX,
            },
            rack_aware_assignment_tags: Vec::new(),
            group_size_max: usize::MAX,
        }
    }
}

impl StreamsGroupSettings {
    /// `streams.rack.aware.assignment.tags` of a group, or the broker's default.
    pub(crate) fn tags(&self, image: &Image, group: &str) -> Vec<String> {
        match own_text(image, group, "streams.rack.aware.assignment.tags") {
            Some(own) => names(own),
            None => self.rack_aware_assignment_tags.clone(),
        }
    }
}

/// The names in a comma-separated list.
#[must_use]
pub fn names(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

fn own_text<'a>(image: &'a Image, group: &str, name: &str) -> Option<&'a str> {
    let resource = ConfigResource { kind: ResourceType::Group, name: group.into() };
    image.configs.value(&resource, name)
}

pub(crate) fn own_number<N: FromStr>(image: &Image, group: &str, name: &str) -> Option<N> {
    own_text(image, group, name)?.trim().parse().ok()
}

/// Finds the assignor for an entry of `group.consumer.assignors`: a short name or Kafka's class
/// name.
#[must_use]
pub fn assignor(entry: &str) -> Option<&'static str> {
    let class = entry.strip_prefix("org.apache.kafka.coordinator.group.assignor.");
    let name = class.and_then(|class| class.strip_suffix("Assignor")).unwrap_or(entry);
    ASSIGNORS.iter().find(|known| known.eq_ignore_ascii_case(name)).copied()
}

/// Whether an entry of `group.share.assignors` is the assignor of share groups: `simple` or Kafka's
/// class name.
#[must_use]
pub fn is_share_assignor(entry: &str) -> bool {
    entry.eq_ignore_ascii_case("simple")
        || entry == "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"
}

/// Whether an entry of `group.streams.assignors` is the assignor of streams groups: `sticky` or
/// Kafka's class name.
#[must_use]
pub fn is_streams_assignor(entry: &str) -> bool {
    entry.eq_ignore_ascii_case("sticky")
        || entry == "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"
}

#[cfg(test)]
mod tests {
    use kalda_metadata::Delta;
    use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

    use super::*;

    #[test]
    fn group_timeouts_are_clamped_to_the_limits_of_the_broker() {
        let settings = GroupSettings::default();
        let of = |name: &str, value: &str| {
            let mut delta = Delta::from(Image::default());
            let record = ConfigRecord {
                resource_type: ResourceType::Group as i8,
                resource_name: "g".to_owned(),
                name: name.to_owned(),
                value: Some(value.to_owned()),
            };
            delta.replay(&MetadataRecord::Config(record)).unwrap();
            let image = delta.image();
            let times = |id| {
                (settings.session_timeout_ms(image, id), settings.heartbeat_interval_ms(image, id))
            };
            (times("g"), times("other"))
        };
        let defaults = (45_000, 5_000);
        assert_eq!(of("consumer.session.timeout.ms", "50000"), ((50_000, 5_000), defaults));
        assert_eq!(of("consumer.heartbeat.interval.ms", "7000"), ((45_000, 7_000), defaults));
        // The broker's limits may have changed after the group setting.
        assert_eq!(of("consumer.session.timeout.ms", "90000"), ((60_000, 5_000), defaults));
    }

    #[test]
    fn assignors_are_found_by_short_name_or_class() {
        assert_eq!(assignor("range"), Some("range"));
        let class = "org.apache.kafka.coordinator.group.assignor.UniformAssignor";
        assert_eq!(assignor(class), Some("uniform"));
        assert_eq!(assignor("com.example.Mine"), None);
    }
}
