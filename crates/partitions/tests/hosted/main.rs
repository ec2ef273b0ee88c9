//! Hosted partitions without a server: a leader and its follower, each with its own simulated disk.
//! The tests decide when a flusher runs and what time it is.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod aliases;
mod compacting;
mod damage;
mod erasing;
mod expiry;
mod files;
mod following;
mod handover;
mod leading;
mod locking;
mod outdated;
mod refusals;
mod replica;
mod shortages;
mod threads;
