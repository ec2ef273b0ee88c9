//! What a broker deletes when its logs are too large, or its disk is short of space.

use kalda_protocol::ErrorCode;

use crate::broker::rig::Rig;
use crate::client::{Batch, Client, NOON, batch};
use crate::tier_rig::{
    DISKLESS, EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, Store, await_offset, expect, fill, until,
    value,
};

const SMALL: [(&str, &str); 2] = [("internal.segment.bytes", "1000"), ("retention.ms", "-1")];
/// Keeps all its segments on the disk, too.
const TIERED: [(&str, &str); 3] = [SMALL[0], SMALL[1], ("remote.storage.enable", "true")];

/// The records are older than those of [`fill`].
fn fill_old(client: &mut Client, topic: &str, count: i64) {
    for offset in 0..count {
        let batch = Batch { first_timestamp: NOON - 1000, ..Batch::default() };
        client.produce_ok(topic, 0, batch.build([value(offset)]));
    }
}

#[test]
fn the_total_size_takes_local_copies_first_and_never_placeholders() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("diskless", 1, &DISKLESS);
    fill_old(&mut client, "diskless", 10);
    // 2 MB in each topic, and two records in a segment. The tiered records are the newest.
    for (topic, is_tiered, first_timestamp) in
        [("__plain", "false", NOON), ("t", "true", NOON + 1000)]
    {
        let settings =
            [("internal.segment.bytes", "250000"), SMALL[1], ("remote.storage.enable", is_tiered)];
        client.create(topic, 1, &settings);
        for _ in 0..20 {
            client.produce_ok(
                topic,
                0,
                Batch { first_timestamp, ..Batch::default() }.build([vec![b'x'; 100_000]]),
            );
        }
    }
    await_offset(&mut client, LATEST_TIERED, 17);
    let start = |client: &mut Client, topic| client.list_offset(topic, 0, EARLIEST).offset;

    client.alter_broker("log.retention.total.bytes", "3000000");
    until("a local copy to go", || client.list_offset("t", 0, EARLIEST_LOCAL).offset > 0);
    assert_eq!(["t", "diskless", "__plain"].map(|it| start(&mut client, it)), [0, 0, 0]);

    client.alter_broker("log.retention.total.bytes", "1048576");
    until("records to go", || start(&mut client, "__plain") > 0);
    assert_eq!(client.read_all("diskless", 0, 0).len(), 10);
    assert_eq!(client.read_all("t", 0, 0).len(), 20);
}

#[test]
fn a_short_disk_drops_local_copies_and_keeps_its_reserve_against_all_users() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("t", 1, &TIERED);
    client.create("__heartbeat", 1, &SMALL);
    fill(&mut client, 0..10);
    fill_old(&mut client, "__heartbeat", 10);
    await_offset(&mut client, LATEST_TIERED, 7);

    client.alter_broker("log.dir.free.bytes.min", "100%");
    await_offset(&mut client, EARLIEST_LOCAL, 8);
    let refused = client.produce("__heartbeat", 0, batch(["beat"]));
    assert_eq!(refused.error_code, ErrorCode::KafkaStorageError.code());
    assert_eq!(client.read_all("__heartbeat", 0, 0).len(), 10);
}

/// KAFKA-20609.
#[test]
fn a_timestamp_in_the_future_keeps_no_tiered_segment_on_the_disk() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    let own =
        [("local.retention.ms", "1"), ("message.timestamp.after.max.ms", "9223372036854775807")];
    client.create("t", 1, &[&TIERED[..], &own].concat());
    let future = Batch { first_timestamp: i64::MAX / 4, ..Batch::default() };
    client.produce_ok("t", 0, future.build([value(0)]));
    fill(&mut client, 1..6);
    until("the segment to go", || client.list_offset("t", 0, EARLIEST_LOCAL).offset >= 4);
    expect(&mut client, 0..6);
}

#[test]
fn the_batches_behind_a_refused_one_get_its_error_once() {
    use ErrorCode::{KafkaStorageError, OutOfOrderSequenceNumber};
    let rig = Rig::start(&[]);
    let (mut client, mut other) = (rig.client(), rig.client());
    client.create("t", 1, &[]);
    let id = client.producer_id();
    let mut send =
        |sequence| client.produce("t", 0, Batch::of(id, 0, sequence).build(["v"])).error_code;
    let mut reserve = |size: &str, error: ErrorCode| {
        other.alter_broker("log.dir.free.bytes.min", size);
        until("the new reserve", || other.produce("t", 0, batch(["v"])).error_code == error.code());
    };
    assert_eq!(send(0), 0);
    reserve("100%", KafkaStorageError);
    assert_eq!(send(1), KafkaStorageError.code());
    reserve("1", ErrorCode::None);
    let errors = [KafkaStorageError, KafkaStorageError, OutOfOrderSequenceNumber];
    assert_eq!([2, 3, 2].map(&mut send), errors.map(ErrorCode::code));
    assert_eq!([1, 2, 3, 4].map(send), [0; 4]);
}

#[test]
fn the_second_batch_of_a_new_producer_does_not_overtake_its_refused_first_one() {
    let rig = Rig::start(&[]);
    let (mut client, mut other) = (rig.client(), rig.client());
    client.create("t", 1, &[]);
    let id = client.producer_id();
    // Each batch has a connection of its own, as after a change of leader.
    let send =
        |sequence| rig.client().produce("t", 0, Batch::of(id, 0, sequence).build(["v"])).error_code;
    let mut reserve = |size: &str, error: ErrorCode| {
        other.alter_broker("log.dir.free.bytes.min", size);
        until("the new reserve", || other.produce("t", 0, batch(["v"])).error_code == error.code());
    };
    for _round in 0..2 {
        reserve("100%", ErrorCode::KafkaStorageError);
        assert_eq!(send(0), ErrorCode::KafkaStorageError.code());
        reserve("1", ErrorCode::None);
        assert_eq!(send(1), ErrorCode::NotEnoughReplicas.code());
    }
    assert_eq!([0, 1].map(send), [0; 2]);
}
