//! Tests of a whole broker in this process, with a temporary directory, a free port, and a client
//! that sends the structs of the protocol crate over a socket.

mod cluster_probes;
mod controller_probes;
mod rig;

mod aliases;
mod certificates;
mod compacting;
mod connections;
mod console;
pub(crate) mod directories;
mod diskless;
mod every_version;
mod fetching;
mod group_probes;
mod groups;
mod http_api;
mod internal_topics;
mod issuers;
mod listeners;
mod locations;
mod metrics;
mod offsets;
mod producing;
pub(crate) mod quotas;
mod security;
mod security_probes;
mod settings;
mod share_probes;
mod shares;
mod space;
mod streams;
mod streams_probes;
mod taking_over;
mod telemetry;
mod tiered;
mod tokens;
mod tools;
mod topics;
pub(crate) mod transaction_probes;
mod transactions;
mod view_schemas;
mod views;
