//! The records of `_schemas`. Compaction compares the bytes of keys, so their attributes have the order
//! that Confluent's registry writes.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kalda_schemas::{Format, Guid};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::config::{CONFIG, Mode};
use crate::content::{Content, integer};
use crate::state::{Key, Version};
use crate::subject;

/// Confluent's registry has others only in its cloud.
const TENANT: &str = "default";

/// A record of the topic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// JSON.
    pub key: String,
    /// JSON; `None` removes the key.
    pub value: Option<String>,
}

/// A decoded record.
#[derive(Debug)]
pub struct Update(pub(crate) Change);

#[derive(Debug)]
pub(crate) enum Change {
    Version(Version),
    RemoveVersion(Key),
    /// Marks the versions up to this one as deleted.
    DeleteSubject(Key),
    /// Removes the deleted versions of a scope.
    Clear(String),
    Config(String, Option<Value>),
    Mode(String, Option<Mode>),
    AddContext(String),
    RemoveContext(String),
    HighestIds(Vec<(String, i32)>),
    RemovedIds(String, BTreeSet<i32>),
    Nothing,
}

impl Record {
    /// Decodes a record with its timestamp. Unknown kinds of keys change nothing.
    ///
    /// # Errors
    /// No registry writes such a record.
    pub fn decode(&self, timestamp_ms: i64) -> Result<Update, String> {
        let parse =
            |text: &str| serde_json::from_str::<Value>(text).map_err(|error| error.to_string());
        // Karapace removes a key with an empty value.
        let value = self.value.as_deref().filter(|it| !it.is_empty()).map(parse).transpose()?;
        let key = parse(&self.key)?;
        let scope = subject::qualified("", key["subject"].as_str().unwrap_or_default());
        let at = |from: &Value| {
            integer(&from["version"])
                .map(|version| Key { subject: scope.as_str().into(), version })
                .ok_or("no version")
        };
        let context = || subject::named_context(key["context"].as_str().unwrap_or_default());
        Ok(Update(
            match (key["keytype"].as_str().ok_or("no keytype")?, value.filter(|it| !it.is_null())) {
                ("SCHEMA", Some(value)) => {
                    Change::Version(version(at(&key)?, &value, timestamp_ms)?)
                }
                ("SCHEMA", None) => Change::RemoveVersion(at(&key)?),
                ("DELETE_SUBJECT", Some(value)) => Change::DeleteSubject(at(&value)?),
                ("CLEAR_SUBJECT", Some(_)) => Change::Clear(scope),
                ("CONFIG", value) => {
                    Change::Config(scope, value.map(|it| CONFIG.read(&it)).transpose()?)
                }
                // An unknown mode must not allow more than it did.
                ("MODE", value) => Change::Mode(
                    scope,
                    value.map(|it| Mode::read(&it["mode"]).unwrap_or(Mode::ReadOnly)),
                ),
                ("CONTEXT", Some(_)) => Change::AddContext(context()),
                ("CONTEXT", None) => Change::RemoveContext(context()),
                ("NOOP", Some(value)) if value["removedIds"].is_array() => {
                    let all = value["removedIds"].as_array().into_iter().flatten();
                    Change::RemovedIds(scope, all.filter_map(integer).collect())
                }
                ("NOOP", Some(value)) => {
                    let all = value["highestIds"].as_object().into_iter().flatten();
                    Change::HighestIds(
                        all.filter_map(|(name, id)| {
                            Some((subject::named_context(name), integer(id)?))
                        })
                        .collect(),
                    )
                }
                _ => Change::Nothing,
            },
        ))
    }

    fn new(key: &Value, value: Option<&Value>) -> Self {
        Self { key: key.to_string(), value: value.map(Value::to_string) }
    }

    pub(crate) fn version(it: &Version) -> Self {
        let mut value =
            json!({ "subject": *it.key.subject, "version": it.key.version, "id": it.id });
        if it.has_hash {
            value["md5"] = STANDARD.encode(it.guid.0).into();
        }
        if it.content.kind != Format::Avro.name() {
            value["schemaType"] = it.content.kind.as_str().into();
        }
        it.content.write(&mut value);
        value["deleted"] = it.is_deleted.into();
        if it.has_exact_numbers {
            // Other registries ignore it.
            value["exactNumbers"] = true.into();
        }
        Self { value: Some(value.to_string()), ..Self::remove_version(&it.key) }
    }

    pub(crate) fn remove_version(Key { subject, version }: &Key) -> Self {
        Self::new(
            &json!({ "keytype": "SCHEMA", "subject": **subject, "version": version, "magic": 1 }),
            None,
        )
    }

    /// A record of the kind `CONFIG`, `MODE`, `DELETE_SUBJECT` or `CLEAR_SUBJECT`.
    pub(crate) fn set(kind: &str, scope: &str, attributes: &Value) -> Self {
        let (mut key, mut value) = (json!({ "keytype": kind }), json!({}));
        if !scope.is_empty() {
            (key["subject"], value["subject"]) = (scope.into(), scope.into());
        } else if kind == "CONFIG" {
            // Confluent's registry reads this spelling too, and Karapace only this one.
            key["subject"] = Value::Null;
        }
        key["magic"] = 0.into();
        for (name, attribute) in attributes.as_object().into_iter().flatten() {
            value[name] = attribute.clone();
        }
        Self::new(&key, Some(&value))
    }

    /// The key of the whole registry has two spellings, and compaction keeps both.
    pub(crate) fn remove(kind: &str, scope: &str) -> Vec<Self> {
        let named = json!({ "keytype": kind, "subject": Some(scope).filter(|it| !it.is_empty()), "magic": 0 });
        let short = scope.is_empty().then(|| json!({ "keytype": kind, "magic": 0 }));
        short.iter().chain([&named]).map(|key| Self::new(key, None)).collect()
    }

    pub(crate) fn context(context: &str) -> Self {
        let name = subject::context_name(context);
        let key = json!({ "keytype": "CONTEXT", "tenant": TENANT, "context": name, "magic": 0 });
        Self::new(&key, Some(&json!({ "tenant": TENANT, "context": name })))
    }

    /// Records with these ids must not get the schemas that the default context has under them.
    pub(crate) fn removed_ids(subject: &str, ids: &BTreeSet<i32>) -> Self {
        let key = json!({ "keytype": "NOOP", "subject": subject, "magic": 0 });
        Self::new(&key, Some(&json!({ "removedIds": ids })))
    }

    /// After the compaction of a removed version, another schema would get its id, while clients still
    /// have the old one. Other registries skip a record with this key.
    pub(crate) fn highest_ids(ids: &BTreeMap<String, i32>) -> Self {
        let ids: Value =
            ids.iter().map(|(context, id)| (subject::context_name(context), *id)).collect();
        Self::new(&json!({ "keytype": "NOOP", "magic": 0 }), Some(&json!({ "highestIds": ids })))
    }
}

fn version(key: Key, value: &Value, timestamp_ms: i64) -> Result<Version, String> {
    let content = Content::read(value)?;
    let hash = value["md5"].as_str().and_then(|it| STANDARD.decode(it).ok()?.try_into().ok());
    Ok(Version {
        key,
        id: integer(&value["id"]).ok_or("no id")?,
        guid: hash.map_or_else(|| content.guid(), Guid),
        has_hash: hash.is_some(),
        has_exact_numbers: value["exactNumbers"] == true,
        content: content.into(),
        is_deleted: value["deleted"] == true,
        timestamp_ms: Some(timestamp_ms),
        fingerprint: Default::default(),
    })
}
