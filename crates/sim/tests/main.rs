//! Whole clusters from seeds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod lookups;
mod model;
mod moves;
mod seeds;
mod volumes;
mod year;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::layer;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry;

/// The value of an environment variable.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

/// Prints the logs of the nodes if `KALDA_SIM_LOG` has a level.
fn log_nodes() {
    if let Ok(level) = std::env::var("KALDA_SIM_LOG") {
        let levels: Targets = level.parse().expect("KALDA_SIM_LOG is like info,kalda_raft=debug");
        let _set_once = registry().with(levels).with(layer().without_time()).try_init();
    }
}
