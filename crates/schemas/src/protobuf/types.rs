//! The messages and enums of a file and its imports, with resolved names.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use super::syntax::Label;
use super::{parse, within};

/// The types of files that registries take for granted.
const WELL_KNOWN: [&str; 5] = [
    include_str!("well_known/descriptor.proto"),
    include_str!("well_known/protobuf.proto"),
    include_str!("well_known/type.proto"),
    include_str!("well_known/confluent.proto"),
    include_str!("well_known/confluent_type.proto"),
];

/// All schemas share the well-known messages, until one extends them.
#[derive(Clone, Debug, Default)]
pub(super) struct Types {
    pub(super) messages: Vec<Arc<Message>>,
    pub(super) enums: Vec<Arc<Enum>>,
    /// Messages and enums by their full names.
    pub(super) names: BTreeMap<String, Kind>,
    /// The number of types and fields.
    pub(super) parts: usize,
    /// The first flaw of the last file.
    pub(super) flaw: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    /// With the package.
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
    /// The positions of the fields.
    pub(super) by_number: BTreeMap<u64, usize>,
    /// The same by both of their names.
    pub(super) by_name: BTreeMap<String, usize>,
    pub(super) oneofs: Vec<String>,
    pub(super) nested: Vec<usize>,
    /// Whether it is the entry of a map. Then its first fields are the key and the value.
    pub(super) is_entry: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Field {
    /// An extension has its full name in brackets.
    pub(super) name: String,
    pub(super) json_name: String,
    pub(super) number: u64,
    pub(super) label: Label,
    pub(super) kind: Kind,
    pub(super) oneof: Option<usize>,
    pub(super) is_group: bool,
    pub(super) is_packed: bool,
    /// Whether a missing value is the same as zero.
    pub(super) is_implicit: bool,
}

#[derive(Debug, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) names: BTreeMap<i32, String>,
    pub(super) numbers: BTreeMap<String, i32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Scalar(Scalar),
    Message(usize),
    Enum(usize),
    /// Of a map.
    Entry(usize),
    /// Its file is missing.
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scalar {
    Double,
    Float,
    Int32,
    Int64,
    UInt32,
    UInt64,
    SInt32,
    SInt64,
    Fixed32,
    Fixed64,
    SFixed32,
    SFixed64,
    Boolean,
    Text,
    Bytes,
}

/// In the order of the enum.
const SCALARS: [(Scalar, &str); 15] = [
    (Scalar::Double, "double"),
    (Scalar::Float, "float"),
    (Scalar::Int32, "int32"),
    (Scalar::Int64, "int64"),
    (Scalar::UInt32, "uint32"),
    (Scalar::UInt64, "uint64"),
    (Scalar::SInt32, "sint32"),
    (Scalar::SInt64, "sint64"),
    (Scalar::Fixed32, "fixed32"),
    (Scalar::Fixed64, "fixed64"),
    (Scalar::SFixed32, "sfixed32"),
    (Scalar::SFixed64, "sfixed64"),
    (Scalar::Boolean, "bool"),
    (Scalar::Text, "string"),
    (Scalar::Bytes, "bytes"),
];

impl Types {
    pub(super) fn well_known() -> &'static Self {
        static TYPES: LazyLock<Types> = LazyLock::new(|| {
            let mut types = Types::default();
            for text in WELL_KNOWN {
                parse::file(text).and_then(|file| types.link(&file)).expect("the files are valid");
            }
            types
        });
        &TYPES
    }

    /// The index of a message of `descriptor.proto`, which is the same for all schemas.
    pub(super) fn descriptor(name: &str) -> usize {
        match Self::well_known().resolve("google.protobuf", name) {
            Kind::Message(index) => index,
            _ => unreachable!("descriptor.proto has the message {name}"),
        }
    }

    /// The type that a name means in a message or a package.
    pub(super) fn resolve(&self, scope: &str, name: &str) -> Kind {
        let scalar = SCALARS.iter().find(|it| it.1 == name).map(|it| Kind::Scalar(it.0));
        let named = || candidates(scope, name).find_map(|it| self.names.get(&it).copied());
        scalar.or_else(named).unwrap_or(Kind::Unknown)
    }

    pub(super) fn name(&self, kind: Kind) -> &str {
        match kind {
            Kind::Scalar(scalar) => SCALARS[scalar as usize].1,
            Kind::Message(index) | Kind::Entry(index) => &self.messages[index].name,
            Kind::Enum(index) => &self.enums[index].name,
            Kind::Unknown => "a type of a missing import",
        }
    }

    /// The spelling of a type that means the same in every scope.
    pub(super) fn qualified(&self, scope: &str, name: &str) -> String {
        match self.resolve(scope, name) {
            Kind::Scalar(_) | Kind::Unknown => name.to_owned(),
            kind => format!(".{}", self.name(kind)),
        }
    }
}

/// The full names that a name can mean, from the innermost scope on.
pub(super) fn candidates<'a>(scope: &'a str, name: &'a str) -> impl Iterator<Item = String> {
    let (scope, name) = name.strip_prefix('.').map_or((scope, name), |full| ("", full));
    let outer =
        |scope: &&'a str| (!scope.is_empty()).then(|| scope.rsplit_once('.').map_or("", |it| it.0));
    std::iter::successors(Some(scope), outer).map(move |scope| within(scope, name))
}

impl Message {
    pub(super) fn named(&self, name: &str) -> Option<&Field> {
        self.by_name.get(name).map(|at| &self.fields[*at])
    }

    pub(super) fn numbered(&self, number: u64) -> Option<&Field> {
        self.position(number).map(|at| &self.fields[at])
    }

    /// That of the field with this number.
    #[inline]
    pub(super) fn position(&self, number: u64) -> Option<usize> {
        // Most messages count their fields from 1. No number is repeated if the map has all fields.
        let usual = number.wrapping_sub(1) as usize;
        match self.fields.get(usual) {
            Some(field) if field.number == number && self.by_number.len() == self.fields.len() => {
                Some(usual)
            }
            _ => self.by_number.get(&number).copied(),
        }
    }
}

impl Scalar {
    /// The bytes of a value with a fixed size.
    pub(super) fn width(self) -> Option<usize> {
        match self {
            Self::Float | Self::Fixed32 | Self::SFixed32 => Some(4),
            Self::Double | Self::Fixed64 | Self::SFixed64 => Some(8),
            _ => None,
        }
    }
}
