//! Whole brokers in this process, alone and as clusters.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "a test may read the system clock")]

mod client;
mod node_log;
mod tier_rig;

mod broker;
mod cluster;
