//! The settings of a broker: from the file, the environment and the command line, and those that
//! were altered at run time.
//!
//! All settings are read once at the start, except the topics' settings
//! ([`kalda_partitions::topic_settings`]), which follow the metadata.

pub(crate) mod connections;
pub(crate) mod cordoned;
pub(crate) mod dynamic_listeners;
mod environment;
mod include;
mod listeners;
pub(crate) mod misspelt;
mod peers;
mod quorum;
pub(crate) mod relations;
mod retired;
pub(crate) mod settings;
mod static_config;
mod temporary;

pub use environment::EnvironmentSettings;
pub use listeners::{AdvertisedHost, Listener};
pub use peers::PeerSign;
pub use quorum::QuorumConfig;
pub use static_config::{BrokerConfig, ConfigError, KEEP_CLUSTER_ID, Roles, Warning};
