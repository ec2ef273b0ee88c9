//! The client against a broker.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod client;
