//! Whole clusters from seeds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod moves;
mod seeds;
