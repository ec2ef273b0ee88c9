//! One producer that writes to a topic under several names. It counts its sequence numbers for each name.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::describe_producers::{DescribeProducersRequest, TopicRequest};

use crate::broker::rig::Rig;
use crate::broker::transaction_probes::Transactional;
use crate::broker::transactions::{IMPLICIT, NAMED, await_stable};
use crate::client::{Batch, Client};

const NAMES: [&str; 3] = ["t", "a", "b"];

fn start() -> Rig {
    let rig = Rig::start(&[]);
    let mut client = rig.client();
    client.create("t", 1, &[]);
    for alias in &NAMES[1..] {
        client.create(alias, -1, &[("view.source", "t")]);
    }
    rig
}

fn delete(client: &mut Client, topic: &str) {
    let topic_names = vec![topic.to_owned()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(5, &request).responses[0].error_code, 0);
}

fn open_transactions(client: &mut Client, name: &str) -> usize {
    let topics = vec![TopicRequest { name: name.into(), partition_indexes: vec![0] }];
    let response = client.call(0, &DescribeProducersRequest { topics });
    let producers = &response.topics[0].partitions[0].active_producers;
    producers.iter().filter(|it| it.current_txn_start_offset >= 0).count()
}

#[test]
fn each_record_is_stored_once_under_any_name_and_after_a_restart() {
    let mut rig = start();
    let id = rig.client().producer_id();
    let send = |rig: &Rig, sequence| {
        NAMES.map(|name| {
            rig.client().produce_ok(name, 0, Batch::of(id, 0, sequence).build(["same"]))
        })
    };
    for (sequence, restart) in (0..).zip([Rig::restart, Rig::restart_killed, Rig::restart]) {
        let offsets = [0, 1, 2].map(|at| i64::from(3 * sequence + at));
        assert_eq!([send(&rig, sequence), send(&rig, sequence)], [offsets; 2]);
        rig = restart(rig);
        assert_eq!(send(&rig, sequence), offsets, "a repetition after the restart");
    }
    let mut client = rig.client();
    let gap = client.produce("a", 0, Batch::of(id, 0, 9).build(["gap"]));
    assert_eq!(gap.error_code, ErrorCode::OutOfOrderSequenceNumber.code());
    // A client may count from 0 again for a topic that was created again.
    delete(&mut client, "a");
    client.create("a", -1, &[("view.source", "t")]);
    assert_eq!(client.produce_ok("a", 0, Batch::of(id, 0, 0).build(["new"])), 9);
    assert_eq!(client.read_all("t", 0, 0).len(), 10);
}

#[test]
fn a_damaged_batch_gets_no_new_checksum() {
    let rig = start();
    let mut batch = Batch::of(7, 0, 0).build(["value"]).to_vec();
    *batch.iter_mut().nth_back(1).unwrap() ^= 1;
    assert_eq!(
        rig.client().produce("a", 0, batch.into()).error_code,
        ErrorCode::CorruptMessage.code()
    );
}

#[test]
fn a_transaction_ends_under_all_its_names_also_a_deleted_one() {
    for (produce, end) in [NAMED, IMPLICIT] {
        let rig = start();
        let mut client = rig.client();
        let mut producer = Transactional::init(&mut client, "x", 60_000);
        let send = |client: &mut Client, producer: &Transactional, sequence, first: i64| {
            for (name, offset) in NAMES.into_iter().zip(first..) {
                if produce == NAMED.0 {
                    assert_eq!(producer.add(client, 3, name, 0), [0]);
                }
                assert_eq!(producer.produce(client, produce, name, sequence, name), (0, offset));
            }
        };
        send(&mut client, &producer, 0, 0);
        let ended = producer.end(&mut client, end, true);
        producer.follow(end, ended.producer_id, ended.producer_epoch);
        assert_eq!(await_stable(&mut client, 6).aborted_transactions, Some(Vec::new()));

        send(&mut client, &producer, i32::from(end == NAMED.1), 6);
        assert_eq!(NAMES.map(|name| open_transactions(&mut client, name)), [3, 0, 0]);
        delete(&mut client, "b");
        let rig = rig.restart_killed();
        let mut client = rig.client();
        // The next producer with this transactional id aborts the transaction.
        while Transactional::try_init(&mut client, "x", 60_000).error_code != 0 {}
        let aborted = await_stable(&mut client, 12).aborted_transactions.unwrap();
        assert_eq!(aborted.iter().map(|it| it.first_offset).collect::<Vec<_>>(), [6, 7, 8]);
        let fenced = producer.produce(&mut client, produce, "a", 2, "late");
        assert_eq!(fenced.0, ErrorCode::InvalidProducerEpoch.code());
    }
}
