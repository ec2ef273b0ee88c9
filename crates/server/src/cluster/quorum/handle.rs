//! The interface to the quorum's loop for the rest of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use kalda_client::HostPort;
use kalda_controller::Decision;
use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_raft::SnapshotId;
use kalda_raft::quorum::{
    Correlation, OffsetAndEpoch, ReplicaProgress, Request, Response, RoleName, VoterSet,
};
use kalda_storage::StorageError;
use tokio::sync::{mpsc, oneshot};

use super::failures::Lost;
use super::writes::Written;
use super::{ControllerRequest, Deciding};
use crate::cluster::security::{Caller, author};

/// An event for the loop.
pub(super) enum Event {
    /// A request of another node or of a tool.
    Request {
        request: Request,
        responder: oneshot::Sender<QuorumResponse>,
    },
    /// A response of another node.
    Response {
        from: BrokerId,
        correlation: Correlation,
        response: Response,
        nodes: Vec<(BrokerId, HostPort)>,
    },
    /// A request that another node did not receive or respond to.
    Failed {
        to: BrokerId,
        correlation: Correlation,
    },
    /// The address of a node, as it reported it.
    Address {
        node: BrokerId,
        address: HostPort,
    },
    /// The log is durable up to this position.
    Flushed(OffsetAndEpoch),
    /// Another thread has performed a change of the log.
    Written(Box<Written>),
    /// A sync in the log directory takes long.
    SlowSync,
    /// The leader's response to a fetch that bypasses the log, if it has sent one.
    ReadAhead(Option<Response>),
    /// The log directory is offline.
    DiskFailed,
    /// A request for a decision of the controller.
    Decide(Command),
    /// A request for the state of the replicas.
    Describe(oneshot::Sender<Description>),
    RollCall,
    /// The end of writing a metadata snapshot.
    SnapshotWritten(Result<SnapshotId, StorageError>),
    /// Another node of the quorum is dead: it refuses connections, or does not respond.
    Gone(BrokerId),
    /// The node at this address belongs to another cluster.
    Foreign(HostPort),
    /// The leader at this address has another history of this cluster.
    OtherHistory(HostPort),
    /// A broker's connection to the controller broke.
    BrokerDisconnected {
        broker: BrokerId,
        epoch: BrokerEpoch,
    },
    /// A broker is dead.
    BrokerLost(Lost),
    /// This node is about to stop, and must transfer its leadership.
    Resign(oneshot::Sender<()>),
}

/// The quorum's response to another node.
#[derive(Debug)]
pub(crate) struct QuorumResponse {
    pub(crate) response: Response,
    /// The batches of a Fetch response.
    pub(crate) records: Bytes,
    /// The address of the leader, if known.
    pub(crate) leader_address: Option<HostPort>,
    /// The log start offset.
    pub(crate) log_start: Offset,
}

/// The state of the replicas. Only the leader knows all of it.
#[derive(Debug)]
pub(crate) struct Description {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) is_leader: bool,
    /// Whether the leader does not accept the fetches of this node.
    pub(crate) awaits_leader: bool,
    /// Whether this node has yet to become a voter.
    pub(crate) is_joining: bool,
    pub(crate) role: RoleName,
    pub(crate) log_end: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) high_watermark: Offset,
    pub(crate) replicas: Vec<ReplicaProgress>,
    pub(crate) voters: VoterSet,
    /// The monotonic time, to compare with the times in `replicas`.
    pub(crate) now_ms: MonotonicMs,
    /// The addresses of the voters. Static voters have no endpoints in `voters`.
    pub(crate) addresses: Vec<(BrokerId, HostPort)>,
}

/// Why the controller made no decision. Clients get the text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Unavailable {
    #[error("This is not the correct controller for this cluster.")]
    NotActive,
    #[error("The controller is shutting down.")]
    Stopping,
    #[error("The metadata log cannot be written: {0}")]
    Disk(String),
}

impl Unavailable {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Stopping | Self::NotActive => ErrorCode::NotController,
            Self::Disk(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// Called with the outcome of a decision: its end offset after the commit, or the error.
pub(super) type Completion = Box<dyn FnOnce(Result<Offset, Unavailable>) + Send>;

/// A request for a decision of the controller.
pub(super) struct Command {
    pub(super) decide: Decide,
}

/// Called with `None` if this node is not the active controller.
type Decide = Box<dyn FnOnce(Option<&mut Deciding<'_>>) -> Option<ToAppend> + Send>;

/// The records of a decision, and its completion.
type ToAppend = (Vec<MetadataRecord>, Completion);

/// A committed decision.
#[derive(Debug)]
pub(crate) struct Decided<R> {
    pub(crate) response: R,
    /// The end offset of the metadata that the response depends on.
    pub(crate) end: Offset,
}

/// Sends events about the quorum to the loop.
#[derive(Clone, Debug)]
pub(crate) struct QuorumHandle {
    events: mpsc::UnboundedSender<Event>,
}

/// Sends requests for decisions to the loop.
#[derive(Clone, Debug)]
pub(crate) struct ControllerHandle {
    events: mpsc::UnboundedSender<Event>,
    decided_end: Arc<AtomicI64>,
}

/// The receiving end of the handles.
pub(crate) struct Events(pub(super) mpsc::UnboundedReceiver<Event>);

impl QuorumHandle {
    pub(crate) fn new() -> (Self, ControllerHandle, Events) {
        let (events, receiver) = mpsc::unbounded_channel();
        let controller = ControllerHandle { events: events.clone(), decided_end: Arc::default() };
        (Self { events }, controller, Events(receiver))
    }

    /// Sends a request of another node to the quorum. Returns `None` if this node stops.
    pub(crate) async fn ask(&self, request: Request) -> Option<QuorumResponse> {
        let (responder, response) = oneshot::channel();
        self.send(Event::Request { request, responder });
        response.await.ok()
    }

    /// Returns the state of the replicas, or `None` if this node stops.
    pub(crate) async fn describe(&self) -> Option<Description> {
        let (responder, response) = oneshot::channel();
        self.send(Event::Describe(responder));
        response.await.ok()
    }

    /// See [`Input::RollCall`](kalda_raft::quorum::Input::RollCall).
    pub(crate) fn call_roll(&self) {
        self.send(Event::RollCall);
    }

    /// Stores the address that a node reported.
    pub(crate) fn learn_address(&self, node: BrokerId, address: HostPort) {
        self.send(Event::Address { node, address });
    }

    /// Reports that the connection of a broker to this controller broke.
    pub(crate) fn broker_disconnected(&self, broker: BrokerId, epoch: BrokerEpoch) {
        self.send(Event::BrokerDisconnected { broker, epoch });
    }

    /// Reports that the disk of the metadata log may be slow.
    pub(crate) fn on_slow_sync(&self) {
        self.send(Event::SlowSync);
    }

    /// Transfers the leadership to another node. Returns when this node is not the leader.
    pub(crate) async fn resign(&self) {
        let (responder, response) = oneshot::channel();
        self.send(Event::Resign(responder));
        let _ended_before = response.await;
    }

    pub(super) fn send(&self, event: Event) {
        // The send fails only if the loop has ended, because the node stops.
        let _ended = self.events.send(event);
    }
}

impl ControllerHandle {
    /// Lets the active controller decide. Returns after the commit.
    pub(crate) async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Deciding<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<Decided<R>, Unavailable> {
        let (responder, response) = oneshot::channel();
        let decide = Box::new(move |deciding: Option<&mut Deciding<'_>>| {
            let Some(deciding) = deciding else {
                let _gone = responder.send(Err(Unavailable::NotActive));
                return None;
            };
            let Decision { records, response } = decide(deciding);
            let completion: Completion = Box::new(move |outcome| {
                // The send fails if the caller no longer waits. The decision is valid anyway.
                let _gone = responder.send(outcome.map(|end| Decided { response, end }));
            });
            Some((records, completion))
        });
        let command = Event::Decide(Command { decide });
        self.events.send(command).map_err(|_| Unavailable::Stopping)?;
        let decided = response.await.map_err(|_| Unavailable::Stopping)??;
        self.decided_end.fetch_max(decided.end.0, Ordering::Relaxed);
        Ok(decided)
    }

    /// The end offset of the metadata that all decisions so far depend on.
    pub(crate) fn decided_end(&self) -> Offset {
        Offset(self.decided_end.load(Ordering::Relaxed))
    }

    /// Lets the active controller decide a request.
    pub(crate) async fn decide_request<R: ControllerRequest>(
        &self,
        request: R,
        version: i16,
        caller: Option<Arc<Caller>>,
    ) -> Result<Decided<R::Response>, Unavailable> {
        let decide = move |deciding: &mut Deciding<'_>| {
            deciding.caller = caller;
            let mut decision = request.decide(deciding, version);
            let author = || author(deciding.caller.as_deref(), deciding.wall_ms);
            decision.records.extend(deciding.controller.history_of(&decision.records, author));
            decision
        };
        self.decide(decide).await
    }
}
