//! The coordinators of this broker: one for each partition of their topics that it leads.
//!
//! `kalda-coordinator` makes the decisions. This module appends the records, sends the responses
//! after the commit, and runs the timers, in the same way for groups and transactions. A
//! coordinator belongs to one leader epoch: it is loaded when this broker becomes the leader, and
//! closed when that epoch ends.

mod batch;
mod gathering;
mod internal_topic;
mod leadership;
mod leadership_check;
mod left_out;
mod live_shard;
mod load;
mod load_queue;
pub(crate) mod remote;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use kalda_coordinator::{
    Caller, Context, Coordinator, Decision, ShardRequest, TransactionEnding, partition_for,
};
use kalda_metadata::TopicImage;
use kalda_model::{BrokerId, LeaderEpoch, TopicId};
use kalda_partitions::hosted::{HostedPartition, VerificationGuard};
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use gathering::{Gathered, Gathering};
pub(crate) use leadership::on_metadata;
pub(crate) use leadership_check::LeadershipChecks;
pub(crate) use live_shard::LiveShard;
pub(crate) use timers::run as run_timers;

use crate::config::settings::{InternalTopic, Settings};
use crate::coordinators::Coordinators;
use internal_topic::Creating;
use load_queue::LoadQueue;

/// How long FindCoordinator waits for the metadata of a topic that was just created.
const CREATED_WAIT: Duration = Duration::from_secs(1);

/// A type of coordinator: group or transaction.
pub(crate) trait Hosted: Coordinator {
    /// The topic with its records.
    const TOPIC: InternalTopic;

    /// Creates a coordinator with an empty state.
    fn new(settings: &Settings, leader_epoch: LeaderEpoch) -> Self;

    /// All coordinators of this type.
    fn shards(coordinators: &Coordinators) -> &Shards<Self>;

    /// The requests to other brokers that this type batches.
    type Outbox: Debug + Default + Send + Sync;

    /// How long a response may wait for the commit of its records.
    fn commit_wait(settings: &Settings) -> Duration;

    /// Sends the markers of transactions that `owner` decided to end.
    fn deliver(
        coordinators: &Arc<Coordinators>,
        owner: &Arc<LiveShard<Self>>,
        endings: Vec<TransactionEnding>,
    );
}

/// All coordinators of one type on this broker.
#[derive(Debug)]
pub(crate) struct Shards<C: Hosted> {
    /// The coordinators by partition index. Closed ones are removed.
    live: Mutex<BTreeMap<i32, Arc<LiveShard<C>>>>,
    /// Notified when the next timer may be earlier than before.
    timers_changed: Notify,
    /// Until when the timer task sleeps, on the monotonic clock.
    asleep_until_ms: AtomicI64,
    /// Notified when this broker has newer metadata.
    metadata_changed: Notify,
    loads: Arc<LoadQueue>,
    /// For the next load of each partition of which not all fits.
    reloads: Mutex<BTreeMap<i32, left_out::Reload>>,
    creating: Creating,
    /// The topic whose settings were checked.
    inspected: Mutex<Option<TopicId>>,
    pub(crate) outbox: C::Outbox,
}

impl<C: Hosted> Default for Shards<C> {
    fn default() -> Self {
        Self {
            live: Mutex::default(),
            timers_changed: Notify::new(),
            asleep_until_ms: AtomicI64::new(i64::MAX),
            metadata_changed: Notify::new(),
            loads: Arc::default(),
            reloads: Mutex::default(),
            creating: Creating::default(),
            inspected: Mutex::default(),
            outbox: C::Outbox::default(),
        }
    }
}

impl<C: Hosted> Shards<C> {
    /// Sends a request to the coordinator of `key` and returns the committed response.
    pub(crate) async fn ask<R: ShardRequest<C>>(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &str,
        caller: &Caller,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        let index = partition_of(&*topic::<C>(coordinators, ErrorCode::NotCoordinator)?, key);
        self.shard(coordinators, index)?.ask(coordinators, Some(key), caller, request, None).await
    }

    /// As [`Shards::ask`], for records of a transaction. They are appended only with `guard`, or if
    /// the transaction has already started in that partition.
    pub(crate) async fn ask_in_transaction<R: ShardRequest<C>>(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &str,
        caller: &Caller,
        request: R,
        guard: Option<VerificationGuard>,
    ) -> Result<R::Response, ErrorCode> {
        let index = partition_of(&*topic::<C>(coordinators, ErrorCode::NotCoordinator)?, key);
        self.shard(coordinators, index)?.ask(coordinators, Some(key), caller, request, guard).await
    }

    /// Sends a request to all coordinators on this broker. One that has left keys out adds POLICY_VIOLATION to its response.
    pub(crate) async fn ask_all<R: ShardRequest<C> + Clone>(
        &self,
        coordinators: &Arc<Coordinators>,
        caller: &Caller,
        request: &R,
    ) -> Vec<Result<R::Response, ErrorCode>> {
        let Ok(topic) = topic::<C>(coordinators, ErrorCode::NotCoordinator) else {
            return Vec::new();
        };
        let mut responses = Vec::new();
        let mut led = Vec::new();
        // Only the leader lists a partition. If it cannot, it must return an error, not a shorter list.
        let unserved = |index: i32| {
            let is_own =
                topic.partitions.get(&index).is_some_and(|it| it.leader == coordinators.node.id);
            is_own.then_some(Err(ErrorCode::CoordinatorLoadInProgress))
        };
        for index in topic.partitions.keys() {
            match self.shard(coordinators, *index) {
                Ok(shard) => led.push(shard),
                Err(ErrorCode::NotCoordinator) => responses.extend(unserved(*index)),
                Err(error) => responses.push(Err(error)),
            }
        }
        // A single wait for all of them, so that the waits do not add up.
        if let Some(loading) = led.iter().find(|shard| shard.is_loading()) {
            loading.loaded_or_timeout().await;
        }
        for shard in led {
            if shard.is_loading() {
                responses.push(Err(ErrorCode::CoordinatorLoadInProgress));
                continue;
            }
            if shard.left_out() > 0 {
                responses.push(Err(ErrorCode::PolicyViolation));
            }
            match shard.ask(coordinators, None, caller, request.clone(), None).await {
                // The coordinator was closed during the request, so the client must retry.
                Err(ErrorCode::NotCoordinator) => {
                    responses.extend(unserved(shard.partition().index))
                }
                response => responses.push(response),
            }
        }
        responses
    }

    /// The broker that coordinates `key`. Creates the topic if necessary.
    pub(crate) async fn coordinator_of(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &str,
    ) -> Result<BrokerId, ErrorCode> {
        if topic::<C>(coordinators, ErrorCode::CoordinatorNotAvailable).is_err() {
            self.creating.create(coordinators, &C::TOPIC).await?;
            // The controller has created the topic, and this broker will soon have the metadata.
            let is_known = || topic::<C>(coordinators, ErrorCode::CoordinatorNotAvailable).is_ok();
            let _too_late = tokio::time::timeout(CREATED_WAIT, self.metadata_until(is_known)).await;
        }
        self.leader_of(coordinators, key)
    }

    /// The broker that coordinates `key`, without creating the topic.
    pub(crate) fn leader_of(
        &self,
        coordinators: &Coordinators,
        key: &str,
    ) -> Result<BrokerId, ErrorCode> {
        let topic = topic::<C>(coordinators, ErrorCode::CoordinatorNotAvailable)?;
        let partition = topic.partitions.get(&partition_of(&topic, key));
        let leader = partition.map_or(BrokerId::NONE, |partition| partition.leader);
        if leader == BrokerId::NONE { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(leader) }
    }

    /// Looks at the coordinator of `key`, if it is loaded on this broker.
    pub(crate) fn observe<T>(
        &self,
        coordinators: &Coordinators,
        key: &str,
        look: impl FnOnce(&C) -> T,
    ) -> Option<T> {
        let index = partition_of(&*topic::<C>(coordinators, ErrorCode::NotCoordinator).ok()?, key);
        let shard = self.live.lock().get(&index).cloned()?;
        shard.observe_key(key, look)
    }

    /// Waits for newer metadata.
    pub(crate) async fn metadata_changed(&self) {
        self.metadata_changed.notified().await;
    }

    /// Waits until `is_reached` returns `true`. It is checked with every newer metadata.
    async fn metadata_until(&self, is_reached: impl Fn() -> bool) {
        loop {
            let changed = self.metadata_changed.notified();
            tokio::pin!(changed);
            // Registered before the check, so that no notification is missed.
            changed.as_mut().enable();
            if is_reached() {
                return;
            }
            changed.await;
        }
    }

    /// The index of the partition for `key`.
    pub(crate) fn index_of(
        &self,
        coordinators: &Coordinators,
        key: &str,
    ) -> Result<i32, ErrorCode> {
        Ok(partition_of(&*topic::<C>(coordinators, ErrorCode::CoordinatorNotAvailable)?, key))
    }

    /// The partition for `key`, if this broker leads it.
    pub(crate) fn partition_for(
        &self,
        coordinators: &Arc<Coordinators>,
        key: &str,
    ) -> Result<Arc<HostedPartition>, ErrorCode> {
        let topic = topic::<C>(coordinators, ErrorCode::NotCoordinator)?;
        Ok(led_partition(coordinators, &topic, partition_of(&topic, key))?.0)
    }

    /// Passes an event to every coordinator. Those that are loading handle it afterwards.
    pub(crate) fn decide_all(
        &self,
        coordinators: &Arc<Coordinators>,
        event: impl Fn(&mut C, &Context<'_>) -> Decision + Clone + Send + 'static,
    ) {
        for shard in self.all() {
            shard.decide_when_loaded(coordinators, Box::new(event.clone()));
        }
    }

    /// The memory of the coordinators on this broker.
    pub(crate) fn size_bytes(&self) -> usize {
        self.all().iter().map(|shard| shard.size_bytes()).sum()
    }

    /// How many keys they have not loaded.
    pub(crate) fn left_out(&self) -> usize {
        self.all().iter().map(|shard| shard.left_out()).sum()
    }

    /// The coordinators on this broker.
    pub(crate) fn all(&self) -> Vec<Arc<LiveShard<C>>> {
        self.live.lock().values().cloned().collect()
    }
}

fn topic<C: Hosted>(
    coordinators: &Coordinators,
    missing: ErrorCode,
) -> Result<Arc<TopicImage>, ErrorCode> {
    coordinators.node.image().topics.by_name(C::TOPIC.name).cloned().ok_or(missing)
}

fn partition_of(topic: &TopicImage, key: &str) -> i32 {
    partition_for(key, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
}

/// The partition and its leader epoch, if this broker leads it.
fn led_partition(
    coordinators: &Coordinators,
    topic: &TopicImage,
    index: i32,
) -> Result<(Arc<HostedPartition>, LeaderEpoch), ErrorCode> {
    let partition = topic.partitions.get(&index).ok_or(ErrorCode::NotCoordinator)?;
    if partition.leader != coordinators.node.id || coordinators.node.is_stopping() {
        return Err(ErrorCode::NotCoordinator);
    }
    let hosted =
        coordinators.replicas.partitions.find(topic.id, index).ok_or(ErrorCode::NotCoordinator)?;
    Ok((hosted, partition.leader_epoch))
}
