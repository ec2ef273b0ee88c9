//! The partitions with a replica on this broker: each is a log, its replication state and its
//! waiting requests, behind one short lock.
//!
//! The server calls this crate from its request handlers and tasks. This crate knows no connections,
//! no cluster and no server. Work that needs them is put into queues ([`IsrChanges`], [`Damages`],
//! [`fetcher_inbox`]), which tasks of the server empty.

mod damages;
pub mod directory;
pub mod fetcher_inbox;
pub mod hosted;
mod isr_changes;
pub mod leases;
pub mod open_files;
mod producer_budget;
mod roller;
mod room;
mod table;
pub mod topic_settings;
pub mod verdict;

pub use damages::Damages;
pub use directory::DataDirectory;
pub use hosted::HostedPartition;
pub use isr_changes::IsrChanges;
pub use producer_budget::ProducerBudget;
pub use room::{Claim, DiskPlan, Room};
pub use table::PartitionTable;
pub use topic_settings::TopicSettings;
