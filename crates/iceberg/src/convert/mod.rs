//! Turns records into rows. A record whose value does not decode becomes a row with its bytes and the reason.

mod runs;

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::{Errors, Mode, Rows};
use kalda_inspect::schemas::Schemas;
use kalda_schemas::columns::{Cell, Cells, Columns, Type};
use kalda_schemas::{Framed, SchemaId, SelfDescribed, Side};

use crate::files::{Finished, NewFile, Plan};
use crate::head::{Effect, Head, Own};
use crate::index::Indexed;
use crate::late::Late;
use crate::latest::Keys;
use crate::lookup::{self, Found, Lookup, NO_SCHEMA, SCHEMAS_MAX};
use crate::remedy::place;
use crate::schema::Schema;
use crate::source::envelope::{self, Operation, Part};
use crate::source::{RowSchema, Source};
use crate::state::BadRows;
use crate::{Result, Wish, pause};

const NO_EVENT: &str = "the value is no change event of Debezium";
const LACKS_A_VALUE: &str =
    "Debezium has sent a placeholder for a large value. Give its table REPLICA IDENTITY FULL";
const LACKS_THE_DOCUMENT: &str = "the update lacks its document. Set the connector's capture.mode=change_streams_update_full and capture.mode.post.image=post_image";
const LACKS_THE_SCHEMA: &str =
    "the value has no schema. Set the connector's value.converter.schemas.enable=true";
/// The field with which `ExtractNewRecordState` marks a deleted row.
const DELETED: &str = "__deleted";
/// The position of the first message of a Protobuf schema.
const FIRST_MESSAGE: &[u8] = &[0];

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
    pub(crate) source: Source<'a>,
    /// The number of records that have got no row.
    pub(crate) skipped: u64,
    /// Whether a schema in a record describes its payload. A subject can also describe both as two columns.
    unwraps: bool,
    /// For rows without columns of a schema.
    plain: Plan,
    /// The columns of each message, and their places in the file.
    plans: BTreeMap<(SchemaId, usize), Result<Planned, String>>,
    /// The id in the last value, and its schema. The next values probably have the same.
    last: Option<(Option<SchemaId>, Arc<Found>)>,
    /// The most records that the next run tries.
    run_max: usize,
    cells: Cells,
    /// The values of an envelope.
    event: Cells,
}

/// How one kind of value becomes a row.
struct Planned {
    columns: Columns,
    plan: Plan,
    /// Only for an event of Debezium.
    row: Option<RowSchema>,
    /// The position of [`DELETED`] among the fields.
    deleted: Option<usize>,
}

/// Why a value has no columns.
enum Flaw {
    /// The row gets the bytes, unless every fault pauses the table.
    Value(String),
    /// The table pauses, unless it is to continue at any price.
    Table(String),
}

impl<'a> Converter<'a> {
    pub(crate) fn new(
        wish: &'a Wish,
        registry: &'a Schemas,
        mut schema: Schema,
        bad_rows: BadRows,
        source: Source<'a>,
    ) -> Result<Self> {
        let (own, mut lookup) = (Own::of(wish), Lookup::new(registry, &wish.source));
        schema.origins.last_early_id.get_or_insert(schema.last_id);
        lookup.expects_registry =
            schema.columns.iter().any(|it| !it.name.starts_with("_kafka_") && it.name != "value");
        let (schema, plain) = own.plain(wish.settings.mode, &schema)?;
        let file = NewFile::new(&schema)?;
        let unwraps = own == Own::Event || own == Own::Schema && !schema.has_wrapper();
        let (finished, keys, late, plans, cells, event) = Default::default();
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
            source,
            skipped: 0,
            unwraps,
            plain,
            plans,
            last: None,
            run_max: usize::MAX,
            cells,
            event,
        })
    }

    /// Lets the [`keys`](Self::keys) follow the defaults in their schemas.
    pub(crate) async fn load_key_defaults(&mut self) -> Result<()> {
        if self.own >= Own::Schema {
            self.keys.defaults = self.lookup.key_defaults().await?;
        }
        match self.keys.defaults.reused_name() {
            Some(name) if self.wish.settings.errors != Errors::Continue => pause(format!(
                "{name} names different fields in the versions of {}-key, so one key could replace another. {}",
                self.wish.source,
                self.wish.setting("errors=continue", "to compare the fields by their names")
            )),
            _ => Ok(()),
        }
    }

    /// Adds the rows of one or more of the first records, and returns their number. After an error, it has added nothing.
    pub(crate) async fn add(
        &mut self,
        records: &[ConsumedRecord],
        table: Indexed<'_>,
    ) -> Result<usize> {
        match self.add_run(records)? {
            0 => self.add_one(&records[0], table).await.map(|()| 1),
            count => Ok(count),
        }
    }

    async fn add_one(&mut self, record: &ConsumedRecord, table: Indexed<'_>) -> Result<()> {
        let (settings, value) = (&self.wish.settings, record.value.as_deref());
        let key_json = self.key_json(record).await?;
        let mut head = Head::of(record, key_json.as_deref());
        if settings.rows == Rows::Latest && self.unwraps {
            self.source.on_record(&mut head)?;
        }
        let flaw = match (settings.mode, value) {
            _ if head.effect == Effect::Nothing => {
                self.skipped += 1;
                return Ok(());
            }
            (Mode::Schema, Some(value)) => {
                match self.add_decoded(&mut head, value, Some(table)).await? {
                    Ok(()) => {
                        self.on_added(head);
                        return Ok(());
                    }
                    Err(flaw) => Some(flaw),
                }
            }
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
                let advice = self.wish.setting("errors=keep", "to go on");
                return pause(format!("{}: {why}. {advice}", place(record)));
            }
            Some(Flaw::Table(why)) if settings.errors != Errors::Continue => {
                let advice = self.wish.remedy("to store such records as bytes");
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
        let mut head = Head::of(record, key_json.as_deref());
        // A tombstone need not follow Debezium's event for a deleted row.
        if let Some(value) = record.value.as_deref().filter(|_| self.own >= Own::Schema)
            && self.keys.has(head.row())
        {
            let _undecodable = self.add_decoded(&mut head, value, None).await?;
        }
        self.source.on_earlier(&mut head);
        self.keys.on_earlier(head.row());
        Ok(())
    }

    pub(crate) async fn key_json(&mut self, record: &ConsumedRecord) -> Result<Option<String>> {
        match record.key.as_deref().and_then(|key| self.self_described(key)) {
            Some(key) => Ok(Some(key.payload.root().to_string())),
            None if self.own >= Own::Schema => self.lookup.key(record).await,
            None => Ok(None),
        }
    }

    fn self_described<'data>(&self, data: &'data [u8]) -> Option<SelfDescribed<'data>> {
        self.unwraps.then(|| SelfDescribed::read(data))?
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
        if head.effect == Effect::Nothing {
            self.skipped += 1;
        } else if self.wish.settings.rows == Rows::Latest {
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

    /// Gives the `head` its effect and its position. Without the `table`, it adds no row.
    async fn add_decoded(
        &mut self,
        head: &mut Head<'_>,
        value: &[u8],
        table: Option<Indexed<'_>>,
    ) -> Result<Result<(), Flaw>> {
        if let Some(own) = self.self_described(value) {
            let (brought, payload) = (self.lookup.of_self_described(&own), own.payload.root());
            if let Some(column) = brought.schema.replaced_null(payload)
                && table.is_some()
                && self.own == Own::Event
            {
                let why = format!(
                    "Connect writes the default of {column} in place of NULL. Set the connector's value.converter.replace.null.with.default=false"
                );
                self.wish.on_doubt(head.record, &why)?;
            }
            let translated = brought.found.clone().and_then(|found| {
                let data = brought
                    .schema
                    .to_avro(payload)
                    .map_err(|why| format!("{}: {why}", found.name))?;
                Ok((found, data))
            });
            return match translated {
                Ok((found, data)) => self.add_message(head, &found, (0, &data), table),
                Err(why) => Ok(Err(Flaw::Value(why))),
            };
        }
        let framed = lookup::framed(head.record, value, Side::Value);
        let id = framed.map(|framed| framed.id);
        let found = match self.last.take_if(|(last, _)| *last == id) {
            Some((_, found)) => found,
            None => match self.lookup.of_value(id).await? {
                Ok(found) => found,
                Err(why) if why == NO_SCHEMA && self.own == Own::Event => {
                    return Ok(Err(Flaw::Value(LACKS_THE_SCHEMA.to_owned())));
                }
                Err(why) => return Ok(Err(Flaw::Value(why))),
            },
        };
        let Some(message) = message_of(&found, framed, value) else {
            return Ok(Err(Flaw::Value(format!("{} lacks the message of the value", found.name))));
        };
        let mut own = head.with_schema(&found, framed.is_some());
        let added = self.add_message(&mut own, &found, message, table);
        (head.effect, head.position, self.last) = (own.effect, own.position, Some((id, found)));
        added
    }

    /// Leaves the `head` as it is if the value has a flaw.
    fn add_message(
        &mut self,
        head: &mut Head<'_>,
        found: &Found,
        (message, data): (usize, &[u8]),
        table: Option<Indexed<'_>>,
    ) -> Result<Result<(), Flaw>> {
        if !self.plans.contains_key(&(found.id, message)) {
            let planned = self.plan(found, message)?;
            self.plans.insert((found.id, message), planned);
        }
        let mut read = self.read(*head, found, message, data);
        // The bytes keep the digits that a double lacks.
        if read.is_ok() && self.cells.is_rounded {
            let bytes = head.record.value.as_deref();
            read = self.read(Head { bytes, ..*head }, found, message, data);
        }
        match read.and_then(|read| self.check_key(head.record).map(|()| read)) {
            Ok(read) => (head.effect, head.position) = read,
            Err(flaw) => return Ok(Err(flaw)),
        }
        let (Some(table), Ok(planned)) = (table, &self.plans[&(found.id, message)]) else {
            return Ok(Ok(()));
        };
        if let Some(row) = planned.row.as_ref().filter(|_| self.wish.settings.rows == Rows::Latest)
        {
            let event = envelope::open(&planned.columns.fields, &self.event);
            self.source.on_event(head, (found.id, row), &event, &mut self.keys, table)?;
        }
        if head.effect != Effect::Nothing {
            self.file.add(&planned.plan, &self.cells)?;
        }
        Ok(Ok(()))
    }

    /// Sets the cells of a row whose message has a plan. Returns the effect and the position of the record.
    fn read(
        &mut self,
        head: Head<'_>,
        found: &Found,
        message: usize,
        data: &[u8],
    ) -> Result<(Effect, Option<i64>), Flaw> {
        let Found { id, name, schema, .. } = found;
        let Planned { columns, plan, row, deleted } = self.plans[&(*id, message)]
            .as_ref()
            .map_err(|why| Flaw::Table(format!("{name} does not fit the table: {why}")))?;
        let unfit = |why| Flaw::Value(format!("{name}: {why}"));
        let mut head = Head { type_name: columns.name.as_deref(), ..head };
        let is_of_connect = found.is_brought && self.wish.settings.rows == Rows::Latest;
        if row.is_none() && deleted.is_none() && !is_of_connect {
            head.begin(self.own, &mut self.cells);
            schema.read_cells(columns, data, &mut self.cells).map_err(unfit)?;
            return plan.check_size(&self.cells).map(|()| (head.effect, None)).map_err(unfit);
        }
        let values = if row.is_some() {
            envelope::read(schema, columns, data, &mut self.event).map_err(unfit)?;
            let event = envelope::open(&columns.fields, &self.event);
            head.position = event.position();
            let (effect, row) = changed_row(&event)?;
            head.effect = effect;
            row.values()
        } else {
            self.event.clear();
            schema.read_cells(columns, data, &mut self.event).map_err(unfit)?;
            let all = Part::of(&self.event);
            let mark = deleted.and_then(|at| all.fields(&columns.fields).nth(at));
            if mark
                .is_some_and(|(_, mark)| mark.bytes == b"true" || mark.cells == [Cell::Integer(1)])
            {
                head.effect = Effect::Delete;
            }
            Some(all)
        };
        let is_cut = values.is_some_and(Part::lacks_a_value) && (row.is_some() || is_of_connect);
        if head.effect == Effect::Set && is_cut {
            return Err(Flaw::Value(LACKS_A_VALUE.to_owned()));
        }
        head.begin(self.own, &mut self.cells);
        self.cells.is_rounded = self.event.is_rounded;
        let Part { cells, bytes } = values.unwrap_or_default();
        let nulls = row.as_ref().filter(|_| values.is_none()).map_or(0, RowSchema::len);
        self.cells
            .cells
            .extend(cells.iter().copied().chain(std::iter::repeat_n(Cell::Null, nulls)));
        self.cells.bytes.extend(bytes);
        plan.check_size(&self.event).map(|()| (head.effect, head.position)).map_err(unfit)
    }

    /// Gives the table the columns of a message. The inner error says why they do not fit.
    fn plan(&mut self, found: &Found, message: usize) -> Result<Result<Planned, String>> {
        let columns = found.schema.mixed_columns(message, |fields| self.schema.early_paths(fields));
        let grown = columns.and_then(|columns| {
            let all = &columns.fields[..];
            let is_mark = |kind: &Type| matches!(kind, Type::Text | Type::Scalar | Type::Boolean);
            let deleted = all.iter().position(|it| it.name == DELETED && is_mark(&it.kind));
            let row = match envelope::row_fields(all) {
                _ if self.own != Own::Event => None,
                // A connector has flattened its events.
                None if found.is_brought || deleted.is_some() => None,
                row => Some(row.unwrap_or_default()),
            };
            let fields = [&self.own.fields()[..], row.unwrap_or(all)].concat();
            let (grown, fields) = self.schema.with(fields)?;
            let (plan, row) =
                (Plan::new(&grown, &fields), row.map(|row| RowSchema::of(&found.schema, row)));
            self.source.columns.extend(fields.into_iter().map(|field| field.name));
            Ok((grown, Planned { columns, plan, row, deleted }))
        });
        let (grown, planned) = match grown {
            Ok(grown) => grown,
            Err(why) => return Ok(Err(why)),
        };
        if std::mem::replace(&mut self.schema, grown).columns != self.schema.columns {
            self.plain = self.own.plain(self.wish.settings.mode, &self.schema)?.1;
            self.plans.clear();
            self.finish_file()?;
        } else if self.plans.len() >= SCHEMAS_MAX {
            self.plans.clear();
        }
        Ok(Ok(planned))
    }
}

/// What an event does, and the row that it shows.
fn changed_row<'a>(event: &envelope::Event<'a>) -> Result<(Effect, Part<'a>), Flaw> {
    match event.operation {
        Some(Operation::Create | Operation::Read | Operation::Update) => {
            Ok((Effect::Set, event.after))
        }
        Some(Operation::Delete) => Ok((Effect::Delete, event.before)),
        Some(Operation::Truncate) => {
            Err(Flaw::Table("the source was truncated, which removes no row here".to_owned()))
        }
        Some(Operation::Partial) => Err(Flaw::Value(LACKS_THE_DOCUMENT.to_owned())),
        None => Err(Flaw::Value(NO_EVENT.to_owned())),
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
