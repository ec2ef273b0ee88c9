//! A search and a view mean the same by a term, in every encoding.

use std::sync::Arc;

use kalda_model::Offset;
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, BatchView, NewHeader, RecordView};
use kalda_schemas::{
    Absence, Catalog, Format, Framed, NoCatalog, Schema, SchemaId, Side, Style, Versions,
};

use crate::{Ending, Filter, NoSchema, Query, Shown};

/// The schemas with the ids from 1 on.
const SCHEMAS: [(Format, &str); 4] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"Doc","fields":[{"name":"private","type":"boolean"},
        {"name":"total","type":"long"},{"name":"state","type":"string"}]}"#,
    ),
    (
        Format::Protobuf,
        r#"syntax = "proto3"; message Doc { bool private = 1; int64 total = 2; State state = 3; }
        enum State { NEW = 0; PAID = 1; }"#,
    ),
    (Format::Json, r#"{"type":"object"}"#),
    (Format::Avro, r#""string""#),
];

struct Registry;

impl Catalog for Registry {
    fn find(&self, id: SchemaId, _: Side) -> Result<Arc<Schema>, Absence> {
        let SchemaId::Number(id @ 1..=4) = id else { return Err(Absence::Unregistered) };
        let (format, text) = SCHEMAS[id as usize - 1];
        Ok(Schema::parse(format, text, &[]).unwrap().into())
    }

    fn key_versions(&self) -> Option<Versions> {
        Some(Versions::default())
    }
}

/// The versions of the keys, with the ids from 1 on.
struct Subject(Versions);

impl Catalog for Subject {
    fn find(&self, id: SchemaId, _: Side) -> Result<Arc<Schema>, Absence> {
        let SchemaId::Number(id) = id else { return Err(Absence::Unregistered) };
        self.0.get(id as usize - 1).cloned().ok_or(Absence::Unregistered)
    }

    fn key_versions(&self) -> Option<Versions> {
        Some(Arc::clone(&self.0))
    }
}

fn encoded(id: i32, json: &str) -> Vec<u8> {
    let (schema, mut data) = (Registry.find(SchemaId::Number(id), Side::Value), Framed::begin(id));
    schema.unwrap().encode(json, Style::Readable, &mut data).unwrap();
    data
}

fn batch(base: i64, records: &[(&[u8], Option<&[u8]>)]) -> Vec<u8> {
    let options = BatchOptions { base_offset: Offset(base), ..Default::default() };
    let (mut batch, header) =
        (BatchBuilder::new(options), NewHeader { key: "trace", value: Some(b"abc123") });
    for (key, value) in records {
        batch.append(1_893_456_000_000, Some(key), *value, std::slice::from_ref(&header));
    }
    batch.build().unwrap().to_vec()
}

/// The result of a search. A view that accepts the terms has the same one.
fn judge(terms: &str, key: &[u8], value: &[u8], catalog: &dyn Catalog) -> Result<bool, NoSchema> {
    let batch = batch(0, &[(key, Some(value))]);
    let record = BatchView::new(&batch).unwrap().records().next().unwrap().unwrap();
    let found = Query::parse(terms).unwrap().matches(&record, catalog);
    if let Ok(filter) = Filter::parse_new(terms) {
        assert_eq!(filter.matches(&record, catalog), found, "{terms}");
    }
    found
}

fn matches(terms: &str, key: &[u8], value: &[u8]) -> bool {
    judge(terms, key, value, &Registry).unwrap()
}

#[test]
fn a_key_is_the_same_in_each_spelling() {
    let doc = r#"{"state":"NEW","total":0,"private":false}"#;
    for key in [encoded(1, doc), encoded(2, doc), encoded(3, doc), doc.replace(',', ", ").into()] {
        assert!(
            matches(r#"key="{\"private\":false,\"total\":0,\"state\":\"NEW\"}""#, &key, b""),
            "{key:?}"
        );
        assert!(
            !matches(r#"key="{\"private\":false,\"total\":1,\"state\":\"NEW\"}""#, &key, b""),
            "{key:?}"
        );
    }
    assert!(matches("key={}", &encoded(2, doc), b""), "Protobuf fills in its defaults");
    for key in [&b"anna"[..], b"\"anna\"", &encoded(4, "\"anna\"")] {
        assert!(matches("key=anna", key, b"") && !matches("-key=anna", key, b""), "{key:?}");
    }
}

#[test]
fn a_key_is_found_in_the_versions_before_its_fields() {
    let avro = |more: &str| {
        format!(r#"{{"type":"record","name":"K","fields":[{{"name":"id","type":"long"}}{more}]}}"#)
    };
    let json = |more: &str| format!(r#"{{"properties":{{"id":{{}}{more}}}}}"#);
    for (format, texts, old) in [
        (
            Format::Avro,
            ["", r#",{"name":"r","type":"string","default":"eu"}"#].map(avro),
            &b"\x02"[..],
        ),
        (Format::Json, ["", r#","r":{"default":"eu"}"#].map(json), br#"{"id":1}"#),
    ] {
        let parse = |text: &String| Arc::new(Schema::parse(format, text, &[]).unwrap());
        let subject = Subject(texts.iter().map(parse).collect());
        for key in [[&Framed::begin(1), old].concat(), br#"{"id": 1.0}"#.to_vec()] {
            let finds = |terms| judge(terms, &key, b"", &subject).unwrap();
            assert!(finds(r#"key={"id":1,"r":"eu"}"#) && !finds(r#"-key={"r": "eu", "id": 1}"#));
            assert!(!finds(r#"key={"id":1,"r":"us"}"#) && !finds(r#"key={"id":2,"r":"eu"}"#));
            assert!(judge(r#"-key={"id":1,"r":"eu"}"#, &key, b"", &NoCatalog).is_err());
        }
    }
    let of_connect = br#"{"schema":{"type":"struct"},"payload":{"id":1}}"#;
    assert!(matches(r#"key={"id":1} -value={"id":1}"#, of_connect, of_connect));
    assert_eq!(judge(r#"key={"id":2}"#, br#"{"id":1}"#, b"", &NoCatalog), Ok(false));
}

#[test]
fn json_in_a_term_keeps_its_quotation_marks() {
    let value = br#"{"list":["a b","1"],"map":{"k":"]\""},"text":"[1]"}"#;
    for (term, holds) in [
        (r#"$.list=["a b", "1"]"#, true),
        (r#"$.list = ["a b",1]"#, false),
        (r#"$.map={"k":"]\""}"#, true),
        (r#"$.map!={"k":"]\""}"#, false),
        (r#"$.text=["1"]"#, false),
        (r#"$.text="[1]""#, true),
        (r#"value~["a b","1"]"#, true),
    ] {
        assert_eq!(matches(&format!("{term} $.list"), b"", value), holds, "{term}");
        assert_eq!(matches(&format!("-{term}"), b"", value), !holds, "{term}");
    }
}

#[test]
fn a_term_means_the_same_in_all_encodings() {
    let new = r#"{"private":false,"total":0,"state":"NEW"}"#;
    let paid = r#"{"private":true,"total":120,"state":"PAID"}"#;
    for id in 0..=3 {
        let data = [new, paid].map(|json| if id == 0 { json.into() } else { encoded(id, json) });
        for (terms, wanted) in [
            ("-$.private=true", [true, false]),
            ("$.private=false $.total=0", [true, false]),
            ("$.state=NEW", [true, false]),
            ("$.state!=PAID", [true, false]),
            ("$.total>100", [false, true]),
            ("paid", [false, true]),
            ("-value~paid", [true, false]),
            ("key.total>100", [false, true]),
        ] {
            assert_eq!(data.each_ref().map(|it| matches(terms, it, it)), wanted, "{terms} in {id}");
        }
    }
}

#[test]
fn a_key_is_found_as_a_text_with_a_schema_and_as_a_number() {
    let (long, integer) = (42_i64.to_be_bytes(), 42_i32.to_be_bytes());
    for key in [&b"42"[..], &encoded(4, r#""42""#), &long, &integer] {
        assert!(matches("key=42 key^=4 key~2 key:4 -key=43 -key=042", key, b""), "{key:?}");
        assert!(!matches("-key=42", key, b"") && !matches("key=4", key, b""), "{key:?}");
    }
    // These begin like a known id, like an unknown one, and like a `Double`.
    for number in [0x0400_0000 + 0x04_6162, 1_893_456_000_000, 0x4045_0000_0000_0000, -7_i64] {
        assert!(matches(&format!("key={number}"), &number.to_be_bytes(), b""), "{number}");
        assert!(!matches("key=5", &number.to_be_bytes(), b""), "{number}");
    }
    assert!(!matches(&format!("key={}", i32::from_be_bytes(*b"1234")), b"1234", b""));
    for value in [&b"42"[..], &long, &integer, &42.0_f64.to_be_bytes()] {
        assert!(matches("$>41.5 $<=42 value=42 -$>42", b"", value), "{value:?}");
    }
}

#[test]
fn a_term_that_cannot_be_evaluated_matches_nothing() {
    let cut = &encoded(1, r#"{"private":true,"total":1,"state":"NEW"}"#)[..7];
    for value in [&b"private"[..], b"", b"\0binary data", &7_i64.to_be_bytes(), cut] {
        assert!(!matches("$.private=true", b"", value) && !matches("-$.private=true", b"", value));
    }
    assert!(!matches("-value~secret", b"", cut) && !matches("-key=anna", cut, b""));
}

#[test]
fn only_a_term_that_needs_a_schema_lacks_it() {
    let (key, json) = (encoded(4, r#""ab""#), r#"{"private":true,"total":1,"state":"NEW"}"#);
    let lack = |id, absence| Err(NoSchema { id: Some(SchemaId::Number(id)), absence });
    let without = |terms| judge(terms, &key, &encoded(1, json), &NoCatalog);
    assert_eq!(without("-$.private=true"), lack(1, Absence::Unavailable));
    assert_eq!(without("-key=42"), lack(4, Absence::Unavailable));
    assert_eq!(without("$.private=true header:other"), Ok(false));
    assert_eq!(without("header:trace value~new"), Ok(true));
    assert_eq!(judge("$.total=1", b"", &encoded(3, json), &NoCatalog), Ok(true));
    let unknown = [&Framed::begin(9), &key[5..]].concat();
    assert_eq!(judge("-key=ab", &unknown, b"", &Registry), lack(9, Absence::Unregistered));
}

#[test]
fn a_view_stops_before_a_batch_whose_schema_it_lacks() {
    let avro = encoded(1, r#"{"private":false,"total":1,"state":"NEW"}"#);
    let (plain, avro) = ((&b"k"[..], Some(&b"{}"[..])), (&b"k"[..], Some(&avro[..])));
    let log = [batch(0, &[plain]), batch(1, &[plain, avro, plain]), batch(4, &[plain])].concat();
    let filter = Filter::parse("-$.private=true").unwrap();
    let offsets = |shown: &Shown| Vec::from_iter(shown.offsets.iter().map(|it| it.0));
    let (shown, mut shared) =
        (filter.apply(&log, &NoCatalog, 99, Ending::Marker).unwrap(), Shown::default());
    filter.apply_to_all(&log, &NoCatalog, 99, &mut shared).unwrap();
    for shown in [shown, shared] {
        assert_eq!(shown.wait.map(|it| (it.batch.0, it.record.0)), Some((1, 2)));
        assert_eq!((offsets(&shown), BatchIter::new(&shown.batches).count()), (vec![0], 1));
    }
    assert_eq!(
        offsets(&filter.apply(&log, &Registry, 99, Ending::Marker).unwrap()),
        [0, 1, 2, 3, 4]
    );
    let moved_on = filter.starting_at(Offset(3)).apply(&log, &NoCatalog, 99, Ending::Marker);
    assert_eq!(offsets(&moved_on.unwrap()), [3, 4]);
}

#[test]
fn a_view_reveals_the_key_of_a_tombstone_only_on_request_and_never_its_headers() {
    let log = batch(0, &[(b"other", None)]);
    let shown =
        |filter| Filter::parse(filter).unwrap().apply(&log, &Registry, 99, Ending::Header).unwrap();
    assert!(shown("$.tenant=a").offsets.is_empty() && shown("-$.tenant=b").offsets.is_empty());
    let asked = shown("$.tenant=a else=tombstone").batches;
    let records = BatchView::new(&asked).unwrap().records().map(Result::unwrap);
    let bare = RecordView::tombstone(Offset(0), 1_893_456_000_000, Some(b"other"));
    assert_eq!(Vec::from_iter(records), [bare]);
}

fn finds(terms: &str) -> bool {
    let value = r#"{"id":9007199254740993,"total":12.5,"state":"Paid out","items":[{"id":"a"},{"id":"b"}],
        "log":"level=error <html> key.pem $5 not found YQ==","of":"time"}"#;
    matches(terms, b"Customer-17", value.as_bytes())
}

#[test]
fn all_terms_of_a_search_must_apply() {
    assert!(finds("") && finds("paid key:customer-17 header:trace~ABC"));
    assert!(!finds("paid key:customer-18"));
    assert!(finds("\"paid out\"") && !finds("\"out paid\""));
    assert!(finds("-refunded") && !finds("-paid"));
    assert!(finds("header:trace") && !finds("header:missing") && !finds("header:trace=abc"));
    assert!(finds("\"level=error\" paid <html> key.pem $5 not found YQ== time"));
}

#[test]
fn values_within_json_are_compared() {
    for terms in ["$.total=12.50", "$.total>9", "$.items[*].id=b", "\"$.state=Paid out\""] {
        assert!(finds(terms), "{terms}");
    }
    for terms in ["$.total<9", "$.items[0].id=b", "$.missing", "$.state!=\"Paid out\""] {
        assert!(!finds(terms), "{terms}");
    }
    assert!(finds("$.id=9007199254740993") && !finds("$.id=9007199254740992"));
    assert!(finds("$.id>9007199254740992") && !finds("$.id<9007199254740993"));
    assert!(!finds("$.state>1") && !finds("$.items>1") && !finds("$.total=\"12.5\""));
    assert!(finds("$.state~PAID") && finds("$.total") && finds("-$.missing"));
}

#[test]
fn spaces_around_an_operator_change_nothing() {
    for (name, operator, operand, other) in [
        ("$.total", ">", "-10", "100"),
        ("-$.total", ">=", "13", "12"),
        ("$.state", "=", "\"Paid out\"", "Paid"),
        ("key", "=", "Customer-17", "Customer-1"),
        ("header:trace", "^=", "abc", "bc"),
        ("time", ">=", "2030-01-01", "2030-01-02"),
    ] {
        for (before, after) in [("", ""), (" ", ""), ("", " "), (" ", " ")] {
            let terms = |operand| format!("{name}{before}{operator}{after}{operand} $.id");
            assert!(finds(&terms(operand)) && !finds(&terms(other)), "{}", terms(operand));
            assert!(Filter::parse_new(&terms(operand)).is_ok());
        }
    }
    assert!(finds("$.of = time") && !finds("$.total = \"12.5\""));
}

#[test]
fn a_mistake_is_refused_with_the_right_spelling() {
    for (terms, advice) in [
        ("total>100", "$.total>100"),
        ("-total > 100", "-$.total>100"),
        ("$total >100", "$.total>100"),
        ("value.state=paid", "$.state=paid"),
        ("headers.trace=abc", "header:trace=abc"),
        ("timestamp>=5", "time>=5"),
        ("time>5", "time>=5"),
        ("time>=yesterday", "2030-01-31"),
        ("$.a=1 and $.b=2", "Leave it out"),
        ("paid OR open", "each alternative"),
        ("not $.a=1", "-$.a=1"),
        ("$.name='Bob'", "$.name=\"Bob\""),
        ("$.a<>5", "$.a!=5"),
        ("$.a=>5", "$.a>=5"),
        ("$.a^=x", "$.a~x"),
        ("$.total >", "Add what it compares with"),
        ("key!=a", "-key=a"),
        ("key==a", "key=a"),
        (r#"key={"id":}"#, "Correct its JSON"),
        (r#"-$.a=["x""#, "Correct its JSON"),
        (r#"$.a='["x"]'"#, "without apostrophes"),
        ("value>5", "$>5"),
        ("header:a!=b", "-header:a=b"),
        ("header:a>5", "header:a=5"),
        ("\"open", "quotation mark"),
        ("$.a[x]=1", "not a path"),
    ] {
        for refusal in [Query::parse(terms).unwrap_err(), Filter::parse_new(terms).unwrap_err()] {
            assert!(refusal.contains(advice), "{terms}: {refusal}");
        }
    }
    assert!(Query::parse("$.total>1,000").unwrap_err().contains("without commas"));
    assert!(Query::parse("duplicate key").unwrap_err().contains("value~key"));
    assert!(Filter::parse_new("-key:eu").unwrap_err().contains("-key~eu"));
    assert!(Query::parse(&"a".repeat(1_001)).is_err());
}
