//! Turns records into rows. A record whose value does not decode becomes a row with its bytes and the reason.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::{ERRORS, Envelope, Errors, Mode, Rows, Settings};
use kalda_inspect::schemas::Schemas;
use kalda_schemas::columns::{Cell, Cells, Columns, Field, Type};
use kalda_schemas::{Format, Framed, SchemaId, SelfDescribed, Side};

use crate::ahead::Ahead;
use crate::alterations::Shapes;
use crate::envelope::{self, Event};
use crate::files::{Finished, NewFile, Plan, Row};
use crate::late::Late;
use crate::latest::Keys;
use crate::lookup::{self, Found, Lookup, NO_SCHEMA, SCHEMAS_MAX};
use crate::schema::Schema;
use crate::state::BadRows;
use crate::{Error, Result, Wish, pause};

pub(crate) const PARTITION: &str = "_kafka_partition";
pub(crate) const OFFSET: &str = "_kafka_offset";
pub(crate) const TIMESTAMP: &str = "_kafka_timestamp";
pub(crate) const KEY: &str = "_kafka_key";
pub(crate) const VALUE: &str = "_kafka_value";
pub(crate) const TOMBSTONE: &str = "_kafka_tombstone";
pub(crate) const KEY_JSON: &str = "_kafka_key_json";

const NO_EVENT: &str = "the value is no change event of Debezium";
const LACKS_A_VALUE: &str =
    "Debezium has sent a placeholder for a large value. Give its table REPLICA IDENTITY FULL";
const LACKS_THE_DOCUMENT: &str = "the update lacks its document. Set the connector's capture.mode=change_streams_update_full and capture.mode.post.image=post_image";
const LACKS_THE_SCHEMA: &str =
    "the value has no schema. Set the connector's value.converter.schemas.enable=true";
/// The position of the first message of a Protobuf schema.
const FIRST_MESSAGE: &[u8] = &[0];

/// Which of Kalda's own columns a table has. Each includes the ones before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Own {
    Plain,
    Schema,
}

/// The rows of one commit.
pub(crate) struct Converter<'a> {
    wish: &'a Wish,
    lookup: Lookup<'a>,
    own: Own,
    /// The schema of the table, with the columns that the records have added.
    pub(crate) schema: Schema,
    file: NewFile,
    /// The files that are ready for the store.
    pub(crate) finished: Vec<Finished>,
    /// Empty unless the table has only the latest rows.
    pub(crate) keys: Keys,
    pub(crate) late: Late,
    pub(crate) bad_rows: BadRows,
    pub(crate) shapes: Shapes,
    /// The schema of each partition's last row, whose columns the shapes have.
    shaped: BTreeMap<i32, SchemaId>,
    /// The columns of each schema that have an interval as microseconds.
    intervals: BTreeMap<SchemaId, Vec<String>>,
    /// For rows without columns of a schema.
    plain: Plan,
    /// The columns of each message, and their places in the file.
    plans: BTreeMap<(SchemaId, usize), Result<(Columns, Plan), String>>,
    /// The id in the last value, and its schema. The next values probably have the same.
    last: Option<(Option<SchemaId>, Arc<Found>)>,
    /// Values that have been decoded with that schema.
    ahead: Option<(SchemaId, Ahead)>,
    cells: Cells,
    /// The values of an envelope.
    event: Cells,
}

/// The values of Kalda's own columns.
#[derive(Clone, Copy)]
struct Head<'a> {
    record: &'a ConsumedRecord,
    key_json: Option<&'a str>,
    effect: Effect,
    /// Whether an earlier turn has read the record, so that only its effect is wanted.
    is_earlier: bool,
    flaw: Option<&'a str>,
    bytes: Option<&'a [u8]>,
    schema_id: Option<i64>,
    type_name: Option<&'a str>,
}

/// What a record does to its key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Set,
    Delete,
}

/// Why a value has no columns.
enum Flaw {
    /// The row gets the bytes, unless every fault pauses the table.
    Value(String),
    /// The table pauses, unless it is to continue at any price.
    Table(String),
}

impl Own {
    pub(crate) fn of(wish: &Wish) -> Self {
        match wish.settings.mode {
            Mode::Bytes | Mode::Text => Self::Plain,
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
        ];
        all.into_iter()
            .filter(|it| it.0 <= self)
            .map(|(_, name, kind)| Field::new(name, kind))
            .collect()
    }

    /// The schema with the columns for rows without a schema, and the plan for these.
    fn plain(self, mode: Mode, schema: &Schema) -> Result<(Schema, Plan)> {
        let mut fields = self.fields();
        fields.extend((mode == Mode::Text).then(|| Field::new("value", Type::Text)));
        let (schema, fields) = schema.with(fields).map_err(Error::Paused)?;
        let plan = Plan::new(&schema, &fields);
        Ok((schema, plan))
    }
}

impl<'a> Converter<'a> {
    pub(crate) fn new(
        wish: &'a Wish,
        registry: &'a Schemas,
        mut schema: Schema,
        bad_rows: BadRows,
        shapes: Shapes,
    ) -> Result<Self> {
        let (own, mut lookup) = (Own::of(wish), Lookup::new(registry, &wish.source));
        schema.origins.last_early_id.get_or_insert(schema.last_id);
        lookup.expects_registry =
            schema.columns.iter().any(|it| !it.name.starts_with("_kafka_") && it.name != "value");
        let (schema, plain) = own.plain(wish.settings.mode, &schema)?;
        let file = NewFile::new(&schema)?;
        let (finished, keys, late, shaped, intervals, plans, cells, event) = Default::default();
        Ok(Self {
            wish,
            lookup,
            own,
            schema,
            file,
            finished,
            keys,
            late,
            bad_rows,
            shapes,
            shaped,
            intervals,
            plain,
            plans,
            last: None,
            ahead: None,
            cells,
            event,
        })
    }

    /// Lets the [`keys`](Self::keys) follow the defaults in their schemas.
    pub(crate) async fn load_key_defaults(&mut self) -> Result<()> {
        if self.own == Own::Schema {
            self.keys.defaults = self.lookup.key_defaults().await?;
        }
        match self.keys.defaults.reused_name() {
            Some(name) if self.wish.settings.errors != Errors::Continue => pause(format!(
                "{name} names different fields in the versions of {}-key, so one key could replace another. Set {ERRORS}=continue to compare the fields by their names",
                self.wish.source
            )),
            _ => Ok(()),
        }
    }

    /// Prepares the records that [`add`](Self::add) gets next.
    pub(crate) fn read_ahead(&mut self, records: &[ConsumedRecord]) {
        let (last, plans) = (self.last.as_ref(), &self.plans);
        let last = last.filter(|_| self.wish.settings.envelope == Envelope::None);
        self.ahead = last.map(|(id, found)| {
            let decode = |record: &ConsumedRecord, cells: &mut Cells| {
                let value = record.value.as_deref()?;
                let framed = lookup::framed(record, value, Side::Value);
                let has_the_schema = framed.map(|framed| framed.id) == *id;
                let (message, data) =
                    has_the_schema.then(|| message_of(found, framed, value))??;
                let (columns, _) = plans.get(&(found.id, message))?.as_ref().ok()?;
                found.schema.read_cells(columns, data, cells).ok()
            };
            (found.id, Ahead::of(records, decode))
        });
    }

    /// Adds the row of a record. After an error, it has added nothing.
    pub(crate) async fn add(&mut self, record: &ConsumedRecord) -> Result<()> {
        let (settings, value) = (&self.wish.settings, record.value.as_deref());
        let key_json = self.key_json(record).await?;
        let head = Head::of(record, key_json.as_deref());
        let flaw = match (settings.mode, value) {
            (Mode::Schema, Some(value)) => match self.add_decoded(head, value).await? {
                Ok(effect) => {
                    self.on_added(Head { effect, ..head });
                    return Ok(());
                }
                Err(flaw) => Some(flaw),
            },
            (Mode::Text, Some(value)) if str::from_utf8(value).is_err() => {
                Some(Flaw::Value("the value is no text in UTF-8".to_owned()))
            }
            _ => self.check_key(record).err(),
        };
        // A bad row would replace the good row of its key.
        let is_replacing = settings.rows == Rows::Latest && record.key.is_some();
        let flaw = flaw.map(|flaw| match flaw {
            Flaw::Value(why) if is_replacing => Flaw::Table(why),
            other => other,
        });
        let flaw = match &flaw {
            Some(Flaw::Value(why)) if settings.errors == Errors::Pause => {
                return pause(format!("{}: {why}. Set {ERRORS}=keep to go on", place(record)));
            }
            Some(Flaw::Table(why)) if settings.errors != Errors::Continue => {
                let advice = format!("Set {ERRORS}=continue to store such records as bytes");
                return pause(format!("{}: {why}. {advice}", place(record)));
            }
            Some(Flaw::Value(why) | Flaw::Table(why)) => Some(why.as_str()),
            None => None,
        };
        let is_text = settings.mode == Mode::Text;
        let (bytes, text) = if is_text && flaw.is_none() { (None, value) } else { (value, None) };
        let head = Head { flaw, bytes, ..head };
        head.begin(self.own, &mut self.cells);
        if is_text {
            self.cells.push_bytes(text);
        }
        self.file.add(&self.plain, &self.cells).map(|()| self.on_added(head))
    }

    /// Compares the new rows with a record that an earlier turn has read.
    pub(crate) async fn on_earlier(&mut self, record: &ConsumedRecord) -> Result<()> {
        let key_json = self.key_json(record).await?;
        let mut head = Head { is_earlier: true, ..Head::of(record, key_json.as_deref()) };
        // A tombstone need not follow Debezium's event for a deleted row.
        if let (Envelope::Debezium, Some(value)) = (self.wish.settings.envelope, &record.value)
            && self.keys.has(head.row())
            && let Ok(effect) = self.add_decoded(head, value).await?
        {
            head.effect = effect;
        }
        self.keys.on_earlier(head.row());
        Ok(())
    }

    pub(crate) async fn key_json(&mut self, record: &ConsumedRecord) -> Result<Option<String>> {
        match record.key.as_deref().and_then(|key| self.self_described(key)) {
            Some(key) => Ok(Some(key.payload.root().to_string())),
            None if self.own == Own::Schema => self.lookup.key(record).await,
            None => Ok(None),
        }
    }

    /// Without an envelope, the topic's subject describes the whole JSON.
    fn self_described<'data>(&self, data: &'data [u8]) -> Option<SelfDescribed<'data>> {
        let is_expected =
            self.own == Own::Schema && self.wish.settings.envelope == Envelope::Debezium;
        is_expected.then(|| SelfDescribed::read(data))?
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

    fn on_added(&mut self, head: Head<'_>) {
        match head.flaw {
            Some(why) => self.bad_rows.on_bad(format!("{why:.300}")),
            None if head.record.value.is_some() => self.bad_rows.on_good(),
            None => {}
        }
        if self.wish.settings.rows == Rows::Latest {
            self.keys.add(head.row());
            self.late.on_row(head.row());
        }
    }

    fn check_key(&self, record: &ConsumedRecord) -> Result<(), Flaw> {
        match self.wish.settings.rows == Rows::Latest && record.key.is_none() {
            true => Err(Flaw::Value("the record has no key".to_owned())),
            false => Ok(()),
        }
    }

    async fn add_decoded(&mut self, head: Head<'_>, value: &[u8]) -> Result<Result<Effect, Flaw>> {
        if let Some(own) = self.self_described(value) {
            let (brought, payload) = (self.lookup.of_self_described(&own), own.payload.root());
            if let Some(column) = brought.schema.replaced_null(payload).filter(|_| !head.is_earlier)
            {
                let why = format!(
                    "Connect writes the default of {column} in place of NULL. Set the connector's value.converter.replace.null.with.default=false"
                );
                self.on_doubt(head.record, &why)?;
            }
            let translated = brought.found.clone().and_then(|found| {
                let data = brought
                    .schema
                    .to_avro(payload)
                    .map_err(|why| format!("{}: {why}", found.name))?;
                Ok((found, data))
            });
            return match translated {
                Ok((found, data)) => self.add_message(head, &found, 0, &data),
                Err(why) => Ok(Err(Flaw::Value(why))),
            };
        }
        let framed = lookup::framed(head.record, value, Side::Value);
        let found = match self.lookup.of_value(framed.map(|it| it.id)).await? {
            Ok(found) => found,
            Err(why) if why == NO_SCHEMA && self.wish.settings.envelope == Envelope::Debezium => {
                return Ok(Err(Flaw::Value(LACKS_THE_SCHEMA.to_owned())));
            }
            Err(why) => return Ok(Err(Flaw::Value(why))),
        };
        let Some((message, data)) = message_of(&found, framed, value) else {
            return Ok(Err(Flaw::Value(format!("{} lacks the message of the value", found.name))));
        };
        // Binary data also decodes with a wrong schema, so a guess keeps the bytes.
        let is_guess = framed.is_none() && found.schema.format() != Format::Json;
        let head = Head { bytes: is_guess.then_some(value), schema_id: found.number, ..head };
        let added = self.add_message(head, &found, message, data);
        self.last = Some((framed.map(|framed| framed.id), found));
        added
    }

    fn add_message(
        &mut self,
        head: Head<'_>,
        found: &Found,
        message: usize,
        data: &[u8],
    ) -> Result<Result<Effect, Flaw>> {
        if !self.plans.contains_key(&(found.id, message)) {
            let plan = self.plan(found, message)?;
            self.plans.insert((found.id, message), plan);
        }
        let mut effect = self.read(head, found, message, data);
        if head.is_earlier {
            return Ok(effect);
        }
        // The bytes keep the digits that a double lacks.
        if effect.is_ok() && self.cells.is_rounded {
            let bytes = head.record.value.as_deref();
            effect = self.read(Head { bytes, ..head }, found, message, data);
        }
        let effect = effect.and_then(|effect| self.check_key(head.record).map(|()| effect));
        let Settings { rows, envelope, .. } = self.wish.settings;
        if matches!((rows, envelope, &effect), (Rows::Latest, Envelope::Debezium, Ok(Effect::Set)))
        {
            self.check_source(head.record, found, message)?;
        }
        if let (Ok(_), Ok((_, plan))) = (&effect, &self.plans[&(found.id, message)]) {
            self.file.add(plan, &self.cells)?;
        }
        Ok(effect)
    }

    /// Pauses the table if the event that has just been read shows that its rows may differ from the database.
    fn check_source(
        &mut self,
        record: &ConsumedRecord,
        found: &Found,
        message: usize,
    ) -> Result<()> {
        let Ok((Columns { fields, .. }, _)) = &self.plans[&(found.id, message)] else {
            return Ok(());
        };
        if let Some(array) = envelope::doubtful_array(fields, &self.event) {
            let why = format!(
                "{array} is null, or too large for Debezium to send. Give its table REPLICA IDENTITY FULL"
            );
            self.on_doubt(record, &why)?;
        }
        let intervals = self.intervals.entry(found.id);
        let intervals = intervals.or_insert_with(|| envelope::intervals(&found.schema));
        if let Some(interval) = envelope::doubtful_interval(fields, intervals, &self.event) {
            let why = format!(
                "{interval} may have months, for which Debezium sends an average length. Set the connector's interval.handling.mode=string"
            );
            self.on_doubt(record, &why)?;
        }
        if self.shaped.get(&record.partition.partition) != Some(&found.id)
            && let Some(columns) = envelope::source_columns(&found.schema, fields)
        {
            if let Some(why) = self.shapes.doubt(record, &columns) {
                self.on_doubt(
                    record,
                    &format!("{why}, and sends no events for its existing rows"),
                )?;
            }
            self.shapes.on_row(record, columns);
            self.shaped.insert(record.partition.partition, found.id);
        }
        Ok(())
    }

    /// The record has a row, but this or other rows may be wrong.
    fn on_doubt(&self, record: &ConsumedRecord, why: &str) -> Result<()> {
        match self.wish.settings.errors {
            Errors::Continue => Ok(()),
            _ => pause(format!(
                "{}: {why}. Let Debezium take a new snapshot, and set {ERRORS}=continue until the table has that",
                place(record)
            )),
        }
    }

    /// Sets the cells of a row whose message has a plan.
    fn read(
        &mut self,
        head: Head<'_>,
        found: &Found,
        message: usize,
        data: &[u8],
    ) -> Result<Effect, Flaw> {
        let Found { id, name, schema, .. } = found;
        let (columns, plan) = self.plans[&(*id, message)]
            .as_ref()
            .map_err(|why| Flaw::Table(format!("{name} does not fit the table: {why}")))?;
        let unfit = |why| Flaw::Value(format!("{name}: {why}"));
        let mut head = Head { type_name: columns.name.as_deref(), ..head };
        if self.wish.settings.envelope == Envelope::None {
            head.begin(self.own, &mut self.cells);
            let ahead = self.ahead.as_mut().filter(|(decoded_with, _)| decoded_with == id);
            if !ahead.is_some_and(|(_, ahead)| ahead.take(head.record, &mut self.cells)) {
                schema.read_cells(columns, data, &mut self.cells).map_err(unfit)?;
            }
            return plan.check_size(&self.cells).map(|()| head.effect).map_err(unfit);
        }
        envelope::read(schema, columns, data, &mut self.event).map_err(unfit)?;
        let row = match envelope::open(&columns.fields, &self.event) {
            Some(Event::Set(row)) => row,
            Some(Event::Delete(row)) => {
                head.effect = Effect::Delete;
                row
            }
            Some(Event::Truncate) => {
                return Err(Flaw::Table(
                    "the source was truncated, which removes no row here".to_owned(),
                ));
            }
            Some(Event::Partial) => return Err(Flaw::Value(LACKS_THE_DOCUMENT.to_owned())),
            None => return Err(Flaw::Value(NO_EVENT.to_owned())),
        };
        if head.effect == Effect::Set && row.lacks_a_value() {
            return Err(Flaw::Value(LACKS_A_VALUE.to_owned()));
        }
        head.begin(self.own, &mut self.cells);
        self.cells.is_rounded = self.event.is_rounded;
        row.append_to(
            &mut self.cells,
            envelope::row_fields(&columns.fields).unwrap_or_default().len(),
        );
        plan.check_size(&self.event).map(|()| head.effect).map_err(unfit)
    }

    /// Gives the table the columns of a message. The inner error says why they do not fit.
    fn plan(&mut self, found: &Found, message: usize) -> Result<Result<(Columns, Plan), String>> {
        // The decoded values may belong to columns that change now.
        self.ahead = None;
        let columns = found.schema.mixed_columns(message, |fields| self.schema.early_paths(fields));
        let grown = columns.and_then(|columns| {
            let fields = match self.wish.settings.envelope {
                Envelope::None => &columns.fields[..],
                Envelope::Debezium => envelope::row_fields(&columns.fields).unwrap_or_default(),
            };
            let (grown, fields) = self.schema.with([&self.own.fields()[..], fields].concat())?;
            let plan = Plan::new(&grown, &fields);
            Ok((grown, columns, plan))
        });
        let (grown, columns, plan) = match grown {
            Ok(grown) => grown,
            Err(why) => return Ok(Err(why)),
        };
        if std::mem::replace(&mut self.schema, grown).columns != self.schema.columns {
            self.plain = self.own.plain(self.wish.settings.mode, &self.schema)?.1;
            self.plans.clear();
            self.finish_file()?;
        } else if self.plans.len() >= SCHEMAS_MAX {
            self.plans.clear();
            self.intervals.clear();
        }
        Ok(Ok((columns, plan)))
    }
}

impl<'a> Head<'a> {
    fn of(record: &'a ConsumedRecord, key_json: Option<&'a str>) -> Self {
        let effect = if record.value.is_some() { Effect::Set } else { Effect::Delete };
        let (flaw, bytes, schema_id, type_name) = Default::default();
        Self { record, key_json, effect, is_earlier: false, flaw, bytes, schema_id, type_name }
    }

    fn row(self) -> Row<'a> {
        let Self { record, .. } = self;
        Row {
            place: Some((record.partition.partition, record.offset.0)),
            key: record.key.as_deref(),
            key_json: self.key_json.map(str::as_bytes),
            timestamp: record.timestamp.checked_mul(1000).filter(|_| record.timestamp != -1),
            value: self.bytes,
            is_tombstone: self.effect == Effect::Delete,
        }
    }

    /// Sets the cells of [`Own::fields`].
    fn begin(self, own: Own, row: &mut Cells) {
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
    }
}

/// The number of the value's message in its schema, and the data of that message.
fn message_of<'a>(
    found: &Found,
    framed: Option<Framed<'a>>,
    value: &'a [u8],
) -> Option<(usize, &'a [u8])> {
    let (position, mut data) =
        framed.map_or((Some(FIRST_MESSAGE), value), |framed| (framed.position, framed.data));
    Some((found.schema.message(position, &mut data)?, data))
}

fn place(record: &ConsumedRecord) -> String {
    format!("offset {} of partition {}", record.offset.0, record.partition.partition)
}
