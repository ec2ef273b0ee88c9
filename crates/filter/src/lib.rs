//! The terms that select records, in a search and in the filter of a view, and what they see of a record.
//!
//! The controller checks a filter, brokers apply it, and clients search. Pure: no disk, no clock.

mod json_path;
mod json_term;
mod words;

mod data;
mod equality;
pub mod java;
mod mistakes;
pub mod named;
mod query;
mod term;

mod batches;
mod filter;

#[cfg(test)]
mod tests;

pub use batches::{Ending, Shown, Undecodable, Wait};
pub use data::{NoSchema, Record};
pub use filter::Filter;
pub use query::Query;
pub use words::{Word, words};
