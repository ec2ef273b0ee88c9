//! Whole brokers in this process, alone and as clusters.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "a test may read the system clock")]

mod client;
mod node_log;
mod tier_rig;

mod broker;
mod cluster;

/// Waits until no thread of an earlier node locks the directories. A backup that was cancelled by the stop ends a
/// moment after it, and here the process lives on.
fn await_release(config: &kalda_server::BrokerConfig) {
    for directory in &config.log_dirs {
        if let Ok(file) = std::fs::File::open(directory.join(".lock")) {
            file.lock().unwrap();
        }
    }
}
