//! Tests of several brokers in one cluster: replication, ISRs and failover.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "a test may read the system clock")]

mod balancing;
#[path = "../broker/client.rs"]
mod client;
mod damage;
mod diskless;
mod elsewhere;
mod lost_responses;
mod near;
mod replicas;
mod rig;
mod throttles;
#[path = "../broker/tier_rig.rs"]
mod tier_rig;
mod tiered;
mod voters;
