//! The metadata of the cluster: an immutable [`Image`], built by replaying the records of the
//! metadata log with a [`Delta`] (KIP-500, Kafka's `org.apache.kafka.image`).
//!
//! The controller bases its decisions on the image, and brokers act on its changes. This crate does
//! no IO.

mod balance;
mod brokers;
mod chunks;
pub mod client_metrics;
pub mod config;
mod configs;
mod controllers;
pub mod deleted;
mod delta;
mod holds;
mod image;
mod ledger;
mod life;
pub mod liveness;
mod loader;
mod notes;
mod opaque;
mod releases;
pub mod shrink;
pub mod topic_rules;
mod topics;
mod views;
mod volumes;

pub use balance::BalanceNote;
pub use brokers::{BrokerRegistration, Endpoint, SupportedFeature};
pub use configs::{ConfigMap, ConfigResource, ConfigsImage, ResourceType};
pub use controllers::ControllerRegistration;
pub use delta::{Changes, Delta, ReplayError, TopicChange};
pub use image::Image;
pub use loader::MetadataLoader;
pub use notes::Notes;
pub use releases::{
    BROKER_RELEASE, CONTROLLER_RELEASE, FeatureRange, KALDA_OBJECT_STORE, KALDA_REPLICAS_MAX,
    KALDA_TABLES, Level, REPLICAS_PER_LEVEL, is_unsupported_release,
};
pub use topics::{DISKLESS_ENABLE, PartitionRegistration, TopicImage, TopicsImage};
pub use views::{VIEW_FILTER, VIEW_SOURCE, View};
pub use volumes::VolumeNote;
