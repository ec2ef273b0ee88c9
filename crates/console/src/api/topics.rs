//! Topics: the list, and one with its partitions, offsets, sizes and settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{ConfigResource, ConfigSource, ResourceKind, TopicDescription};
use kalda_client::{Admin, Error, ListedOffset, OffsetSpec};
use kalda_extensions::conflicts::Feature;
use kalda_inspect::partitions::{Replicas, moves};
use kalda_inspect::usage::Survey;
use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_operations::kinds::{self, Kind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::kinds::summary;
use super::settings::entry_json;
use super::{Call, Failure};

/// The maximum number of partitions in one response of a broker.
const PARTITIONS_AT_ONCE: i32 = 2_000;
/// How long a page waits for one of several brokers.
pub(super) const PATIENCE: Duration = Duration::from_secs(3);

/// The part of a change that names the topic on the user's page.
#[derive(Deserialize)]
struct Seen {
    id: Option<String>,
}

/// The topic with this name.
pub(super) async fn find(call: &Call<'_>, topic: &str) -> Result<TopicDescription, Failure> {
    match call.admin().describe_topic(&topic.into(), PARTITIONS_AT_ONCE).await {
        Err(Error::InvalidArgument(_)) => {
            Err(Failure::missing(&format!("There is no topic {topic}.")))
        }
        found => Ok(found?),
    }
}

/// The topic that a request changes. Fails if the request has the `id` of an earlier topic with this name.
pub(super) async fn to_change(call: &Call<'_>, topic: &str) -> Result<TopicDescription, Failure> {
    call.check_changes()?;
    let (Seen { id }, found) = (call.input()?, find(call, topic).await?);
    match id.is_none_or(|id| id == found.id.to_string()) {
        true => Ok(found),
        false => Err(Failure::missing("this topic was deleted; another one has its name now")),
    }
}

/// `GET /api/topics`
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let topics = admin.describe_all_topics().await?;
    let (survey, kinds, moves) = tokio::join!(
        Survey::take(&admin, None, PATIENCE),
        kinds::all(&admin),
        moves(&admin, &topics)
    );
    // The list matters most while a broker fails.
    let (survey, kinds) = (survey.unwrap_or_default(), kinds.unwrap_or_default());
    // An emptied topic still has a segment, so only its offsets tell.
    let filled = match call.parameters.text("offsets") {
        Some(_) => with_records(&admin.with_timeout(PATIENCE), &topics).await.ok(),
        None => None,
    };
    let mut unknown = BTreeSet::new();
    let rows = topics.iter().map(|topic| {
        let (kind, usage, partitions) = (kinds.get(&topic.name), survey.of(topic), &topic.partitions);
        unknown.extend(usage.unknown);
        json!({
            "name": topic.name,
            "isInternal": topic.is_internal || kinds::is_internal(&topic.name),
            "kind": kind.map(summary),
            "partitions": partitions.len(),
            "replicas": partitions.iter().map(|it| it.replicas.len()).max(),
            "leaderless": partitions.iter().filter(|it| it.leader.is_none()).count(),
            "silent": partitions.iter().filter_map(|partition| partition.leader).filter(|leader| survey.lacks(*leader)).count(),
            "underReplicated": partitions.iter().filter(|it| Replicas::of(&topic.name, it, &moves).is_under_replicated()).count(),
            "size": usage.size,
            "isEmpty": filled.as_ref().map(|filled| !filled.contains(&*topic.name)),
            "lastWrite": usage.last_write,
            "unusedMs": usage.unused_ms,
            "idleMs": usage.idle_ms,
        })
    });
    let rows = Vec::from_iter(rows);
    Ok(json!({ "topics": rows, "unknown": unknown }))
}

/// What the leaders of a tiered topic report, by partition. Empty if the user may not see it.
async fn tiered(admin: &Admin, topic: &TopicDescription) -> BTreeMap<i32, Value> {
    let led: BTreeSet<_> =
        topic.partitions.iter().filter_map(|it| Some((it.leader?, it.index))).collect_tree();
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
    .collect_tree()
}

/// `GET /api/topics/{topic}`
pub(super) async fn describe(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let (admin, described) = (call.admin(), find(call, topic).await?);
    let (resource, brief) = (ConfigResource::topic(topic), admin.with_timeout(PATIENCE));
    let all =
        described.partitions.iter().map(|partition| TopicPartition::new(topic, partition.index));
    let all = Vec::from_iter(all);
    // The client learns the leaders from this.
    admin.describe_topics(&[topic.to_owned()]).await?;
    let (starts, ends, settings, survey, allowed) = tokio::join!(
        brief.list_offsets_of_leaders(&all, OffsetSpec::Earliest),
        brief.list_offsets_of_leaders(&all, OffsetSpec::Latest),
        admin.describe_configs(&resource),
        Survey::take(&admin, Some(topic), PATIENCE),
        admin.allowed_operations(ResourceKind::Topic, topic),
    );
    let sizes = survey.unwrap_or_default().of(&described).sizes;
    let values =
        settings.iter().flatten().filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
    let kind = Kind::with(values.collect_tree());
    let tiered = match kind.has(Feature::Tier) && !kind.has(Feature::View) {
        true => tiered(&brief, &described).await,
        false => BTreeMap::new(),
    };
    let partitions = described.partitions.iter().map(|it| {
        let name = TopicPartition::new(topic, it.index);
        let offset = |listed: &BTreeMap<_, Result<ListedOffset, _>>| {
            Some(listed.get(&name)?.as_ref().ok()?.offset?.0)
        };
        json!({
            "partition": it.index,
            "leader": it.leader,
            "replicas": it.replicas,
            "isr": it.isr,
            "start": offset(&starts),
            "end": offset(&ends),
            "size": sizes.get(&it.index),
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

/// The topics that have records, or may have some.
async fn with_records(
    admin: &kalda_client::Admin,
    topics: &[TopicDescription],
) -> kalda_client::Result<BTreeSet<String>> {
    let all = Vec::from_iter(topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|own| (TopicPartition::new(&*topic.name, own.index), own.leader))
    }));
    let led = |spec| {
        all.iter()
            .filter(|(_, leader)| leader.is_some())
            .map(|(at, _)| (at.clone(), spec))
            .collect()
    };
    let (starts, ends) = (
        admin.list_offsets(&led(OffsetSpec::Earliest)).await?,
        admin.list_offsets(&led(OffsetSpec::Latest)).await?,
    );
    let is_empty = |at| matches!((starts.get(at), ends.get(at)), (Some(Ok(start)), Some(Ok(end))) if start.offset == end.offset);
    Ok(all.iter().filter(|(at, _)| !is_empty(at)).map(|(at, _)| at.topic.to_string()).collect())
}
