//! The state of the model: three real replicas, their disks and the messages in flight.
//!
//! The clock of a node stands still until the model lets its timeouts expire, all at once. A
//! message can stay in flight forever, which is the same as a loss. It disappears when its sender
//! sends the next request to the same node, unless the bounds allow late messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kalda_env::Rng;
use kalda_model::{BrokerId, DirectoryId, LeaderEpoch, MonotonicMs, Offset};
use kalda_raft::QuorumState;
use kalda_raft::quorum::{
    Batch, Correlation, Decision, Effect, Input, LogView, OffsetAndEpoch, Quorum, QuorumSettings,
    Request, RequestId, Response, ResponseBody, Restored, RoleName, Voter, VoterSet,
};

use crate::model::{Begin, Bounds, Pace};

pub(crate) const NODES: usize = 3;
/// Longer than all timeouts of a replica.
const TIMEOUT_MS: i64 = 10_000;

/// Returns the shortest of all random times, so that equal events lead to equal states.
#[derive(Debug)]
struct Shortest;

impl Rng for Shortest {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

/// A violated property.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Broken {
    TwoLeaders,
    TwoVotes,
    CommittedChanged,
    CommittedTooEarly,
    LeaderLacks,
    WatermarkBack,
    Fault,
}

/// Identifies a message in flight. A sender uses each correlation once between two restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Packet {
    pub(crate) to: usize,
    pub(crate) sender: usize,
    life: u8,
    correlation: Correlation,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Payload {
    Request(Request),
    Response(usize, Response),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Node {
    pub(crate) quorum: Quorum,
    life: u8,
    now: i64,
    quorum_state: Option<QuorumState>,
    batches: Vec<Arc<Batch>>,
    /// The number of batches that survive a power cut.
    flushed: usize,
    /// The flushes in progress, as the end of the log at their start.
    flushing: Vec<OffsetAndEpoch>,
    high_watermark: Offset,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct State {
    pub(crate) nodes: [Arc<Node>; NODES],
    in_flight: BTreeMap<Packet, Arc<Payload>>,
    leaders: BTreeMap<LeaderEpoch, usize>,
    votes: BTreeMap<(usize, LeaderEpoch), BrokerId>,
    pub(crate) committed: Vec<Arc<Batch>>,
    /// The events that can still happen.
    pub(crate) left: Bounds,
    pub(crate) broken: Option<Broken>,
}

impl State {
    pub(crate) fn new(bounds: Bounds) -> Self {
        let voters = voters();
        let mut started = Vec::new();
        let nodes = std::array::from_fn(|index| {
            let (quorum, effects) = start(index, None, LogView::new(voters.clone(), 0), 0);
            started.push(effects);
            Arc::new(Node {
                quorum,
                life: 0,
                now: 0,
                quorum_state: None,
                batches: Vec::new(),
                flushed: 0,
                flushing: Vec::new(),
                high_watermark: Offset::ZERO,
            })
        });
        let mut state = Self {
            nodes,
            in_flight: BTreeMap::new(),
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            committed: Vec::new(),
            left: bounds,
            broken: None,
        };
        for (index, effects) in started.into_iter().enumerate() {
            state.perform(index, effects);
        }
        state
    }

    /// The state after the election of node 0, with all messages delivered.
    pub(crate) fn led(bounds: Bounds) -> Self {
        let mut state = Self::new(Bounds { timeouts: bounds.timeouts + 1, ..bounds });
        state.pass_timeout(0);
        loop {
            let next = state.packets().next();
            if let Some(index) = (0..NODES).find(|index| state.is_flushing(*index)) {
                state.flush(index);
            } else if let Some(packet) = next {
                state.deliver(packet);
            } else {
                return state;
            }
        }
    }

    pub(crate) fn packets(&self) -> impl Iterator<Item = Packet> {
        self.in_flight.keys().copied()
    }

    pub(crate) fn is_flushing(&self, index: usize) -> bool {
        !self.nodes[index].flushing.is_empty()
    }

    pub(crate) fn has_unflushed(&self, index: usize) -> bool {
        self.nodes[index].flushed < self.nodes[index].batches.len()
    }

    pub(crate) fn leads(&self, index: usize) -> bool {
        self.nodes[index].quorum.role() == RoleName::Leader
    }

    pub(crate) fn deliver(&mut self, packet: Packet) {
        let Some(payload) = self.in_flight.remove(&packet) else { return };
        let Packet { to, sender, life, correlation } = packet;
        let input = match Arc::unwrap_or_clone(payload) {
            Payload::Request(request) => {
                Input::Request { id: request_id(sender, life, correlation), request }
            }
            // The sender restarted, so its connection is closed.
            Payload::Response(..) if self.nodes[to].life != life => return,
            Payload::Response(from, response) => {
                Input::Response { from: id(from), correlation, response }
            }
        };
        self.input(to, input);
    }

    pub(crate) fn pass_timeout(&mut self, index: usize) {
        self.left.timeouts -= 1;
        Arc::make_mut(&mut self.nodes[index]).now += TIMEOUT_MS;
        self.input(index, Input::Tick);
    }

    /// Ends the oldest flush.
    pub(crate) fn flush(&mut self, index: usize) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        let end = node.flushing.remove(0);
        let is_end =
            |batch: &Arc<Batch>| batch.end_offset() == end.offset && batch.epoch == end.epoch;
        if let Some(last) = node.batches.iter().rposition(is_end) {
            node.flushed = node.flushed.max(last + 1);
        }
        self.input(index, Input::Flushed(end));
    }

    pub(crate) fn write(&mut self, index: usize) {
        self.left.writes -= 1;
        let node = Arc::make_mut(&mut self.nodes[index]);
        let decision = Decision {
            epoch: node.quorum.epoch(),
            expected_end: node.quorum.log().end_offset(),
            batches: vec![(1, Bytes::copy_from_slice(&[self.left.writes]))],
        };
        let appended = node.quorum.append(decision, MonotonicMs(node.now), &Shortest);
        let (_, effects) = appended.expect("it leads and nothing came between");
        self.perform(index, effects);
    }

    /// Cuts the power and restarts the node. Unflushed batches are kept or lost.
    pub(crate) fn crash(&mut self, index: usize, keeps_unflushed: bool) {
        self.left.crashes -= 1;
        let node = Arc::make_mut(&mut self.nodes[index]);
        if !keeps_unflushed {
            node.batches.truncate(node.flushed);
        }
        node.flushed = node.batches.len();
        node.flushing.clear();
        node.life += 1;
        node.high_watermark = Offset::ZERO;
        let mut log = LogView::new(voters(), 0);
        for batch in &node.batches {
            log.restore(batch);
        }
        let (quorum, effects) = start(index, node.quorum_state.clone(), log, node.now);
        node.quorum = quorum;
        let life = node.life;
        // Responses to the earlier run are dropped. Its requests can still arrive.
        self.in_flight.retain(|packet, payload| {
            let is_request = matches!(**payload, Payload::Request(_));
            packet.sender != index || packet.life == life || is_request
        });
        self.perform(index, effects);
    }

    fn input(&mut self, index: usize, input: Input) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        let effects = node.quorum.handle(input, MonotonicMs(node.now), &Shortest);
        self.perform(index, effects);
    }

    fn perform(&mut self, index: usize, effects: Vec<Effect>) {
        let mut has_appended = false;
        for effect in effects {
            has_appended |= matches!(effect, Effect::Append(_));
            self.perform_one(index, effect);
        }
        if has_appended && self.left.disks == Pace::Immediate {
            self.flush(index);
        }
    }

    fn send(&mut self, sender: usize, to: usize, correlation: Correlation, request: Request) {
        let life = self.nodes[sender].life;
        let is_older = |packet: &Packet| {
            packet.sender == sender && (packet.correlation, packet.life) != (correlation, life)
        };
        let link = |packet: &Packet, payload: &Payload| match payload {
            Payload::Request(_) => packet.to == to,
            Payload::Response(from, _) => *from == to,
        };
        let late = &mut self.left.late;
        self.in_flight.retain(|packet, payload| {
            let is_superseded = is_older(packet) && link(packet, payload);
            if is_superseded && *late > 0 {
                *late -= 1;
                return true;
            }
            !is_superseded
        });
        let packet = Packet { to, sender, life, correlation };
        self.in_flight.insert(packet, Arc::new(Payload::Request(request)));
    }

    fn perform_one(&mut self, index: usize, effect: Effect) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        match effect {
            Effect::Persist(state) => {
                let (vote, epoch) = (state.voted, state.epoch);
                node.quorum_state = Some(state);
                if let Some((voted, _)) = vote {
                    let given = *self.votes.entry((index, epoch)).or_insert(voted);
                    self.demand(given == voted, Broken::TwoVotes);
                }
            }
            Effect::Append(batches) => {
                node.batches.extend(batches.into_iter().map(Arc::new));
                node.flushing.push(node.quorum.log().end());
            }
            Effect::Truncate(to) => {
                node.batches.retain(|batch| batch.base_offset < to);
                node.flushed = node.flushed.min(node.batches.len());
            }
            Effect::Send { to, correlation, request } => {
                // An unattached replica fetches from random nodes. In this model the leader always
                // announces itself first.
                if node.quorum.role() != RoleName::Unattached {
                    self.send(index, index_of(to), correlation, request);
                }
            }
            Effect::Respond { request, response } => self.respond(index, request, response),
            Effect::RespondRecords { request, mut response, read_from } => {
                let ResponseBody::Fetch(fetch) = &mut response.body else {
                    unreachable!("only fetch responses contain records")
                };
                let new = node.batches.iter().filter(|batch| batch.base_offset >= read_from);
                fetch.batches = new.map(|batch| Batch::clone(batch)).collect();
                self.respond(index, request, response);
            }
            Effect::HighWatermark(to) => self.on_high_watermark(index, to),
            Effect::BecameLeader { epoch, .. } => {
                let leader = *self.leaders.entry(epoch).or_insert(index);
                self.demand(leader == index, Broken::TwoLeaders);
                let has_all = self.nodes[index].batches.starts_with(&self.committed);
                self.demand(has_all, Broken::LeaderLacks);
            }
            Effect::Fault(_) | Effect::RejectedLeader(_) => self.demand(false, Broken::Fault),
            Effect::Resigned { .. } | Effect::Following { .. } => {}
            Effect::WriteSnapshot { .. } | Effect::RespondSnapshot { .. } => {
                unreachable!("the model has no snapshots")
            }
        }
    }

    fn respond(&mut self, from: usize, request: RequestId, response: Response) {
        let (sender, life, correlation) = parse_request_id(request);
        if self.nodes[sender].life == life {
            let packet = Packet { to: sender, sender, life, correlation };
            self.in_flight.insert(packet, Arc::new(Payload::Response(from, response)));
            if self.left.responses == Pace::Immediate {
                self.deliver(packet);
            }
        }
    }

    /// Checks that committed records never change and that a majority has flushed them.
    fn on_high_watermark(&mut self, index: usize, to: Offset) {
        let node = Arc::make_mut(&mut self.nodes[index]);
        let has_grown = to > node.high_watermark;
        node.high_watermark = to;
        let node = &self.nodes[index];
        let end = node.batches.partition_point(|batch| batch.end_offset() <= to);
        let known = end.min(self.committed.len());
        let is_same = node.batches[..known] == self.committed[..known];
        let new = node.batches[known..end].to_vec();
        let is_leader = self.leads(index);
        let is_whole = node.batches[..end].last().map_or(Offset::ZERO, |it| it.end_offset()) == to;
        self.demand(has_grown, Broken::WatermarkBack);
        self.demand(is_same, Broken::CommittedChanged);
        // A follower's high watermark comes from its leader.
        self.demand(is_whole && (is_leader || new.is_empty()), Broken::CommittedTooEarly);
        self.committed.extend(new);
        if is_leader {
            let has_it = |node: &&Arc<Node>| {
                node.flushed >= end && node.batches[..end] == self.committed[..end]
            };
            let count = self.nodes.iter().filter(has_it).count();
            self.demand(count > NODES / 2, Broken::CommittedTooEarly);
        }
    }

    fn demand(&mut self, holds: bool, otherwise: Broken) {
        if !holds && self.broken.is_none() {
            self.broken = Some(otherwise);
        }
    }

    /// The number of committed batches from leaders after the initial state.
    pub(crate) fn commits_of_leaders_after(&self, begin: Begin) -> usize {
        let first = match begin {
            Begin::Unattached => 1,
            Begin::Led => 2,
        };
        self.committed.iter().filter(|batch| batch.epoch.0 >= first).count()
    }

    pub(crate) fn newest_epoch(&self) -> LeaderEpoch {
        self.nodes.iter().map(|node| node.quorum.epoch()).max().unwrap_or(LeaderEpoch(0))
    }
}

fn start(
    index: usize,
    quorum_state: Option<QuorumState>,
    log: LogView,
    now: i64,
) -> (Quorum, Vec<Effect>) {
    let directory = directory(index);
    let restored = Restored {
        id: id(index),
        directory,
        quorum_state,
        copied_state: None,
        log,
        committed: Offset::ZERO,
    };
    Quorum::new(restored, QuorumSettings::default(), MonotonicMs(now), &Shortest)
}

/// The voters as in `controller.quorum.voters`.
fn voters() -> VoterSet {
    let key = |index| kalda_raft::quorum::ReplicaKey { id: id(index), directory: None };
    VoterSet::new((0..NODES).map(|index| Voter {
        key: key(index),
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    }))
}

fn directory(index: usize) -> DirectoryId {
    let byte = u8::try_from(index + 1).expect("there are three nodes");
    DirectoryId::from_bytes([byte; 16])
}

fn id(index: usize) -> BrokerId {
    BrokerId(i32::try_from(index).expect("there are three nodes"))
}

fn index_of(id: BrokerId) -> usize {
    usize::try_from(id.0).expect("ids begin at 0")
}

/// Encodes the sender, its run and its correlation.
fn request_id(sender: usize, life: u8, correlation: Correlation) -> RequestId {
    RequestId(((sender as u64) << 56) | (u64::from(life) << 48) | correlation.0)
}

fn parse_request_id(RequestId(request): RequestId) -> (usize, u8, Correlation) {
    let [sender, life, ..] = request.to_be_bytes();
    (usize::from(sender), life, Correlation(request & 0xffff_ffff_ffff))
}
