//! Sessions that read, transform and write in transactions.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kalda_client::{Client, ClientBuilder, Error, Record, Result, TopicPartition, TransactSession};
use kalda_protocol::ApiKey;
use kalda_testing::Broker;

use crate::client::interrupting::dropped_after;
use crate::client::{LONG, create, numbers, produce, read};

fn settings(broker: &Broker, id: &str) -> ClientBuilder {
    let settings = [
        ("group.id", "g"),
        ("transactional.id", id),
        ("auto.offset.reset", "earliest"),
        ("max.poll.records", "5"),
    ];
    settings.iter().fold(broker.client(), |it, (key, value)| it.set(key, value))
}

fn client(broker: &Broker, id: &str) -> Client {
    settings(broker, id).build().unwrap()
}

/// A broker with the topics `in` and `out`, and these numbers in the first one.
async fn with_numbers(count: i32) -> Broker {
    let broker = Broker::start().await;
    create(&broker, "in", 1).await;
    create(&broker, "out", 1).await;
    produce(&broker.client().build().unwrap(), "in", 1, 0..count).await;
    broker
}

/// Copies the next records from `in` to `out`. Fails after that if `outcome` is an error.
async fn copy(session: &mut TransactSession, outcome: Result<()>) -> Result<usize> {
    copy_within(LONG, session, outcome).await
}

/// Copies records if there are any.
async fn try_copy(session: &mut TransactSession) -> Result<usize> {
    copy_within(Duration::from_millis(50), session, Ok(())).await
}

async fn copy_within(
    wait: Duration,
    session: &mut TransactSession,
    outcome: Result<()>,
) -> Result<usize> {
    let copied = session.transact(wait, async |producer, records| {
        for record in records {
            let value = record.value.unwrap();
            drop(producer.send(Record::to("out").partition(0).value(value)).await?);
        }
        producer.flush().await.unwrap();
        outcome
    });
    copied.await
}

/// The committed numbers in `out`.
async fn copied(broker: &Broker, count: usize) -> Vec<i32> {
    let reader = broker.client().set("group.id", "r").set("auto.offset.reset", "earliest");
    let reader = reader.set("isolation.level", "read_committed").build().unwrap();
    let mut consumer = reader.group_consumer("out").unwrap();
    let read = numbers(&read(&mut consumer, count).await);
    assert!(consumer.poll(Duration::from_millis(100)).await.unwrap().is_empty());
    read
}

#[tokio::test]
async fn an_aborted_transaction_continues_at_its_first_record() {
    let broker = with_numbers(20).await;
    let client = client(&broker, "x");
    let mut session = client.transact_session("in").unwrap();
    assert_eq!(copy(&mut session, Ok(())).await, Ok(5));
    let failure = Err(Error::application("the database is away"));
    assert_eq!(copy(&mut session, failure.clone()).await, failure.map(|()| 0));
    assert_eq!(copy(&mut session, Ok(())).await, Ok(5));
    // The application stops waiting within a transaction.
    let never = session.transact(LONG, async |producer, _| {
        producer.send(Record::to("out").value("-1")).await?.await?;
        std::future::pending().await
    });
    assert!(tokio::time::timeout(Duration::from_millis(300), never).await.is_err());
    // The coordinator commits, and its response gets lost.
    broker.faults().lose_response(ApiKey::EndTxn);
    assert_eq!(copy(&mut session, Ok(())).await, Ok(5));
    assert_eq!(copy(&mut session, Ok(())).await, Ok(5));
    session.close().await.unwrap();
    assert_eq!(copied(&broker, 20).await, (0..20).collect::<Vec<_>>());
}

#[tokio::test]
async fn dropped_transactions_lose_and_repeat_nothing() {
    let broker = with_numbers(60).await;
    let mut session = client(&broker, "x").transact_session("in").unwrap();
    let lag = |session: &TransactSession| session.consumer().lag(&TopicPartition::new("in", 0));
    let mut times = 0;
    // A commit that was dropped counts when the next call learns its outcome.
    while lag(&session) != Some(0) {
        times = (times + 1) % 30;
        if let Some(copied) = dropped_after(times, copy(&mut session, Ok(()))).await {
            copied.unwrap();
        }
    }
    session.close().await.unwrap();
    assert_eq!(copied(&broker, 60).await, (0..60).collect::<Vec<_>>());
}

/// Only the transformation has to fit into the time of a call.
#[tokio::test]
async fn short_calls_complete_transactions() {
    let broker = with_numbers(20).await;
    broker.faults().delay(Duration::from_millis(30));
    let mut session = client(&broker, "x").transact_session("in").unwrap();
    let sent = AtomicUsize::new(0);
    while sent.load(Ordering::Relaxed) < 20 {
        let call = session.transact(LONG, async |producer, records| {
            let count = records.len();
            for record in records {
                drop(producer.send(Record::to("out").value(record.value.unwrap())).await?);
            }
            sent.fetch_add(count, Ordering::Relaxed);
            Ok(())
        });
        if let Ok(outcome) = tokio::time::timeout(Duration::from_millis(20), call).await {
            outcome.unwrap();
        }
    }
    broker.faults().delay(Duration::ZERO);
    session.close().await.unwrap();
    assert_eq!(copied(&broker, 20).await, (0..20).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_second_session_with_the_same_id_fences_the_first() {
    let broker = Broker::start().await;
    create(&broker, "in", 2).await;
    create(&broker, "out", 1).await;
    let client = client(&broker, "x");
    produce(&broker.client().build().unwrap(), "in", 2, 0..5).await;
    let mut first = client.transact_session("in").unwrap();
    assert_eq!(copy(&mut first, Ok(())).await, Ok(5));
    let second = client.producer().unwrap();
    second.init_transactions().await.unwrap();
    let error = copy(&mut first, Ok(())).await.unwrap_err();
    assert!(error.is_fenced(), "{error:?}");
    assert!(copy(&mut first, Ok(())).await.unwrap_err().is_fenced());
}

/// Members join and leave while they copy.
#[tokio::test]
async fn rebalances_lose_and_repeat_nothing() {
    let broker = Broker::start().await;
    create(&broker, "in", 4).await;
    create(&broker, "out", 1).await;
    let plain = broker.client().build().unwrap();
    produce(&plain, "in", 4, 0..50).await;
    for group in ["classic", "consumer"] {
        let session = |id: &str| {
            let more = [("group.id", group), ("group.protocol", group)];
            let builder =
                more.iter().fold(settings(&broker, id), |it, (key, value)| it.set(key, value));
            builder.build().unwrap().transact_session("in").unwrap()
        };
        let mut first = session("a");
        copy(&mut first, Ok(())).await.unwrap();
        let mut second = session("b");
        while second.consumer().assignment().is_empty() {
            let both = tokio::join!(try_copy(&mut first), try_copy(&mut second));
            both.0.and(both.1).unwrap();
        }
        first.close().await.unwrap();
        let done = async || {
            let committed = plain.admin().list_group_offsets(group).await.unwrap();
            committed.values().map(|at| at.offset).sum::<i64>()
        };
        // The marker of a transaction takes no offset in `in`.
        while done().await < 200 {
            try_copy(&mut second).await.unwrap();
        }
        second.close().await.unwrap();
    }
    let mut copied = copied(&broker, 400).await;
    copied.sort_unstable();
    assert_eq!(copied, (0..50).flat_map(|number| [number; 8]).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_member_that_takes_too_long_gets_its_records_again() {
    let broker = Broker::start().await;
    create(&broker, "in", 1).await;
    create(&broker, "out", 1).await;
    let plain = broker.client().build().unwrap();
    produce(&plain, "in", 1, 0..5).await;
    let client = settings(&broker, "x").set("max.poll.interval.ms", "500").build().unwrap();
    let mut session = client.transact_session("in").unwrap();
    let slow = session.transact(LONG, async |producer, _| {
        drop(producer.send(Record::to("out").value("-1")).await?);
        while !plain.admin().describe_group("g").await?.members.is_empty() {}
        Ok(())
    });
    assert_eq!(slow.await, Ok(0));
    assert_eq!(copy(&mut session, Ok(())).await, Ok(5));
    session.close().await.unwrap();
    assert_eq!(copied(&broker, 5).await, [0, 1, 2, 3, 4]);
}
