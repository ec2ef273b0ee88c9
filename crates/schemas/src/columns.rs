//! A schema as the columns of a table, and its data as their values. What has no fixed columns becomes JSON text.
//!
//! The first release with tables gave some fields other types, such as a string for a JSON `date-time`. Such an *early*
//! column keeps its type and its values, so that queries keep their results.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;

use crate::avro::columns::Step;
use crate::limits::{self, VALUES_MAX};
use crate::{Parsed, Schema};

/// The most columns of a schema, with the nested ones.
pub const COLUMNS_MAX: usize = 2_000;
/// Deeper values become JSON text.
pub const NESTING_MAX: usize = 16;

/// Fields, each with the names of the fields around it before its own.
pub type Paths = BTreeSet<Vec<String>>;

/// The type of a column. Every value but the key of a map can be null.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names of the plain types are the documentation")]
pub enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Text,
    /// Text, which can also be the spelling of a number or a boolean.
    Scalar,
    /// Text with JSON.
    Json,
    Bytes,
    /// With its digits, and how many of them follow the point.
    Decimal(u32, u32),
    /// Days since 1970.
    Date,
    /// Microseconds since midnight.
    Time,
    /// Microseconds since 1970.
    Timestamp,
    /// The same without a time zone.
    LocalTimestamp,
    /// It has at least one field.
    Struct(Vec<Field>),
    List(Box<Self>),
    Map(Box<Self>, Box<Self>),
}

/// A named column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Field {
    /// Its name. The branches of an Avro union are fields with the same name.
    pub name: String,
    /// Its earlier names in Avro.
    pub aliases: Vec<String>,
    /// In Protobuf, the name of its message and its number there.
    pub number: Option<(String, u64)>,
    /// In Avro, the name of its record, or of the records in its lists and maps.
    pub record: Option<String>,
    /// The namespace of that record.
    pub namespace: Option<String>,
    /// Its type.
    pub kind: Type,
}

/// One value. Those inside of a struct, a list or a map follow it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Cell {
    /// No value, for any type.
    Null,
    /// An integer, a date, a time, or 0 and 1 for a boolean.
    Integer(i64),
    /// A float or a double.
    Float(f64),
    /// A decimal without its point.
    Decimal(i128),
    /// The next so many of [`Cells::bytes`].
    Bytes(usize),
    /// A value for each field follows.
    Struct,
    /// So many elements follow, or so many pairs of a key and a value.
    Items(usize),
}

/// The values of a row, in the order of their columns.
#[derive(Debug, Default)]
pub struct Cells {
    /// The values.
    pub cells: Vec<Cell>,
    /// All texts and bytes.
    pub bytes: Vec<u8>,
    /// The number of elements in all lists and maps.
    pub items: usize,
    /// Whether a double lacks digits of its JSON number.
    pub is_rounded: bool,
}

/// The columns of one kind of record.
#[derive(Debug)]
pub struct Columns {
    /// The fields of the record. A record that has none is the field `value`.
    pub fields: Vec<Field>,
    /// The full name of its type, if it has one.
    pub name: Option<String>,
    root: Type,
    reader: Reader,
}

#[derive(Debug)]
enum Reader {
    Avro(Step),
    Json,
    /// With the index of the message.
    Protobuf(usize),
}

/// Counts the columns of a schema, whose types can multiply.
#[derive(Default)]
pub(crate) struct Room {
    columns: usize,
    /// The types around the current one.
    open: Vec<usize>,
    /// The current field.
    path: Vec<String>,
    /// The fields that have early columns. `None` stands for all.
    early: Option<Paths>,
}

impl Schema {
    /// Tells the kinds of records of one schema apart: returns the number of a Protobuf message or of a branch of
    /// an Avro union, or else 0. `position` is that of [`Framed`](crate::Framed). Without it, `data` loses
    /// the position at its beginning.
    #[must_use]
    pub fn message(&self, position: Option<&[u8]>, data: &mut &[u8]) -> Option<usize> {
        match &self.0 {
            Parsed::Protobuf(schema) => schema.message_of(position, data),
            Parsed::Avro(schema) => schema.message_of(data),
            Parsed::Json(_) => Some(0),
        }
    }

    /// The name of the data's Protobuf message, unless that is the first of the schema.
    #[must_use]
    pub fn later_message(&self, position: Option<&[u8]>, mut data: &[u8]) -> Option<&str> {
        let Parsed::Protobuf(schema) = &self.0 else { return None };
        let first = schema.message_of(Some(&[0]), &mut data);
        schema.message_name(schema.message_of(position, &mut data).filter(|it| Some(*it) != first)?)
    }

    /// In the record of the field `outer`, the fields that have a default or cannot be null. Only Avro tells that.
    #[must_use]
    pub fn filled_fields(&self, outer: &str) -> Option<Vec<&str>> {
        let Parsed::Avro(schema) = &self.0 else { return None };
        Some(schema.filled_fields(outer))
    }

    /// The columns of a [`message`](Self::message).
    ///
    /// # Errors
    /// There are more than [`COLUMNS_MAX`].
    pub fn columns(&self, message: usize) -> Result<Columns, String> {
        self.columns_of(message, Some(Paths::new()))
    }

    /// The same, all as early columns.
    ///
    /// # Errors
    /// The same.
    pub fn early_columns(&self, message: usize) -> Result<Columns, String> {
        self.columns_of(message, None)
    }

    /// The same for a table with some early columns. `find` says which of the early fields have one.
    ///
    /// # Errors
    /// The same.
    pub fn mixed_columns(
        &self,
        message: usize,
        find: impl FnOnce(&[Field]) -> Paths,
    ) -> Result<Columns, String> {
        let Ok(early) = self.early_columns(message) else { return self.columns(message) };
        // The field `value` is the record itself.
        let skipped = usize::from(!matches!(early.root, Type::Struct(_)));
        let paths =
            find(&early.fields).into_iter().flat_map(|path| [Vec::new(), path[skipped..].to_vec()]);
        self.columns_of(message, Some(paths.collect_tree()))
    }

    fn columns_of(&self, message: usize, early: Option<Paths>) -> Result<Columns, String> {
        let room = &mut Room { early, ..Room::default() };
        let (root, reader, name) = match &self.0 {
            Parsed::Avro(schema) => {
                let (root, step) = schema.columns(message, room)?;
                (root, Reader::Avro(step), schema.message_name(message))
            }
            Parsed::Json(schema) => (schema.columns(room)?, Reader::Json, schema.title()),
            Parsed::Protobuf(schema) => (
                schema.columns(message, room)?,
                Reader::Protobuf(message),
                schema.message_name(message),
            ),
        };
        let fields = match &root {
            Type::Struct(fields) => fields.clone(),
            other => vec![Field::new("value", other.clone())],
        };
        Ok(Columns { fields, name: name.map(str::to_owned), root, reader })
    }

    /// Appends a value for each field of its own `columns`.
    ///
    /// # Errors
    /// The data does not fit the schema, or exceeds a limit. `out` then has a part of the values.
    pub fn read_cells(
        &self,
        columns: &Columns,
        data: &[u8],
        out: &mut Cells,
    ) -> Result<(), String> {
        let start = out.cells.len();
        let read = match (&self.0, &columns.reader) {
            (Parsed::Avro(schema), Reader::Avro(step)) => schema.read_cells(step, data, out),
            (Parsed::Json(_), Reader::Json) => {
                crate::json_schema::read_cells(&columns.root, data, out).map(Some)?
            }
            (Parsed::Protobuf(schema), Reader::Protobuf(message)) => {
                schema.read_cells(*message, &columns.root, data, out)
            }
            _ => None,
        };
        read.ok_or_else(limits::undecodable)?;
        // The caller has the fields of the record, not the record.
        if matches!(columns.root, Type::Struct(_)) && out.cells.remove(start) == Cell::Null {
            out.cells.resize(start + columns.fields.len(), Cell::Null);
        }
        Ok(())
    }

    /// Like [`read_cells`](Self::read_cells), with null for an optional field of Avro or JSON whose value may not fit
    /// its columns. `None` if the rest does not fit either.
    pub fn read_cells_but(
        &self,
        skipped: &str,
        columns: &Columns,
        data: &[u8],
        out: &mut Cells,
    ) -> Option<()> {
        match (&self.0, &columns.reader) {
            (Parsed::Avro(schema), Reader::Avro(step)) => {
                schema.read_fields_but(skipped, step, data, out)
            }
            (Parsed::Json(_), Reader::Json) => {
                let (tape, mut rest) =
                    (kalda_json::borrow(kalda_json::utf8(data)?).ok()?, Vec::new());
                let all = tape.root().as_object().filter(|all| all.get(skipped).is_some())?;
                all.write_only(|name| name != skipped, &mut rest);
                self.read_cells(columns, &rest, out).ok()
            }
            _ => None,
        }
    }
}

impl Field {
    /// A field that only its name identifies.
    #[must_use]
    pub fn new(name: &str, kind: Type) -> Self {
        let (aliases, number, record, namespace) = Default::default();
        Self { name: name.to_owned(), aliases, number, record, namespace, kind }
    }
}

impl Cells {
    /// Begins another row.
    pub fn clear(&mut self) {
        self.cells.clear();
        self.bytes.clear();
        (self.items, self.is_rounded) = (0, false);
    }

    /// Appends text or bytes, or null.
    pub fn push_bytes(&mut self, bytes: Option<&[u8]>) {
        self.cells.push(bytes.map_or(Cell::Null, |it| Cell::Bytes(it.len())));
        self.bytes.extend_from_slice(bytes.unwrap_or_default());
    }

    /// `None` above the limit for one record.
    pub(crate) fn push(&mut self, cell: Cell) -> Option<()> {
        if let Cell::Items(count) = cell {
            self.items += count;
        }
        self.cells.push(cell);
        (self.cells.len() <= VALUES_MAX).then_some(())
    }

    /// Where the next value begins, in the cells and in the bytes.
    pub(crate) fn end(&self) -> (usize, usize) {
        (self.cells.len(), self.bytes.len())
    }

    /// Leaves only the last entry of each key in the map that has just been read, as the libraries of Avro and
    /// Protobuf do. `starts` has the [`end`](Self::end) before each entry.
    pub(crate) fn drop_repeated_keys(&mut self, starts: &[(usize, usize)]) {
        let [first, _, ..] = *starts else { return };
        let mut last = BTreeMap::new();
        for (at, &(cell, byte)) in starts.iter().enumerate() {
            let key = match self.cells[cell] {
                Cell::Bytes(len) => (0, &self.bytes[byte..byte + len]),
                Cell::Integer(number) => (number.into(), &[][..]),
                Cell::Decimal(number) => (number, &[][..]),
                _ => return,
            };
            last.insert(key, at);
        }
        if last.len() == starts.len() {
            return;
        }
        let (mut kept, end, mut to) = (Vec::from_iter(last.into_values()), self.end(), first);
        kept.sort_unstable();
        self.cells[first.0 - 1] = Cell::Items(kept.len());
        self.items -= starts.len() - kept.len();
        for (from, next) in
            kept.into_iter().map(|at| (starts[at], *starts.get(at + 1).unwrap_or(&end)))
        {
            self.cells.copy_within(from.0..next.0, to.0);
            self.bytes.copy_within(from.1..next.1, to.1);
            to = (to.0 + next.0 - from.0, to.1 + next.1 - from.1);
        }
        self.cells.truncate(to.0);
        self.bytes.truncate(to.1);
    }

    /// `None` if the bytes are no UTF-8, at which readers of a table would fail.
    pub(crate) fn text(&mut self, text: &[u8]) -> Option<()> {
        kalda_json::utf8(text)?;
        self.binary(text)
    }

    pub(crate) fn binary(&mut self, bytes: &[u8]) -> Option<()> {
        self.written(|all| all.extend_from_slice(bytes))
    }

    /// The value is what `write` appends.
    pub(crate) fn written(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> Option<()> {
        let start = self.bytes.len();
        write(&mut self.bytes);
        self.push(Cell::Bytes(self.bytes.len() - start))
            .filter(|()| self.bytes.len() <= limits::OUTPUT_BYTES_MAX)
    }
}

impl Room {
    /// Whether the current field has an early column.
    pub(crate) fn is_early(&self) -> bool {
        self.early.as_ref().is_none_or(|all| all.contains(&self.path))
    }

    /// Runs `build` for a field of the current one.
    pub(crate) fn field<T>(&mut self, name: &str, build: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(name.to_owned());
        let built = build(self);
        self.path.pop();
        built
    }

    /// Counts a column.
    pub(crate) fn column(&mut self, kind: Type) -> Result<Type, String> {
        self.columns += 1;
        limits::within(self.columns, COLUMNS_MAX, "columns").map(|()| kind)
    }

    /// Runs `build` inside of the type `index`. Returns `None` if that type contains itself, or lies too deep.
    pub(crate) fn inside<T>(
        &mut self,
        index: usize,
        build: impl FnOnce(&mut Self) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        if self.open.contains(&index) || self.open.len() >= NESTING_MAX {
            return Ok(None);
        }
        self.open.push(index);
        let built = build(self);
        self.open.pop();
        built.map(Some)
    }
}

#[cfg(test)]
mod tests;
