//! `table compare` and `table rebuild`. `conformance/checks/table_databases.py` tries them with real databases.

use std::fs;

use kalda_inspect::polling::Polling;
use serde_json::{Value, json};

use crate::nouns::Shell;

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}},
    {"name": "tags", "type": ["null", {"type": "array", "items": ["null", "string"]}]},
    {"name": "lines", "type": {"type": "map", "values": {"type": "record", "name": "Line", "fields": [
        {"name": "counts", "type": {"type": "array", "items": "int"}}]}}}]}"#;
const CSV: &str = r#"ID,note,price,at,tags
1,"a,b",-19.9,2026-03-01 13:00:00.5+01,"{x,NULL}"
2,,0.00,2026-03-01 12:00:00.5+00,{}
3,,5,2026-03-01T12:00:00.5Z,
"#;

fn orders() -> [Value; 3] {
    let at = "2026-03-01T12:00:00.5Z";
    [
        json!({"id": 1, "note": "a,b", "price": -19.9, "at": at, "tags": ["x", null], "lines": {"b": {"counts": [1, 2]}, "a": {"counts": []}}}),
        json!({"id": 2, "note": "", "price": 0, "at": at, "tags": [], "lines": {}}),
        json!({"id": 3, "note": null, "price": 5, "at": at, "tags": null, "lines": {"c": {"counts": [3]}}}),
    ]
}

impl Shell {
    fn write_orders(&self, orders: &[Value]) {
        let lines = orders.iter().map(|order| format!("{}|{order}\n", json!({"id": order["id"]})));
        let (code, text) =
            self.call("produce t -K| --schema-file order.avsc", &String::from_iter(lines));
        assert_eq!(code, 0, "{text}");
    }

    async fn await_text(&self, line: &str, input: &str, words: &str) {
        let wait = Polling::start();
        while let (_, text) = self.call(line, input)
            && !text.contains(words)
        {
            assert!(wait.waited().as_secs() < 60, "{line}: {text}");
            wait.pause().await;
        }
    }
}

/// Its table has the orders, after an update and a deletion.
async fn shop() -> Shell {
    let shell = Shell::start(&[("schema.registry.listener", "127.0.0.1:0")]).await;
    fs::write(shell.home.path().join("order.avsc"), SCHEMA).unwrap();
    shell.ok("topic create t -p 2 -c iceberg.mode=schema -c iceberg.rows=latest -c iceberg.commit.ms=100");
    let [first, ..] = orders();
    shell.write_orders(&[2, 4].map(|id| {
        let mut order = first.clone();
        order["id"] = id.into();
        order
    }));
    shell.write_orders(&orders());
    assert_eq!(shell.call("produce t -K| -Z", "{\"id\":4}|\n").0, 0);
    shell.await_text("table compare t -", CSV, "equals the export in 3 rows and 5 columns").await;
    shell
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_names_each_key_and_column_that_differs() {
    let shell = shop().await;
    let lines = String::from_iter(orders().map(|order| format!("{order}\n\n")));
    assert_eq!(shell.call("table compare t - -J", &lines).0, 0);
    let wrong = lines
        .replace("[1,2]", "[2,1]")
        .replace(r#""note":"""#, r#""note":null"#)
        .replace(r#""id":3"#, r#""id":5"#);
    fs::write(shell.home.path().join("wrong.jsonl"), wrong).unwrap();
    let output = shell.command("table compare t wrong.jsonl --json").output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (output.status.code(), &report["columns"]),
        (Some(1), &json!({"note": 1, "lines": 1}))
    );
    assert_eq!(report["counts"], json!({"different": 2, "onlyInTable": 1, "onlyInExport": 1}));
    assert_eq!(
        report["differences"][1],
        json!({"key": {"id": 2}, "kind": "different", "columns": {"note": {"table": "", "export": null}}})
    );

    for (options, export, words) in [
        ("", CSV.replace("-19.9", "-19.901"), "has more digits than the column"),
        ("", CSV.replace(".5+00", ".5"), "--zone"),
        ("", CSV.replace("tags\n", "added\n"), "The table lacks the columns [\"added\"]"),
        ("", format!("{CSV}3,,5,,\n"), "1 row whose key the export repeats"),
        ("", "id\n".to_owned(), "3 rows only in the table"),
        ("", CSV.replace("ID", "number"), "The export lacks \"id\""),
        ("", lines.clone(), "add --json-lines"),
        (" --null-cell NULL", CSV.to_owned(), "Columns that differ: note (1)"),
        (" --key at", CSV.to_owned(), "2 rows whose key the table repeats"),
        (" -J", format!("{lines}{{\"id\":"), "Line 7 of -: it is not one JSON object"),
    ] {
        let (code, text) = shell.call(&format!("table compare t -{options}"), &export);
        assert!(code == 1 && text.contains(words), "{words}: {text}");
    }
    let saved = "\u{feff}Orders\r\nid;Price;at\r\n1;-19,90;01.03.2026 13:00:00,5\r\n;;\r\n2;0;1.3.2026 13:00:00.5\r\n3;5;1.3.2026 1:00:00.5 PM";
    let (code, text) = shell
        .call("table compare t - --names-line 2 --decimal comma --dates dmy --zone +01:00", saved);
    assert_eq!(code, 0, "{text}");
    shell.ok("topic create plain");
    shell.refuses("table compare plain wrong.jsonl", "plain has no table");
    shell.refuses("table rebuild plain", "No table is being written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuild_keeps_the_old_rows_until_it_is_finished() {
    let shell = shop().await;
    shell.shows("table rebuild t --dry-run", "the rebuild of the table kalda.t");
    shell.refuses("table rebuild t --finish", "is not being rebuilt");
    shell.ok("table rebuild t");
    shell.await_text("jobs", "", "readers see the rows from before its rebuild").await;
    shell.refuses("table rebuild t --finish", "has got no record since the rebuild began");
    shell.write_orders(&orders()[..1]);
    assert_eq!(shell.call("table compare t -", CSV).0, 0);
    shell.ok("table rebuild t --finish");
    shell.await_text("table compare t -", CSV, "2 rows only in the export; 1 equal").await;
    shell.ok("table rebuild t --since beginning");
    shell.ok("table rebuild t --finish");
    shell.await_text("table compare t -", CSV, "equals the export").await;
}
