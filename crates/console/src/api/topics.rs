//! Topics: the list, and one with its partitions, offsets, sizes and settings.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{ConfigResource, ConfigSource, ResourceKind, TopicDescription, TopicRef};
use kalda_client::{Admin, OffsetSpec};
use kalda_extensions::conflicts::Feature;
use kalda_inspect::partitions::{Replicas, moves};
use kalda_model::{BrokerId, TopicPartition};
use kalda_moves::kinds::{self, Kind};
use serde_json::{Value, json};

use super::kinds::summary;
use super::settings::entry_json;
use super::{Call, Failure};

/// The maximum number of partitions in one response of a broker.
pub(super) const PARTITIONS_AT_ONCE: i32 = 2_000;

/// `GET /api/topics`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let topics = admin.describe_all_topics().await?;
    let (sizes, kinds) = tokio::join!(sizes(&admin, &topics), kinds::all(&admin));
    let moves = moves(&admin, &topics).await;
    // The list matters most while a broker fails.
    let kinds = kinds.unwrap_or_default();
    let rows = topics.iter().map(|topic| {
        let kind = kinds.get(&topic.name);
        let has_size = sizes.is_some() && !kind.is_some_and(|it| it.has(Feature::View));
        let partitions = &topic.partitions;
        let size = |index| sizes.as_ref()?.get(&TopicPartition::new(topic.name.as_str(), index));
        let known: Vec<i64> = partitions.iter().filter_map(|it| size(it.index)).copied().collect();
        json!({
            "name": topic.name,
            "isInternal": topic.is_internal || kinds::is_internal(&topic.name),
            "kind": kind.map(summary),
            "partitions": partitions.len(),
            "replicas": partitions.iter().map(|it| it.replicas.len()).max(),
            "leaderless": partitions.iter().filter(|it| it.leader.is_none()).count(),
            "underReplicated": partitions.iter().filter(|it| Replicas::of(&topic.name, it, &moves).is_under_replicated()).count(),
            "size": has_size.then(|| known.iter().sum::<i64>()),
        })
    });
    Ok(json!({ "topics": rows.collect::<Vec<_>>() }))
}

/// The size of each partition on its leader. `None` if the user may not see it.
async fn sizes(
    admin: &Admin,
    topics: &[TopicDescription],
) -> Option<BTreeMap<TopicPartition, i64>> {
    let mut leaders: BTreeMap<TopicPartition, i32> = BTreeMap::new();
    for topic in topics {
        let led = topic.partitions.iter().filter_map(|it| Some((it.index, it.leader?)));
        leaders.extend(led.map(|(at, by)| (TopicPartition::new(topic.name.as_str(), at), by)));
    }
    let mut brokers: Vec<BrokerId> = leaders.values().copied().map(BrokerId).collect();
    brokers.sort();
    brokers.dedup();
    let directories = admin.describe_log_dirs(&brokers).await.ok()?;
    let mut sizes = BTreeMap::new();
    for (broker, directories) in directories {
        for replica in directories.into_iter().flat_map(|directory| directory.replicas) {
            if !replica.is_future && leaders.get(&replica.partition) == Some(&broker.0) {
                sizes.insert(replica.partition, replica.size);
            }
        }
    }
    Some(sizes)
}

/// What the leaders of a tiered topic report, by partition. Empty if the user may not see it.
async fn tiered(admin: &Admin, topic: &TopicDescription) -> BTreeMap<i32, Value> {
    let led: BTreeSet<_> =
        topic.partitions.iter().filter_map(|it| Some((it.leader?, it.index))).collect();
    let mut leaders: Vec<_> = led.iter().map(|(leader, _)| BrokerId(*leader)).collect();
    leaders.dedup();
    let replicas = admin.describe_tiered_replicas(&leaders).await.unwrap_or_default().into_iter();
    let own = replicas.filter(|it| {
        *it.partition.topic == *topic.name && led.contains(&(it.broker.0, it.partition.partition))
    });
    own.map(|it| {
        let tier =
            json!({ "size": it.tiered_size, "copyLag": it.copy_lag, "error": it.copy_error });
        (it.partition.partition, tier)
    })
    .collect()
}

/// `GET /api/topics/{topic}`
pub(super) async fn describe(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let admin = call.admin();
    let name = TopicRef::Name(topic.to_owned());
    let described = admin.describe_topic(&name, PARTITIONS_AT_ONCE).await?;
    let all = |spec: OffsetSpec| {
        let led = described.partitions.iter().filter(|it| it.leader.is_some());
        led.map(|it| (TopicPartition::new(topic, it.index), spec)).collect::<BTreeMap<_, _>>()
    };
    let (earliest, latest) = (all(OffsetSpec::Earliest), all(OffsetSpec::Latest));
    let resource = ConfigResource::topic(topic);
    let topics = [described.clone()];
    let (starts, ends, settings, sizes, allowed) = tokio::join!(
        admin.list_offsets(&earliest),
        admin.list_offsets(&latest),
        admin.describe_configs(&resource),
        sizes(&admin, &topics),
        admin.allowed_operations(ResourceKind::Topic, topic),
    );
    let (starts, ends) = (starts?, ends?);
    let values =
        settings.iter().flatten().filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
    let kind = Kind::with(values.collect());
    // The logs of a view are empty.
    let sizes = sizes.filter(|_| !kind.has(Feature::View));
    let tiered = match kind.has(Feature::Tier) && !kind.has(Feature::View) {
        true => tiered(&admin, &described).await,
        false => BTreeMap::new(),
    };
    let partitions = described.partitions.iter().map(|it| {
        let name = TopicPartition::new(topic, it.index);
        let offset = |listed: &BTreeMap<TopicPartition, kalda_client::Result<_>>| {
            let listed: &kalda_client::ListedOffset = listed.get(&name)?.as_ref().ok()?;
            listed.offset.map(|offset| offset.0)
        };
        json!({
            "partition": it.index,
            "leader": it.leader,
            "replicas": it.replicas,
            "isr": it.isr,
            "start": offset(&starts),
            "end": offset(&ends),
            "size": sizes.as_ref().and_then(|sizes| sizes.get(&name)),
            "tier": tiered.get(&it.index),
        })
    });
    let names: Vec<String> =
        settings.iter().flatten().map(|it| it.name.clone()).filter(|it| kind.takes(it)).collect();
    let allowed: Vec<&str> = allowed?.iter().map(|operation| operation.name()).collect();
    let settings = settings.map_or_else(
        |error| json!({ "error": error.to_string() }),
        |all| {
            let changed = all.iter().filter(|it| it.source != ConfigSource::Default);
            changed.map(entry_json).collect()
        },
    );
    Ok(json!({
        "name": described.name,
        "id": described.id.to_string(),
        "isInternal": described.is_internal || kinds::is_internal(topic),
        "partitions": partitions.collect::<Vec<_>>(),
        "settings": settings,
        "settingNames": names,
        "allowed": allowed,
    }))
}
