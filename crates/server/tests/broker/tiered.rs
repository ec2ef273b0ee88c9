//! Tiered topics on one broker. The numbers are bugs of Kafka.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest,
};
use kalda_server::BrokerConfig;

use crate::broker::directories::move_to;
use crate::broker::rig::Rig;
use crate::broker::transaction_probes::Transactional;
use crate::client::{Client, NOON, batch, fetch_request, list_offsets_request, only, records};
use crate::tier_rig::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, Store, TIERED, await_offset, expect, fill, first_at,
    until, value,
};

const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_NOT_TIERED: i64 = -6;
const TOPIC: i8 = 2;

/// Twenty records, of which the last two are local.
fn tiered(store: &Store, more: &[(&str, &str)]) -> Rig {
    let rig = Rig::start(&store.settings(more));
    let mut client = rig.client();
    client.create("t", 1, &TIERED);
    fill(&mut client, 0..20);
    await_offset(&mut client, EARLIEST_LOCAL, 18);
    rig
}

fn described(client: &mut Client) -> DescribeLogDirsPartition {
    let dirs =
        client.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).results;
    let mut topics = dirs.into_iter().flat_map(|dir| dir.topics);
    topics.find(|topic| topic.name == "t").unwrap().partitions.remove(0)
}

#[test]
fn tiered_records_are_served_after_every_kind_of_restart_15260_16146_16452_19371_19599() {
    let compressed = [("rsm.config.compression.enabled", "true"), ("rsm.config.chunk.size", "300")];
    for more in [&[][..], &compressed] {
        let store = Store::new();
        let check = |rig: &Rig| {
            let mut client = rig.client();
            assert_eq!(client.list_offset("t", 0, EARLIEST).offset, 0);
            expect(&mut client, 0..20);
        };
        let rig = tiered(&store, more);
        check(&rig);
        let rig = rig.restart();
        check(&rig);
        let rig = rig.restart_damaged(|home| {
            let lost = [
                "replication-offset-checkpoint",
                "log-start-offset-checkpoint",
                "t-0/leader-epoch-checkpoint",
            ];
            lost.iter().for_each(|name| drop(std::fs::remove_file(home.join("a").join(name))));
        });
        check(&rig);
        check(&rig.restart());
        assert_eq!(store.objects(".log").len(), 9, "nothing is copied twice");
    }
}

#[test]
fn offsets_are_found_on_both_sides_of_the_border() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    let mut client = rig.client();
    let mut found = |timestamp| {
        let found = client.call(11, &list_offsets_request("t", 0, timestamp));
        (found.topics[0].partitions[0].error_code, found.topics[0].partitions[0].offset)
    };
    let positions = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_NOT_TIERED, MAX_TIMESTAMP];
    assert_eq!(positions.map(&mut found), [0, 18, 17, 18, 19].map(|offset| (0, offset)));
    let times = [0, NOON + 4_001, NOON + 17_000, NOON + 17_001, NOON + 19_001];
    assert_eq!(times.map(&mut found), [0, 5, 17, 18, -1].map(|offset| (0, offset)));
    client.alter("t", &[("local.retention.ms", "1")]);
    await_offset(&mut client, EARLIEST_LOCAL, 20);
    assert_eq!(client.list_offset("t", 0, MAX_TIMESTAMP).offset, 19, "no local record is left");
}

#[test]
fn aborted_transactions_are_listed_wherever_their_markers_are_17801() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("t", 1, &TIERED);
    let producers =
        ["early", "late", "good"].map(|id| Transactional::init(&mut client, id, 60_000));
    for producer in &producers {
        assert_eq!(producer.produce(&mut client, 12, "t", 0, "x").0, 0);
    }
    let mut next = 3;
    for (producer, commits) in producers.iter().zip([false, false, true]).rev() {
        fill(&mut client, next..next + 5);
        assert_eq!(producer.end(&mut client, 5, commits).error_code, 0);
        next += 6;
        await_offset(&mut client, -1, next);
    }
    until("the first markers leave the disk", || {
        client.list_offset("t", 0, EARLIEST_LOCAL).offset > 15
    });
    let mut aborted = |offset| {
        let mut request = fetch_request("t", 0, offset);
        request.isolation_level = 1;
        let listed = only(client.call(12, &request)).aborted_transactions.unwrap();
        listed.iter().map(|it| (it.producer_id, it.first_offset)).collect::<Vec<_>>()
    };
    assert_eq!(aborted(0), [(producers[0].id, 0), (producers[1].id, 1)]);
    assert!(aborted(14).contains(&(producers[1].id, 1)), "the marker itself");
}

#[test]
fn committed_records_need_no_later_segment_without_an_abort_16780() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("t", 1, &TIERED);
    let producer = Transactional::init(&mut client, "good", 60_000);
    assert_eq!(producer.produce(&mut client, 12, "t", 0, "x").0, 0);
    assert_eq!(producer.end(&mut client, 5, true).error_code, 0);
    await_offset(&mut client, -1, 2);
    fill(&mut client, 2..20);
    until("the copies", || client.list_offset("t", 0, EARLIEST_LOCAL).offset > 15);
    // A request for any object of a later segment would fail.
    let is_first =
        |path: &std::path::Path| path.to_string_lossy().contains("/00000000000000000000-");
    let later = store.objects("").into_iter().filter(|path| !is_first(path));
    // The temporary file of an upload may be gone by now.
    assert!(later.filter(|path| std::fs::remove_file(path).is_ok()).count() > 15);
    let mut request = fetch_request("t", 0, 0);
    request.isolation_level = 1;
    let fetched = only(client.call(12, &request));
    assert_eq!(records(&fetched.records.unwrap())[0].value, b"x");
}

#[test]
fn a_broker_stops_while_readers_wait_for_the_metadata_17766() {
    let store = Store::new();
    let mut rig = tiered(&store, &[]);
    for _ in 0..10 {
        rig = rig.restart();
        let (mut fetcher, mut searcher) = (rig.client(), rig.client());
        fetcher.send(12, &fetch_request("t", 0, 0)).unwrap();
        searcher.send(9, &crate::client::list_offsets_request("t", 0, 1)).unwrap();
    }
    expect(&mut rig.client(), 0..20);
}

#[test]
fn one_fetch_of_many_tiered_partitions_keeps_its_limit_19462_19763_19795() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("t", 4, &TIERED);
    let mut request = fetch_request("t", 0, 0);
    let first = request.topics[0].partitions.remove(0);
    for index in 0..4 {
        for offset in 0..3 {
            client.produce_ok("t", index, batch([value(offset)]));
        }
        until("a copy", || client.list_offset("t", index, EARLIEST_LOCAL).offset == 2);
        assert_eq!(client.read_all("t", index, 0).len(), 3);
        request.topics[0].partitions.push(first.clone());
        request.topics[0].partitions[index as usize].partition = index;
    }
    for (max_bytes, expected) in [(1, [1, 0, 0, 0]), (1500, [2, 1, 0, 0]), (1 << 20, [2; 4])] {
        request.max_bytes = max_bytes;
        let partitions = client.call(12, &request).responses.remove(0).partitions.into_iter();
        assert!(partitions.map(|it| records(&it.records.unwrap()).len()).eq(expected));
    }
}

#[test]
fn a_gap_at_the_end_of_a_segment_is_passed_15388() {
    let store = Store::new();
    let rig = Rig::start(&store.settings(&[]));
    let mut client = rig.client();
    client.create("t", 1, &[TIERED[1], TIERED[3]]);
    fill(&mut client, 0..7);
    // Kafka's cleaner leaves such a segment. That of Kalda keeps an empty batch at the end.
    let rig = rig.restart_damaged(|home| {
        let path = home.join("a/t-0/00000000000000000000.log");
        let both = std::fs::read(&path).unwrap();
        std::fs::write(path, &both[..both.len() / 2]).unwrap();
    });
    let mut client = rig.client();
    client.alter("t", &[TIERED[0], TIERED[2]]);
    await_offset(&mut client, EARLIEST_LOCAL, 6);
    assert_eq!(first_at(&mut client, 1), Ok(2));
}

#[test]
fn without_the_store_local_records_stay_and_are_served_19425_19530() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    store.set_available(false);
    let rig = rig.restart();
    let mut client = rig.client();
    client.alter("t", &[("retention.bytes", "1")]);
    fill(&mut client, 20..30);
    until("a failed copy", || !described(&mut client).kalda_copy_error.is_empty());
    until("the lag", || described(&mut client).kalda_copy_lag > 5 * 800);
    await_offset(&mut client, EARLIEST, 18);
    expect(&mut client, 18..30);
    store.set_available(true);
    await_offset(&mut client, EARLIEST, 28);
    until("the deletions", || store.objects("").is_empty());
    let mut written =
        || (0..2).map(|at| client.read_all("__remote_log_metadata", at, 0).len()).sum::<usize>();
    until("the records of the deletions", || written() >= 14 * 4);
    assert_eq!(written(), 14 * 4, "the outage has added no records");
}

#[test]
fn a_consumer_gets_a_retriable_error_while_the_store_is_away_15776_15931() {
    let store = Store::new();
    let rig = tiered(&store, &[("remote.fetch.max.wait.ms", "1")]);
    let mut client = rig.client();
    store.set_available(false);
    until("the error", || first_at(&mut client, 0) == Err(ErrorCode::KafkaStorageError.code()));
    store.set_available(true);
    until("a read that outlasts its fetches", || first_at(&mut client, 0) == Ok(0));
}

#[test]
fn a_missing_cut_or_changed_object_fails_only_its_own_offsets() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    let logs = store.objects(".log");
    std::fs::remove_file(&logs[1]).unwrap();
    std::fs::write(&logs[3], b"short").unwrap();
    let mut changed = std::fs::read(&logs[5]).unwrap();
    changed[200] ^= 1;
    std::fs::write(&logs[5], changed).unwrap();
    std::fs::write(&store.objects(".rsm-manifest")[7], b"{}").unwrap();
    let mut client = rig.client();
    for offset in 0..20 {
        let is_lost = [2, 3, 6, 7, 10, 14, 15].contains(&offset);
        let expected = if is_lost { Err(ErrorCode::CorruptMessage.code()) } else { Ok(offset) };
        assert_eq!(first_at(&mut client, offset), expected, "{offset}");
    }
}

#[test]
fn retention_and_deletions_remove_the_objects() {
    let store = Store::new();
    let rig = tiered(&store, &[("deleted.topic.retention.ms", "500")]);
    let mut client = rig.client();
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 5 }];
    let topics = vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }];
    client.call(2, &DeleteRecordsRequest { topics, timeout_ms: 30_000 });
    until("two deletions", || store.objects("").len() == 7 * 3);
    assert_eq!(first_at(&mut client, 4), Err(ErrorCode::OffsetOutOfRange.code()));
    assert_eq!(client.list_offset("t", 0, 0).offset, 5);
    let rig = rig.restart_killed();
    let mut client = rig.client();
    assert_eq!(client.list_offset("t", 0, EARLIEST).offset, 5);
    client.alter("t", &[("retention.bytes", "3700")]);
    until("four more", || store.objects(".log").len() == 3);
    expect(&mut client, 12..20);
    client
        .call(5, &DeleteTopicsRequest { topic_names: vec!["t".to_owned()], ..Default::default() });
    until("the deletion of the topic", || store.objects("").is_empty());
}

#[test]
fn the_objects_of_a_deleted_topic_go_after_a_restart() {
    let store = Store::new();
    let rig = tiered(&store, &[("deleted.topic.retention.ms", "0")]);
    store.set_available(false);
    rig.client()
        .call(5, &DeleteTopicsRequest { topic_names: vec!["t".to_owned()], ..Default::default() });
    let _rig = rig.restart();
    store.set_available(true);
    until("the deletion", || store.objects("").is_empty());
}

#[test]
fn tiering_can_pause_end_and_begin_again() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    let mut client = rig.client();
    client.alter("t", &[("remote.log.copy.disable", "true"), ("local.retention.bytes", "-2")]);
    fill(&mut client, 20..24);
    expect(&mut client, 0..24);
    client.alter(
        "t",
        &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")],
    );
    until("the deletions", || store.objects("").is_empty());
    assert_eq!(client.list_offset("t", 0, EARLIEST).offset, 18);
    client.alter("t", &[TIERED[0], TIERED[2], ("remote.log.copy.disable", "false")]);
    await_offset(&mut client, EARLIEST_LOCAL, 22);
    expect(&mut rig.restart_killed().client(), 18..24);
}

#[test]
fn a_move_to_another_directory_keeps_the_tier_16711() {
    let store = Store::new();
    let rig = tiered(&store, &[("log.dirs", "a,b")]);
    move_to(&rig, "t", 0, if rig.path("a/t-0").exists() { "b" } else { "a" });
    let mut client = rig.client();
    fill(&mut client, 20..24);
    await_offset(&mut client, EARLIEST_LOCAL, 22);
    expect(&mut client, 0..24);
    assert_eq!(store.objects(".log").len(), 11);
}

#[test]
fn a_foreign_record_in_the_metadata_is_skipped() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    for at in 0..2 {
        rig.client().produce_ok("__remote_log_metadata", at, batch(["hello", ""]));
    }
    expect(&mut rig.restart().client(), 0..20);
}

#[test]
fn settings_that_do_not_fit_are_refused() {
    let store = Store::new();
    let rig = tiered(&store, &[]);
    for (settings, text) in [
        (&[("cleanup.policy", "compact")][..], "only supports topics with cleanup.policy=delete"),
        (&[("remote.storage.enable", "false")], "It is invalid to disable remote storage"),
        (&[("remote.log.copy.disable", "true")], "must be set to the identical value"),
        (&[("retention.ms", "5"), ("local.retention.ms", "6")], "not be more than retention.ms"),
        (&[("retention.ms", "5"), ("local.retention.ms", "-1")], "Value must not be -1"),
        (&[("remote.copy.lag.bytes", "2")], "must not exceed local.retention.bytes"),
    ] {
        let (code, message) = rig.client().alter_resource(TOPIC, "t", settings);
        assert!(
            code == ErrorCode::InvalidConfig.code() && message.as_ref().unwrap().contains(text),
            "{message:?}"
        );
    }
    let plain = Rig::start(&[]);
    plain.client().create("t", 1, &[]);
    let (_, message) = plain.client().alter_resource(TOPIC, "t", &TIERED);
    assert!(message.unwrap().starts_with("Tiered Storage functionality is disabled"));
    for wrong in [
        ("rsm.config.encryption.enabled", "true"),
        ("rsm.config.chunk.size", "0"),
        ("rsm.config.storage.url", "ftp://x"),
        ("remote.log.storage.manager.class.name", "com.example.Store"),
    ] {
        let all: Vec<_> = store
            .settings(&[wrong])
            .iter()
            .map(|(key, it)| ((*key).into(), (*it).into()))
            .collect();
        assert!(BrokerConfig::load(None, [], &all).is_err(), "{wrong:?}");
    }
}
