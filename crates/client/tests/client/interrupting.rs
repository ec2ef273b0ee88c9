//! Calls that the application drops, and calls to a broker that no longer responds.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;
use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{
    Admin, Client, GroupConsumer, OffsetSpec, RebalanceListener, Rebalancing, Record, Seek,
    TopicPartition,
};
use kalda_testing::Broker;
use tokio::task::JoinSet;

use crate::client::{LONG, create, numbers, produce, share_from_the_start};

/// Polls a future until it waits for the `times + 1`st time, and drops it then.
pub(crate) async fn dropped_after<T>(times: usize, future: impl Future<Output = T>) -> Option<T> {
    let (mut future, mut left) = (pin!(future), times);
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending if left == 0 => Poll::Ready(None),
        Poll::Pending => {
            left -= 1;
            Poll::Pending
        }
    })
    .await
}

/// Drops a call again and again, each time a little later, until it completes.
async fn repeated<T, F: Future<Output = kalda_client::Result<T>>>(call: impl Fn() -> F) -> T {
    for times in 0.. {
        if let Some(outcome) = dropped_after(times, call()).await {
            return outcome.unwrap();
        }
    }
    unreachable!("the loop has no end")
}

fn client(broker: &Broker, settings: &[(&str, &str)]) -> Client {
    let builder = broker.client().set("auto.offset.reset", "earliest").set("group.id", "g");
    let builder = settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value));
    builder.build().unwrap()
}

/// All numbers in `t-0`.
pub(crate) async fn stored(broker: &Broker, count: usize) -> Vec<i32> {
    let mut consumer = client(broker, &[("isolation.level", "read_committed")]).consumer().unwrap();
    let partition = TopicPartition::new("t", 0);
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Earliest).unwrap();
    let mut read = Vec::new();
    while read.len() < count {
        read.extend(numbers(&consumer.poll(LONG).await.unwrap()));
    }
    read
}

#[tokio::test]
async fn dropped_polls_lose_no_record() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    for protocol in ["classic", "consumer"] {
        let settings =
            [("group.protocol", protocol), ("group.id", protocol), ("max.poll.records", "3")];
        let client = client(&broker, &settings);
        produce(&client, "t", 1, 0..100).await;
        let mut consumer = client.group_consumer("t").unwrap();
        let (mut read, mut times) = (Vec::new(), 0);
        while read.len() < 100 {
            times = (times + 1) % 7;
            if let Some(polled) = dropped_after(times, consumer.poll(LONG)).await {
                read.extend(numbers(&polled.unwrap()));
            }
            dropped_after(times, consumer.commit()).await;
        }
        assert_eq!(read[..100], (0..100).collect::<Vec<_>>(), "{protocol}");
    }
}

#[tokio::test]
async fn dropped_sends_and_commits_cause_no_duplicates() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let settings = [("transactional.id", "x"), ("buffer.memory", "400"), ("batch.size", "100")];
    let producer = client(&broker, &settings).producer().unwrap();
    repeated(|| producer.init_transactions()).await;
    let mut sent = Vec::new();
    for round in 0..10 {
        producer.begin_transaction().unwrap();
        for number in round * 10..round * 10 + 10 {
            let record = Record::to("t").value(number.to_string());
            if let Some(delivery) = dropped_after(number as usize % 3, producer.send(record)).await
            {
                drop(delivery.unwrap());
                sent.push(number);
            }
        }
        repeated(|| producer.commit_transaction()).await;
    }
    assert!(sent.len() > 10, "{sent:?}");
    assert_eq!(stored(&broker, sent.len()).await, sent);
}

/// Calls that the application drops after a shorter time than a request needs. Each attempt must bring the
/// call further.
async fn impatient<T, F: Future<Output = kalda_client::Result<T>>>(
    mut call: impl FnMut() -> F,
) -> T {
    loop {
        if let Ok(outcome) = tokio::time::timeout(LATENCY / 2, call()).await {
            return outcome.unwrap();
        }
    }
}

/// How long each request and each response is on its way.
const LATENCY: Duration = Duration::from_millis(20);

#[tokio::test]
async fn short_polls_get_partitions_and_records() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    produce(&client(&broker, &[]), "t", 1, 0..10).await;
    broker.faults().delay(LATENCY);
    for protocol in ["classic", "consumer"] {
        let client = client(&broker, &[("group.protocol", protocol), ("group.id", protocol)]);
        let mut consumer = client.group_consumer("t").unwrap();
        let calls = Arc::new(AtomicU32::new(0));
        consumer.set_rebalance_listener(Slow(Arc::clone(&calls)));
        let mut read = Vec::new();
        while read.len() < 10 {
            if let Ok(record) = tokio::time::timeout(LATENCY / 2, consumer.next()).await {
                read.push(record.unwrap());
            }
        }
        assert_eq!(numbers(&read), (0..10).collect::<Vec<_>>(), "{protocol}");
        assert_eq!(calls.load(Ordering::SeqCst), 1, "the listener is called once");
        while tokio::time::timeout(LATENCY / 2, consumer.commit()).await.is_err() {}
        let committed = consumer.committed(&[TopicPartition::new("t", 0)]).await.unwrap();
        assert_eq!(committed[&TopicPartition::new("t", 0)].offset, 10);
        consumer.close().await.unwrap();
    }
}

/// A listener that needs longer than the polls.
struct Slow(Arc<AtomicU32>);

impl RebalanceListener for Slow {
    fn on_assigned<'a>(
        &'a mut self,
        consumer: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        Box::pin(async move {
            self.0.fetch_add(1, Ordering::SeqCst);
            consumer.committed(partitions).await?;
            consumer.commit().await
        })
    }
}

#[tokio::test]
async fn short_calls_of_a_new_producer_succeed() {
    let broker = Broker::start().await;
    broker.faults().delay(LATENCY);
    let producer = client(&broker, &[("transactional.id", "x")]).producer().unwrap();
    impatient(|| producer.init_transactions()).await;
    for number in 0..3 {
        producer.begin_transaction().unwrap();
        let record = || Record::to("t").value(number.to_string());
        drop(impatient(|| producer.send(record())).await);
        impatient(|| producer.commit_transaction()).await;
    }
    broker.faults().delay(Duration::ZERO);
    assert_eq!(stored(&broker, 3).await, [0, 1, 2]);
}

/// Nothing but the sends opens connections and requests metadata. The topic is new, too.
#[tokio::test]
async fn short_first_sends_succeed() {
    let broker = Broker::start().await;
    broker.faults().delay(Duration::from_millis(30));
    let producer = client(&broker, &[]).producer().unwrap();
    let delivery = impatient(|| producer.send(Record::to("t").value("0"))).await;
    assert_eq!(delivery.await.unwrap().offset, Some(0));
    let other = client(&broker, &[]).producer().unwrap();
    let delivery = repeated(|| other.send(Record::to("u").value("0"))).await;
    assert_eq!(delivery.await.unwrap().offset, Some(0));
}

/// A frozen process still accepts connections. The client waits for a second before it tries the next one.
#[tokio::test]
async fn short_first_sends_get_past_a_frozen_broker() {
    let broker = Broker::start().await;
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("{},{}", frozen.local_addr().unwrap(), broker.bootstrap_servers());
    let producer = client(&broker, &[("bootstrap.servers", &servers)]).producer().unwrap();
    let sent = impatient(|| producer.send(Record::to("t").value("0")));
    let delivery = tokio::time::timeout(Duration::from_secs(10), sent).await.unwrap();
    assert_eq!(delivery.await.unwrap().offset, Some(0));
}

#[tokio::test]
async fn a_shutdown_that_is_dropped_goes_on() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    broker.faults().delay(LATENCY);
    let producer = Arc::new(client(&broker, &[("linger.ms", "60000")]).producer().unwrap());
    let delivery = producer.send(Record::to("t").value("0")).await.unwrap();
    impatient(|| async {
        producer.shutdown().await.unwrap();
        Ok(())
    })
    .await;
    assert_eq!(delivery.await.unwrap().offset, Some(0));
    producer.shutdown().await.unwrap();
    assert_eq!(producer.send(Record::to("t")).await.unwrap_err(), kalda_client::Error::Closed);
}

#[tokio::test]
async fn short_polls_of_a_share_group_get_records() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = client(&broker, &[("group.id", "s")]);
    share_from_the_start(&client, "s").await;
    produce(&client, "t", 1, 0..10).await;
    broker.faults().delay(LATENCY);
    let mut consumer = client.share_consumer(["t"]).unwrap();
    let mut read = Vec::new();
    while read.len() < 10 {
        let polled = tokio::time::timeout(LATENCY / 2, consumer.poll(LONG)).await;
        read.extend(polled.into_iter().flat_map(Result::unwrap).map(|shared| shared.record));
    }
    assert_eq!(numbers(&read), (0..10).collect::<Vec<_>>());
}

/// Every call ends after its own deadline.
#[tokio::test]
async fn no_call_waits_forever_for_a_broker() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    produce(&client(&broker, &[]), "t", 1, 0..1).await;
    let settings = [
        ("request.timeout.ms", "1000"),
        ("default.api.timeout.ms", "3000"),
        ("socket.connection.setup.timeout.ms", "1000"),
        ("max.block.ms", "3000"),
        ("delivery.timeout.ms", "3000"),
        ("transactional.id", "x"),
    ];
    let client = client(&broker, &settings);
    let producer = client.producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("1")).await.unwrap().await.unwrap();
    let mut member = client.group_consumer("t").unwrap();
    assert!(!member.poll(LONG).await.unwrap().is_empty());
    let shared = client.share_consumer(["t"]).unwrap();
    let (offsets, consumer) = (client.offset_manager().unwrap(), client.consumer().unwrap());
    broker.faults().freeze();

    // The calls run at the same time, as tasks of their own.
    let admin: &'static Admin = Box::leak(Box::new(client.admin()));
    let mut calls = JoinSet::new();
    calls.spawn(async { ("topics", admin.list_topics().await.is_err()) });
    calls.spawn(async { ("cluster", admin.describe_cluster().await.is_err()) });
    calls.spawn(async { ("groups", admin.list_groups().await.is_err()) });
    calls.spawn(async { ("group", admin.describe_group("g").await.is_err()) });
    calls.spawn(async { ("quorum", admin.describe_quorum().await.is_err()) });
    calls.spawn(async {
        ("create", admin.create_topic(&NewTopic::new("u", 1), false).await.is_err())
    });
    calls.spawn(async {
        let partition = TopicPartition::new("t", 0);
        let deleted = admin.delete_records(&partition, 0).await;
        let listed = admin.list_offsets(&[(partition, OffsetSpec::Latest)].into()).await;
        ("partition", deleted.is_err() && listed.is_err())
    });
    calls.spawn(async move { ("partitions_of", consumer.partitions_of("u").await.is_err()) });
    calls.spawn(async move {
        let sent = producer.send(Record::to("t").value("x")).await.unwrap().await;
        let committed = producer.commit_transaction().await;
        producer.close().await.unwrap();
        ("producer", sent.is_err() && committed.is_err())
    });
    calls.spawn(async move {
        let polled = member.poll(Duration::from_millis(100)).await.unwrap();
        let committed = member.commit().await;
        let _left = member.close().await;
        ("member", polled.is_empty() && committed.is_err())
    });
    calls.spawn(async move {
        let committed = offsets.committed(&[TopicPartition::new("t", 0)]).await;
        ("offset manager", committed.is_err() && offsets.close().await.is_ok())
    });
    calls.spawn(async move {
        let _left = shared.close().await;
        ("share consumer", true)
    });
    while let Some(call) = tokio::time::timeout(LONG, calls.join_next()).await.unwrap() {
        let (name, has_failed) = call.unwrap();
        assert!(has_failed, "{name}");
    }
}
