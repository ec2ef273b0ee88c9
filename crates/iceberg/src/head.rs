//! Kalda's own columns, with which each row begins.

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::{Envelope, Mode};
use kalda_schemas::Format;
use kalda_schemas::columns::{Cell, Cells, Field, Type};

use crate::files::{Plan, Row};
use crate::lookup::Found;
use crate::schema::Schema;
use crate::{Error, Result, Wish};

pub(crate) const PARTITION: &str = "_kafka_partition";
pub(crate) const OFFSET: &str = "_kafka_offset";
pub(crate) const TIMESTAMP: &str = "_kafka_timestamp";
pub(crate) const KEY: &str = "_kafka_key";
pub(crate) const VALUE: &str = "_kafka_value";
pub(crate) const TOMBSTONE: &str = "_kafka_tombstone";
pub(crate) const KEY_JSON: &str = "_kafka_key_json";
pub(crate) const POSITION: &str = "_kafka_source_position";

/// Which of Kalda's own columns a table has. Each includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Own {
    Plain,
    Schema,
    Event,
}

/// The values of Kalda's own columns.
#[derive(Clone, Copy)]
pub(crate) struct Head<'a> {
    pub(crate) record: &'a ConsumedRecord,
    pub(crate) key_json: Option<&'a str>,
    pub(crate) effect: Effect,
    /// Where the database's log has the change.
    pub(crate) position: Option<i64>,
    pub(crate) flaw: Option<&'a str>,
    pub(crate) bytes: Option<&'a [u8]>,
    pub(crate) schema_id: Option<i64>,
    pub(crate) type_name: Option<&'a str>,
}

/// What a record does to its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Set,
    Delete,
    /// The record is about another row than that of its key, and gets no row.
    Nothing,
}

impl Own {
    pub(crate) fn of(wish: &Wish) -> Self {
        match wish.settings.mode {
            Mode::Bytes | Mode::Text => Self::Plain,
            Mode::Schema if wish.settings.envelope == Envelope::Debezium => Self::Event,
            Mode::Schema => Self::Schema,
        }
    }

    pub(crate) fn fields(self) -> Vec<Field> {
        let header =
            Type::Struct(vec![Field::new("key", Type::Text), Field::new("value", Type::Bytes)]);
        let all = [
            (Self::Plain, PARTITION, Type::Int),
            (Self::Plain, OFFSET, Type::Long),
            (Self::Plain, TIMESTAMP, Type::Timestamp),
            (Self::Plain, KEY, Type::Bytes),
            (Self::Plain, "_kafka_headers", Type::List(header.into())),
            (Self::Plain, "_kafka_error", Type::Text),
            (Self::Plain, VALUE, Type::Bytes),
            (Self::Plain, TOMBSTONE, Type::Boolean),
            (Self::Schema, KEY_JSON, Type::Text),
            (Self::Schema, "_kafka_schema_id", Type::Int),
            (Self::Schema, "_kafka_type", Type::Text),
            (Self::Event, POSITION, Type::Long),
        ];
        all.into_iter()
            .filter(|it| it.0 <= self)
            .map(|(_, name, kind)| Field::new(name, kind))
            .collect()
    }

    /// The schema with the columns for rows without a schema, and the plan for these.
    pub(crate) fn plain(self, mode: Mode, schema: &Schema) -> Result<(Schema, Plan)> {
        let mut fields = self.fields();
        fields.extend((mode == Mode::Text).then(|| Field::new("value", Type::Text)));
        let (schema, fields) = schema.with(fields).map_err(Error::Paused)?;
        let plan = Plan::new(&schema, &fields);
        Ok((schema, plan))
    }
}

impl<'a> Head<'a> {
    pub(crate) fn of(record: &'a ConsumedRecord, key_json: Option<&'a str>) -> Self {
        let effect = if record.value.is_some() { Effect::Set } else { Effect::Delete };
        let (position, flaw, bytes, schema_id, type_name) = Default::default();
        Self { record, key_json, effect, position, flaw, bytes, schema_id, type_name }
    }

    /// For a value that is decoded with this schema, which it may have named.
    pub(crate) fn with_schema(self, found: &Found, is_named: bool) -> Self {
        // Binary data also decodes with a wrong schema, so a guess keeps the bytes.
        let is_guess = !is_named && found.schema.format() != Format::Json;
        Self {
            bytes: self.record.value.as_deref().filter(|_| is_guess),
            schema_id: found.number,
            ..self
        }
    }

    pub(crate) fn row(self) -> Row<'a> {
        let Self { record, .. } = self;
        Row {
            place: Some((record.partition.partition, record.offset.0)),
            key: record.key.as_deref(),
            key_json: self.key_json.map(str::as_bytes),
            timestamp: record.timestamp.checked_mul(1000).filter(|_| record.timestamp != -1),
            position: self.position,
            value: self.bytes,
            is_tombstone: self.effect == Effect::Delete,
        }
    }

    /// Sets the cells of [`Own::fields`].
    pub(crate) fn begin(self, own: Own, row: &mut Cells) {
        let (record, Row { key, key_json, timestamp, value, .. }) = (self.record, self.row());
        row.clear();
        row.cells.push(Cell::Integer(record.partition.partition.into()));
        row.cells.push(Cell::Integer(record.offset.0));
        row.cells.push(timestamp.map_or(Cell::Null, Cell::Integer));
        row.push_bytes(key);
        row.cells.push(Cell::Items(record.headers.len()));
        for (name, value) in &record.headers {
            row.cells.push(Cell::Struct);
            row.push_bytes(Some(String::from_utf8_lossy(name).as_bytes()));
            row.push_bytes(value.as_deref());
        }
        row.push_bytes(self.flaw.map(str::as_bytes));
        row.push_bytes(value);
        row.cells.push(Cell::Integer((self.effect == Effect::Delete).into()));
        if own >= Own::Schema {
            row.push_bytes(key_json);
            row.cells.push(self.schema_id.map_or(Cell::Null, Cell::Integer));
            row.push_bytes(self.type_name.map(str::as_bytes));
        }
        if own >= Own::Event {
            row.cells.push(self.position.map_or(Cell::Null, Cell::Integer));
        }
    }
}
