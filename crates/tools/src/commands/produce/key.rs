//! Makes the JSON of a key that has a schema. Its type decides whether `42` is a number or a string.

use kalda_inspect::schemas::{Slot, Takes, Writer};
use serde_json::json;

use super::cells::{Notation, is_json};

/// For a key in a line or in an option, where a string needs no quotes.
pub(super) fn of_text(text: &str, writer: &Writer, notation: &Notation) -> Result<String, String> {
    let slot = writer.slot(None).unwrap_or_default();
    match text.trim_start() {
        // The encoder names what is wrong with these.
        json if json.starts_with(['"', '{', '[']) => Ok(text.to_owned()),
        json if is_json(json) => Ok(fitted(text, &slot)),
        _ => converted(text, &slot, notation),
    }
}

/// For the JSON of the field at `path`. If the key is a record, the field keeps its name in it.
pub(super) fn of_field(
    (path, json): (&str, &str),
    writer: &Writer,
    notation: &Notation,
) -> Result<String, String> {
    let value = |slot: &Slot| match serde_json::from_str::<String>(json) {
        Ok(text) => converted(&text, slot, notation),
        Err(_) => Ok(fitted(json, slot)),
    };
    let whole = writer.slot(None).unwrap_or_default();
    if !whole.takes.iter().eq(&[Takes::Nested])
        || json.trim_start_matches('"').starts_with(['{', '['])
    {
        return value(&whole);
    }
    let name = path.rsplit('.').next().unwrap_or(path);
    let lacks = || format!("the schema of the key has no field {name:?}");
    Ok(format!("{{{}:{}}}", json!(name), value(&writer.slot(Some(name)).ok_or_else(lacks)?)?))
}

/// A number or a boolean becomes a string if the schema takes nothing else.
fn fitted(json: &str, slot: &Slot) -> String {
    let is_bare = !json.starts_with(['{', '[', 'n']);
    match is_bare && slot.takes.iter().eq(&[Takes::Text]) {
        true => json!(json).to_string(),
        false => json.to_owned(),
    }
}

fn converted(text: &str, slot: &Slot, notation: &Notation) -> Result<String, String> {
    let json = notation.json(text, slot).map_err(|why| format!("the key {text:?} {why}"))?;
    json.ok_or_else(|| "the key has no value".to_owned())
}
