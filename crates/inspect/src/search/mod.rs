//! The terms of a search, and the records that match them: in a client, and at the leader of a partition.

mod filter;
mod leader;

pub use filter::RecordFilter;
pub use leader::LeaderSearch;
