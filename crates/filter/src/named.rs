//! When a record has the key that a user names. Terms, searches by key, erasures and tables all decide it here.

use kalda_json::Value;
use kalda_schemas::{Framed, Schema, Style};

use crate::java;

/// A key, or a value, as a user sees it.
#[derive(Clone, Debug, Default)]
pub struct Named {
    /// `None` if the user has given bytes.
    text: Option<String>,
    /// The JSON that it may stand for. `42` is a number or a string.
    values: Vec<Value>,
}

impl Named {
    /// Text, a number or JSON.
    #[must_use]
    pub fn of_text(text: &str) -> Self {
        let mut values = Vec::from_iter(kalda_json::parse(text).ok());
        if !values.iter().any(Value::is_string) {
            values.push(text.into());
        }
        Self { text: Some(text.to_owned()), values }
    }

    /// What some bytes decode to, if they have a schema.
    #[must_use]
    pub fn of_decoded(value: Option<Value>) -> Self {
        Self { text: None, values: Vec::from_iter(value) }
    }

    /// As the user has typed it.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// The JSON that it may stand for.
    #[must_use]
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Whether it is JSON with several parts, which has endless spellings.
    #[must_use]
    pub fn is_structured(&self) -> bool {
        self.values.iter().any(|value| value.is_object() || value.is_array())
    }

    /// Whether bytes without a schema are this: as text, as JSON in any spacing, or as one of Java's numbers.
    #[must_use]
    pub fn is_plain(&self, bytes: &[u8]) -> bool {
        let Some(text) = self.text() else { return false };
        let may_be_json = bytes.starts_with(b"\"") || self.is_structured();
        bytes == text.as_bytes()
            || may_be_json && plain_json(bytes).is_some_and(|json| self.values.contains(&json))
            || java::number(bytes).is_some_and(|digits| digits == text)
    }

    /// Whether decoded data is this. It is if one of the schemas writes both alike, which fills in defaults.
    pub fn is_decoded<'a>(
        &self,
        found: &Value,
        mut schemas: impl Iterator<Item = &'a Schema>,
    ) -> bool {
        let is_alike = |value: &Value, schema: &Schema| {
            encode(schema, &[0], value).is_ok_and(|data| encode(schema, &[0], found) == Ok(data))
        };
        self.values.contains(found)
            || schemas.any(|schema| self.values.iter().any(|value| is_alike(value, schema)))
    }
}

/// What a user sees of a key without a schema, as JSON in one spelling. `None` for other text and bytes.
#[must_use]
pub fn shown_json(key: &[u8]) -> Option<String> {
    java::number(key).or_else(|| plain_json(key).map(sorted))
}

/// The one spelling that stands for all those of a JSON object or array. `None` for other keys.
#[must_use]
pub fn standard_spelling(key: &[u8]) -> Option<Vec<u8>> {
    plain_json(key).filter(|json| json.as_str().is_none()).map(|json| sorted(json).into_bytes())
}

fn sorted(mut json: Value) -> String {
    json.sort_all_objects();
    json.to_string()
}

/// A string, an array or an object.
fn plain_json(bytes: &[u8]) -> Option<Value> {
    let is_compound = matches!(bytes.trim_ascii_start().first(), Some(b'"' | b'[' | b'{'));
    kalda_json::parse(str::from_utf8(bytes).ok().filter(|_| is_compound)?).ok()
}

/// The data of a key in each version of its subject, or why a version does not take it.
pub fn in_versions(value: &Value, versions: &[&Schema]) -> Vec<Result<Vec<u8>, String>> {
    // An older version lacks the fields that a later one has added with a default.
    let shorter =
        Vec::from_iter(versions.iter().filter_map(|schema| without_defaults(schema, value)));
    let in_version = |schema: &&Schema| {
        let older = || shorter.iter().find_map(|value| encode(schema, &[0], value).ok());
        encode(schema, &[0], value).or_else(|why| older().ok_or(why))
    };
    versions.iter().map(in_version).collect()
}

/// The data without its schema id. `position` selects a message of Protobuf.
///
/// # Errors
/// The value does not fit.
pub fn encode(schema: &Schema, position: &[usize], value: &Value) -> Result<Vec<u8>, String> {
    let mut data = Vec::new();
    schema.encode_at(position, &value.to_string(), Style::Readable, &mut data).map(|()| data)
}

/// The reverse of [`encode`].
///
/// # Errors
/// The data does not fit.
pub fn decode(schema: &Schema, Framed { position, data, .. }: Framed<'_>) -> Result<Value, String> {
    let json = schema.decode(position, data, Style::Readable)?;
    kalda_json::parse(&json).map_err(|error| error.to_string())
}

/// An object without the fields that the schema would write alike if they were left out.
fn without_defaults(schema: &Schema, value: &Value) -> Option<Value> {
    let (fields, whole) = (value.as_object()?, encode(schema, &[0], value).ok()?);
    let mut needed = fields.clone();
    needed.retain(|name, _| {
        let mut others = fields.clone();
        others.shift_remove(name);
        encode(schema, &[0], &others.into()).as_ref() != Ok(&whole)
    });
    Some(needed.into())
}
