//! The requests of clients, from the connection through the gate to the handler.

pub(crate) mod authorization;
pub(crate) mod backup;
pub(crate) mod broker;
mod broker_settings;
mod calls;
mod changes;
pub(crate) mod client_telemetry;
pub(crate) mod connection;
pub(crate) mod console;
pub(crate) mod controlled;
mod copies;
pub(crate) mod dispatch;
pub(crate) mod gate;
pub(crate) mod handlers;
mod holds;
pub(crate) mod inner;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod message_sets;
pub(crate) mod metrics;
pub(crate) mod peer_login;
pub(crate) mod registry;
pub(crate) mod reported;
pub(crate) mod schema_checks;
pub(crate) mod tables;
mod usage;
pub(crate) mod views;
