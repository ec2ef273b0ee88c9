//! Formats the description of a topology, as `Topology.describe()` of Kafka Streams does. Pure.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;
use kalda_protocol::messages::streams_group_describe::{
    TopologyDescription, TopologyDescriptionNode as Node,
};

const SOURCE: i8 = 1;
const PROCESSOR: i8 = 2;

/// The text for a topology.
pub(super) fn text(topology: &TopologyDescription) -> String {
    let mut text = String::from("Topologies:\n");
    for subtopology in &topology.subtopologies {
        text.push_str(&format!("   Sub-topology: {}\n", subtopology.subtopology_id));
        let mut predecessors: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for node in &subtopology.nodes {
            for next in &node.successors {
                predecessors.entry(next).or_default().insert(&node.name);
            }
        }
        for node in &subtopology.nodes {
            let before = predecessors.get(node.name.as_str()).cloned().unwrap_or_default();
            text.push_str(&describe(node, &before));
        }
        text.push('\n');
    }
    let first = topology.subtopologies.len();
    for (at, store) in topology.global_stores.iter().enumerate() {
        let id = first + at;
        let title = format!("   Sub-topology: {id} for global store (will not generate tasks)\n");
        text.push_str(&title);
        text.push_str(&describe(&store.source, &BTreeSet::new()));
        text.push_str(&describe(&store.processor, &[store.source.name.as_str()].into()));
        text.push('\n');
    }
    text
}

fn describe(node: &Node, before: &BTreeSet<&str>) -> String {
    let name = &node.name;
    let next = names(node.successors.iter().map(String::as_str));
    let before = names(before.iter().copied());
    match node.node_type {
        SOURCE => {
            let topics = node.source_topics.join(", ");
            format!("    Source: {name} (topics: [{topics}])\n      --> {next}\n")
        }
        PROCESSOR => {
            let stores = node.stores.join(", ");
            format!(
                "    Processor: {name} (stores: [{stores}])\n      --> {next}\n      <-- {before}\n"
            )
        }
        _ => {
            let topic = node.sink_topic.as_deref().unwrap_or("null");
            format!("    Sink: {name} (topic: {topic})\n      <-- {before}\n")
        }
    }
}

fn names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: BTreeSet<&str> = names.collect_tree();
    match names.is_empty() {
        true => "none".to_owned(),
        false => names.into_iter().collect::<Vec<_>>().join(", "),
    }
}
