//! Version 2 of the REST proxy, with the additions of Strimzi's bridge: the format `text`, headers and
//! timestamps (<https://github.com/strimzi/strimzi-kafka-bridge>).

pub(crate) mod consumers;
pub(crate) mod produce;
mod session;
mod sessions;
pub(crate) mod topics;

pub(crate) use sessions::Sessions;

/// The content type of everything but records.
pub(crate) const TYPE: &str = "application/vnd.kafka.v2+json";
