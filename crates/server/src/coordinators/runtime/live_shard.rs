//! The coordinator of one partition: the pure state machine, its log, and the requests that wait
//! for responses.
//!
//! It belongs to one leader epoch of the partition and appends only in that epoch. After it is
//! closed it makes no decisions, runs no timers and sends no successful responses. One lock
//! protects it. The lock is held for a decision and its append, and never across an await.

mod loading;
mod memory;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::{
    Asked, Caller, Context, Decision, ReplyTo, ShardRequest, ShardResponse, Token,
    TransactionEnding, coordinator_error,
};
use kalda_env::Rng;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset, Uuid};
use kalda_net::memory::Grant;
use kalda_net::task::spawn_local;
use kalda_partitions::hosted::{
    AppendCondition, Appending, HostedPartition, MarkerToAppend, PendingProduce, ProduceWaits,
    VerificationGuard,
};
use kalda_protocol::ErrorCode;
use kalda_records::EndTxnMarker;
use kalda_replication::Acks;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::Hosted;
use super::batch::batch;
use super::left_out::LeftOut;
use crate::coordinators::Coordinators;
use crate::node::Node;
use crate::replicas::{Replicas, space};

/// How long a request waits for a coordinator that is loading. Most loads take less time than the
/// pause of a client that retries.
const LOAD_WAIT: Duration = Duration::from_millis(500);
/// The pause before checking again whether the end of a transaction is committed.
const COMMIT_RETRY: Duration = Duration::from_millis(100);

/// The coordinator of one partition.
pub(crate) struct LiveShard<C: Hosted> {
    partition: Arc<HostedPartition>,
    /// The leader epoch of this broker.
    leader_epoch: LeaderEpoch,
    state: Mutex<State<C>>,
    /// Notified when the coordinator is loaded and when it is closed.
    changed: Notify,
}

enum State<C: Hosted> {
    /// The events to handle after the load.
    Loading(Vec<Event<C>>),
    Active(Box<Active<C>>),
    /// The log cannot be replayed. Requests fail until another broker leads the partition.
    Failed,
    /// This broker no longer leads the partition, or has a newer leader epoch.
    Closed,
}

/// An event without a request.
type Event<C> = Box<dyn FnOnce(&mut C, &Context<'_>) -> Decision + Send>;

#[derive(Debug)]
struct Active<C: Hosted> {
    shard: C,
    waiting: BTreeMap<Token, Responder>,
    next_token: u64,
    /// The end of the replayed log, and the offset of the next record.
    next_offset: Offset,
    /// Its part of the broker's memory.
    memory: Grant,
    left_out: LeftOut,
}

/// The receiver of a response.
type Responder = oneshot::Sender<Box<dyn ShardResponse>>;

/// Responses with their receivers.
type Responses = Vec<(Responder, Box<dyn ShardResponse>)>;

/// What waits for the commit of a decision.
struct Committing {
    pending: Arc<PendingProduce>,
    /// The end of its records.
    end: Offset,
    responses: Responses,
    endings: Vec<TransactionEnding>,
}

impl<C: Hosted> std::fmt::Debug for LiveShard<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (partition, epoch) = (&self.partition, self.leader_epoch);
        write!(f, "LiveShard {}-{} of epoch {}", partition.topic, partition.index, epoch.0)
    }
}

impl<C: Hosted> State<C> {
    fn active(&mut self) -> Result<&mut Active<C>, ErrorCode> {
        match self {
            Self::Active(active) => Ok(active),
            Self::Loading(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            Self::Failed => Err(ErrorCode::CoordinatorNotAvailable),
            Self::Closed => Err(ErrorCode::NotCoordinator),
        }
    }
}

impl<C: Hosted> LiveShard<C> {
    /// Whether this is the coordinator of `partition`, and not of a deleted one with the same name.
    pub(super) fn is_of(&self, partition: &Arc<HostedPartition>) -> bool {
        Arc::ptr_eq(&self.partition, partition)
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn partition(&self) -> &Arc<HostedPartition> {
        &self.partition
    }

    pub(super) fn is_loading(&self) -> bool {
        matches!(*self.state.lock(), State::Loading(_))
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(*self.state.lock(), State::Closed)
    }

    pub(crate) async fn closed(&self) {
        self.until(|state| matches!(state, State::Closed)).await;
    }

    /// Returns when the load has succeeded or failed.
    pub(super) async fn loaded(&self) {
        self.until(|state| !matches!(state, State::Loading(_))).await;
    }

    /// As [`LiveShard::loaded`], with a short timeout.
    pub(super) async fn loaded_or_timeout(&self) {
        if self.is_loading() {
            // The caller checks the state after a timeout.
            let _too_late = tokio::time::timeout(LOAD_WAIT, self.loaded()).await;
        }
    }

    async fn until(&self, is_reached: impl Fn(&State<C>) -> bool) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Registered before the check, so that no notification is missed.
            changed.as_mut().enable();
            if is_reached(&*self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Handles a request and returns the committed response. Records of a transaction are appended
    /// only with its `guard`. A request about all keys has no `key`.
    pub(super) async fn ask<R: ShardRequest<C>>(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        key: Option<&str>,
        caller: &Caller,
        request: R,
        guard: Option<VerificationGuard>,
    ) -> Result<R::Response, ErrorCode> {
        self.loaded_or_timeout().await;
        let (response, committing) = {
            let mut state = self.state.lock();
            let active = state.active()?;
            let adds = match key {
                Some(key) => {
                    active.admit(coordinators, caller, key, |shard| request.growth(shard))?
                }
                None => false,
            };
            let bytes_before = active.memory.bytes();
            let token = Token(active.next_token);
            active.next_token += 1;
            let (responder, response) = oneshot::channel();
            active.waiting.insert(token, responder);
            let to = ReplyTo::new(token);
            let decision = with_context::<C, _>(&coordinators.node, |cx| {
                request.decide(&mut active.shard, Asked { to, caller, cx })
            });
            let is_own = |(to, _): &(Token, _)| *to == token;
            let waits_alone = decision.endings.is_empty() && decision.responses.iter().all(is_own);
            let mut committing = self.append_decision(coordinators, active, decision, guard);
            if adds && let Some(key) = key {
                let added = active.memory.bytes().saturating_sub(bytes_before);
                coordinators.memory.on_added(caller, key, added);
            }
            // If no other member needs the result, no task has to wait for it.
            if !waits_alone {
                self.spawn_committing(coordinators, committing.take());
            }
            self.run_due_timers(coordinators, active);
            (response, committing)
        };
        if let Some(committing) = committing {
            self.on_committed(coordinators, committing).await;
        }
        let response = response.await.map_err(|_| ErrorCode::NotCoordinator)?;
        Ok(response.into_type())
    }

    /// Reads the state, if it is loaded. The coordinator waits meanwhile, so `look` must be short.
    pub(crate) fn observe<T>(&self, look: impl FnOnce(&C) -> T) -> Option<T> {
        self.state.lock().active().ok().map(|active| look(&active.shard))
    }

    /// The time of the next timer, on the clock of this type of coordinator.
    pub(super) fn next_timer_ms(&self) -> Option<MonotonicMs> {
        match &*self.state.lock() {
            State::Active(active) => active.shard.next_timer_ms(),
            State::Loading(_) | State::Failed | State::Closed => None,
        }
    }

    /// Runs the timers that are due.
    pub(super) fn on_timer(self: &Arc<Self>, coordinators: &Arc<Coordinators>) {
        self.decide(coordinators, |shard, cx| shard.on_timer(cx));
    }

    /// Appends the end marker of a transaction of `producer_id` to this log, and applies it in the
    /// same step. `waits` completes when it is committed.
    pub(crate) fn append_marker(
        &self,
        marker: &MarkerToAppend,
        waits: &ProduceWaits,
        slot: usize,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let active = state.active()?;
        let condition = self.condition(active);
        let appended = self.partition.append_marker(Some(condition), marker, waits, slot);
        let appended = appended.map_err(coordinator_error)?;
        if let Some(offset) = appended {
            let EndTxnMarker { committed, .. } = marker.marker;
            active.shard.replay_marker(
                marker.producer_id,
                marker.producer_epoch,
                committed,
                offset,
            );
            active.next_offset = offset.plus(1);
            active.settle();
        }
        Ok(())
    }

    /// Closes the coordinator. Waiting clients get NOT_COORDINATOR and look for the new one.
    pub(super) fn close(&self, coordinators: &Coordinators) {
        let before = std::mem::replace(&mut *self.state.lock(), State::Closed);
        self.changed.notify_waiters();
        if let State::Active(mut active) = before {
            for (token, response) in active.shard.unload() {
                respond(active.waiting.remove(&token), response);
            }
            // The remaining requests fail when their senders are dropped. Another thread frees the
            // state, because that can take long.
            active.waiting.clear();
            C::shards(coordinators).loads.submit(&*coordinators.node.threads, move || {
                let is_large = active.memory.bytes() >= 1 << 20;
                drop(active);
                // The next load may run on another thread, which does not get these pages otherwise.
                if is_large {
                    crate::node::heap::return_free_pages();
                }
            });
        }
    }

    /// Handles an event now, or after the load.
    pub(super) fn decide_when_loaded(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        event: Event<C>,
    ) {
        let mut state = self.state.lock();
        if let State::Loading(events) = &mut *state {
            return events.push(event);
        }
        drop(state);
        self.decide(coordinators, event);
    }

    /// Handles an event if the coordinator is loaded.
    pub(crate) fn decide(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        decide: impl FnOnce(&mut C, &Context<'_>) -> Decision,
    ) {
        let mut state = self.state.lock();
        if let State::Active(active) = &mut *state {
            let decision =
                with_context::<C, _>(&coordinators.node, |cx| decide(&mut active.shard, cx));
            self.carry_out(coordinators, active, decision, None);
            self.run_due_timers(coordinators, active);
        }
    }

    /// Runs the timers that are due, and notifies the timer task of the next one.
    fn run_due_timers(self: &Arc<Self>, coordinators: &Arc<Coordinators>, active: &mut Active<C>) {
        while let Some(due_ms) = active.shard.next_timer_ms() {
            if due_ms > coordinators.node.clock.monotonic_ms() {
                return C::shards(coordinators).on_next_timer(due_ms);
            }
            let decision = with_context::<C, _>(&coordinators.node, |cx| active.shard.on_timer(cx));
            self.carry_out(coordinators, active, decision, None);
        }
    }

    /// Appends and replays the records of a decision. After the commit it sends the responses, and
    /// the markers of transactions that ended.
    fn carry_out(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        active: &mut Active<C>,
        decision: Decision,
        guard: Option<VerificationGuard>,
    ) {
        let committing = self.append_decision(coordinators, active, decision, guard);
        self.spawn_committing(coordinators, committing);
    }

    fn spawn_committing(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        committing: Option<Committing>,
    ) {
        if let Some(committing) = committing {
            let (shard, coordinators) = (Arc::clone(self), Arc::clone(coordinators));
            spawn_local(async move { shard.on_committed(&coordinators, committing).await });
        }
    }

    /// The first half of [`Self::carry_out`]. Returns what has to wait for the commit.
    fn append_decision(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        active: &mut Active<C>,
        decision: Decision,
        guard: Option<VerificationGuard>,
    ) -> Option<Committing> {
        let waits = ProduceWaits::default();
        let appended = self.append(&coordinators.replicas, active, &decision, guard, &waits);
        let (decision, refused) = match appended {
            Ok(()) => (decision, None),
            Err(error) => {
                let undo = |cx: &Context<'_>| active.shard.on_append_failed(decision, error, cx);
                (with_context::<C, _>(&coordinators.node, undo), Some(error))
            }
        };
        active.settle();
        for event in active.shard.take_events() {
            coordinators.node.note(event);
        }
        if refused == Some(AppendCondition::OTHER_END) {
            self.on_other_writer(coordinators);
        }
        // The responses do not depend on later records.
        let end = active.next_offset;
        let endings = decision.endings;
        let responses: Responses = decision
            .responses
            .into_iter()
            .filter_map(|(token, response)| Some((active.waiting.remove(&token)?, response)))
            .collect();
        let pending = waits.into_pending().filter(|_| refused.is_none());
        let Some(pending) = pending else {
            responses
                .into_iter()
                .for_each(|(responder, response)| respond(Some(responder), response));
            C::deliver(coordinators, self, endings);
            return None;
        };
        let has_waiting = !responses.is_empty() || !endings.is_empty();
        has_waiting.then_some(Committing { pending, end, responses, endings })
    }

    /// Sends the responses after the commit. If it takes too long, clients get a retriable error,
    /// because the outcome is unknown. The decision stays valid.
    async fn on_committed(
        self: &Arc<Self>,
        coordinators: &Arc<Coordinators>,
        Committing { pending, end, responses, endings }: Committing,
    ) {
        let awaited_commit = Arc::clone(&pending);
        let outcome = tokio::select! {
            biased;
            () = self.closed() => Err(ErrorCode::NotCoordinator),
            committed = until_committed(Some(pending)) => committed,
            () = tokio::time::sleep(C::commit_wait(&coordinators.node.config.settings)) => Err(ErrorCode::RequestTimedOut),
        };
        awaited_commit.give_up();
        for (responder, mut response) in responses {
            if let Err(error) = outcome {
                response.refuse(coordinator_error(error));
            }
            respond(Some(responder), response);
        }
        if !endings.is_empty() && (outcome.is_ok() || self.is_committed_later(end).await) {
            C::deliver(coordinators, self, endings);
        }
    }

    /// Waits for a commit after the clients' timeout: the decided end of a transaction must still
    /// be executed. Returns `false` if the coordinator is closed, and another one takes over.
    async fn is_committed_later(&self, end: Offset) -> bool {
        loop {
            let waits = ProduceWaits::default();
            let awaited = self.partition.await_committed(self.leader_epoch, end, &waits);
            let pending = waits.into_pending();
            let outcome = tokio::select! {
                biased;
                () = self.closed() => return false,
                committed = until_committed(pending) => committed.and(awaited),
            };
            if outcome.is_ok() {
                return true;
            }
            tokio::select! {
                biased;
                () = self.closed() => return false,
                () = tokio::time::sleep(COMMIT_RETRY) => {}
            }
        }
    }

    fn append(
        &self,
        replicas: &Replicas,
        active: &mut Active<C>,
        decision: &Decision,
        guard: Option<VerificationGuard>,
        waits: &ProduceWaits,
    ) -> Result<(), ErrorCode> {
        if decision.records.is_empty() {
            return match decision.after {
                Some(after) => {
                    self.partition.await_committed(self.leader_epoch, after.plus(1), waits)
                }
                None => Ok(()),
            };
        }
        let now_ms = replicas.node.clock.wall_ms();
        let batch = batch(&decision.records, decision.producer, now_ms)?;
        space::announce(replicas, batch.size());
        if replicas.space.refuses_appends(&self.partition) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let appending =
            Appending { acks: Acks::All, now_ms, is_zstd_allowed: true, waits, slot: 0, guard };
        let condition = Some(self.condition(active));
        let appended = self.partition.append_if(condition, batch, &appending);
        let appended = appended.map_err(|refused| refused.error)?;
        assert_eq!(appended.base_offset, active.next_offset, "records go where the shard is");
        for (delta, record) in (0..).zip(&decision.records) {
            let offset = appended.base_offset.plus(delta);
            let replayed = match decision.producer {
                Some((id, _)) => active.shard.replay_transactional(id, offset, record),
                None => active.shard.replay(offset, record),
            };
            replayed.expect("a shard understands what it wrote itself");
        }
        active.next_offset = appended.last_offset.plus(1);
        Ok(())
    }

    fn condition(&self, active: &Active<C>) -> AppendCondition {
        AppendCondition { leader_epoch: self.leader_epoch, base_offset: active.next_offset }
    }

    /// Handles an append by another writer: the state of this coordinator is incomplete.
    fn on_other_writer(self: &Arc<Self>, coordinators: &Arc<Coordinators>) {
        let (shard, coordinators) = (Arc::clone(self), Arc::clone(coordinators));
        // In a task, because the caller holds the lock of the coordinator.
        spawn_local(async move {
            let (topic, index) = (&shard.partition.topic, shard.partition.index);
            tracing::warn!(
                "another writer appended to {topic}-{index}; its coordinator is loaded again"
            );
            C::shards(&coordinators).reload(&coordinators, &shard);
        });
    }
}

/// Waits until the records are committed, or returns the error.
async fn until_committed(pending: Option<Arc<PendingProduce>>) -> Result<(), ErrorCode> {
    let Some(pending) = pending else { return Ok(()) };
    pending.done().await;
    pending.failures().first().map_or(Ok(()), |(_, error)| Err(*error))
}

/// Sends a response. The caller may no longer wait, but the decision stays valid.
fn respond(responder: Option<Responder>, response: Box<dyn ShardResponse>) {
    if let Some(responder) = responder {
        let _gone = responder.send(response);
    }
}

fn with_context<C: Hosted, T>(node: &Node, decide: impl FnOnce(&Context<'_>) -> T) -> T {
    let image = node.image();
    let new_member_id = || member_id(&*node.rng);
    let (now_ms, wall_ms) = (node.clock.monotonic_ms(), node.clock.wall_ms());
    decide(&Context { now_ms, wall_ms, image: &image, new_member_id: &new_member_id })
}

/// A random UUID in Java's format.
fn member_id(rng: &dyn Rng) -> String {
    let id = Uuid::from_bytes(kalda_env::random_uuid_bytes(rng));
    let hex = format!("{:032x}", id.0);
    let parts = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]];
    parts.join("-")
}
