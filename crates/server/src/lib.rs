//! The shell of a node: listeners, connections, handlers, tasks and settings. It owns the sockets,
//! the threads and the clock. The core crates make the decisions.
//!
//! Used by the binary and by tests, through [`Server`].

mod cluster;
mod config;
mod coordinators;
mod node;
mod replicas;
mod requests;
mod services;
mod start;

pub use config::settings::HttpPort;
pub use config::{
    AdvertisedHost, BrokerConfig, ConfigError, EnvironmentSettings, KEEP_CLUSTER_ID, Listener,
    PeerSign, QuorumConfig, Roles, Warning,
};
pub use kalda_controller::SUPPORTED_FEATURES;
pub use kalda_partitions::hosted::ObservedPartition;
pub use node::history_file::RejoinPartitions;
pub use node::log_levels::{LogLevels, ROOT as ROOT_LOGGER, manage_log_levels};
pub use node::start_error::StartError;
pub use node::{Environment, EventLoops, Task};
pub use start::{
    LocalServer, Observer, ProcessState, Rejoin, RejoinMetadata, Server, existing_cluster_id,
    last_process_state,
};
