//! Deletes versions in two steps: the first hides them in their subject, and the second, with
//! `permanent=true`, removes them.

use std::collections::BTreeSet;

use serde_json::json;

use super::call::{Call, version_number};
use crate::error::{Code, Error, Result};
use crate::state::{Key, Version};
use crate::{Decision, Record};

pub(super) fn subject(call: &Call<'_>, subject: &str) -> Result<Decision> {
    let all: Vec<_> = call.registry.versions(subject).collect();
    let highest = all.last().ok_or_else(|| Error::no_subject(subject))?.key.version;
    call.require_writable(subject)?;
    let live: Vec<_> = call.registry.live(subject).collect();
    let (records, deleted) = match (call.request.flag("permanent"), live.is_empty()) {
        (true, true) => ([remove(call, &all)?, remove_settings(call, subject)].concat(), all),
        (true, false) => {
            return Err(Code::SubjectNotSoftDeleted.with(format!(
                "Subject '{subject}' was not deleted first before being permanently deleted"
            )));
        }
        (false, true) => {
            return Err(Code::SubjectSoftDeleted.with(format!(
                "Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
            )));
        }
        (false, false) => {
            check_unused(call, &live)?;
            // The record replaces an earlier one, so it must cover the versions of that too.
            (vec![Record::set("DELETE_SUBJECT", subject, &json!({ "version": highest }))], live)
        }
    };
    Ok(Decision::new(records, &deleted.iter().map(|it| it.key.version).collect()))
}

pub(super) fn version(call: &Call<'_>, subject: &str, at: &str) -> Result<Decision> {
    let is_permanent = call.request.flag("permanent");
    let sees_deleted = is_permanent || version_number(at)?.is_some();
    let found = call.select(subject, at, &|it| sees_deleted || !it.is_deleted)?;
    call.require_writable(subject)?;
    let name = format!("Subject '{subject}' Version {}", found.key.version);
    let records = match (is_permanent, found.is_deleted) {
        (true, true) if call.registry.versions(subject).count() > 1 => remove(call, &[found])?,
        (true, true) => [remove(call, &[found])?, remove_settings(call, subject)].concat(),
        (true, false) => {
            return Err(Code::VersionNotSoftDeleted
                .with(name + " was not deleted first before being permanently deleted"));
        }
        (false, true) => {
            return Err(Code::VersionSoftDeleted
                .with(name + " was soft deleted.Set permanent=true to delete permanently"));
        }
        (false, false) => {
            check_unused(call, &[found])?;
            vec![Record::version(&Version { is_deleted: true, ..found.clone() })]
        }
    };
    Ok(Decision::new(records, &found.key.version.into()))
}

/// The records that remove soft-deleted versions.
pub(super) fn remove(call: &Call<'_>, versions: &[&Version]) -> Result<Vec<Record>> {
    check_unused(call, versions)?;
    let highest = &call.registry.highest_ids;
    let has_highest = versions.iter().any(|it| highest.get(it.context()) == Some(&it.id));
    let removals = versions.iter().rev().map(|it| Record::remove_version(&it.key));
    let mut removed = std::collections::BTreeMap::new();
    for version in versions.iter().filter(|it| !it.context().is_empty()) {
        let subject = &*version.key.subject;
        let known = || call.registry.removed_ids.get(subject).cloned().unwrap_or_default();
        removed.entry(subject).or_insert_with(known).insert(version.id);
    }
    let removed = removed.iter().map(|(subject, ids)| Record::removed_ids(subject, ids));
    Ok(removed.chain(removals).chain(has_highest.then(|| Record::highest_ids(highest))).collect())
}

fn remove_settings(call: &Call<'_>, subject: &str) -> Vec<Record> {
    let kinds = [
        ("MODE", call.registry.modes.contains_key(subject)),
        ("CONFIG", call.registry.configs.contains_key(subject)),
    ];
    kinds.iter().filter(|it| it.1).flat_map(|it| Record::remove(it.0, subject)).collect()
}

/// A live schema needs live references, and a soft-deleted one needs them to exist.
fn check_unused(call: &Call<'_>, versions: &[&Version]) -> Result<()> {
    let mut going = BTreeSet::new();
    going.extend(versions.iter().map(|it| &it.key));
    for it in versions {
        if call
            .registry
            .referrers(&it.key)
            .any(|user| (it.is_deleted || !user.is_deleted) && !going.contains(&user.key))
        {
            let Key { subject, version } = &it.key;
            return Err(Code::ReferenceExists.with(format!(
                "One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={subject},version={version}}}."
            )));
        }
    }
    Ok(())
}
