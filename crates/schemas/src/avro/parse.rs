//! Reads the JSON of an Avro schema. Like Java's library, it accepts comments, a type that is used before its
//! definition, and a definition that is repeated.

use std::collections::{BTreeMap, BTreeSet};

use kalda_json::Value;

use super::{Avro, Field, Kind, Notes, Type, defaults, split};
use crate::{Import, json, limits};

/// The attributes that are no properties.
const OF_TYPES: &[&str] = &[
    "aliases",
    "doc",
    "fields",
    "items",
    "name",
    "namespace",
    "size",
    "symbols",
    "type",
    "values",
];
const OF_FIELDS: &[&str] = &["aliases", "default", "doc", "name", "order", "type"];

impl Avro {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        let imported: Vec<_> = imports.iter().map(|it| read(it.text)).collect::<Result<_, _>>()?;
        let (own, mut parser) = (read(text)?, Parser::default());
        for (import, schema) in imports.iter().zip(&imported) {
            parser.file(schema).map_err(json::at(import.name))?;
        }
        let root = parser.file(&own)?;
        let Parser { types, first_own, flaw, .. } = parser;
        let flaw = flaw.or_else(|| defaults::first_flaw(&types, first_own));
        Ok(Self { types, root, first_own, flaw })
    }

    /// The full names of the types that a schema uses and does not define.
    pub(crate) fn needs(text: &str) -> Result<Vec<String>, String> {
        let own = read(text)?;
        let mut parser = Parser { unknown: Some(BTreeSet::new()), ..Parser::default() };
        parser.file(&own)?;
        Ok(parser.unknown.into_iter().flatten().collect())
    }

    pub(crate) fn top_names(text: &str) -> Vec<String> {
        let own = read(text).unwrap_or_default();
        let top = own.as_array().map_or(std::slice::from_ref(&own), Vec::as_slice);
        top.iter().filter_map(|it| definition(it, "")).collect()
    }
}

pub(crate) fn read(text: &str) -> Result<Value, String> {
    json::parse(text).or_else(|error| json::parse(&without_comments(text).ok_or(error)?))
}

/// `None` if the text has no comment, or one without an end.
fn without_comments(text: &str) -> Option<String> {
    let (mut kept, mut rest, mut is_in_string) = (String::new(), text, false);
    while let Some(next) = rest.chars().next() {
        let mut len = next.len_utf8();
        match (next, is_in_string) {
            ('"', _) => is_in_string = !is_in_string,
            ('\\', true) => len += rest[1..].chars().next()?.len_utf8(),
            ('/', false) => {
                rest = match rest.split_at_checked(2)? {
                    ("/*", comment) => comment.split_once("*/")?.1,
                    ("//", comment) => comment.split_once(['\n', '\r']).map_or("", |it| it.1),
                    _ => return None,
                };
                kept.push(' ');
                continue;
            }
            _ => {}
        }
        kept.push_str(&rest[..len]);
        rest = &rest[len..];
    }
    (kept.len() < text.len()).then_some(kept)
}

#[derive(Default)]
struct Parser<'a> {
    types: Vec<Type>,
    /// The first definition of each name in the current file, with the namespace around it.
    definitions: BTreeMap<String, (&'a Value, String)>,
    /// How many types are being read. Types that are used before their definition nest deeper than their JSON.
    depth: usize,
    /// Records, enums and fixed types by their full names.
    names: BTreeMap<String, usize>,
    /// The first type of the current file.
    first_own: usize,
    /// The number of types, their uses and their aliases.
    parts: usize,
    /// If it is set, it collects the names of unknown types, which are no error then.
    unknown: Option<BTreeSet<String>>,
    flaw: Option<String>,
}

impl<'a> Parser<'a> {
    fn file(&mut self, schema: &'a Value) -> Result<usize, String> {
        (self.first_own, self.flaw) = (self.types.len(), None);
        self.definitions.clear();
        self.find_definitions(schema, "")?;
        self.add(schema, "")
    }

    fn find_definitions(&mut self, schema: &'a Value, outer: &str) -> Result<(), String> {
        let name = definition(schema, outer);
        if let Some(name) = &name {
            limits::check_parts(self.definitions.len())?;
            self.definitions.entry(name.clone()).or_insert_with(|| (schema, outer.to_owned()));
        }
        let namespace = name.as_deref().map_or(outer, |name| split(name).0);
        let inner: Vec<_> = match (schema, schema["type"].as_str()) {
            (Value::Array(branches), _) => branches.iter().collect(),
            (_, Some("record" | "error")) => {
                schema["fields"].as_array().into_iter().flatten().map(|it| &it["type"]).collect()
            }
            (_, Some("array")) => vec![&schema["items"]],
            (_, Some("map")) => vec![&schema["values"]],
            _ => Vec::new(),
        };
        inner.into_iter().try_for_each(|it| self.find_definitions(it, namespace))
    }

    fn push(&mut self, kind: Kind, notes: Notes) -> usize {
        self.types.push(Type { kind, full_name: None, is_error: false, notes });
        self.types.len() - 1
    }

    fn count(&mut self, parts: usize) -> Result<(), String> {
        self.parts += parts;
        limits::check_parts(self.parts)
    }

    fn add(&mut self, schema: &Value, namespace: &str) -> Result<usize, String> {
        self.count(1)?;
        self.depth += 1;
        limits::check_depth(self.depth)?;
        let index = self.add_kind(schema, namespace);
        self.depth -= 1;
        index
    }

    fn add_kind(&mut self, schema: &Value, namespace: &str) -> Result<usize, String> {
        let word = match (schema, &schema["type"]) {
            (Value::Array(branches), _) => return self.union(branches, namespace),
            (Value::String(word), _) | (_, Value::String(word)) => word.as_str(),
            (_, inner @ (Value::Object(_) | Value::Array(_))) => {
                self.flaw.get_or_insert_with(|| json::expected("the name of a type", inner));
                return self.add(inner, namespace);
            }
            _ => return Err(json::expected("a type", schema)),
        };
        let kind = match (word, schema.is_object()) {
            ("array", true) => {
                Kind::Array(self.add(&schema["items"], namespace).map_err(json::at("items"))?)
            }
            ("map", true) => {
                Kind::Map(self.add(&schema["values"], namespace).map_err(json::at("values"))?)
            }
            ("record" | "error" | "enum" | "fixed", true) => return self.define(schema, namespace),
            _ => match Kind::primitive(word) {
                Some(kind) => kind,
                None => return self.named(word, namespace),
            },
        };
        let properties = notes(schema, OF_TYPES)?.properties;
        Ok(self.push(kind, Notes { properties, ..Notes::default() }))
    }

    fn named(&mut self, name: &str, namespace: &str) -> Result<usize, String> {
        let meanings = [&*full(name, namespace), name];
        if let Some(index) = meanings.iter().find_map(|it| self.names.get(*it)) {
            return Ok(*index);
        }
        match meanings.iter().find_map(|it| self.definitions.get(*it)).cloned() {
            Some((later, outer)) => self.define(later, &outer),
            None if name == "object" => {
                Err("the type object is unknown; a JSON Schema needs the schemaType JSON"
                    .to_owned())
            }
            None => {
                let unknown = || format!("the type {} is unknown", json::shortened(name));
                self.unknown.as_mut().ok_or_else(unknown)?.insert(meanings[0].to_owned());
                Ok(self.push(Kind::Null, Notes::default()))
            }
        }
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Result<usize, String> {
        let indexes: Vec<_> =
            branches.iter().map(|it| self.add(it, namespace)).collect::<Result<_, _>>()?;
        if branches.iter().any(Value::is_array) {
            self.flaw.get_or_insert_with(|| "a union contains a union".to_owned());
        }
        let mut seen = BTreeSet::new();
        if let Some(twice) =
            indexes.iter().map(|it| self.types[*it].name()).find(|it| !seen.insert(*it))
        {
            self.flaw.get_or_insert_with(|| format!("a union contains {twice} twice"));
        }
        Ok(self.push(Kind::Union(indexes), Notes::default()))
    }

    fn define(&mut self, schema: &Value, outer: &str) -> Result<usize, String> {
        let name = defined_name(schema, outer)?;
        if let Some(&index) = self.names.get(&name).filter(|it| **it >= self.first_own)
            && self.definitions.get(&name).is_some_and(|first| first.0 == schema)
        {
            return Ok(index);
        }
        // Java's library did not check namespaces before 1.12, and many have a hyphen.
        let (namespace, simple) = split(&name);
        self.check_names(&mut [simple].into_iter())?;
        let mut notes = notes(schema, OF_TYPES)?;
        self.count(notes.aliases.len())?;
        notes.aliases.iter_mut().for_each(|alias| *alias = full(alias, namespace));
        let index = self.push(Kind::Null, notes);
        // Before the fields, which can contain the record itself.
        self.types[index].full_name = Some(name.clone());
        self.types[index].is_error = schema["type"] == "error";
        let before = self.names.insert(name.clone(), index);
        if before.is_some_and(|it| it >= self.first_own) || Kind::primitive(&name).is_some() {
            self.flaw.get_or_insert_with(|| format!("the type {name} is defined twice"));
        }
        self.types[index].kind = match schema["type"].as_str() {
            Some("fixed") => {
                let size = schema["size"].to::<u64>().and_then(|size| i32::try_from(size).ok());
                Kind::Fixed(size.ok_or("a fixed type has no size")? as usize)
            }
            Some("enum") => {
                self.types[index].notes.properties.shift_remove("default");
                self.enumeration(schema)?
            }
            _ => {
                let fields = schema["fields"].as_array().ok_or("a record has no fields")?;
                let fields: Vec<_> =
                    fields.iter().map(|it| self.field(it, namespace)).collect::<Result<_, _>>()?;
                self.check_names(&mut fields.iter().map(|field| field.name.as_str()))?;
                Kind::Record(fields)
            }
        };
        Ok(index)
    }

    fn enumeration(&mut self, schema: &Value) -> Result<Kind, String> {
        let symbols = texts(&schema["symbols"]).map_err(json::at("symbols"))?;
        self.check_names(&mut symbols.iter().map(String::as_str))?;
        let default = schema["default"].as_str().map(str::to_owned);
        if default.as_ref().is_some_and(|it| !symbols.contains(it)) {
            self.flaw
                .get_or_insert_with(|| "the default of an enum is none of its symbols".to_owned());
        }
        Ok(Kind::Enum { symbols, default })
    }

    fn field(&mut self, field: &Value, namespace: &str) -> Result<Field, String> {
        let name = field["name"].as_str().ok_or("a field has no name")?;
        let order = field["order"].as_str().map(str::to_lowercase).filter(|it| it != "ascending");
        if !matches!(order.as_deref(), None | Some("descending" | "ignore")) {
            self.flaw.get_or_insert_with(|| json::expected("an order", &field["order"]));
        }
        Ok(Field {
            name: name.to_owned(),
            index: self.add(&field["type"], namespace).map_err(json::at(name))?,
            default: field.get("default").cloned(),
            order,
            notes: notes(field, OF_FIELDS)?,
        })
    }

    fn check_names(&mut self, names: &mut dyn Iterator<Item = &str>) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for name in names {
            limits::check_name(name)?;
            let begins_well = name.starts_with(|it: char| it.is_alphabetic() || it == '_');
            if !begins_well || !name.chars().all(|it| it.is_alphanumeric() || it == '_') {
                self.flaw.get_or_insert_with(|| format!("{name:?} is not a valid name"));
            }
            if !seen.insert(name) {
                self.flaw.get_or_insert_with(|| format!("the name {name} is used twice"));
            }
        }
        Ok(())
    }
}

/// The full name of the type that a schema defines, if it does.
fn definition(schema: &Value, outer: &str) -> Option<String> {
    match schema["type"].as_str() {
        Some("record" | "error" | "enum" | "fixed") => defined_name(schema, outer).ok(),
        _ => None,
    }
}

fn defined_name(schema: &Value, outer: &str) -> Result<String, String> {
    let name = schema["name"].as_str().ok_or("a type has no name")?;
    let name = full(name, schema["namespace"].as_str().unwrap_or(outer));
    limits::check_name(&name).map(|()| name)
}

fn notes(object: &Value, reserved: &[&str]) -> Result<Notes, String> {
    let others = object
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| !reserved.contains(&name.as_str()));
    Ok(Notes {
        doc: object["doc"].as_str().map(str::to_owned),
        aliases: match &object["aliases"] {
            Value::Null => Vec::new(),
            aliases => texts(aliases).map_err(json::at("aliases"))?,
        },
        properties: others.map(|(name, value)| (name.clone(), value.clone())).collect(),
    })
}

fn texts(value: &Value) -> Result<Vec<String>, String> {
    let all = value
        .as_array()
        .and_then(|all| all.iter().map(|it| Some(it.as_str()?.to_owned())).collect());
    all.ok_or_else(|| json::expected("an array of names", value))
}

fn full(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
    .trim_start_matches('.')
    .to_owned()
}
