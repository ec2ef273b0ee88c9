//! Avro schemas. Types refer to each other by index, because a record can contain itself.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/>

pub(crate) mod columns;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod parse;
mod print;
mod slot;

use kalda_json::{Map, Value};

pub(crate) use compatibility::compare;
pub(crate) use parse::read;

#[derive(Debug)]
pub(crate) struct Avro {
    types: Vec<Type>,
    root: usize,
    /// The types below this index belong to imports.
    first_own: usize,
    flaw: Option<String>,
}

#[derive(Debug)]
struct Type {
    kind: Kind,
    /// With the namespace. Only records, enums and fixed types have one.
    full_name: Option<String>,
    /// Whether a record is declared as an `error`.
    is_error: bool,
    notes: Notes,
}

#[derive(Debug)]
enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    Text,
    Fixed(usize),
    Enum { symbols: Vec<String>, default: Option<String> },
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<Field>),
}

#[derive(Debug)]
struct Field {
    name: String,
    /// Its type.
    index: usize,
    default: Option<Value>,
    /// `None` for the default, `ascending`.
    order: Option<String>,
    notes: Notes,
}

/// The attributes of a type or a field that do not change its bytes.
#[derive(Debug, Default)]
struct Notes {
    doc: Option<String>,
    /// Those of types are full names.
    aliases: Vec<String>,
    /// All others, such as `logicalType`.
    properties: Map,
}

impl Avro {
    pub(crate) fn name(&self) -> &str {
        self.types[self.root].name()
    }

    pub(crate) fn root(&self) -> usize {
        self.root
    }

    pub(crate) fn aliases(&self) -> &[String] {
        &self.types[self.root].notes.aliases
    }

    pub(crate) fn flaw(&self) -> Option<String> {
        self.flaw.clone()
    }
}

impl Type {
    /// Its name as a branch of a union.
    fn name(&self) -> &str {
        self.full_name.as_deref().unwrap_or(self.kind.word())
    }

    /// The decimal places, if it is a decimal.
    fn scale(&self) -> Option<u32> {
        let is_decimal = self.notes.properties.get("logicalType")?.as_str() == Some("decimal");
        is_decimal.then(|| self.number("scale").unwrap_or(0))
    }

    fn number(&self, property: &str) -> Option<u32> {
        self.notes.properties.get(property)?.to::<u64>()?.try_into().ok()
    }
}

impl Kind {
    fn primitive(word: &str) -> Option<Self> {
        use Kind::{Boolean, Bytes, Double, Float, Int, Long, Null, Text};
        [Null, Boolean, Int, Long, Float, Double, Bytes, Text]
            .into_iter()
            .find(|it| it.word() == word)
    }

    fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::Text => "string",
            Self::Fixed(_) => "fixed",
            Self::Enum { .. } => "enum",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
        }
    }
}

/// The namespace and the rest of a full name.
fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
