//! When a record has the key that a user names. Terms, searches by key, erasures and tables all decide it here.

use std::cell::LazyCell;

use kalda_json::{Tape, Value};
use kalda_schemas::{Framed, Schema, Style};

use crate::java;

/// A key, or a value, as a user sees it.
#[derive(Clone, Debug, Default)]
pub struct Named {
    /// `None` if the user has given bytes.
    text: Option<String>,
    /// The JSON that it may stand for. `42` is a number or a string. Each value has its text beside it.
    values: Vec<(Value, String)>,
}

impl Named {
    /// Text, a number or JSON.
    #[must_use]
    pub fn of_text(text: &str) -> Self {
        let mut values = Vec::from_iter(kalda_json::parse(text).ok());
        if !values.iter().any(Value::is_string) {
            values.push(text.into());
        }
        Self::with(Some(text.to_owned()), values)
    }

    /// What some bytes decode to, if they have a schema.
    #[must_use]
    pub fn of_decoded(json: Option<&str>) -> Self {
        Self::with(None, Vec::from_iter(json.and_then(|json| kalda_json::parse(json).ok())))
    }

    fn with(text: Option<String>, values: Vec<Value>) -> Self {
        let with_text = |value: Value| {
            let json = value.to_string();
            (value, json)
        };
        Self { text, values: values.into_iter().map(with_text).collect() }
    }

    /// As the user has typed it.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// The JSON that it may stand for.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.values.iter().map(|(_, json)| json.as_str())
    }

    /// Whether it stands for any JSON. Bytes without a known schema do not.
    #[must_use]
    pub fn is_json(&self) -> bool {
        !self.values.is_empty()
    }

    /// Whether it is JSON with several parts, which has endless spellings.
    #[must_use]
    pub fn is_structured(&self) -> bool {
        self.values.iter().any(|(value, _)| value.is_object() || value.is_array())
    }

    /// Whether bytes without a schema are this: as text, as JSON in any spacing, or as one of Java's numbers.
    #[must_use]
    pub fn is_plain(&self, bytes: &[u8]) -> bool {
        let Some(text) = self.text() else { return false };
        let may_be_json = bytes.starts_with(b"\"") || self.is_structured();
        bytes == text.as_bytes()
            || may_be_json && plain_json(bytes).is_some_and(|json| self.has(&json))
            || java::number(bytes).is_some_and(|digits| digits == text)
    }

    /// Whether decoded data is this. It is if one of the schemas writes both alike, which fills in defaults.
    ///
    /// # Errors
    /// The data exceeds a limit of the JSON parser.
    pub fn is_decoded<'a>(
        &self,
        found: &str,
        mut schemas: impl Iterator<Item = &'a Schema>,
    ) -> Result<bool, String> {
        let tape = kalda_json::borrow(found).map_err(|error| error.to_string())?;
        let is_alike = |value: &str, schema: &Schema| {
            encode(schema, &[0], value).is_ok_and(|data| encode(schema, &[0], found) == Ok(data))
        };
        Ok(self.has(&tape)
            || schemas.any(|schema| self.values().any(|value| is_alike(value, schema))))
    }

    fn has(&self, found: &Tape<'_>) -> bool {
        self.values.iter().any(|(value, _)| found.root() == *value)
    }
}

/// What a user sees of a key without a schema, as JSON in one spelling. `None` for other text and bytes.
#[must_use]
pub fn shown_json(key: &[u8]) -> Option<String> {
    java::number(key).or_else(|| String::from_utf8(sorted(&plain_json(key)?)).ok())
}

/// The one spelling that stands for all those of a JSON object or array. `None` for other keys.
#[must_use]
pub fn standard_spelling(key: &[u8]) -> Option<Vec<u8>> {
    plain_json(key).filter(|json| json.root().as_str().is_none()).as_ref().map(sorted)
}

fn sorted(json: &Tape<'_>) -> Vec<u8> {
    let mut text = Vec::new();
    json.root().write_sorted(&mut text);
    text
}

/// A string, an array or an object.
fn plain_json(bytes: &[u8]) -> Option<Tape<'_>> {
    let is_compound = matches!(bytes.trim_ascii_start().first(), Some(b'"' | b'[' | b'{'));
    kalda_json::borrow(kalda_json::utf8(bytes).filter(|_| is_compound)?).ok()
}

/// The data of a key in each version of its subject, or why a version does not take it.
#[must_use]
pub fn in_versions(json: &str, versions: &[&Schema]) -> Vec<Result<Vec<u8>, String>> {
    // An older version lacks the fields that a later one has added with a default.
    let shorter = LazyCell::new(|| {
        Vec::from_iter(versions.iter().filter_map(|schema| without_defaults(schema, json)))
    });
    let in_version = |schema: &&Schema| {
        let older = || shorter.iter().find_map(|json| encode(schema, &[0], json).ok());
        encode(schema, &[0], json).or_else(|why| older().ok_or(why))
    };
    versions.iter().map(in_version).collect()
}

/// The data without its schema id. `position` selects a message of Protobuf.
///
/// # Errors
/// The JSON does not fit.
pub fn encode(schema: &Schema, position: &[usize], json: &str) -> Result<Vec<u8>, String> {
    let mut data = Vec::new();
    schema.encode_at(position, json, Style::Readable, &mut data).map(|()| data)
}

/// The reverse of [`encode`].
///
/// # Errors
/// The data does not fit.
pub fn decode(
    schema: &Schema,
    Framed { position, data, .. }: Framed<'_>,
) -> Result<String, String> {
    schema.decode(position, data, Style::Readable)
}

/// An object without the fields that the schema would write alike if they were left out.
fn without_defaults(schema: &Schema, json: &str) -> Option<String> {
    let tape = kalda_json::borrow(json).ok()?;
    let (fields, whole) = (tape.root().as_object()?, encode(schema, &[0], json).ok()?);
    let only = |is_wanted: &dyn Fn(&str) -> bool| {
        let mut text = Vec::new();
        fields.write_only(is_wanted, &mut text);
        String::from_utf8(text).ok()
    };
    only(&|name| {
        let data =
            only(&|other| other != name).and_then(|others| encode(schema, &[0], &others).ok());
        data.as_ref() != Some(&whole)
    })
}
