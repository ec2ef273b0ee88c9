//! Members of groups: rebalances, commits, static members, patterns.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kalda_client::{
    Client, GroupConsumer, RebalanceListener, Rebalancing, Subscription, TopicPartition,
};
use kalda_testing::Broker;

use crate::client::{LONG, create, numbers, produce, read};

const SHORT: Duration = Duration::from_millis(50);

fn client(broker: &Broker, settings: &[(&str, &str)]) -> Client {
    let mut builder = broker.client().set("group.id", "g").set("auto.offset.reset", "earliest");
    for (key, value) in settings {
        builder = builder.set(key, value);
    }
    builder.build().unwrap()
}

/// Keeps a list of all changes, and commits in each.
#[derive(Clone, Default)]
struct Diary(Arc<Mutex<Vec<String>>>);

impl Diary {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    fn add<'a>(
        &self,
        what: &str,
        consumer: &'a mut GroupConsumer,
        partitions: &[TopicPartition],
    ) -> Rebalancing<'a> {
        let indexes: Vec<i32> = partitions.iter().map(|at| at.partition).collect();
        self.0.lock().unwrap().push(format!("{what} {indexes:?}"));
        Box::pin(consumer.commit())
    }
}

impl RebalanceListener for Diary {
    fn on_assigned<'a>(
        &'a mut self,
        consumer: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        self.add("+", consumer, partitions)
    }

    fn on_revoked<'a>(
        &'a mut self,
        consumer: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        self.add("-", consumer, partitions)
    }
}

/// Polls both until they have two partitions each.
async fn share(first: &mut GroupConsumer, second: &mut GroupConsumer) {
    let share = async {
        while first.assignment().len() != 2 || second.assignment().len() != 2 {
            first.poll(SHORT).await.unwrap();
            second.poll(SHORT).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, share).await.unwrap();
}

/// A member keeps its partitions while another one joins, and commits before it loses the others.
async fn partitions_move_without_a_pause(settings: &[(&str, &str)]) {
    let broker = Broker::start().await;
    create(&broker, "t", 4).await;
    let client = client(&broker, settings);
    produce(&client, "t", 4, 0..10).await;
    let (mut first, diary) = (client.group_consumer("t").unwrap(), Diary::default());
    first.set_rebalance_listener(diary.clone());
    read(&mut first, 40).await;
    assert_eq!(diary.take(), ["+ [0, 1, 2, 3]"]);
    let mut second = client.group_consumer("t").unwrap();
    share(&mut first, &mut second).await;
    let gone = diary.take();
    assert!(gone.len() == 1 && gone[0].starts_with("- "), "{gone:?}");
    // The second member starts where the first one committed.
    produce(&client, "t", 4, 10..11).await;
    assert_eq!(numbers(&read(&mut first, 2).await), [10, 10]);
    assert_eq!(numbers(&read(&mut second, 2).await), [10, 10]);
    second.close().await.unwrap();
    let alone = async {
        while first.assignment().len() != 4 {
            first.poll(SHORT).await.unwrap();
        }
    };
    tokio::time::timeout(LONG, alone).await.unwrap();
    assert!(diary.take()[0].starts_with("+ "));
    first.close().await.unwrap();
    assert_eq!(diary.take(), ["- [0, 1, 2, 3]"]);
}

#[tokio::test]
async fn cooperative_members_keep_reading_during_a_rebalance() {
    let settings =
        [("partition.assignment.strategy", "cooperative-sticky"), ("heartbeat.interval.ms", "50")];
    partitions_move_without_a_pause(&settings).await;
}

#[tokio::test]
async fn members_of_the_consumer_protocol_keep_reading_during_a_rebalance() {
    partitions_move_without_a_pause(&[("group.protocol", "consumer")]).await;
}

#[tokio::test]
async fn eager_members_revoke_everything_first() {
    let broker = Broker::start().await;
    create(&broker, "t", 4).await;
    for assignor in ["range", "roundrobin", "sticky"] {
        let settings = [
            ("partition.assignment.strategy", assignor),
            ("heartbeat.interval.ms", "50"),
            ("group.id", assignor),
        ];
        let client = client(&broker, &settings);
        let (mut first, diary) = (client.group_consumer("t").unwrap(), Diary::default());
        first.set_rebalance_listener(diary.clone());
        while first.assignment().is_empty() {
            first.poll(SHORT).await.unwrap();
        }
        let mut second = client.group_consumer("t").unwrap();
        share(&mut first, &mut second).await;
        let changes = diary.take();
        assert_eq!(changes[..2], ["+ [0, 1, 2, 3]", "- [0, 1, 2, 3]"], "{assignor}");
        assert_eq!(changes.len(), 3, "{changes:?}");
        second.close().await.unwrap();
        first.close().await.unwrap();
    }
}

/// A join may take five minutes, and nothing arrives on its connection meanwhile.
#[tokio::test]
async fn a_member_joins_again_if_its_coordinator_falls_silent() {
    let broker = Broker::start().await;
    create(&broker, "t", 4).await;
    let client = client(&broker, &[("request.timeout.ms", "2000")]);
    produce(&client, "t", 4, 0..1).await;
    let mut first = client.group_consumer("t").unwrap();
    read(&mut first, 4).await;

    // The coordinator holds the join of the second member until the first one polls.
    let (mut second, admin) = (client.group_consumer("t").unwrap(), client.admin());
    while admin.describe_group("g").await.unwrap().members.len() < 2 {
        second.poll(SHORT).await.unwrap();
    }
    broker.faults().silence();
    share(&mut first, &mut second).await;
}

#[tokio::test]
async fn a_pattern_finds_topics_that_are_created_later() {
    let broker = Broker::start().await;
    for protocol in ["classic", "consumer"] {
        let settings =
            [("group.protocol", protocol), ("group.id", protocol), ("metadata.max.age.ms", "100")];
        let client = client(&broker, &settings);
        let [one, two, other] = ["one", "two", "other"].map(|name| format!("{protocol}-{name}"));
        create(&broker, &one, 1).await;
        produce(&client, &one, 1, 0..1).await;
        let pattern = Subscription::pattern(&format!("{protocol}-(one|two)"));
        let mut consumer = client.group_consumer(pattern).unwrap();
        assert_eq!(&*read(&mut consumer, 1).await[0].partition.topic, one);
        create(&broker, &other, 1).await;
        create(&broker, &two, 1).await;
        produce(&client, &other, 1, 0..1).await;
        produce(&client, &two, 1, 0..1).await;
        assert_eq!(&*read(&mut consumer, 1).await[0].partition.topic, two);
        consumer.close().await.unwrap();
    }
}

#[tokio::test]
async fn only_marked_records_are_committed() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let settings = [("enable.auto.offset.store", "false"), ("auto.commit.interval.ms", "10")];
    let client = client(&broker, &settings);
    produce(&client, "t", 1, 0..10).await;
    let mut consumer = client.group_consumer("t").unwrap();
    let records = read(&mut consumer, 10).await;
    consumer.mark(&records[4]).unwrap();
    consumer.mark(&records[2]).unwrap();
    let partition = consumer.assignment().to_vec();
    // The background commits it.
    while consumer.committed(&partition).await.unwrap().is_empty() {
        consumer.poll(SHORT).await.unwrap();
    }
    let committed = consumer.committed(&partition).await.unwrap();
    assert_eq!(committed[&partition[0]].offset, 5);
    consumer.close().await.unwrap();
    let mut next = client.group_consumer("t").unwrap();
    assert_eq!(numbers(&read(&mut next, 5).await), [5, 6, 7, 8, 9]);
}

#[tokio::test]
async fn a_static_member_gets_its_partitions_back_after_a_restart() {
    let broker = Broker::start().await;
    create(&broker, "t", 4).await;
    for protocol in ["classic", "consumer"] {
        let of = |instance: &str| {
            let settings = [
                ("group.protocol", protocol),
                ("group.id", protocol),
                ("group.instance.id", instance),
            ];
            client(&broker, &settings).group_consumer("t").unwrap()
        };
        let (mut first, mut second) = (of("a"), of("b"));
        share(&mut first, &mut second).await;
        let (before, kept) = (second.assignment().to_vec(), first.assignment().to_vec());
        second.close().await.unwrap();
        let mut again = of("b");
        while again.assignment().is_empty() {
            first.poll(SHORT).await.unwrap();
            again.poll(SHORT).await.unwrap();
        }
        assert_eq!((again.assignment(), first.assignment()), (&*before, &*kept), "{protocol}");
    }
}

/// The consumer has read five records of a topic that is then deleted and created again.
async fn behind_a_new_topic(broker: &Broker, settings: &[(&str, &str)]) -> GroupConsumer {
    create(broker, "t", 1).await;
    let client = client(broker, settings);
    produce(&client, "t", 1, 0..5).await;
    let mut consumer = client.group_consumer(["t"]).unwrap();
    for _ in 0..5 {
        let record = consumer.next().await.unwrap();
        // Only a consumer without automatic marks takes it.
        drop(consumer.mark(&record));
    }
    let other = broker.client().build().unwrap();
    other.admin().delete_topic("t").await.unwrap();
    create(broker, "t", 1).await;
    produce(&other, "t", 1, 10..20).await;
    consumer
}

#[tokio::test]
async fn a_topic_that_was_created_again_does_not_get_the_old_positions() {
    for protocol in ["classic", "consumer"] {
        let broker = Broker::start().await;
        let settings = [("group.protocol", protocol)];
        let mut consumer = behind_a_new_topic(&broker, &settings).await;
        consumer.commit().await.unwrap();
        consumer.close().await.unwrap();
        let mut next = client(&broker, &settings).group_consumer(["t"]).unwrap();
        assert_eq!(numbers(&[next.next().await.unwrap()]), [10], "{protocol}");
    }
}

#[tokio::test]
async fn a_topic_that_was_created_again_does_not_get_the_old_marks() {
    let broker = Broker::start().await;
    let mut consumer = behind_a_new_topic(&broker, &[("enable.auto.offset.store", "false")]).await;
    let first = consumer.next().await.unwrap();
    consumer.mark(&first).unwrap();
    consumer.commit().await.unwrap();
    let committed = consumer.committed(std::slice::from_ref(&first.partition)).await.unwrap();
    assert_eq!(
        (numbers(std::slice::from_ref(&first)), committed[&first.partition].offset),
        (vec![10], 1)
    );
}
