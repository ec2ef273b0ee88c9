//! An event of Debezium changes the row that it means, or the table pauses.

use std::collections::BTreeMap;

use kalda_env::Rng as _;
use kalda_iceberg::Cell;

use super::columns::show;
use super::latest::scene;
use super::sources::{expect_pause, of_debezium, row};
use super::*;

pub(crate) const ID: &str = "id:int32!";
pub(crate) const COLUMNS: &str = "id:int32! v:int32";

fn described(schema: &Value, payload: &Value) -> String {
    format!(r#"{{"schema":{schema},"payload":{payload}}}"#)
}

/// The tombstone of a row whose key has these columns.
fn keyed(key: &str, of: &Value) -> Record {
    let names = key.split(' ').map(|word| word.split(':').next().unwrap());
    let payload = Value::from_iter(names.map(|name| (name, of[name].clone())));
    Record::to("t").partition(0).key(described(&row(key), &payload))
}

pub(crate) fn change(key: &str, columns: &str, payload: &Value) -> Record {
    let mut source =
        row("lsn:int64 txId:int64 table:string snapshot:string file:string pos:int64 row:int32");
    (source["field"], source["name"], source["optional"]) =
        ("source".into(), "s.Source".into(), true.into());
    let mut fields = json!([row(columns), row(columns), source, {"field": "op", "type": "string"}]);
    for (at, name) in ["before", "after"].into_iter().enumerate() {
        (fields[at]["field"], fields[at]["optional"]) = (name.into(), true.into());
    }
    let side = if payload["op"] == "d" { "before" } else { "after" };
    keyed(key, &payload[side])
        .value(described(&json!({"type": "struct", "fields": fields}), payload))
}

impl Scene {
    /// What readers see in these columns, which have numbers or texts.
    pub(crate) async fn values(&self, names: &[&str]) -> String {
        let contents =
            self.warehouse().contents(&self.wish.settings.name, &self.wish.topic_id).await;
        let mut rows = Vec::new();
        let visit = |cells: &[Cell], bytes: &[u8]| {
            let text = |cell: &Cell| match cell {
                Cell::Integer(number) => number.to_string(),
                Cell::Null => "-".to_owned(),
                _ => String::from_utf8_lossy(bytes).into_owned(),
            };
            rows.push(Vec::from_iter(cells.iter().map(text)).join("="));
        };
        contents.unwrap().unwrap().rows(Arc::new(self.bucket.clone()), names, visit).await.unwrap();
        rows.sort();
        rows.join(" ")
    }
}

#[tokio::test]
async fn another_key_or_another_table_pauses_and_a_wider_key_does_not() {
    let mut scene = of_debezium().await;
    let all = "id:int64! tenant:int32! code:string!";
    let event = |key, table: &str| {
        change(
            key,
            all,
            &json!({"op": "u", "after": {"id": 1, "tenant": 7, "code": "7"}, "source": {"table": table}}),
        )
    };
    for (key, table, why) in [
        (ID, "a", None),
        ("id:int64!", "a", None),
        ("id:int64!", "b", Some("the event is from b, and earlier ones are from a")),
        ("id:int64!", "a", None),
        (
            "tenant:int32! id:int64!",
            "a",
            Some(
                "the key has the columns (id, tenant), and earlier keys have (id). Run `kalda table rebuild t`",
            ),
        ),
        ("id:int64! tenant:int32!", "a", None),
    ] {
        scene.send(event(key, table)).await;
        match why {
            Some(why) => expect_pause(&mut scene, why).await,
            None => assert_eq!(scene.turn().await.unwrap().rows, 1),
        }
    }
    scene.send(keyed("id:string! tenant:int32!", &json!({"id": "1", "tenant": 7}))).await;
    expect_pause(&mut scene, "the key's column id is a text, and in earlier keys a number").await;
}

#[tokio::test]
async fn a_table_without_the_record_of_its_key_learns_it_from_a_row() {
    let scene = of_debezium().await;
    let after = json!({"id": 1, "v": 7});
    scene.send(change(ID, COLUMNS, &json!({"op": "c", "after": after}))).await;
    scene.turn().await.unwrap();
    scene
        .change_metadata(|it| {
            drop(it["properties"].as_object_mut().unwrap().remove("kalda.source-identity").unwrap())
        })
        .await;
    scene.send(change(COLUMNS, COLUMNS, &json!({"op": "d", "before": after}))).await;
    assert!(scene.pause().await.contains("earlier keys have (id)"));
}

#[tokio::test]
async fn the_position_in_the_log_of_the_database_orders_the_events_of_two_partitions() {
    let of_postgresql = |at: i64| json!({"lsn": at});
    let of_mysql = |at: i64| json!({"file": format!("binlog.00000{at}"), "pos": 9 - at, "row": 0});
    for (source, has_turns) in [(&of_postgresql as &dyn Fn(i64) -> Value, true), (&of_mysql, false)]
    {
        let scene = of_debezium().await;
        let event = |op: &str, id: i64, at: i64| {
            let own = json!({"id": id, "v": at});
            change(
                ID,
                COLUMNS,
                &json!({"op": op, "before": own, "after": own, "source": source(at)}),
            )
        };
        for (record, partition, timestamp) in [
            (event("u", 1, 1), 1, 9),
            (event("u", 1, 2), 0, 5),
            (event("u", 2, 4), 0, 5),
            (event("u", 2, 3), 1, 9),
            (event("c", 3, 6), 0, 5),
            (event("d", 3, 5), 1, 9),
            (keyed(ID, &json!({"id": 3})), 1, 9),
        ] {
            scene.send(record.partition(partition).timestamp(timestamp)).await;
            if has_turns {
                scene.turn().await.unwrap();
            }
        }
        scene.turn().await.unwrap();
        assert_eq!(scene.values(&["id", "v"]).await, "1=2 2=4 3=6");
    }
}

/// A database with a deferred primary key, and its events.
struct Database {
    /// The key and the value of each row.
    rows: Vec<(u64, Option<u64>)>,
    events: Vec<Record>,
    transaction: u64,
}

impl Database {
    fn log(
        &mut self,
        op: &str,
        before: Option<(u64, Option<u64>)>,
        after: Option<(u64, Option<u64>)>,
    ) {
        let [old, new] =
            [before, after].map(|row| json!(row.map(|(id, v)| json!({"id": id, "v": v}))));
        let source = json!({"lsn": self.events.len(), "txId": self.transaction});
        let partition = (after.or(before).unwrap().0 % 2) as i32;
        let mut event =
            change(ID, COLUMNS, &json!({"op": op, "before": old, "after": new, "source": source}));
        if op == "c" && self.transaction > 0 {
            event = event.header("__debezium.oldkey", None);
        }
        self.events.push(event.partition(partition));
        self.events.extend((op == "d").then(|| keyed(ID, &old).partition(partition)));
    }

    /// Gives the rows new keys in a random order. A row may get a value before it leaves its key.
    fn shift(&mut self, rng: &SeededRng, has_values: bool) {
        self.transaction += 1;
        let by = 1 + rng.below(3);
        for left in (1..=self.rows.len()).rev() {
            let mut row = self.rows.remove(rng.below(left as u64) as usize);
            if has_values && rng.below(3) == 0 {
                let new = (row.0, Some(self.events.len() as u64 + 100));
                self.log("u", Some(std::mem::replace(&mut row, new)), Some(new));
            }
            self.log("d", Some(row), None);
            row.0 = (row.0 + by) % 8;
            self.log("c", None, Some(row));
            self.rows.push(row);
        }
    }
}

#[tokio::test]
async fn shifted_keys_give_the_rows_of_the_database_wherever_commits_and_repetitions_fall() {
    let mut pauses = 0;
    for seed in 0..12 {
        let (scene, rng) = (of_debezium().await, SeededRng::new(seed));
        let (has_values, has_breaks) = (seed % 2 == 0, seed % 3 > 0);
        let rows = Vec::from_iter((0..6).map(|id| (id, has_values.then_some(id))));
        let mut database = Database { rows: rows.clone(), events: Vec::new(), transaction: 0 };
        rows.into_iter().for_each(|row| database.log("c", None, Some(row)));
        (0..3).for_each(|_| database.shift(&rng, has_values));
        let (writer, mut next, mut turn) = (scene.writer(), 0, Ok(()));
        while next < database.events.len() && turn.is_ok() {
            scene.send(database.events[next].clone()).await;
            next += 1;
            if has_breaks && rng.below(12) == 0 || next == database.events.len() {
                turn = writer.turn(&scene.warehouse(), &scene.wish).await.map(drop);
            }
            // A connector that starts again repeats its last events.
            if has_breaks && rng.below(40) == 0 {
                next -= rng.below(next.min(15) as u64) as usize;
            }
        }
        if let Err(error) = turn {
            assert!(
                has_breaks && error.to_string().contains("several rows had this key"),
                "{seed}: {error}"
            );
            pauses += u32::from(has_values);
            continue;
        }
        let text = |(id, v): &(u64, Option<u64>)| {
            (*id, format!("{id}={}", v.map_or("-".to_owned(), |v| v.to_string())))
        };
        let expected =
            Vec::from_iter(BTreeMap::from_iter(database.rows.iter().map(text)).into_values());
        assert_eq!(scene.values(&["id", "v"]).await, expected.join(" "), "{seed}");
    }
    assert!(pauses <= 1, "rows that differ show which one is meant");
}

#[tokio::test]
async fn a_third_row_with_one_key_pauses_the_table_also_at_the_next_attempt() {
    let scene = of_debezium().await;
    let mut database = Database { rows: Vec::new(), events: Vec::new(), transaction: 1 };
    (1..=3).for_each(|value| database.log("c", None, Some((0, Some(value)))));
    [1, 3].into_iter().for_each(|value| database.log("d", Some((0, Some(value))), None));
    for event in database.events {
        scene.send(event).await;
    }
    for _ in 0..2 {
        assert!(scene.pause().await.contains("offset 2 of partition 0: several rows had this key"));
    }
}

#[tokio::test]
async fn a_delete_whose_before_has_only_the_key_removes_the_row_of_its_transaction() {
    let scene = of_debezium().await;
    let source = |lsn| json!({"lsn": lsn, "txId": 1});
    let creation =
        change(ID, COLUMNS, &json!({"op": "c", "after": {"id": 1, "v": 7}, "source": source(1)}));
    scene.send(creation.clone()).await;
    scene.turn().await.unwrap();
    scene.send(creation).await;
    scene
        .send(change(ID, COLUMNS, &json!({"op": "d", "before": {"id": 1}, "source": source(2)})))
        .await;
    scene.turn().await.unwrap();
    assert_eq!(scene.values(&["id"]).await, "");
}

#[tokio::test]
async fn flattened_events_have_their_columns_with_either_envelope() {
    for envelope in [Envelope::None, Envelope::Debezium] {
        let mut scene = scene().await;
        (scene.wish.settings.mode, scene.wish.settings.envelope) = (Mode::Schema, envelope);
        let flat = |payload: Value| {
            keyed(ID, &payload)
                .value(described(&row("id:int32! v:int32 __deleted:string"), &payload))
        };
        let first = scene.row_of(flat(json!({"id": 1, "v": 7}))).await;
        assert_eq!(show(&first), "id=1 v=7");
        scene.send(flat(json!({"id": 2, "v": 8, "__deleted": "false"}))).await;
        scene.send(flat(json!({"id": 1, "__deleted": "true"}))).await;
        scene.turn().await.unwrap();
        assert_eq!(scene.values(&["id", "v"]).await, "2=8");
        scene.send(keyed(COLUMNS, &json!({"id": 2, "v": 8}))).await;
        assert!(
            scene.pause().await.contains("earlier keys have (id). Run `kalda table rebuild t`")
        );
    }
}

#[tokio::test]
async fn a_table_with_the_columns_schema_and_payload_keeps_them() {
    let scene = Scene::with_schemas().await;
    let object =
        |name: &str, kind: &str| json!({"type": "object", "properties": {name: {"type": kind}}});
    let schema = json!({"type": "object", "properties": {"schema": object("type", "string"), "payload": object("id", "integer")}});
    let value = json!({"schema": {"type": "struct"}, "payload": {"id": 1}});
    let first = scene
        .encode("t-value", kalda_inspect::schemas::Format::Json, &schema.to_string(), &value)
        .await;
    scene.row_of(Record::to("t").value(first)).await;
    let second = scene.row_of(Record::to("t").value(described(&row(ID), &json!({"id": 2})))).await;
    assert!(show(&second).contains("payload.id=2"), "{second:?}");
}
