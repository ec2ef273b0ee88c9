//! Schemas in Avro, JSON Schema and Protobuf: parsing, the printed form, compatibility, and the
//! conversion between data and JSON.
//!
//! The registry, the console and the tools use it. Schemas and data come from clients, and this code
//! runs in the broker's process: all work stays within the bounds of `limits.rs`. It never opens a
//! file or a URL that a schema names.

mod avro;
mod catalog;
pub mod columns;
mod comparison;
mod connect;
mod defaults;
mod frame;
mod json;
mod json_schema;
mod limits;
mod outline;
pub mod percent;
mod protobuf;
mod slot;
mod time;
pub mod varint;

use std::collections::BTreeMap;

pub use catalog::{Absence, Catalog, NoCatalog, Versions};
pub use comparison::{Change, Incompatibility, Policy};
pub use connect::{ConnectSchema, SelfDescribed};
pub use defaults::Defaults;
pub use frame::{Framed, Guid, LIKELY_IDS, SchemaId, Side};
pub use json_schema::Sample;
pub use limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
pub use slot::{Slot, Takes};

use kalda_model::CollectTree as _;

use avro::Avro;
use json_schema::JsonSchema;
use protobuf::Protobuf;

/// The language of a schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Format {
    /// <https://avro.apache.org/docs/1.12.0/specification/>
    Avro,
    /// JSON Schema, from draft 4 to 2020-12.
    Json,
    /// A `.proto` file, or its `FileDescriptorProto` in Base64.
    Protobuf,
}

impl Format {
    /// The format with this `schemaType`.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Avro, Self::Json, Self::Protobuf].into_iter().find(|it| it.name() == name)
    }

    /// Its `schemaType` in a registry.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }
}

/// How data looks as JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Style {
    /// For people: unions without their type where the value implies it, decimals as numbers, bytes as text or as `0x…`.
    Readable,
    /// Avro's JSON encoding, and Protobuf's JSON mapping.
    Standard,
}

/// How a schema is printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// As a registry stores it: without comments, and with fixed spacing.
    Canonical,
    /// Also sorted, where the order has no meaning.
    Normal,
    /// Avro with the types of its imports. Other formats are canonical.
    Resolved,
    /// Protobuf as a `FileDescriptorProto` in Base64. Other formats are canonical.
    Serialized,
}

/// A schema that another one uses.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// The name of the type, the URL or the path under which it is used.
    pub name: &'a str,
    /// The schema.
    pub text: &'a str,
}

/// A parsed schema, with all types that it uses.
#[derive(Debug)]
pub struct Schema(Parsed);

#[derive(Debug)]
enum Parsed {
    Avro(Avro),
    Json(JsonSchema),
    Protobuf(Box<Protobuf>),
}

impl Schema {
    /// Parses a schema. Each of the `imports` follows those that it uses. Flaws that other registries
    /// have let through are left to [`check`](Self::check), so that old data stays readable.
    ///
    /// # Errors
    /// The schema is invalid, or exceeds a limit.
    pub fn parse(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        limits::check_size(text, imports)?;
        let text = text.trim_start_matches('\u{feff}');
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(Avro::parse(text, imports)?),
            Format::Json => Parsed::Json(JsonSchema::parse(text, imports)?),
            Format::Protobuf => Parsed::Protobuf(Box::new(Protobuf::parse(text, imports)?)),
        }))
    }

    /// Applies the rules for a new schema.
    ///
    /// # Errors
    /// The first flaw, such as an invalid name or a missing import.
    pub fn check(&self) -> Result<(), String> {
        let flaw = match &self.0 {
            Parsed::Avro(schema) => schema.flaw(),
            Parsed::Json(schema) => schema.flaw(),
            Parsed::Protobuf(schema) => schema.flaw(),
        };
        flaw.map_or(Ok(()), Err)
    }

    /// Its language.
    #[must_use]
    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Json(_) => Format::Json,
            Parsed::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The full names that its records can have, the default first.
    #[must_use]
    pub fn record_names(&self) -> Vec<String> {
        match &self.0 {
            Parsed::Avro(schema) => vec![schema.name().to_owned()],
            Parsed::Json(schema) => schema.title().map(str::to_owned).into_iter().collect(),
            Parsed::Protobuf(schema) => schema.message_names(),
        }
    }

    /// The full name and the position of each Protobuf message, the first one first. Other formats have one type, and
    /// that of a JSON Schema has no name.
    #[must_use]
    pub fn messages(&self) -> Vec<(&str, Vec<usize>)> {
        match &self.0 {
            Parsed::Avro(schema) => vec![(schema.name(), vec![0])],
            Parsed::Json(_) => vec![("", vec![0])],
            Parsed::Protobuf(schema) => schema.messages(),
        }
    }

    /// Which of the [`messages`](Self::messages) the data is. `position` is that of [`Framed`].
    #[must_use]
    pub fn type_name(&self, position: Option<&[u8]>, mut data: &[u8]) -> &str {
        match &self.0 {
            Parsed::Avro(schema) => schema.name(),
            Parsed::Json(_) => "",
            Parsed::Protobuf(schema) => {
                let index = schema.message_of(position, &mut data);
                index.and_then(|index| schema.message_name(index)).unwrap_or_default()
            }
        }
    }

    /// The earlier full names of an Avro schema's type.
    #[must_use]
    pub fn aliases(&self) -> &[String] {
        match &self.0 {
            Parsed::Avro(schema) => schema.aliases(),
            Parsed::Json(_) | Parsed::Protobuf(_) => &[],
        }
    }

    /// The numbers of the fields of a Protobuf schema and its imports, by their full names.
    #[must_use]
    pub fn field_numbers(&self) -> BTreeMap<String, u64> {
        match &self.0 {
            Parsed::Protobuf(schema) => schema.field_numbers().collect_tree(),
            Parsed::Avro(_) | Parsed::Json(_) => BTreeMap::new(),
        }
    }

    /// The position of a Protobuf message, for [`encode_at`](Self::encode_at). `name` may lack the package.
    ///
    /// # Errors
    /// The schema has no such message.
    pub fn position(&self, name: &str) -> Result<Vec<usize>, String> {
        let Parsed::Protobuf(schema) = &self.0 else {
            return Err("only a Protobuf schema has messages".to_owned());
        };
        schema.position(name).ok_or_else(|| {
            format!("the schema has no message {name}, but {}", schema.message_names().join(", "))
        })
    }

    /// The schema as text.
    ///
    /// # Errors
    /// That form exceeds a limit.
    pub fn print(&self, form: Form) -> Result<String, String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.print(form),
            Parsed::Json(schema) => Ok(schema.print(form)),
            Parsed::Protobuf(schema) => schema.print(form),
        }
    }

    /// Why the reader cannot read all data of the writer. Empty if it can.
    ///
    /// # Errors
    /// The comparison exceeds a limit.
    pub fn compare(change: Change<&Self>, policy: Policy) -> Result<Vec<Incompatibility>, String> {
        match (&change.writer.0, &change.reader.0) {
            (Parsed::Avro(writer), Parsed::Avro(reader)) => {
                avro::compare(Change { writer, reader })
            }
            (Parsed::Json(writer), Parsed::Json(reader)) => {
                json_schema::compare(Change { writer, reader }, policy)
            }
            (Parsed::Protobuf(writer), Parsed::Protobuf(reader)) => {
                protobuf::compare(Change { writer, reader })
            }
            _ => Ok(vec![Incompatibility {
                code: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                detail: "the schemas have different formats".to_owned(),
            }]),
        }
    }

    /// The data behind the id of the schema, as JSON. `position` is that of [`Framed`].
    ///
    /// # Errors
    /// The data does not fit the schema, or exceeds a limit.
    pub fn decode(
        &self,
        position: Option<&[u8]>,
        data: &[u8],
        style: Style,
    ) -> Result<String, String> {
        let json = match &self.0 {
            Parsed::Avro(schema) => schema.to_json(data, style),
            // Callers put the text into JSON of their own, or print one record on each line.
            Parsed::Json(_) => kalda_json::utf8(data)
                .filter(|it| kalda_json::is_valid(it))
                .map(|it| it.replace(['\n', '\r'], " ")),
            Parsed::Protobuf(schema) => schema.to_json(position, data, style),
        };
        json.ok_or_else(limits::undecodable)
    }

    /// The data as users see and search it: [`Style::Readable`], with the zeros that Protobuf leaves out. So a later
    /// version of a schema can show the same data with more fields.
    ///
    /// # Errors
    /// The data does not fit the schema, or exceeds a limit.
    pub fn show(&self, position: Option<&[u8]>, data: &[u8]) -> Result<String, String> {
        match &self.0 {
            Parsed::Protobuf(schema) => {
                schema.show(position, data, None).ok_or_else(limits::undecodable)
            }
            Parsed::Avro(_) | Parsed::Json(_) => self.decode(position, data, Style::Readable),
        }
    }

    /// What [`show`](Self::show) returns, without its other fields, which may not fit the schema. `None` if only
    /// `show` can tell.
    #[must_use]
    pub fn show_field(&self, position: Option<&[u8]>, data: &[u8], name: &str) -> Option<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.show_field(data, name),
            Parsed::Json(_) => None,
            Parsed::Protobuf(schema) => schema.show(position, data, Some(name)),
        }
    }

    /// Appends the data that follows the id of the schema. For Protobuf, the value is the first
    /// message of the file. It comes as text, so that its numbers have all their digits.
    ///
    /// # Errors
    /// The text is no JSON, or does not fit the schema. The error names the field.
    pub fn encode(&self, json: &str, style: Style, out: &mut Vec<u8>) -> Result<(), String> {
        self.encode_at(&[0], json, style, out)
    }

    /// As [`encode`](Self::encode), with the Protobuf message at a [`position`](Self::position).
    ///
    /// # Errors
    /// The same.
    pub fn encode_at(
        &self,
        position: &[usize],
        json: &str,
        style: Style,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let tape = json::borrow(json.trim_start_matches('\u{feff}'))?;
        let value = tape.root();
        match &self.0 {
            Parsed::Avro(schema) => schema.encode(value, style, out),
            Parsed::Json(schema) => schema.validate(value).map(|()| value.write(out)),
            Parsed::Protobuf(schema) => schema.encode(position, value, style, out),
        }
    }
}
