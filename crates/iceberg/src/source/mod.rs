//! What a table with the latest rows learns about the database behind Debezium's events, and when it must pause.
//!
//! See `docs/decisions/0069-a-table-is-right-or-paused.md`.

mod alterations;
mod doubles;
pub(crate) mod envelope;
mod identity;
mod origin;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kalda_extensions::tables::Envelope;
use kalda_model::CollectTree as _;
use kalda_schemas::columns::{Cell, Field};
use kalda_schemas::{Schema, SchemaId, SelfDescribed};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::head::{Effect, Head};
use crate::index::{Index, Indexed};
use crate::latest::{Keys, names};
use crate::metadata::Properties;
use crate::rebuild::Marks;
use crate::schema::type_name;
use crate::warehouse::Table;
use crate::{Result, Wish};
use alterations::{SHAPES, Shapes};
use doubles::{Before, Creation, Image, Transaction, Verdict, hash};
use envelope::{Event, Operation, Part};
use identity::{IDENTITY, Identity, Key};

/// The property with the [`Tails`].
const TAILS: &str = "kalda.source-tails";
/// All properties of a [`Source`].
pub(crate) const PROPERTIES: [&str; 3] = [SHAPES, IDENTITY, TAILS];
/// Debezium's header on the event that creates a row whose key has changed.
const OLD_KEY: &[u8] = b"__debezium.oldkey";

/// The state of one turn.
pub(crate) struct Source<'a> {
    wish: &'a Wish,
    shapes: Shapes,
    identity: Identity,
    tails: Tails,
    /// The schema of each partition's last row, whose columns the shapes have.
    shaped: BTreeMap<i32, SchemaId>,
    /// The schema in the last key that was checked. Most keys repeat it.
    key_schema: Option<Bytes>,
    /// For the records that the turn reads again.
    earlier_deletes: BTreeMap<i32, Deleted>,
    /// The rows of snapshots that the turn has read.
    pub(crate) marks: Marks,
    /// The columns that the schemas of the turn fill.
    pub(crate) columns: BTreeSet<String>,
}

/// What the last events of each partition mean for the next ones.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
struct Tails {
    transactions: BTreeMap<i32, Transaction>,
    deletes: BTreeMap<i32, Deleted>,
}

/// A delete event. The tombstone that follows it has no value, and means the same.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Deleted {
    key: u64,
    position: Option<i64>,
    is_skipped: bool,
}

/// The columns of the database's table in one schema.
pub(crate) struct RowSchema {
    fields: Vec<Field>,
    /// `None` if the schema tells too little about them.
    columns: Option<alterations::Columns>,
    hash: u64,
}

impl RowSchema {
    pub(crate) fn of(schema: &Schema, fields: &[Field]) -> Self {
        let columns = schema.filled_fields("after").map(|filled| {
            let column =
                |it: &Field| (it.name.clone(), (type_name(&it.kind), filled.contains(&&*it.name)));
            fields.iter().map(column).collect_tree()
        });
        let all =
            fields.iter().map(|field| format!("{:?} {};", field.name, type_name(&field.kind)));
        Self { fields: fields.to_vec(), columns, hash: hash(String::from_iter(all).as_bytes()) }
    }

    pub(crate) fn len(&self) -> usize {
        self.fields.len()
    }

    fn image(&self, row: Part<'_>) -> Option<Image> {
        Some(Image { columns: self.hash, values: row.values()?.hash() })
    }

    fn before(&self, row: Part<'_>) -> Option<Before> {
        // If the database has logged only the key, Debezium invents values only for required columns.
        let is_logged = |(field, value): (&Field, Part<'_>)| {
            let column = self.columns.as_ref().and_then(|all| all.get(&field.name));
            value.cells != [Cell::Null] && column.is_some_and(|(_, is_filled)| !is_filled)
        };
        Some(Before {
            row: self.image(row)?,
            is_whole: row.values()?.fields(&self.fields).any(is_logged),
        })
    }
}

impl Deleted {
    fn of(head: &Head<'_>) -> Self {
        let key = hash(head.record.key.as_deref().unwrap_or_default());
        Self { key, position: head.position, is_skipped: head.effect == Effect::Nothing }
    }

    /// Gives a tombstone the meaning of the last delete event of its partition.
    fn pass_on(all: &mut BTreeMap<i32, Self>, tombstone: &mut Head<'_>) {
        let last = all.remove(&tombstone.record.partition.partition);
        if let Some(last) = last.filter(|last| last.key == Self::of(tombstone).key) {
            tombstone.position = last.position;
            tombstone.effect = if last.is_skipped { Effect::Nothing } else { Effect::Delete };
        }
    }
}

impl<'a> Source<'a> {
    pub(crate) fn of(table: &Table<'_>, wish: &'a Wish) -> Result<Self> {
        let (shapes, identity, tails) =
            (table.json(SHAPES)?, table.json(IDENTITY)?, table.json(TAILS)?);
        let (shaped, key_schema, earlier_deletes, marks, columns) = Default::default();
        Ok(Self {
            wish,
            shapes,
            identity,
            tails,
            shaped,
            key_schema,
            earlier_deletes,
            marks,
            columns,
        })
    }

    /// Takes the columns of the keys from a row, if the table has not recorded them.
    pub(crate) async fn learn_key(&mut self, table: &Table<'_>, index: &Index) -> Result<()> {
        let smallest = index.files.values().min_by_key(|listed| listed.file.file_size_in_bytes);
        let is_unknown =
            table.property(IDENTITY).is_none() && self.wish.settings.envelope == Envelope::Debezium;
        let Some(listed) = smallest.filter(|_| is_unknown) else { return Ok(()) };
        let rows = table.load_rows(listed.file.clone()).await?;
        rows.search(table, |number, row| {
            let json =
                row.key_json.filter(|_| !self.identity.has_key() && !rows.gone.contains(number));
            if let Some(key) = json.and_then(|json| Key::of(str::from_utf8(json).ok()?, None)) {
                self.identity.on_key(key);
            }
            false
        })?;
        Ok(())
    }

    /// Checks the key of a record of a connector, and completes the head of a tombstone.
    pub(crate) fn on_record(&mut self, head: &mut Head<'_>) -> Result<()> {
        self.check_key(head)?;
        if head.record.value.is_none() {
            Deleted::pass_on(&mut self.tails.deletes, head);
        }
        Ok(())
    }

    fn check_key(&mut self, head: &Head<'_>) -> Result<()> {
        let Some((key, json)) = head.record.key.as_ref().zip(head.key_json) else { return Ok(()) };
        if self.key_schema.as_ref().is_none_or(|known| !key.starts_with(known)) {
            let own = SelfDescribed::read(key);
            if (own.is_some() || self.wish.settings.envelope == Envelope::Debezium)
                && let Some(new) =
                    Key::of(json, own.as_ref().map(SelfDescribed::connect_schema).as_ref())
            {
                if let Some(why) = self.identity.key_doubt(&new) {
                    self.wish.on_doubt(head.record, &why)?;
                }
                self.identity.on_key(new);
                self.key_schema =
                    own.map(|own| Bytes::copy_from_slice(&key[..own.end_of_schema()]));
            }
        }
        Ok(())
    }

    /// Completes the head of a record of an earlier turn, whose value has been read.
    pub(crate) fn on_earlier(&mut self, head: &mut Head<'_>) {
        if head.record.value.is_none() {
            Deleted::pass_on(&mut self.earlier_deletes, head);
        } else if head.effect == Effect::Delete {
            self.earlier_deletes.insert(head.record.partition.partition, Deleted::of(head));
        }
    }

    /// Pauses the table if the event shows that its rows may differ from the database. Otherwise it corrects the effect
    /// in the `head`.
    pub(crate) fn on_event(
        &mut self,
        head: &mut Head<'_>,
        (id, row): (SchemaId, &RowSchema),
        event: &Event<'_>,
        keys: &mut Keys,
        table: Indexed<'_>,
    ) -> Result<()> {
        let (record, partition) = (head.record, head.record.partition.partition);
        if let Some(name) = event.table() {
            if let Some(why) = self.identity.table_doubt(&name) {
                self.wish.on_doubt(record, &why)?;
            }
            self.identity.on_table(name);
        }
        if head.effect == Effect::Set
            && self.shaped.get(&partition) != Some(&id)
            && let Some(columns) = &row.columns
        {
            if let Some(why) = self.shapes.doubt(record, columns) {
                self.wish.on_doubt(
                    record,
                    &format!("{why}, and sends no events for its existing rows"),
                )?;
            }
            self.shapes.on_row(record, columns.clone());
            self.shaped.insert(partition, id);
        }
        match self.judge(head, row, event, keys, table)? {
            Verdict::Apply => {}
            Verdict::Skip => head.effect = Effect::Nothing,
            Verdict::Undo(earlier) => {
                keys.put_back(head.row(), earlier);
                head.effect = Effect::Nothing;
            }
            Verdict::Doubt => self.wish.on_doubt(
                record,
                "several rows had this key during a transaction, and the events do not show which one is left",
            )?,
        }
        match event.operation {
            Some(Operation::Delete) => self.tails.deletes.insert(partition, Deleted::of(head)),
            _ => self.tails.deletes.remove(&partition),
        };
        if let Some(mark) = event.snapshot() {
            self.marks.add(mark, record.timestamp);
        }
        Ok(())
    }

    /// The properties that differ after the turn, whose rows the `table` does not have yet.
    pub(crate) fn end_turn(&mut self, table: &Table<'_>, index: &Index) -> Result<Properties> {
        for (partition, mut open) in std::mem::take(&mut self.tails.transactions) {
            if open.end_turn(index.of(table))? {
                self.tails.transactions.insert(partition, open);
            }
        }
        let changed = [
            (SHAPES, (self.shapes != table.json(SHAPES)?).then(|| json!(self.shapes))),
            (IDENTITY, (self.identity != table.json(IDENTITY)?).then(|| json!(self.identity))),
            (TAILS, (self.tails != table.json(TAILS)?).then(|| json!(self.tails))),
        ];
        Ok(changed
            .into_iter()
            .filter_map(|(name, json)| Some((name.to_owned(), json?.to_string())))
            .collect_tree())
    }

    fn judge(
        &mut self,
        head: &Head<'_>,
        row: &RowSchema,
        event: &Event<'_>,
        keys: &Keys,
        table: Indexed<'_>,
    ) -> Result<Verdict> {
        let (record, own) = (head.record, head.row());
        let Some(id) = event.transaction().filter(|_| event.operation != Some(Operation::Read))
        else {
            return Ok(Verdict::Apply);
        };
        let open = self.tails.transactions.entry(own.partition()).or_default();
        open.enter(id);
        let [bytes, shown] = names(own.key, own.key_json, &keys.defaults);
        let key = shown.or(bytes).unwrap_or_default();
        match (event.operation, row.image(event.after)) {
            (Some(Operation::Create), Some(after)) => {
                let is_move = record.headers.iter().any(|(name, _)| name == OLD_KEY);
                let creation =
                    Creation { position: head.position, is_move, earlier: keys.newest(&key) };
                open.on_create(&key, after, creation, table)
            }
            (_, after) => open.on_change(
                &key,
                row.before(event.before),
                after.filter(|_| head.effect == Effect::Set),
                table,
            ),
        }
    }
}
