//! When a record has the key that a user names. Terms, searches by key, erasures and tables all decide it by the
//! standard spelling of [`Defaults`].

use std::sync::Arc;

use kalda_json::{Json, Tape, Value};
use kalda_schemas::{Defaults, Form, Schema, Style};

use crate::java;

/// A key, or a value, as a user sees it.
#[derive(Clone, Debug, Default)]
pub struct Named {
    /// `None` if the user has given bytes.
    text: Option<String>,
    /// The JSON that it may stand for. `42` is a number or a string.
    values: Vec<Value>,
}

/// A [`Named`] among the versions of a subject.
#[derive(Clone, Debug)]
pub struct Sought {
    named: Named,
    /// The first one is also that of JSON without a named type.
    types: Vec<KeyType>,
    /// The oldest version first.
    messages: Vec<Message>,
}

/// The versions of one Avro record or Protobuf message.
#[derive(Clone, Debug, Default)]
struct KeyType {
    /// Without their namespaces. An alias gives a type another name.
    names: Vec<String>,
    defaults: Defaults,
    /// The standard spellings of what the user has given.
    given: Vec<Vec<u8>>,
    /// Those of what a producer makes of it, if no version takes it as it is: a `long` makes 7 of `"7"`.
    converted: Vec<Vec<u8>>,
}

/// A type in one version.
#[derive(Clone, Debug)]
struct Message {
    version: usize,
    schema: Arc<Schema>,
    position: Vec<usize>,
    /// Its index in [`Sought::types`].
    key_type: usize,
}

/// The data of a key in one version, without the schema id.
#[derive(Debug)]
pub struct Encoding {
    /// Its index among the versions.
    pub version: usize,
    /// Whether it is a Protobuf message other than the first.
    pub is_later_message: bool,
    /// What follows the schema id.
    pub data: Vec<u8>,
}

impl Named {
    /// Text, a number or JSON.
    #[must_use]
    pub fn of_text(text: &str) -> Self {
        let tape = kalda_json::borrow(text).ok();
        let json = tape.iter().flat_map(|tape| [tape.root(), payload(tape.root())]);
        let mut values = Vec::from_iter(json.map(Value::from));
        values.dedup();
        if !values.iter().any(Value::is_string) {
            values.push(text.into());
        }
        Self { text: Some(text.to_owned()), values }
    }

    /// What some bytes decode to, if they have a schema.
    #[must_use]
    pub fn of_decoded(json: Option<&str>) -> Self {
        let values = Vec::from_iter(json.and_then(|json| kalda_json::parse(json).ok()));
        Self { text: None, values }
    }

    /// As the user has typed it.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// The JSON that it may stand for. Bytes without a known schema have none.
    #[must_use]
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Whether it is JSON with several parts, which has endless spellings.
    #[must_use]
    pub fn is_structured(&self) -> bool {
        self.values.iter().any(|value| value.is_object() || value.is_array())
    }

    /// What it means among these versions, the oldest first.
    #[must_use]
    pub fn among<'a>(&self, versions: impl IntoIterator<Item = &'a Arc<Schema>>) -> Sought {
        let (named, types) = (self.clone(), vec![KeyType::default()]);
        let mut sought = Sought { named, types, messages: Vec::new() };
        (0..).zip(versions).for_each(|(version, schema)| sought.add_version(version, schema));
        self.values.iter().for_each(|value| sought.add_value(value));
        sought
    }

    /// The same for a record whose `own` schema may belong to another subject.
    #[must_use]
    pub fn among_with(&self, versions: &[Arc<Schema>], own: Option<&Arc<Schema>>) -> Sought {
        let text = |schema: &Arc<Schema>| schema.print(Form::Canonical);
        let is_foreign = |own: &&Arc<Schema>| versions.iter().all(|known| text(known) != text(own));
        self.among(versions.iter().chain(own.filter(is_foreign)))
    }

    /// Whether bytes without a schema are this text, or one of Java's numbers with these digits.
    pub(crate) fn is_text_of(&self, bytes: &[u8]) -> bool {
        self.text().is_some_and(|text| {
            bytes == text.as_bytes() || java::number(bytes).is_some_and(|digits| digits == text)
        })
    }

    /// The JSON of bytes without a schema, if it can be this.
    pub(crate) fn json_of<'a>(&self, bytes: &'a [u8]) -> Option<Tape<'a>> {
        let may_be = self.text.is_some() && (bytes.starts_with(b"\"") || self.is_structured());
        may_be.then(|| plain_json(bytes))?
    }

    /// Whether the JSON is this, whatever the schemas say.
    pub(crate) fn equals(&self, found: Json<'_>) -> bool {
        self.values.iter().any(|value| found == *value)
    }

    /// Whether the JSON differs from this only in the fields that it has, so that defaults decide.
    pub(crate) fn overlaps(&self, found: Json<'_>) -> bool {
        self.values.iter().any(|value| overlap(value, found))
    }
}

fn overlap(value: &Value, found: Json<'_>) -> bool {
    match (value, found) {
        (Value::Object(own), Json::Object(found)) => found
            .properties()
            .all(|(name, found)| own.get(name).is_none_or(|own| overlap(own, found))),
        (Value::Array(own), Json::Array(found)) => {
            own.len() == found.items().len()
                && own.iter().zip(found.items()).all(|(own, found)| overlap(own, found))
        }
        _ => found == *value,
    }
}

impl Sought {
    /// What the user has given.
    #[must_use]
    pub fn named(&self) -> &Named {
        &self.named
    }

    /// Whether bytes without a schema are this: as text, as JSON in any spelling, or as one of Java's numbers.
    #[must_use]
    pub fn is_plain(&self, bytes: &[u8]) -> bool {
        self.named.is_text_of(bytes)
            || self.named.json_of(bytes).is_some_and(|json| self.is("", payload(json.root())))
    }

    /// Whether decoded data is this. `type_name` is that of [`Schema::type_name`].
    #[must_use]
    pub fn is(&self, type_name: &str, found: Json<'_>) -> bool {
        let key_type = &self.types[self.type_of(type_name).unwrap_or(0)];
        let spelling = key_type.defaults.standard(found);
        key_type.given.contains(&spelling)
            || !type_name.is_empty() && key_type.converted.contains(&spelling)
    }

    /// Its data in each version that keeps it. A `float` that rounds it would make another key of it.
    ///
    /// # Errors
    /// There are versions, and none takes it. The text says why for the oldest.
    pub fn encodings(&self) -> Result<Vec<Encoding>, String> {
        let mut all = Vec::new();
        for message in &self.messages {
            let KeyType { given, converted, .. } = &self.types[message.key_type];
            let others = converted.iter().filter_map(|spelling| parse(spelling));
            for value in self.named.values.iter().cloned().chain(others) {
                let written = self.written(message, &value).into_iter();
                let kept =
                    written.filter(|(_, own)| given.contains(own) || converted.contains(own));
                all.extend(kept.map(|(data, _)| Encoding {
                    version: message.version,
                    is_later_message: message.position != [0],
                    data,
                }));
            }
        }
        let first = self.messages.first().zip(self.named.values.first());
        match first.and_then(|(message, value)| message.encode(value).err()) {
            Some(why) if all.is_empty() => Err(why),
            _ => Ok(all),
        }
    }

    /// A name that stands for different fields in different versions, if the key has fields.
    #[must_use]
    pub fn reused_name(&self) -> Option<&str> {
        let name = self.types.iter().find_map(|key_type| key_type.defaults.reused_name());
        name.filter(|_| self.named.is_structured())
    }

    fn type_of(&self, name: &str) -> Option<usize> {
        let name = short(name);
        let is_it = |key_type: &KeyType| key_type.names.iter().any(|known| known == name);
        if name.is_empty() { Some(0) } else { self.types.iter().position(is_it) }
    }

    fn add_version(&mut self, version: usize, schema: &Arc<Schema>) {
        for (name, position) in schema.messages() {
            let mut names = [name].into_iter().chain(schema.aliases().iter().map(String::as_str));
            let known = names.find_map(|name| self.type_of(name));
            let first = self.types[0].names.is_empty().then_some(0);
            let key_type = known.or(first).unwrap_or(self.types.len());
            self.types.resize_with(self.types.len().max(key_type + 1), KeyType::default);
            if self.type_of(name).is_none() {
                self.types[key_type].names.push(short(name).to_owned());
            }
            self.types[key_type].defaults.add(schema, &position);
            self.messages.push(Message { version, schema: Arc::clone(schema), position, key_type });
        }
    }

    fn add_value(&mut self, value: &Value) {
        let tape = Tape::from(value);
        let given = self.types.iter().map(|key_type| key_type.defaults.standard(tape.root()));
        let given = Vec::from_iter(given);
        let (mut converted, mut is_kept) = (vec![None; given.len()], false);
        for message in &self.messages {
            let written = self.written(message, value);
            is_kept |= written.iter().any(|(_, spelling)| *spelling == given[message.key_type]);
            // Types grow wider, so the newest version loses least.
            if let Some((_, spelling)) = written.into_iter().next() {
                converted[message.key_type] = Some(spelling);
            }
        }
        for ((key_type, given), converted) in self.types.iter_mut().zip(given).zip(converted) {
            key_type.given.push(given);
            key_type.converted.extend(converted.filter(|_| !is_kept));
        }
    }

    /// The data for a value with the first defaults, as it is, and without defaults, each with the standard spelling of
    /// what a consumer reads.
    fn written(&self, message: &Message, value: &Value) -> Vec<(Vec<u8>, Vec<u8>)> {
        let defaults = &self.types[message.key_type].defaults;
        let bare = parse(&defaults.standard(Tape::from(value).root()));
        let filled = bare.clone().map(|mut filled| {
            let mut fields = Defaults::default();
            fields.add(&message.schema, &message.position);
            defaults.fill(&fields, &mut filled);
            filled
        });
        let write = |value: &Value| {
            let data = message.encode(value).ok()?;
            let read = message.schema.show(None, &data).ok()?;
            Some((data, defaults.standard(kalda_json::borrow(&read).ok()?.root())))
        };
        filled.iter().chain([value]).chain(&bare).filter_map(write).collect()
    }
}

impl Message {
    fn encode(&self, value: &Value) -> Result<Vec<u8>, String> {
        let (json, mut data) = (value.to_string(), Vec::new());
        self.schema.encode_at(&self.position, &json, Style::Readable, &mut data).map(|()| data)
    }
}

/// Without its namespace, which a compatible version may change.
fn short(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

fn parse(json: &[u8]) -> Option<Value> {
    kalda_json::parse(kalda_json::utf8(json)?).ok()
}

/// What a user sees of a key without a schema, as JSON with sorted fields. `None` for other text and bytes.
#[must_use]
pub fn shown_json(key: &[u8]) -> Option<String> {
    java::number(key).or_else(|| {
        let mut text = Vec::new();
        plain_json(key)?.root().write_sorted(&mut text);
        String::from_utf8(text).ok()
    })
}

/// The one spelling that stands for all those of a JSON object or array. `None` for other keys.
#[must_use]
pub fn standard_spelling(key: &[u8]) -> Option<Vec<u8>> {
    let json = plain_json(key).filter(|json| json.root().as_str().is_none())?;
    Some(Defaults::NONE.standard(payload(json.root())))
}

/// What the JSON of equal keys has in common: its standard spelling, or the text of a string.
#[must_use]
pub fn standard_name(json: &[u8], defaults: &Defaults) -> Option<Vec<u8>> {
    let tape = kalda_json::borrow(kalda_json::utf8(json)?).ok()?;
    Some(tape.root().as_str().map_or_else(|| defaults.standard(payload(tape.root())), Vec::from))
}

/// The fields of a key that Connect's `JsonConverter` has written with its schema, or else the whole JSON.
pub(crate) fn payload(json: Json<'_>) -> Json<'_> {
    let has_two = json.as_object().is_some_and(|fields| fields.properties().len() == 2);
    let kind = || json.get("schema")?.get("type")?.as_str();
    let payload = (has_two && kind() == Some("struct")).then(|| json.get("payload")).flatten();
    payload.filter(|payload| payload.as_object().is_some()).unwrap_or(json)
}

/// A string, an array or an object.
fn plain_json(bytes: &[u8]) -> Option<Tape<'_>> {
    let is_compound = matches!(bytes.trim_ascii_start().first(), Some(b'"' | b'[' | b'{'));
    kalda_json::borrow(kalda_json::utf8(bytes).filter(|_| is_compound)?).ok()
}

#[cfg(test)]
mod tests {
    use kalda_schemas::Format;

    use super::*;

    fn with_id(kind: &str, region: &str) -> Arc<Schema> {
        let region = format!(r#"{{"name":"region","type":"string","default":"{region}"}}"#);
        let text = format!(
            r#"{{"type":"record","name":"K","fields":[{{"name":"id","type":{kind}}},{region}]}}"#
        );
        Schema::parse(Format::Avro, &text, &[]).unwrap().into()
    }

    fn is(sought: &Sought, type_name: &str, stored: &str) -> bool {
        sought.is(type_name, kalda_json::borrow(stored).unwrap().root())
    }

    fn of_id(typed: &str, versions: &[Arc<Schema>]) -> Sought {
        Named::of_text(&format!(r#"{{"id":{typed}}}"#)).among(versions)
    }

    fn is_found(typed: &str, stored: &str, versions: &[Arc<Schema>]) -> bool {
        is(&of_id(typed, versions), "K", &format!(r#"{{"id":{stored},"region":"eu"}}"#))
    }

    #[test]
    fn a_version_that_loses_digits_does_not_join_two_keys() {
        for (old, new, one, other) in [
            (r#""long""#, r#"["long","string"]"#, r#""007""#, r#""7""#),
            (r#""float""#, r#""double""#, "16777217", "16777216"),
            (r#""long""#, r#""double""#, "9007199254740993", "9007199254740992"),
        ] {
            let versions = [with_id(old, "eu"), with_id(new, "eu")];
            assert!(is_found(one, one, &versions) && is_found(other, other, &versions), "{new}");
            assert!(!is_found(one, other, &versions) && !is_found(other, one, &versions), "{new}");
            let encodings = of_id(one, &versions).encodings().unwrap();
            assert!(!encodings.is_empty(), "{new}");
            assert!(encodings.iter().all(|it| it.version == encodings[0].version), "{new}");
        }
    }

    #[test]
    fn a_typed_key_is_converted_if_no_version_takes_it_as_it_is() {
        assert!(is_found(r#""007""#, "7", &[with_id(r#""long""#, "eu")]));
        let text = r#"syntax = "proto3"; message K { int64 id = 1; } message L { string id = 1; }"#;
        let sought =
            of_id(r#""007""#, &[Schema::parse(Format::Protobuf, text, &[]).unwrap().into()]);
        assert!(is(&sought, "L", r#"{"id":"007"}"#));
        assert!(!is(&sought, "L", r#"{"id":"7"}"#) && !is(&sought, "K", r#"{"id":7}"#));
    }

    #[test]
    fn the_order_of_a_map_does_not_count() {
        let versions = [with_id(r#"{"type":"map","values":"int"}"#, "eu")];
        assert!(is_found(r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, &versions));
        assert!(!is_found(r#"{"a":1,"b":2}"#, r#"{"b":1,"a":2}"#, &versions));
    }

    #[test]
    fn a_key_is_encoded_under_each_name_of_its_field() {
        let parse = |name| format!("syntax = 'proto3'; message K {{ int32 {name} = 1; }}");
        let versions = ["id", "key"]
            .map(|name| Schema::parse(Format::Protobuf, &parse(name), &[]).unwrap().into());
        for typed in [r#"{"id":7}"#, r#"{"key":7}"#] {
            let encodings = Named::of_text(typed).among(&versions).encodings().unwrap();
            assert!(encodings.iter().all(|it| it.data == b"\0\x08\x07"), "{encodings:?}");
            assert!([0, 1].iter().all(|version| encodings.iter().any(|it| it.version == *version)));
        }
    }

    #[test]
    fn a_key_of_connect_is_its_payload() {
        let key = |kind: &str, id: i32| {
            format!(
                r#"{{"payload":{{"id":{id}}},"schema":{{"type":"struct","fields":[{{"field":"id","type":"{kind}"}}]}}}}"#
            )
        };
        for typed in [r#"{"id":7}"#.to_owned(), key("int32", 7)] {
            let sought = Named::of_text(&typed).among(&[]);
            assert!(sought.is_plain(key("int64", 7).as_bytes()), "{typed}");
            assert!(!sought.is_plain(key("int32", 8).as_bytes()), "{typed}");
        }
        let name = standard_name(key("int64", 7).as_bytes(), Defaults::NONE);
        assert_eq!(name.as_deref(), Some(&br#"{"id":7}"#[..]));
    }

    #[test]
    fn a_missing_field_has_its_first_default_in_all_versions() {
        let versions = [with_id(r#""long""#, "eu"), with_id(r#""long""#, "us")];
        for typed in ["1", r#""1""#] {
            let sought = of_id(typed, &versions);
            assert!(is(&sought, "K", r#"{"id":1,"region":"eu"}"#));
            assert!(!is(&sought, "K", r#"{"id":1,"region":"us"}"#));
            let encodings = sought.encodings().unwrap();
            assert!(encodings.iter().all(|it| it.data == b"\x02\x04eu"), "{encodings:?}");
            assert!(encodings.iter().any(|it| it.version == 1));
        }
    }
}
