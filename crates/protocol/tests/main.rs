//! Tests of the codecs against stored bytes, properties and hostile input.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod golden;
mod hostile;
mod kafka_bytes;
mod oracle;
mod produce_by_hand;
mod round_trip;
