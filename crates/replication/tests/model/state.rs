//! The state of the model: three real replicas with their disks, the controller, and the messages
//! in flight.
//!
//! Time only advances when the model lets followers exceed the lag time. No message is lost, but
//! its sender may replace it.

use std::sync::Arc;

use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_replication::{
    Acks, AlterRefused, AlterResponse, Durability, Effects, FetchPosition, NewRole, NextStep,
    Partition, Proposal, ReplicaFetch, Settings,
};
use kalda_storage::EpochCache;

use crate::model::{Bounds, Pace};
use crate::simulation::controller::{Controller, View, at};

pub(crate) const NODES: usize = 3;
const LAG_MS_MAX: i64 = 10;

/// A violated invariant.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Broken {
    LeaderLacks,
    CommittedChanged,
    IsrLacks,
    CommittedAtRisk,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Record {
    epoch: LeaderEpoch,
    value: u8,
}

/// A leader's Fetch response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Body {
    Diverging(LeaderEpoch, Offset),
    Records { records: Vec<Record>, high_watermark: Offset },
}

/// The fetch of one replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Fetching {
    Requested(BrokerEpoch, FetchPosition),
    Responded(FetchPosition, Body),
}

/// An ISR change that a leader has proposed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Proposing {
    Sent(Proposal),
    Responded(u64, AlterResponse),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    partition: Partition,
    broker_epoch: BrokerEpoch,
    log: Vec<Record>,
    /// This many records survive a power cut.
    flushed: usize,
    epochs: EpochCache,
    /// The metadata that this node has received.
    view: Arc<View>,
    fetching: Option<Fetching>,
    proposing: Option<Proposing>,
}

impl Node {
    fn end(&self) -> Offset {
        offset(self.log.len())
    }

    fn append(&mut self, record: Record) {
        self.epochs.assign(record.epoch, self.end());
        self.log.push(record);
    }

    /// Recovery flushes the log before it is used.
    fn recover(&mut self) {
        self.log.truncate(self.flushed);
        self.epochs = EpochCache::default();
        for (index, record) in self.log.iter().enumerate() {
            self.epochs.assign(record.epoch, offset(index));
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct State {
    nodes: [Arc<Node>; NODES],
    controller: Controller,
    /// The newest metadata. Each node receives it at its own time.
    published: Arc<View>,
    now: i64,
    committed: Vec<Record>,
    /// Whether a leader elected after the start has committed records.
    pub(crate) committed_later: bool,
    /// The events that may still happen.
    pub(crate) left: Bounds,
    pub(crate) broken: Option<Broken>,
}

impl State {
    pub(crate) fn new(bounds: Bounds) -> Self {
        let all: Vec<BrokerId> = (0..NODES).map(id).collect();
        let controller = Controller::new(&all, &all, 2);
        let published = Arc::new(controller.view.clone());
        let node = |index: usize| {
            Arc::new(Node {
                partition: Partition::new(id(index), settings(), Offset::ZERO, Offset::ZERO),
                broker_epoch: published.brokers[&id(index)].epoch,
                log: Vec::new(),
                flushed: 0,
                epochs: EpochCache::default(),
                view: Arc::clone(&published),
                fetching: None,
                proposing: None,
            })
        };
        let mut state = Self {
            nodes: std::array::from_fn(node),
            controller,
            published: Arc::clone(&published),
            now: 0,
            committed: Vec::new(),
            committed_later: false,
            left: bounds,
            broken: None,
        };
        for index in 0..NODES {
            state.receive_metadata(index);
        }
        state
    }

    pub(crate) fn has_new_metadata(&self, index: usize) -> bool {
        self.nodes[index].view.version < self.published.version
    }

    pub(crate) fn may_write(&self, index: usize) -> bool {
        self.nodes[index].partition.check_append(Acks::All).is_ok()
    }

    pub(crate) fn has_unflushed(&self, index: usize) -> bool {
        self.nodes[index].flushed < self.nodes[index].log.len()
    }

    /// Whether the replica has a new fetch to send.
    pub(crate) fn can_fetch(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let position = node.partition.fetch_position(node.epochs.latest());
        let has_response = matches!(node.fetching, Some(Fetching::Responded(..)));
        position.is_some_and(|position| match &node.fetching {
            Some(Fetching::Requested(_, requested)) => *requested != position,
            _ => !has_response,
        })
    }

    pub(crate) fn has_request(&self, index: usize) -> bool {
        matches!(self.nodes[index].fetching, Some(Fetching::Requested(..)))
    }

    pub(crate) fn has_response(&self, index: usize) -> bool {
        matches!(self.nodes[index].fetching, Some(Fetching::Responded(..)))
    }

    pub(crate) fn is_proposing(&self, index: usize) -> bool {
        self.nodes[index].proposing.is_some()
    }

    pub(crate) fn leads(&self, index: usize) -> bool {
        self.nodes[index].partition.is_leader()
    }

    pub(crate) fn is_sent(&self, index: usize) -> bool {
        matches!(self.nodes[index].proposing, Some(Proposing::Sent(_)))
    }

    pub(crate) fn is_fenced(&self, index: usize) -> bool {
        self.controller.view.brokers[&id(index)].is_fenced
    }

    pub(crate) fn receive_metadata(&mut self, index: usize) {
        let (view, now) = (Arc::clone(&self.published), self.now);
        let node = Arc::make_mut(&mut self.nodes[index]);
        let effects = node.partition.on_metadata(&view.metadata(), MonotonicMs(now));
        node.view = Arc::clone(&view);
        self.perform(index, effects);
        let effects =
            Arc::make_mut(&mut self.nodes[index]).partition.on_tick(&*view, MonotonicMs(now));
        self.perform(index, effects);
    }

    pub(crate) fn write(&mut self, index: usize) {
        self.left.writes -= 1;
        let value = self.left.writes;
        let node = Arc::make_mut(&mut self.nodes[index]);
        node.append(Record { epoch: node.partition.leader_epoch(), value });
        let effects = node.partition.on_append(node.end());
        self.perform(index, effects);
    }

    pub(crate) fn flush(&mut self, index: usize) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        node.flushed = node.log.len();
        let effects = node.partition.on_flushed(node.end());
        self.perform(index, effects);
    }

    pub(crate) fn send_fetch(&mut self, index: usize) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        let position = node.partition.fetch_position(node.epochs.latest());
        node.fetching = position.map(|requested| Fetching::Requested(node.broker_epoch, requested));
        let is_quick = index + 1 == NODES && self.left.last == Pace::Immediate;
        if is_quick || self.left.fetches == Pace::Immediate {
            self.handle_fetch(index);
        }
        if is_quick {
            self.handle_response(index);
            self.flush(index);
        }
    }

    /// The leader's side of a fetch.
    pub(crate) fn handle_fetch(&mut self, follower: usize) {
        let Some(Fetching::Requested(broker_epoch, requested)) =
            Arc::make_mut(&mut self.nodes[follower]).fetching.take()
        else {
            return;
        };
        let index = index_of(requested.leader);
        let now = self.now;
        let node = Arc::make_mut(&mut self.nodes[index]);
        let view = Arc::clone(&node.view);
        let known = node.partition.check_replica(
            requested.leader_epoch,
            id(follower),
            broker_epoch,
            &*view,
        );
        if known.is_err() || requested.offset > node.end() {
            return;
        }
        if requested.last_fetched_epoch != LeaderEpoch::UNKNOWN {
            let end = node.epochs.end_offset_for(requested.last_fetched_epoch, node.end());
            let Some((known, known_end)) = end else { return };
            if known < requested.last_fetched_epoch || known_end < requested.offset {
                let body = Body::Diverging(known, known_end);
                let response = Fetching::Responded(requested, body);
                Arc::make_mut(&mut self.nodes[follower]).fetching = Some(response);
                return;
            }
        }
        let fetch = ReplicaFetch {
            replica: id(follower),
            broker_epoch,
            offset: requested.offset,
            log_start: Some(Offset::ZERO),
            has_room: true,
        };
        let effects = node.partition.on_replica_fetch(fetch, &*view, MonotonicMs(now));
        let records = node.log[at(requested.offset)..].to_vec();
        let body = Body::Records { records, high_watermark: node.partition.high_watermark() };
        self.perform(index, effects);
        Arc::make_mut(&mut self.nodes[follower]).fetching =
            Some(Fetching::Responded(requested, body));
    }

    /// The follower's side of a fetch.
    pub(crate) fn handle_response(&mut self, index: usize) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        let Some(Fetching::Responded(requested, body)) = node.fetching.take() else { return };
        let diverging = match &body {
            Body::Diverging(epoch, end) => Some((*epoch, *end)),
            Body::Records { .. } => None,
        };
        let (epochs, end) = (&node.epochs, node.end());
        let step = node.partition.on_fetched(&requested, epochs.latest(), diverging, |epoch| {
            epochs.end_offset_for(epoch, end)
        });
        match (step, body) {
            (Ok(NextStep::Truncate(to)), _) => {
                node.log.truncate(at(to));
                node.epochs.truncate_from_end(to);
                node.flushed = node.flushed.min(node.log.len());
                node.partition.on_truncated(node.end(), offset(node.flushed));
            }
            (Ok(NextStep::Append), Body::Records { records, high_watermark }) => {
                records.into_iter().for_each(|record| node.append(record));
                node.partition.on_append(node.end());
                let effects = node.partition.on_leader_high_watermark(high_watermark, Offset::ZERO);
                self.perform(index, effects);
            }
            (Ok(_), _) => {}
            (Err(_), _) => self.demand(false, Broken::CommittedAtRisk),
        }
    }

    /// A proposal reaches the controller, or its response reaches the leader. A lost response is an
    /// unknown outcome.
    pub(crate) fn continue_proposal(&mut self, index: usize, is_lost: bool) {
        self.left.faults -= u8::from(is_lost);
        let node = Arc::make_mut(&mut self.nodes[index]);
        match node.proposing.take() {
            Some(Proposing::Sent(proposal)) => {
                let number = proposal.number;
                let response = self.controller.alter(id(index), &proposal);
                let response =
                    if is_lost { AlterResponse::Refused(AlterRefused::Unknown) } else { response };
                node.proposing = Some(Proposing::Responded(number, response));
                self.publish();
            }
            Some(Proposing::Responded(number, response)) => {
                let effects = node.partition.on_alter_response(number, &response);
                self.perform(index, effects);
            }
            None => {}
        }
    }

    /// All followers that lag now exceed the lag time.
    pub(crate) fn exceed_lag_time(&mut self, index: usize) {
        self.left.faults -= 1;
        self.now += LAG_MS_MAX + 1;
        let now = self.now;
        let node = Arc::make_mut(&mut self.nodes[index]);
        let view = Arc::clone(&node.view);
        let effects = node.partition.on_tick(&*view, MonotonicMs(now));
        self.perform(index, effects);
    }

    /// The controller fences the broker, as without heartbeats.
    pub(crate) fn fence(&mut self, index: usize) {
        self.left.faults -= 1;
        self.controller.fence(id(index));
        self.publish();
    }

    pub(crate) fn unfence(&mut self, index: usize) {
        let epoch = self.nodes[index].broker_epoch;
        self.controller.unfence(id(index), epoch);
        self.publish();
    }

    /// Elects another replica of the ISR.
    pub(crate) fn elect_other(&mut self) {
        self.left.faults -= 1;
        self.controller.elect_other();
        self.publish();
    }

    /// The node loses power and all records that are not flushed, and restarts.
    pub(crate) fn crash(&mut self, index: usize) {
        self.left.faults -= 1;
        let broker_epoch = self.controller.register(id(index), false);
        let view = Arc::new(self.controller.view.clone());
        let node = Arc::make_mut(&mut self.nodes[index]);
        node.recover();
        node.broker_epoch = broker_epoch;
        node.fetching = None;
        node.proposing = None;
        node.partition = Partition::new(id(index), settings(), node.end(), Offset::ZERO);
        self.published = view;
        self.receive_metadata(index);
    }

    fn publish(&mut self) {
        if self.published.version < self.controller.view.version {
            self.published = Arc::new(self.controller.view.clone());
        }
        self.check_isr();
    }

    fn perform(&mut self, index: usize, effects: Effects) {
        let newest_epoch = self.controller.view.leader_epoch;
        let node = Arc::make_mut(&mut self.nodes[index]);
        if let Some(NewRole::Leader(epoch)) = effects.new_role {
            node.epochs.assign(epoch, node.end());
            let has_all = node.log.starts_with(&self.committed);
            // A leader with outdated metadata cannot commit any more.
            if epoch == newest_epoch {
                self.demand(has_all, Broken::LeaderLacks);
            }
        }
        if effects.new_role.is_some() {
            Arc::make_mut(&mut self.nodes[index]).proposing = None;
        }
        if let Some(high_watermark) = effects.high_watermark {
            self.on_high_watermark(index, at(high_watermark));
        }
        let node = Arc::make_mut(&mut self.nodes[index]);
        if effects.has_proposal
            && let Some(proposal) = node.partition.take_proposal(node.broker_epoch)
        {
            node.proposing = Some(Proposing::Sent(proposal));
        }
    }

    /// A leader's high watermark commits records for good. A follower's only covers committed ones.
    fn on_high_watermark(&mut self, index: usize, end: usize) {
        let node = Arc::clone(&self.nodes[index]);
        let known = end.min(self.committed.len());
        self.demand(node.log[..known] == self.committed[..known], Broken::CommittedChanged);
        if node.partition.is_leader() {
            self.committed.extend_from_slice(&node.log[known..end]);
            self.committed_later |= end > known && node.partition.leader_epoch().0 > 0;
        } else {
            self.demand(known == end, Broken::CommittedChanged);
        }
        self.check_isr();
    }

    /// All members of the ISR have flushed all committed records.
    fn check_isr(&mut self) {
        let committed = &self.committed;
        let has_all = |id: &BrokerId| {
            let node = &self.nodes[index_of(*id)];
            node.log[..node.flushed].starts_with(committed)
        };
        let has_all = self.controller.view.isr.iter().all(has_all);
        self.demand(has_all, Broken::IsrLacks);
    }

    fn demand(&mut self, holds: bool, otherwise: Broken) {
        if !holds && self.broken.is_none() {
            self.broken = Some(otherwise);
        }
    }
}

fn settings() -> Settings {
    Settings {
        durability: Durability::Fsync,
        min_insync_replicas: 2,
        unclean_leader_election: false,
        lag_time_max_ms: LAG_MS_MAX,
    }
}

fn id(index: usize) -> BrokerId {
    BrokerId(i32::try_from(index).expect("there are three nodes"))
}

fn index_of(id: BrokerId) -> usize {
    usize::try_from(id.0).expect("ids begin at 0")
}

fn offset(index: usize) -> Offset {
    Offset(i64::try_from(index).expect("logs are short"))
}
