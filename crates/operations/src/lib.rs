//! The changes of a cluster that the commands and the console share.
//!
//! An [`Operation`] says what a user wants. [`Actor::plan`] looks at the cluster, changes nothing, and returns a [`Plan`].
//! [`Actor::apply`] makes the change if that plan still holds. Every guard is in a plan, so no front end can lack one.
//! See `docs/decisions/0066-a-change-is-planned-and-then-applied.md`.

pub mod access;
pub mod copies;
pub mod dead_letter;
pub mod deleted;
pub mod denials;
pub mod dialects;
pub mod drain;
mod error;
pub mod groups;
pub mod kinds;
pub mod names;
mod operation;
mod partitioner;
pub mod partitions;
pub mod placement;
mod plan;
pub mod positions;
pub mod queues;
pub mod records;
pub mod redrive;
pub mod resend;
mod retention;
pub mod seek;
pub mod settings;
pub mod tables;
pub mod topics;
pub mod totals;
pub mod undelete;
mod undo;
pub mod units;
pub mod users;

pub use error::{Error, Result};
pub use names::Named;
pub use operation::{Actor, Operation};
pub use partitioner::Partitioner;
pub use plan::{Done, Effect, Plan, Preview, Verdict};
