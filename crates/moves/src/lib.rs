//! Work that moves records: backups of a running cluster in an object store, and their restore with the same
//! offsets. A [`mirror`] does both at once, from one cluster to another. A [`shrink`] copies a topic to fewer
//! partitions, and [`erase`] removes records from every copy.
//!
//! The tools and the brokers call this crate. It is a client of the cluster, and never
//! reads a log. See `docs/decisions/0039-backups-are-clients.md`.

mod batches;
mod cluster_state;
mod convert;
mod coordinators;
pub mod erase;
mod error;
pub mod hold;
mod import;
pub mod jobs;
mod keep;
mod leaders;
pub mod locations;
mod manifest;
mod meter;
pub mod mirror;
mod owner;
mod producer_ids;
pub mod query;
mod repository;
mod restore;
mod retries;
mod save;
pub mod schedule;
mod seal;
mod selection;
pub mod shrink;
pub mod store;
mod topic_settings;
mod verify;

pub use convert::{convert, topics_to_convert};
pub use error::Error;
pub use keep::{Held, Keep, Pruned};
pub use manifest::Summary;
pub use meter::Meter;
pub use owner::{TakenOver, needed_take_over, take_over};
pub use repository::Repository;
pub use restore::{Part, Point, RestoreOptions, Restored, Shortfall, restore};
pub use save::{SaveOptions, Saved, Scope, has_own_backup, save, save_with};
pub use seal::Key;
pub use selection::Selection;
pub use verify::{Verified, verify};

/// Receives lines for the operator: what is left out, or differs from the source.
pub type Notes<'a> = &'a (dyn Fn(String) + Sync);

type Result<T> = std::result::Result<T, Error>;
