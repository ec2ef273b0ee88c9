//! When a record has the key that a user names. Terms, searches by key, erasures and tables all decide it here.

use std::cell::LazyCell;

use kalda_json::{Json, Tape, Value};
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

    /// Whether decoded data is this. It is if both read alike after one of the schemas has filled in its defaults.
    ///
    /// # Errors
    /// The data exceeds a limit of the JSON parser.
    pub fn is_decoded(&self, found: &str, schemas: &[&Schema]) -> Result<bool, String> {
        let tape = kalda_json::borrow(found).map_err(|error| error.to_string())?;
        let is_alike = |value: &str, schema: &Schema| {
            let (own, other) =
                (encode(schema, &[0], value).ok()?, encode(schema, &[0], found).ok()?);
            // Equal data can differ in the order of a map. This rules out most records without decoding them.
            let sum = |data: &[u8]| data.iter().map(|byte| u64::from(*byte)).sum::<u64>();
            (own.len() == other.len() && sum(&own) == sum(&other)).then_some(())?;
            let read = |data: &[u8]| {
                kalda_json::parse(&schema.decode(None, data, Style::Readable).ok()?).ok()
            };
            (read(&own)? == read(&other)? && keeps(schema, &other, found)).then_some(())?;
            // What a user types may need a conversion, unless another version takes it as it is.
            let is_kept_by =
                |it: &&Schema| encode(it, &[0], value).is_ok_and(|data| keeps(it, &data, value));
            Some(is_kept_by(&schema) || !schemas.iter().any(is_kept_by))
        };
        let is_found =
            |value: &str| schemas.iter().any(|schema| is_alike(value, schema) == Some(true));
        Ok(self.has(&tape) || self.values().any(is_found))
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
    let mut all = Vec::from_iter(versions.iter().map(in_version));
    let is_kept = |(schema, data): (&&Schema, &Result<Vec<u8>, String>)| {
        data.as_ref().is_ok_and(|data| keeps(schema, data, json))
    };
    let kept = Vec::from_iter(versions.iter().zip(&all).map(is_kept));
    if kept.contains(&true) {
        for (data, _) in all.iter_mut().zip(kept).filter(|(data, is_kept)| data.is_ok() && !is_kept)
        {
            *data = Err("this version would make another key of it".to_owned());
        }
    }
    all
}

/// Whether the data still has the values of the JSON. An `int` makes 7 of `"007"`, and a `float` rounds.
fn keeps(schema: &Schema, data: &[u8], json: &str) -> bool {
    let Ok(read) = schema.decode(None, data, Style::Readable) else { return false };
    let tapes = kalda_json::borrow(json).ok().zip(kalda_json::borrow(&read).ok());
    tapes.is_some_and(|(given, read)| has_same_values(given.root(), read.root()))
}

/// A field that only one has is a default. Protobuf prints its integers of 64 bits as strings.
fn has_same_values(given: Json<'_>, read: Json<'_>) -> bool {
    match (given, read) {
        (Json::Object(given), Json::Object(read)) => given
            .properties()
            .all(|(name, given)| read.get(name).is_none_or(|read| has_same_values(given, read))),
        (Json::Array(given), Json::Array(read)) => {
            given.items().zip(read.items()).all(|(given, read)| has_same_values(given, read))
        }
        (Json::Number(number), Json::String(text)) | (Json::String(text), Json::Number(number)) => {
            number.as_str() == text
        }
        (Json::Number(given), Json::Number(read)) => given == read,
        (Json::String(given), Json::String(read)) => given == read,
        _ => given.to_string() == read.to_string(),
    }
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

#[cfg(test)]
mod tests {
    use kalda_schemas::Format;

    use super::*;

    fn with_id(kind: &str) -> Schema {
        let region = r#"{"name":"region","type":"string","default":"eu"}"#;
        let text = format!(
            r#"{{"type":"record","name":"K","fields":[{{"name":"id","type":{kind}}},{region}]}}"#
        );
        Schema::parse(Format::Avro, &text, &[]).unwrap()
    }

    fn is_found(typed: &str, stored: &str, versions: &[&Schema]) -> bool {
        let named = Named::of_text(&format!(r#"{{"id":{typed}}}"#));
        named.is_decoded(&format!(r#"{{"id":{stored},"region":"eu"}}"#), versions).unwrap()
    }

    #[test]
    fn a_version_that_loses_digits_does_not_join_two_keys() {
        for (old, new, one, other) in [
            (r#""long""#, r#"["long","string"]"#, r#""007""#, r#""7""#),
            (r#""float""#, r#""double""#, "16777217", "16777216"),
            (r#""long""#, r#""double""#, "9007199254740993", "9007199254740992"),
        ] {
            let versions = [&with_id(old), &with_id(new)];
            assert!(is_found(one, one, &versions) && is_found(other, other, &versions), "{new}");
            assert!(!is_found(one, other, &versions) && !is_found(other, one, &versions), "{new}");
            let encoded = in_versions(&format!(r#"{{"id":{one}}}"#), &versions);
            assert_eq!(encoded.iter().flatten().count(), 1, "{new}");
        }
    }

    #[test]
    fn a_typed_key_is_converted_if_no_version_takes_it_as_it_is() {
        assert!(is_found(r#""007""#, "7", &[&with_id(r#""long""#)]));
    }

    #[test]
    fn the_order_of_a_map_does_not_count() {
        let versions = [&with_id(r#"{"type":"map","values":"int"}"#)];
        assert!(is_found(r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, &versions));
        assert!(!is_found(r#"{"a":1,"b":2}"#, r#"{"b":1,"a":2}"#, &versions));
    }
}
