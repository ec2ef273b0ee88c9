//! Every interface that reads records gives the same answer as a simple model: the same records, or the same named gap.
//!
//! The topics come from seeds, and have all encodings, timestamps out of order, transactions, compaction and deleted
//! starts. `KALDA_READER_SEEDS` (default 2) is the number of topics.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Instant;

use kalda_client::{Producer, Record, TopicPartition};
use kalda_env::{Clock as _, Rng as _, SeededRng, SystemClock};
use kalda_testing::Broker;
use serde_json::{Value, json};

use crate::process::free_port;
use crate::records::{post, run};

const PARTITIONS: i32 = 3;
const FIRST_MS: i64 = 1_700_000_000_000;
/// The ids are 1 to 4. The last one is for keys.
const SCHEMAS: [(&str, &str); 4] = [
    ("AVRO", r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"}]}"#),
    ("PROTOBUF", r#"syntax = "proto3"; message R { int32 n = 1; }"#),
    ("JSON", r#"{"type":"object"}"#),
    ("AVRO", r#""string""#),
];
type Terms = (&'static str, fn(u8) -> bool);
const TERMS: [Terms; 4] =
    [("", |_| true), ("$.n=0", |n| n == 0), ("$.n>2", |n| n > 2), ("-$.n=1", |n| n != 1)];

/// A partition and an offset.
type Place = (i64, i64);

/// A record of the model.
#[derive(Clone, Debug)]
struct Row {
    place: Place,
    timestamp: i64,
    key: u8,
    key_bytes: Vec<u8>,
    n: u8,
}

struct Node {
    broker: Broker,
    console: String,
    http: String,
}

fn framed(id: u8, data: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, id], data].concat()
}

/// The head and the body of a response.
fn get(address: &str, target: &str) -> (String, String) {
    let (mut stream, mut text) = (TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET {target} HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

fn place_of(record: &Value) -> Option<Place> {
    record["partition"].as_i64().zip(record["offset"].as_i64())
}

fn sorted(mut places: Vec<Place>) -> Vec<Place> {
    places.sort_unstable();
    places
}

impl Node {
    async fn start() -> Self {
        let [console, http, registry] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let broker = Broker::start_with(&[
            ("metrics.listener", &console),
            ("http.listener", &http),
            ("schema.registry.listener", &registry),
            ("log.cleaner.backoff.ms", "10"),
        ])
        .await;
        for (number, (format, schema)) in SCHEMAS.iter().enumerate() {
            let body = json!({ "schemaType": format, "schema": schema });
            post(format!("http://{registry}/subjects/s{number}/versions"), body).await.unwrap();
        }
        for seed in 0..seeds() {
            let body = json!({ "schema": SCHEMAS[3].1 });
            post(format!("http://{registry}/subjects/t{seed}-key/versions"), body).await.unwrap();
        }
        Self { broker, console, http }
    }

    /// The records in the order of the output, the errors, and the exit code.
    fn consume(&self, line: &str) -> (Vec<Place>, String, i32) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.args(["consume", "-e", "-f", "%p %o\n", "-b", &self.broker.bootstrap_servers()]);
        let output = command.args(line.split_whitespace()).output().unwrap();
        let place = |line: &str| {
            let (partition, offset) = line.split_once(' ').unwrap();
            (partition.parse().unwrap(), offset.parse().unwrap())
        };
        let places = String::from_utf8(output.stdout).unwrap().lines().map(place).collect();
        (places, String::from_utf8(output.stderr).unwrap(), output.status.code().unwrap())
    }

    /// The records, and the other lines.
    fn search(&self, topic: &str, query: &str) -> (Vec<Place>, String) {
        let (_, body) = get(&self.console, &format!("/api/topics/{topic}/records?{query}"));
        let lines = body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let (records, others): (Vec<_>, Vec<_>) = lines.partition(|it| place_of(it).is_some());
        (records.iter().filter_map(place_of).collect(), Value::from(others).to_string())
    }

    /// The records of all pages, and the head of the first one.
    fn pages(&self, topic: &str, query: &str) -> (Vec<Place>, String) {
        let (mut all, mut first, mut position) = (Vec::new(), None, String::new());
        loop {
            let (head, next, body) = get_page(&self.http, topic, &format!("{query}{position}"));
            all.extend(body.as_array().unwrap().iter().filter_map(place_of));
            position = format!("&position={next}");
            let is_last = !head.contains("kalda-end: limit");
            let first = first.get_or_insert(head);
            if is_last {
                return (all, first.clone());
            }
        }
    }
}

/// The head, the position and the records of a page of the HTTP API.
fn get_page(address: &str, topic: &str, query: &str) -> (String, String, Value) {
    let (head, body) = get(address, &format!("/topics/{topic}/records?{query}"));
    let position = head.lines().find_map(|line| line.strip_prefix("kalda-position: "));
    let position = position.unwrap_or_else(|| panic!("{head} {body}")).to_owned();
    (head, position, serde_json::from_str(&body).unwrap())
}

fn seeds() -> u64 {
    std::env::var("KALDA_READER_SEEDS").map_or(2, |it| it.parse().unwrap())
}

async fn send(
    producer: &Producer,
    topic: &str,
    numbers: &SeededRng,
    (partition, timestamp): Place,
    key: u8,
) -> Row {
    let n = numbers.below(5) as u8;
    let json = format!(r#"{{"n":{n}}}"#).into_bytes();
    // Protobuf leaves a zero out.
    let protobuf = if n == 0 { framed(2, &[0]) } else { framed(2, &[0, 8, n]) };
    let values = [framed(1, &[2 * n]), protobuf, framed(3, &json), json];
    let keys = [vec![b'0' + key], i64::from(key).to_be_bytes().into(), framed(4, &[2, b'0' + key])];
    let key_bytes = keys[numbers.below(3) as usize].clone();
    let mut record =
        Record::to(topic).key(key_bytes.clone()).value(values[numbers.below(4) as usize].clone());
    (record.partition, record.timestamp) = (Some(partition as i32), Some(timestamp));
    let offset = producer.send(record).await.unwrap().await.unwrap().offset.unwrap();
    Row { place: (partition, offset), timestamp, key, key_bytes, n }
}

/// Writes a topic, and returns the committed records that it keeps.
async fn fill(node: &Node, topic: &str, numbers: &SeededRng, is_compacted: bool) -> Vec<Row> {
    let policy = if is_compacted { "compact,delete" } else { "delete" };
    let settings = format!("-c retention.ms=-1 -c segment.ms=600000 -c cleanup.policy={policy}");
    run(&node.broker, &format!("topic create {topic} -p {PARTITIONS} {settings}"), "").unwrap();
    let client =
        node.broker.client().set("transactional.id", topic).set("linger.ms", "0").build().unwrap();
    let (producer, mut rows) = (client.producer().unwrap(), Vec::<Row>::new());
    producer.init_transactions().await.unwrap();
    for round in 0..12 {
        let mut own = Vec::new();
        producer.begin_transaction().unwrap();
        for number in 0..10 {
            // No two timestamps are equal, so the newest records are known.
            let timestamp = FIRST_MS + numbers.below(1000) as i64 * 1000 + round * 10 + number;
            let (partition, key) =
                (numbers.below(PARTITIONS as u64) as i64, numbers.below(8) as u8);
            own.push(send(&producer, topic, numbers, (partition, timestamp), key).await);
        }
        match numbers.below(4) {
            0 => producer.abort_transaction().await.unwrap(),
            _ => producer.commit_transaction().await.map(|()| rows.extend(own)).unwrap(),
        }
    }
    // A much later record than the markers begins a segment, so that the others can be compacted.
    let later_ms = SystemClock::new().wall_ms().0 + 1_800_000;
    producer.begin_transaction().unwrap();
    for partition in 0..i64::from(PARTITIONS) {
        rows.push(send(&producer, topic, numbers, (partition, later_ms + partition), 9).await);
    }
    producer.commit_transaction().await.unwrap();
    let mut seen = BTreeSet::new();
    rows.reverse();
    rows.retain(|row| !is_compacted || seen.insert((row.place.0, row.key_bytes.clone())));
    let (begun, kept) = (Instant::now(), sorted(rows.iter().map(|row| row.place).collect()));
    while sorted(node.consume(topic).0) != kept {
        assert!(begun.elapsed().as_secs() < 60, "{:?} is not {kept:?}", node.consume(topic));
    }
    client.admin().delete_records(&TopicPartition::new(topic, 0), 10).await.unwrap();
    rows.retain(|row| row.place >= (0, 10));
    rows
}

/// Asks all interfaces one question.
fn ask(node: &Node, topic: &str, rows: &[Row], numbers: &SeededRng, number: usize) {
    let (terms, fits) = TERMS[number % TERMS.len()];
    let key = (numbers.below(2) == 0).then(|| numbers.below(8) as u8);
    let since = (numbers.below(2) == 0).then(|| FIRST_MS + numbers.below(1_000_000) as i64);
    let is_wanted = |row: &&Row| fits(row.n) && key.is_none_or(|key| key == row.key);
    let mut wanted = Vec::from_iter(rows.iter().filter(is_wanted));
    let text =
        |name: &str, value: Option<String>| value.map_or(String::new(), |it| format!("{name}{it}"));
    let (key, time) = (key.map(|it| it.to_string()), since.map(|it| it.to_string()));
    let query = format!("q={}{}", terms.replace('>', "%3E"), text("&key=", key.clone()));

    wanted.sort_by_key(|row| -row.timestamp);
    let newest = Vec::from_iter(wanted.iter().take(4).map(|row| row.place));
    assert_eq!(node.search(topic, &format!("{query}&from=newest&limit=4")).0, newest, "{query}");

    wanted.retain(|row| since.is_none_or(|since| row.timestamp >= since));
    let wanted = sorted(wanted.iter().map(|row| row.place).collect());
    let line = format!(
        "{topic} --match={terms}{}{}",
        text(" --key ", key.clone()),
        text(" -o s@", time.clone())
    );
    let (printed, errors, code) = node.consume(&line);
    assert_eq!((sorted(printed), code), (wanted.clone(), 0), "{line}: {errors}");
    let from = format!("{query}&from=time&at={}&limit=1000", since.unwrap_or(0));
    let (found, end) = node.search(topic, &from);
    assert!(sorted(found) == wanted && end.contains(r#""complete""#), "{from}: {end}");
    assert_eq!(sorted(node.search(topic, &format!("{from}&all=1")).0), wanted, "{from}");
    let paged = format!("{query}&limit=7{}", text("&timestamp=", time.clone()));
    assert_eq!(sorted(node.pages(topic, &paged).0), wanted, "{paged}");

    let filter = format!("key {terms}{}{}", text(" key=", key.clone()), text(" time>=", time));
    let mut create = Command::new(env!("CARGO_BIN_EXE_kalda"));
    let (view, source) = (format!("{topic}-view{number}"), format!("view.source={topic}"));
    create.args(["topic", "create", &view, "-c", &source, "-c", &format!("view.filter={filter}")]);
    assert!(
        create.args(["-b", &node.broker.bootstrap_servers()]).output().unwrap().status.success()
    );
    assert_eq!(sorted(node.consume(&view).0), wanted, "{filter}");
    // The view has no subject of its own.
    let by_key = format!("{view}{}", text(" --key ", key));
    assert_eq!(sorted(node.consume(&by_key).0), wanted, "{by_key}");
}

/// All interfaces return the same records from an offset of partition 0 on, and name the gap.
#[track_caller]
fn assert_gap(node: &Node, topic: &str, offset: i64, wanted: &[Place], gap: &str) {
    let (printed, errors, code) = node.consume(&format!("{topic} -p 0 -o {offset}"));
    assert!(printed == wanted && errors.contains(gap) && code == 4, "{code} {errors} {printed:?}");
    let query = format!("partition=0&from=offset&at={offset}&limit=1000");
    let (found, end) = node.search(topic, &query);
    assert!(sorted(found) == wanted && end.contains(gap) && end.contains("incomplete"), "{end}");
    let (_, end) = node.search(topic, &format!("{query}&all=1"));
    assert!(end.contains("Nothing was saved") && end.contains(gap), "{end}");
    let (found, head) = node.pages(topic, &format!("partition=0&offset={offset}&limit=1000"));
    assert!(
        found == wanted && head.contains(gap) && head.contains("kalda-end: incomplete"),
        "{head}"
    );
}

#[tokio::test]
async fn all_interfaces_return_the_same_records_or_the_same_gap() {
    let node = Node::start().await;
    for seed in 0..seeds() {
        let (topic, numbers) = (&*format!("t{seed}"), SeededRng::new(seed));
        let rows = fill(&node, topic, &numbers, seed % 2 == 1).await;
        (0..8).for_each(|number| ask(&node, topic, &rows, &numbers, number));
        let exported = run(
            &node.broker,
            &format!("topic export {topic} -X isolation.level=read_committed"),
            "",
        );
        let exported = exported.unwrap();
        let places =
            exported.lines().filter_map(|line| place_of(&serde_json::from_str(line).unwrap()));
        assert_eq!(sorted(places.collect()), sorted(rows.iter().map(|row| row.place).collect()));

        let early = rows.iter().filter(|row| row.timestamp < FIRST_MS + 500_000);
        let until = format!("{topic} -o e@{}", FIRST_MS + 500_000);
        assert_eq!(sorted(node.consume(&until).0), sorted(early.map(|row| row.place).collect()));
        let first = sorted(rows.iter().map(|row| row.place).filter(|it| it.0 == 0).collect());
        assert_gap(&node, topic, 4, &first, "offsets 4 to 9 of partition 0 were deleted");
        if seed == 0 {
            let client = node.broker.client().set("transactional.id", "open").build().unwrap();
            let producer = client.producer().unwrap();
            producer.init_transactions().await.unwrap();
            producer.begin_transaction().unwrap();
            let open = send(&producer, topic, &numbers, (0, FIRST_MS), 9).await.place.1;
            assert_gap(
                &node,
                topic,
                10,
                &first,
                &format!("open since offset {open} of partition 0"),
            );
        }
    }
}

#[tokio::test]
async fn a_search_names_a_missing_schema_and_a_position_a_new_topic() {
    let node = Node::start().await;
    let producer = node.broker.client().build().unwrap().producer().unwrap();
    for value in [framed(77, &[2]), br#"{"n":2}"#.to_vec()] {
        producer.send(Record::to("t").value(value)).await.unwrap().await.unwrap();
    }
    let (printed, errors, code) = node.consume("t --match=-$.n=1");
    assert!(printed == [(0, 1)] && errors.contains("schema 77") && code == 4, "{code} {errors}");
    let (_, position, _) = get_page(&node.http, "t", "limit=1");
    run(&node.broker, "topic delete t --yes", "").unwrap();
    run(&node.broker, "produce t", "new\nnewer\n").unwrap();
    let (found, head) = node.pages("t", &format!("position={position}"));
    assert!(found == [(0, 0), (0, 1)] && head.contains("created again"), "{head}");
}

#[tokio::test]
async fn an_export_that_has_failed_in_a_pipe_is_not_imported() {
    let node = Node::start().await;
    run(&node.broker, "produce t", "whole\n").unwrap();
    let client = node.broker.client().set("transactional.id", "open").build().unwrap();
    let producer = client.producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("open")).await.unwrap().await.unwrap();
    let mut export = Command::new(env!("CARGO_BIN_EXE_kalda"));
    let output = export
        .args(["topic", "export", "t", "-b", &node.broker.bootstrap_servers()])
        .output()
        .unwrap();
    assert!(!output.status.success());
    let piped = String::from_utf8(output.stdout).unwrap();
    let refusal = run(&node.broker, "topic import --to-topic u", &piped).unwrap_err();
    assert!(
        refusal.contains("the export has failed") && refusal.contains("transaction"),
        "{refusal}"
    );
}
