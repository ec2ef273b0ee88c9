//! Finds or registers the schema with which JSON becomes the data of a record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_schemas::{Format, Framed, Schema, Slot, Style, percent};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{SchemaError, Schemas, Source};

/// How long a response is used again. A subject can get a new version, or lose one.
const KEPT: Duration = Duration::from_secs(5);

/// Which schema of a subject to write with.
#[derive(Clone, Copy, Debug)]
pub enum Wanted<'a> {
    /// The latest version.
    Latest,
    /// This version.
    Version(i32),
    /// The schema with this id.
    Id(i32),
    /// This schema, which is registered if it is new.
    Text(Format, &'a str),
    /// The same for the whole body of a registration, which can have references.
    Body(&'a Value),
}

/// A registered schema.
#[derive(Clone, Debug)]
pub struct Writer {
    /// Its id.
    pub id: i32,
    /// Its version in the subject, if that is known.
    pub version: Option<i32>,
    schema: Arc<Schema>,
    /// That of the Protobuf message.
    position: Vec<usize>,
}

impl Writer {
    /// The language of the schema.
    #[must_use]
    pub fn format(&self) -> Format {
        self.schema.format()
    }

    /// Writes this message of a Protobuf schema, and not the first one.
    ///
    /// # Errors
    /// The schema has no such message.
    pub fn choose_message(&mut self, name: &str) -> Result<(), String> {
        self.schema.position(name).map(|position| self.position = position)
    }

    /// The names of the fields that the schema declares.
    #[must_use]
    pub fn fields(&self) -> BTreeSet<&str> {
        self.schema.fields(&self.position)
    }

    /// What the data takes as a whole, or in one of its fields. `None` if it cannot have that field.
    #[must_use]
    pub fn slot(&self, field: Option<&str>) -> Option<Slot> {
        self.schema.slot(&self.position, field)
    }

    /// A key or a value, with the id of the schema in front.
    ///
    /// # Errors
    /// The text is no JSON, or does not fit the schema. The error names the field.
    pub fn encode(&self, json: &str, style: Style) -> Result<Vec<u8>, String> {
        let mut data = Vec::with_capacity(8 + json.len());
        data.extend(Framed::prefix(self.id));
        self.schema.encode_at(&self.position, json, style, &mut data).map(|()| data)
    }
}

impl Schemas {
    /// The latest version of `subject`, or the last one seen while the registry does not respond.
    /// `None` if there is no such subject, or no registry.
    ///
    /// # Errors
    /// The registry does not say whether it has the subject.
    pub async fn latest(&self, subject: &str) -> Result<Option<Writer>, SchemaError> {
        match self.writer(subject, Wanted::Latest).await {
            Err(error) if error.status() == 404 || error.is_off() => Ok(None),
            Err(error) if error.status() >= 500 => {
                let key = cache_key(&latest_path(&percent::encode(subject)), None);
                self.cache.lock().writers.get(&key).map(|it| Some(it.0.clone())).ok_or(error)
            }
            result => result.map(Some),
        }
    }

    /// Whether the registry is a service outside of the cluster.
    pub fn is_remote(&self) -> bool {
        matches!(self.source, Source::Remote(_))
    }

    /// A schema of `subject`.
    ///
    /// # Errors
    /// The registry does not have the schema, refuses it, or cannot be reached.
    pub async fn writer(&self, subject: &str, wanted: Wanted<'_>) -> Result<Writer, SchemaError> {
        let subject = percent::encode(subject);
        let (path, body) = match wanted {
            Wanted::Latest => (latest_path(&subject), None),
            Wanted::Version(version) => (format!("/subjects/{subject}/versions/{version}"), None),
            Wanted::Id(id) => (format!("/schemas/ids/{id}?subject={subject}"), None),
            Wanted::Text(format, text) => (
                format!("/subjects/{subject}/versions"),
                Some(json!({ "schemaType": format.name(), "schema": text })),
            ),
            Wanted::Body(body) => (format!("/subjects/{subject}/versions"), Some(body.clone())),
        };
        let sent = body.as_ref().map(Value::to_string);
        let key = cache_key(&path, sent.as_deref());
        if let Some((writer, _)) =
            self.cache.lock().writers.get(&key).filter(|it| it.1.elapsed() < KEPT)
        {
            return Ok(writer.clone());
        }
        let response = self.source.call(&path, sent).await?;
        let number = |name: &str| response[name].as_i64().and_then(|it| i32::try_from(it).ok());
        let (id, version) = match wanted {
            Wanted::Id(id) => (id, None),
            _ => (
                number("id")
                    .ok_or_else(|| SchemaError::unfit("the registry returns no id".to_owned()))?,
                number("version"),
            ),
        };
        // Older registries do not return a schema that they register.
        let (schema, text_bytes) = self.source.parse(body.unwrap_or(response)).await?;
        let writer = Writer { id, version, schema, position: vec![0] };
        self.cache
            .lock()
            .make_room(text_bytes)
            .writers
            .insert(key, (writer.clone(), Instant::now()));
        Ok(writer)
    }
}

fn latest_path(subject: &str) -> String {
    format!("/subjects/{subject}/versions/latest")
}

fn cache_key(path: &str, body: Option<&str>) -> String {
    format!("{path} {}", body.unwrap_or_default())
}

/// The full name of the records of a schema, for the strategies that name a subject after it.
#[must_use]
pub fn record_name(format: Format, text: &str) -> Option<String> {
    Schema::parse(format, text, &[]).ok()?.record_names().into_iter().next()
}
