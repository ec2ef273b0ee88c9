//! What a missing field stands for, and the one spelling of JSON that follows from it. Keys are compared by that spelling.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use kalda_json::{Json, Value};
use kalda_model::Tree as _;

use crate::limits::{DEPTH_MAX, Steps};
use crate::{Parsed, Schema};

/// A schema gives the defaults of no more fields. Its messages share them.
const PARTS_MAX: usize = 100_000;
/// A longer default does not count.
pub(crate) const DEFAULT_BYTES_MAX: usize = 4_096;
/// How often a type that contains itself is followed.
const LEVELS_MAX: usize = 4;

/// The defaults within a value, by their paths. The first version with a field decides its name and its default, so a
/// later one changes nothing about the keys that are stored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Defaults {
    /// That of this value, in its standard spelling.
    own: Option<Vec<u8>>,
    fields: BTreeMap<String, Self>,
    /// The first name of each field that has got another one.
    first_names: BTreeMap<String, String>,
    /// A name that stands for different fields in different versions.
    reused_name: Option<String>,
    identity: Identity,
    /// The numbers of a Protobuf enum, whose names can change.
    symbols: BTreeMap<String, i32>,
    /// Of the elements of an array, and of the values of a map.
    items: Option<Box<Self>>,
}

/// What a renamed field has in common with its earlier versions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum Identity {
    #[default]
    Name,
    /// Of Avro.
    Aliases(Vec<String>),
    /// Of Protobuf.
    Number(u64),
}

/// What a type says about its value, or about one within it.
#[derive(Default)]
pub(crate) struct Part<'a> {
    pub(crate) field: Option<&'a str>,
    pub(crate) identity: Identity,
    /// As readable JSON.
    pub(crate) default: Option<String>,
    /// The index of the type of the value, or of its items.
    pub(crate) inner: Option<usize>,
    pub(crate) symbols: Option<&'a BTreeMap<String, i32>>,
    pub(crate) has_items: bool,
    /// Whether the value can have another type instead of `inner`.
    pub(crate) is_branch: bool,
}

struct Walk<'a> {
    schema: &'a Schema,
    /// The types around the current one.
    path: Vec<usize>,
    parts_left: usize,
    steps: Steps,
}

impl Defaults {
    /// No field has a default.
    pub const NONE: &'static Self = &Self {
        own: None,
        fields: BTreeMap::new(),
        first_names: BTreeMap::new(),
        reused_name: None,
        identity: Identity::Name,
        symbols: BTreeMap::new(),
        items: None,
    };

    /// Adds the defaults of a later version. `position` selects a message of Protobuf.
    pub fn add(&mut self, schema: &Schema, position: &[usize]) {
        let (root, messages) = match &schema.0 {
            Parsed::Avro(schema) => (Some(schema.root()), 1),
            Parsed::Json(schema) => (Some(schema.root()), 1),
            Parsed::Protobuf(schema) => (schema.message_at(position), schema.message_count()),
        };
        let Some(root) = root else { return };
        let parts_left = PARTS_MAX / messages.max(1);
        let mut version = Self::default();
        Walk { schema, path: Vec::new(), parts_left, steps: Steps::default() }
            .visit(root, &mut version);
        self.merge_version(version);
        self.settle();
    }

    /// The defaults within a field.
    pub fn of_field(&mut self, name: &str) -> &mut Self {
        self.fields.entry(name.to_owned()).or_default()
    }

    /// The text that equal values share: sorted fields, none with its default, and one spelling of each number.
    #[must_use]
    pub fn standard(&self, json: Json<'_>) -> Vec<u8> {
        let mut text = Vec::with_capacity(64);
        self.write(json, &mut text);
        text
    }

    /// Gives a value in its standard spelling the names of one `version`, and those of its fields that have a default here.
    pub fn fill(&self, version: &Self, value: &mut Value) {
        match value {
            Value::Object(all) => {
                for name in version.fields.keys() {
                    let first = self.first_name(name);
                    let default = || {
                        let text = self.fields.get(first)?.own.as_deref()?;
                        kalda_json::parse(kalda_json::utf8(text)?).ok()
                    };
                    if let Some(value) = all.swap_remove(first).or_else(default) {
                        all.insert(name.clone(), value);
                    }
                }
                for (name, inner) in all.iter_mut() {
                    self.field(self.first_name(name)).fill(version.field(name), inner);
                }
            }
            Value::Array(all) => {
                all.iter_mut().for_each(|item| self.item().fill(version.item(), item));
            }
            _ => {}
        }
    }

    /// A name, at any level, that a renamed field has left to another field. JSON cannot tell these two apart.
    #[must_use]
    pub fn reused_name(&self) -> Option<&str> {
        let mut inner = self.fields.values().chain(self.items.as_deref());
        self.reused_name.as_deref().or_else(|| inner.find_map(Self::reused_name))
    }

    fn first_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.first_names.get(name).map_or(name, String::as_str)
    }

    fn merge_version(&mut self, mut version: Self) {
        version.symbols.append(&mut self.symbols);
        self.symbols = version.symbols;
        // A Protobuf producer omits the zero of a field without presence, so zero and missing are one value from then on.
        if matches!(version.identity, Identity::Number(_)) {
            self.own = self.own.take().or(version.own);
        }
        // A field that the version still has was not renamed.
        let present =
            BTreeSet::of(version.fields.keys().map(|name| self.first_name(name).to_owned()));
        let numbered = self.fields.iter().filter_map(|(name, field)| match field.identity {
            Identity::Number(number) => Some((number, name.clone())),
            Identity::Name | Identity::Aliases(_) => None,
        });
        let numbered = BTreeMap::of(numbered);
        let mut merged = BTreeSet::new();
        for (name, field) in version.fields {
            let earlier = match &field.identity {
                Identity::Name => Vec::new(),
                Identity::Aliases(all) => all.iter().map(|alias| self.first_name(alias)).collect(),
                Identity::Number(number) => {
                    Vec::from_iter(numbered.get(number).map(String::as_str))
                }
            };
            let own = self.first_name(&name);
            let is_new = self.fields.get(own).is_none_or(|known| known.identity != field.identity);
            let is_taken = |first: &&&str| {
                is_new
                    && **first != own
                    && self.fields.contains_key(**first)
                    && present.contains(**first)
            };
            let taken = earlier.iter().find(is_taken).map(|first| (*first).to_owned());
            let is_free =
                |first: &&str| self.fields.contains_key(*first) && !present.contains(*first);
            if let Some(first) = earlier.into_iter().find(is_free)
                && !self.fields.contains_key(self.first_name(&name))
            {
                self.first_names.insert(name.clone(), first.to_owned());
            }
            let first = self.first_name(&name).to_owned();
            let repeated = merged.replace(first.clone());
            self.reused_name = self.reused_name.take().or(taken).or(repeated);
            match self.fields.entry(first) {
                Entry::Occupied(known) => known.into_mut().merge_version(field),
                Entry::Vacant(free) => _ = free.insert(field),
            }
        }
        if let Some(items) = version.items {
            self.items.get_or_insert_default().merge_version(*items);
        }
    }

    /// Nothing here says which branch a value has, so a field on which they disagree has no default.
    fn merge_branch(&mut self, branch: Self) {
        for (name, field) in branch.fields {
            match self.fields.entry(name) {
                Entry::Occupied(known) => {
                    let known = known.into_mut();
                    known.own.take_if(|own| field.own.as_ref() != Some(own));
                    known.merge_branch(field);
                }
                Entry::Vacant(free) => _ = free.insert(field),
            }
        }
        if let Some(items) = branch.items {
            self.items.get_or_insert_default().merge_branch(*items);
        }
    }

    fn item(&self) -> &Self {
        self.items.as_deref().unwrap_or(Self::NONE)
    }

    fn field(&self, name: &str) -> &Self {
        self.fields.get(name).unwrap_or_else(|| self.item())
    }

    fn write(&self, json: Json<'_>, out: &mut Vec<u8>) {
        match json {
            Json::Object(all) => {
                let named =
                    all.properties().map(|(name, value)| (self.first_name(name), name, value));
                let mut sorted = Vec::from_iter(named);
                sorted.sort_unstable_by_key(|(first, name, _)| (*first, *name));
                out.push(b'{');
                let first = out.len();
                for (name, _, value) in sorted {
                    let start = out.len();
                    out.extend((start > first).then_some(b','));
                    Json::String(name).write(out);
                    out.push(b':');
                    let value_at = out.len();
                    self.field(name).write(value, out);
                    let default = self.fields.get(name).and_then(|field| field.own.as_deref());
                    if default == Some(&out[value_at..]) {
                        out.truncate(start);
                    }
                }
                out.push(b'}');
            }
            Json::Array(all) => {
                out.push(b'[');
                for (index, item) in all.items().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    self.item().write(item, out);
                }
                out.push(b']');
            }
            Json::String(symbol) if let Some(number) = self.symbols.get(symbol) => {
                out.extend(number.to_string().bytes());
            }
            Json::Number(number) if !number.is_plain_integer() => {
                out.extend(number.decimal().to_string().bytes());
            }
            _ => json.write(out),
        }
    }

    /// A default can be a record whose fields have defaults too.
    fn settle(&mut self) {
        self.fields.values_mut().chain(self.items.as_deref_mut()).for_each(Self::settle);
        let own = self.own.take();
        let tape = own.as_deref().and_then(|own| kalda_json::borrow(kalda_json::utf8(own)?).ok());
        self.own = tape.map(|tape| self.standard(tape.root()));
    }
}

impl Walk<'_> {
    fn visit(&mut self, index: usize, here: &mut Defaults) {
        let levels = self.path.iter().filter(|outer| **outer == index).count();
        if levels >= LEVELS_MAX || self.path.len() >= DEPTH_MAX || self.parts_left == 0 {
            return;
        }
        let parts = match &self.schema.0 {
            Parsed::Avro(schema) => schema.parts(index, &mut self.steps),
            Parsed::Json(schema) => schema.parts(index),
            Parsed::Protobuf(schema) => schema.parts(index),
        };
        self.parts_left = self.parts_left.saturating_sub(1 + parts.len());
        self.path.push(index);
        let mut branches = Defaults::default();
        for Part { field, identity, default, inner, symbols, has_items, is_branch } in parts {
            if let Some(inner) = inner.filter(|_| is_branch) {
                let mut branch = Defaults::default();
                self.visit(inner, &mut branch);
                here.own = here.own.take().or(branch.own.take());
                branches.merge_branch(branch);
                continue;
            }
            let value = match field {
                Some(name) => here.of_field(name),
                None => &mut *here,
            };
            if field.is_some() {
                value.identity = identity;
            }
            if let Some(default) = default.filter(|text| text.len() <= DEFAULT_BYTES_MAX) {
                self.parts_left = self.parts_left.saturating_sub(default.len() / 64);
                value.own.get_or_insert(default.into());
            }
            let within = if has_items { value.items.get_or_insert_default() } else { value };
            if let Some(symbols) = symbols.filter(|symbols| symbols.len() <= self.parts_left) {
                self.parts_left -= symbols.len();
                within.symbols.clone_from(symbols);
            }
            if let Some(inner) = inner {
                self.visit(inner, within);
            }
        }
        here.merge_version(branches);
        self.path.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Format;

    fn standard(format: Format, versions: &[&str], json: &str) -> String {
        let mut defaults = Defaults::default();
        for text in versions {
            defaults.add(&Schema::parse(format, text, &[]).unwrap(), &[0]);
        }
        String::from_utf8(defaults.standard(kalda_json::borrow(json).unwrap().root())).unwrap()
    }

    #[test]
    fn the_order_of_fields_and_the_spelling_of_numbers_do_not_count() {
        let json = r#"{"b": [1e0, 2.50, -0], "\u0061": {"y": "1.0", "x": 100.0}}"#;
        assert_eq!(standard(Format::Json, &[], json), r#"{"a":{"x":100,"y":"1.0"},"b":[1,2.5,0]}"#);
    }

    #[test]
    fn each_format_has_defaults_at_each_level() {
        let avro = r#"{"type":"record","name":"K","fields":[{"name":"r","type":"string","default":""},
            {"name":"l","type":{"type":"array","items":"K"},"default":[]},
            {"name":"m","type":{"type":"map","values":["null","K"]},"default":{}}]}"#;
        let protobuf = r#"syntax = "proto3"; message K { string r = 1; repeated K l = 2; map<string, K> m = 3; }"#;
        let json_schema = r##"{"properties":{"r":{"$ref":"#/$defs/r"},"l":{"items":{"$ref":"#"},"default":[]},
            "m":{"additionalProperties":{"anyOf":[{"$ref":"#"}]},"default":{}}},"$defs":{"r":{"default":""}}}"##;
        let json = r#"{"r":"","l":[{"r":"","l":[]},{"r":"x"}],"m":{"r":{"r":"","m":{}}}}"#;
        for (format, text) in
            [(Format::Avro, avro), (Format::Protobuf, protobuf), (Format::Json, json_schema)]
        {
            assert_eq!(standard(format, &[text], json), r#"{"l":[{},{"r":"x"}],"m":{"r":{}}}"#);
        }
    }

    #[test]
    fn the_first_version_with_a_field_decides_its_default() {
        let versions = [
            r#"{"properties":{"n":{"default":{"r":"eu"}}}}"#,
            r#"{"properties":{"n":{"properties":{"r":{"default":"eu"}}}}}"#,
            r#"{"properties":{"n":{"properties":{"r":{"default":"us"},"s":{}}}}}"#,
            r#"{"properties":{"n":{"properties":{"s":{"default":1}}}}}"#,
        ];
        let of = |json| standard(Format::Json, &versions, json);
        assert_eq!([r#"{"n":{"r":"eu"}}"#, r#"{"n":{}}"#].map(of), ["{}", "{}"]);
        assert_eq!(of(r#"{"n":{"r":"us"}}"#), r#"{"n":{"r":"us"}}"#);
        assert_eq!(of(r#"{"n":{"s":1}}"#), r#"{"n":{"s":1}}"#);
    }

    #[test]
    fn branches_that_disagree_give_no_default() {
        let branch =
            |z| format!(r#"{{"properties":{{"y":{{"default":0}},"z":{{"default":{z}}}}}}}"#);
        let text =
            format!(r#"{{"oneOf":[{{"type":"null"}},{},{},{}]}}"#, branch(1), branch(2), branch(1));
        assert_eq!(standard(Format::Json, &[&text], r#"{"y":0,"z":1}"#), r#"{"z":1}"#);
    }

    #[test]
    fn a_renamed_field_keeps_its_first_name() {
        let avro = |field| {
            format!(r#"{{"type":"record","name":"K","fields":[{{"type":"int",{field}}}]}}"#)
        };
        let avro =
            [r#""name":"a""#, r#""name":"b","aliases":["a"]"#, r#""name":"c","aliases":["b"]"#]
                .map(avro);
        let protobuf = ["a", "b", "c"]
            .map(|name| format!("syntax = 'proto3'; message K {{ int32 {name} = 1; }}"));
        for (format, versions) in [(Format::Avro, avro), (Format::Protobuf, protobuf)] {
            let versions = versions.each_ref().map(String::as_str);
            for json in [r#"{"b":7}"#, r#"{"c":7}"#] {
                assert_eq!(standard(format, &versions, json), r#"{"a":7}"#, "{format:?}");
            }
        }
    }

    #[test]
    fn protobuf_is_the_same_with_and_without_the_zeros_that_it_leaves_out() {
        let versions = [
            "syntax = 'proto3'; message K { optional int32 a = 1; E e = 2; repeated E l = 3; } enum E { X = 0; Y = 1; }",
            "syntax = 'proto3'; message K { int32 a = 1; E e = 2; repeated E l = 3; } enum E { UNSET = 0; Z = 1; }",
        ];
        for json in [r#"{"a":0,"e":"X","l":["Y"]}"#, r#"{"e":"UNSET","l":["Z"]}"#, r#"{"l":[1]}"#] {
            assert_eq!(standard(Format::Protobuf, &versions, json), r#"{"l":[1]}"#);
        }
    }

    #[test]
    fn a_name_that_goes_to_another_field_is_noticed() {
        let reused = |versions: &[&str]| {
            let mut defaults = Defaults::default();
            for fields in versions {
                let text =
                    format!("syntax = 'proto3'; message K {{ N n = 1; }} message N {{ {fields} }}");
                defaults.add(&Schema::parse(Format::Protobuf, &text, &[]).unwrap(), &[0]);
            }
            defaults.reused_name().map(str::to_owned)
        };
        let (first, renamed, both) =
            ("int32 id = 1;", "int32 old = 1;", "int32 old = 1; int32 id = 2;");
        let swapped = "int32 id = 1; int32 old = 2;";
        for versions in [&[first, both][..], &[first, renamed, both], &[both, swapped]] {
            assert!(reused(versions).is_some(), "{versions:?}");
        }
        for versions in
            [&[first, renamed, first][..], &[first, swapped, swapped], &[first, "int32 id = 2;"]]
        {
            assert_eq!(reused(versions), None, "{versions:?}");
        }
    }

    #[test]
    fn an_optional_zero_of_protobuf_is_a_value() {
        let text =
            r#"syntax = "proto3"; message K { optional int32 a = 1; int64 b = 2; K c = 3; }"#;
        let json = r#"{"a":0,"b":0,"c":{"b":0}}"#;
        assert_eq!(standard(Format::Protobuf, &[text], json), r#"{"a":0,"c":{}}"#);
    }
}
