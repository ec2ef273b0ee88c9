//! Version 3 of the REST proxy. Each object has a kind, its own URL, and links to others.

pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod groups;
pub(crate) mod records;
pub(crate) mod topics;

use std::fmt::Display;

use serde_json::{Value, json};

use crate::call::{Call, Reply, escaped};
use crate::failure::{Failure, code};
use crate::json::ok;

/// The two names of an object.
#[derive(Clone)]
struct Resource {
    url: String,
    /// Such as `crn:///kafka=ID/topic=orders`.
    name: String,
    cluster_id: String,
}

impl Resource {
    /// As in the REST proxy, the id in the path is not checked.
    fn cluster(call: &Call<'_>) -> Self {
        let id = call.api.node.cluster_id();
        let prefix = if call.head.uri.path().starts_with("/kafka/") { "/kafka" } else { "" };
        Self {
            url: format!("{}{prefix}/v3/clusters/{}", call.origin(), escaped(id)),
            name: format!("crn:///kafka={id}"),
            cluster_id: id.to_owned(),
        }
    }

    /// One of a list below this object. `kind` is the singular.
    fn child(&self, kind: &str, id: &dyn Display) -> Self {
        Self {
            url: format!("{}/{kind}s/{}", self.url, escaped(&id.to_string())),
            name: format!("{}/{kind}={id}", self.name),
            cluster_id: self.cluster_id.clone(),
        }
    }

    /// The only one of its kind below this object.
    fn part(&self, kind: &str) -> Self {
        let (url, name) = (format!("{}/{kind}", self.url), format!("{}/{kind}", self.name));
        Self { url, name, cluster_id: self.cluster_id.clone() }
    }

    fn partition(&self, topic: &str, partition: i32) -> Self {
        self.child("topic", &topic).child("partition", &partition)
    }

    fn link(&self) -> Value {
        json!({ "related": self.url })
    }

    fn link_to(&self, path: &str) -> Value {
        self.part(path).link()
    }

    fn object(&self, kind: &str, fields: Vec<(&str, Value)>) -> Value {
        let metadata = json!({ "self": self.url, "resource_name": self.name });
        let head =
            [("kind", kind.into()), ("metadata", metadata), ("cluster_id", json!(self.cluster_id))];
        head.into_iter().chain(fields).collect()
    }
}

/// The response with all objects of a path.
fn list(call: &Call<'_>, kind: &str, data: Vec<Value>) -> Reply {
    let path = call.head.uri.path_and_query().map_or("", |path| path.as_str());
    let metadata = json!({ "self": call.origin() + path, "next": null });
    let mut list = json!({ "kind": format!("{kind}List"), "metadata": metadata });
    list["data"] = data.into();
    ok(&list)
}

/// The list, or the object that the path names. `keys` pairs parts of the path with fields.
fn list_or_one(call: &Call<'_>, kind: &str, keys: &[(&str, &str)], data: Vec<Value>) -> Reply {
    let wanted: Option<Vec<_>> =
        keys.iter().map(|(part, field)| Some((*field, call.named(part)?))).collect();
    let Some(wanted) = wanted else { return list(call, kind, data) };
    let has = |object: &Value, (field, text): &(&str, &str)| {
        object[field] == *text || text.parse::<i64>().is_ok_and(|number| object[field] == number)
    };
    let found = data.iter().find(|object| wanted.iter().all(|key| has(object, key)));
    ok(found.ok_or_else(|| missing(kind))?)
}

fn missing(kind: &str) -> Failure {
    Failure::new(code::NOT_FOUND, format!("There is no such {kind}."))
}
