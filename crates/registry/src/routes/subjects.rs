//! The requests below `/subjects` that change nothing.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Call;
use super::candidate::Candidate;
use crate::error::{Error, Result};
use crate::state::Version;

pub(super) fn list(call: &Call<'_>) -> Value {
    let (all, only_deleted) = (call.with_prefix(":*:"), call.request.flag("deletedOnly"));
    let subjects =
        all.chunk_by(|a, b| a.key.subject == b.key.subject).filter(|versions| match only_deleted {
            true => versions.iter().all(|it| it.is_deleted),
            false => versions.iter().any(|it| call.includes(it)),
        });
    call.page(subjects).map(|versions| &*versions[0].key.subject).collect()
}

pub(super) fn versions(call: &Call<'_>, subject: &str) -> Result<Value> {
    let (only_deleted, negates) =
        (call.request.flag("deletedOnly"), call.request.flag("deletedAsNegative"));
    let counts = |it: &Version| only_deleted || call.includes(it);
    call.select(subject, "latest", &counts)?;
    let all =
        call.registry.versions(subject).filter(|it| counts(it) && (it.is_deleted || !only_deleted));
    Ok(call
        .page(all)
        .map(|it| i64::from(it.key.version) * if negates && it.is_deleted { -1 } else { 1 })
        .collect())
}

/// Deserializers request the references of a schema without its context.
pub(super) fn version<'a>(call: &Call<'a>, name: &str, at: &str) -> Result<&'a Version> {
    let own = call.version(&call.aliased(call.qualified(name)), at).ok();
    let of_view = own.filter(|it| !call.shows(it)).and_then(|it| call.of_view([it].into_iter()));
    of_view.map_or_else(|| call.search(name, |subject| call.version(subject, at)), Ok)
}

pub(super) fn look_up(call: &Call<'_>, name: &str) -> Result<Value> {
    call.describe(call.search(name, |subject| find(call, subject))?)
}

fn find<'a>(call: &Call<'a>, subject: &str) -> Result<&'a Version> {
    let (body, versions) = (call.body()?, included(call, subject)?);
    let mut candidate = Candidate::read(call, subject, &body)?;
    let found = candidate
        .find(&versions)
        .or_else(|| candidate.inherit().then(|| candidate.find(&versions))?);
    found.ok_or_else(Error::no_schema)
}

pub(super) fn with_metadata(call: &Call<'_>, subject: &str) -> Result<Value> {
    let wanted: Vec<_> =
        call.request.parameters("key").zip(call.request.parameters("value")).collect();
    let has_all = |it: &&Version| {
        wanted.iter().all(|(key, value)| it.content.metadata["properties"][key] == *value)
    };
    call.describe(included(call, subject)?.into_iter().rfind(has_all).ok_or_else(Error::no_schema)?)
}

pub(super) fn referenced_by(call: &Call<'_>, subject: &str, at: &str) -> Result<Value> {
    let version = call.version(subject, at).or_else(|_| call.select(subject, at, &|_| true))?;
    let referrers = call.registry.referrers(&version.key).filter(|it| call.includes(it));
    Ok(call.page(referrers.map(|it| it.id).collect::<BTreeSet<_>>()).collect())
}

fn included<'a>(call: &Call<'a>, subject: &str) -> Result<Vec<&'a Version>> {
    call.version(subject, "latest")?;
    Ok(call.registry.versions(subject).filter(|it| call.includes(it)).collect())
}
