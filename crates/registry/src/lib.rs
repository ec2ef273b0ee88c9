//! A schema registry with the API and the records of Confluent's.
//!
//! [`Registry::decide`] turns a request into records and a response, and [`Registry::replay`] is the
//! only way in which the state changes. The server appends the records to `_schemas`, and responds when
//! they are committed. This crate has no socket, clock or disk.
//!
//! <https://docs.confluent.io/platform/current/schema-registry/develop/api.html>

mod catalog;
mod config;
mod content;
mod contract;
mod error;
mod record;
mod request;
mod rights;
mod routes;
mod state;
mod subject;
mod validation;

pub use catalog::{Age, TopicSchemas};
pub use error::{Code, Error};
pub use record::{Record, Update};
pub use request::{Certainty, Decision, Request, Response};
pub use rights::{Action, AllRights, Resource, Rights};
pub use state::Registry;
pub use validation::Strategy;
