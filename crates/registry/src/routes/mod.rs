//! The paths of the API: one file for each topic.

mod adopt;
mod call;
mod candidate;
mod compatibility;
mod contexts;
mod delete;
mod register;
mod schemas;
mod settings;
mod subjects;

use kalda_schemas::{SchemaId, percent};
use serde_json::json;

use crate::error::{Error, Result};
use crate::state::Version;
use crate::{Action, AllRights, Certainty, Decision, Registry, Request, Response, Rights, subject};
use call::Call;

impl Registry {
    /// Decides a request on this state.
    #[must_use]
    pub fn decide(&self, request: &Request, rights: &dyn Rights, cluster_id: &str) -> Decision {
        let segments = request.segments();
        let path: Vec<_> = segments.iter().map(String::as_str).collect();
        let (context, path) = match &path[..] {
            ["contexts", name, rest @ ..] if !rest.is_empty() => {
                (Some(subject::named_context(name)), rest)
            }
            path => (None, path),
        };
        let call = Call::new(self, request, rights, context);
        let decision =
            route(&call, path, cluster_id).unwrap_or_else(|error| Response::from(error).into());
        Decision { certainty: call.certainty.get(), ..decision }
    }

    /// The schema that a deserializer gets for an id in a record of this subject.
    pub(crate) fn named_by(&self, id: SchemaId, subject: &str) -> Option<(&Version, Certainty)> {
        let target = format!("/schemas/ids/{id}?subject={}", percent::encode(subject));
        let request = Request { method: "GET".to_owned(), target, body: String::new() };
        let call = Call::new(self, &request, &AllRights, None);
        let found = match id {
            SchemaId::Number(_) => schemas::by_id(&call, &id.to_string()),
            SchemaId::Guid(_) => schemas::by_guid(&call, &id.to_string()),
        };
        Some((self.version(&found.ok()?.key)?, call.certainty.get()))
    }
}

fn route(call: &Call<'_>, path: &[&str], cluster_id: &str) -> Result<Decision> {
    let read = |name| call.subject(name, Action::Describe);
    let method = call.request.method.as_str();
    let body = match (method, path) {
        ("GET" | "POST", []) | ("GET", ["status", "ready"]) => json!({}),
        ("GET", ["v1", "metadata", "id"]) => {
            let clusters = json!({ "kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry" });
            json!({ "scope": { "path": [], "clusters": clusters }, "id": "" })
        }
        // The version of the API.
        ("GET", ["v1", "metadata", "version"]) => {
            json!({ "version": "8.0.0", "commitId": "kalda" })
        }
        ("GET", ["schemas"]) => schemas::list(call)?,
        ("GET", ["schemas", "types"]) => json!(["JSON", "PROTOBUF", "AVRO"]),
        ("GET", ["schemas", "ids", id]) => schemas::describe(call, schemas::by_id(call, id)?)?,
        ("GET", ["schemas", "ids", id, "schema"]) => return call.bare(schemas::by_id(call, id)?),
        ("GET", ["schemas", "ids", id, "subjects"]) => schemas::subjects(call, id)?,
        ("GET", ["schemas", "ids", id, "versions"]) => schemas::versions(call, id)?,
        ("GET", ["schemas", "guids", guid]) => {
            schemas::describe(call, schemas::by_guid(call, guid)?)?
        }
        ("GET", ["schemas", "guids", guid, "ids"]) => schemas::ids(call, guid)?,
        ("GET", ["subjects"]) => subjects::list(call),
        ("POST", ["subjects", name]) => subjects::look_up(call, name)?,
        ("GET", ["subjects", name, "metadata"]) => subjects::with_metadata(call, &read(name)?)?,
        ("GET", ["subjects", name, "versions"]) => subjects::versions(call, &read(name)?)?,
        ("GET", ["subjects", name, "versions", at]) => {
            call.describe(subjects::version(call, name, at)?)?
        }
        ("GET", ["subjects", name, "versions", at, "schema"]) => {
            return call.bare(subjects::version(call, name, at)?);
        }
        ("GET", ["subjects", name, "versions", at, "referencedby"]) => {
            subjects::referenced_by(call, &read(name)?, at)?
        }
        ("POST", ["compatibility", "subjects", name, "versions", at @ ..]) if at.len() < 2 => {
            compatibility::test(call, &read(name)?, at.first().copied())?
        }
        ("GET", ["config", name @ ..]) => {
            settings::config(call, &call.scope(name, Action::Describe)?)?
        }
        ("GET", ["mode", name @ ..]) => settings::mode(call, &call.scope(name, Action::Describe)?)?,
        ("GET", ["contexts"]) => contexts::list(call),
        // A path instead of a parameter, because an earlier release would ignore that and make the change.
        (_, ["dry-run", path @ ..]) => {
            return Ok(Decision { records: Vec::new(), ..change(call, method, path)? });
        }
        _ => return change(call, method, path),
    };
    Ok(body.into())
}

fn change(call: &Call<'_>, method: &str, path: &[&str]) -> Result<Decision> {
    let scope = |name| call.scope(name, Action::AlterConfigs);
    match (method, path) {
        ("POST", ["subjects", name, "versions"]) => {
            register::register(call, &call.subject(name, Action::Write)?)
        }
        ("PUT", ["subjects", name, "versions", at]) => adopt::version(call, name, at),
        ("DELETE", ["subjects", name]) => {
            delete::subject(call, &call.subject(name, Action::Delete)?)
        }
        ("DELETE", ["subjects", name, "versions", at]) => {
            delete::version(call, &call.subject(name, Action::Delete)?, at)
        }
        ("PUT", ["config", name @ ..]) => settings::set_config(call, &scope(name)?),
        ("DELETE", ["config", name @ ..]) => settings::delete_config(call, &scope(name)?),
        ("PUT", ["mode", name @ ..]) => settings::set_mode(call, &scope(name)?),
        ("DELETE", ["mode", name @ ..]) => settings::delete_mode(call, &scope(name)?),
        ("DELETE", ["contexts", name]) => contexts::delete(call, &subject::named_context(name)),
        // Java's serializers probe for newer paths, and fail after any other status.
        _ => Err(Error::unknown_path()),
    }
}
