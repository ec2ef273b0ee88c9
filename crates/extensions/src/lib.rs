//! What Kalda adds to Apache Kafka, as data that controllers, brokers and tools share. It does no I/O.
//!
//! A feature adds a row to each table here, and does not need to know the other features. See
//! `docs/decisions/0050-one-home-for-own-features.md`.

pub mod builds;
pub mod calls;
pub mod conflicts;
pub mod events;
pub mod jobs;
pub mod settings;
pub mod state;
pub mod tables;
pub mod voters;

#[cfg(test)]
mod tests;
