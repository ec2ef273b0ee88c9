//! The changes of a cluster that the commands and the console share.

pub mod dead_letter;
pub mod deleted;
pub mod denials;
pub mod dialects;
pub mod empty;
mod error;
pub mod kinds;
mod partitioner;
pub mod placement;
pub mod resend;
pub mod reset;
pub mod totals;
pub mod units;
pub mod users;

pub use error::{Error, Result};
pub use partitioner::Partitioner;
