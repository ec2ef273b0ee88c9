//! Work that moves records: backups of a running cluster in an object store, and their restore with the same
//! offsets. A [`mirror`] does both at once, from one cluster to another. A [`shrink`] copies a topic to fewer
//! partitions, and [`erase`] removes records from every copy.
//!
//! The tools and the brokers call this crate. It is a client of the cluster, and never
//! reads a log. See `docs/decisions/0039-backups-are-clients.md`.

mod batches;
mod cluster_state;
pub mod erase;
mod error;
mod import;
pub mod jobs;
mod keep;
mod leaders;
pub mod locations;
mod manifest;
pub mod mirror;
mod patience;
pub mod query;
mod repository;
mod restore;
mod save;
mod seal;
pub mod shrink;
mod topic_settings;
mod verify;

pub use error::Error;
pub use keep::{Keep, duration_ms};
pub use manifest::Summary;
pub use repository::Repository;
pub use restore::{Part, Point, RestoreOptions, Restored, restore};
pub use save::{SaveOptions, save, save_with_keys};
pub use seal::Key;
pub use verify::{Verified, verify};

/// Receives lines for the operator: what is left out, or differs from the source.
pub type Notes<'a> = &'a (dyn Fn(String) + Sync);

type Result<T> = std::result::Result<T, Error>;
