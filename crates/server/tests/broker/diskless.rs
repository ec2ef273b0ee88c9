//! Topics whose records are only in the object store.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use kalda_protocol::messages::produce::ProduceRequest;
use kalda_records::{BatchBuilder, BatchOptions, Compression};

use crate::broker::metrics::scrape;
use crate::broker::rig::Rig;
use crate::client::{Batch, Client, NOON, batch, produce_request};
use crate::tier_rig::{
    DISKLESS, EARLIEST, EARLIEST_LOCAL, Store, await_offset, expect, fill, first_at, until, value,
};

const TOPIC: i8 = 2;
const OBJECTS: &str = ".batches";

fn start(store: &Store, settings: &[(&str, &str)]) -> (Rig, Client) {
    let own = [("log.cleaner.backoff.ms", "50")];
    let rig = Rig::start(&store.settings(&own));
    let mut client = rig.client();
    let all: BTreeMap<_, _> = DISKLESS.iter().chain(settings).copied().collect();
    client.create("t", 2, &all.into_iter().collect::<Vec<_>>());
    (rig, client)
}

/// Whether a file of the partition has these bytes.
fn has(directory: &Path, bytes: &[u8]) -> bool {
    let files = std::fs::read_dir(directory).unwrap().flatten();
    let mut contents = files.filter_map(|file| std::fs::read(file.path()).ok());
    contents.any(|content| content.windows(bytes.len()).any(|part| part == bytes))
}

fn stored_size(client: &mut Client) -> i64 {
    let dirs =
        client.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).results;
    let topic = dirs[0].topics.iter().find(|topic| topic.name == "t").unwrap();
    topic.partitions[0].kalda_diskless_size
}

fn keyed(records: &[(&str, Option<&str>)]) -> Bytes {
    let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    for (key, value) in records {
        builder.append(NOON, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    builder.build().unwrap()
}

#[test]
fn records_are_only_in_the_store_and_survive_a_kill() {
    let store = Store::new();
    let (rig, mut client) = start(&store, &[]);
    fill(&mut client, 0..9);
    let id = client.producer_id();
    let last = || Batch::of(id, 0, 0).build([value(9)]);
    assert_eq!(client.produce_ok("t", 0, last()), 9);
    expect(&mut client, 0..10);
    assert!(!has(&rig.path("a/t-0"), &value(3)));
    let rig = rig.restart_killed().restart();
    let mut client = rig.client();
    assert_eq!(client.produce_ok("t", 0, last()), 9, "a duplicate");
    fill(&mut client, 10..12);
    expect(&mut client, 0..12);
    expect(&mut client, 7..12);
    until("the duplicate's object to go", || store.objects(OBJECTS).len() == 12);
}

#[test]
fn the_batches_of_all_partitions_share_an_object_and_keep_their_order() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[
        ("diskless.append.commit.interval.ms", "10000"),
        ("diskless.append.buffer.max.bytes", "9500"),
    ]));
    let mut client = rig.client();
    client.create("t", 2, &DISKLESS);
    for number in 0..10 {
        client
            .send(9, &produce_request("t", number % 2, -1, batch([value((number / 2).into())])))
            .unwrap();
    }
    for number in 0..10 {
        let response = client.receive::<ProduceRequest>(9).unwrap();
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), (0, number / 2));
        assert_eq!(partition.log_start_offset, 0);
    }
    assert_eq!(store.objects(OBJECTS).len(), 1);
    let rig = rig.restart();
    expect(&mut rig.client(), 0..5);
}

#[test]
fn a_timestamp_leads_to_its_record_within_a_batch() {
    let store = Store::new();
    let (rig, mut client) = start(&store, &[]);
    client.produce_ok("t", 0, batch(["a", "b", "c", "d"]));
    client.create("stamped", 1, &[DISKLESS[0], ("message.timestamp.type", "LogAppendTime")]);
    let time = client.produce("stamped", 0, batch(["a", "b"])).log_append_time_ms;
    let rig = rig.restart();
    let mut client = rig.client();
    let found = client.list_offset("t", 0, NOON + 1);
    assert_eq!((found.offset, found.timestamp), (1, NOON + 1));
    assert_eq!(client.list_offset("t", 0, NOON + 4).offset, -1);
    assert!(time > NOON && client.read_all("stamped", 0, 0).iter().all(|it| it.timestamp == time));
    assert_eq!(client.list_offset("stamped", 0, time).offset, 0);
}

#[test]
fn a_store_that_is_down_stops_only_diskless_producers() {
    let store = Store::new();
    let (_rig, mut client) = start(&store, &[]);
    client.create("fast", 1, &[]);
    fill(&mut client, 0..2);
    store.set_available(false);
    let refused = client.produce("t", 0, batch(["lost"]));
    assert_eq!(refused.error_code, ErrorCode::KafkaStorageError.code());
    client.produce_ok("fast", 0, batch(["kept"]));
    store.set_available(true);
    fill(&mut client, 2..4);
    expect(&mut client, 0..4);
}

#[test]
fn a_missing_or_changed_object_fails_only_its_records() {
    let store = Store::new();
    let (rig, mut client) = start(&store, &[("internal.segment.bytes", "100000")]);
    fill(&mut client, 0..6);
    let objects = store.objects(OBJECTS);
    std::fs::remove_file(&objects[1]).unwrap();
    let mut changed = std::fs::read(&objects[3]).unwrap();
    changed[200] ^= 1;
    std::fs::write(&objects[3], changed).unwrap();
    std::fs::write(&objects[4], "cut").unwrap();
    let rig = rig.restart();
    let (mut client, damaged) = (rig.client(), Err(ErrorCode::CorruptMessage.code()));
    let read: Vec<_> = (0..6).map(|offset| first_at(&mut client, offset)).collect();
    assert_eq!(read, [Ok(0), damaged, Ok(2), damaged, damaged, Ok(5)]);
}

#[test]
fn retention_counts_the_stored_bytes_and_frees_the_objects() {
    let store = Store::new();
    let (rig, mut client) = start(&store, &[]);
    fill(&mut client, 0..10);
    client.produce_ok("t", 1, batch(["other"]));
    store.await_inventory(1);
    let rig = rig.restart();
    let mut client = rig.client();
    client.alter("t", &[("retention.bytes", "2000")]);
    await_offset(&mut client, EARLIEST, 6);
    until("the unused objects to go", || store.objects(OBJECTS).len() == 5);
    expect(&mut client, 6..10);
    assert_eq!(client.read_all("t", 1, 0)[0].value, b"other");
    until("the count", || scrape(&rig)["kalda_diskless_deletes_total"] == 6.0);
    client.alter("t", &[("retention.ms", "1")]);
    until("an empty store", || store.objects("").is_empty());
}

#[test]
fn compaction_keeps_the_last_record_of_each_key() {
    let store = Store::new();
    let compacted = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "300"),
    ];
    let (rig, mut client) = start(&store, &compacted);
    client.produce_ok("t", 0, keyed(&[("a", Some("a1")), ("b", Some("b1")), ("c", Some("c1"))]));
    client.produce_ok("t", 0, keyed(&[("a", Some("a2"))]));
    client.produce_ok("t", 0, keyed(&[("a", Some("a3")), ("c", None)]));
    client.produce_ok("t", 0, keyed(&[("d", Some("d1"))]));
    let shown = |client: &mut Client| {
        let all = client.read_all("t", 0, 0).into_iter();
        all.map(|it| format!("{}={}", it.offset, String::from_utf8(it.value).unwrap()))
            .collect::<Vec<_>>()
    };
    let left = ["1=b1", "4=a3", "5=", "6=d1"];
    until("the compaction", || shown(&mut client) == left);
    until("the object of a2 to go", || store.objects(OBJECTS).len() == 3);
    let rig = rig.restart();
    let mut client = rig.client();
    assert_eq!(shown(&mut client), left);
    client.alter("t", &[("diskless.enable", "false")]);
    until("an empty store", || store.objects(OBJECTS).is_empty());
    assert_eq!(shown(&mut client), left);
}

#[test]
fn a_topic_becomes_diskless_and_is_converted_while_it_is_used() {
    let store = Store::new();
    let (rig, mut client) = start(&store, &[("diskless.enable", "false")]);
    fill(&mut client, 0..3);
    assert_eq!(stored_size(&mut client), -1);
    client.alter("t", &[DISKLESS[0]]);
    fill(&mut client, 3..9);
    store.await_inventory(1);
    assert!(stored_size(&mut client) > 6 * 400);
    let (_, refusal) = client.alter_resource(TOPIC, "t", &[("cleanup.policy", "compact")]);
    assert!(refusal.unwrap().contains("kalda diskless convert"));
    let (_, refusal) = client.alter_resource(TOPIC, "t", &[("erase.orders", "any")]);
    assert!(refusal.unwrap().contains("cannot be erased from a diskless topic"));
    client.alter("t", &[("diskless.enable", "false")]);
    fill(&mut client, 9..12);
    let rig = rig.restart_killed();
    let mut client = rig.client();
    until("the conversion", || stored_size(&mut client) == -1);
    until("an empty store", || store.objects(OBJECTS).is_empty());
    assert!(has(&rig.path("a/t-0"), &value(5)) && !rig.path("a/t-0/diskless").exists());
    let rig = rig.restart();
    expect(&mut rig.client(), 0..12);
}

#[test]
fn the_tier_gets_ordinary_segments_and_the_small_objects_go() {
    let store = Store::new();
    let tiered = [("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
    let (_rig, mut client) = start(&store, &tiered);
    fill(&mut client, 0..10);
    await_offset(&mut client, EARLIEST_LOCAL, 8);
    until("the small objects to go", || store.objects(OBJECTS).len() == 2);
    let first = std::fs::read(&store.objects(".log")[0]).unwrap();
    let first = crate::client::records(&first.into());
    assert!(first.into_iter().map(|it| it.value).eq([value(0), value(1)]));
    expect(&mut client, 0..10);
}

#[test]
fn a_topic_is_not_diskless_without_a_store() {
    let rig = Rig::start(&[]);
    let refused = rig.client().try_create("t", 1, &DISKLESS).unwrap();
    assert!(refused.error_message.unwrap().contains("needs an object store"));
}
