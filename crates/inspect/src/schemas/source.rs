//! Requests to a registry: to the built-in one through Kafka's port, or to another one over HTTP.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Admin, Client};
use kalda_model::BrokerId;
use kalda_schemas::{Format, IMPORTS_MAX, Import, Schema, percent};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::timeout;

use crate::remote::Remote;

/// How long a broker may take before the next one gets the request.
const BROKER_WAIT: Duration = Duration::from_secs(12);
const OFF: &str =
    "the cluster has no schema registry; the setting schema.registry.listener turns it on";

/// Why a schema cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaError {
    /// The `error_code` of the registry, or a status of HTTP.
    pub code: u32,
    /// For people.
    pub message: String,
}

impl SchemaError {
    pub(super) fn unfit(message: String) -> Self {
        Self { code: 422, message }
    }

    pub(super) fn unavailable(why: impl fmt::Display) -> Self {
        Self { code: 503, message: why.to_string() }
    }

    /// Whether no running broker has the registry turned on.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.message == OFF
    }

    /// Whether there is no such schema.
    pub(super) fn is_absence(&self) -> bool {
        self.status() == 404 || self.is_off()
    }

    /// The status of HTTP.
    #[must_use]
    pub fn status(&self) -> u16 {
        u16::try_from(if self.code < 1000 { self.code } else { self.code / 100 }).unwrap_or(500)
    }
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for SchemaError {}

#[derive(Debug, Default)]
pub(crate) enum Source {
    #[default]
    None,
    Remote(Remote),
    /// With the broker that has responded last.
    Cluster(Client, Mutex<Option<BrokerId>>),
}

impl Source {
    pub(crate) async fn get(&self, path: &str) -> Result<Value, SchemaError> {
        self.call(path, None).await
    }

    /// Posts the body if there is one. Such a request must bear a repetition.
    pub(crate) async fn call(
        &self,
        path: &str,
        body: Option<String>,
    ) -> Result<Value, SchemaError> {
        let text = match (self, body) {
            (Self::None, _) => return Err(SchemaError::unavailable(OFF)),
            (Self::Remote(remote), body) => {
                let text = match body {
                    Some(body) => remote.post_to(path, body).await,
                    None => remote.get(path).await,
                };
                text.map_err(|error| SchemaError {
                    code: match error.status {
                        // A gateway responds with 404 while the registry behind it is down.
                        Some(404) => error.error_code().map_or(503, |_| 404),
                        _ if error.is_refusal => 422,
                        _ => 503,
                    },
                    message: error.to_string(),
                })?
            }
            (Self::Cluster(client, last), None) => {
                ask(&client.admin(), last, ["GET", path, ""]).await?
            }
            (Self::Cluster(client, last), Some(body)) => {
                ask(&client.admin(), last, ["POST", path, &body]).await?
            }
        };
        value_of(&text)
    }

    /// Parses a response with a schema, and gets its references. Also returns the size of all texts.
    pub(super) async fn parse(
        &self,
        mut registered: Value,
    ) -> Result<(Arc<Schema>, usize), SchemaError> {
        let invalid = |message| SchemaError { code: 42201, message };
        let name = registered["schemaType"].as_str().unwrap_or("AVRO");
        let format =
            Format::named(name).ok_or_else(|| invalid(format!("the format {name} is unknown")))?;
        let text = take_text(&mut registered, "schema");
        // Status 404 would say that the schema itself is missing.
        let used = self.references(registered).await;
        let used = used.map_err(|it| if it.status() == 404 { invalid(it.message) } else { it })?;
        let imports: Vec<_> = used.iter().map(|(name, text)| Import { name, text }).collect();
        let schema = Schema::parse(format, &text, &imports).map_err(invalid)?;
        Ok((schema.into(), text.len() + used.iter().map(|it| it.1.len()).sum::<usize>()))
    }

    /// The names and texts of all references, each behind those that it uses.
    async fn references(&self, registered: Value) -> Result<Vec<(String, String)>, SchemaError> {
        let (mut used, mut seen) = (Vec::new(), BTreeSet::new());
        // The name, the response, and the number of its references that are done.
        let mut open = vec![(None, registered, 0)];
        while let Some((name, mut owner, done)) = open.pop() {
            let Some(mut reference) = owner["references"].get(done).cloned() else {
                used.extend(name.map(|name| (name, take_text(&mut owner, "schema"))));
                continue;
            };
            let subject = take_text(&mut reference, "subject");
            // A reference without a context has that of its owner.
            let context =
                owner["subject"].as_str().and_then(|it| it.strip_prefix(":.")?.split_once(':'));
            let subject = context
                .filter(|_| !subject.starts_with(":."))
                .map(|it| format!(":.{}:{subject}", it.0))
                .unwrap_or(subject);
            open.push((name, owner, done + 1));
            // A schema can use versions that were deleted since.
            let path = format!(
                "/subjects/{}/versions/{}?deleted=true",
                percent::encode(&subject),
                reference["version"]
            );
            let name = take_text(&mut reference, "name");
            // The parser names the limit.
            if seen.len() <= IMPORTS_MAX && seen.insert(format!("{path} {name}")) {
                open.push((Some(name), self.get(&path).await?, 0));
            }
        }
        Ok(used)
    }
}

/// Returns the body from the first live broker that has the registry turned on.
pub(super) async fn ask(
    admin: &Admin,
    last: &Mutex<Option<BrokerId>>,
    [method, path, body]: [&str; 3],
) -> Result<String, SchemaError> {
    let query = &format!("registry client {method} {path} {body}");
    let brokers = admin.nodes().await.map_err(SchemaError::unavailable)?;
    let (brokers, known) = (brokers.iter().map(|it| it.id), *last.lock());
    let (first, others): (Vec<_>, Vec<_>) = brokers.partition(|id| Some(*id) == known);
    let mut why = OFF.to_owned();
    for id in first.into_iter().chain(others) {
        match timeout(BROKER_WAIT, admin.query_kalda(id, query)).await {
            Ok(Ok(result)) => {
                if let Some((_status, body)) = result.split_once(' ') {
                    *last.lock() = Some(id);
                    return Ok(body.to_owned());
                }
            }
            Ok(Err(error)) => why = error.to_string(),
            Err(_) => why = format!("broker {id} does not respond"),
        }
    }
    Err(SchemaError::unavailable(why))
}

pub(super) fn value_of(response: &str) -> Result<Value, SchemaError> {
    let mut value: Value = serde_json::from_str(response).map_err(SchemaError::unavailable)?;
    match value["error_code"].as_u64() {
        Some(code) => {
            Err(SchemaError { code: code as u32, message: take_text(&mut value, "message") })
        }
        None => Ok(value),
    }
}

fn take_text(object: &mut Value, name: &str) -> String {
    match object.get_mut(name).map(Value::take) {
        Some(Value::String(text)) => text,
        _ => String::new(),
    }
}
