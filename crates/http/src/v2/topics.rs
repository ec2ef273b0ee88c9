//! Brokers, topics and partitions in v2.

use kalda_client::OffsetSpec;
use kalda_client::admin::{ConfigResource, PartitionDescription};
use serde_json::{Value, json};

use crate::call::{Call, Reply};
use crate::json::ok;

pub(crate) async fn brokers(call: Call<'_>) -> Reply {
    let ids: Value = call.admin().nodes().await?.iter().map(|node| node.id.0).collect();
    ok(&json!({ "brokers": ids }))
}

pub(crate) async fn list(call: Call<'_>) -> Reply {
    let all = call.admin().list_topics().await?.into_iter();
    ok(&all.filter(|topic| !topic.is_internal).map(|topic| topic.name).collect())
}

pub(crate) async fn topic(call: Call<'_>) -> Reply {
    let topic = call.topic().await?;
    let configs = call.admin().describe_configs(&ConfigResource::topic(&topic.name)).await?;
    let configs: Value = configs.into_iter().map(|entry| (entry.name, entry.value)).collect();
    let partitions: Value = topic.partitions.iter().map(shown).collect();
    ok(&json!({ "name": topic.name, "configs": configs, "partitions": partitions }))
}

pub(crate) async fn partitions(call: Call<'_>) -> Reply {
    ok(&call.topic().await?.partitions.iter().map(shown).collect())
}

pub(crate) async fn partition(call: Call<'_>) -> Reply {
    ok(&shown(&call.partition().await?))
}

pub(crate) async fn offsets(call: Call<'_>) -> Reply {
    let partition = call.partition().await?.index;
    let first = call.offset(partition, OffsetSpec::Earliest).await?;
    let end = call.offset(partition, OffsetSpec::Latest).await?;
    ok(&json!({ "beginning_offset": first, "end_offset": end }))
}

fn shown(partition: &PartitionDescription) -> Value {
    let leader = partition.leader.unwrap_or(-1);
    let replica = |id: &i32| json!({ "broker": id, "leader": *id == leader, "in_sync": partition.isr.contains(id) });
    let replicas: Value = partition.replicas.iter().map(replica).collect();
    json!({ "partition": partition.index, "leader": leader, "replicas": replicas })
}
