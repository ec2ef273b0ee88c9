//! The metadata quorum of this node: the pure core of `kalda-raft` with a disk, sockets and the
//! controller.
//!
//! One event loop owns the state ([`driver`]). The rest of the node uses [`QuorumHandle`] and
//! [`ControllerHandle`]. A single node is a quorum of one.

mod active;
mod addresses;
mod committed;
mod driver;
mod duties;
mod failures;
pub(crate) mod handle;
mod links;
pub(crate) mod other_history;
mod request;
mod settings;
mod shared_log;
mod slow_disk;
mod snapshots;
pub(crate) mod wire;
mod writes;

pub(crate) use committed::{CommittedEnd, Question};
pub(crate) use driver::{QuorumLoop, QuorumParts};
pub(crate) use handle::{
    ControllerHandle, Decided, Description, QuorumHandle, QuorumResponse, Unavailable,
};
pub(crate) use request::{ControllerRequest, Deciding, decide_here};
pub(crate) use shared_log::SharedMetadataLog;
