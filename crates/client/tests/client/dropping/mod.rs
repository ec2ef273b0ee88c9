//! Every public call that waits, dropped at each of its waits, with a round trip of 60 ms.
//!
//! A call is dropped when it first waits, then when it waits for the second time, and so on until it
//! completes. Nothing may be lost or done twice by that.

mod admin;
mod requests;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{
    Client, CommittedOffset, ConsumedRecord, ConsumerGroupMetadata, OffsetSpec, Record, Result,
    Settlement, TopicPartition,
};
use kalda_testing::Broker;
use tokio::sync::Notify;

use crate::client::interrupting::{dropped_after, stored};
use crate::client::{LONG, create, has_telemetry, numbers, produce, share_from_the_start};

/// How long each request and each response is on its way.
const LATENCY: Duration = Duration::from_millis(30);

/// The calls that wait, by file. Those of `admin` are in a test of their own.
const CALLS: [(&str, &str); 15] = [
    ("client.rs", "instance_id"),
    ("connection.rs", "call call_up_to open versions_now"),
    ("consumer/group/commits.rs", "commit commit_offsets committed"),
    ("consumer/group/concurrent.rs", "for_each_concurrent"),
    ("consumer/group/mod.rs", "advance close list_offsets next poll"),
    ("consumer/mod.rs", "advance next partitions_of poll"),
    ("consumer/pauses.rs", "list_offsets"),
    ("consumer/share/mod.rs", "close commit poll"),
    ("consumer/share/queue.rs", "take"),
    ("consumer/share/queue/receipt.rs", "settle"),
    (
        "http.rs",
        "get get_large get_with_headers get_with_token post_json post_large post_protobuf post_with_headers request request_token",
    ),
    ("offset_manager.rs", "close commit committed"),
    ("producer/mod.rs", "close flush instance_id send send_with shutdown"),
    (
        "producer/transaction/mod.rs",
        "abort_transaction commit_transaction init_transactions send_offsets",
    ),
    ("transact.rs", "close transact"),
];

/// Drops a call at each of its waits. Returns its result when it completes.
async fn at_each_wait<T>(mut call: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    for times in 0.. {
        if let Some(outcome) = dropped_after(times, call()).await {
            return outcome;
        }
    }
    unreachable!("the loop has no end")
}

/// The names of the public calls that wait, from the source.
fn calls_in(file: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(file).unwrap();
    let calls = text.lines().filter_map(|line| line.trim().strip_prefix("pub async fn "));
    calls.map(|call| call.split(['(', '<']).next().unwrap().to_owned()).collect()
}

fn files_in(directory: &Path, found: &mut Vec<String>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => files_in(&path, found),
            false => found.push(path.display().to_string()),
        }
    }
}

#[test]
fn every_call_has_its_test() {
    let (source, mut files) = (concat!(env!("CARGO_MANIFEST_DIR"), "/src/"), Vec::new());
    files_in(Path::new(source), &mut files);
    for file in files {
        let name = file.strip_prefix(source).unwrap();
        let tested = CALLS.iter().find(|(file, _)| *file == name).map_or("", |(_, calls)| *calls);
        let tested: BTreeSet<String> = tested.split_whitespace().map(str::to_owned).collect();
        if !name.starts_with("admin/") {
            assert_eq!(calls_in(Path::new(&file)), tested, "{name}: drop each call in a test");
        }
    }
}

fn client(broker: &Broker, settings: &[(&str, &str)]) -> Client {
    let own = [("auto.offset.reset", "earliest"), ("max.poll.records", "2")];
    let all = own.iter().chain(settings);
    all.fold(broker.client(), |builder, (key, value)| builder.set(key, value)).build().unwrap()
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// A broker far away, with the numbers from 0 to 9 in `t-0`.
async fn far_away() -> Broker {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    produce(&client(&broker, &[]), "t", 1, 0..10).await;
    broker.faults().delay(LATENCY);
    broker
}

#[tokio::test]
async fn a_producer() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    broker.faults().delay(LATENCY);
    let producer = client(&broker, &[("transactional.id", "x")]).producer().unwrap();
    at_each_wait(async || producer.init_transactions().await).await.unwrap();
    let (begun, called, delivered) = (AtomicUsize::new(0), Arc::default(), Arc::default());
    let offsets = [(partition(), CommittedOffset::at(5))].into();
    for number in 0..3 {
        let record = || Record::to("t").value(number.to_string());
        producer.begin_transaction().unwrap();
        drop(at_each_wait(async || producer.send(record()).await).await.unwrap());
        let send_with = async || {
            begun.fetch_add(1, Ordering::SeqCst);
            let (called, delivered) = (Arc::clone(&called), Arc::clone(&delivered));
            let callback = move |sent: Result<_>| {
                AtomicUsize::fetch_add(&called, 1, Ordering::SeqCst);
                AtomicUsize::fetch_add(&delivered, sent.is_ok().into(), Ordering::SeqCst);
            };
            producer.send_with(record(), callback).await;
            Ok(())
        };
        at_each_wait(send_with).await.unwrap();
        at_each_wait(async || producer.flush().await).await.unwrap();
        let group = ConsumerGroupMetadata::without_member("g");
        at_each_wait(async || producer.send_offsets(&offsets, &group).await).await.unwrap();
        match number {
            1 => at_each_wait(async || producer.abort_transaction().await).await.unwrap(),
            _ => at_each_wait(async || producer.commit_transaction().await).await.unwrap(),
        }
    }
    assert_eq!(called.load(Ordering::SeqCst), begun.into_inner(), "each callback is called once");
    assert_eq!(delivered.load(Ordering::SeqCst), 3);
    assert_eq!(stored(&broker, 4).await, [0, 0, 2, 2]);
    if has_telemetry() {
        at_each_wait(async || producer.instance_id().await).await.unwrap();
    }
    at_each_wait(async || producer.shutdown().await).await.unwrap();
}

/// A producer that closes is gone when the call is dropped. Its records arrive all the same.
#[tokio::test]
async fn closing_a_producer() {
    let broker = far_away().await;
    for times in 0.. {
        let producer = client(&broker, &[("linger.ms", "60000")]).producer().unwrap();
        let delivery = producer.send(Record::to("t").value("0")).await.unwrap();
        let closed = dropped_after(times, producer.close()).await;
        let delivered = tokio::time::timeout(LONG, delivery).await.unwrap();
        assert!(delivered.is_ok());
        if closed.is_some() {
            return;
        }
    }
}

#[tokio::test]
async fn a_consumer() {
    let broker = far_away().await;
    let client = client(&broker, &[]);
    let mut consumer = client.consumer().unwrap();
    let partitions = at_each_wait(async || consumer.partitions_of("t").await).await.unwrap();
    assert_eq!(partitions, [partition()]);
    let listed = async || consumer.list_offsets(&partitions, OffsetSpec::Latest).await;
    assert_eq!(at_each_wait(listed).await.unwrap()[&partition()].offset.unwrap().0, 10);
    consumer.assign(partitions);
    let mut read = at_each_wait(async || consumer.poll(LONG).await).await.unwrap();
    read.extend(at_each_wait(async || consumer.advance(LONG).await).await.unwrap());
    while read.len() < 10 {
        read.push(at_each_wait(async || consumer.next().await).await.unwrap());
    }
    assert_eq!(numbers(&read), (0..10).collect::<Vec<_>>());
    if has_telemetry() {
        at_each_wait(async || client.instance_id().await).await.unwrap();
    }
}

async fn member_of_a_group(protocol: &str) {
    let broker = far_away().await;
    let settings = [("group.protocol", protocol), ("group.id", "g")];
    let mut consumer = client(&broker, &settings).group_consumer("t").unwrap();
    // The assignment ends this call, although no record has come.
    assert_eq!(at_each_wait(async || consumer.advance(LONG).await).await.unwrap(), []);
    assert_eq!(consumer.assignment(), [partition()]);
    let mut read = at_each_wait(async || consumer.poll(LONG).await).await.unwrap();
    while read.len() < 4 {
        read.push(at_each_wait(async || consumer.next().await).await.unwrap());
    }
    at_each_wait(async || consumer.commit().await).await.unwrap();
    let committed = async || consumer.committed(&[partition()]).await;
    assert_eq!(at_each_wait(committed).await.unwrap()[&partition()].offset, 4);
    let offsets = [(partition(), CommittedOffset::at(3))].into();
    at_each_wait(async || consumer.commit_offsets(&offsets).await).await.unwrap();
    let listed = async || consumer.list_offsets(&[partition()], OffsetSpec::Earliest).await;
    assert_eq!(at_each_wait(listed).await.unwrap()[&partition()].offset.unwrap().0, 0);

    let (handled, all) = (Mutex::new(BTreeSet::new()), Notify::new());
    let handle = async |record: ConsumedRecord| {
        tokio::task::yield_now().await;
        let mut handled = handled.lock().unwrap();
        handled.extend(numbers(&[record]));
        if handled.len() == 6 {
            all.notify_one();
        }
        Ok::<_, String>(())
    };
    at_each_wait(async || consumer.for_each_concurrent(2, all.notified(), &handle).await)
        .await
        .unwrap();
    assert_eq!(*handled.lock().unwrap(), (4..10).collect());
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn a_member_with_the_classic_protocol() {
    member_of_a_group("classic").await;
}

#[tokio::test]
async fn a_member_with_the_consumer_protocol() {
    member_of_a_group("consumer").await;
}

/// A consumer that closes is gone when the call is dropped. Its group has committed all or nothing.
#[tokio::test]
async fn closing_members() {
    let broker = far_away().await;
    for (times, is_transactional) in (0..).flat_map(|times| [(times, false), (times, true)]) {
        let group = format!("{times}-{is_transactional}");
        let client = client(&broker, &[("group.id", &group), ("transactional.id", &group)]);
        let closed = if is_transactional {
            let mut session = client.transact_session("t").unwrap();
            session.transact(LONG, async |_, _| Ok(())).await.unwrap();
            dropped_after(times, session.close()).await
        } else {
            let mut member = client.group_consumer("t").unwrap();
            member.poll(LONG).await.unwrap();
            dropped_after(times, member.close()).await
        };
        let committed = client.admin().list_group_offsets(&group).await.unwrap();
        let offset = committed.get(&partition()).map(|at| at.offset);
        match &closed {
            Some(closed) => assert_eq!((closed, offset), (&Ok(()), Some(2))),
            None => assert!(offset.is_none_or(|offset| offset == 2), "{offset:?}"),
        }
        if closed.is_some() && is_transactional {
            return;
        }
    }
}

#[tokio::test]
async fn a_member_of_a_share_group() {
    let broker = far_away().await;
    let client = client(&broker, &[("group.id", "s")]);
    share_from_the_start(&client, "s").await;
    let mut consumer = client.share_consumer(["t"]).unwrap();
    let mut read = Vec::new();
    while read.len() < 10 {
        let polled = at_each_wait(async || consumer.poll(LONG).await).await.unwrap();
        read.extend(polled.into_iter().map(|shared| shared.record));
        at_each_wait(async || consumer.commit().await).await.unwrap();
    }
    assert_eq!(numbers(&read), (0..10).collect::<Vec<_>>());
    let mut consumer = Some(consumer);
    for times in 0.. {
        let closing = consumer.take().unwrap_or_else(|| client.share_consumer(["t"]).unwrap());
        if let Some(closed) = dropped_after(times, closing.close()).await {
            return closed.unwrap();
        }
    }
}

/// The jobs of a dropped call come again when their locks end.
#[tokio::test]
async fn a_worker_with_receipts() {
    let broker = far_away().await;
    let client = client(&broker, &[]);
    share_from_the_start(&client, "q").await;
    let settings = [
        ("kalda.share.retry.pauses", "1ms"),
        ("share.record.lock.duration.ms", "3000"),
        ("share.delivery.count.limit", "25"),
    ];
    let changes = settings.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        op: AlterOp::Set,
    });
    client
        .admin()
        .alter_configs(
            &ConfigResource { kind: ResourceType::Group, name: "q".to_owned() },
            &changes,
        )
        .await
        .unwrap();
    let queues = client.queues(&["q"], &["t"]);
    let jobs =
        at_each_wait(async || queues.take(10, tokio::time::sleep(LONG)).await).await.unwrap();
    let receipts = Vec::from_iter(jobs.iter().map(|job| job.receipt.clone()));
    assert_eq!(
        numbers(&Vec::from_iter(jobs.into_iter().map(|job| job.record))),
        Vec::from_iter(0..10)
    );
    at_each_wait(async || Ok(client.settle(&receipts, &Settlement::Accept).await)).await.unwrap();
    assert_eq!(
        client.admin().list_share_group_offsets("q").await.unwrap()[0].start_offset,
        Some(10)
    );
}

#[tokio::test]
async fn an_offset_manager() {
    let broker = far_away().await;
    let client = client(&broker, &[("group.id", "m"), ("enable.auto.commit", "false")]);
    let manager = client.offset_manager().unwrap();
    manager.mark_offset(&partition(), CommittedOffset::at(3));
    at_each_wait(async || manager.commit().await).await.unwrap();
    let committed = async || manager.committed(&[partition()]).await;
    assert_eq!(at_each_wait(committed).await.unwrap()[&partition()].offset, 3);
    for times in 0.. {
        let closing = client.offset_manager().unwrap();
        closing.mark_offset(&partition(), CommittedOffset::at(4));
        if let Some(closed) = dropped_after(times, closing.close()).await {
            closed.unwrap();
            break;
        }
    }
    assert_eq!(manager.committed(&[partition()]).await.unwrap()[&partition()].offset, 4);
}

/// Each transaction copies two records. A commit whose call was dropped counts when the next call learns its
/// outcome.
#[tokio::test]
async fn a_session_with_transactions() {
    let broker = far_away().await;
    create(&broker, "u", 1).await;
    let settings = [("group.id", "g"), ("transactional.id", "x")];
    let mut session = client(&broker, &settings).transact_session("t").unwrap();
    let mut times = 0;
    while session.consumer().lag(&partition()) != Some(0) {
        let copying = session.transact(LONG, async |producer, records| {
            for record in records {
                let value = record.value.unwrap_or_default();
                drop(producer.send(Record::to("u").value(value)).await?);
            }
            Ok(())
        });
        times = match dropped_after(times, copying).await {
            Some(copied) => copied.map(|_| 0).unwrap(),
            None => times + 1,
        };
    }
    session.close().await.unwrap();
    let mut reader = client(&broker, &[("isolation.level", "read_committed")]).consumer().unwrap();
    reader.assign([TopicPartition::new("u", 0)]);
    let mut read = Vec::new();
    while read.len() < 10 {
        read.extend(numbers(&reader.poll(LONG).await.unwrap()));
    }
    assert_eq!(read, (0..10).collect::<Vec<_>>());
}
