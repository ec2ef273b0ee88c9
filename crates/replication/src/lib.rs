//! The replication state of one partition on one of its replicas: role, ISR, high watermark, fetch
//! position.
//!
//! Pure. The server reports metadata, appends, flushes, fetches and the time, and acts on the
//! returned [`Effects`]. The state does not include the log or waiting requests, and it must not
//! read a clock.
//!
//! Modules: `partition` (the state, and what both roles share), `leader` (fetches of followers, the
//! high watermark), `remote` (a follower as its leader knows it), `isr` (ISR changes,
//! AlterPartition), `follower` (the leader's responses), `nearest` (KIP-392), `quota` (KIP-73),
//! `catch_up` (the size of fetches that are far behind).

mod catch_up;
mod effects;
mod follower;
mod isr;
mod leader;
mod nearest;
mod partition;
mod quota;
mod remote;

pub use catch_up::{CatchUp, Progress};
pub use effects::{Effects, NewRole, Refused};
pub use follower::{CommittedAtRisk, FetchPosition, NextStep, OutOfRange};
pub use isr::{AlterRefused, AlterResponse, Proposal};
pub use leader::{BrokerState, Brokers, ReplicaFetch};
pub use nearest::Reader;
pub use partition::{Acks, Durability, Metadata, Partition, Settings};
pub use quota::{QuotaWindow, ReplicationQuota, ThrottledReplicas};
