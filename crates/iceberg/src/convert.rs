//! Turns records into rows. A record whose value does not decode becomes a row with its bytes and the reason.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::{ERRORS, Errors, Mode};
use kalda_inspect::schemas::Schemas;
use kalda_schemas::columns::{Cell, Cells, Columns, Field, Type};
use kalda_schemas::{Framed, Schema as ValueSchema, SchemaId, Side};

use crate::files::{Finished, NewFile, Plan};
use crate::schema::Schema;
use crate::{Error, Result, Wish, pause};

pub(crate) const PARTITION: &str = "_kafka_partition";
pub(crate) const OFFSET: &str = "_kafka_offset";
pub(crate) const KEY: &str = "_kafka_key";
pub(crate) const VALUE: &str = "_kafka_value";
/// The most schemas that are in memory. Data without a schema can look like many different ids.
const SCHEMAS_MAX: usize = 200;

/// The columns of every table.
pub(crate) fn own_fields() -> Vec<Field> {
    let header =
        Type::Struct(vec![Field::new("key", Type::Text), Field::new("value", Type::Bytes)]);
    vec![
        Field::new(PARTITION, Type::Int),
        Field::new(OFFSET, Type::Long),
        Field::new("_kafka_timestamp", Type::Timestamp),
        Field::new(KEY, Type::Bytes),
        Field::new("_kafka_headers", Type::List(header.into())),
        Field::new("_kafka_error", Type::Text),
        Field::new(VALUE, Type::Bytes),
    ]
}

/// The rows of one commit.
pub(crate) struct Converter<'a> {
    wish: &'a Wish,
    registry: &'a Schemas,
    /// The schema of the table, with the columns that the records have added.
    pub(crate) schema: Schema,
    file: NewFile,
    /// The files that are ready for the store.
    pub(crate) finished: Vec<Finished>,
    /// For rows without columns of a schema.
    plain: Plan,
    /// The schema of each id, or why there is none.
    schemas: BTreeMap<SchemaId, Result<Arc<ValueSchema>, String>>,
    /// The columns of each message, and their places in the file.
    plans: BTreeMap<(SchemaId, usize), Result<(Columns, Plan), String>>,
    cells: Cells,
}

impl<'a> Converter<'a> {
    pub(crate) fn new(wish: &'a Wish, registry: &'a Schemas, schema: &Schema) -> Result<Self> {
        let fields = plain_fields(wish.settings.mode);
        let schema = schema.with(&fields).map_err(Error::Paused)?;
        let (file, plain) = (NewFile::new(&schema)?, Plan::new(&schema, &fields));
        let (finished, schemas, plans, cells) = Default::default();
        Ok(Self { wish, registry, schema, file, finished, plain, schemas, plans, cells })
    }

    /// Adds the row of a record. After an error, it has added nothing.
    pub(crate) async fn add(&mut self, record: &ConsumedRecord) -> Result<()> {
        let value = record.value.as_deref();
        let flaw = match (self.wish.settings.mode, value) {
            (Mode::Schema, Some(value)) => match self.add_decoded(record, value).await? {
                Ok(()) => return Ok(()),
                Err(why) => Some(why),
            },
            (Mode::Text, Some(value)) => {
                str::from_utf8(value).err().map(|_| "the value is no text in UTF-8".to_owned())
            }
            _ => None,
        };
        if let Some(why) = flaw.as_ref().filter(|_| self.wish.settings.errors == Errors::Pause) {
            return pause(format!("{}: {why}. Set {ERRORS}=keep to go on", place(record)));
        }
        let is_text = self.wish.settings.mode == Mode::Text;
        let (bytes, text) = if is_text && flaw.is_none() { (None, value) } else { (value, None) };
        begin_row(&mut self.cells, record, flaw.as_deref(), bytes);
        if is_text {
            self.cells.push_bytes(text);
        }
        self.file.add(&self.plain, &self.cells)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.file.is_full()
    }

    /// Ends the file. Later rows go to another one, with the columns of the current schema.
    pub(crate) fn finish_file(&mut self) -> Result<()> {
        let file = std::mem::replace(&mut self.file, NewFile::new(&self.schema)?);
        self.finished.extend(file.finish()?);
        Ok(())
    }

    /// The inner error says why the value does not decode.
    async fn add_decoded(
        &mut self,
        record: &ConsumedRecord,
        value: &[u8],
    ) -> Result<Result<(), String>> {
        let header = record.headers.iter().rfind(|(name, _)| name == Side::Value.header());
        let Some(Framed { id, position, mut data }) =
            Framed::read(value, header.and_then(|(_, value)| value.as_deref()))
        else {
            return Ok(Err("the value names no schema".to_owned()));
        };
        if !self.schemas.contains_key(&id) {
            self.load(id).await?;
        }
        let schema = match &self.schemas[&id] {
            Ok(schema) => Arc::clone(schema),
            Err(why) => return Ok(Err(why.clone())),
        };
        let Some(message) = schema.message(position, &mut data) else {
            return Ok(Err(format!("schema {id} lacks the message of the value")));
        };
        if !self.plans.contains_key(&(id, message)) {
            let plan = self.plan(&schema, message)?;
            let plan = plan.map_err(|why| format!("schema {id} does not fit the table: {why}"));
            self.plans.insert((id, message), plan);
        }
        let (columns, plan) = match &self.plans[&(id, message)] {
            Ok(planned) => planned,
            Err(why) if self.wish.settings.errors == Errors::Continue => {
                return Ok(Err(why.clone()));
            }
            Err(why) => {
                let advice = format!("Set {ERRORS}=continue to store such records as bytes");
                return pause(format!("{}: {why}. {advice}", place(record)));
            }
        };
        begin_row(&mut self.cells, record, None, None);
        let read = schema.read_cells(columns, data, &mut self.cells);
        match read.and_then(|()| plan.check_size(&self.cells)) {
            Ok(()) => self.file.add(plan, &self.cells).map(Ok),
            Err(why) => Ok(Err(format!("schema {id}: {why}"))),
        }
    }

    /// A registry that does not respond says nothing about the record, so the table waits.
    async fn load(&mut self, id: SchemaId) -> Result<()> {
        let loaded = match self.registry.of_values(id, &self.wish.source).await {
            Ok(schema) => Ok(schema),
            Err(error) if error.status() == 404 => Err(format!("the registry has no schema {id}")),
            Err(error) if error.code == 42201 => Err(format!("schema {id} is invalid: {error}")),
            Err(error) => return Err(Error::Unavailable(format!("schema {id}: {error}"))),
        };
        if self.schemas.len() >= SCHEMAS_MAX {
            (self.schemas, self.plans) = Default::default();
        }
        self.schemas.insert(id, loaded);
        Ok(())
    }

    /// Gives the table the columns of a message. The inner error says why they do not fit.
    fn plan(
        &mut self,
        schema: &ValueSchema,
        message: usize,
    ) -> Result<Result<(Columns, Plan), String>> {
        let grown = schema.columns(message).and_then(|columns| {
            let fields = [own_fields(), columns.fields.clone()].concat();
            Ok((self.schema.with(&fields)?, columns, fields))
        });
        let (grown, columns, fields) = match grown {
            Ok(grown) => grown,
            Err(why) => return Ok(Err(why)),
        };
        if grown != self.schema {
            self.schema = grown;
            self.plain = Plan::new(&self.schema, &plain_fields(self.wish.settings.mode));
            self.plans.clear();
            self.finish_file()?;
        }
        Ok(Ok((columns, Plan::new(&self.schema, &fields))))
    }
}

fn plain_fields(mode: Mode) -> Vec<Field> {
    let mut fields = own_fields();
    fields.extend((mode == Mode::Text).then(|| Field::new("value", Type::Text)));
    fields
}

/// Sets the cells of the [`own_fields`].
fn begin_row(row: &mut Cells, record: &ConsumedRecord, flaw: Option<&str>, value: Option<&[u8]>) {
    let micros = record.timestamp.checked_mul(1000).filter(|_| record.timestamp != -1);
    row.clear();
    row.cells.push(Cell::Integer(record.partition.partition.into()));
    row.cells.push(Cell::Integer(record.offset.0));
    row.cells.push(micros.map_or(Cell::Null, Cell::Integer));
    row.push_bytes(record.key.as_deref());
    row.cells.push(Cell::Items(record.headers.len()));
    for (name, value) in &record.headers {
        row.cells.push(Cell::Struct);
        row.push_bytes(Some(String::from_utf8_lossy(name).as_bytes()));
        row.push_bytes(value.as_deref());
    }
    row.push_bytes(flaw.map(str::as_bytes));
    row.push_bytes(value);
}

fn place(record: &ConsumedRecord) -> String {
    format!("offset {} of partition {}", record.offset.0, record.partition.partition)
}
