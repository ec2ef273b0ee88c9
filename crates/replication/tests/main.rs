//! A partition under known bugs, in every order of a few events, and from seeds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bugs;
mod model;
mod simulation;
