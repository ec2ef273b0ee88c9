//! What a node runs beside the requests of Kafka's clients: its HTTP servers, and its long work.

pub(crate) mod backups;
mod duty;
pub(crate) mod erasures;
pub(crate) mod http;
pub(crate) mod mirror;
pub(crate) mod table_retention;
pub(crate) mod tables;
