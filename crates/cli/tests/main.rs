//! Tests that run the binary as a process.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(
    clippy::disallowed_methods,
    reason = "a test starts processes and looks at the real clock"
)]

#[path = "../../server/tests/client.rs"]
mod client;
mod process;

mod cluster;
mod cluster_tools;
mod console;
mod copies;
mod dry_runs;
mod erasures;
mod faults;
mod files;
mod full_disk;
mod groups;
mod identities;
mod kill;
mod losses;
mod memory;
mod nouns;
mod one_reader;
mod one_view;
mod printed;
mod queue_workers;
mod queues;
mod queues_over_http;
mod queues_steered;
mod records;
mod refusals;
mod released;
mod schema_copies;
mod schema_files;
mod schema_ids;
mod searches;
mod secured_cluster;
mod security;
mod single_node;
mod store;
mod tables;
mod transactions;
mod twins;
mod undo;
mod usage;
mod verdicts;
mod volumes;
