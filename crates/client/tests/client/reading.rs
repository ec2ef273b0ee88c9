//! A consumer with its own assignment: pauses, positions, streams, offset managers.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use kalda_client::{
    ConsumedRecord, Error, Offset, OffsetSpec, Record, RecordStream, Seek, TopicPartition,
};
use kalda_testing::Broker;

use crate::client::{LONG, create, numbers, produce};

async fn next(stream: &mut RecordStream<'_>) -> ConsumedRecord {
    let next = std::future::poll_fn(|context: &mut Context<'_>| {
        futures_core::Stream::poll_next(Pin::new(stream), context)
    });
    tokio::time::timeout(LONG, next).await.unwrap().unwrap().unwrap()
}

#[tokio::test]
async fn paused_partitions_return_nothing_until_they_are_resumed() {
    let broker = Broker::start().await;
    create(&broker, "t", 2).await;
    let client = broker.client().set("auto.offset.reset", "earliest").build().unwrap();
    produce(&client, "t", 2, 0..3).await;
    let mut consumer = client.consumer().unwrap();
    let [first, second] = [0, 1].map(|index| TopicPartition::new("t", index));
    consumer.assign([first.clone(), second.clone()]);
    assert_eq!(consumer.next().await.unwrap().offset.0, 0);
    consumer.pause(std::slice::from_ref(&first)).unwrap();
    assert_eq!(consumer.paused(), std::slice::from_ref(&first));
    let mut read = Vec::new();
    while read.len() < 3 {
        read.extend(consumer.poll(LONG).await.unwrap());
        read.retain(|record| record.partition == second);
    }
    assert!(consumer.poll(Duration::from_millis(20)).await.unwrap().is_empty());
    consumer.resume(std::slice::from_ref(&first)).unwrap();
    let rest = consumer.poll(LONG).await.unwrap();
    assert!(!rest.is_empty() && rest.iter().all(|record| record.partition == first));
    assert!(consumer.pause(&[TopicPartition::new("u", 0)]).is_err());
}

/// A partition that does not exist yet stands for one without a leader.
#[tokio::test]
async fn a_partition_without_a_position_is_read_once_it_has_a_leader() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let other = broker.client().build().unwrap();
    produce(&other, "t", 1, 0..1).await;
    let client = broker.client().set("auto.offset.reset", "earliest").build().unwrap();
    let mut consumer = client.consumer().unwrap();
    let [first, second] = [0, 1].map(|index| TopicPartition::new("t", index));
    consumer.assign([first.clone(), second.clone()]);
    assert_eq!(consumer.next().await.unwrap().partition, first);
    consumer.pause(&[first]).unwrap();
    other.admin().create_partitions("t", 2, &[]).await.unwrap();
    produce(&broker.client().build().unwrap(), "t", 2, 1..2).await;
    let read = consumer.poll(LONG).await.unwrap();
    assert_eq!(Vec::from_iter(read.iter().map(|it| &it.partition)), [&second]);
}

/// Regression: a fetch of the partition without further records waited for some, and the other
/// partition with it.
#[tokio::test]
async fn a_partition_at_its_end_does_not_delay_the_others() {
    let broker = Broker::start().await;
    create(&broker, "t", 2).await;
    let settings = [
        ("auto.offset.reset", "earliest"),
        // Longer than the test waits.
        ("fetch.max.wait.ms", "300000"),
        ("request.timeout.ms", "600000"),
        // Each fetch gets one batch.
        ("max.partition.fetch.bytes", "1"),
        ("linger.ms", "0"),
        ("delivery.timeout.ms", "600000"),
    ];
    let client = settings.into_iter().fold(broker.client(), |it, (key, value)| it.set(key, value));
    let client = client.build().unwrap();
    let producer = client.producer().unwrap();
    for (number, partition) in [(9, 0), (0, 1), (1, 1), (2, 1)] {
        let record = Record::to("t").value(number.to_string());
        let record = Record { partition: Some(partition), ..record };
        producer.send(record).await.unwrap().await.unwrap();
    }
    let mut consumer = client.consumer().unwrap();
    consumer.assign([0, 1].map(|index| TopicPartition::new("t", index)));
    let mut records = Vec::new();
    while records.len() < 4 {
        let next = tokio::time::timeout(LONG, consumer.next()).await;
        records.push(next.unwrap().unwrap());
    }
    assert_eq!(numbers(&records), [9, 0, 1, 2]);
}

#[tokio::test]
async fn offsets_are_found_by_time() {
    let broker = Broker::start().await;
    let client = broker.client().build().unwrap();
    let producer = client.producer().unwrap();
    for time in [1000, 2000, 3000] {
        let record = Record { timestamp: Some(time), ..Record::to("t").value("x") };
        producer.send(record).await.unwrap().await.unwrap();
    }
    let mut consumer = client.consumer().unwrap();
    let partition = TopicPartition::new("t", 0);
    let at = std::slice::from_ref(&partition);
    for (spec, offset) in [
        (OffsetSpec::Timestamp(1500), Some(1)),
        (OffsetSpec::Timestamp(4000), None),
        (OffsetSpec::Earliest, Some(0)),
        (OffsetSpec::Latest, Some(3)),
    ] {
        let found = consumer.list_offsets(at, spec).await.unwrap()[&partition].offset;
        assert_eq!(found.map(|offset| offset.0), offset, "{spec:?}");
    }
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Timestamp(2500)).unwrap();
    assert_eq!(consumer.next().await.unwrap().offset.0, 2);
}

#[tokio::test]
async fn a_dropped_stream_loses_no_record() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("group.id", "g").set("auto.offset.reset", "earliest");
    let client = client.build().unwrap();
    produce(&client, "t", 1, 0..5).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let mut records = Vec::new();
    for _ in 0..5 {
        records.push(next(&mut consumer.stream()).await);
    }
    assert_eq!(numbers(&records), [0, 1, 2, 3, 4]);
}

#[tokio::test]
async fn an_offset_manager_commits_marks_in_the_background() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("group.id", "g").set("auto.commit.interval.ms", "10");
    let client = client.set("auto.offset.reset", "earliest").build().unwrap();
    produce(&client, "t", 1, 0..3).await;
    let offsets = client.offset_manager().unwrap();
    let partition = TopicPartition::new("t", 0);
    let at = std::slice::from_ref(&partition);
    assert!(offsets.committed(at).await.unwrap().is_empty());
    let mut consumer = client.consumer().unwrap();
    consumer.assign([partition.clone()]);
    offsets.mark(&consumer.next().await.unwrap());
    while offsets.committed(at).await.unwrap().is_empty() {}
    offsets.mark(&consumer.next().await.unwrap());
    offsets.close().await.unwrap();
    let offsets = client.offset_manager().unwrap();
    assert_eq!(offsets.committed(at).await.unwrap()[&partition].offset, 2);
}

/// With so many partitions the consumer and the broker use a fetch session.
#[tokio::test]
async fn many_partitions_are_read_over_a_restart_of_the_broker() {
    let mut broker = Broker::start().await;
    create(&broker, "t", 30).await;
    let client = broker.client().set("auto.offset.reset", "earliest").build().unwrap();
    let producer = client.producer().unwrap();
    let mut consumer = client.consumer().unwrap();
    consumer.assign((0..30).map(|index| TopicPartition::new("t", index)));
    for number in 0..120 {
        match number {
            40 => broker.restart().await,
            60 => consumer.pause(&[TopicPartition::new("t", 7)]).unwrap(),
            70 => consumer.resume(&[TopicPartition::new("t", 7)]).unwrap(),
            _ => {}
        }
        let partition = number * 11 % 30;
        if consumer.paused().iter().any(|paused| paused.partition == partition) {
            continue;
        }
        let record = Record::to("t").value(number.to_string());
        let record = Record { partition: Some(partition), ..record };
        producer.send(record).await.unwrap().await.unwrap();
        let read = tokio::time::timeout(LONG, consumer.next()).await.unwrap().unwrap();
        assert_eq!(numbers(std::slice::from_ref(&read)), [number]);
        assert_eq!(read.partition.partition, partition);
    }
}

/// KIP-320: the broker loses records that both consumers have read, and gets others at their offsets.
#[tokio::test]
async fn lost_records_are_detected() {
    let mut broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().build().unwrap();
    produce(&client, "t", 1, 0..5).await;
    broker.save();
    produce(&client, "t", 1, 5..10).await;
    let partition = TopicPartition::new("t", 0);
    let read = async |reset: &str| {
        let client = broker.client().set("auto.offset.reset", reset).build().unwrap();
        let mut consumer = client.consumer().unwrap();
        consumer.assign([partition.clone()]);
        consumer.seek(&partition, Seek::Earliest).unwrap();
        for number in 0..10 {
            assert_eq!(consumer.next().await.unwrap().offset, Offset(number));
        }
        consumer
    };
    let (mut lenient, mut strict) = (read("latest").await, read("none").await);
    broker.crash_to_saved().await;
    produce(&client, "t", 1, 100..110).await;
    let next = tokio::time::timeout(LONG, lenient.next()).await.unwrap().unwrap();
    assert_eq!((next.offset, numbers(&[next])), (Offset(5), vec![100]));
    for _ in 0..2 {
        let lost = Error::LogTruncated {
            partition: partition.clone(),
            position: Offset(10),
            diverges_at: Some(Offset(5)),
        };
        assert_eq!(tokio::time::timeout(LONG, strict.next()).await.unwrap(), Err(lost));
    }
    strict.seek(&partition, Seek::Offset(5)).unwrap();
    assert_eq!(numbers(&[strict.next().await.unwrap()]), [100]);
}

/// The old position is within the new log, so no fetch is out of range.
#[tokio::test]
async fn a_consumer_starts_again_in_a_topic_that_was_deleted_and_created() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("auto.offset.reset", "earliest").build().unwrap();
    produce(&client, "t", 1, 0..1).await;
    let mut consumer = client.consumer().unwrap();
    consumer.assign([TopicPartition::new("t", 0)]);
    assert_eq!(numbers(&consumer.poll(LONG).await.unwrap()), [0]);
    client.admin().delete_topic("t").await.unwrap();
    create(&broker, "t", 1).await;
    produce(&broker.client().build().unwrap(), "t", 1, 10..13).await;
    assert_eq!(numbers(&consumer.poll(LONG).await.unwrap())[0], 10);
}

#[tokio::test]
async fn a_consumer_that_retention_overtakes_reads_the_records_that_remain() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let (client, partition) = (broker.client().build().unwrap(), TopicPartition::new("t", 0));
    produce(&client, "t", 1, 0..10).await;
    client.admin().delete_records(&partition, 5).await.unwrap();
    let latest = broker.client().set("auto.offset.reset", "latest").build().unwrap();
    let skipping = [(&latest, 4), (&client, 99)];
    for (client, offset) in skipping {
        let mut consumer = client.consumer().unwrap();
        consumer.assign([partition.clone()]);
        consumer.seek(&partition, Seek::Offset(offset)).unwrap();
        while consumer.position(&partition) != Some(Offset(10)) {
            assert_eq!(consumer.poll(Duration::from_millis(10)).await.unwrap().len(), 0);
        }
    }
    let mut consumer = client.consumer().unwrap();
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Offset(4)).unwrap();
    assert_eq!(numbers(&consumer.poll(LONG).await.unwrap()), [5, 6, 7, 8, 9]);
}

#[tokio::test]
async fn a_lookup_of_offsets_does_not_wait_behind_a_fetch() {
    let broker = Broker::start().await;
    let waiting = broker.client().set("fetch.max.wait.ms", "600000");
    let client = waiting.set("request.timeout.ms", "700000").build().unwrap();
    client.producer().unwrap().send(Record::to("t").value("x")).await.unwrap().await.unwrap();
    let (mut consumer, all) = (client.consumer().unwrap(), [TopicPartition::new("t", 0)]);
    consumer.assign(all.clone());
    consumer.seek(&all[0], Seek::Offset(0)).unwrap();
    consumer.next().await.unwrap();
    assert!(consumer.poll(Duration::from_millis(50)).await.unwrap().is_empty());
    let listed = tokio::time::timeout(LONG, consumer.list_offsets(&all, OffsetSpec::Latest));
    assert_eq!(listed.await.unwrap().unwrap()[&all[0]].offset, Some(Offset(1)));
}
