//! The compatibility levels, and `POST /compatibility/…`.

use kalda_json::{Spelling, respell};
use kalda_schemas::{Change, Incompatibility, Policy, Schema};
use serde_json::{Value, json};

use super::call::{Call, version_number};
use super::candidate::Candidate;
use crate::config::LEVEL;
use crate::content::Content;
use crate::error::{Code, Error, Result};
use crate::state::Version;

/// How much of the old schema a message quotes.
const QUOTED_CHARS_MAX: usize = 1_000;

/// Compares with one version, or as a registration would.
pub(super) fn test(call: &Call<'_>, subject: &str, at: Option<&str>) -> Result<Value> {
    let mut live = call.registry.live(subject);
    let versions = match at.map(version_number).transpose()? {
        None => live.collect(),
        Some(None) => Vec::from_iter(live.next_back()),
        Some(Some(at)) => {
            vec![live.find(|it| it.key.version == at).ok_or_else(|| Error::no_version(at))?]
        }
    };
    let is_verbose = call.request.flag("verbose");
    let read = Candidate::read(call, subject, &call.body()?);
    let messages = match read.and_then(|it| it.check().map(|()| it)) {
        Ok(mut candidate) => {
            candidate.inherit();
            problems(call, &candidate, versions)?
        }
        Err(Error { code: Code::InvalidSchema, message }) if is_verbose => vec![message],
        Err(error) => return Err(error),
    };
    let mut out = json!({ "is_compatible": messages.is_empty() });
    if is_verbose {
        out["messages"] = messages.into();
    }
    Ok(out)
}

/// The problems with the newest version that has any.
pub(super) fn problems(
    call: &Call<'_>,
    new: &Candidate<'_>,
    mut versions: Vec<&Version>,
) -> Result<Vec<String>> {
    check_supported(&new.config)?;
    let level = new.config[LEVEL].as_str().unwrap_or_default();
    let policy = if new.config["compatibilityPolicy"] == "LENIENT" {
        Policy::Lenient
    } else {
        Policy::Strict
    };
    if let Some(group) = new.config["compatibilityGroup"].as_str() {
        versions.retain(|it| {
            it.content.metadata["properties"][group] == new.content.metadata["properties"][group]
        });
    }
    let count =
        if level.ends_with("_TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
    for Version { key, content, has_exact_numbers, .. } in versions.into_iter().rev().take(count) {
        let named = |error: Error| {
            error
                .code
                .with(format!("Version {} cannot be compared. {}", key.version, error.message))
        };
        // Beside a rounded bound, the same bound with all its digits would look like a change.
        let is_rounded = !has_exact_numbers && content.has_doubles() && new.content.has_doubles();
        let rounded = |it: &Content| {
            let text = is_rounded.then(|| respell(&it.text, Spelling::Rounded))?;
            Some(call.parse(&key.subject, &Content { text, ..it.clone() }))
        };
        let old =
            rounded(content).unwrap_or_else(|| call.parse(&key.subject, content)).map_err(named)?;
        let rounded = rounded(&new.content).transpose()?;
        let schema = rounded.as_ref().unwrap_or(&new.schema);
        let directions = [
            (
                "BACKWARD",
                "The new schema cannot read data of the old one",
                Change { writer: &old, reader: schema },
            ),
            (
                "FORWARD",
                "The old schema cannot read data of the new one",
                Change { writer: schema, reader: &old },
            ),
        ];
        let mut messages = Vec::new();
        for (_, text, change) in
            directions.into_iter().filter(|it| level.starts_with(it.0) || level.starts_with("FULL"))
        {
            for Incompatibility { code, path, detail } in
                Schema::compare(change, policy).map_err(Error::invalid_schema)?
            {
                messages.push(format!("{{errorType:'{code}', description:'{text} at {path}: {detail}', additionalInfo:'{path}'}}"));
            }
        }
        if !messages.is_empty() {
            messages.push(format!("{{oldSchemaVersion: {}}}", key.version));
            messages.push(format!("{{oldSchema: '{:.QUOTED_CHARS_MAX$}'}}", content.text));
            messages.push(format!("{{validateFields: 'false', compatibility: '{level}'}}"));
            return Ok(messages);
        }
    }
    Ok(Vec::new())
}

/// A check that an operator has requested must not be skipped without a word.
pub(super) fn check_supported(config: &Value) -> Result<()> {
    if config["validateFields"] == true || config["compatibilityPolicy"] == "LOGICAL" {
        return Err(Code::InvalidCompatibility.with("Kalda has neither validateFields nor the compatibilityPolicy LOGICAL. Turn them off with PUT /config."));
    }
    Ok(())
}
