//! Finds the schemas of records. A registry that does not respond says nothing about a record, so the table waits.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::ConsumedRecord;
use kalda_inspect::named::shown_json;
use kalda_inspect::schema_ids::ids_of;
use kalda_inspect::schemas::{SchemaError, Schemas};
use kalda_schemas::{
    ConnectSchema, Defaults, Format, Framed, Guid, Schema, SchemaId, SelfDescribed, Side, Style,
    percent,
};

use crate::{Error, Result};

/// The most schemas that are in memory. Data without a schema can look like many different ids.
pub(crate) const SCHEMAS_MAX: usize = 200;

/// The reason of a bad row without an id, if its topic's subject cannot stand in.
pub const NO_SCHEMA: &str = "the value names no schema";
const OWN_SCHEMA: &str = "the schema in the record";
/// The registry's code for a schema that does not parse.
const INVALID: u32 = 42201;

/// What the registry has said during one turn.
pub(crate) struct Lookup<'a> {
    registry: &'a Schemas,
    topic: &'a str,
    /// Whether the table has columns from a schema. Then a cluster without a registry lacks it only for now.
    pub(crate) expects_registry: bool,
    /// Or why there is none. `None` stands for the values without an id.
    values: BTreeMap<Option<SchemaId>, Result<Arc<Found>, String>>,
    keys: BTreeMap<SchemaId, Option<KeySchema>>,
    /// `None` until the registry has said so.
    has_key_subject: Option<bool>,
    /// The versions by which this turn compares keys, if it does, and their defaults.
    compared_by: Option<(Vec<SchemaId>, Defaults)>,
    /// The schemas that records have brought along, by their text.
    brought: BTreeMap<String, Arc<Brought>>,
    brought_count: u128,
}

struct KeySchema {
    schema: Arc<Schema>,
    /// The name of its type, if the first version of the subject has another one.
    other_type: Option<String>,
}

impl KeySchema {
    fn json(&self, position: Option<&[u8]>, data: &[u8]) -> Option<String> {
        let json = self.schema.decode(position, data, Style::Readable).ok()?;
        // Two types with the same fields are different keys. An `int` that becomes a `long` is the same key.
        let other_type = self.other_type.as_deref().filter(|_| json.starts_with('{'));
        Some(match self.schema.later_message(position, data).or(other_type) {
            Some(name) => format!(r#"{{"{name}":{json}}}"#),
            None => json,
        })
    }

    /// Adds its defaults at the paths that [`Self::json`] gives their fields.
    fn add_defaults(&self, all: &mut Defaults) {
        for (name, position) in self.schema.messages() {
            let is_first = position == [0];
            match if is_first { self.other_type.as_deref() } else { Some(name) } {
                Some(name) => all.of_field(name).add(&self.schema, &position),
                None => all.add(&self.schema, &position),
            }
        }
    }
}

/// The schema of a value.
pub(crate) struct Found {
    pub(crate) id: SchemaId,
    /// For messages.
    pub(crate) name: String,
    pub(crate) number: Option<i64>,
    /// Whether Connect has written it into the record.
    pub(crate) is_brought: bool,
    pub(crate) schema: Arc<Schema>,
}

/// A schema that a record has brought along.
pub(crate) struct Brought {
    pub(crate) schema: ConnectSchema,
    /// Its translation to Avro, or why there is none.
    pub(crate) found: Result<Arc<Found>, String>,
}

pub(crate) fn framed<'a>(
    record: &'a ConsumedRecord,
    data: &'a [u8],
    side: Side,
) -> Option<Framed<'a>> {
    let header = record.headers.iter().rfind(|(name, _)| name == side.header());
    Framed::read(data, header.and_then(|(_, value)| value.as_deref()))
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(registry: &'a Schemas, topic: &'a str) -> Self {
        let (values, keys, has_key_subject, brought, brought_count) = Default::default();
        Self {
            registry,
            topic,
            expects_registry: false,
            values,
            keys,
            has_key_subject,
            compared_by: None,
            brought,
            brought_count,
        }
    }

    /// The schema of a value that has it within. Its id is valid only in this turn.
    pub(crate) fn of_self_described(&mut self, value: &SelfDescribed<'_>) -> Arc<Brought> {
        if let Some(known) = self.brought.get(value.schema) {
            return Arc::clone(known);
        }
        if self.brought.len() >= SCHEMAS_MAX {
            self.brought.clear();
        }
        self.brought_count += 1;
        let (schema, id) =
            (value.connect_schema(), SchemaId::Guid(Guid(self.brought_count.to_be_bytes())));
        let found =
            schema.avro_schema().map_err(|why| format!("{OWN_SCHEMA}: {why}")).map(|avro| {
                Arc::new(Found {
                    id,
                    name: OWN_SCHEMA.to_owned(),
                    number: None,
                    is_brought: true,
                    schema: Arc::new(avro),
                })
            });
        let brought = Arc::new(Brought { schema, found });
        self.brought.insert(value.schema.to_owned(), Arc::clone(&brought));
        brought
    }

    /// The inner error says why there is no schema.
    pub(crate) async fn of_value(
        &mut self,
        id: Option<SchemaId>,
    ) -> Result<Result<Arc<Found>, String>> {
        if let Some(known) = self.values.get(&id) {
            return Ok(known.clone());
        }
        let found = Box::pin(self.find(id)).await?.map(Arc::new);
        if self.values.len() >= SCHEMAS_MAX {
            self.values.clear();
        }
        self.values.insert(id, found.clone());
        Ok(found)
    }

    /// The key as JSON, unless it is plain text or bytes.
    pub(crate) async fn key(&mut self, record: &ConsumedRecord) -> Result<Option<String>> {
        if let Some(Framed { id, .. }) =
            record.key.as_deref().and_then(|key| framed(record, key, Side::Key))
        {
            if self.has_key_subject.is_none() {
                self.has_key_subject = Some(Box::pin(self.latest(Side::Key)).await?.is_some());
            }
            if self.has_key_subject == Some(true) && !self.keys.contains_key(&id) {
                if self.keys.len() >= SCHEMAS_MAX {
                    self.keys.clear();
                }
                let schema = Box::pin(self.key_schema(id)).await?;
                if schema.is_some() {
                    Box::pin(self.check_key_defaults(id)).await?;
                }
                self.keys.insert(id, schema);
            }
        }
        Ok(self.known_key(record).expect("the registry has been asked"))
    }

    /// The same, or `None` if that needs the registry.
    pub(crate) fn known_key(&self, record: &ConsumedRecord) -> Option<Option<String>> {
        let Some(key) = record.key.as_deref() else { return Some(None) };
        let json = match framed(record, key, Side::Key) {
            // A number of eight bytes begins like an id.
            Some(framed) if self.has_key_subject? => self
                .keys
                .get(&framed.id)?
                .as_ref()
                .and_then(|schema| schema.json(framed.position, framed.data)),
            _ => None,
        };
        Some(json.or_else(|| shown_json(key)))
    }

    /// What the missing fields of the keys stand for.
    pub(crate) async fn key_defaults(&mut self) -> Result<Defaults> {
        let loaded = self.load_key_defaults().await?;
        Ok(self.compared_by.insert(loaded).1.clone())
    }

    /// A turn can read a record whose version was registered after the turn began. That record waits for the next turn.
    async fn check_key_defaults(&self, id: SchemaId) -> Result<()> {
        let Some((ids, defaults)) = &self.compared_by else { return Ok(()) };
        if ids.contains(&id) || self.load_key_defaults().await?.1 == *defaults {
            return Ok(());
        }
        Err(Error::Unavailable(format!("{}-key has just got a new version", self.topic)))
    }

    async fn load_key_defaults(&self) -> Result<(Vec<SchemaId>, Defaults)> {
        let mut all = Defaults::default();
        // Plain keys need no registry, and no right to their subject. The first other key asks again.
        match self.registry.call(&format!("{}/latest", self.versions(Side::Key)), None).await {
            Err(error) if error.is_off() || matches!(error.status(), 403 | 404) => {
                return Ok((Vec::new(), all));
            }
            latest => drop(latest.map_err(|error| unavailable(&error))?),
        }
        let ids = ids_of(self.registry, self.topic, Side::Key).await;
        let ids = ids.map_err(|error| unavailable(&error))?.into_iter();
        let ids = Vec::from_iter(ids.map(SchemaId::Number));
        for id in &ids {
            let version = self.key_schema(*id).await?;
            version.inspect(|version| version.add_defaults(&mut all));
        }
        Ok((ids, all))
    }

    async fn key_schema(&self, id: SchemaId) -> Result<Option<KeySchema>> {
        let Ok(schema) = self.load(id, Side::Key).await? else { return Ok(None) };
        let first = self.version(Side::Key, "1?deleted=true").await?;
        let usual = first.and_then(|it| type_name(&it));
        let is_other = |name: &String| usual.as_ref().is_some_and(|it| it != name);
        let other_type = match type_name(&schema).filter(is_other) {
            Some(name) => Some(self.first_name(name).await?).filter(is_other),
            None => None,
        };
        Ok(Some(KeySchema { schema, other_type }))
    }

    /// Follows the aliases of a key's type back. The first version with a name decides, so no later one changes a key.
    async fn first_name(&self, wanted: String) -> Result<String> {
        let versions = self.get(&format!("{}?deleted=true", self.versions(Side::Key))).await?;
        let mut first_names = BTreeMap::<String, String>::new();
        for version in versions.as_array().map_or(&[][..], Vec::as_slice) {
            let schema = self.version(Side::Key, &format!("{version}?deleted=true")).await?;
            let Some((name, schema)) = schema.and_then(|it| Some((type_name(&it)?, it))) else {
                continue;
            };
            let earlier =
                schema.aliases().iter().find_map(|it| first_names.get(it.rsplit('.').next()?));
            let first = earlier.unwrap_or(&name).clone();
            if name == wanted {
                return Ok(first);
            }
            first_names.entry(name).or_insert(first);
        }
        Ok(wanted)
    }

    /// Why Protobuf without an id is ambiguous: a field has different numbers in two versions of the subject.
    async fn ambiguity(&self, latest: &Schema) -> Result<Option<String>> {
        let (numbers, versions) =
            (latest.field_numbers(), self.get(&self.versions(Side::Value)).await?);
        for version in versions.as_array().map_or(&[][..], Vec::as_slice) {
            let Some(earlier) = self.version(Side::Value, &version.to_string()).await? else {
                continue;
            };
            let mut fields = earlier.field_numbers().into_iter();
            if let Some((name, _)) =
                fields.find(|(name, old)| numbers.get(name).is_some_and(|it| it != old))
            {
                return Ok(Some(format!(
                    "the value has no schema id, and {name} has another number in version {version} of {}-value. Delete that version when no producer uses it",
                    self.topic
                )));
            }
        }
        Ok(None)
    }

    /// The path of the versions of the topic's subject.
    fn versions(&self, side: Side) -> String {
        format!("/subjects/{}-{}/versions", percent::encode(self.topic), side.name())
    }

    async fn version(&self, side: Side, which: &str) -> Result<Option<Arc<Schema>>> {
        match id_of(&self.get(&format!("{}/{which}", self.versions(side))).await?) {
            Some(id) => Ok(self.load(id, side).await?.ok()),
            None => Ok(None),
        }
    }

    async fn find(&self, named: Option<SchemaId>) -> Result<Result<Found, String>> {
        let id = if named.is_some() { named } else { self.latest(Side::Value).await? };
        let Some(id) = id else { return Ok(Err(NO_SCHEMA.to_owned())) };
        let schema = match self.load(id, Side::Value).await? {
            // Another version would read other values from the same bytes.
            Ok(schema) if named.is_none() && schema.format() == Format::Avro => {
                return Ok(Err(NO_SCHEMA.to_owned()));
            }
            Ok(schema) => schema,
            Err(why) => return Ok(Err(why)),
        };
        if named.is_none()
            && schema.format() == Format::Protobuf
            && let Some(why) = self.ambiguity(&schema).await?
        {
            return Ok(Err(why));
        }
        let number = match id {
            SchemaId::Number(number) => match self.foreign(number, &schema).await? {
                Some(why) => return Ok(Err(why)),
                None => Some(number.into()),
            },
            SchemaId::Guid(_) => {
                self.get(&format!("/schemas/guids/{id}/ids")).await?[0]["id"].as_i64()
            }
        };
        Ok(Ok(Found { id, name: format!("schema {id}"), number, is_brought: false, schema }))
    }

    /// Why the producer may have meant another schema. JSON names its own fields.
    async fn foreign(&self, id: i32, schema: &Schema) -> Result<Option<String>> {
        if schema.format() == Format::Json {
            return Ok(None);
        }
        let own = format!("{}-value", self.topic);
        let is_foreign =
            match self.registry.is_of_topic((id, schema), self.topic, Side::Value).await {
                Err(error) if error.status() >= 500 => return Err(unavailable(&error)),
                is_own => !is_own.unwrap_or(true),
            };
        Ok(is_foreign.then(|| {
            format!("schema {id} is not in {own}. Register it there, or set iceberg.schema.registry.url if the producers use another registry")
        }))
    }

    /// Null if the registry does not have the path.
    async fn get(&self, path: &str) -> Result<serde_json::Value> {
        match self.registry.call(path, None).await {
            Err(error) if error.status() >= 500 => Err(unavailable(&error)),
            response => Ok(response.unwrap_or_default()),
        }
    }

    async fn latest(&self, side: Side) -> Result<Option<SchemaId>> {
        // Not from a cache: a record that follows a registration must get the new columns.
        match self.registry.call(&format!("{}/latest", self.versions(side)), None).await {
            Ok(latest) => Ok(id_of(&latest)),
            Err(error) if error.status() == 404 => Ok(None),
            Err(error) if error.is_off() && !self.expects_registry => Ok(None),
            Err(error) => Err(unavailable(&error)),
        }
    }

    async fn load(&self, id: SchemaId, side: Side) -> Result<Result<Arc<Schema>, String>> {
        Ok(match self.registry.with_id(id, self.topic, side).await {
            Ok(schema) => Ok(schema),
            Err(error) if error.status() == 404 => Err(format!("the registry has no schema {id}")),
            Err(error) if error.code == INVALID => Err(format!("schema {id} is invalid: {error}")),
            Err(error) => return Err(Error::Unavailable(format!("schema {id}: {error}"))),
        })
    }
}

fn id_of(version: &serde_json::Value) -> Option<SchemaId> {
    version["id"].as_i64().and_then(|it| it.try_into().ok()).map(SchemaId::Number)
}

/// Without its namespace, which a compatible version may change. The title of a JSON Schema is only a comment.
fn type_name(schema: &Schema) -> Option<String> {
    let names = (schema.format() != Format::Json).then(|| schema.record_names())?;
    names.first()?.rsplit('.').next().map(str::to_owned)
}

fn unavailable(error: &SchemaError) -> Error {
    Error::Unavailable(format!("the registry: {error}"))
}

#[cfg(test)]
mod tests {
    use kalda_client::TopicPartition;
    use kalda_inspect::schemas::Wanted;

    use super::*;

    #[tokio::test]
    async fn a_key_whose_version_brings_a_default_during_a_turn_waits_for_the_next() {
        let broker =
            kalda_testing::Broker::start_with(&[("schema.registry.listener", "127.0.0.1:0")]).await;
        let registry = || Schemas::of_cluster(broker.client().build().unwrap());
        let record = async |more: &str| {
            let schema = format!(
                r#"{{"type":"record","name":"K","fields":[{{"name":"id","type":"int"}}{more}]}}"#
            );
            let writer = registry().writer("t-key", Wanted::Text(Format::Avro, &schema)).await;
            let key = writer.unwrap().encode(r#"{"id":1}"#, Style::Readable).unwrap();
            ConsumedRecord::new(TopicPartition::new("t", 0), 0).with_key(key)
        };
        let (old, schemas) = (record("").await, registry());
        let mut turn = Lookup::new(&schemas, "t");
        turn.key_defaults().await.unwrap();
        let new = record(r#",{"name":"n","type":"int","default":7}"#).await;
        assert_eq!(turn.key(&old).await.unwrap().unwrap(), r#"{"id":1}"#);
        assert!(matches!(turn.key(&new).await, Err(Error::Unavailable(_))));

        let mut next = Lookup::new(&schemas, "t");
        next.key_defaults().await.unwrap();
        assert_eq!(next.key(&new).await.unwrap().unwrap(), r#"{"id":1,"n":7}"#);
    }
}
