//! The descriptors and plans of JulieOps with its default settings: `TopologyCustomDeserializer` and
//! `AclsBindingsBuilder` of <https://github.com/kafka-ops/julie>.

use kalda_client::admin::QuotaPart;
use kalda_security::CLUSTER_NAME;
use kalda_security::Operation::{
    All, Create, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
};
use kalda_security::ResourceKind::{Cluster, Group, Topic, TransactionalId};

use super::{Converted, at, is_true};
use crate::commands::cluster_file::document::Node;
use crate::failure::Outcome;

/// The other keys of a descriptor are parts of its topics' names.
const KEYS: [&str; 4] = ["context", "projects", "platform", "special_topics"];
const SIZES: [&str; 2] = ["num.partitions", "replication.factor"];

pub(super) fn convert(files: &[Node], to: &mut Converted) -> Outcome {
    for file in files.iter().filter(|file| file.get("plans").is_none()) {
        let mut prefix = format!("{}.", file.need("context")?.text()?);
        for (_, part) in file.entries()?.iter().filter(|(key, _)| !KEYS.contains(&key.as_str())) {
            prefix = format!("{prefix}{}.", part.text()?);
        }
        for node in file.items_of("projects") {
            project(node, &format!("{prefix}{}.", node.need("name")?.text()?), files, to)?;
        }
        for node in file.items_of("special_topics") {
            topic(node, node.need("name")?.text()?, files, to)?;
        }
        if let Some(node) = file.get("platform") {
            platform(node, to)?;
        }
    }
    Ok(())
}

fn project(node: &Node, prefix: &str, files: &[Node], to: &mut Converted) -> Outcome {
    to.uses(node, &["name", "topics", "consumers", "producers", "streams", "connectors"])?;
    for one in node.items_of("topics") {
        let mut name = format!("{prefix}{}", one.need("name")?.text()?);
        if let Some(kind) = one.get("dataType") {
            name = format!("{name}.{}", kind.text()?);
        }
        topic(one, &name, files, to)?;
        clients(node, &name, to)?;
    }
    for application in node.items_of("streams") {
        to.uses(application, &["principal", "topics", "applicationId", "exactlyOnce", "metadata"])?;
        reads_and_writes(application, to)?;
        let own = format!("{}*", application.text_or("applicationId", prefix)?);
        if own == "*" {
            return Err(application.error("applicationId is empty"));
        }
        to.allow(application, Topic, &own, &[All])?;
        to.allow(application, Group, &own, &[Read])?;
        if is_true(application.get("exactlyOnce")) {
            to.allow(application, TransactionalId, &own, &[Write, Describe])?;
        }
    }
    for one in node.items_of("connectors") {
        if one.get("principal").is_some() {
            connector(one, to)?;
        } else {
            to.uses(one, &["access_control"])?;
            one.items_of("access_control").iter().try_for_each(|it| connector(it, to))?;
        }
    }
    Ok(())
}

fn topic(node: &Node, name: &str, files: &[Node], to: &mut Converted) -> Outcome {
    to.uses(node, &["name", "dataType", "plan", "config", "consumers", "producers", "metadata"])?;
    let mut configs = Vec::new();
    if let Some(plan) = node.get("plan") {
        let label = plan.text()?;
        let found = files.iter().find_map(|file| at(file, &["plans", label]));
        let missing = || plan.error(format!("the plan {label} is in none of the given files"));
        configs.extend_from_slice(found.ok_or_else(missing)?.entries_of("config")?);
    }
    // Of two values the later one counts.
    configs.extend_from_slice(node.entries_of("config")?);
    let (sizes, configs): (Vec<_>, Vec<_>) =
        configs.into_iter().partition(|(key, _)| SIZES.contains(&key.as_str()));
    let sizes = SIZES.map(|size| sizes.iter().rfind(|(key, _)| key == size).map(|(_, it)| it));
    to.wanted.topic(name, node, sizes, &configs)?;
    clients(node, name, to)
}

/// The consumers and producers of a project or of a topic.
fn clients(node: &Node, topic: &str, to: &mut Converted) -> Outcome {
    for consumer in node.items_of("consumers") {
        consumer.only(&["principal", "group", "metadata"])?;
        to.allow(consumer, Topic, topic, &[Describe, Read])?;
        to.allow(consumer, Group, consumer.text_or("group", "*")?, &[Read])?;
    }
    for producer in node.items_of("producers") {
        producer.only(&["principal", "transactionId", "idempotence", "metadata"])?;
        to.allow(producer, Topic, topic, &[Describe, Write])?;
        if let Some(id) = producer.get("transactionId") {
            to.allow(producer, TransactionalId, id.text()?, &[Describe, Write])?;
        }
        if producer.get("transactionId").or(producer.get("idempotence")).is_some() {
            to.allow(producer, Cluster, CLUSTER_NAME, &[IdempotentWrite])?;
        }
    }
    Ok(())
}

fn reads_and_writes(owner: &Node, to: &mut Converted) -> Outcome {
    let Some(topics) = owner.get("topics") else { return Ok(()) };
    to.uses(topics, &["read", "write"])?;
    to.allow_topics(owner, topics.items_of("read"), &[Read])?;
    to.allow_topics(owner, topics.items_of("write"), &[Write])
}

fn connector(node: &Node, to: &mut Converted) -> Outcome {
    reads_and_writes(node, to)?;
    for (key, usual) in [
        ("status_topic", "connect-status"),
        ("offset_topic", "connect-offsets"),
        ("configs_topic", "connect-configs"),
    ] {
        to.allow(node, Topic, node.text_or(key, usual)?, &[Read, Write])?;
    }
    to.allow(node, Cluster, CLUSTER_NAME, &[Create])?;
    to.allow(node, Group, node.text_or("group", "connect-cluster")?, &[Read])
}

fn platform(node: &Node, to: &mut Converted) -> Outcome {
    to.uses(node, &["kafka", "schema_registry"])?;
    if let Some(kafka) = node.get("kafka") {
        to.uses(kafka, &["quotas"])?;
        for quota in kafka.items_of("quotas") {
            // Brokers look for quotas under the name without its type.
            let principal = quota.need("principal")?.text()?;
            let name = principal.strip_prefix("User:").unwrap_or(principal);
            let name = (!name.is_empty()).then(|| name.to_owned());
            to.wanted.limits([(QuotaPart::User, name)].into(), quota)?;
        }
    }
    let Some(registry) = node.get("schema_registry") else { return Ok(()) };
    to.uses(registry, &["instances"])?;
    for it in registry.items_of("instances") {
        let all = [Create, DescribeConfigs, Describe, Write, Read];
        to.allow(it, Topic, it.text_or("topic", "_schemas")?, &all)?;
        let offsets = it.text_or("consumer_offsets_topic", "__consumer_offsets")?;
        to.allow(it, Topic, offsets, &[Describe])?;
        to.allow(it, Group, it.text_or("group", "schema-registry")?, &[Read])?;
    }
    Ok(())
}
