//! The settings of one share group.

use std::collections::HashMap;

use kalda_coordinator::share::partition::ShareSettings as PartitionSettings;
use kalda_extensions::state::queue::Pauses;
use kalda_metadata::config::ShareStart;
use kalda_metadata::{ConfigResource, Image, ResourceType};
use kalda_model::Offset;
use kalda_partitions::hosted::Isolation;
use parking_lot::Mutex;

use crate::coordinators::Coordinators;
use crate::node::Node;

/// The group setting that names the dead letter topic.
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The first `share.version` with dead letters.
pub(super) const DEAD_LETTERS: i16 = 2;

/// The settings of one group.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct GroupRules {
    pub(crate) partition: PartitionSettings,
    /// `share.auto.offset.reset`.
    pub(crate) start: ShareStart,
    /// `share.isolation.level`.
    pub(crate) isolation: Isolation,
    /// `share.renew.acknowledge.enable`.
    pub(crate) may_renew: bool,
    /// `kalda.share.deliver.at.enable`.
    pub(crate) has_delayed_records: bool,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub(crate) copies_dead_letters: bool,
    /// `kalda.share.paused`.
    pub(crate) is_paused: bool,
    /// `kalda.share.jobs.per.second`.
    pub(crate) rate: Option<f64>,
}

/// The rules of the groups that were used since the last change of the metadata, and the end of the
/// metadata log at that change.
pub(crate) type KnownRules = Mutex<(Offset, HashMap<String, GroupRules>)>;

/// The most groups whose rules are known. Clients choose the names, so they must not use up the memory.
const KNOWN_MAX: usize = 10_000;

impl GroupRules {
    /// The rules of a group. Every request needs them.
    pub(crate) fn of(coordinators: &Coordinators, image: &Image, group: &str) -> Self {
        let mut known = coordinators.share_groups.rules.lock();
        let (end, by_group) = &mut *known;
        if *end != image.end_offset || by_group.len() >= KNOWN_MAX {
            *end = image.end_offset;
            by_group.clear();
        }
        if let Some(rules) = by_group.get(group) {
            return *rules;
        }
        let rules = Self::read(&coordinators.node, image, group);
        by_group.insert(group.to_owned(), rules);
        rules
    }

    fn read(node: &Node, image: &Image, group: &str) -> Self {
        let numbers = &node.config.settings.groups.share;
        let resource = ConfigResource { kind: ResourceType::Group, name: group.into() };
        let text = |name: &str| image.configs.value(&resource, name).map(str::trim);
        let is = |name: &str, value: &str| {
            text(name).is_some_and(|text| text.eq_ignore_ascii_case(value))
        };
        let start = text("share.auto.offset.reset").unwrap_or("latest");
        let deliveries_max = numbers.delivery_count_limit.of_share_group(image, group);
        let is_queue = image.is_queue(group);
        let is_committed = text("share.isolation.level") == Some("read_committed");
        Self {
            partition: PartitionSettings {
                lock_ms: numbers.record_lock_duration_ms.of_share_group(image, group),
                deliveries_max: i16::try_from(deliveries_max).unwrap_or(i16::MAX),
                unfinished_max: numbers.partition_max_record_locks.of(image, group).into(),
                has_dead_letters: dead_letter_topic(image, group).is_some(),
                release_delay_ms: text("kalda.share.release.delay.ms")
                    .and_then(|text| text.parse().ok())
                    .unwrap_or(0),
                pauses: text("kalda.share.retry.pauses")
                    .and_then(|text| Pauses::parse(text).ok())
                    .unwrap_or_default(),
                is_ordered: is("kalda.share.order.by.key", "true"),
                stores_marks: super::stores_marks(image),
                is_queue,
            },
            start: ShareStart::named(start).unwrap_or(ShareStart::Latest),
            isolation: match is_committed {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            may_renew: !is("share.renew.acknowledge.enable", "false"),
            has_delayed_records: text("kalda.share.deliver.at.enable")
                .map_or(is_queue, |text| text.eq_ignore_ascii_case("true")),
            is_paused: is("kalda.share.paused", "true"),
            rate: text("kalda.share.jobs.per.second")
                .and_then(|text| text.parse().ok())
                .filter(|rate| *rate > 0.0),
            copies_dead_letters: is("errors.deadletterqueue.copy.record.enable", "true"),
        }
    }
}

/// `errors.deadletterqueue.topic.name` of a group, if it has one.
pub(super) fn dead_letter_topic<'a>(image: &'a Image, group: &str) -> Option<&'a str> {
    let resource = ConfigResource { kind: ResourceType::Group, name: group.into() };
    let name = image.configs.value(&resource, DEAD_LETTER_TOPIC)?.trim();
    (!name.is_empty() && image.feature("share.version") >= DEAD_LETTERS).then_some(name)
}
