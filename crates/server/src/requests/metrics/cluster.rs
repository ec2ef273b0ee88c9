//! The brokers, the metadata quorum, the controller and the transactions.

use kalda_metadata::Image;
use kalda_metrics::{Labels, Page};
use kalda_model::{BrokerId, Offset};
use kalda_raft::quorum::RoleName;

use super::families::{
    ACTIVE_BROKERS, ACTIVE_CONTROLLER, BROKER_INFO, BROKERS, FENCED_BROKER, FENCED_BROKERS,
    IMBALANCE, METADATA_AGE, METADATA_LAG, OFFLINE, OLDEST_TRANSACTION, OPEN_TRANSACTIONS,
    QUORUM_COMMITS, QUORUM_EPOCH, QUORUM_HIGH_WATERMARK, QUORUM_LAG, QUORUM_LEADER, QUORUM_ROLE,
    TRANSACTIONS, UNCLEAN_ELECTIONS,
};
use crate::cluster::Cluster;
use crate::cluster::peer::Active;
use crate::cluster::quorum::Description;
use crate::node::Node;
use crate::requests::broker::Broker;

/// Numbers about the whole cluster, from the metadata.
pub(super) struct Totals {
    pub(super) active_brokers: usize,
    pub(super) fenced_brokers: usize,
    pub(super) topics: usize,
    pub(super) partitions: usize,
    /// Partitions without a leader.
    pub(super) offline: usize,
    /// Partitions that are not led by their first replica.
    pub(super) imbalanced: usize,
}

impl Totals {
    pub(super) fn of(image: &Image) -> Self {
        let fenced_brokers = image.brokers.values().filter(|it| it.fenced).count();
        let mut totals = Self {
            active_brokers: image.brokers.len() - fenced_brokers,
            fenced_brokers,
            topics: 0,
            partitions: 0,
            offline: 0,
            imbalanced: 0,
        };
        for topic in image.topics.iter() {
            totals.topics += 1;
            totals.partitions += topic.partitions.len();
            for partition in topic.partitions.values() {
                totals.offline += usize::from(partition.leader == BrokerId::NONE);
                let is_preferred = partition.replicas.first() == Some(&partition.leader);
                totals.imbalanced += usize::from(!is_preferred);
            }
        }
        totals
    }
}

/// Whether this broker reports what belongs to no broker: the active one with the lowest id.
pub(super) fn is_reporter(node: &Node, image: &Image) -> bool {
    image.brokers.values().find(|it| it.is_active()).is_some_and(|first| first.id == node.id)
}

/// Whether the active controller is on this node.
pub(super) fn is_controller(cluster: &Cluster) -> bool {
    matches!(cluster.active_controller.get(), Active::Here(_))
}

/// Writes what one of the brokers reports for the cluster.
pub(super) fn write_brokers(image: &Image, totals: &Totals, page: &mut Page) {
    page.single(&BROKERS, image.brokers.len());
    page.single(&ACTIVE_BROKERS, totals.active_brokers);
    page.single(&FENCED_BROKERS, totals.fenced_brokers);
    page.family(&FENCED_BROKER);
    for fenced in image.brokers.values().filter(|broker| broker.fenced) {
        page.value(&Labels::new([("id", &*fenced.id.to_string())]), 1_u64);
    }
    page.single(&OFFLINE, totals.offline);
    page.single(&IMBALANCE, totals.imbalanced);
    page.family(&BROKER_INFO);
    for it in image.brokers.values() {
        let first = it.endpoints.first();
        let address = first.map(|it| format!("{}:{}", it.host, it.port)).unwrap_or_default();
        page.value(&Labels::new([("id", &*it.id.to_string()), ("address", &address)]), 1_u64);
    }
}

/// Writes the state of the quorum and of the controller on this node.
pub(super) fn write_quorum(broker: &Broker, quorum: Option<&Description>, page: &mut Page) {
    page.single(&ACTIVE_CONTROLLER, is_controller(&broker.cluster));
    page.single(&UNCLEAN_ELECTIONS, broker.cluster.unclean_elections.get());
    page.family(&QUORUM_COMMITS);
    page.durations(&Labels::default(), [&broker.cluster.commits]);
    page.single(&METADATA_AGE, broker.node.metadata_age_ms() as f64 / 1e3);
    let Some(quorum) = quorum else { return };
    let behind = quorum.high_watermark.0 - broker.node.published_end().0;
    page.single(&METADATA_LAG, behind.max(0));
    page.single(&QUORUM_LEADER, i64::from(quorum.leader.map_or(-1, |leader| leader.0)));
    page.single(&QUORUM_EPOCH, i64::from(quorum.epoch.0));
    page.single(&QUORUM_HIGH_WATERMARK, quorum.high_watermark.0);
    page.family(&QUORUM_ROLE);
    page.value(&Labels::new([("role", role(&broker.node, quorum))]), 1_u64);
    page.family(&QUORUM_LAG);
    for replica in quorum.replicas.iter().filter(|it| it.replica.id != broker.node.id) {
        let labels = Labels::new([("id", &*replica.replica.id.to_string())]);
        let end = replica.end_offset.unwrap_or(Offset::ZERO);
        page.value(&labels, (quorum.log_end.0 - end.0).max(0));
    }
}

/// Kafka's name of the node's role in the quorum.
pub(super) fn role(node: &Node, quorum: &Description) -> &'static str {
    match quorum.role {
        RoleName::Unattached => "unattached",
        RoleName::Prospective => "prospective",
        RoleName::Candidate => "candidate",
        RoleName::Follower if quorum.voters.iter().any(|it| it.key.id == node.id) => "follower",
        RoleName::Follower => "observer",
        RoleName::Leader => "leader",
        RoleName::Resigned => "resigned",
    }
}

/// Writes the transactions that this broker coordinates.
pub(super) fn write_transactions(broker: &Broker, page: &mut Page) {
    let now_ms = broker.node.clock.wall_ms();
    let (mut open, mut oldest_ms) = (0, 0);
    for shard in broker.coordinators.transactions.all() {
        let seen = shard.observe(|shard| {
            shard
                .open_since()
                .fold((0_u64, 0), |(count, age_ms), since| (count + 1, age_ms.max(now_ms - since)))
        });
        let (count, age_ms) = seen.unwrap_or_default();
        (open, oldest_ms) = (open + count, oldest_ms.max(age_ms));
    }
    page.single(&OPEN_TRANSACTIONS, open);
    page.single(&OLDEST_TRANSACTION, oldest_ms as f64 / 1e3);
    page.family(&TRANSACTIONS);
    let ended = &broker.coordinators.ended;
    for (outcome, count) in [("committed", &ended.committed), ("aborted", &ended.aborted)] {
        page.value(&Labels::new([("outcome", outcome)]), count.get());
    }
}
