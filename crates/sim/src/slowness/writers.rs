//! The clients of a run with slow nodes: a producer for each partition, and a consumer that checks them all.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::Record;
use kalda_client::admin::NewTopic;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use crate::lines::producer_of;
use crate::workload::{Content, Phase, SETTLE_MAX, Topic, Workload};

/// Written with `acks=1`.
pub(super) const ALONE: Topic =
    Topic { name: "alone", partitions: 3, is_dense: true, content: Content::Values };
/// Written with `acks=all`.
pub(super) const TOGETHER: Topic = Topic { name: "together", ..ALONE };
/// Compacted and deleted all the time.
const CHURNING: Topic = Topic { name: "churning", partitions: 1, ..ALONE };

/// A partition, by the name of its topic and its index.
pub(super) type Partition = (&'static str, i32);

/// An acknowledged record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acknowledged {
    number: u64,
    offset: i64,
    pub(super) sent_ms: u64,
    pub(super) acknowledged_ms: u64,
}

pub(super) struct Writers {
    pub(super) workload: Rc<Workload>,
    pub(super) acknowledged: RefCell<BTreeMap<Partition, Vec<Acknowledged>>>,
}

impl Writers {
    pub(super) async fn run(self: Rc<Self>) -> turmoil::Result {
        let relaxed = (self.workload.seed % 2 == 1).then_some(("flush.ms", "60000"));
        self.create(ALONE, relaxed.as_slice()).await;
        self.create(TOGETHER, &[]).await;
        self.create(CHURNING, &[("cleanup.policy", "compact,delete"), ("retention.ms", "4000")])
            .await;
        self.workload.phase.set(Phase::Faults);
        let partitions = [ALONE, TOGETHER, CHURNING]
            .into_iter()
            .flat_map(|it| (0..it.partitions).map(move |index| (it.name, index)));
        let writing: Vec<_> = (10..)
            .zip(partitions)
            .map(|(id, at)| spawn_local(Rc::clone(&self).write(id, at)))
            .collect();
        for task in writing {
            task.await?;
        }
        self.check(ALONE).await;
        self.check(TOGETHER).await;
        self.workload.phase.set(Phase::Done);
        Ok(())
    }

    async fn create(&self, topic: Topic, settings: &[(&str, &str)]) {
        let settings =
            settings.iter().chain(&[("segment.ms", "1500"), ("segment.jitter.ms", "500")]);
        let new = NewTopic {
            name: topic.name.to_owned(),
            partitions: Some(topic.partitions),
            replication_factor: Some(3),
            configs: settings.map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            ..NewTopic::default()
        };
        let admin = self.workload.client("creator", 0).admin();
        while admin.create_topic(&new, false).await.is_err() {
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn write(self: Rc<Self>, id: u64, (topic, index): Partition) {
        // With Kafka's default timeout, only the broker's response ends the wait for a disk that hangs.
        let builder = self
            .workload
            .builder("writer", id)
            .set("request.timeout.ms", "30000")
            .set("delivery.timeout.ms", "60000");
        let builder = if topic == ALONE.name {
            builder.set("acks", "1").set("enable.idempotence", "false")
        } else {
            builder
        };
        let producer = producer_of(&builder.build().expect("the settings hold"));
        let now_ms = || turmoil::sim_elapsed().unwrap().as_millis() as u64;
        for number in (0_u64..).take_while(|_| self.workload.phase.get() == Phase::Faults) {
            let (record, sent_ms) =
                (Record { partition: Some(index), ..Record::to(topic) }, now_ms());
            let delivery = producer
                .send(record.key((number % 5).to_string()).value(number.to_string()))
                .await
                .unwrap();
            let offset = delivery.await.unwrap().offset.unwrap();
            let acknowledged = Acknowledged { number, offset, sent_ms, acknowledged_ms: now_ms() };
            self.acknowledged.borrow_mut().entry((topic, index)).or_default().push(acknowledged);
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Each acknowledged record is at its offset.
    async fn check(&self, topic: Topic) {
        let mut consumer = self.workload.client("checker", 1).consumer().unwrap();
        topic.assign_all(&mut consumer);
        let (mut read, begun) = (BTreeMap::new(), Instant::now());
        for index in 0..topic.partitions {
            let all = self.acknowledged.borrow()[&(topic.name, index)].clone();
            for sent in all {
                while !read.contains_key(&(index, sent.offset)) && begun.elapsed() < SETTLE_MAX {
                    for record in consumer.poll(Duration::from_millis(500)).await.unwrap() {
                        read.insert(
                            (record.partition.partition, record.offset.0),
                            record.value.unwrap(),
                        );
                    }
                }
                let is_there = read
                    .get(&(index, sent.offset))
                    .is_some_and(|it| *it == sent.number.to_string());
                assert!(is_there, "{}-{index}: {sent:?} is lost", topic.name);
            }
        }
    }
}
