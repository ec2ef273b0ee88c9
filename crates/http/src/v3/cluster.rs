//! The cluster and its brokers in v3.

use kalda_client::Node;
use serde_json::Value;

use super::{Resource, list, list_or_one, missing, topics};
use crate::call::{Call, Reply};
use crate::failure::Failure;
use crate::json::ok;

const BROKER: &str = "KafkaBroker";

pub(crate) async fn clusters(call: Call<'_>) -> Reply {
    const KIND: &str = "KafkaCluster";
    let cluster = Resource::cluster(&call);
    let controller = call.admin().describe_cluster().await?.controller;
    let mut fields = vec![
        ("acls", cluster.link_to("acls")),
        ("brokers", cluster.link_to("brokers")),
        ("broker_configs", cluster.link_to("broker-configs")),
        ("consumer_groups", cluster.link_to("consumer-groups")),
        ("topics", cluster.link_to("topics")),
        ("partition_reassignments", cluster.link_to("topics/-/partitions/-/reassignment")),
    ];
    fields.extend(controller.map(|id| ("controller", cluster.child("broker", &id).link())));
    let object = cluster.object(KIND, fields);
    if call.named("cluster").is_some() { ok(&object) } else { list(&call, KIND, vec![object]) }
}

pub(crate) async fn brokers(call: Call<'_>) -> Reply {
    let cluster = Resource::cluster(&call);
    let object = |node: Node| {
        let broker = cluster.child("broker", &node.id);
        let address = call.api.node.address_of(node.id);
        let (host, port) = address.map(|address| (address.host, address.port)).unzip();
        let fields = vec![
            ("broker_id", node.id.0.into()),
            ("host", host.into()),
            ("port", port.into()),
            ("rack", node.rack.into()),
            ("configs", broker.link_to("configs")),
            ("partition_replicas", broker.link_to("partition-replicas")),
        ];
        broker.object(BROKER, fields)
    };
    let data = call.admin().nodes().await?.into_iter().map(object).collect();
    list_or_one(&call, BROKER, &[("broker", "broker_id")], data)
}

pub(crate) async fn replicas(call: Call<'_>) -> Reply {
    let (cluster, broker) = (Resource::cluster(&call), broker(&call).await?);
    let mut data: Vec<Value> = Vec::new();
    for topic in call.admin().describe_all_topics().await? {
        let hosted = topic.partitions.iter().filter(|it| it.replicas.contains(&broker));
        data.extend(hosted.map(|it| topics::replica(&cluster, &topic.name, it, broker)));
    }
    list(&call, topics::REPLICA, data)
}

/// The broker of the path, if it exists.
pub(super) async fn broker(call: &Call<'_>) -> Result<i32, Failure> {
    let nodes = call.admin().nodes().await?;
    let id = call.number("broker")?.filter(|id| nodes.iter().any(|node| node.id.0 == *id));
    id.ok_or_else(|| missing(BROKER))
}
