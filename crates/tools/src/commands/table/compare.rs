//! `table compare`: reads a table and an export of its database side by side.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kalda_bucket::{Bucket, Buckets as _, SystemBuckets};
use kalda_extensions::tables::VERSION_QUERY;
use kalda_iceberg::{Cell, Contents, Field, Type};
use kalda_inspect::calls::{Question, ask_any};
use kalda_json::{Json, Object};
use kalda_moves::Repository;

use super::export::Export;
use super::join::{self, BYTES_MAX, Side};
use super::report::Report;
use super::values::{Stored, Tag, put};
use crate::commands::args::{flag, json, number, operand, option};
use crate::commands::produce::csv::spelling_among;
use crate::commands::{Command, Request};
use crate::connect::block_on;
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::spool;

const LIMIT: usize = 20;

pub(super) fn command() -> Command {
    Command::of_cluster("compare", "Compares a table with an export of its database, and names the keys and columns that differ.", run)
        .notes("FILE has CSV with the names of the columns, or JSON lines; - is the standard input. The exit code is 1 if a row differs.")
        .needs("Read on the topic, and access to the store of the tables")
        .example("table compare shop.public.orders orders.csv")
        .args([
            operand("TOPIC"),
            operand("FILE"),
            option("key", "NAME,...", "The columns that identify a row. (default: the fields of the records' keys)"),
            flag("json-lines", "Each line is a JSON object. (default: if the name ends with .json, .jsonl or .ndjson)").short('J'),
            number("limit", "COUNT", "Name so many keys. (default: 20)"),
            option("null-cell", "TEXT", "The cell of a CSV file that means NULL. Without it, an empty cell equals NULL and the empty text."),
            option("columns", "NAME,...", "The names for a CSV file without any. With --names-line, they replace those of the file. - leaves a column out."),
            number("names-line", "LINE", "The line with the names of the columns. Earlier lines are skipped."),
            option("separator", "CHARACTER", "What separates the columns, such as ; or tab. (default: the one in the first row)"),
            option("dates", "dmy|mdy", "The order in values such as 01/02/2026."),
            option("decimal", "point|comma", "The decimal sign. The other one then separates thousands."),
            option("zone", "OFFSET", "The zone of times without one: UTC, or an offset such as +01:00."),
            option("encoding", "NAME", "That of the file, such as windows-1252."),
            option("store", "URL", "Where this machine finds the brokers' iceberg.store.url, if that is elsewhere."),
            option("store-config", "FILE", "A file with the options of that store, such as its endpoint and its keys."),
            json(),
        ])
}

/// A column of the export.
pub(super) struct Column {
    /// As the export spells it.
    pub(super) name: String,
    /// Among the columns of the export.
    pub(super) position: usize,
    /// `None` if the table lacks it.
    pub(super) field: Option<Field>,
}

/// What both sides have in each row.
pub(super) struct Columns {
    /// Those of the key come first.
    pub(super) all: Vec<Column>,
    pub(super) key_count: usize,
    /// The table's columns with the key of each record, if a column of the key is only there.
    record_key: Vec<&'static str>,
    /// CSV does not tell the empty text from NULL.
    pub(super) is_empty_null: bool,
}

fn run(request: &Request) -> Outcome {
    let (parsed, topic) = (&request.parsed, request.name());
    let limit = parsed.number("limit")?.unwrap_or(LIMIT);
    let export = Export::open(parsed, &request.words[1])?;
    let (contents, job) = request.connected(async |client| {
        let (admin, question) = (
            client.admin(),
            Question::<Result<Contents, String>>::new(format!("{VERSION_QUERY}{topic}")),
        );
        let contents = ask_any(&admin, &question)
            .await?
            .unwrap_or(Err("No broker runs a release that can compare tables".to_owned()));
        Ok((
            contents.map_err(|why| Failure::Message(format!("{why}.")))?,
            kalda_moves::jobs::of_table(&admin, topic).await,
        ))
    })?;
    let (bucket, fields) = (
        open_store(parsed, &contents)?,
        contents.fields().map_err(|error| unreadable(&contents, &error))?,
    );
    let keys = match parsed.value("key")? {
        Some(names) => Some(names.split(',').map(|name| name.trim().to_owned()).collect()),
        None => key_fields(&contents, &bucket)?,
    };
    let columns =
        Columns::of(&export.names, keys, &fields, export.is_csv && !parsed.has("null-cell"))?;
    let (table, exported) = std::thread::scope(|scope| {
        let table = scope.spawn(|| columns.read_table(&contents, bucket));
        let exported = export.read(&columns);
        (table.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), exported)
    });
    let (table, (exported, flaws)) = (table?, exported?);
    let findings = join::compare(&table, &exported, limit).map_err(|error| no_space(&error))?;
    Report { table: &contents.name, fields: &fields, columns: &columns, findings, flaws, job }
        .print(parsed)
}

fn open_store(parsed: &Parsed, contents: &Contents) -> Outcome<Arc<dyn Bucket>> {
    let url = parsed.value("store")?.unwrap_or(&contents.store);
    let location = Repository::locate(url, parsed.value("store-config")?.map(Path::new))?;
    if let Some(directory) = location.directory().filter(|directory| !directory.is_dir()) {
        return Err(Failure::Message(format!(
            "The tables are in {}, which this machine lacks. Run the command beside the broker, or add --store.",
            directory.display()
        )));
    }
    SystemBuckets.open(&location).map_err(|error| unreadable(contents, &error.into()))
}

/// `None` for a table without files, in which no key can be found.
fn key_fields(contents: &Contents, bucket: &Arc<dyn Bucket>) -> Outcome<Option<Vec<String>>> {
    let found = block_on(async {
        contents.some_key(Arc::clone(bucket)).await.map_err(|error| unreadable(contents, &error))
    })?;
    let names = |json: Vec<u8>| {
        let tape = kalda_json::borrow(kalda_json::utf8(&json)?).ok()?;
        Some(Vec::from_iter(tape.root().as_object()?.properties().map(|(name, _)| name.to_owned())))
            .filter(|all| !all.is_empty())
    };
    let unnamed = || {
        Failure::usage(
            "The keys of the records have no fields. Name the columns of the key with --key.",
        )
    };
    found.map(|json| names(json).ok_or_else(unnamed)).transpose()
}

impl Columns {
    /// `names` is empty for an empty file.
    fn of(
        names: &[String],
        keys: Option<Vec<String>>,
        fields: &[Field],
        is_empty_null: bool,
    ) -> Outcome<Self> {
        let keys = keys.unwrap_or_else(|| names.iter().take(1).cloned().collect());
        let (mut rest, mut all) =
            (if names.is_empty() { keys.clone() } else { names.to_vec() }, Vec::new());
        for key in &keys {
            let own = spelling_among(key, rest.iter().map(String::as_str));
            let Some(at) = rest.iter().position(|name| name == own) else {
                return Err(Failure::usage(format!(
                    "The export lacks {key:?}, a column of the key. Its other columns are {rest:?}. --key names other ones, and --names-line the line with the names."
                )));
            };
            all.push(rest.remove(at));
        }
        let column = |name: String| {
            let plain = name.replace('.', "_");
            let own = spelling_among(&plain, fields.iter().map(|field| &*field.name));
            Column {
                field: fields.iter().find(|field| field.name == own).cloned(),
                position: names.iter().position(|own| *own == name).unwrap_or(0),
                name,
            }
        };
        let all = Vec::from_iter(all.into_iter().chain(rest).map(column));
        let mut record_key = vec![Contents::KEY, Contents::KEY_JSON];
        let is_needed = all[..keys.len()].iter().any(|column| column.field.is_none());
        record_key.retain(|name| is_needed && fields.iter().any(|field| field.name == *name));
        Ok(Self { all, key_count: keys.len(), record_key, is_empty_null })
    }

    fn read_table(&self, contents: &Contents, bucket: Arc<dyn Bucket>) -> Outcome<Side> {
        let stored = self.all.iter().filter_map(|column| Some(&*column.field.as_ref()?.name));
        let names = Vec::from_iter(self.record_key.iter().copied().chain(stored));
        let (mut side, mut row, mut added) =
            (Side::new(BYTES_MAX), [Vec::new(), Vec::new()], Ok(()));
        let visit = |cells: &[Cell], bytes: &[u8]| {
            let mut stored = Stored { cells, bytes };
            let [key, json] = [0, 1].map(|at| self.record_key.get(at).and_then(|_| stored.text()));
            row.iter_mut().for_each(Vec::clear);
            for (at, column) in self.all.iter().enumerate() {
                let out = &mut row[usize::from(at >= self.key_count)];
                match &column.field {
                    Some(_) if self.is_empty_null && stored.cells[0] == Cell::Bytes(0) => {
                        stored.text();
                        put(Tag::Null, &[], out);
                    }
                    Some(field) => stored.put(&field.kind, out),
                    None if at < self.key_count => put_record_key(&column.name, key, json, out),
                    None => put(Tag::Null, &[], out),
                }
            }
            if added.is_ok() {
                added = side.add(&row[0], &row[1]);
            }
        };
        block_on(async {
            contents.rows(bucket, &names, visit).await.map_err(|error| unreadable(contents, &error))
        })?;
        added.map(|()| side).map_err(|error| no_space(&error))
    }
}

impl Column {
    pub(super) fn kind(&self) -> &Type {
        self.field.as_ref().map_or(&Type::Text, |field| &field.kind)
    }
}

/// The field `name` of a record's key, or else the whole key, as the text that a search by key takes.
fn put_record_key(name: &str, key: Option<&[u8]>, json: Option<&[u8]>, out: &mut Vec<u8>) {
    let tape = json.and_then(|json| kalda_json::borrow(kalda_json::utf8(json)?).ok());
    let field = |all: Object<'_>| {
        Some(spelling_among(name, all.properties().map(|(own, _)| own)).to_owned())
    };
    let value = tape.as_ref().map(|tape| tape.root());
    let value = value
        .map(|all| all.as_object().and_then(field).and_then(|name| all.get(&name)).unwrap_or(all));
    match value {
        Some(Json::String(text)) => put(Tag::Bytes, text.as_bytes(), out),
        Some(other) => put(Tag::Bytes, other.to_string().as_bytes(), out),
        None => {
            put(if key.is_some() { Tag::Bytes } else { Tag::Null }, key.unwrap_or_default(), out)
        }
    }
}

fn unreadable(contents: &Contents, error: &kalda_iceberg::Error) -> Failure {
    Failure::Message(format!("The table {} cannot be read: {error}.", contents.name))
}

pub(super) fn no_space(error: &io::Error) -> Failure {
    Failure::Message(format!(
        "The rows cannot wait in {}: {error}. TMPDIR names another directory.",
        spool::directory().display()
    ))
}
