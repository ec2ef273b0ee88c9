//! Finds the stored records that a change of the retention would let brokers delete.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kinds::is_internal;
use kalda_client::admin::{ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType};
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_env::{Clock, SystemClock};
use kalda_inspect::usage::Survey;
use kalda_metadata::VIEW_SOURCE;
use kalda_metadata::config::topic_key;
use kalda_model::{CollectTree as _, Tree as _};

use crate::Result;

pub(crate) const KEYS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];
/// Where an operator can set them. An earlier one wins.
const LEVELS: [ConfigSource; 3] =
    [ConfigSource::DynamicTopic, ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker];
/// The message names so many topics.
const NAMED_MAX: usize = 5;
/// How long a broker has to report its sizes.
const PATIENCE: Duration = Duration::from_secs(5);

/// The values of [`KEYS`] that are in effect for a topic.
type Settings = BTreeMap<String, String>;

/// The limits that a change lowers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Lowered {
    /// Compaction can remove a record of any age, which counts as 0.
    age_ms: Option<i64>,
    bytes: Option<i64>,
}

impl Lowered {
    fn of(old: &Settings, new: &Settings) -> Self {
        let has =
            |all: &Settings, policy| all.get(KEYS[0]).is_some_and(|list| list.contains(policy));
        let limit = |all: &Settings, key| {
            all.get(key)?.trim().parse().ok().filter(|limit| has(all, "delete") && *limit >= 0)
        };
        let lower =
            |key| limit(new, key).filter(|new| limit(old, key).is_none_or(|old| *new < old));
        let becomes_compacted = has(new, "compact") && !has(old, "compact");
        Self { age_ms: becomes_compacted.then_some(0).or(lower(KEYS[1])), bytes: lower(KEYS[2]) }
    }
}

/// A sentence about the topics that would lose records, if there are any. `resource` is a topic, a broker or all brokers.
pub(crate) async fn loss(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<Option<String>> {
    let lowered = lowered(admin, resource, changes).await?;
    let mut losing = Vec::new();
    if !lowered.is_empty() {
        let topics = admin.describe_topics(&Vec::from_iter(lowered.keys().cloned())).await?;
        let only = (resource.kind == ResourceType::Topic).then_some(&*resource.name);
        let survey = Survey::take(admin, only, PATIENCE).await?;
        for topic in topics.into_values() {
            let topic = topic?;
            let Lowered { age_ms, bytes } = lowered[&topic.name];
            let sizes = survey.of(&topic).sizes;
            // An unknown size may be too large.
            let is_too_large = bytes.is_some_and(|limit| {
                sizes.len() < topic.partitions.len()
                    || sizes.values().any(|size| *size > limit.unsigned_abs())
            });
            let partitions =
                topic.partitions.iter().map(|one| TopicPartition::new(&*topic.name, one.index));
            if is_too_large || has_older(admin, partitions.collect(), age_ms).await? {
                losing.push(topic.name);
            }
        }
    }
    let others = losing.len().saturating_sub(NAMED_MAX);
    losing.truncate(NAMED_MAX);
    losing.extend((others > 0).then(|| format!("and {others} more topics")));
    let names = losing.join(", ");
    Ok((!names.is_empty())
        .then(|| format!("The brokers would delete stored records of {names} for good.")))
}

/// The topics with a lower limit after the changes.
async fn lowered(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<BTreeMap<String, Lowered>> {
    let (prefix, level) = match resource.kind {
        ResourceType::Topic => ("", ConfigSource::DynamicTopic),
        ResourceType::Broker if resource.name.is_empty() => {
            ("log.", ConfigSource::DynamicDefaultBroker)
        }
        ResourceType::Broker => ("log.", ConfigSource::DynamicBroker),
        _ => return Ok(BTreeMap::new()),
    };
    let changed = BTreeMap::of(changes.iter().filter_map(|change| {
        Some((
            change.name.strip_prefix(prefix).filter(|key| KEYS.contains(key))?,
            change.value.as_deref(),
        ))
    }));
    if changed.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut names = vec![resource.name.clone()];
    if resource.kind == ResourceType::Broker {
        let all = admin.list_topics().await?.into_iter().map(|topic| topic.name);
        names = all.filter(|name| !is_internal(name)).collect();
    }
    let mut all = BTreeMap::new();
    for name in names {
        let entries = admin.describe_configs(&ConfigResource::topic(&name)).await?;
        let is_view = |entry: &ConfigEntry| entry.name == VIEW_SOURCE && entry.source == LEVELS[0];
        let (mut old, mut new) = (Settings::new(), Settings::new());
        for entry in entries.iter().filter(|entry| KEYS.contains(&&*entry.name)) {
            let applies =
                !LEVELS.iter().take_while(|one| **one != level).any(|one| *one == entry.source);
            let value = match changed.get(&*entry.name).filter(|_| applies) {
                Some(value) => value.map(str::to_owned).or_else(|| inherited(entry, level)),
                None => entry.value.clone(),
            };
            old.insert(entry.name.clone(), entry.value.clone().unwrap_or_default());
            new.insert(entry.name.clone(), value.unwrap_or_default());
        }
        let limits = Lowered::of(&old, &new);
        if limits != Lowered::default() && !entries.iter().any(is_view) {
            all.insert(name, limits);
        }
    }
    Ok(all)
}

/// The value that a setting of a topic has without that of `level`.
fn inherited(entry: &ConfigEntry, level: ConfigSource) -> Option<String> {
    let (_, name, value) = entry.synonyms.iter().find(|(source, ..)| *source != level)?;
    // A broker can have its retention in hours or minutes.
    let unit = topic_key(&entry.name)?.synonyms.iter().find(|(known, _)| known == name);
    match (value.as_deref()?.parse::<i64>(), unit) {
        (Ok(number), Some((_, factor))) => Some(number.saturating_mul(*factor).to_string()),
        _ => value.clone(),
    }
}

/// Whether a partition begins with a record above this age. Retention deletes only from the start.
async fn has_older(
    admin: &Admin,
    partitions: Vec<TopicPartition>,
    age_ms: Option<i64>,
) -> Result<bool> {
    let Some(age_ms) = age_ms else { return Ok(false) };
    let limit_ms = SystemClock::new().wall_ms().0.saturating_sub(age_ms);
    let asked = partitions.into_iter().map(|at| (at, OffsetSpec::Timestamp(0))).collect_tree();
    for first in admin.list_offsets(&asked).await?.into_values() {
        let first = first?;
        if first.offset.is_some() && first.timestamp <= limit_ms {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_counts_if_it_is_lower_and_its_policy_applies() {
        let settings = |text: &str| {
            Settings::from_iter(
                KEYS.map(String::from).into_iter().zip(text.split(' ').map(String::from)),
            )
        };
        for (old, new, age_ms, bytes) in [
            ("delete 9 -1", "delete 5 -1", Some(5), None),
            ("delete 5 7", "delete -1 8", None, None),
            ("delete -1 -1", "delete 9 7", Some(9), Some(7)),
            ("compact 9 -1", "compact 5 1", None, None),
            ("compact 9 -1", "compact,delete 9 -1", Some(9), None),
            ("delete 9 -1", "compact 9 -1", Some(0), None),
        ] {
            assert_eq!(
                Lowered::of(&settings(old), &settings(new)),
                Lowered { age_ms, bytes },
                "{old} to {new}"
            );
        }
    }
}
