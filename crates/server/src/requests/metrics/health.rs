//! Whether this node works (`/healthz`) and whether it serves clients (`/readyz`), with reasons.

use std::time::Duration;

use crate::cluster::peer::Active;
use crate::requests::broker::Broker;

/// How long the event loop may take to respond before it counts as stuck.
const RESPONSIVE: Duration = Duration::from_secs(5);

/// Why the node should be restarted. Empty if it works.
pub(crate) async fn faults(broker: &Broker) -> Vec<String> {
    let mut faults = Vec::new();
    faults.extend(broker.node.stop.failure());
    if !broker.node.is_stopping()
        && tokio::time::timeout(RESPONSIVE, broker.cluster.quorum.describe()).await.is_err()
    {
        faults.push(format!("the event loop has not responded for {} s", RESPONSIVE.as_secs()));
    }
    let directories = &broker.node.directories;
    if !directories.is_empty() && directories.iter().all(|it| it.storage.is_offline()) {
        faults.push("all log directories are offline".to_owned());
    }
    faults
}

/// Why the node cannot serve all requests of clients now. Empty if it can.
pub(crate) fn obstacles(broker: &Broker) -> Vec<String> {
    let mut obstacles = Vec::new();
    if broker.node.is_stopping() {
        obstacles.push("the node is stopping".to_owned());
    }
    if broker.cluster.active_controller.get() == Active::Unknown {
        obstacles.push("no active controller is known".to_owned());
    }
    if broker.node.config.roles.broker {
        match broker.node.image().brokers.get(&broker.node.id) {
            _ if broker.node.epoch().0 < 0 => {
                obstacles.push("the broker has not registered with the controller yet".to_owned());
            }
            Some(own) if own.in_controlled_shutdown => {
                obstacles.push("the broker is moving its leaderships to others".to_owned());
            }
            Some(own) if !own.fenced => {}
            _ => obstacles.push("the controller has fenced this broker".to_owned()),
        }
    }
    for directory in &broker.node.directories {
        if directory.storage.is_offline() {
            obstacles.push(format!("log directory {} is offline", directory.shown_path()));
        }
    }
    obstacles
}

/// Why this node does not do its part in the quorum. To know of a leader is not enough.
pub(crate) async fn outside_quorum(broker: &Broker) -> Option<String> {
    let why = match tokio::time::timeout(RESPONSIVE, broker.cluster.quorum.describe()).await {
        Ok(Some(own)) if own.awaits_leader => "the active controller sends this node no metadata",
        Ok(Some(own)) if own.is_joining => "this controller is not a voter yet",
        Ok(_) => return None,
        Err(_) => "the event loop does not respond",
    };
    Some(why.to_owned())
}

/// The replicas of this broker that are not in sync. While there are any, another broker should not
/// be restarted. New replicas of a reassignment do not count.
pub(crate) fn behind(broker: &Broker) -> Option<String> {
    let (image, node) = (broker.node.image(), broker.node.id);
    let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
    let own = partitions.filter(|partition| partition.replicas.contains(&node));
    let behind = own.filter(|it| !it.isr.contains(&node) && !it.adding_replicas.contains(&node));
    match behind.count() {
        0 => None,
        count => Some(format!("{count} replicas of this broker are not in sync")),
    }
}
