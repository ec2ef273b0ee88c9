//! The event loop of the quorum. It passes events to the core and performs the effects in order.
//!
//! It is also the loop of the controller ([`super::duties`]): a decision is made, appended and
//! replayed in one step, so that no record of another leader can come between. The response is sent
//! after the commit. The loop never waits for another node or for the disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use kalda_client::HostPort;
use kalda_metadata::{Changes, MetadataLoader};
use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_partitions::DataDirectory;
use kalda_raft::quorum::{
    Correlation, Fault, Input, Quorum, Request, RequestId, ResponseBody, Restored, RoleName,
};
use kalda_raft::{CarryOutError, Committed, Outcome};

use tokio::sync::{mpsc, oneshot};

use super::active::Active;
use super::addresses::Addresses;
use super::handle::{Description, Event, Events, QuorumResponse, Unavailable};
use super::links::Links;
use super::settings::settings;
use super::shared_log::SharedMetadataLog;
use super::writes::Step;
use super::{failures, other_history};
use crate::cluster::Cluster;
use crate::cluster::peer;
use crate::cluster::publication::Publication;
use crate::node::start_error::RUNBOOK;

/// The maximum number of events before the loop checks the timers again.
const EVENTS_PER_TURN: usize = 256;

/// A wakeup that is later than this means that the process or the machine was suspended.
const SUSPENSION_MS_MIN: i64 = 500;
/// The pause before the loop retries an effect that failed because of a temporary shortage.
const RETRY_MS: i64 = 100;

/// The initial state of the loop.
pub(crate) struct QuorumParts {
    pub(crate) log: Arc<SharedMetadataLog>,
    pub(crate) directory: Arc<DataDirectory>,
    pub(crate) restored: Restored,
    /// The state of the newest snapshot.
    pub(crate) loader: MetadataLoader,
    pub(crate) events: Events,
    pub(crate) publications: mpsc::UnboundedSender<Publication>,
}

/// The loop; see the module.
pub(crate) struct QuorumLoop {
    pub(super) cluster: Arc<Cluster>,
    pub(super) log: Arc<SharedMetadataLog>,
    pub(super) directory: Arc<DataDirectory>,
    pub(super) quorum: Quorum,
    events: mpsc::UnboundedReceiver<Event>,
    addresses: Addresses,
    pub(super) links: Links,
    /// Requests of other nodes that wait for their responses.
    waiting: BTreeMap<RequestId, oneshot::Sender<QuorumResponse>>,
    next_request: u64,
    /// The committed metadata.
    pub(super) loader: MetadataLoader,
    pub(super) committed_end: Offset,
    pub(super) committed_epoch: LeaderEpoch,
    /// The epoch of the quorum when this node started.
    pub(super) start_epoch: LeaderEpoch,
    publications: mpsc::UnboundedSender<Publication>,
    /// Effects that are not performed yet, in order.
    pub(super) steps: VecDeque<Step>,
    /// Whether another thread performs the step before them.
    pub(super) is_writing: bool,
    /// Whether a fetch is on its way that bypasses the log.
    pub(super) is_reading_ahead: bool,
    /// When to retry after a temporary shortage. Until then this node sends no responses, like a
    /// node with a slow disk.
    pub(super) retry_at: Option<MonotonicMs>,
    /// The last node that was detected as dead, and when.
    pub(super) last_dead: Option<(BrokerId, MonotonicMs)>,
    /// The epoch and its start offset, after an election and until its first record is committed.
    elected: Option<(LeaderEpoch, Offset)>,
    pub(super) active: Option<Active>,
    resigning: Vec<oneshot::Sender<()>>,
    /// Whether a snapshot is being written.
    pub(super) is_writing_snapshot: bool,
    /// When the retention of the log is applied next.
    pub(super) shorten_at: MonotonicMs,
    /// Nodes of other clusters. An error is logged once for each.
    foreign: BTreeSet<HostPort>,
    has_warned_of_withheld_votes: bool,
    has_warned_of_objection: bool,
    pub(super) has_failed: bool,
}

impl QuorumLoop {
    /// Runs until the node stops, or until its metadata log fails.
    pub(crate) async fn run(cluster: Arc<Cluster>, parts: QuorumParts) {
        let QuorumParts { log, directory, restored, loader, events, publications } = parts;
        let settings = settings(&cluster);
        let committed_end = restored.log.start_offset();
        let (now_ms, rng) = (cluster.node.clock.monotonic_ms(), Arc::clone(&cluster.node.rng));
        let (quorum, effects) = Quorum::new(restored, settings, now_ms, &*rng);
        let mut this = Self {
            addresses: Addresses::new(cluster.node.config.quorum.clone()),
            log,
            directory,
            start_epoch: quorum.epoch(),
            quorum,
            events: events.0,
            links: Links::default(),
            waiting: BTreeMap::new(),
            next_request: 0,
            committed_epoch: loader.image().epoch,
            loader,
            committed_end,
            publications,
            steps: VecDeque::new(),
            is_writing: false,
            is_reading_ahead: false,
            retry_at: None,
            last_dead: None,
            elected: None,
            active: None,
            resigning: Vec::new(),
            is_writing_snapshot: false,
            shorten_at: now_ms,
            foreign: BTreeSet::new(),
            has_warned_of_withheld_votes: false,
            has_warned_of_objection: false,
            has_failed: false,
            cluster,
        };
        // Publish the snapshot's state. How old it is, is still unknown.
        let image = this.loader.image().clone();
        let old = Publication::Image { image, changes: Changes::default(), end: Offset::ZERO };
        let _ended = this.publications.send(old);
        this.shorten();
        this.perform(effects);
        this.serve().await;
    }

    async fn serve(&mut self) {
        let stop = self.cluster.node.stop.clone();
        let stopping = stop.asked();
        let mut stopping = std::pin::pin!(stopping);
        while !self.has_failed {
            self.after_events();
            let now_ms = self.now_ms();
            let wake_at = self.wake_at().max(now_ms);
            let wake_in = wake_at.after(now_ms);
            tokio::select! {
                biased;
                () = &mut stopping => return,
                event = self.events.recv() => match event {
                    Some(event) => self.on_event(event),
                    None => return,
                },
                () = tokio::time::sleep(wake_in) => {
                    self.extend_sessions(wake_at);
                    self.on_time();
                }
            }
            for _ in 0..EVENTS_PER_TURN {
                let Ok(event) = self.events.try_recv() else { break };
                self.on_event(event);
            }
        }
    }

    pub(super) fn now_ms(&self) -> MonotonicMs {
        self.cluster.node.clock.monotonic_ms()
    }

    fn wake_at(&self) -> MonotonicMs {
        // While effects wait for the disk, the controller cannot append what is due.
        let active = self.active.as_ref().filter(|_| self.retry_at.is_none());
        let active = active.map_or(MonotonicMs::NEVER, |active| {
            let expiry = active.sessions.next_expiry_ms().unwrap_or(MonotonicMs::NEVER);
            let late = active.sessions.next_late_ms().unwrap_or(MonotonicMs::NEVER);
            expiry
                .min(late)
                .min(active.balance_at)
                .min(active.unclean_at)
                .min(active.noop_at)
                .min(active.tokens_at)
                .min(active.shrinks_at)
                .min(active.deletions_at)
        });
        let retry_at = self.retry_at.unwrap_or(MonotonicMs::NEVER);
        // A node that cannot send must not conclude that the leader is silent.
        let quorum = if self.is_writing { MonotonicMs::NEVER } else { self.quorum.wake_at() };
        quorum.min(active).min(retry_at).min(self.shorten_at)
    }

    /// Extends broker sessions after the process or the machine was suspended.
    fn extend_sessions(&mut self, wake_at: MonotonicMs) {
        let late_ms = self.now_ms() - wake_at;
        if let Some(active) = &mut self.active
            && late_ms > SUSPENSION_MS_MIN
        {
            active.sessions.on_standstill(late_ms);
        }
    }

    fn on_time(&mut self) {
        if self.retry_at.is_some_and(|until| until <= self.now_ms()) {
            self.retry_at = None;
            self.perform_steps();
        }
        if !self.is_writing {
            self.handle(Input::Tick);
        }
        self.manage();
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Request { request, responder } => {
                let now_ms = self.now_ms();
                if let (Some(active), Request::Fetch(fetch)) = (&mut self.active, &request) {
                    active.sessions.on_fetch(fetch.replica.id, now_ms);
                }
                self.next_request += 1;
                let id = RequestId(self.next_request);
                self.waiting.insert(id, responder);
                self.handle(Input::Request { id, request });
            }
            Event::Response { from, correlation, response, nodes } => {
                for (node, address) in nodes {
                    self.addresses.learn(node, address);
                }
                if response.leader == Some(self.cluster.node.id)
                    && !self.cluster.node.config.roles.controller
                {
                    // This node is not a controller, so the leader is another node with the same
                    // id.
                    self.has_failed = true;
                    self.cluster.node.stop.ask(Some(format!(
                        "another controller has the node id {}: give each node its own node.id",
                        self.cluster.node.id
                    )));
                }
                // A new leader has an old high watermark until a record of its epoch is committed.
                if let ResponseBody::Fetch(fetched) = &response.body
                    && response.refusal.is_none()
                    && response.epoch == self.quorum.epoch()
                    && response.epoch == self.committed_epoch
                {
                    self.cluster.committed_end.on_fetched(fetched.high_watermark);
                }
                self.handle(Input::Response { from, correlation, response });
            }
            Event::Failed { to, correlation } => {
                self.addresses.on_unreachable(to);
                self.handle(Input::SendFailed { to, correlation });
            }
            Event::Address { node, address } => self.addresses.learn(node, address),
            Event::Flushed(end) => self.handle(Input::Flushed(end)),
            Event::DiskFailed => self.fail(Unavailable::Disk("its directory is offline".into())),
            Event::Written(written) => self.on_written(*written),
            Event::SlowSync => self.on_slow_sync(),
            Event::ReadAhead(response) => self.on_read_ahead(response),
            Event::Decide(command) => self.decide(command),
            Event::Describe(responder) => {
                let _gone = responder.send(self.describe());
            }
            Event::RollCall => self.handle(Input::RollCall),
            Event::SnapshotWritten(written) => self.on_snapshot_written(written),
            Event::Gone(node) => {
                self.last_dead = Some((node, self.now_ms()));
                self.handle(Input::Gone(node));
            }
            Event::Foreign(address) => self.on_foreign(&address),
            Event::OtherHistory(address) => self.refuse(&format!("their leader is {address}")),
            Event::BrokerDisconnected { broker, epoch } => {
                if let Some(active) = &mut self.active {
                    active.sessions.on_connection_lost(broker, epoch);
                    failures::probe(&self.cluster, active.image(), broker);
                }
            }
            Event::BrokerLost(lost) => self.on_broker_lost(lost),
            Event::Resign(responder) => {
                self.resigning.push(responder);
                if self.quorum.log().voters().len() > 1 {
                    self.handle(Input::Resign);
                }
            }
        }
    }

    /// Handles a controller of another cluster. If this node has never read the metadata of its own
    /// cluster, its configuration is wrong and it stops. Otherwise the other node is wrong.
    fn on_foreign(&mut self, address: &HostPort) {
        let text = format!(
            "the controller at {address} does not belong to cluster {}: check controller.quorum.voters and controller.quorum.bootstrap.servers, and that all nodes were formatted with the same cluster id",
            self.cluster.node.cluster_id
        );
        if self.cluster.node.published_end() == Offset::ZERO {
            self.has_failed = true;
            self.cluster.node.stop.ask(Some(text));
        } else if self.foreign.insert(address.clone()) {
            tracing::error!("{text}");
        }
    }

    /// Updates the rest of the node after a batch of events.
    fn after_events(&mut self) {
        self.advance();
        if self.shorten_at <= self.now_ms() {
            self.shorten();
        }
        self.adjust_patience();
        let is_leading = self.quorum.role() == RoleName::Leader;
        if !is_leading && !self.is_writing || self.quorum.log().voters().len() < 2 {
            for waiting in self.resigning.drain(..) {
                let _gone = waiting.send(());
            }
        }
        self.cluster.node.set_kraft_version(self.quorum.log().kraft_version());
        self.quorum.set_auto_join(self.wants_to_vote());
        self.cluster.active_controller.set(self.active_controller());
        self.cluster.committed_end.set_own(self.active.as_ref().map(|_| self.committed_end));
        if let Some(node) = self.quorum.objector().filter(|_| !self.has_warned_of_objection) {
            self.has_warned_of_objection = true;
            tracing::warn!(
                "the metadata directory of this controller is empty, but node {node} has metadata of its cluster: it begins no new cluster. Mount its volume, or give it a copy of that node's metadata with `kalda storage rejoin --metadata` ({RUNBOOK})"
            );
        }
        if self.quorum.withholds_votes() && !self.has_warned_of_withheld_votes {
            self.has_warned_of_withheld_votes = true;
            tracing::warn!(
                "the metadata directory of this controller was empty, but others are not: it does not vote until it has followed a leader or received responses from all of controller.quorum.voters. Start the other controllers"
            );
        }
    }

    /// A decommissioned node must not undo its removal from the voters.
    fn wants_to_vote(&self) -> bool {
        let node = &self.cluster.node;
        node.config.settings.quorum.auto_join
            && node.config.roles.controller
            && !self.loader.image().is_decommissioned(node.id)
    }

    fn active_controller(&self) -> peer::Active {
        let epoch = self.quorum.epoch();
        match self.quorum.role() {
            RoleName::Leader if self.active.is_some() => peer::Active::Here(epoch),
            RoleName::Follower => {
                let address = self.quorum.leader().and_then(|leader| self.address(leader));
                address.map_or(peer::Active::Unknown, |address| peer::Active::At(epoch, address))
            }
            _ => peer::Active::Unknown,
        }
    }

    pub(super) fn address(&self, node: BrokerId) -> Option<HostPort> {
        if node == self.cluster.node.id {
            return self.cluster.controller_address();
        }
        self.addresses.of(node, self.quorum.log().voters())
    }

    pub(super) fn handle(&mut self, input: Input) {
        if self.has_failed {
            return;
        }
        let rng = Arc::clone(&self.cluster.node.rng);
        let effects = self.quorum.handle(input, self.now_ms(), &*rng);
        self.perform(effects);
    }

    /// This node is no longer the leader.
    pub(super) fn deactivate(&mut self) {
        self.elected = None;
        if let Some(active) = self.active.take() {
            tracing::info!("this node is no longer the active controller (epoch {})", active.epoch);
            active.fail(&Unavailable::NotActive);
        }
    }

    /// Handles a failed effect. Returns whether to retry it later. If not, the node cannot
    /// continue.
    pub(super) fn retry_later(&mut self, error: CarryOutError) -> bool {
        let text = error.to_string();
        let is_passing = match error.into_storage() {
            Ok(error) => {
                // This logs the error with advice for the operator.
                self.directory.fail(&error);
                error.is_passing() && !self.directory.storage.is_offline()
            }
            Err(text) => {
                tracing::error!("cannot use the metadata log: {text}");
                false
            }
        };
        if is_passing {
            self.retry_at = Some(self.now_ms() + RETRY_MS);
        } else {
            self.fail(Unavailable::Disk(text));
        }
        is_passing
    }

    pub(super) fn act(&mut self, outcome: Outcome) -> Result<(), CarryOutError> {
        match outcome {
            Outcome::Send { to, correlation, request } => self.send(to, correlation, request),
            Outcome::Respond { request, response, records } => {
                let Some(responder) = self.waiting.remove(&request) else { return Ok(()) };
                let leader_address = response.leader.and_then(|leader| self.address(leader));
                let log_start = self.quorum.log().start_offset();
                let _gone =
                    responder.send(QuorumResponse { response, records, leader_address, log_start });
            }
            Outcome::Appended => self.directory.flusher.mark_dirty(Arc::clone(&self.log) as _),
            Outcome::Truncated => {}
            Outcome::BecameLeader { epoch, epoch_start } => {
                self.elected = Some((epoch, epoch_start));
            }
            Outcome::Resigned { .. } => self.deactivate(),
            Outcome::Following { leader, epoch } => {
                tracing::info!("following controller {leader} in epoch {epoch}");
            }
            Outcome::RejectedLeader(rejected) => tracing::error!("{rejected}"),
            Outcome::Fault(fault @ (Fault::OtherVoters(_) | Fault::SecondQuorum)) => {
                // The configuration is wrong, not the disk.
                if fault == Fault::SecondQuorum {
                    // The next start might not reach the other controllers.
                    self.cluster.history.refuse_for_good(fault.to_string());
                }
                self.has_failed = true;
                self.cluster.node.stop.ask(Some(fault.to_string()));
            }
            Outcome::Fault(fault) => self.refuse(&fault.to_string()),
            Outcome::Report(input) => {
                self.on_report(&input)?;
                let rng = Arc::clone(&self.cluster.node.rng);
                let effects = self.quorum.handle(input, self.now_ms(), &*rng);
                self.steps.extend(effects.into_iter().map(Step::Effect));
            }
        }
        Ok(())
    }

    /// Loads a snapshot that was fetched from the leader and replaced the log. Its state is
    /// committed.
    fn on_report(&mut self, input: &Input) -> Result<(), CarryOutError> {
        let Input::SnapshotInstalled(view) = input else { return Ok(()) };
        let read = self.log.log.lock().newest_snapshot_records()?;
        // The files of the replaced log are still on the disk.
        self.shorten_at = self.now_ms();
        // The node may have read further ahead.
        let Some((id, records)) = read.filter(|(id, _)| id.end_offset >= self.committed_end) else {
            return Ok(());
        };
        let before = self.loader.image().clone();
        let mut loader = MetadataLoader::default();
        if let Err(error) = loader.replay(&records, id.end_offset, id.epoch) {
            self.fail(Unavailable::Disk(format!("snapshot {id}: {error}")));
            return Ok(());
        }
        tracing::info!("loaded metadata snapshot {id} from the leader");
        let changes = Changes::between(&before, loader.image());
        self.loader = loader;
        self.committed_end = view.start_offset();
        self.committed_epoch = id.epoch;
        self.publish(changes);
        Ok(())
    }

    fn send(&self, to: BrokerId, correlation: Correlation, request: Request) {
        match self.address(to) {
            Some(address) => self.links.send(&self.cluster, (to, address), correlation, request),
            None => self.cluster.quorum.send(Event::Failed { to, correlation }),
        }
    }

    /// Applies the records that are committed now. Activates the controller when the first record
    /// of its epoch is committed.
    pub(super) fn advance(&mut self) {
        let to = self.quorum.high_watermark();
        if let Some(active) = &mut self.active {
            if let Some((since_ms, committed)) = active.waiting_since_ms().zip(active.commit(to)) {
                let us = self.cluster.node.clock.monotonic_us() - committed.appended_us;
                self.cluster.commits.record_us(us.max(0).cast_unsigned());
                active.confirmed_ms = MonotonicMs(committed.appended_us / 1000);
                active.sessions.on_commit_awaited(since_ms, active.confirmed_ms + us / 1000);
                active.commits.add(us / 1000, active.confirmed_ms);
                self.loader = committed.loader;
                self.committed_epoch = active.epoch;
                self.committed_end = committed.end;
                self.publish(committed.changes);
                for (end, completion) in committed.completions {
                    completion(Ok(end));
                }
            }
        } else if self.committed_end < to && self.is_log_current() {
            self.replay_to(to);
        }
        if !self.is_log_current() {
            return;
        }
        self.cluster.history.set_ahead_of_log(self.committed_end > to);
        self.snapshot_if_due();
        if let Some((epoch, _)) = self.elected.take_if(|(_, start)| *start < to) {
            self.activate(epoch);
        }
    }

    fn replay_to(&mut self, to: Offset) {
        let mut changes = Changes::default();
        while self.committed_end < to {
            let read = self.log.log.lock().read_committed(self.committed_end, to);
            let batches = match read {
                Ok(batches) if batches.is_empty() => break,
                Ok(batches) => batches,
                Err(error) => {
                    // The records so far are applied. The next wakeup reads the rest.
                    self.retry_later(error.into());
                    break;
                }
            };
            for batch in batches {
                let Some(news) = self.replay(&batch) else { return };
                changes.extend(news);
            }
        }
        self.publish(changes);
    }

    /// Applies the next committed batch. `None` if the node cannot continue.
    pub(super) fn replay(&mut self, batch: &Committed) -> Option<Changes> {
        (self.committed_end, self.committed_epoch) = (batch.end_offset, batch.epoch);
        match self.loader.replay(&batch.records, batch.end_offset, batch.epoch) {
            Ok(news) => Some(news.unwrap_or_default()),
            Err(error) => {
                self.fail(Unavailable::Disk(format!(
                    "the metadata at offset {}: {error}",
                    batch.end_offset
                )));
                None
            }
        }
    }

    pub(super) fn publish(&self, changes: Changes) {
        let image = self.loader.image().clone();
        let end = self.committed_end;
        self.cluster.node.on_received(end);
        // The send fails only if the publisher has ended, because the node stops.
        let _ended = self.publications.send(Publication::Image { image, changes, end });
    }

    fn describe(&self) -> Description {
        let voters = self.quorum.log().voters().clone();
        let addresses = voters.iter().map(|voter| voter.key.id);
        let addresses = addresses.filter_map(|id| Some((id, self.address(id)?))).collect();
        Description {
            leader: self.quorum.leader(),
            is_leader: self.quorum.role() == RoleName::Leader,
            awaits_leader: self.quorum.awaits_leader(),
            is_joining: self.wants_to_vote() && !self.quorum.is_voter(),
            role: self.quorum.role(),
            log_end: self.quorum.log().end_offset(),
            epoch: self.quorum.epoch(),
            high_watermark: self.quorum.high_watermark(),
            replicas: self.quorum.describe(),
            voters,
            now_ms: self.now_ms(),
            addresses,
        }
    }

    /// Stops the node, because the other controllers contradict its committed metadata.
    fn refuse(&mut self, sign: &str) {
        self.cluster.node.stop.ask(Some(other_history::refusal(&self.cluster, sign)));
        self.fail(Unavailable::Stopping);
    }

    /// Stops the node: it may have acknowledged records that it has lost.
    fn fail(&mut self, why: Unavailable) {
        self.has_failed = true;
        if let Some(active) = self.active.take() {
            active.fail(&why);
        }
        self.cluster.node.stop.ask(Some(why.to_string()));
    }
}
