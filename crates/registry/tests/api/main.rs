//! Requests to a registry whose topic is a list.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adopted;
mod confluent;
mod contexts;
mod karapace;
mod numbers;
mod rights;
mod views;

use kalda_registry::{AllRights, Record, Registry, Request, Rights};
use serde_json::{Value, json};

#[derive(Default)]
struct Rig {
    registry: Registry,
    log: Vec<Record>,
}

impl Rig {
    fn replay(&mut self, record: Record) {
        self.registry.replay(record.decode(0).unwrap());
        self.log.push(record);
    }

    /// `line` is the method and the target. Returns the status and the body.
    fn call_as(&mut self, rights: &dyn Rights, line: &str, body: &Value) -> (u16, Value) {
        let (method, target) = line.split_once(' ').unwrap();
        let request =
            Request { method: method.into(), target: target.into(), body: body.to_string() };
        let decision = self.registry.decide(&request, rights, "cluster");
        decision.records.into_iter().for_each(|record| self.replay(record));
        let body = decision.response.body;
        (decision.response.status, serde_json::from_str(&body).unwrap_or(body.into()))
    }

    fn send(&mut self, line: &str, body: Value) -> Value {
        self.call_as(&AllRights, line, &body).1
    }

    fn ask(&mut self, line: &str) -> Value {
        self.send(line, Value::Null)
    }

    fn register(&mut self, subject: &str, body: Value) -> Value {
        self.send(&format!("POST /subjects/{subject}/versions"), body)
    }

    /// A registry that starts after the compaction of the topic.
    fn compacted(&self) -> Self {
        let mut rig = Self::default();
        for (at, record) in self.log.iter().enumerate() {
            if record.value.is_some() && self.log[at + 1..].iter().all(|it| it.key != record.key) {
                rig.replay(record.clone());
            }
        }
        rig
    }
}

/// A body with a primitive type of Avro, and other attributes.
fn with(kind: &str, mut body: Value) -> Value {
    body["schema"] = format!("{kind:?}").into();
    body
}

fn avro(kind: &str) -> Value {
    with(kind, json!({}))
}
