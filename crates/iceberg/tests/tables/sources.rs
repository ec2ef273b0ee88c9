//! A table pauses if Debezium's events show that its rows may differ from the database.

use super::latest::{offsets, scene};
use super::*;

pub(crate) async fn of_debezium() -> Scene {
    let mut scene = scene().await;
    (scene.wish.settings.mode, scene.wish.settings.envelope) = (Mode::Schema, Envelope::Debezium);
    scene
}

/// A word such as `n:int32` is an optional column, one with `=` has a default, and one with `!` is required.
pub(crate) fn row(columns: &str) -> Value {
    let column = |word: &str| {
        let (name, kind) = word.trim_end_matches(['=', '!']).split_once(':').unwrap();
        let default = word.ends_with('=').then_some(1);
        json!({"field": name, "type": kind, "optional": !word.ends_with('!'), "default": default})
    };
    json!({"type": "struct", "name": "shop.Value", "fields": Value::from_iter(columns.split(' ').map(column))})
}

fn event(row: &Value, mut payload: Value) -> Record {
    let source = json!({"field": "source", "type": "struct", "fields": [
        {"field": "connector", "type": "string"},
        {"field": "snapshot", "type": "string", "optional": true, "default": "false"}]});
    let mut fields = json!([row, row, source, {"field": "op", "type": "string"}]);
    for (at, name) in ["before", "after"].into_iter().enumerate() {
        (fields[at]["field"], fields[at]["optional"]) = (name.into(), true.into());
    }
    payload["source"]["connector"] = "postgresql".into();
    let schema = json!({"type": "struct", "fields": fields});
    let value = format!(r#"{{"schema":{schema},"payload":{payload}}}"#);
    Record::to("t").partition(0).key("k").value(value)
}

fn insertion(columns: &str) -> Record {
    event(&row(columns), json!({"op": "c", "after": {"a": 1, "b": 1, "c": 1}}))
}

/// Expects a pause, after which the table can go on with the columns of each record.
pub(crate) async fn expect_pause(scene: &mut Scene, why: &str) {
    let found = scene.pause().await;
    assert!(found.contains(why), "{found}");
    scene.wish.settings.errors = Errors::Continue;
    let writer = scene.writer();
    writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
    assert_eq!(writer.bad_rows(&scene.wish).count, 0);
    scene.wish.settings.errors = Errors::Keep;
}

#[tokio::test]
async fn only_an_alteration_that_changes_existing_rows_pauses_the_table() {
    let mut scene = of_debezium().await;
    for (columns, why) in [
        ("a:int32! b:int32=", None),
        ("a:int64! b:int32= c:int32", None),
        ("a:int64! b:int32= c:int32=", None),
        ("a:int64! d:string", None),
        ("a:int64! d:string c:int32", Some("has dropped the column c, and added it again")),
        ("a:int64! e:string c:int32", Some("may have renamed the column d to e")),
        ("a:int64! e:string c:int32 f:int32=", Some("has added the column f with a default")),
        ("a:int64! e:string c:int32 f:int32=", None),
        ("a:int64! e:int32 c:int32 f:int32=", Some("converted the column e from string to int")),
    ] {
        scene.send(insertion(columns)).await;
        match why {
            Some(why) => expect_pause(&mut scene, why).await,
            None => assert_eq!(scene.turn().await.unwrap().rows, 1),
        }
    }
}

#[tokio::test]
async fn an_alteration_shows_between_partitions_in_either_order() {
    for order in [[0, 1], [1, 0]] {
        let mut scene = of_debezium().await;
        for at in order {
            scene.turn().await.unwrap();
            let record = insertion(["a:int32", "a:int32 b:int32!"][at]);
            scene.send(record.partition(at as i32).timestamp(at as i64)).await;
        }
        expect_pause(&mut scene, "has added the column b").await;
    }
}

#[tokio::test]
async fn a_converter_that_replaces_nulls_pauses_the_table_if_a_column_has_a_default() {
    let mut scene = of_debezium().await;
    let change = |columns, snapshot: Option<&str>| {
        event(
            &row(columns),
            json!({"op": "c", "after": {"a": 1}, "source": {"snapshot": snapshot}}),
        )
    };
    for (columns, snapshot) in
        [("a:int32", Some("false")), ("a:int32=", None), ("a:int32=", Some("true"))]
    {
        scene.send(change(columns, snapshot)).await;
    }
    scene.send(change("a:int32=", Some("false"))).await;
    expect_pause(&mut scene, "offset 3 of partition 0: Connect writes the default of a").await;
}

#[tokio::test]
async fn a_pause_names_the_setting_that_has_left_out_the_schema_or_the_document() {
    let document = json!({"type": "string"});
    for (record, setting) in [
        (
            Record::to("t").partition(0).key("k").value(r#"{"op":"c","after":{}}"#),
            "schemas.enable=true",
        ),
        (event(&document, json!({"op": "u"})), "capture.mode"),
    ] {
        let scene = of_debezium().await;
        scene.send(event(&document, json!({"op": "c", "after": "{}"}))).await;
        scene.send(record).await;
        assert!(scene.pause().await.contains(setting));
        assert_eq!(offsets(&scene).await, [0]);
    }
}
