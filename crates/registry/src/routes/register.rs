//! `POST /subjects/S/versions`: gives a schema its id and its version.

use kalda_schemas::SchemaId;
use serde_json::{Value, json};

use super::call::{Call, wrong_mode};
use super::candidate::Candidate;
use super::compatibility;
use crate::content::{Content, integer};
use crate::contract::{METADATA, VERSION};
use crate::error::{Code, Error, Result};
use crate::state::{Key, Version};
use crate::{Action, Decision, Record, subject};

/// What the client has chosen.
#[derive(Clone, Copy)]
struct Given {
    id: Option<i32>,
    /// -1 requests a new version unless the latest one has the schema.
    version: Option<i32>,
}

pub(super) fn register(call: &Call<'_>, subject: &str) -> Result<Decision> {
    let body = call.body()?;
    check_request(subject, &body)?;
    let imports = call.registry.mode(subject).imports();
    let given = Given {
        // Go's clients send 0 for none.
        id: integer(&body["id"]).filter(|id| *id > 0 || (*id == 0 && imports)),
        version: integer(&body["version"]).filter(|it| *it > 0 || *it == -1),
    };
    let mut candidate = Candidate::read_as(call, subject, &body, imports && given.id.is_some())?;
    // Before the mode is checked, so that producers keep working with a read-only registry.
    if let Some(known) = known(call, &mut candidate, given) {
        return Ok(call.describe(known)?.into());
    }
    call.require_writable(subject)?;
    let highest = call.registry.versions(subject).next_back().map_or(0, |it| it.key.version);
    let version = given.version.filter(|it| *it > 0).or(highest.checked_add(1));
    let version =
        version.ok_or_else(|| Code::NotPermitted.with("The subject has no versions left."))?;
    let id = match (given.id, imports) {
        (Some(_), false) => return Err(wrong_mode(subject, "is not in import mode")),
        (None, true) => return Err(wrong_mode(subject, "is not in read-write mode")),
        (Some(id), true) => {
            candidate.adopt_spelling(Some(id));
            imported_id(call, &candidate, id)?
        }
        (None, false) if version - 1 != highest => {
            return Err(Code::InvalidSchema.with("Version is not one more than previous version"));
        }
        (None, false) => {
            let metadata = &mut candidate.content.metadata;
            if given.version.is_some() || !metadata["properties"][VERSION].is_null() {
                *metadata = METADATA
                    .merge(metadata, &json!({ "properties": { VERSION: version.to_string() } }));
            }
            check_schema(call, &candidate)?;
            candidate.adopt_spelling(None);
            choose_id(call, subject::context(subject), &candidate.content)?
        }
    };
    store(call, Key { subject: subject.into(), version }, id, candidate.content)
}

pub(super) fn check_request(subject: &str, body: &Value) -> Result<()> {
    subject::check(subject)?;
    if subject::is_context(subject) || subject::context(subject) == subject::GLOBAL {
        return Err(Code::InvalidSubject.with(format!("'{subject}' cannot have schemas.")));
    }
    // A tag can select a field for encryption, so it must not get lost without a word.
    if ["schemaTagsToAdd", "schemaTagsToRemove"].iter().any(|it| !body[it][0].is_null())
        || body["propagateSchemaTags"] == true
    {
        return Err(Error::invalid_schema(
            "Kalda does not edit tags; put them into the schema or into its metadata".to_owned(),
        ));
    }
    Ok(())
}

/// The version that has the schema already. Otherwise the candidate has what it inherits.
fn known<'a>(call: &Call<'a>, candidate: &mut Candidate<'_>, given: Given) -> Option<&'a Version> {
    let mut live: Vec<_> = call.registry.live(candidate.subject).collect();
    let version = if given.version == Some(-1) {
        live.last().map(|it| it.key.version)
    } else {
        given.version
    };
    live.retain(|it| {
        given.id.is_none_or(|id| id == it.id) && version.is_none_or(|at| at == it.key.version)
    });
    let inherits = given.id.is_none();
    if inherits && candidate.is_amended() {
        candidate.inherit();
    }
    candidate
        .find(&live)
        .or_else(|| (inherits && candidate.inherit()).then(|| candidate.find(&live))?)
}

fn check_schema(call: &Call<'_>, candidate: &Candidate<'_>) -> Result<()> {
    let subject = candidate.subject;
    candidate.check()?;
    if call.request.flag("force") {
        return call.require(Action::AlterConfigs, subject);
    }
    match compatibility::problems(call, candidate, call.registry.live(subject).collect())?.join(", ") {
        none if none.is_empty() => Ok(()),
        details => Err(Code::Incompatible.with(format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{details}]"
        ))),
    }
}

fn choose_id(call: &Call<'_>, context: &str, content: &Content) -> Result<i32> {
    let mut same = call.registry.with_id(SchemaId::Guid(content.guid()));
    let known = same.find(|it| it.context() == context && *it.content == *content).map(|it| it.id);
    let next = call.registry.highest_ids.get(context).unwrap_or(&0).checked_add(1);
    known.or(next).ok_or_else(|| Code::NotPermitted.with("The context has no ids left."))
}

fn imported_id(call: &Call<'_>, candidate: &Candidate<'_>, id: i32) -> Result<i32> {
    let context = subject::context(candidate.subject);
    // All subjects of the context share its ids.
    call.require(Action::AlterConfigs, context)?;
    match call.registry.with_id(SchemaId::Number(id)).find(|it| it.context() == context) {
        Some(other) if *other.content != candidate.content => {
            Err(Code::NotPermitted
                .with(format!("Overwrite new schema with id {id} is not permitted.")))
        }
        _ => Ok(id),
    }
}

fn store(call: &Call<'_>, key: Key, id: i32, content: Content) -> Result<Decision> {
    let registry = call.registry;
    if let Some(other) = registry.version(&key).filter(|it| it.id != id) {
        return Err(Code::NotPermitted.with(format!(
            "Version {} has the schema with id {} already.",
            key.version, other.id
        )));
    }
    let is_adopted = registry
        .with_id(SchemaId::Number(id))
        .any(|it| *it.content == content && !it.has_exact_numbers);
    let new = Version {
        key,
        id,
        guid: content.guid(),
        has_hash: true,
        has_exact_numbers: content.has_doubles() && !is_adopted,
        content: content.into(),
        is_deleted: false,
        timestamp_ms: None,
        fingerprint: Default::default(),
    };
    let replaced = registry
        .versions(&new.key.subject)
        .filter(|it| it.is_deleted && it.id == id && it.key < new.key);
    let removals = replaced
        .filter(|it| registry.referrers(&it.key).next().is_none())
        .map(|it| Record::remove_version(&it.key));
    Ok(Decision::new(with_context(call, &new, removals.collect()), &call.describe(&new)?))
}

/// The records that add a version: its context if that is new, then `removals`, then the version.
pub(super) fn with_context(call: &Call<'_>, new: &Version, removals: Vec<Record>) -> Vec<Record> {
    let is_new = !new.context().is_empty() && !call.registry.contexts.contains(new.context());
    let context = is_new.then(|| Record::context(new.context()));
    context.into_iter().chain(removals).chain([Record::version(new)]).collect()
}
