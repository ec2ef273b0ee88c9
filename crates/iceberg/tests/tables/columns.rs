//! Where the values of a field are, while its schema changes.

use std::collections::BTreeMap;

use kalda_env::Rng as _;
use kalda_inspect::schemas::Format::{Avro, Json, Protobuf};
use kalda_inspect::schemas::{Format, Schemas, Style, Wanted};
use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use parquet::record::reader::RowIter;

use super::*;

/// The values that are not null, by the paths of their columns.
type Values = BTreeMap<String, String>;

impl Scene {
    /// With a registry that accepts every change.
    pub(crate) async fn with_schemas() -> Self {
        let mut scene = Self::new().await;
        let (client, body) =
            (scene.broker.client().build().unwrap(), json!({"compatibility": "NONE"}));
        Schemas::send(&client, "PUT", "/config", Some(&body)).await.unwrap();
        scene.wish.settings.mode = Mode::Schema;
        scene
    }

    pub(crate) async fn encode(
        &self,
        subject: &str,
        format: Format,
        schema: &str,
        value: &Value,
    ) -> Vec<u8> {
        let registry = Schemas::of_cluster(self.broker.client().build().unwrap());
        let writer = registry.writer(subject, Wanted::Text(format, schema)).await.unwrap();
        writer.encode(&value.to_string(), Style::Readable).unwrap()
    }

    /// The row that a writer makes of a record, after it has just started.
    pub(crate) async fn row_of(&self, record: Record) -> Values {
        let before = self.bucket.objects();
        self.send(record.partition(0)).await;
        self.turn().await.unwrap();
        let rows = self.rows_since(&before).into_iter();
        rows.max_by_key(|it| it.get("_kafka_offset").map(|it| it.parse::<i64>().unwrap())).unwrap()
    }

    /// The rows of the files that the store has not had `before`.
    fn rows_since(&self, before: &BTreeMap<String, bytes::Bytes>) -> Vec<Values> {
        let new = self
            .bucket
            .objects()
            .into_iter()
            .filter(|it| it.0.ends_with(".parquet") && !before.contains_key(&it.0));
        let rows = new
            .flat_map(|it| {
                RowIter::from_file_into(Box::new(SerializedFileReader::new(it.1).unwrap()))
            })
            .map(|row| {
                let mut values = Values::new();
                flatten("", &Field::Group(row.unwrap()), &mut values);
                values
            });
        rows.collect()
    }

    async fn shown(&self, format: Format, schema: &str, value: Value) -> String {
        let value = self.encode("t-value", format, schema, &value).await;
        show(&self.row_of(Record::to("t").value(value)).await)
    }
}

pub(crate) fn show(row: &Values) -> String {
    let own = row.iter().filter(|it| {
        !it.0.starts_with("_kafka_") || it.0.ends_with("_error") || it.0.ends_with("_long")
    });
    Vec::from_iter(own.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

fn flatten(path: &str, field: &Field, out: &mut Values) {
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

pub(crate) fn record(name: &str, fields: Value) -> Value {
    let fields =
        fields.as_object().unwrap().iter().map(|(name, kind)| json!({"name": name, "type": kind}));
    json!({"type": "record", "name": name, "fields": Value::from_iter(fields)})
}

pub(crate) fn avro(fields: Value) -> String {
    record("R", fields).to_string()
}

fn protobuf(names: &str) -> String {
    let fields = names
        .split(' ')
        .zip(1..)
        .map(|(name, number)| format!("optional string {name} = {number};"));
    format!(r#"syntax = "proto3"; message M {{ {} }}"#, String::from_iter(fields))
}

#[tokio::test]
async fn a_field_keeps_its_column_while_its_schema_changes() {
    let scene = Scene::with_schemas().await;
    let [card, bank] = ["Card", "Bank"].map(|it| record(it, json!({"id": "int"})));
    let list = |items: Value| json!({"type": "array", "items": items});
    scene.shown(Protobuf, &protobuf("phone email city"), json!({})).await;
    let first = avro(json!({"pay": ["null", card], "all": list("Card".into()), "a": "int"}));
    scene.shown(Avro, &first, json!({"pay": null, "all": [], "a": 0})).await;
    let shown = scene
        .shown(Protobuf, &protobuf("email city zip"), json!({"email": "b@x", "zip": "1"}))
        .await;
    assert_eq!(shown, "email=b@x zip=1");
    let wider = avro(json!({"pay": ["null", bank, card], "all": list(json!(["Bank", "Card"]))}));
    let value =
        json!({"pay": {"Card": {"id": 1}}, "all": [{"Bank": {"id": 2}}, {"Card": {"id": 3}}]});
    assert_eq!(scene.shown(Avro, &wider, value).await, "all.1.id=3 all_Bank.0.id=2 pay.id=1");
    let mut renamed = record("R", json!({"b": "long"}));
    for aliases in [json!(["a"]), json!([])] {
        renamed["fields"][0]["aliases"] = aliases;
        assert_eq!(scene.shown(Avro, &renamed.to_string(), json!({"b": 4})).await, "a=4");
    }
}

#[tokio::test]
async fn a_name_that_is_taken_gets_its_type() {
    let scene = Scene::with_schemas().await;
    let schema = avro(json!({"e": "int", "E": "int", "_kafka_offset": "long", "_file": "int"}));
    for _ in 0..2 {
        let shown = scene
            .shown(Avro, &schema, json!({"e": 1, "E": 2, "_kafka_offset": 3, "_file": 4}))
            .await;
        assert_eq!(shown, "E_int=2 _file_int=4 _kafka_offset_long=3 e=1");
    }
    assert_eq!(
        scene.shown(Avro, &avro(json!({"e": "double"})), json!({"e": 1.5})).await,
        "e_double=1.5"
    );
    let dotted = r#"{"properties": {"a.b": {"type": "integer"}}}"#;
    assert_eq!(scene.shown(Json, dotted, json!({"a.b": 1})).await, "a_b=1");
}

/// Types in each format, with a value. `#` stands for a number, and `@` for the name of the field.
#[rustfmt::skip]
const TYPES: [(Format, &[[&str; 2]]); 3] = [
    (Avro, &[
        [r#""int""#, "#"], [r#""long""#, "#"], [r#""double""#, "#"], [r#"["null","string"]"#, r#""x#""#], [r#"["null","string","long"]"#, "#"],
        [r#"{"type":"bytes","logicalType":"decimal","precision":10,"scale":2}"#, "#"],
        [r#"{"type":"bytes","logicalType":"decimal","precision":12,"scale":4}"#, "#"],
        [r#"{"type":"array","items":["string","int"]}"#, "[#]"],
        [r#"["int",{"type":"record","name":"T@","fields":[{"name":"n","type":"int"}]}]"#, r#"{"n":#}"#],
    ]),
    (Protobuf, &[["int32", "#"], ["uint32", "#"], ["uint64", "#"], ["string", r#""x#""#], ["repeated string", r#"["x#"]"#], ["N", r#"{"n":#}"#]]),
    (Json, &[
        [r#"{"type":"integer"}"#, "#"], [r#"{"type":"number"}"#, "#"], [r#"{"type":"string"}"#, r#""x#""#], [r#"{"type":["string","integer"]}"#, "#"],
        ["{}", "[#]"], [r#"{"type":"array","items":{"type":"integer"}}"#, "[#]"], [r#"{"properties":{"n":{"type":"integer"}}}"#, r#"{"n":#}"#],
    ]),
];

/// Each version adds, drops, moves and retypes fields at random, which includes what any level of compatibility accepts.
#[tokio::test]
async fn along_a_chain_of_schemas_each_value_is_under_the_name_of_its_field() {
    let rng = SeededRng::new(3);
    for (format, types) in TYPES {
        let (scene, mut known) = (Scene::with_schemas().await, BTreeMap::new());
        for _ in 0..12 {
            let mut names = vec!["a", "b", "c", "d", "e"];
            let fields = [101, 202, 303].map(|number| {
                let name = names.remove(rng.below(names.len() as u64) as usize);
                let [kind, value] = types[rng.below(types.len() as u64) as usize];
                (name, number, kind.replace('@', name), value.replace('#', &number.to_string()))
            });
            let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
            let kinds =
                || Value::from_iter(fields.iter().map(|(name, _, kind, _)| (*name, parse(kind))));
            let schema = match format {
                Avro => avro(kinds()),
                Json => json!({"properties": kinds()}).to_string(),
                Protobuf => {
                    let all = String::from_iter(
                        fields
                            .iter()
                            .map(|(name, number, kind, _)| format!("{kind} {name} = {number};")),
                    );
                    format!(
                        r#"syntax = "proto3"; message M {{ {all} }} message N {{ int32 n = 1; }}"#
                    )
                }
            };
            let value = fields.iter().map(|(name, _, _, value)| (*name, parse(value))).collect();
            let value = scene.encode("t-value", format, &schema, &value).await;
            // As `kalda consume --schema` prints it.
            let decoder = kalda_schemas::Schema::parse(format, &schema, &[]).unwrap();
            let consumed = parse(&decoder.decode(None, &value[5..], Style::Readable).unwrap());
            let shown = show(&scene.row_of(Record::to("t").value(value)).await);
            assert_eq!(shown.split(' ').count(), fields.len(), "{schema}: {shown}");
            for (name, number, kind, _) in fields {
                assert!(consumed[name].to_string().contains(&number.to_string()), "{consumed}");
                let found = shown
                    .split(' ')
                    .find(|it| it.starts_with(name) && it.contains(&number.to_string()));
                let column = found.expect(&shown).split('=').next().unwrap();
                assert_eq!(
                    known.entry((name, kind)).or_insert(column.to_owned()),
                    column,
                    "{schema}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_row_has_its_schema_its_type_its_key_and_whether_it_is_a_tombstone() {
    let scene = Scene::with_schemas().await;
    let key = scene.encode("t-key", Avro, &avro(json!({"id": "int"})), &json!({"id": 1})).await;
    let events =
        json!(["shop.Paid", "shop.Cancelled"].map(|it| record(it, json!({"order": "int"}))));
    let value = scene
        .encode("t-value", Avro, &events.to_string(), &json!({"shop.Cancelled": {"order": 7}}))
        .await;
    let row = scene.row_of(Record::to("t").key(key.clone()).value(value)).await;
    let own =
        ["schema_id", "type", "key_json", "tombstone"].map(|it| &*row[&format!("_kafka_{it}")]);
    assert_eq!((own, &*show(&row)), (["2", "shop.Cancelled", r#"{"id":1}"#, "false"], "order=7"));
    assert_eq!(scene.row_of(Record::to("t").key(key)).await["_kafka_tombstone"], "true");
}

#[tokio::test]
async fn values_without_an_id_get_the_subject_and_a_foreign_id_fills_no_column() {
    let scene = Scene::with_schemas().await;
    let row = async |value: &[u8]| scene.row_of(Record::to("t").value(value.to_vec())).await;
    let bad_rows = async || {
        let writer = scene.writer();
        writer.turn(&scene.warehouse(), &scene.wish).await.unwrap();
        writer.bad_rows(&scene.wish)
    };
    assert_eq!(show(&row(br#"{"n":1}"#).await), "_kafka_error=the value names no schema");
    assert!(bad_rows().await.are_all());
    scene
        .encode("t-value", Json, r#"{"properties": {"n": {"type": "integer"}}}"#, &json!({}))
        .await;
    assert_eq!(show(&row(br#"{"n":1}"#).await), "n=1");
    let bad = bad_rows().await;
    assert_eq!((bad.are_all(), bad.count), (false, 1));
    let plain =
        scene.encode("t-value", Protobuf, &protobuf("s"), &json!({"s": "x"})).await.split_off(6);
    let foreign = scene
        .encode("people-value", Avro, &avro(json!({"age": "int"})), &json!({"age": 450}))
        .await;
    for (value, shown) in [(plain, "s=x"), (foreign, "_kafka_error=schema 3 is not in t-value")] {
        let row = row(&value).await;
        assert!(show(&row).starts_with(shown) && row.contains_key("_kafka_value"), "{row:?}");
        assert!(!row.contains_key("age"));
    }
    assert_eq!(bad_rows().await.count, 2);
}

#[tokio::test]
async fn protobuf_without_an_id_gets_no_columns_after_its_fields_were_renumbered() {
    let scene = Scene::with_schemas().await;
    let shown_after = async |names: &str| {
        scene.encode("t-value", Protobuf, &protobuf(names), &json!({})).await;
        show(&scene.row_of(Record::to("t").value(&b"\x0a\x03555"[..])).await)
    };
    assert_eq!(shown_after("phone email").await, "phone=555");
    assert_eq!(shown_after("phone email city").await, "phone=555");
    assert!(shown_after("email city").await.contains("M.email has another number in version 1"));
}

#[tokio::test]
async fn no_column_has_a_zero_byte_in_its_name() {
    let scene = Scene::with_schemas().await;
    let schema = json!({"properties": {"a\0b": {"type": "integer"}}}).to_string();
    for _ in 0..2 {
        assert_eq!(scene.shown(Json, &schema, json!({"a\0b": 1})).await, "a_b=1");
    }
}

#[tokio::test]
async fn a_branch_keeps_its_column_when_another_one_has_its_name() {
    let scene = Scene::with_schemas().await;
    let [shop, billing] =
        ["shop", "billing"].map(|space| record(&format!("{space}.Created"), json!({"id": "int"})));
    scene.shown(Avro, &avro(json!({"event": ["null", shop]})), json!({"event": null})).await;
    let wider = avro(json!({"event": ["null", billing, shop]}));
    for (name, shown) in [("shop.Created", "event.id=1"), ("billing.Created", "event_Created.id=1")]
    {
        assert_eq!(scene.shown(Avro, &wider, json!({"event": {name: {"id": 1}}})).await, shown);
    }
}

#[tokio::test]
async fn a_row_keeps_its_bytes_if_a_double_lacks_digits() {
    let scene = Scene::with_schemas().await;
    let schema = json!({"properties": {"n": {"type": "number"}}}).to_string();
    scene.encode("t-value", Json, &schema, &json!({})).await;
    for (number, has_bytes) in [
        ("9007199254740993", true),
        ("1e-400", true),
        ("9007199254740992", false),
        ("0.30000000000000004", false),
        ("0.0", false),
        (r#""-Infinity""#, false),
    ] {
        let row = scene.row_of(Record::to("t").value(format!(r#"{{"n":{number}}}"#))).await;
        assert_eq!(
            (row.contains_key("n"), row.contains_key("_kafka_value")),
            (true, has_bytes),
            "{row:?}"
        );
    }
}

#[tokio::test]
async fn values_that_are_decoded_on_several_cores_stay_with_their_records() {
    let (scene, count) = (Scene::with_schemas().await, 4000);
    let mut prefixes = Vec::new();
    for name in ["n", "m"] {
        let properties = json!({name: {"type": "number"}, "text": {"type": "string"}});
        let schema = json!({"type": "object", "properties": properties}).to_string();
        prefixes
            .push((name, scene.encode("t-value", Json, &schema, &json!({})).await[..5].to_vec()));
    }
    // The name of the number, its digits, and a text. A text as the number does not decode.
    let value = |offset: usize| {
        let number = match (offset % 97, offset % 89) {
            (0, _) => r#""bad""#.to_owned(),
            (_, 0) => format!("{offset}.00000000000000000001"),
            _ => offset.to_string(),
        };
        (&prefixes[usize::from(offset % 7 == 3 && offset > 1500)], number, format!("{offset:>300}"))
    };
    let producer = scene.broker.client().build().unwrap().producer().unwrap();
    for ((name, prefix), number, text) in (0..count).map(value) {
        let json = format!(r#"{{"{name}":{number},"text":"{text}"}}"#);
        let record = Record::to("t").partition(0).value([prefix, json.as_bytes()].concat());
        drop(producer.send(record).await.unwrap());
    }
    producer.flush().await.unwrap();
    scene.turn().await.unwrap();
    let rows = scene.rows_since(&BTreeMap::new());
    let mut offsets = std::collections::BTreeSet::new();
    for row in rows {
        let offset: usize = row["_kafka_offset"].parse().unwrap();
        let ((name, _), number, text) = value(offset);
        let expected = number.parse::<f64>().ok();
        assert_eq!(row.get(*name).map(|found| found.parse().unwrap()), expected, "{offset}");
        assert_eq!(row.get("text"), expected.and(Some(&text)));
        assert_eq!(row.contains_key("_kafka_value"), number != offset.to_string(), "{offset}");
        offsets.insert(offset);
    }
    assert_eq!(offsets.len(), count);
}
