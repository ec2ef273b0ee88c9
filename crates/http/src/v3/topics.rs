//! Topics, partitions, replicas and reassignments in v3.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use kalda_client::OffsetSpec;
use kalda_client::admin::{NewTopic, PartitionDescription, ResourceKind, TopicDescription};
use kalda_inspect::polling::Polling;
use serde::Deserialize;
use serde_json::Value;

use super::configs::Change;
use super::{Resource, list, list_or_one};
use crate::call::{self, Call, Reply};
use crate::failure::{Failure, code};
use crate::json::{self, no_content, ok};

const TOPIC: &str = "KafkaTopic";
const PARTITION: &str = "KafkaPartition";
pub(super) const REPLICA: &str = "KafkaReplica";
/// How long a change is looked for. Brokers learn of it after the controller.
const CHANGE_WAIT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Creation {
    topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    replicas_assignments: Option<BTreeMap<usize, Vec<i32>>>,
    configs: Option<Vec<Change>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
struct Growth {
    partitions_count: i32,
}

/// What a topic's object says about it.
struct Shape {
    name: String,
    is_internal: bool,
    partitions: usize,
    replicas: usize,
}

impl From<TopicDescription> for Shape {
    fn from(TopicDescription { name, is_internal, partitions, .. }: TopicDescription) -> Self {
        let replicas = partitions.first().map_or(0, |first| first.replicas.len());
        Self { name, is_internal, partitions: partitions.len(), replicas }
    }
}

pub(crate) async fn all(call: Call<'_>) -> Reply {
    let mut data = Vec::new();
    for topic in call.admin().describe_all_topics().await?.into_iter().filter(|it| !it.is_internal)
    {
        data.push(object(&call, topic.into()).await?);
    }
    list(&call, TOPIC, data)
}

pub(crate) async fn one(call: Call<'_>) -> Reply {
    ok(&object(&call, call.topic().await?.into()).await?)
}

pub(crate) async fn create(mut call: Call<'_>) -> Reply {
    let wanted: Creation = call.body().await?;
    let assignments = wanted.replicas_assignments.unwrap_or_default();
    if !assignments.keys().copied().eq(0..assignments.len()) {
        let why = "replicas_assignments must name the partitions from 0 on, without a gap.";
        return Err(Failure::new(code::KAFKA_REFUSES, why));
    }
    let configs = wanted.configs.into_iter().flatten();
    let topic = NewTopic {
        name: wanted.topic_name,
        partitions: wanted.partitions_count,
        replication_factor: wanted.replication_factor,
        assignments: assignments.into_values().collect(),
        configs: configs.filter_map(|it| Some((it.name.clone(), it.text()?))).collect(),
    };
    let is_check = wanted.validate_only == Some(true);
    call.admin().create_topic(&topic, is_check).await?;
    let (status, found) = match is_check {
        true => (StatusCode::OK, None),
        false => (StatusCode::CREATED, when_visible(&call, &topic.name, 1).await),
    };
    let shape = found.unwrap_or(Shape {
        name: topic.name,
        is_internal: false,
        partitions: topic.partitions.map_or(topic.assignments.len(), |count| count.max(0) as usize),
        replicas: topic.replication_factor.map_or(0, |factor| factor.max(0) as usize),
    });
    Ok(json::response(status, &object(&call, shape).await?))
}

pub(crate) async fn grow(mut call: Call<'_>) -> Reply {
    let Growth { partitions_count } = call.body().await?;
    let shape =
        Shape { partitions: partitions_count.max(0) as usize, ..call.topic().await?.into() };
    call.admin().create_partitions(&shape.name, partitions_count, &[]).await?;
    when_visible(&call, &shape.name, shape.partitions).await;
    call.account.producers.forget();
    ok(&object(&call, shape).await?)
}

pub(crate) async fn delete(call: Call<'_>) -> Reply {
    call.admin().delete_topic(call.name("topic")).await?;
    call.account.producers.forget();
    no_content()
}

/// The topic, once it has this many partitions. `None` if the user may not describe it.
async fn when_visible(call: &Call<'_>, name: &str, partitions: usize) -> Option<Shape> {
    let wait = Polling::start();
    while wait.waited() < CHANGE_WAIT {
        match call::describe(&call.admin(), name).await {
            Ok(topic) if topic.partitions.len() >= partitions => return Some(topic.into()),
            Err(failure) if failure.code != code::NO_TOPIC => break,
            _ => wait.pause().await,
        }
    }
    None
}

async fn object(call: &Call<'_>, shape: Shape) -> Result<Value, Failure> {
    let topic = Resource::cluster(call).child("topic", &shape.name);
    let operations = match call.parsed("include_authorized_operations")? {
        Some(true) => call.admin().allowed_operations(ResourceKind::Topic, &shape.name).await?,
        _ => Vec::new(),
    };
    let fields = vec![
        ("topic_name", shape.name.into()),
        ("is_internal", shape.is_internal.into()),
        ("replication_factor", shape.replicas.into()),
        ("partitions_count", shape.partitions.into()),
        ("partitions", topic.link_to("partitions")),
        ("configs", topic.link_to("configs")),
        ("partition_reassignments", topic.link_to("partitions/-/reassignment")),
        ("authorized_operations", operations.iter().map(|operation| operation.name()).collect()),
    ];
    Ok(topic.object(TOPIC, fields))
}

pub(crate) async fn partitions(call: Call<'_>) -> Reply {
    let (cluster, topic) = (Resource::cluster(&call), call.topic().await?);
    let object = |described: &PartitionDescription| {
        let partition = cluster.partition(&topic.name, described.index);
        let mut fields = place(&topic.name, described.index);
        fields
            .extend(described.leader.map(|id| ("leader", partition.child("replica", &id).link())));
        fields.extend(["replicas", "reassignment"].map(|name| (name, partition.link_to(name))));
        partition.object(PARTITION, fields)
    };
    let data = topic.partitions.iter().map(object).collect();
    list_or_one(&call, PARTITION, &[("partition", "partition_id")], data)
}

pub(crate) async fn offsets(call: Call<'_>) -> Reply {
    let (topic, index) = (call.name("topic"), call.partition().await?.index);
    let mut fields = place(topic, index);
    for (name, spec) in
        [("earliest_offset", OffsetSpec::Earliest), ("latest_offset", OffsetSpec::Latest)]
    {
        fields.push((name, call.offset(index, spec).await?.into()));
    }
    let offsets = Resource::cluster(&call).partition(topic, index).part("offset");
    ok(&offsets.object("KafkaPartitionWithOffsets", fields))
}

pub(crate) async fn replicas(call: Call<'_>) -> Reply {
    let (cluster, partition) = (Resource::cluster(&call), call.partition().await?);
    let data =
        partition.replicas.iter().map(|id| replica(&cluster, call.name("topic"), &partition, *id));
    list_or_one(&call, REPLICA, &[("broker", "broker_id")], data.collect())
}

pub(super) fn replica(
    cluster: &Resource,
    topic: &str,
    of: &PartitionDescription,
    broker: i32,
) -> Value {
    let mut fields = place(topic, of.index);
    fields.extend([
        ("broker_id", broker.into()),
        ("is_leader", (of.leader == Some(broker)).into()),
        ("is_in_sync", of.isr.contains(&broker).into()),
        ("broker", cluster.child("broker", &broker).link()),
    ]);
    cluster.partition(topic, of.index).child("replica", &broker).object(REPLICA, fields)
}

pub(crate) async fn reassignments(call: Call<'_>) -> Reply {
    const KIND: &str = "KafkaReassignment";
    let cluster = Resource::cluster(&call);
    let mut all = call.admin().reassignments().await?;
    all.retain(|at, _| call.named("topic").is_none_or(|topic| topic == &*at.topic));
    let data = all.into_iter().map(|(at, moving)| {
        let partition = cluster.partition(&at.topic, at.partition);
        let mut fields = place(&at.topic, at.partition);
        fields.extend([
            ("adding_replicas", moving.adding.into()),
            ("removing_replicas", moving.removing.into()),
            ("replicas", partition.link_to("replicas")),
        ]);
        partition.part("reassignment").object(KIND, fields)
    });
    list_or_one(&call, KIND, &[("partition", "partition_id")], data.collect())
}

/// The fields that name a partition.
pub(super) fn place(topic: &str, partition: i32) -> Vec<(&'static str, Value)> {
    vec![("topic_name", topic.into()), ("partition_id", partition.into())]
}
