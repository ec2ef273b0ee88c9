//! `GET /schemas/…`: schemas by their ids.

use std::collections::BTreeSet;

use kalda_schemas::{Guid, SchemaId};
use serde_json::{Value, json};

use super::Call;
use crate::error::{Code, Error, Result};
use crate::state::Version;
use crate::{Certainty, subject};

pub(super) fn list(call: &Call<'_>) -> Result<Value> {
    let mut all = call.with_prefix("");
    all.retain(|it| call.includes(it));
    if call.request.flag("latestOnly") {
        all = all
            .chunk_by(|a, b| a.key.subject == b.key.subject)
            .filter_map(|it| it.last().copied())
            .collect();
    }
    if let Some(wanted) = call.request.parameter("ruleType") {
        all.retain(|it| {
            let lists = it
                .content
                .rule_set
                .as_object()
                .into_iter()
                .flatten()
                .filter_map(|it| it.1.as_array());
            lists.flatten().any(|rule| rule["type"] == wanted)
        });
    }
    call.page(all).map(|it| call.describe(it)).collect()
}

/// The parameter `subject` selects the context. Deserializers know only the topic, so a subject without
/// a context is searched in all of them.
pub(super) fn by_id<'a>(call: &Call<'a>, id: &str) -> Result<&'a Version> {
    let number = id.parse().map_err(|_| Error::unknown_path())?;
    let all = call.registry.with_id(SchemaId::Number(number));
    let name = call.request.parameter("subject").unwrap_or_default();
    let wanted = call.qualified(&name);
    let (target, is_named) = (call.aliased(wanted.clone()), !subject::is_context(&wanted));
    let mut named = all.clone().take_while(|_| is_named);
    let of = |subject: &str| named.clone().find(|it| *it.key.subject == *subject);
    // Records from before an alias have the ids of the subject itself.
    let mut own = of(&target).or_else(|| of(&wanted));
    if own.is_none() && is_named && call.is_open(&name) {
        own = named.find(|it| subject::split(&it.key.subject).1 == wanted);
        call.certainty.set(if own.is_some() { Certainty::OtherContext } else { Certainty::Guess });
        let mut removed = call.registry.removed_ids.iter();
        if own.is_none()
            && removed.any(|(of, ids)| subject::split(of).1 == wanted && ids.contains(&number))
        {
            return Err(Code::SchemaNotFound.with(format!("Schema {id} not found")));
        }
    }
    let context = own.map_or(subject::context(&wanted), Version::context);
    visible(call, id, own.into_iter().chain(all.filter(|it| it.context() == context)))
}

pub(super) fn by_guid<'a>(call: &Call<'a>, guid: &str) -> Result<&'a Version> {
    let id = Guid::parse(guid).map(SchemaId::Guid);
    visible(call, guid, id.into_iter().flat_map(|id| call.registry.with_id(id)))
}

fn visible<'a>(
    call: &Call<'a>,
    id: &str,
    all: impl Iterator<Item = &'a Version> + Clone,
) -> Result<&'a Version> {
    all.clone()
        .next()
        .ok_or_else(|| Code::SchemaNotFound.with(format!("Schema {id} not found")))?;
    all.clone().find(|it| call.shows(it)).or_else(|| call.of_view(all)).ok_or_else(|| {
        Code::Forbidden.with(format!("User is denied: this needs an ACL with the operation Describe on a topic that has the schema {id}."))
    })
}

pub(super) fn describe(call: &Call<'_>, version: &Version) -> Result<Value> {
    let mut out = call.describe(version)?;
    if call.request.flag("fetchMaxId") {
        out["maxId"] = call.registry.highest_ids.get(version.context()).copied().into();
    }
    Ok(out)
}

pub(super) fn subjects(call: &Call<'_>, id: &str) -> Result<Value> {
    let names: BTreeSet<_> = uses(call, id)?.into_iter().map(|it| &*it.key.subject).collect();
    Ok(call.page(names).collect())
}

pub(super) fn versions(call: &Call<'_>, id: &str) -> Result<Value> {
    Ok(call
        .page(uses(call, id)?)
        .map(|it| json!({ "subject": *it.key.subject, "version": it.key.version }))
        .collect())
}

pub(super) fn ids(call: &Call<'_>, guid: &str) -> Result<Value> {
    let all = call
        .registry
        .with_id(SchemaId::Guid(by_guid(call, guid)?.guid))
        .filter(|it| call.shows(it));
    let mut ids = BTreeSet::new();
    let distinct = all.filter(|it| ids.insert(it.context()));
    Ok(distinct
        .map(|it| json!({ "context": subject::context_name(it.context()), "id": it.id }))
        .collect())
}

fn uses<'a>(call: &Call<'a>, id: &str) -> Result<Vec<&'a Version>> {
    let found = by_id(call, id)?;
    let all = call.registry.with_id(SchemaId::Number(found.id));
    Ok(all
        .filter(|it| it.context() == found.context() && call.includes(it) && call.shows(it))
        .collect())
}
