//! The bytes that mean one key in a topic, for searches and erasures.
//!
//! A user names a key as it is shown. Producers write it as text, as one of Java's numbers, or with any
//! version of a schema. An erasure cannot be undone, so it takes bytes that may also be another key only
//! if the records of the topic speak for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::ConsumedRecord;
use kalda_filter::java::{self, reads_as_text};
use kalda_filter::named::{Encoding, Named, Sought, standard_spelling};
use kalda_json::Value;
use kalda_schemas::{Format, Framed, LIKELY_IDS, Schema, SchemaId, Side};

use crate::schema_ids::{ids_of, likely_id};
use crate::schemas::{SchemaError, Schemas};

/// After so many ids, keys of eight bytes are longs, and the registry is not asked about more.
const ASKED_MAX: usize = 100;

/// A key as a user names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Key<'a> {
    /// As it is shown: text, a number or JSON.
    Text(&'a str),
    /// As a producer has written it.
    Bytes(&'a [u8]),
}

/// What is known about a key in one topic.
#[derive(Clone, Debug)]
pub struct Meaning {
    topic: String,
    given: Vec<u8>,
    key: Sought,
    /// The schemas of the topic's keys with their ids, the oldest first.
    versions: Vec<(i32, Arc<Schema>)>,
    /// The key for the records whose schema is none of these.
    foreign: BTreeMap<SchemaId, Sought>,
    spellings: BTreeMap<Vec<u8>, Chance>,
    /// The forms of the keys in the records so far.
    forms: BTreeSet<Form>,
    /// The schemas that these keys name, or why they cannot be used.
    named: BTreeMap<SchemaId, Result<Arc<Schema>, SchemaError>>,
    /// Why a version of the subject cannot be used.
    unusable: Option<SchemaError>,
    /// Why no version takes the key.
    misfit: Option<String>,
    /// The first record whose key cannot be decoded.
    undecoded: Option<String>,
}

/// How a producer has written a key, unless it is plain text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Form {
    /// As a JSON string.
    Quoted,
    /// As a number with so many bytes.
    Number(usize),
    /// Behind this schema id.
    Framed(i32),
    /// With the schema id in a header.
    Bare,
}

/// How sure it is that a spelling is the key, the surest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Chance {
    /// It is the key as it was given, or that of a record which has decoded to it.
    Certain,
    Usual,
    /// Only topics with keys of this form have it.
    With(Form),
    /// The same, and it reads as another key in a topic with text.
    Ambiguous(Form),
    /// Only a record speaks for it: a `Short`, a `Double`, or a Protobuf message other than the first.
    Rare,
}

impl<'a> Key<'a> {
    /// The key as it was given.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

impl Meaning {
    /// Asks the registry for the schemas of the topic's keys.
    ///
    /// # Errors
    /// The registry does not respond, or hides the subject. It may be off.
    pub async fn of(schemas: &Schemas, topic: &str, key: Key<'_>) -> Result<Self, SchemaError> {
        Self::of_renamed(schemas, topic, &[], key).await
    }

    /// As [`Self::of`], also with the subjects of the `earlier` names of the topic.
    ///
    /// # Errors
    /// The same.
    pub async fn of_renamed(
        schemas: &Schemas,
        topic: &str,
        earlier: &[String],
        key: Key<'_>,
    ) -> Result<Self, SchemaError> {
        let may_have_schema =
            matches!(key, Key::Text(_)) || Framed::read(key.bytes(), None).is_some();
        let (mut versions, mut unusable, mut seen) = (Vec::new(), None, BTreeSet::new());
        for name in [topic]
            .into_iter()
            .chain(earlier.iter().map(String::as_str))
            .filter(|_| may_have_schema)
        {
            let ids = ids_of(schemas, name, Side::Key).await?;
            for id in ids.into_iter().chain(likely_id(key.bytes())).filter(|id| seen.insert(*id)) {
                match schemas.with_id(SchemaId::Number(id), name, Side::Key).await {
                    Ok(schema) => versions.push((id, schema)),
                    Err(error) if error.is_off() || error.status() == 404 => {}
                    Err(error) if error.status() >= 500 => return Err(error),
                    Err(error) => unusable = Some(error),
                }
            }
        }
        Ok(Self { unusable, ..Self::with(topic, key, versions) })
    }

    fn with(topic: &str, key: Key<'_>, versions: Vec<(i32, Arc<Schema>)>) -> Self {
        let named = match key {
            Key::Text(text) => Named::of_text(text),
            Key::Bytes(bytes) => {
                Named::of_decoded(decode_with_version(&versions, bytes).as_deref())
            }
        };
        let mut meaning = Self {
            topic: topic.to_owned(),
            given: key.bytes().to_vec(),
            key: named.among(versions.iter().map(|(_, schema)| schema)),
            versions,
            foreign: BTreeMap::new(),
            spellings: [(key.bytes().to_vec(), Chance::Certain)].into(),
            forms: BTreeSet::new(),
            named: BTreeMap::new(),
            unusable: None,
            misfit: None,
            undecoded: None,
        };
        if let Key::Text(text) = key {
            meaning.add_text(text);
        }
        meaning.add_encodings();
        meaning
    }

    pub(crate) fn given(&self) -> &[u8] {
        &self.given
    }

    /// Whether the topic can have the key in other bytes than the given ones.
    #[must_use]
    pub fn has_spellings(&self) -> bool {
        likely_id(&self.given).is_some() || self.is_json()
    }

    /// Whether only records can show all spellings, whatever other keys the topic has.
    #[must_use]
    pub fn needs_records(&self) -> bool {
        likely_id(&self.given).is_some()
            || self.is_json() && !self.versions.is_empty()
            || self.needs_all_keys()
    }

    /// Whether no index can rule a key out, because only the other keys say what some bytes are, or because JSON
    /// with several parts has endless spellings.
    pub(crate) fn needs_all_keys(&self) -> bool {
        let is_ambiguous = |chance: &Chance| matches!(chance, Chance::Ambiguous(Form::Number(_)));
        self.key.named().text().is_some() && self.key.named().is_structured()
            || self.spellings.values().any(is_ambiguous)
    }

    /// Learns in which form a record of the topic has its key.
    async fn sample(&mut self, schemas: &Schemas, record: &ConsumedRecord) {
        self.note(record);
        // Eight bytes are a long, unless the schema that they name decodes them, as `consume --schema` would.
        let Some(framed) =
            framed_key(record).filter(|_| record.key.as_ref().is_some_and(|it| it.len() == 8))
        else {
            return;
        };
        let SchemaId::Number(id) = framed.id else { return };
        if !LIKELY_IDS.contains(&id) || self.forms.contains(&Form::Framed(id)) {
            return;
        }
        if !self.named.contains_key(&framed.id) && self.named.len() < ASKED_MAX {
            let schema = schemas.with_id(framed.id, &self.topic, Side::Key).await;
            self.named.insert(framed.id, schema);
        }
        let has_schema = match self.named.get(&framed.id) {
            Some(Ok(schema)) => decode(schema, framed).is_ok(),
            Some(Err(error)) => error.status() >= 500 && !error.is_off(),
            None => false,
        };
        self.forms.extend(has_schema.then_some(Form::Framed(id)));
    }

    fn note(&mut self, record: &ConsumedRecord) {
        let Some(key) = record.key.as_deref() else { return };
        self.forms.extend(match (framed_key(record).map(|it| it.id), likely_id(key)) {
            (Some(SchemaId::Guid(_)), _) => Some(Form::Bare),
            (_, Some(id)) => Some(Form::Framed(id)),
            _ if reads_as_text(key) => key.starts_with(b"\"").then_some(Form::Quoted),
            _ => matches!(key.len(), 4 | 8).then_some(Form::Number(key.len())),
        });
    }

    /// Also decodes the key of the record, and keeps its bytes if it is this key.
    pub async fn examine(&mut self, schemas: &Schemas, record: &ConsumedRecord) {
        self.sample(schemas, record).await;
        let Some(key) = record.key.as_deref() else { return };
        let is_same = match framed_key(record).filter(|it| self.has_id(key, it.id)) {
            _ if self.spellings.get(key) == Some(&Chance::Certain) => return,
            Some(framed) => {
                if !self.named.contains_key(&framed.id) {
                    let schema = schemas.with_id(framed.id, &self.topic, Side::Key).await;
                    self.named.insert(framed.id, schema);
                }
                let compared = self.compare(framed);
                // Other bytes behind the id of the given ones are another key.
                let is_other = Framed::read(&self.given, None).is_some_and(|it| it.id == framed.id);
                if let (Err(why), None, false) = (&compared, &self.undecoded, is_other) {
                    let (offset, partition) = (record.offset, record.partition.partition);
                    self.undecoded = Some(format!(
                        "keys with schema {}, as at offset {offset} of partition {partition}: {why}",
                        framed.id
                    ));
                }
                compared == Ok(true)
            }
            None => self.key.is_plain(key),
        };
        if is_same {
            self.spellings.insert(key.to_vec(), Chance::Certain);
        }
    }

    /// Whether a search finds a record with these bytes, after [`Meaning::examine`].
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.spellings.get(key).is_some_and(|chance| !matches!(chance, Chance::Ambiguous(_)))
    }

    /// All bytes that it [covers](Meaning::covers) so far.
    #[must_use]
    pub fn spellings(&self) -> Vec<Vec<u8>> {
        self.spellings.keys().filter(|key| self.covers(key)).cloned().collect()
    }

    /// The bytes to erase in a topic with the records so far. The given ones come first.
    #[must_use]
    pub fn erasable(&self) -> Vec<Vec<u8>> {
        let is_wanted = |bytes: &[u8], chance: Chance| match chance {
            Chance::Certain => true,
            // A long can begin like a schema id that the topic uses. Then only a decoded record counts.
            Chance::Usual => id_of(bytes)
                .is_none_or(|id| self.has_version(id) || !self.forms.contains(&Form::Framed(id))),
            Chance::With(form) | Chance::Ambiguous(form) => self.forms.contains(&form),
            Chance::Rare => false,
        };
        let others =
            self.spellings.iter().filter(|it| *it.0 != self.given && is_wanted(it.0, *it.1));
        [&self.given].into_iter().chain(others.map(|it| it.0)).cloned().collect()
    }

    /// Why no schema of the topic's keys takes this key.
    #[must_use]
    pub fn misfit(&self) -> Option<&str> {
        self.misfit.as_deref()
    }

    /// A name that stands for different fields in different versions, so that another key may look like this one.
    #[must_use]
    pub fn reused_name(&self) -> Option<&str> {
        self.key.reused_name()
    }

    /// The keys that could not be compared with this one.
    #[must_use]
    pub fn uncompared(&self) -> Option<String> {
        let of_subject = |error| format!("keys with a schema of {}-key: {error}", self.topic);
        self.undecoded.clone().or(self.unusable.as_ref().map(of_subject))
    }

    fn add(&mut self, bytes: Vec<u8>, chance: Chance) {
        let known = self.spellings.entry(bytes).or_insert(chance);
        *known = chance.min(*known);
    }

    fn add_text(&mut self, text: &str) {
        let string = Value::from(text);
        if self.key.named().values().contains(&string) {
            self.add(string.to_string().into(), Chance::With(Form::Quoted));
        }
        // By this one, tables find the spellings that the log has lost.
        if let Some(bytes) = standard_spelling(text.as_bytes()) {
            self.add(bytes, Chance::Certain);
        }
        java::rare_numbers(text).into_iter().for_each(|bytes| self.add(bytes, Chance::Rare));
        for bytes in java::integers(text) {
            if reads_as_text(&bytes) {
                let form = Form::Number(bytes.len());
                self.add(bytes, Chance::Ambiguous(form));
            } else if decode_with_version(&self.versions, &bytes).is_none() {
                self.add(bytes, Chance::Usual);
            }
        }
    }

    fn add_encodings(&mut self) {
        let encodings = self.key.encodings();
        self.misfit = encodings.as_ref().err().cloned();
        for Encoding { version, is_later_message, data } in encodings.unwrap_or_default() {
            let (id, format) = (self.versions[version].0, self.versions[version].1.format());
            if is_later_message {
                self.add([Framed::begin(id), data].concat(), Chance::Rare);
                continue;
            }
            for (bytes, chance) in both_forms(id, format, &data) {
                self.add(bytes, chance);
            }
        }
    }

    /// Whether the key stands for any JSON. Bytes without a known schema do not.
    fn is_json(&self) -> bool {
        !self.key.named().values().is_empty()
    }

    fn has_version(&self, id: i32) -> bool {
        self.versions.iter().any(|(known, _)| *known == id)
    }

    /// Whether a key that begins like a schema id has one.
    fn has_id(&self, key: &[u8], id: SchemaId) -> bool {
        let SchemaId::Number(id) = id else { return true };
        likely_id(key).is_some() || self.has_version(id) || self.forms.contains(&Form::Framed(id))
    }

    fn compare(&mut self, framed: Framed<'_>) -> Result<bool, String> {
        let own = self.named[&framed.id].as_ref().map_err(ToString::to_string)?;
        let found = decode(own, framed)?;
        if !self.is_json() {
            return Err("the given key has no known schema".to_owned());
        }
        let key = match framed.id {
            SchemaId::Number(id) if self.has_version(id) => &self.key,
            id => self.foreign.entry(id).or_insert_with(|| {
                let versions = self.versions.iter().map(|(_, schema)| Arc::clone(schema));
                self.key.named().among_with(&Vec::from_iter(versions), Some(own))
            }),
        };
        let found = kalda_json::borrow(&found).map_err(|error| error.to_string())?;
        Ok(key.is(own.type_name(framed.position, framed.data), found.root()))
    }
}

fn decode(schema: &Schema, framed: Framed<'_>) -> Result<String, String> {
    schema.show(framed.position, framed.data)
}

fn decode_with_version(versions: &[(i32, Arc<Schema>)], key: &[u8]) -> Option<String> {
    let (_, schema) = versions.iter().find(|(id, _)| Some(*id) == id_of(key))?;
    decode(schema, Framed::read(key, None)?).ok()
}

fn framed_key(record: &ConsumedRecord) -> Option<Framed<'_>> {
    let header = record.headers.iter().rfind(|(name, _)| name == Side::Key.header());
    Framed::read(record.key.as_deref()?, header.and_then(|(_, value)| value.as_deref()))
}

fn id_of(key: &[u8]) -> Option<i32> {
    match Framed::read(key, None)?.id {
        SchemaId::Number(id) => Some(id),
        SchemaId::Guid(_) => None,
    }
}

/// The data behind its schema id, and as it is when a header has the id.
fn both_forms(id: i32, format: Format, data: &[u8]) -> [(Vec<u8>, Chance); 2] {
    // The position of a Protobuf message is in the header too.
    let bare = &data[usize::from(format == Format::Protobuf)..];
    let chance = if reads_as_text(bare) { Chance::Ambiguous } else { Chance::With };
    [([&Framed::begin(id), data].concat(), Chance::Usual), (bare.to_vec(), chance(Form::Bare))]
}

#[cfg(test)]
mod tests;
