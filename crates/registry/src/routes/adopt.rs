//! `PUT /subjects/S/versions/V`, which only Kalda has: takes a version as another registry shows it.
//!
//! The text, the id, the GUID and the deletion stay as they are, as if the record had come with `_schemas`. The mode
//! `IMPORT` cannot do that: it prints the text anew, and needs several requests between which a copy could end.

use kalda_schemas::{Form, Guid, SchemaId};
use serde_json::json;

use super::call::{Call, version_number};
use super::register::{check_request, with_context};
use crate::content::{Content, Reference, integer};
use crate::error::{Code, Error, Result};
use crate::state::{Key, Version};
use crate::{Action, Decision, Record};

pub(super) fn version(call: &Call<'_>, name: &str, at: &str) -> Result<Decision> {
    let new = read(call, &call.qualified(name), at)?;
    let (registry, Key { subject, version }, id) = (call.registry, &new.key, new.id);
    let present = registry.version(&new.key);
    if let Some(other) = present.filter(|it| it.id != id) {
        let why = format!("Version {version} has the schema with id {} already.", other.id);
        return Err(Code::NotPermitted.with(why));
    }
    let mut namesakes = registry.with_id(SchemaId::Number(id));
    let owner = present.or_else(|| namesakes.find(|it| it.context() == new.context()));
    if let Some(Version { key, .. }) = owner.filter(|it| !is_same(call, it, &new)) {
        return Err(Code::NotPermitted.with(format!(
            "The id {id} belongs to another schema, in version {} of {}.",
            key.version, key.subject
        )));
    }
    let records = match present {
        Some(present) if present.is_deleted == new.is_deleted => Vec::new(),
        Some(present) => {
            call.require(Action::Delete, subject)?;
            vec![Record::version(&Version { is_deleted: new.is_deleted, ..present.clone() })]
        }
        None => with_context(call, &new, Vec::new()),
    };
    if !records.is_empty() {
        call.require_writable(subject)?;
        // Other registries keep a deleted version whose references are gone.
        if !new.is_deleted {
            registry.imports(subject, &new.content).map_err(Error::invalid_schema)?;
        }
    }
    Ok(Decision::new(records, &json!({ "id": id })))
}

fn read(call: &Call<'_>, subject: &str, at: &str) -> Result<Version> {
    // All subjects of a context share its ids.
    call.require(Action::AlterConfigs, crate::subject::context(subject))?;
    call.require(Action::Write, subject)?;
    let body = call.body()?;
    check_request(subject, &body)?;
    let content = Content::read(&body).map_err(Error::invalid_schema)?;
    for reference in &content.references {
        call.require(Action::Describe, &reference.key(subject).subject)?;
    }
    let id = integer(&body["id"]).filter(|id| *id >= 0 && !content.text.is_empty());
    let (id, version) = id.zip(version_number(at)?).ok_or_else(|| {
        Code::InvalidSchema.with("The request needs the number of a version, an id and a schema.")
    })?;
    let guid = body["guid"].as_str().and_then(Guid::parse);
    Ok(Version {
        key: Key { subject: subject.into(), version },
        id,
        guid: guid.unwrap_or_else(|| content.guid()),
        has_hash: guid.is_some(),
        has_exact_numbers: false,
        content: content.into(),
        is_deleted: body["deleted"] == true,
        timestamp_ms: None,
        fingerprint: Default::default(),
    })
}

/// Registries print the same schema in different ways.
fn is_same(call: &Call<'_>, a: &Version, b: &Version) -> bool {
    let rest = |Version { key, content, .. }: &Version| {
        let meaning = |it: &Reference| (it.name.clone(), it.key(&key.subject));
        let references = Vec::from_iter(content.references.iter().map(meaning));
        (content.kind.clone(), references, content.metadata.clone(), content.rule_set.clone())
    };
    let normal =
        |it: &Version| call.parse(&it.key.subject, &it.content).ok()?.print(Form::Normal).ok();
    rest(a) == rest(b)
        && (a.content.text == b.content.text || normal(a).is_some_and(|a| Some(a) == normal(b)))
}
