//! Which schema ids a topic uses, and whether they mean the same in the cluster that gets a copy of it.
//!
//! A number in front of the data counts only within one registry. A GUID in a header is the same everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kalda_client::{Client, Record};
use kalda_model::CollectTree as _;
use kalda_schemas::{Form, Framed, LIKELY_IDS, Schema, SchemaId, Side, Style, Versions, percent};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::schemas::{SchemaError, Schemas};

const SIDES: [Side; 2] = [Side::Key, Side::Value];
/// After so many ids, the data is probably numbers, and a [`Guard`] asks only about likely ids.
const IDS_MAX: usize = 1_000;

/// Where records come from. A file of `topic export` keeps this.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Origin {
    /// The id of the cluster.
    pub cluster: Option<String>,
    /// A hash of each schema in the subjects of the topic.
    schemas: BTreeMap<(Side, i32), String>,
    /// The ids that its records are known to have.
    used: BTreeSet<(Side, i32)>,
}

/// Refuses records that the target would decode with another schema than their source.
#[derive(Debug)]
pub struct Guard {
    /// The registry and the topic of the source, if it can be asked.
    source: Option<(Schemas, String)>,
    target: (Schemas, String),
    is_same_cluster: bool,
    /// `None` for an id that may be written.
    conflicts: BTreeMap<(Side, i32), Option<Conflict>>,
}

#[derive(Debug)]
struct Conflict {
    why: String,
    /// Those that the id has in either cluster.
    schemas: Vec<Arc<Schema>>,
}

/// The ids of all versions of a topic's subject, in all contexts, with the deleted ones. In each context, the oldest
/// comes first.
///
/// # Errors
/// The registry does not respond, or hides the subject.
pub async fn ids_of(schemas: &Schemas, topic: &str, side: Side) -> Result<Vec<i32>, SchemaError> {
    let get = async |path: String| match schemas.call(&path, None).await {
        Err(error) if error.is_off() || error.status() == 404 => Ok(Value::Null),
        found => found,
    };
    let (own, mut ids) = (format!("{topic}-{}", side.name()), Vec::new());
    let listed = get(format!("/subjects?deleted=true&subjectPrefix=:*:{own}")).await?;
    let listed = listed.as_array().into_iter().flatten().filter_map(Value::as_str);
    let in_contexts = listed.filter(|it| it.starts_with(":.") && it.ends_with(&format!(":{own}")));
    for subject in Vec::from_iter([&*own].into_iter().chain(in_contexts).map(percent::encode)) {
        let versions = get(format!("/subjects/{subject}/versions?deleted=true")).await?;
        for version in versions.as_array().map_or(&[][..], Vec::as_slice) {
            let found = get(format!("/subjects/{subject}/versions/{version}?deleted=true")).await?;
            let id = found["id"].as_i64().and_then(|id| i32::try_from(id).ok());
            ids.extend(id.filter(|id| !ids.contains(id)));
        }
    }
    Ok(ids)
}

/// The schemas of [`ids_of`] for the keys of a topic.
pub(crate) async fn key_versions(schemas: &Schemas, topic: &str) -> Result<Versions, SchemaError> {
    let mut all = Vec::new();
    for id in ids_of(schemas, topic, Side::Key).await? {
        match schemas.with_id(SchemaId::Number(id), topic, Side::Key).await {
            Err(error) if error.status() == 404 => {}
            schema => all.push(schema?),
        }
    }
    Ok(all.into())
}

/// The schema id of data that is hardly anything else. Eight bytes may be a long.
pub(crate) fn likely_id(data: &[u8]) -> Option<i32> {
    let SchemaId::Number(id) = Framed::read(data, None)?.id else { return None };
    (data.len() != size_of::<i64>() && LIKELY_IDS.contains(&id)).then_some(id)
}

/// Equal for schemas that read data alike, whatever their spacing.
fn hash(schema: &Schema) -> String {
    let printed = schema.print(Form::Resolved).or_else(|_| schema.print(Form::Canonical));
    let all = json!([schema.format().name(), printed.ok(), schema.field_numbers()]);
    URL_SAFE_NO_PAD.encode(digest(&SHA256, all.to_string().as_bytes()))
}

impl Origin {
    /// What a cluster with schemas tells about a topic. A [`Guard`] trusts no id that is missing here.
    pub async fn of(client: &Client, topic: &str) -> Self {
        let (registry, mut schemas) = (Schemas::of_cluster(client.clone()), BTreeMap::new());
        if registry.is_empty().await {
            return Self::default();
        }
        for side in SIDES {
            for id in ids_of(&registry, topic, side).await.unwrap_or_default() {
                let schema = registry.with_id(SchemaId::Number(id), topic, side).await;
                schemas.extend(schema.ok().map(|it| ((side, id), hash(&it))));
            }
        }
        Self { cluster: cluster_id(client).await, schemas, ..Self::default() }
    }

    /// A cluster whose schemas are unknown.
    #[must_use]
    pub fn of_cluster(cluster: Option<String>) -> Self {
        Self { cluster, ..Self::default() }
    }

    /// Lets a [`Guard`] refuse this record before any other is written.
    pub fn note(&mut self, record: &Record) {
        for (side, id, data) in numbered(record) {
            if likely_id(data).is_some() && self.used.len() < IDS_MAX {
                self.used.insert((side, id));
            }
        }
    }

    /// As a file has it.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let schemas = self.schemas.iter().map(|((side, id), hash)| json!([side.name(), id, hash]));
        json!({ "cluster": self.cluster, "schemas": Value::from_iter(schemas) })
    }

    /// Reads [`Origin::to_json`]. What is missing stays unknown.
    #[must_use]
    pub fn from_json(json: &Value) -> Self {
        let schema = |it: &Value| {
            let side = SIDES.into_iter().find(|side| it[0] == side.name())?;
            Some(((side, it[1].as_i64()?.try_into().ok()?), it[2].as_str()?.to_owned()))
        };
        Self {
            cluster: json["cluster"].as_str().map(str::to_owned),
            schemas: json["schemas"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(schema)
                .collect_tree(),
            used: BTreeSet::new(),
        }
    }
}

/// The key and the value of a record, if they begin like a schema id.
fn numbered(record: &Record) -> impl Iterator<Item = (Side, i32, &[u8])> {
    [(Side::Key, &record.key), (Side::Value, &record.value)].into_iter().filter_map(
        |(side, data)| {
            let header = record.headers.iter().rfind(|(name, _)| name.as_bytes() == side.header());
            let data = data.as_deref()?;
            match Framed::read(data, header.and_then(|(_, value)| value.as_deref()))?.id {
                SchemaId::Number(id) => Some((side, id, data)),
                SchemaId::Guid(_) => None,
            }
        },
    )
}

async fn cluster_id(client: &Client) -> Option<String> {
    client.admin().describe_cluster().await.ok()?.cluster_id
}

impl Guard {
    /// Compares the schemas that the origin lists. `source` and `target` are each a cluster and a topic.
    ///
    /// # Errors
    /// The first difference.
    pub async fn open(
        origin: &Origin,
        source: Option<(&Client, &str)>,
        target: (&Client, &str),
    ) -> Result<Self, String> {
        let registry = |(client, topic): (&Client, &str)| {
            (Schemas::of_cluster(client.clone()), topic.to_owned())
        };
        let mut guard = Self {
            is_same_cluster: origin.cluster.is_some()
                && origin.cluster == cluster_id(target.0).await,
            source: source.map(registry),
            target: registry(target),
            conflicts: BTreeMap::new(),
        };
        for (&(side, id), hash) in &origin.schemas {
            if let Some(conflict) = guard.conflict(side, id, Some(hash)).await {
                return Err(conflict.why);
            }
            guard.conflicts.insert((side, id), None);
        }
        for &(side, id) in &origin.used {
            if !guard.is_same_cluster
                && !origin.schemas.contains_key(&(side, id))
                && let Some(conflict) = guard.ask_both(side, id).await
            {
                return Err(conflict.why);
            }
        }
        Ok(guard)
    }

    /// Compares the other schemas that a record names.
    ///
    /// # Errors
    /// The first difference.
    pub async fn check(&mut self, record: &Record) -> Result<(), String> {
        if self.is_same_cluster {
            return Ok(());
        }
        for (side, id, data) in numbered(record) {
            let is_likely = likely_id(data).is_some();
            if !self.conflicts.contains_key(&(side, id))
                && (is_likely || self.conflicts.len() < IDS_MAX)
            {
                let conflict = self.ask_both(side, id).await;
                self.conflicts.insert((side, id), conflict);
            }
            let rest = Framed::read(data, None).map_or(data, |it| it.data);
            let fits = |schema: &Arc<Schema>| schema.decode(None, rest, Style::Readable).is_ok();
            if let Some(Some(conflict)) = self.conflicts.get(&(side, id))
                && (is_likely || conflict.schemas.iter().any(fits))
            {
                return Err(conflict.why.clone());
            }
        }
        Ok(())
    }

    async fn ask_both(&self, side: Side, id: i32) -> Option<Conflict> {
        let original = match &self.source {
            Some((schemas, topic)) => schemas.with_id(SchemaId::Number(id), topic, side).await.ok(),
            None => None,
        };
        let mut conflict =
            self.conflict(side, id, original.as_deref().map(hash).as_deref()).await?;
        conflict.schemas.extend(original);
        Some(conflict)
    }

    /// `original` is the hash of the schema in the source, if that is known.
    async fn conflict(&self, side: Side, id: i32, original: Option<&str>) -> Option<Conflict> {
        let (schemas, topic) = &self.target;
        let here = schemas.with_id(SchemaId::Number(id), topic, side).await;
        let what = match (&here, original) {
            (Ok(schema), Some(original)) if hash(schema) == original => return None,
            (Ok(_), Some(_)) => "is another schema in the target".to_owned(),
            (Ok(_), None) => "is a schema in the target, and unknown in the source".to_owned(),
            // Without a schema on either side, the data may be anything.
            (Err(error), None) if error.is_off() || error.status() == 404 => return None,
            (Err(error), _) if error.status() == 404 => {
                "is free in the target, which may give it to another schema".to_owned()
            }
            (Err(error), _) => format!("cannot be compared with that of the target: {error}"),
        };
        let why = format!("The schema id {id} of the {}s {what}", side.name());
        Some(Conflict { why, schemas: here.into_iter().collect() })
    }
}
