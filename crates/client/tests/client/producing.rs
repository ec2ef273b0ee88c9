//! The producer while responses get lost and the broker restarts or crashes.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kalda_client::{Client, Error, ErrorCode, Record, Seek, TopicPartition};
use kalda_protocol::ApiKey;
use kalda_testing::Broker;

use crate::client::{LONG, create, numbers};

/// All values of `t-0`, in order.
async fn values(client: &Client, count: usize) -> Vec<i32> {
    let mut consumer = client.consumer().unwrap();
    let partition = TopicPartition::new("t", 0);
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Earliest).unwrap();
    let mut read = Vec::new();
    while read.len() < count {
        let polled = consumer.poll(LONG).await.unwrap();
        assert!(!polled.is_empty(), "{} of {count}", read.len());
        read.extend(numbers(&polled));
    }
    // A duplicate at the end would come now.
    read.extend(numbers(&consumer.poll(Duration::from_millis(10)).await.unwrap()));
    read
}

#[tokio::test]
async fn lost_responses_restarts_and_crashes_cause_no_duplicates_and_no_reordering() {
    let mut broker = Broker::start().await;
    create(&broker, "t", 1).await;
    // Small batches, so that five requests are in flight.
    let client = broker.client().set("batch.size", "200").set("linger.ms", "0").build().unwrap();
    let producer = client.producer().unwrap();
    let acknowledged = Arc::new(AtomicU32::new(0));
    for number in 0..3000 {
        match number {
            500 | 700 | 900 => broker.faults().lose_response(ApiKey::Produce),
            1200 => broker.faults().disconnect(),
            1500 => broker.restart().await,
            2000 | 2500 => broker.crash().await,
            _ => {}
        }
        let acknowledged = Arc::clone(&acknowledged);
        let count = move |sent: kalda_client::Result<_>| {
            sent.unwrap();
            acknowledged.fetch_add(1, Ordering::Relaxed);
        };
        producer.send_with(Record::to("t").value(number.to_string()), count).await;
    }
    producer.flush().await.unwrap();
    assert_eq!(acknowledged.load(Ordering::Relaxed), 3000);
    assert_eq!(values(&client, 3000).await, (0..3000).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_send_waits_while_the_buffer_is_full() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let settings = [("buffer.memory", "4000"), ("batch.size", "1000"), ("max.block.ms", "200")];
    let client = settings.into_iter().fold(broker.client(), |it, (key, value)| it.set(key, value));
    let producer = client.build().unwrap().producer().unwrap();
    let record = || Record::to("t").value(vec![7; 900]);
    producer.send(record()).await.unwrap().await.unwrap();
    broker.faults().freeze();
    let mut deliveries = Vec::new();
    let error = loop {
        match producer.send(record()).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(&error, Error::Timeout(text) if text.contains("Failed to allocate")),
        "{error}"
    );
    assert_eq!(deliveries.len(), 4);
    broker.faults().thaw();
    for delivery in deliveries {
        delivery.await.unwrap();
    }
}

#[tokio::test]
async fn callbacks_get_every_result_in_order_and_cannot_harm_the_producer() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let producer = broker.client().build().unwrap().producer().unwrap();
    let results = Arc::new(Mutex::new(Vec::new()));
    let report = |name: &'static str| {
        let results = Arc::clone(&results);
        move |sent: kalda_client::Result<kalda_client::RecordMetadata>| {
            results.lock().unwrap().push((name, sent.map(|sent| sent.offset)));
        }
    };
    producer.send_with(Record::to("t").value("a"), report("a")).await;
    producer.send_with(Record::to("t").value("b"), |_| panic!("in the application")).await;
    producer.send_with(Record::to("t").value("c"), report("c")).await;
    producer.flush().await.unwrap();
    producer.send_with(Record::to("not a topic").value("d"), report("d")).await;
    let results = std::mem::take(&mut *results.lock().unwrap());
    assert_eq!(results[..2], [("a", Ok(Some(0))), ("c", Ok(Some(2)))]);
    assert!(results[2].1.is_err() && results.len() == 3, "{results:?}");
}

#[tokio::test]
async fn a_producer_that_is_dropped_sends_its_records() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("linger.ms", "60000").build().unwrap();
    let producer = client.producer().unwrap();
    drop(producer.send(Record::to("t").value("7")).await.unwrap());
    drop(producer);
    assert_eq!(values(&client, 1).await, [7]);
}

#[tokio::test]
async fn flush_and_close_return_the_failures_that_nobody_has_awaited() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("max.request.size", "3000000").build().unwrap();
    let producer = client.producer().unwrap();
    let too_large =
        async || producer.send(Record::to("t").value(vec![7; 2_000_000])).await.unwrap();
    too_large().await.await.unwrap_err();
    producer.send(Record::to("t").partition(9)).await.unwrap_err();
    producer.flush().await.unwrap();
    drop(too_large().await);
    assert_eq!(producer.flush().await.unwrap_err().code(), Some(ErrorCode::MessageTooLarge));
    let kept = too_large().await;
    producer.flush().await.unwrap();
    drop(kept);
    producer.close().await.unwrap_err();
}
