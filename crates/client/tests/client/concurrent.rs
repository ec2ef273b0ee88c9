//! Records that are handled at the same time, and commits of the finished ones.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kalda_client::{Client, ConsumedRecord, GroupConsumer, TopicPartition};
use kalda_testing::Broker;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

use crate::client::{LONG, create, numbers, produce, read};

async fn client(broker: &Broker, partitions: i32, settings: &[(&str, &str)]) -> Client {
    create(broker, "t", partitions).await;
    let own = [("group.id", "g"), ("auto.offset.reset", "earliest")];
    let all = own.iter().chain(settings);
    let client = all.fold(broker.client(), |builder, (key, value)| builder.set(key, value));
    client.build().unwrap()
}

/// The offset from which the next member reads.
async fn committed(consumer: &GroupConsumer) -> i64 {
    let partition = TopicPartition::new("t", 0);
    consumer.committed(std::slice::from_ref(&partition)).await.unwrap()[&partition].offset
}

fn number(record: &ConsumedRecord) -> i32 {
    numbers(std::slice::from_ref(record))[0]
}

#[tokio::test]
async fn commits_end_before_the_first_unfinished_record() {
    let broker = Broker::start().await;
    let client = client(&broker, 1, &[]).await;
    produce(&client, "t", 1, 0..6).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let marker = consumer.marker();
    let records = read(&mut consumer, 6).await;
    for (done, expected) in [(1, 0), (0, 2), (4, 2), (2, 3), (3, 5), (5, 6)] {
        assert!(marker.done(&records[done]));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&consumer).await, expected);
    }
}

#[tokio::test]
async fn a_record_from_before_a_seek_or_a_rebalance_is_not_marked() {
    let broker = Broker::start().await;
    let settings = [("max.poll.interval.ms", "500"), ("auto.commit.interval.ms", "10")];
    let client = client(&broker, 1, &settings).await;
    produce(&client, "t", 1, 0..1).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let marker = consumer.marker();
    let first = read(&mut consumer, 1).await.remove(0);
    // Without polls the member loses its partition, and then it gets the partition again.
    sleep(Duration::from_secs(1)).await;
    let second = read(&mut consumer, 1).await.remove(0);
    assert!(first == second && !marker.done(&first));
    consumer.seek(&first.partition, kalda_client::Seek::Earliest).unwrap();
    let third = read(&mut consumer, 1).await.remove(0);
    assert!(!marker.done(&second) && marker.done(&third.clone()));
}

#[tokio::test]
async fn a_failing_record_delays_only_its_partition() {
    let broker = Broker::start().await;
    let client = client(&broker, 2, &[("auto.commit.interval.ms", "10")]).await;
    produce(&client, "t", 2, 0..50).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let (handled, all) = (Mutex::new(Vec::new()), Notify::new());
    let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let handle = async |record: ConsumedRecord| {
        most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        tokio::task::yield_now().await;
        running.fetch_sub(1, Ordering::SeqCst);
        let (partition, number) = (record.partition.partition, number(&record));
        let mut handled = handled.lock().unwrap();
        // Record 5 of the first partition succeeds after all of the other partition.
        let others = handled.iter().filter(|(partition, _)| *partition == 1).count();
        if (partition, number) == (0, 5) && others < 50 {
            return Err("not yet");
        }
        handled.push((partition, number));
        if handled.len() == 100 {
            all.notify_one();
        }
        Ok(())
    };
    let handling = consumer.for_each_concurrent(4, all.notified(), handle);
    timeout(LONG, handling).await.unwrap().unwrap();
    let handled = handled.into_inner().unwrap();
    assert_eq!(handled.iter().collect::<BTreeSet<_>>().len(), 100, "each once");
    let waiting = handled.iter().position(|it| *it == (0, 5)).unwrap();
    let before = handled[..waiting].iter().filter(|(partition, _)| *partition == 0).count();
    assert!(before < 5 + 4, "the partition went on: {handled:?}");
    assert_eq!(most.into_inner(), 4);
    consumer.close().await.unwrap();
    assert_eq!(committed(&client.group_consumer("t").unwrap()).await, 50);
}

#[tokio::test]
async fn a_dropped_loop_returns_its_records_again() {
    let broker = Broker::start().await;
    let client = client(&broker, 1, &[]).await;
    produce(&client, "t", 1, 0..10).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let begun = Semaphore::new(0);
    let stuck = async |record: ConsumedRecord| {
        begun.add_permits(1);
        match number(&record) {
            1 => Ok::<_, String>(()),
            _ => std::future::pending().await,
        }
    };
    tokio::select! {
        ended = consumer.for_each_concurrent(4, std::future::pending(), stuck) => ended.unwrap(),
        all = begun.acquire_many(5) => drop(all.unwrap()),
    }
    assert_eq!(numbers(&read(&mut consumer, 9).await), [0, 2, 3, 4, 5, 6, 7, 8, 9]);
}

/// Two members handle each record once, because each finishes its records before it gives partitions back.
#[tokio::test]
async fn records_in_flight_are_finished_before_their_partition_moves() {
    let broker = Broker::start().await;
    for protocol in ["classic", "consumer"] {
        create(&broker, protocol, 4).await;
        let client = broker.client().set("auto.offset.reset", "earliest");
        let client = client.set("group.protocol", protocol).set("group.id", protocol);
        // A record takes a place until it is committed or its partition has moved.
        let client = client.set("auto.commit.interval.ms", "0").build().unwrap();
        let (handled, count) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Semaphore::new(0)));
        let stop = Arc::new(Notify::new());
        let member = |name: usize| {
            let mut consumer = client.group_consumer(protocol).unwrap();
            let (handled, count) = (Arc::clone(&handled), Arc::clone(&count));
            let stop = Arc::clone(&stop).notified_owned();
            tokio::spawn(async move {
                let handle = async |record: ConsumedRecord| {
                    sleep(Duration::from_millis(20)).await;
                    let at = (record.partition.partition, record.offset.0);
                    handled.lock().unwrap().push((at, name));
                    count.add_permits(1);
                    Ok::<_, String>(())
                };
                consumer.for_each_concurrent(4, stop, handle).await.unwrap();
                consumer.close().await.unwrap();
            })
        };
        let (mut sent, members) = (0, [member(1), member(2)]);
        // The second one joins later or earlier. Go on until both have had records.
        let has_worked = |name| handled.lock().unwrap().iter().any(|(_, by)| *by == name);
        while !(has_worked(1) && has_worked(2)) {
            produce(&client, protocol, 4, 0..10).await;
            sent += 40;
            drop(timeout(LONG, count.acquire_many(sent)).await.unwrap().unwrap());
        }
        stop.notify_waiters();
        for member in members {
            timeout(LONG, member).await.unwrap().unwrap();
        }
        let handled = handled.lock().unwrap();
        let once: BTreeSet<_> = handled.iter().map(|(at, _)| at).collect();
        assert_eq!((once.len(), handled.len()), (sent as usize, sent as usize), "{protocol}");
    }
}
