//! The checks of settings that must fit together, or that name a class: those of `KafkaConfig.validateValues`,
//! `GroupCoordinatorConfig`, `ShareGroupConfig` and `DynamicBrokerConfig`.
//!
//! A node makes them at its start, and before it passes a change on to the controller.

use std::collections::BTreeMap;

use kalda_metadata::ConfigsImage;
use kalda_metadata::config::{
    ConfigSources, TIER_LIMITS, broker_key, check_tier_limits, topic_key,
};
use kalda_model::BrokerId;

use crate::config::settings::RACK_AWARE_SELECTOR;

/// The first setting of each pair must not exceed the second.
const AT_MOST: [(&str, &str); 7] = [
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("group.share.max.size", "group.share.max.share.sessions"),
    ("group.streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    ("group.streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
    ("group.streams.min.task.offset.interval.ms", "group.streams.task.offset.interval.ms"),
];

/// The defaults `group.KIND.NAME` that must be between `group.KIND.min.NAME` and `group.KIND.max.NAME`, where
/// these exist.
const GROUP_KINDS: [&str; 3] = ["consumer", "share", "streams"];
const GROUP_DEFAULTS: [&str; 6] = [
    "assignment.interval.ms",
    "delivery.count.limit",
    "heartbeat.interval.ms",
    "partition.max.record.locks",
    "record.lock.duration.ms",
    "session.timeout.ms",
];

/// The memory that one thread of the cleaner needs at least.
const CLEANER_BYTES_MIN: i64 = 1 << 20;

/// The settings of a node, and what is wrong with them.
struct Review<'a> {
    values: &'a BTreeMap<String, String>,
    faults: Vec<String>,
}

/// One line for each broken rule. A value of the wrong type breaks none, because it has an error of its own.
pub(crate) fn faults(values: &BTreeMap<String, String>) -> Vec<String> {
    let mut review = Review { values, faults: Vec::new() };
    review.check_classes();
    review.check_logs();
    review.check_tier();
    review.check_connections();
    review.check_groups();
    AT_MOST.into_iter().for_each(|(small, large)| review.check_at_most(small, large));
    review.faults
}

impl Review<'_> {
    /// Plugins are not supported, so only the built-in classes are valid.
    fn check_classes(&mut self) {
        let class = self.text("replica.selector.class");
        if !class.is_empty() && class != RACK_AWARE_SELECTOR {
            self.faults.push(format!(
                "replica.selector.class: `{class}` is not known; leave it empty, so that consumers read from leaders, or set {RACK_AWARE_SELECTOR}"
            ));
        }
        let is_consumer_assignor = |entry: &str| kalda_coordinator::assignor(entry).is_some();
        self.check_assignors("group.consumer.assignors", is_consumer_assignor, "uniform and range");
        self.check_assignors(
            "group.share.assignors",
            kalda_coordinator::is_share_assignor,
            "simple",
        );
        self.check_assignors(
            "group.streams.assignors",
            kalda_coordinator::is_streams_assignor,
            "sticky",
        );
    }

    fn check_assignors(&mut self, name: &str, is_known: fn(&str) -> bool, all: &str) {
        let entries = self.values.get(name).into_iter().flat_map(|listed| listed.split(','));
        if let Some(unknown) = entries.map(str::trim).find(|entry| !is_known(entry)) {
            self.faults.push(format!("{name}: `{unknown}` is not known; Kalda has {all}"));
        }
    }

    fn check_logs(&mut self) {
        let retentions = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
        let retention = retentions.into_iter().find_map(|name| Some((name, self.number(name)?)));
        if let Some((name, 0)) = retention {
            self.faults.push(format!(
                "{name}=0 would delete all records. It must be unlimited (-1), or greater than or equal to 1"
            ));
        }
        for (name, min) in [("log.roll.ms", 1), ("log.roll.jitter.ms", 0)] {
            if self.number(name).is_some_and(|number| number < min) {
                self.faults.push(format!("{name} must be greater than or equal to {min}"));
            }
        }
        let threads = self.number("log.cleaner.threads").unwrap_or(1).max(1);
        let bytes = self.number("log.cleaner.dedupe.buffer.size");
        if bytes.is_some_and(|bytes| bytes / threads <= CLEANER_BYTES_MIN) {
            let text = "log.cleaner.dedupe.buffer.size must be more than 1MB per cleaner thread";
            self.faults.push(text.to_owned());
        }
    }

    fn check_tier(&mut self) {
        if !self.text("remote.log.storage.system.enable").eq_ignore_ascii_case("true") {
            return;
        }
        let (dynamic, static_config) = (&ConfigsImage::default(), self.values);
        let sources = ConfigSources { dynamic, broker: BrokerId::NONE, static_config };
        for names in TIER_LIMITS {
            let number = |name| {
                topic_key(name).and_then(|key| sources.topic(key, None).value?.trim().parse().ok())
            };
            let [Some(total), Some(local), Some(lag)] = names.map(number) else { continue };
            let checked =
                check_tier_limits(names.map(|name| format!("log.{name}")), [total, local, lag]);
            self.faults.extend(checked.err().map(|invalid| invalid.to_string()));
        }
    }

    fn check_connections(&mut self) {
        if self.number("max.connections.per.ip") == Some(0)
            && self.text("max.connections.per.ip.overrides").is_empty()
        {
            let text = "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides is set";
            self.faults.push(text.to_owned());
        }
        if self.number("connections.max.idle.ms").is_some_and(|ms| ms >= 0) {
            self.check_less("connection.failed.authentication.delay.ms", "connections.max.idle.ms");
        }
    }

    fn check_groups(&mut self) {
        let protocols = "group.coordinator.rebalance.protocols";
        if !self.text(protocols).split(',').any(|protocol| protocol.trim() == "classic") {
            self.faults
                .push(format!("{protocols}: Disabling the 'classic' protocol is not supported"));
        }
        for kind in GROUP_KINDS {
            for name in GROUP_DEFAULTS {
                let [min, default, max] =
                    ["min.", "", "max."].map(|end| format!("group.{kind}.{end}{name}"));
                for (small, large) in [(&min, &max), (&min, &default), (&default, &max)] {
                    self.check_at_most(small, large);
                }
            }
            // Otherwise every member would lose its session.
            let [heartbeat, session] = ["heartbeat.interval.ms", "session.timeout.ms"];
            self.check_less(
                &format!("group.{kind}.{heartbeat}"),
                &format!("group.{kind}.{session}"),
            );
        }
    }

    /// The message begins with the setting that is no limit, as in Kafka.
    fn check_at_most(&mut self, small: &str, large: &str) {
        let (Some(low), Some(high)) = (self.number(small), self.number(large)) else { return };
        if low > high {
            self.faults.push(match small.contains(".min.") {
                true => format!(
                    "{large} must be greater than or equal to {small} ({low}), and is {high}"
                ),
                false => {
                    format!("{small} must be less than or equal to {large} ({high}), and is {low}")
                }
            });
        }
    }

    fn check_less(&mut self, small: &str, large: &str) {
        if let Some((low, high)) = self.number(small).zip(self.number(large))
            && low >= high
        {
            self.faults.push(format!("{small} must be less than {large} ({high}), and is {low}"));
        }
    }

    fn text(&self, name: &str) -> &str {
        let given = self.values.get(name).map(String::as_str);
        given.or_else(|| broker_key(name)?.default).unwrap_or_default().trim()
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults_of(settings: &str) -> Vec<String> {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        faults(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn what_kafka_refuses_is_refused_with_the_name_of_the_setting() {
        for settings in [
            "log.retention.hours=0",
            "log.retention.minutes=0 log.retention.hours=1",
            "log.retention.ms=0",
            "log.roll.ms=0",
            "log.roll.jitter.ms=-1",
            "log.cleaner.dedupe.buffer.size=2097152 log.cleaner.threads=2",
            "log.cleaner.min.compaction.lag.ms=2 log.cleaner.max.compaction.lag.ms=1",
            "log.local.retention.ms=7200000 log.retention.hours=1 remote.log.storage.system.enable=true",
            "log.local.retention.bytes=-1 log.retention.bytes=100 remote.log.storage.system.enable=true",
            "log.remote.copy.lag.ms=2 log.local.retention.ms=1 remote.log.storage.system.enable=true",
            "replica.lag.time.max.ms=100",
            "replica.socket.timeout.ms=100",
            "connections.max.idle.ms=0",
            "max.connections.per.ip=0",
            "group.coordinator.rebalance.protocols=consumer",
            "group.consumer.session.timeout.ms=10000",
            "group.consumer.session.timeout.ms=5000 group.consumer.min.session.timeout.ms=1",
            "group.share.record.lock.duration.ms=1000",
            "group.share.partition.max.record.locks=5000",
            "group.share.max.share.sessions=100",
            "group.streams.num.standby.replicas=3",
        ] {
            let (name, faults) = (settings.split('=').next().unwrap(), faults_of(settings));
            assert!(
                matches!(&faults[..], [fault] if fault.contains(name)),
                "{settings}: {faults:?}"
            );
        }
    }

    #[test]
    fn the_neighbours_of_refused_values_are_valid() {
        for settings in [
            "",
            "log.retention.hours=-1",
            "log.local.retention.ms=-1",
            "log.retention.hours=0 log.retention.ms=1",
            "log.local.retention.ms=7200000 log.retention.hours=-1 remote.log.storage.system.enable=true",
            "replica.lag.time.max.ms=100 replica.fetch.wait.max.ms=100",
            "connections.max.idle.ms=-1",
            "max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.1:1",
        ] {
            assert_eq!(faults_of(settings), [""; 0], "{settings}");
        }
    }
}
