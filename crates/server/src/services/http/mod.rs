//! The ports of the schema registry and of the HTTP API. They have one thread of their own, so that JSON
//! never delays a Kafka client. They take TLS and logins from a Kafka listener.

mod gate;
mod node;
mod ports;

pub(crate) use node::{Attach, InnerConnection};
pub(crate) use ports::HttpPorts;
