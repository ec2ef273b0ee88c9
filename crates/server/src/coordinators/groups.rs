//! The group coordinator of this broker.

use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::{GroupShard, TransactionEnding};
use kalda_metadata::{Changes, Image, TopicChange};
use kalda_model::{LeaderEpoch, TopicId};

use crate::config::settings::{InternalTopic, Settings};
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Hosted, LeadershipChecks, LiveShard, Shards};
use crate::node::Node;

/// The group coordinators of this broker, one for each partition that it leads.
pub(crate) type GroupCoordinator = Shards<GroupShard>;

impl Hosted for GroupShard {
    const TOPIC: InternalTopic = InternalTopic::OFFSETS;

    type Outbox = LeadershipChecks;

    fn new(settings: &Settings, _leader_epoch: LeaderEpoch) -> Self {
        Self::new(settings.groups.clone())
    }

    fn shards(coordinators: &Coordinators) -> &Shards<Self> {
        &coordinators.groups
    }

    fn commit_wait(settings: &Settings) -> Duration {
        settings.offset_commit_timeout
    }

    fn deliver(
        _coordinators: &Arc<Coordinators>,
        _owner: &Arc<LiveShard<Self>>,
        endings: Vec<TransactionEnding>,
    ) {
        assert!(endings.is_empty(), "the group coordinator ends no transactions");
    }
}

/// Whether the consumer protocol (KIP-848) is enabled. `group.coordinator.rebalance.protocols` must
/// contain it, and `group.version` must be 1. Otherwise Kafka returns UNSUPPORTED_VERSION.
pub(crate) fn serves_consumer_protocol(node: &Node) -> bool {
    node.config.settings.has_consumer_protocol && node.image().feature("group.version") > 0
}

/// As [`serves_consumer_protocol`], for streams groups (KIP-1071).
pub(crate) fn serves_streams_groups(node: &Node) -> bool {
    node.config.settings.has_streams_protocol && node.image().feature("streams.version") > 0
}

impl GroupCoordinator {
    /// Removes the committed offsets of `deleted` topics. It moves them if a shrink has replaced the topic, or if
    /// the topic can come back or is back. The topics in `gone` cannot.
    pub(crate) fn on_topics_deleted(
        &self,
        coordinators: &Arc<Coordinators>,
        mut deleted: Vec<(String, TopicId)>,
        gone: Vec<TopicId>,
    ) {
        let image = coordinators.node.image();
        let is_shrunk =
            |name: &str| image.topics.by_name(name).is_some_and(|topic| topic.shrunk.is_some());
        deleted.retain(|(name, id)| image.is_kept(*id) || !is_shrunk(name));
        self.decide_all(coordinators, move |shard, cx| {
            shard.on_topics_deleted(cx, &deleted, &gone)
        });
        self.decide_all(coordinators, GroupShard::on_topics_replaced);
    }

    /// Rebalances the groups of topics that were just shrunk, or have grown after a shrink.
    pub(crate) fn on_topics_changed(
        &self,
        coordinators: &Arc<Coordinators>,
        before: &Image,
        changes: &Changes,
    ) {
        let image = coordinators.node.image();
        let names = changes.topics.iter().filter_map(|(id, change)| match change {
            TopicChange::Changed(_) => Some(&image.topics.by_id(*id)?.name),
            TopicChange::Removed(topic) => Some(&topic.name),
        });
        let is_resized = |name: &&Arc<str>| {
            let both = before.topics.by_name(name).zip(image.topics.by_name(name));
            both.is_some_and(|(old, new)| {
                // One image can have both a shrink and a return to the old count.
                let differs = old.id != new.id || old.partitions.len() != new.partitions.len();
                differs && new.shrunk.is_some()
            })
        };
        let resized = Vec::from_iter(names.filter(is_resized).map(ToString::to_string));
        if !resized.is_empty() {
            self.decide_all(coordinators, move |shard, cx| shard.on_topics_resized(cx, &resized));
        }
    }
}
