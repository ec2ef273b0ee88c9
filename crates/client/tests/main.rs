//! The client against a broker, and against the programs of earlier releases.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod client;
mod released;
