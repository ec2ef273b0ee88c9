//! The HTTP ports of a node. They take TLS from a Kafka listener, and never delay a Kafka client: the schema registry
//! and the HTTP API share one thread, and the metrics and the console another.

mod catalog;
mod connections;
mod endpoint;
mod gate;
mod node;
mod ports;
mod server;

pub(crate) use endpoint::MetricsEndpoint;
pub(crate) use ports::HttpPorts;
