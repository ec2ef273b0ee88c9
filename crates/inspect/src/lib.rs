//! What the tools, the console and the HTTP API read alike: records, groups, health and usage. It changes nothing.
//!
//! It is a client of the cluster, with the rights of its user, and never reads the state of a node.

pub mod builds;
pub mod calls;
pub mod changes;
pub mod events;
pub mod groups;
pub mod health;
pub mod hot_keys;
pub mod keys;
pub mod lag;
pub mod partitions;
pub mod polling;
pub mod producers;
pub mod queue;
pub mod reader;
pub mod remote;
pub mod schema_ids;
pub mod schemas;
pub mod search;
pub mod transactions;
pub mod usage;
pub mod webhook;

pub use kalda_filter::{java, named};
pub use search::{LeaderSearch, RecordFilter};
