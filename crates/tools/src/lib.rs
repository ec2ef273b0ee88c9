//! The tools of the `kalda` binary that need no server.
//!
//! [`kafka`] has Apache Kafka's tools, and [`commands`] has Kalda's own. Both use the other modules.

pub mod call;
pub mod columns;
pub mod commands;
pub mod connect;
mod csv_file;
pub mod failure;
pub mod input;
mod journal;
pub mod kafka;
mod moment;
pub mod options;
pub mod outbox;
pub mod output;
mod partitioner;
pub mod profile;
mod progress;
pub mod random_id;
mod reading;
mod report;
pub mod set_aside;
pub mod signals;
mod spool;
pub mod table;
pub mod text_file;
mod topic_arg;
mod topic_filter;
pub mod whole_file;
mod words;
pub mod yaml;
