//! The metrics of this node.
//!
//! The event loops only count. A thread of its own reads the state of the node for a page, and
//! takes the lock of one partition or coordinator at a time.

pub(crate) mod clients;
mod cluster;
mod compat;
mod families;
mod groups;
pub(crate) mod health;
mod lag;
mod losses;
mod machine;
pub(crate) mod memory;
mod overtaken;
pub(crate) mod page;
mod requests;
mod shares;
mod software;
#[cfg(test)]
mod tests;
mod tier;
pub(crate) mod topic_bytes;
mod topics;
mod traces;
mod views;

pub(crate) use health::obstacles;
pub(crate) use requests::RequestMetrics;
pub(crate) use software::{ConnectionMetrics, Counted, Software};
pub(crate) use traces::{Ended, Traces, run as send_traces};
