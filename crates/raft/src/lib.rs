//! The KRaft quorum and the metadata log that it replicates (KIP-595, KIP-630).
//!
//! The server's quorum loop calls it: [`quorum`] decides without side effects, and [`MetadataLog`]
//! applies the decisions to the disk. This crate does not interpret metadata records, own sockets
//! or read clocks. A single node is a quorum of one voter.

mod bootstrap;
mod log;
pub mod quorum;
mod quorum_state;
mod snapshot;

pub use bootstrap::{read_bootstrap, write_bootstrap};
pub use log::{
    CarryOutError, Committed, MetadataLog, OpenError, Opening, Outcome, Retention, SnapshotJob,
    decision_batches, decode_batches, fetched_records, format,
};
pub use quorum_state::{QuorumState, QuorumStateError};
pub use snapshot::SnapshotId;
