//! Opens all that a release has written: logs, journal, object store, backup, tables and a profile.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::process::{Broker, free_port, pause};

/// The versions 0.1.0, 0.1.1 and 0.2.0.
const RELEASES: [&str; 3] = ["eb5dc4ca", "86663147", "ba801233"];
/// Those with queues, deleted topics, a history of changes, and tables of the latest rows.
const SINCE_0_2: [&str; 1] = ["ba801233"];

/// The cells that are not null, by the paths of their columns.
type Row = BTreeMap<String, String>;

/// A node in an unpacked archive. Commands find it through the archive's profile.
struct Unpacked {
    broker: Broker,
    home: TempDir,
}

impl Unpacked {
    fn start(release: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let archive = super::here().join(format!("{release}.tar.gz"));
        let mut tar = Command::new("tar");
        assert!(tar.arg("-xzf").arg(archive).current_dir(&home).status().unwrap().success());
        // A power failure takes what only the page cache had.
        let segment = home.path().join("data/journaled-0/00000000000000000000.log");
        let segment = File::options().write(true).open(segment).unwrap();
        segment.set_len(segment.metadata().unwrap().len() / 2).unwrap();

        let port = free_port();
        let profile = home.path().join("config/kalda/profiles/old.properties");
        let text = fs::read_to_string(&profile).unwrap();
        fs::write(profile, text.replace("19092", &port.to_string())).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
        command.args(["start", "server.properties", "--override", &listeners]).current_dir(&home);
        let address = ([127, 0, 0, 1], port).into();
        let mut broker = Broker::run(command, address, &home.path().join("log"));
        broker.wait_until_ready();
        Self { broker, home }
    }

    /// The output of a shell script, which must succeed.
    fn run(&self, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!(r#"kalda() {{ "$0" "$@"; }}; {script}"#)]);
        shell.arg(env!("CARGO_BIN_EXE_kalda")).current_dir(&self.home).env_clear();
        shell.env("XDG_CONFIG_HOME", self.home.path().join("config")).env("KALDA_PROFILE", "old");
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The newest metadata of a table.
    fn metadata(&self, table: &str) -> Value {
        let files = fs::read_dir(self.home.path().join(format!("tables/kalda/{table}/metadata")));
        let names = files.unwrap().map(|it| it.unwrap().path());
        let versions = names.filter(|it| it.to_str().unwrap().ends_with(".metadata.json"));
        let newest = versions.max_by_key(|it| (it.as_os_str().len(), it.clone())).unwrap();
        serde_json::from_slice(&fs::read(newest).unwrap()).unwrap()
    }

    /// The numbers in the summary of a table's current snapshot.
    fn summary(&self, table: &str) -> BTreeMap<String, usize> {
        let metadata = self.metadata(table);
        let mut snapshots = metadata["snapshots"].as_array().unwrap().iter();
        let current = snapshots.find(|it| it["snapshot-id"] == metadata["current-snapshot-id"]);
        let all = current.unwrap()["summary"].as_object().unwrap().iter();
        all.filter_map(|(name, it)| Some((name.clone(), it.as_str()?.parse().ok()?))).collect()
    }

    /// Waits for commits of a table until `is_done`.
    fn until_committed(&self, table: &str, is_done: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_done() {
            assert!(
                Instant::now() < deadline,
                "{table} has {} rows: {}",
                self.summary(table)["total-records"],
                self.run("kalda jobs")
            );
            pause(Duration::from_millis(20));
        }
    }

    /// The rows in the order of their offsets, when the table has committed this many.
    fn rows(&self, table: &str, count: usize) -> Vec<Row> {
        self.until_committed(table, || self.summary(table)["total-records"] == count);
        let mut rows = BTreeMap::new();
        for file in parquet_files(self.home.path().join("tables/kalda").join(table)) {
            for found in SerializedFileReader::new(File::open(file).unwrap()).unwrap() {
                let mut row = Row::new();
                flatten("", &Field::Group(found.unwrap()), &mut row);
                rows.insert(row["_kafka_offset"].parse::<i64>().unwrap(), row);
            }
        }
        assert_eq!(rows.len(), count, "{table}");
        rows.into_values().collect()
    }

    /// Produces a record with a new schema. Returns its row, which is the last of `count`.
    fn add(&self, (table, count): (&str, usize), file: &str, schema: &str, value: Value) -> String {
        fs::write(self.home.path().join(file), schema).unwrap();
        self.run(&format!("echo '{value}' | kalda produce {table} --schema-file {file}"));
        show(&self.rows(table, count)[count - 1])
    }
}

fn parquet_files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        Ok(entries) => entries.flat_map(|it| parquet_files(it.unwrap().path())).collect(),
        Err(_) => {
            Vec::from_iter(path.extension().is_some_and(|it| it == "parquet").then_some(path))
        }
    }
}

fn flatten(path: &str, field: &Field, out: &mut Row) {
    match field {
        Field::Null => {}
        Field::Group(row) => {
            row.get_column_iter().for_each(|(name, it)| flatten(&format!("{path}.{name}"), it, out))
        }
        Field::ListInternal(all) => {
            (0..).zip(all.elements()).for_each(|(at, it)| flatten(&format!("{path}.{at}"), it, out))
        }
        Field::Str(text) => _ = out.insert(path[1..].to_owned(), text.clone()),
        other => _ = out.insert(path[1..].to_owned(), other.to_string()),
    }
}

/// The cells that come from the value.
fn show(row: &Row) -> String {
    let cells = row.iter().filter(|it| !it.0.starts_with("_kafka_") || it.0 == "_kafka_error");
    Vec::from_iter(cells.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

fn protobuf(names: &str) -> String {
    let field = |(name, number)| format!("optional string {name} = {number};");
    let fields = String::from_iter(names.split(' ').zip(1..).map(field));
    format!(r#"syntax = "proto3"; message M {{ {fields} }}"#)
}

fn record(name: &str, fields: Value) -> Value {
    let field = |(name, kind)| json!({"name": name, "type": kind});
    let fields = Value::from_iter(fields.as_object().unwrap().iter().map(field));
    json!({"type": "record", "name": name, "fields": fields})
}

#[test]
fn logs_journal_store_and_backup_are_complete() {
    for release in RELEASES {
        let node = Unpacked::start(release);
        node.run("kalda backup verify --from file://$PWD/backups");
        node.run("kalda restore --from file://$PWD/backups --backup 1 --topic tiered --rename tiered=restored");
        for topic in ["plain", "journaled", "tiered", "diskless", "restored"] {
            let read =
                node.run(&format!("echo e | kalda produce {topic}; kalda consume {topic} -e -q"));
            assert_eq!(read, "a\nb\nc\nd\ne\n", "{release}: {topic}");
        }
        assert_eq!(node.run("kalda consume plain -G billing -c 1"), "c\n", "{release}");
        for (command, expected) in [
            ("topic describe plain", "2000000"),
            ("user list", "alice"),
            ("acl list alice", "plain"),
            ("schema get values-value 1", "timestamp-millis"),
        ] {
            let printed = node.run(&format!("kalda {command}"));
            assert!(printed.contains(expected), "{release}: {printed}");
        }
        node.run("kalda store check; kalda backup --to file://$PWD/backups; kalda cluster health");
        let ended = node.broker.stop();
        assert!(
            ended.status.success() && ended.output.contains("from the journal"),
            "{}",
            ended.output
        );
    }
}

#[test]
fn a_table_keeps_its_rows_and_gives_the_same_record_the_same_cells() {
    for release in RELEASES {
        let node = Unpacked::start(release);
        let (before, id) = (node.rows("values", 4), node.metadata("values")["table-uuid"].clone());
        let cells = [(0, "text", "消息"), (1, "count", "7"), (2, "list.0", "-1"), (3, "id", "7")];
        for (offset, column, cell) in cells {
            assert_eq!(before[offset][column], cell, "{release}");
        }
        node.run("kalda topic export values --file all.jsonl; kalda topic import --file all.jsonl --to-topic values");
        let after = node.rows("values", 8);
        assert_eq!(after[..4], before, "{release}");
        for (old, new) in before.iter().zip(&after[4..]) {
            assert_eq!(show(new), show(old), "{release}");
        }
        assert_eq!(node.metadata("values")["table-uuid"], id, "{release}");
    }
}

#[test]
fn a_field_keeps_its_column_while_its_schema_changes() {
    let [card, bank] = ["Card", "Bank"].map(|it| record(it, json!({"id": "int"})));
    let list = json!({"type": "array", "items": ["Bank", "Card"]});
    let cards = json!({"type": "array", "items": "Card"});
    let first = record("R", json!({"pay": ["null", card], "all": cards, "a": "int"})).to_string();
    let wider = record("R", json!({"pay": ["null", bank, card], "all": list})).to_string();
    for release in RELEASES {
        let node = Unpacked::start(release);
        let value = json!({"email": "b@x", "zip": "1"});
        let shown = node.add(("renames", 3), "s.proto", &protobuf("email city zip"), value);
        assert_eq!(shown, "email=b@x zip=1", "{release}");
        // Version 0.1.0 did not store the name of a column's record. The table learns it from this row.
        let value = json!({"pay": null, "all": [], "a": 1});
        assert_eq!(node.add(("renames", 4), "s.avsc", &first, value), "a=1", "{release}");
        let value =
            json!({"pay": {"Card": {"id": 1}}, "all": [{"Bank": {"id": 2}}, {"Card": {"id": 3}}]});
        let shown = node.add(("renames", 5), "s.avsc", &wider, value);
        assert_eq!(shown, "all.1.id=3 all_Bank.0.id=2 pay.id=1", "{release}");
        let mut renamed = record("R", json!({"b": "long"}));
        for (count, aliases) in [(6, json!(["a"])), (7, json!([]))] {
            renamed["fields"][0]["aliases"] = aliases;
            let shown =
                node.add(("renames", count), "s.avsc", &renamed.to_string(), json!({"b": 4}));
            assert_eq!(shown, "a=4", "{release}");
        }
    }
}

#[test]
fn early_columns_keep_their_types_beside_new_ones() {
    let node = Unpacked::start("eb5dc4ca");
    let before = Vec::from_iter(node.rows("kinds", 3).iter().map(show));
    assert_eq!(before, [r#"old="A""#, "u.int=1", "first=x"]);
    let union = record("R", json!({"u": ["int", "string"]})).to_string();
    assert_eq!(node.add(("kinds", 4), "s.avsc", &union, json!({"u": 1})), "u.int=1");
    let shown = node.add(("kinds", 5), "s.proto", &protobuf("renamed"), json!({"renamed": "x"}));
    assert_eq!(shown, "first=x");
    let both = json!({"properties": {"new": {"enum": ["A"]}, "old": {"enum": ["A"]}}}).to_string();
    let shown = node.add(("kinds", 6), "s.json", &both, json!({"new": "A", "old": "A"}));
    assert_eq!(shown, r#"new=A old="A""#);
}

#[test]
fn a_queue_keeps_its_failed_tried_and_waiting_jobs() {
    for release in SINCE_0_2 {
        let node = Unpacked::start(release);
        let json = |script| serde_json::from_str::<Value>(&node.run(script)).unwrap();
        let work = |count: usize| {
            node.run(&format!(
                "kalda console-share-consumer --bootstrap-server {} --group jobs --topic jobs \
                 --max-messages {count} --formatter-property print.delivery=true",
                node.broker.address
            ))
        };
        assert!(node.run("kalda queue failed jobs").contains("\tfailed"), "{release}");
        assert_eq!(work(2), "Delivery:2\ttried\nDelivery:1\tnew\n", "{release}");
        node.run("kalda queue retry jobs");
        assert_eq!(work(1), "Delivery:1\tfailed\n", "{release}");
        // The job for the year 2200 is still there.
        assert_eq!(json("kalda group describe jobs --json")[0]["startOffset"], 2, "{release}");
    }
}

#[test]
fn a_deleted_topic_returns_and_the_history_has_its_changes() {
    for release in SINCE_0_2 {
        let node = Unpacked::start(release);
        let changes = node.run("kalda changes --match gone");
        for change in ["created the topic gone", "deleted the topic gone", "topic undelete gone"] {
            assert!(changes.contains(change), "{release}: {changes}");
        }
        node.run("kalda topic undelete gone");
        assert_eq!(node.run("kalda consume gone -e -q"), "a\nb\nc\nd\n", "{release}");
        assert_eq!(node.run("kalda consume gone -G audit -c 1"), "d\n", "{release}");
        assert!(node.run("kalda topic describe gone").contains("3000000"), "{release}");
    }
}

#[test]
fn an_erased_key_does_not_return_from_an_earlier_backup() {
    for release in SINCE_0_2 {
        let node = Unpacked::start(release);
        let keys = |topic| node.run(&format!("kalda consume {topic} -e -q -f '%k '"));
        assert_eq!(keys("people"), "ann bob kim lee ann ", "{release}");
        node.run("kalda restore --from file://$PWD/backups --topic people --rename people=back");
        assert_eq!(keys("back"), "ann bob kim lee ", "{release}");
    }
}

#[test]
fn a_table_of_the_latest_rows_finds_the_old_row_of_a_key() {
    for release in SINCE_0_2 {
        let node = Unpacked::start(release);
        let visible = || {
            let summary = node.summary("people");
            summary["total-records"] - summary["total-position-deletes"]
        };
        assert_eq!(visible(), 4, "{release}");
        // One batch is one commit: it replaces two rows, and adds one.
        node.run(
            r#"printf '%s:{"city":"Riga"}\n' ann bob zoe >moves
            kalda produce people -K : --schema -X linger.ms=1000 -l moves"#,
        );
        node.until_committed("people", || visible() != 4);
        assert_eq!(visible(), 5, "{release}");
    }
}
