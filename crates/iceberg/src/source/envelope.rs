//! Takes the changed row out of an event of Debezium.
//!
//! <https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-change-events-value>

use std::hash::Hasher as _;

use kalda_schemas::Schema;
use kalda_schemas::columns::{Cell, Cells, Columns, Field, Type};
use twox_hash::XxHash64;

/// What Debezium sends for a large value that an update has not changed. An array of integers gets its bytes:
/// <https://github.com/debezium/debezium/blob/main/debezium-connector-postgres/src/main/java/io/debezium/connector/postgresql/UnchangedToastedPlaceholder.java>.
const UNAVAILABLE: &[u8] = b"__debezium_unavailable_value";
/// The same for binary data in JSON.
const UNAVAILABLE_BASE64: &[u8] = b"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
/// The only member of an array of UUIDs.
const UNAVAILABLE_UUID: &[u8] = b"b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// The cells of one value, or of the fields of a struct.
#[derive(Clone, Copy, Default)]
pub(crate) struct Part<'a> {
    pub(crate) cells: &'a [Cell],
    pub(crate) bytes: &'a [u8],
}

/// The parts of an event. A missing one has no cells.
#[derive(Default)]
pub(crate) struct Event<'a> {
    /// `None` if the value is no event.
    pub(crate) operation: Option<Operation>,
    /// What it has of the old row.
    pub(crate) before: Part<'a>,
    pub(crate) after: Part<'a>,
    /// The fields of `source`, and their values.
    pub(super) source: (&'a [Field], Part<'a>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    /// A snapshot has read the row.
    Read,
    Update,
    Delete,
    Truncate,
    /// An update of MongoDB without the document.
    Partial,
}

/// The fields of the row, among those of the event. A document of MongoDB is the one field `after`, with its JSON.
pub(crate) fn row_fields(fields: &[Field]) -> Option<&[Field]> {
    let after = after_field(fields).filter(|_| fields.iter().any(|field| field.name == "op"))?;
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

/// Finds the parts in the cells of an event with these `fields`.
pub(crate) fn open<'a>(fields: &'a [Field], cells: &'a Cells) -> Event<'a> {
    let (mut event, mut operation) = (Event::default(), Part::default());
    let row = after_field(fields).filter(|_| row_fields(fields).is_some());
    for (field, part) in Part::of(cells).fields(fields) {
        match (field.name.as_str(), &field.kind, row) {
            ("before", kind, Some(row)) if *kind == row.kind && part.values().is_some() => {
                event.before = part
            }
            ("after", _, Some(row)) if std::ptr::eq(field, row) => event.after = part,
            ("source", Type::Struct(inner), _) => {
                event.source = part.values().map(|values| (&inner[..], values)).unwrap_or_default();
            }
            ("op", ..) => operation = part,
            _ => {}
        }
    }
    event.operation = match (operation.bytes, event.after.values()) {
        (b"c", Some(_)) => Some(Operation::Create),
        (b"r", Some(_)) => Some(Operation::Read),
        (b"u", Some(_)) => Some(Operation::Update),
        (b"u", None) if row.is_some_and(|row| row.kind == Type::Text) => Some(Operation::Partial),
        (b"d", _) => Some(Operation::Delete),
        (b"t", _) => Some(Operation::Truncate),
        _ => None,
    };
    event
}

impl<'a> Part<'a> {
    pub(crate) fn of(all: &'a Cells) -> Self {
        Self { cells: &all.cells, bytes: &all.bytes }
    }

    /// The values of a struct that is not null, or the one value of a document.
    pub(crate) fn values(self) -> Option<Self> {
        match self.cells {
            [Cell::Struct, cells @ ..] | cells @ [Cell::Bytes(_)] => Some(Self { cells, ..self }),
            _ => None,
        }
    }

    /// Each of the `fields` whose values it has, with its value.
    pub(crate) fn fields(mut self, fields: &[Field]) -> impl Iterator<Item = (&Field, Self)> {
        fields.iter().map(move |field| (field, self.take(&field.kind)))
    }

    /// Equal values have the same hash, also in another process.
    pub(super) fn hash(self) -> u64 {
        let mut hasher = XxHash64::with_seed(0);
        for cell in self.cells {
            hasher.write(
                &match *cell {
                    Cell::Null => i128::MIN,
                    Cell::Struct => 0,
                    Cell::Integer(number) => number.into(),
                    Cell::Float(number) => number.to_bits().into(),
                    Cell::Decimal(number) => number,
                    Cell::Bytes(count) | Cell::Items(count) => count as i128,
                }
                .to_le_bytes(),
            );
        }
        hasher.write(self.bytes);
        hasher.finish()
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
