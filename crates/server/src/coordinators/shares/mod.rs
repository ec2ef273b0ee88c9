//! Share groups on this broker (KIP-932): the share coordinators that it hosts, and the partitions
//! that it leads as share groups read them.

pub(crate) mod dead_letters;
pub(crate) mod holds;
mod memory;
pub(crate) mod pacing;
pub(crate) mod partition;
pub(crate) mod partitions;
pub(crate) mod persister;
pub(crate) mod prune;
pub(crate) mod reading;
pub(crate) mod rules;
pub(crate) mod sessions;
mod waits;

use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::TransactionEnding;
use kalda_coordinator::share::{ShareStateShard, WriteShareState};
use kalda_env::Rng;
use kalda_metadata::{Image, Level};
use kalda_model::{LeaderEpoch, TopicId};

use tokio::sync::Notify;

use crate::config::settings::{InternalTopic, Settings};
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathering, Hosted, LiveShard, Shards};
use crate::node::Node;

pub(crate) use partitions::SharePartitions;
pub(crate) use rules::{GroupRules, KnownRules};
pub(crate) use sessions::ShareSessions;

/// The share coordinators of this broker, one for each partition that it leads.
pub(crate) type ShareCoordinator = Shards<ShareStateShard>;

impl Hosted for ShareStateShard {
    const TOPIC: InternalTopic = InternalTopic::SHARE_GROUPS;

    type Outbox = Gathering<WriteShareState>;

    fn new(settings: &Settings, _leader_epoch: LeaderEpoch) -> Self {
        Self::new(settings.shares.coordinator.clone())
    }

    fn shards(coordinators: &Coordinators) -> &Shards<Self> {
        &coordinators.shares
    }

    fn commit_wait(settings: &Settings) -> Duration {
        settings.shares.write_timeout
    }

    fn deliver(
        _coordinators: &Arc<Coordinators>,
        _owner: &Arc<LiveShard<Self>>,
        endings: Vec<TransactionEnding>,
    ) {
        assert!(endings.is_empty(), "the share coordinator ends no transactions");
    }
}

impl ShareCoordinator {
    /// Removes the states of topics that cannot come back.
    pub(crate) fn on_topics_deleted(
        &self,
        coordinators: &Arc<Coordinators>,
        deleted: Vec<TopicId>,
    ) {
        self.decide_all(coordinators, move |shard, _| shard.on_topics_deleted(&deleted));
    }
}

/// Whether share groups are enabled. Otherwise Kafka returns UNSUPPORTED_VERSION.
pub(crate) fn serves_share_groups(node: &Node) -> bool {
    node.image().feature("share.version") > 0
}

/// Whether each broker would store marks if it were a share coordinator.
pub(crate) fn stores_marks(image: &Image) -> bool {
    image.broker_below(Level::RELEASE_0_2).is_none()
}

/// All that this broker knows of the members of share groups.
#[derive(Debug)]
pub(crate) struct Shares {
    pub(crate) sessions: ShareSessions,
    pub(crate) partitions: SharePartitions,
    pub(crate) memory: memory::QueueMemory,
    pub(crate) rules: KnownRules,
    pub(crate) pacing: pacing::Pacing,
    /// Notified when the states of new partitions are created.
    pub(crate) initialized: Notify,
    /// See [`Shares::give_way`].
    costly_fetches: tokio::sync::Mutex<()>,
}

impl Shares {
    pub(crate) fn new(settings: &Settings, rng: &dyn Rng) -> Self {
        Self {
            sessions: ShareSessions::new(settings.shares.sessions_max, rng),
            memory: memory::QueueMemory::new(settings.memory.for_queues()),
            partitions: SharePartitions::default(),
            rules: KnownRules::default(),
            pacing: pacing::Pacing::default(),
            initialized: Notify::new(),
            costly_fetches: tokio::sync::Mutex::default(),
        }
    }

    /// Called after a fetch has decoded many records. Such fetches go on one at a time, and the event loop polls its
    /// sockets before each. If they only yielded, another client would wait for the workers of all queues.
    pub(crate) async fn give_way(&self) {
        let _turn = self.costly_fetches.lock().await;
        tokio::task::yield_now().await;
    }
}
