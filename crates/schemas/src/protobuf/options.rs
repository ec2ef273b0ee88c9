//! Options between their text and the JSON of a descriptor. Clients find the tags for their rules in
//! options, so these must survive both ways.

use serde_json::{Map, Value};

use super::syntax::{Constant, Label, Options};
use super::tokens::integer;
use super::types::{Field, Kind, Scalar, Types, candidates};
use crate::json;

/// The options as the message `index`, and those that are no fields of it.
pub(super) fn to_json(
    types: &Types,
    scope: &str,
    index: usize,
    options: &Options,
) -> (Value, Options) {
    let (mut known, mut others) = (Map::default(), Options::new());
    for (name, value) in options {
        match (Resolver { types, scope }).field(index, name, value) {
            Some(one) => merge(&mut known, one),
            None => others.push((name.clone(), value.clone())),
        }
    }
    (known.into(), others)
}

/// The flaw of the first option that is a plain field of the message `index`, and has a value of another type.
pub(super) fn wrong(types: &Types, index: usize, options: &Options) -> Option<String> {
    options.iter().find_map(|(name, value)| {
        let field = types.messages[index].named(name)?;
        let is_wrong = matches!(field.kind, Kind::Scalar(_))
            && Resolver { types, scope: "" }.value(field, value).is_none();
        is_wrong.then(|| format!("the option {name} takes a {}", types.name(field.kind)))
    })
}

pub(super) fn from_json(types: &Types, index: usize, options: &Value) -> Options {
    let mut all = Options::new();
    for (name, value) in fields(types, index, options) {
        let name = name.replace('[', "(").replace(']', ")");
        match value {
            // A statement has one value.
            Constant::List(values) => all.extend(values.into_iter().map(|it| (name.clone(), it))),
            value => all.push((name, value)),
        }
    }
    all
}

fn fields(types: &Types, index: usize, message: &Value) -> Options {
    let all = message.as_object().into_iter().flatten();
    all.filter_map(|(name, value)| {
        Some((name.clone(), constant(types, types.messages[index].named(name)?.kind, value)))
    })
    .collect()
}

fn constant(types: &Types, kind: Kind, value: &Value) -> Constant {
    match (kind, value) {
        (_, Value::Array(all)) => {
            Constant::List(all.iter().map(|it| constant(types, kind, it)).collect())
        }
        (Kind::Message(index) | Kind::Entry(index), _) => {
            Constant::Message(fields(types, index, value))
        }
        (Kind::Scalar(Scalar::Text), Value::String(text)) => Constant::Text(text.clone().into()),
        (Kind::Scalar(Scalar::Bytes) | Kind::Unknown, Value::String(text)) => {
            Constant::Text(json::to_bytes(text))
        }
        (Kind::Enum(_), Value::String(word)) => Constant::Word(word.clone()),
        (_, Value::String(word)) => Constant::Word(word.replace("Infinity", "inf").to_lowercase()),
        (_, other) => Constant::Word(other.to_string()),
    }
}

struct Resolver<'a> {
    types: &'a Types,
    scope: &'a str,
}

impl Resolver<'_> {
    /// The field of the message `index` with which `path` begins, and its value.
    fn field(&self, index: usize, path: &str, value: &Constant) -> Option<(String, Value)> {
        let message = &self.types.messages[index];
        let (field, rest) = match path.strip_prefix(['(', '[']) {
            Some(path) => {
                let (name, rest) = path.split_once([')', ']'])?;
                let field =
                    candidates(self.scope, name).find_map(|it| message.named(&format!("[{it}]")));
                (field?, rest.trim_start_matches('.'))
            }
            None => {
                let (name, rest) = path.split_once('.').unwrap_or((path, ""));
                (message.named(name)?, rest)
            }
        };
        let value = match (field.kind, rest, value) {
            (_, "", Constant::List(all)) if field.label == Label::Repeated => {
                all.iter().map(|it| self.value(field, it)).collect::<Option<_>>()?
            }
            (_, "", one) => self.value(field, one)?,
            (Kind::Message(inner), rest, _) => Value::from_iter([self.field(inner, rest, value)?]),
            _ => return None,
        };
        let is_element = field.label == Label::Repeated && !value.is_array();
        Some((field.name.clone(), if is_element { Value::Array(vec![value]) } else { value }))
    }

    fn value(&self, field: &Field, value: &Constant) -> Option<Value> {
        let json = match (field.kind, value) {
            (Kind::Message(index) | Kind::Entry(index), Constant::Message(all)) => {
                let mut object = Map::default();
                for (name, value) in all {
                    merge(&mut object, self.field(index, name, value)?);
                }
                return Some(object.into());
            }
            (Kind::Scalar(Scalar::Text), Constant::Text(bytes)) => json::text(bytes),
            (Kind::Scalar(Scalar::Bytes), Constant::Text(bytes)) => json::bytes(bytes),
            (Kind::Scalar(Scalar::Text | Scalar::Bytes), _) => return None,
            (Kind::Scalar(Scalar::Boolean), Constant::Word(word)) => {
                word.parse::<bool>().ok()?.to_string()
            }
            (Kind::Scalar(Scalar::Float | Scalar::Double), Constant::Word(word)) => {
                json::float(word.parse::<f64>().ok()?)
            }
            (Kind::Enum(index), Constant::Word(word))
                if self.types.enums[index].numbers.contains_key(word) =>
            {
                json::text(word.as_bytes())
            }
            (Kind::Scalar(_) | Kind::Enum(_), Constant::Word(word)) => integer(word)?.to_string(),
            _ => return None,
        };
        serde_json::from_str(&json).ok()
    }
}

/// Several statements can set parts of one message or list.
fn merge(object: &mut Map<String, Value>, (name, value): (String, Value)) {
    match (object.entry(name).or_insert(Value::Null), value) {
        (Value::Array(known), Value::Array(more)) => known.extend(more),
        (Value::Object(known), Value::Object(more)) => {
            more.into_iter().for_each(|it| merge(known, it))
        }
        (known, value) => *known = value,
    }
}
