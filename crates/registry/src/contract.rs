//! The metadata and the rules of a schema. The registry stores them, and the clients run them.
//!
//! Both are kept as JSON in one spelling, with the attributes in the order in which the hash reads them.
//! <https://docs.confluent.io/platform/current/schema-registry/fundamentals/data-contracts.html>

use std::collections::BTreeSet;

use md5::{Digest, Md5};
use serde_json::{Map, Value};

use crate::error::{Code, Result};

/// The property with which a client makes a new version of an equal schema.
pub(crate) const VERSION: &str = "confluent:version";

/// The structure of a JSON value.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Text,
    Flag,
    /// One of these texts, in upper case.
    Word(&'static [&'static str]),
    /// Sorted texts.
    Set,
    List(&'static Shape),
    /// With sorted keys.
    Map(&'static Shape),
    Object(&'static [(&'static str, Shape)]),
    /// Has this text if it is missing.
    Or(&'static str, &'static Shape),
    /// A flag that is `false` if it is missing.
    Switch,
}

pub(crate) const METADATA: Shape = Shape::Object(&[
    ("tags", Shape::Map(&Shape::Set)),
    ("properties", Shape::Map(&Shape::Text)),
    ("sensitive", Shape::Set),
]);

pub(crate) const RULE_SET: Shape = Shape::Object(&[
    ("migrationRules", RULES),
    ("domainRules", RULES),
    ("encodingRules", RULES),
    ("enableAt", Shape::Text),
]);

const RULES: Shape = Shape::List(&Shape::Object(&[
    ("name", Shape::Text),
    ("doc", Shape::Text),
    ("kind", Shape::Or("TRANSFORM", &Shape::Word(&["TRANSFORM", "CONDITION"]))),
    (
        "mode",
        Shape::Or(
            "WRITEREAD",
            &Shape::Word(&["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"]),
        ),
    ),
    ("type", Shape::Text),
    ("tags", Shape::Set),
    ("params", Shape::Map(&Shape::Text)),
    ("expr", Shape::Text),
    ("onSuccess", Shape::Text),
    ("onFailure", Shape::Text),
    ("disabled", Shape::Switch),
]));

impl Shape {
    /// The value in its one spelling, without unknown and empty attributes. An error names the attribute.
    pub(crate) fn read(self, value: &Value) -> std::result::Result<Value, String> {
        let all = |shape: Self, all: &[Value]| {
            all.iter()
                .filter(|it| !it.is_null())
                .map(|it| shape.read(it))
                .collect::<std::result::Result<Vec<_>, _>>()
        };
        Ok(match (self, value) {
            (Self::Or(default, _), Value::Null) => default.into(),
            (Self::Or(_, shape), _) => shape.read(value)?,
            (Self::Switch, Value::Null) => false.into(),
            (_, Value::Null)
            | (Self::Text, Value::String(_))
            | (Self::Flag | Self::Switch, Value::Bool(_)) => value.clone(),
            (Self::Text, Value::Number(_) | Value::Bool(_)) => value.to_string().into(),
            (Self::Word(words), _) => {
                let word =
                    value.as_str().map(str::to_uppercase).filter(|it| words.contains(&it.as_str()));
                word.ok_or_else(|| format!("valid values are {}", words.join(", ")))?.into()
            }
            (Self::Set, Value::Array(texts)) => all(Self::Text, texts)?
                .iter()
                .filter_map(Value::as_str)
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect(),
            (Self::List(shape), Value::Array(elements)) => all(*shape, elements)?.into(),
            (Self::Map(shape), Value::Object(entries)) => {
                let mut read =
                    attributes(&mut entries.keys().map(|name| (name.as_str(), *shape)), value)?;
                read.sort_keys();
                read.into()
            }
            (Self::Object(known), Value::Object(_)) => {
                attributes(&mut known.iter().copied(), value)?.into()
            }
            _ => return Err("the value has the wrong type".to_owned()),
        })
    }

    /// Puts `over` on top of `under`. Both are in the spelling of [`read`](Self::read).
    pub(crate) fn merge(self, under: &Value, over: &Value) -> Value {
        let merged = match (self, under, over) {
            (_, only, Value::Null) => return only.clone(),
            (Self::Object(known), ..) => known
                .iter()
                .map(|(name, shape)| (*name, shape.merge(&under[name], &over[name])))
                .collect(),
            (_, Value::Object(under), Value::Object(over)) => {
                under.clone().into_iter().chain(over.clone()).collect()
            }
            (_, Value::Array(under), Value::Array(over)) => {
                // A rule replaces the one with its name.
                let names: BTreeSet<_> = over.iter().filter_map(|it| it["name"].as_str()).collect();
                let kept = under
                    .iter()
                    .filter(|it| it["name"].as_str().is_none_or(|it| !names.contains(it)));
                kept.chain(over).cloned().collect()
            }
            _ => over.clone(),
        };
        self.read(&merged).unwrap_or(merged)
    }

    pub(crate) fn hash(self, value: &Value, md5: &mut Md5) {
        match (self, value) {
            (_, Value::String(text)) => md5.update(text),
            (_, Value::Bool(true)) => md5.update([1]),
            (Self::List(&shape) | shape @ Self::Set, Value::Array(all)) => {
                all.iter().for_each(|it| shape.hash(it, md5))
            }
            (Self::Object(known), _) => {
                known.iter().for_each(|(name, shape)| shape.hash(&value[name], md5))
            }
            (Self::Map(shape), Value::Object(all)) => {
                for (key, value) in all {
                    md5.update(key);
                    shape.hash(value, md5);
                }
            }
            _ => {}
        }
    }
}

fn attributes(
    shapes: &mut dyn Iterator<Item = (&str, Shape)>,
    object: &Value,
) -> std::result::Result<Map<String, Value>, String> {
    let mut read = Map::new();
    for (name, shape) in shapes {
        match shape.read(&object[name]).map_err(|why| format!("{name}: {why}"))? {
            Value::Null => {}
            Value::Array(all) if all.is_empty() => {}
            Value::Object(all) if all.is_empty() => {}
            value => _ = read.insert(name.to_owned(), value),
        }
    }
    Ok(read)
}

/// Checks a new rule set.
pub(crate) fn check_rules(rule_set: &Value) -> Result<()> {
    let mut names = BTreeSet::new();
    for (list, rules) in rule_set.as_object().into_iter().flatten() {
        for rule in rules.as_array().into_iter().flatten() {
            let name = rule["name"].as_str().unwrap_or_default();
            let migrates =
                matches!(rule["mode"].as_str(), Some("UPGRADE" | "DOWNGRADE" | "UPDOWN"));
            let why = if name.is_empty() || !names.insert(name) {
                "needs a name of its own"
            } else if rule["type"].is_null() {
                "has no type"
            } else if migrates != (list == "migrationRules") {
                "has a mode that belongs to another list"
            } else {
                continue;
            };
            return Err(Code::InvalidRuleSet.with(format!("The rule '{name}' in {list} {why}.")));
        }
    }
    Ok(())
}
