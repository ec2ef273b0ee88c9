//! A client of a schema registry, for the console, the HTTP API and the tools. It turns data with a
//! schema into JSON and back, and keeps the schemas that it has used.

pub mod copy;
mod own;
mod source;
mod writer;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Client, ConsumedRecord};
use kalda_schemas::{Absence, Catalog, Framed, SchemaId, Versions};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::remote::Remote;
pub use kalda_schemas::{Format, Import, Sample, Schema, Side, Slot, Style, Takes, percent};
pub use source::SchemaError;
use source::Source;
pub use writer::{Wanted, Writer, record_name};

/// The maximum number of schemas in memory, and the maximum size of their texts.
const SCHEMAS_MAX: usize = 1_000;
const TEXT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The maximum number of schemas that are loaded for one batch of records.
const LOADED_MAX: usize = 20;
/// How long these records wait for the registry.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How long [`Schemas::load`] does not ask again for a schema that could not be loaded.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// The schemas of a registry. The default has no registry.
#[derive(Debug, Default)]
pub struct Schemas {
    source: Source,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    /// The schema, or since when and why it could not be loaded.
    readers: BTreeMap<Use, Result<Arc<Schema>, (Instant, SchemaError)>>,
    /// By their request, with its time.
    writers: BTreeMap<String, (Writer, Instant)>,
    /// The readers that are known to belong to their topics.
    own: BTreeSet<Use>,
    text_bytes: usize,
}

/// An id with its topic, because each context of a registry has ids of its own.
type Use = (SchemaId, Arc<str>, Side);

impl Cache {
    fn make_room(&mut self, text_bytes: usize) -> &mut Self {
        if self.readers.len() + self.writers.len() >= SCHEMAS_MAX
            || self.text_bytes > TEXT_BYTES_MAX
        {
            *self = Self::default();
        }
        self.text_bytes += text_bytes;
        self
    }
}

/// The key or the value of a record.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    /// All of its bytes.
    pub data: &'a [u8],
    record: &'a ConsumedRecord,
    side: Side,
}

impl<'a> Encoded<'a> {
    /// The key, unless it is null.
    #[must_use]
    pub fn key(record: &'a ConsumedRecord) -> Option<Self> {
        Some(Self { data: record.key.as_deref()?, record, side: Side::Key })
    }

    /// The value, unless it is null.
    #[must_use]
    pub fn value(record: &'a ConsumedRecord) -> Option<Self> {
        Some(Self { data: record.value.as_deref()?, record, side: Side::Value })
    }

    /// Whether it looks like data with a schema. So does a small number of eight bytes.
    #[must_use]
    pub fn names_schema(self) -> bool {
        self.frame().is_some()
    }

    fn framed(self) -> Option<(Use, Framed<'a>)> {
        self.frame().map(|framed| {
            ((framed.id, Arc::clone(&self.record.partition.topic), self.side), framed)
        })
    }

    fn frame(self) -> Option<Framed<'a>> {
        let header = self.record.headers.iter().rfind(|(name, _)| name == self.side.header());
        Framed::read(self.data, header.and_then(|(_, value)| value.as_deref()))
    }
}

/// Data with a schema.
#[derive(Debug)]
pub struct Decoded {
    /// The data.
    pub json: String,
    /// The format and the id of the schema.
    pub schema: String,
}

impl Schemas {
    /// The registry of another server, if there is one.
    #[must_use]
    pub fn new(registry: Option<Remote>) -> Self {
        Self { source: registry.map_or(Source::None, Source::Remote), ..Self::default() }
    }

    /// Gets a path of the registry, or posts the body if there is one. The request may be repeated.
    ///
    /// # Errors
    /// The registry refuses it, or cannot be reached.
    pub async fn call(
        &self,
        path: &str,
        body: Option<String>,
    ) -> Result<serde_json::Value, SchemaError> {
        self.source.call(path, body).await
    }

    /// Sends a request with any method to the registry of a cluster. The request may be repeated.
    ///
    /// # Errors
    /// The same.
    pub async fn send(
        client: &Client,
        method: &str,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<serde_json::Value, SchemaError> {
        let body = body.map(ToString::to_string).unwrap_or_default();
        source::value_of(
            &source::ask(&client.admin(), &Mutex::default(), [method, path, &body]).await?,
        )
    }

    /// The registry at a URL.
    ///
    /// # Errors
    /// It is not a URL with `http` or `https`.
    pub fn at(url: &str) -> Result<Self, String> {
        Ok(Self::new(Some(Remote::new(url)?)))
    }

    /// The built-in registry, with the rights of this client. Users must not share the result.
    #[must_use]
    pub fn of_cluster(client: Client) -> Self {
        Self { source: Source::Cluster(client, Mutex::default()), ..Self::default() }
    }

    /// These schemas if they have a registry, or else those of the built-in one.
    #[must_use]
    pub fn or_of_cluster(self: &Arc<Self>, client: &Client) -> Arc<Self> {
        match self.source {
            Source::None => Self::of_cluster(client.clone()).into(),
            Source::Remote(_) | Source::Cluster(..) => Arc::clone(self),
        }
    }

    /// Whether the registry is off, or shows no subject.
    pub async fn is_empty(&self) -> bool {
        let any = self.call("/subjects?deleted=true&subjectPrefix=:*:&limit=1", None).await;
        any.map_or_else(|error| error.is_off(), |subjects| subjects == serde_json::json!([]))
    }

    /// Loads the schemas of these keys and values, so that [`decode`](Self::decode) finds them.
    pub async fn load<'a>(&self, data: impl Iterator<Item = Encoded<'a>>) {
        let mut missing: Vec<Use> = {
            let cache = self.cache.lock();
            let is_due = |it: &Use| {
                cache.readers.get(it).is_none_or(|it| {
                    it.as_ref().is_err_and(|(since, _)| since.elapsed() > RETRY_AFTER)
                })
            };
            // Most records have the schemas of the record before.
            let mut last = [None; 2];
            let is_new = |data: &Encoded<'a>| {
                let named = data
                    .frame()
                    .map(|framed| (framed.id, data.record.partition.topic.as_ptr().addr()));
                std::mem::replace(&mut last[data.side as usize], named) != named
            };
            data.filter(is_new).filter_map(|data| Some(data.framed()?.0)).filter(is_due).collect()
        };
        missing.sort_unstable();
        missing.dedup();
        let end = Instant::now() + WAIT_MAX;
        for used in missing.into_iter().take(LOADED_MAX) {
            let why = match timeout_at(end, self.reader(&used)).await {
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => error,
                Err(_) => SchemaError::unavailable("the registry does not respond in time"),
            };
            tracing::debug!("schema {} cannot be used: {why}", used.0);
            self.cache.lock().make_room(0).readers.insert(used, Err((Instant::now(), why)));
        }
    }

    /// Lets the next [`load`](Self::load) ask again for the schemas that the registry has failed to return.
    pub fn forget_failures(&self) {
        let is_final = |(_, error): &(Instant, SchemaError)| error.is_absence();
        self.cache.lock().readers.retain(|_, loaded| loaded.as_ref().err().is_none_or(is_final));
    }

    /// The data as JSON, if it has a schema that is loaded and fits.
    #[must_use]
    pub fn decode(&self, encoded: Encoded<'_>) -> Option<Decoded> {
        let (used, framed) = encoded.framed()?;
        decode(&*self.known(&used)?, framed, Style::Readable).ok()
    }

    /// Why [`load`](Self::load) did not get the schema of the data. `None` if there is no such schema: other binary
    /// data can begin like an id.
    #[must_use]
    pub fn obstacle(&self, encoded: Encoded<'_>) -> Option<String> {
        let (_, error) = self.cache.lock().readers.get(&encoded.framed()?.0)?.clone().err()?;
        (!error.is_absence()).then_some(error.message)
    }

    /// The data as JSON. Loads its schema if that is needed.
    ///
    /// # Errors
    /// The data names no schema or does not fit it, or the registry does not return it.
    pub async fn read(&self, encoded: Encoded<'_>, style: Style) -> Result<Decoded, SchemaError> {
        let (used, framed) = encoded
            .framed()
            .ok_or_else(|| SchemaError::unfit("the data has no schema id".to_owned()))?;
        decode(&*self.reader(&used).await?, framed, style).map_err(SchemaError::unfit)
    }

    /// The schema that the keys or values of a topic name with this id. Loads it if that is needed.
    ///
    /// # Errors
    /// The registry does not return it.
    pub async fn with_id(
        &self,
        id: SchemaId,
        topic: &str,
        side: Side,
    ) -> Result<Arc<Schema>, SchemaError> {
        self.reader(&(id, topic.into(), side)).await
    }

    /// The schemas that [`load`](Self::load) has found for the records of a topic.
    pub(crate) fn catalog(&self, topic: &str, key_versions: Option<Versions>) -> impl Catalog {
        Loaded { schemas: self, topic: topic.into(), key_versions, last: RefCell::default() }
    }

    fn known(&self, used: &Use) -> Option<Arc<Schema>> {
        self.cache.lock().readers.get(used)?.clone().ok()
    }

    async fn reader(&self, used: &Use) -> Result<Arc<Schema>, SchemaError> {
        if let Some(schema) = self.known(used) {
            return Ok(schema);
        }
        let registered = match used {
            (SchemaId::Guid(id), ..) => self.source.get(&format!("/schemas/guids/{id}")).await?,
            (id, topic, side) => {
                let path = format!("/schemas/ids/{id}");
                let subject = format!("{}-{}", percent::encode(topic), side.name());
                match (self.source.get(&format!("{path}?subject={subject}")).await, &self.source) {
                    // Other registries refuse an id that belongs to another subject.
                    (Err(error), Source::Remote(_)) if error.status() < 500 => {
                        self.source.get(&path).await?
                    }
                    (result, _) => result?,
                }
            }
        };
        let (schema, text_bytes) = self.source.parse(registered).await?;
        self.cache
            .lock()
            .make_room(text_bytes)
            .readers
            .insert(used.clone(), Ok(Arc::clone(&schema)));
        Ok(schema)
    }
}

struct Loaded<'a> {
    schemas: &'a Schemas,
    topic: Arc<str>,
    key_versions: Option<Versions>,
    /// Most records have the schema of the record before.
    last: RefCell<Option<(SchemaId, Side, Arc<Schema>)>>,
}

impl Catalog for Loaded<'_> {
    fn find(&self, id: SchemaId, side: Side) -> Result<Arc<Schema>, Absence> {
        let mut last = self.last.borrow_mut();
        if let Some((.., schema)) = last.as_ref().filter(|last| (last.0, last.1) == (id, side)) {
            return Ok(Arc::clone(schema));
        }
        match self.schemas.cache.lock().readers.get(&(id, Arc::clone(&self.topic), side)) {
            Some(Ok(schema)) => Ok(Arc::clone(&last.insert((id, side, Arc::clone(schema))).2)),
            Some(Err((_, error))) if error.is_absence() => Err(Absence::Unregistered),
            Some(Err(_)) | None => Err(Absence::Unavailable),
        }
    }

    fn key_versions(&self) -> Option<Versions> {
        self.key_versions.clone()
    }
}

fn decode(
    schema: &Schema,
    Framed { id, position, data }: Framed<'_>,
    style: Style,
) -> Result<Decoded, String> {
    let format = match schema.format() {
        Format::Avro => "Avro",
        Format::Protobuf => "Protobuf",
        Format::Json => "JSON",
    };
    let json = match style {
        Style::Readable => schema.show(position, data)?,
        Style::Standard => schema.decode(position, data, style)?,
    };
    Ok(Decoded { json, schema: format!("{format}, schema {id}") })
}
