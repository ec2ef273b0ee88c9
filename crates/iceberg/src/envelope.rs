//! Takes the changed row out of an event of Debezium.
//!
//! <https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-change-events-value>

use kalda_model::CollectTree as _;
use kalda_schemas::Schema;
use kalda_schemas::columns::{Cell, Cells, Columns, Field, Type};

use crate::alterations;
use crate::schema::type_name;

/// What Debezium sends for a large value that an update has not changed. An array of integers gets its bytes:
/// <https://github.com/debezium/debezium/blob/main/debezium-connector-postgres/src/main/java/io/debezium/connector/postgresql/UnchangedToastedPlaceholder.java>.
const UNAVAILABLE: &[u8] = b"__debezium_unavailable_value";
/// The same for binary data in JSON.
const UNAVAILABLE_BASE64: &[u8] = b"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
/// The only member of an array of UUIDs.
const UNAVAILABLE_UUID: &[u8] = b"b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// What Debezium takes for a month: a twelfth of 365.25 days.
const MONTH_MICROS: u64 = 2_629_800_000_000;

/// The cells of one value.
#[derive(Clone, Copy, Default)]
pub(crate) struct Part<'a> {
    cells: &'a [Cell],
    bytes: &'a [u8],
}

pub(crate) enum Event<'a> {
    /// With the new row.
    Set(Part<'a>),
    /// With what the event has of the old row.
    Delete(Part<'a>),
    Truncate,
    /// An update of MongoDB without the document.
    Partial,
}

/// The fields of the row, among those of the event. A document of MongoDB is the one field `after`, with its JSON.
pub(crate) fn row_fields(fields: &[Field]) -> Option<&[Field]> {
    let after = after_field(fields)?;
    match &after.kind {
        Type::Struct(row) => Some(row),
        Type::Text => Some(std::slice::from_ref(after)),
        _ => None,
    }
}

fn after_field(fields: &[Field]) -> Option<&Field> {
    fields.iter().find(|field| field.name == "after")
}

/// Sets the cells of an event. An old row that does not fit the columns must not keep a user from mending or deleting it.
pub(crate) fn read(
    schema: &Schema,
    columns: &Columns,
    data: &[u8],
    event: &mut Cells,
) -> Result<(), String> {
    event.clear();
    schema.read_cells(columns, data, event).or_else(|why| {
        event.clear();
        schema.read_cells_but("before", columns, data, event).ok_or(why)
    })
}

/// `None` if it changes no row.
pub(crate) fn open<'a>(fields: &[Field], event: &'a Cells) -> Option<Event<'a>> {
    let mut rest = Part { cells: &event.cells, bytes: &event.bytes };
    let [mut before, mut after, mut operation] = [Part::default(); 3];
    let row = after_field(fields).filter(|_| row_fields(fields).is_some());
    for field in fields {
        let part = rest.take(&field.kind);
        match (field.name.as_str(), row) {
            ("before", Some(row)) if part.is_row() && field.kind == row.kind => before = part,
            ("after", Some(row)) if std::ptr::eq(field, row) => after = part,
            ("op", _) => operation = part,
            _ => {}
        }
    }
    match operation.bytes {
        b"c" | b"r" | b"u" if after.is_row() => Some(Event::Set(after)),
        b"u" if row.is_some_and(|row| row.kind == Type::Text) => Some(Event::Partial),
        b"d" => Some(Event::Delete(before)),
        b"t" => Some(Event::Truncate),
        _ => None,
    }
}

/// The columns that the database had at the time of an event, if its schema tells enough about them.
pub(crate) fn source_columns(schema: &Schema, fields: &[Field]) -> Option<alterations::Columns> {
    let filled = schema.filled_fields("after")?;
    let column = |field: &Field| {
        (field.name.clone(), (type_name(&field.kind), filled.contains(&field.name.as_str())))
    };
    Some(row_fields(fields)?.iter().map(column).collect_tree())
}

/// An array that is null in an update of PostgreSQL, and may be only large and unchanged. Debezium has no placeholder
/// for most types of elements. With `REPLICA IDENTITY FULL`, the event has all values, and the old row.
pub(crate) fn doubtful_array<'a>(fields: &'a [Field], event: &Cells) -> Option<&'a str> {
    let lacks_placeholder = |field: &Field| match &field.kind {
        Type::List(element) => {
            !matches!(**element, Type::Text | Type::Bytes | Type::Int | Type::Long)
        }
        _ => false,
    };
    let row = row_fields(fields).filter(|row| row.iter().any(lacks_placeholder))?;
    let event = Part { cells: &event.cells, bytes: &event.bytes };
    let (Type::Struct(about), source) = event.field(fields, "source")? else { return None };
    let is_partial = source.inside()?.field(about, "connector")?.1.bytes == b"postgresql"
        && event.field(fields, "op")?.1.bytes == b"u"
        && !event.field(fields, "before")?.1.is_row();
    let mut values = event.field(fields, "after").filter(|_| is_partial)?.1.inside()?;
    let is_null =
        |field: &&Field| values.take(&field.kind).cells == [Cell::Null] && lacks_placeholder(field);
    row.iter().find(is_null).map(|field| field.name.as_str())
}

/// The columns whose intervals come as microseconds.
pub(crate) fn intervals(schema: &Schema) -> Vec<String> {
    schema.fields_of_type("after", "io.debezium.time.MicroDuration")
}

/// One of these `intervals` that is long enough to have a month.
pub(crate) fn doubtful_interval(
    fields: &[Field],
    intervals: &[String],
    event: &Cells,
) -> Option<String> {
    let is_long = |cell: &Cell| matches!(cell, Cell::Integer(micros) if micros.unsigned_abs() >= MONTH_MICROS);
    intervals.iter().find_map(|name| {
        let event = Part { cells: &event.cells, bytes: &event.bytes };
        let row = event.field(fields, "after")?.1.inside()?;
        row.field(row_fields(fields)?, name)?.1.cells.iter().any(is_long).then(|| name.clone())
    })
}

impl Part<'_> {
    /// Appends the values of its `count` fields.
    pub(crate) fn append_to(self, row: &mut Cells, count: usize) {
        match self.cells {
            [Cell::Struct, values @ ..] | values @ [Cell::Bytes(_)] => row.cells.extend(values),
            _ => row.cells.extend(std::iter::repeat_n(Cell::Null, count)),
        }
        row.bytes.extend(self.bytes);
    }

    pub(crate) fn lacks_a_value(self) -> bool {
        let mut rest = self.bytes;
        let mut texts = self.cells.iter().filter_map(|cell| match cell {
            Cell::Bytes(size) => rest.split_off(..*size),
            _ => None,
        });
        // A column can also have it within JSON.
        let has_it = |text: &[u8]| {
            text.split(|it| *it == b'"')
                .any(|it| [UNAVAILABLE, UNAVAILABLE_BASE64, UNAVAILABLE_UUID].contains(&it))
        };
        let numbers = UNAVAILABLE.iter().map(|it| Cell::Integer((*it).into()));
        texts.any(has_it)
            || self
                .cells
                .windows(UNAVAILABLE.len())
                .any(|it| it.iter().copied().eq(numbers.clone()))
    }

    fn is_row(self) -> bool {
        matches!(self.cells.first(), Some(Cell::Struct | Cell::Bytes(_)))
    }

    /// The values of a struct that is not null.
    fn inside(self) -> Option<Self> {
        Some(Self { cells: self.cells.strip_prefix(&[Cell::Struct])?, ..self })
    }

    /// One of its values, which are those of the `fields`.
    fn field<'f>(mut self, fields: &'f [Field], name: &str) -> Option<(&'f Type, Self)> {
        let mut all = fields.iter().map(|field| (field, self.take(&field.kind)));
        all.find(|(field, _)| field.name == name).map(|(field, part)| (&field.kind, part))
    }

    /// Splits off its first value.
    fn take(&mut self, kind: &Type) -> Self {
        let Self { cells, bytes } = *self;
        self.cells = &cells[1..];
        match (cells[0], kind) {
            (Cell::Bytes(size), _) => self.bytes = &bytes[size..],
            (Cell::Struct, Type::Struct(fields)) => {
                fields.iter().for_each(|it| _ = self.take(&it.kind))
            }
            (Cell::Items(count), Type::List(element)) => {
                (0..count).for_each(|_| _ = self.take(element))
            }
            (Cell::Items(count), Type::Map(key, value)) => {
                (0..count).for_each(|_| _ = [self.take(key), self.take(value)])
            }
            _ => {}
        }
        Self {
            cells: &cells[..cells.len() - self.cells.len()],
            bytes: &bytes[..bytes.len() - self.bytes.len()],
        }
    }
}
