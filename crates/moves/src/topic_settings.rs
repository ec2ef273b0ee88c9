//! Reads the settings of many topics, and tells their own from those that they inherit.

use std::collections::BTreeMap;

use kalda_client::{Admin, ErrorCode};
use kalda_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};

use crate::error::check;
use crate::leaders::any_broker;
use crate::manifest::Settings;
use crate::retries::Retries;
use crate::{Error, Result};

/// With other defaults for these, another cluster could delete or change copied records, or refuse new
/// ones. Retention and compaction work on whole segments, so their size and age count too. How many
/// replicas must have a record, and when it is on disk, is the choice of each cluster.
pub(crate) const EFFECTIVE: &[&str] = &[
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "segment.ms",
    "segment.bytes",
    "message.timestamp.type",
    TIME_LIMITS[0],
    TIME_LIMITS[1],
    "max.message.bytes",
    "compression.type",
];
/// These count only if an operator has chosen them, for the topic or for the brokers.
const EFFECTIVE_IF_SET: &[&str] = &[
    "retention.min.ms",
    "segment.jitter.ms",
    "segment.index.bytes",
    "index.interval.bytes",
    "max.decompressed.message.bytes",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
];
const TIME_LIMITS: [&str; 2] =
    ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];
/// Before Kafka 4.0, it stands for each of the [`TIME_LIMITS`] that is missing or unlimited (KIP-937).
const OLD_TIME_LIMIT: &str = "message.timestamp.difference.max.ms";
/// `ConfigResource.Type.TOPIC`, `ConfigSource.TOPIC_CONFIG` and `ConfigSource.DEFAULT_CONFIG`.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const NOT_SET: i8 = 5;
const TOPICS_PER_REQUEST: usize = 500;

#[derive(Default)]
pub(crate) struct TopicSettings {
    pub(crate) own: Settings,
    /// The values that a copy of the topic needs, from any source.
    pub(crate) effective: Settings,
    /// The value of `unclean.leader.election.enable`.
    pub(crate) allows_unclean: bool,
}

impl TopicSettings {
    pub(crate) fn is_compacted(&self) -> bool {
        self.effective.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.effective.get(name)?.trim().parse().ok()
    }

    fn of(configs: Vec<DescribeConfigsResourceResult>) -> Self {
        let (mut settings, mut old_limit) = (Self::default(), None);
        for config in configs {
            let (name, Some(value)) = (config.name, config.value) else { continue };
            if name == OLD_TIME_LIMIT {
                old_limit = Some(value);
                continue;
            }
            settings.allows_unclean |= name == "unclean.leader.election.enable"
                && value.trim().eq_ignore_ascii_case("true");
            if EFFECTIVE.contains(&name.as_str())
                || EFFECTIVE_IF_SET.contains(&name.as_str()) && config.config_source != NOT_SET
            {
                settings.effective.insert(name.clone(), value.clone());
            }
            if config.config_source == SET_ON_TOPIC {
                settings.own.insert(name, value);
            }
        }
        for name in TIME_LIMITS {
            if let Some(limit) = &old_limit
                && settings.number(name).is_none_or(|it| it == i64::MAX)
            {
                settings.own.remove(name);
                settings.effective.insert(name.to_owned(), limit.clone());
            }
        }
        settings
    }
}

/// Whether two clusters mean the same value.
pub(crate) fn is_same(one: &str, other: Option<&String>) -> bool {
    other.is_some_and(|other| kalda_model::is_same_setting(one, other))
}

/// Leaves out topics that the broker does not know.
pub(crate) async fn read(
    admin: &Admin,
    topics: &[String],
) -> Result<BTreeMap<String, TopicSettings>> {
    read_each(admin, topics).await?.into_iter().map(|(name, it)| Ok((name, it?))).collect()
}

/// Like [`read`], with an error of its own for each topic.
pub(crate) async fn read_each(
    admin: &Admin,
    topics: &[String],
) -> Result<BTreeMap<String, Result<TopicSettings>>> {
    let mut all = BTreeMap::new();
    for some in topics.chunks(TOPICS_PER_REQUEST) {
        let resources = some.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.clone(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let describe = || async { Ok::<_, Error>(any_broker(admin).await?.call(&request).await?) };
        for result in Retries::default().repeat(describe).await?.results {
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                continue;
            }
            let subject = format!("the settings of {}", result.resource_name);
            let checked = check(result.error_code, result.error_message);
            let settings = TopicSettings::of(result.configs);
            let read = checked.map(|()| settings).map_err(Error::about(subject));
            all.insert(result.resource_name, read);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_limit_of_an_old_kafka_stands_for_both_new_ones() {
        let limits = |described: &[(&str, &str)]| {
            let entry = |(name, value): &(&str, &str)| DescribeConfigsResourceResult {
                name: (*name).into(),
                value: Some((*value).into()),
                ..Default::default()
            };
            let settings = TopicSettings::of(described.iter().map(entry).collect());
            TIME_LIMITS.map(|name| settings.number(name))
        };
        let [before, after] = TIME_LIMITS;
        assert_eq!(limits(&[(OLD_TIME_LIMIT, "7")]), [Some(7); 2]);
        let mixed = [(OLD_TIME_LIMIT, "7"), (before, "3"), (after, "9223372036854775807")];
        assert_eq!(limits(&mixed), [Some(3), Some(7)]);
    }
}
