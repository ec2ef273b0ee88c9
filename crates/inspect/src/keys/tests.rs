//! The spellings of keys, with schemas that need no registry.

use bytes::Bytes;
use kalda_client::TopicPartition;

use super::*;

const V1: &str = r#"{"type":"record","name":"K","fields":[{"name":"id","type":"long"}]}"#;
const V2: &str = r#"{"type":"record","name":"K","fields":[{"name":"id","type":"long"},
    {"name":"region","type":"string","default":"eu"}]}"#;

/// The schemas have the ids from 1 on.
fn meaning(key: Key<'_>, format: Format, texts: &[&str]) -> Meaning {
    let parse = |text: &&str| Arc::new(Schema::parse(format, text, &[]).unwrap());
    let mut meaning = Meaning::with("t", key, (1..).zip(texts.iter().map(parse)).collect());
    let named = meaning.versions.iter().map(|(id, it)| (SchemaId::Number(*id), Ok(Arc::clone(it))));
    meaning.named = named.collect();
    meaning
}

fn plain(text: &str) -> Meaning {
    meaning(Key::Text(text), Format::Avro, &[])
}

fn framed(id: i32, data: &[u8]) -> Vec<u8> {
    [&Framed::begin(id), data].concat()
}

fn record(key: &[u8]) -> ConsumedRecord {
    ConsumedRecord::new(TopicPartition::new("t", 0), 0).with_key(key.to_vec())
}

async fn examine(meaning: &mut Meaning, keys: &[&[u8]]) {
    for key in keys {
        meaning.examine(&Schemas::default(), &record(key)).await;
    }
}

#[test]
fn a_number_is_also_an_int_and_a_long() {
    assert_eq!(plain("42").erasable(), [&b"42"[..], &42_i64.to_be_bytes(), &42_i32.to_be_bytes()]);
    assert_eq!(plain("5000000000").erasable()[1..], [5_000_000_000_i64.to_be_bytes()]);
    for text in ["042", "+42", "anna"] {
        assert_eq!(plain(text).erasable(), [text.as_bytes()]);
    }
}

#[tokio::test]
async fn a_short_and_a_double_are_erased_where_a_record_has_them() {
    let (mut key, rare) = (plain("42"), [&42_i16.to_be_bytes()[..], &42_f64.to_be_bytes()]);
    assert!(rare.iter().all(|bytes| key.covers(bytes)) && key.erasable().len() == 3);
    examine(&mut key, &rare).await;
    assert_eq!(key.erasable().len(), 5);
}

#[test]
fn a_number_that_reads_as_text_is_erased_only_among_numbers() {
    let mut key = plain(&i32::from_be_bytes(*b"1234").to_string());
    assert!(key.needs_all_keys() && !plain("42").needs_all_keys());
    key.note(&record(b"1234"));
    assert!(!key.erasable().contains(&b"1234".to_vec()));
    key.note(&record(&7_i32.to_be_bytes()));
    assert!(key.erasable().contains(&b"1234".to_vec()));
}

#[test]
fn a_long_that_is_another_key_with_a_schema_stays() {
    let other = framed(1, b"\x04ab");
    let text = i64::from_be_bytes(other.clone().try_into().unwrap()).to_string();
    assert!(!meaning(Key::Text(&text), Format::Avro, &[r#""string""#]).erasable().contains(&other));
    let mut key = plain(&text);
    assert!(key.erasable().contains(&other));
    key.note(&record(&framed(1, b"\x08anna")));
    assert!(!key.erasable().contains(&other));
}

#[test]
fn a_key_is_encoded_with_every_version() {
    let versions = [r#""string""#, r#"["null","string"]"#, r#""long""#];
    let expected = [framed(1, b"\x08anna"), framed(2, b"\x02\x08anna")];
    for text in ["anna", r#""anna""#] {
        assert_eq!(meaning(Key::Text(text), Format::Avro, &versions).erasable()[1..], expected);
    }
    assert_eq!(meaning(Key::Bytes(&expected[0]), Format::Avro, &versions).erasable(), expected);
}

#[test]
fn a_field_with_its_default_is_the_same_key_as_none() {
    let erasable = |text| meaning(Key::Text(text), Format::Avro, &[V1, V2]).erasable().split_off(1);
    let both = [framed(1, b"\x02"), framed(2, b"\x02\x04eu")];
    assert_eq!(erasable(r#"{"id":1}"#), both);
    let standard = [br#"{"id":1,"region":"eu"}"#.to_vec()];
    assert_eq!(erasable(r#"{"region":"eu","id":1}"#), [&both[..], &standard].concat());
    assert_eq!(erasable(r#"{"id":1,"region":"us"}"#), [framed(2, b"\x02\x04us")]);
    let misfit = meaning(Key::Text("1"), Format::Avro, &[V1, V2]);
    assert!(misfit.misfit().is_some_and(|why| why.contains("expected K")), "{misfit:?}");
}

#[tokio::test]
async fn records_show_the_spellings_that_no_encoder_writes() {
    let mut key = meaning(Key::Text(r#"{"a":1,"b":2}"#), Format::Json, &["{}"]);
    let (same, other) = (br#"{"b": 2, "a": 1}"#, br#"{"b": 1, "a": 2}"#);
    examine(&mut key, &[same, other, &framed(1, same), &framed(1, other)]).await;
    let all = key.erasable();
    assert!(all.contains(&same.to_vec()) && all.contains(&framed(1, same)), "{all:?}");
    assert!(!all.iter().any(|it| it.ends_with(other)), "{all:?}");

    let schema = r#"syntax = "proto3"; message K { int32 a = 1; int32 b = 2; }"#;
    let mut key = meaning(Key::Text(r#"{"a":1,"b":0}"#), Format::Protobuf, &[schema]);
    let (reversed, other) = (framed(1, b"\0\x10\0\x08\x01"), framed(1, b"\0\x08\x02"));
    examine(&mut key, &[&reversed, &other]).await;
    assert_eq!(key.erasable()[1..], [framed(1, b"\0\x08\x01"), reversed]);
    assert_eq!(key.uncompared(), None);
}

#[tokio::test]
async fn a_key_with_an_unknown_schema_is_named_and_a_long_is_not() {
    let mut key = plain("anna");
    examine(&mut key, &[&20_000_000_i64.to_be_bytes()]).await;
    assert!(key.uncompared().is_none());
    examine(&mut key, &[&framed(7, b"\x08anna")]).await;
    assert!(key.uncompared().unwrap().contains("schema 7"));
}

#[test]
fn quotation_marks_and_headers_count_where_the_topic_has_them() {
    let mut key = meaning(Key::Text("anna"), Format::Avro, &[r#""string""#]);
    assert_eq!(key.erasable().len(), 2);
    let mut bare = record(b"\x06bob");
    bare.headers.push((Side::Key.header().into(), Some(Bytes::from_static(&[1; 17]))));
    key.note(&bare);
    key.note(&record(br#""bob""#));
    assert_eq!(key.erasable()[2..], [&b"\x08anna"[..], br#""anna""#]);
}
