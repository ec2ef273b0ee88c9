//! A topic is halved again and again, while a producer writes keys, one group runs and one is stopped.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kalda_client::producer::partition_of_key;
use kalda_client::{Admin, CommittedOffset, Record, TopicPartition};
use kalda_moves::shrink::{Shrink, ShrinkOptions};
use tokio::time::{sleep, timeout};

use super::{Moves, create, number, read_all, run_clusters, soon};
use crate::Options;
use crate::chance::Chance;
use crate::disk::View;
use crate::lines::producer_of;
use crate::machine::{DATA, Machine};
use crate::shape::Shape;
use crate::workload::{Phase, Workload};

const TOPIC: &str = "keys";
const PARTITIONS: i32 = 16;
const KEYS: u64 = 40;

struct Shrinks {
    workload: Rc<Workload>,
    moves: Rc<Cell<Moves>>,
    sent: Cell<u64>,
    acknowledged: RefCell<BTreeSet<u64>>,
    /// What the running group has read.
    read: RefCell<BTreeSet<u64>>,
}

/// Runs shrinks with a seed.
///
/// # Panics
/// A record is lost, doubled or out of order, a group does not continue, or the replicas differ.
#[must_use]
pub fn run_shrinks(options: Options) -> Moves {
    let moves = Rc::new(Cell::default());
    run_clusters(options, &[Shape::of(options.seed)], compare_replicas, |mut workloads| {
        let (sent, acknowledged, read) = Default::default();
        let (workload, moves) = (workloads.remove(0), Rc::clone(&moves));
        Rc::new(Shrinks { workload, moves, sent, acknowledged, read }).run()
    });
    moves.get()
}

impl Shrinks {
    async fn run(self: Rc<Self>) {
        let (workload, client) = (&self.workload, self.workload.client("checker", 1));
        let admin = client.admin();
        create(&client, TOPIC, PARTITIONS).await;
        let producer = producer_of(&client);
        for _ in 0..10 {
            self.write(&producer, 20).await;
        }
        // Both groups have read the first half of each partition.
        let (mut consumed, mut offsets) = (BTreeSet::new(), BTreeMap::new());
        for (index, records) in read_all(&client, TOPIC).await {
            let half = &records[..records.len() / 2];
            consumed.extend(half.iter().map(number));
            offsets
                .insert(TopicPartition::new(TOPIC, index), CommittedOffset::at(half.len() as i64));
        }
        for group in ["stopped", "running"] {
            soon("a commit", async || admin.alter_group_offsets(group, &offsets).await).await;
        }
        self.read.borrow_mut().extend(&consumed);
        workload.phase.set(Phase::Faults);
        let writer = tokio::task::spawn_local(Rc::clone(&self).keep_writing());
        tokio::task::spawn_local(Rc::clone(&self).keep_reading());
        self.keep_shrinking().await;
        writer.await.unwrap();
        assert!(self.write(&producer_of(&client), KEYS).await, "the shrunk topic refuses records");
        self.check(&consumed).await;
        self.count(|it| it.acknowledged = self.acknowledged.borrow().len() as u64);
        workload.phase.set(Phase::Done);
    }

    async fn keep_shrinking(&self) {
        let (workload, chance) = (&self.workload, Chance::of(self.workload.seed, 11_000_000));
        let mut attempt = 0;
        while workload.phase.get() == Phase::Faults {
            sleep(Duration::from_millis(chance.between(100, 2000))).await;
            attempt += 1;
            let admin = workload.client("shrink", 100 + attempt).admin();
            let life_ms = if chance.percent(35) { chance.between(1000, 4000) } else { 25_000 };
            let outcome = timeout(Duration::from_millis(life_ms), halve(&admin, attempt, 2)).await;
            workload.trace.log(&format!("shrink {attempt}: {outcome:?}"));
            self.count(|it| match outcome {
                Ok(Ok(is_done)) => it.done += u64::from(is_done),
                Ok(Err(_)) => it.failed += 1,
                Err(_) => it.killed += 1,
            });
        }
        let (admin, attempt) = (workload.client("shrink", 100).admin(), Cell::new(attempt));
        soon("the last shrink", async || {
            halve(&admin, attempt.replace(attempt.get() + 1) + 1, 1).await
        })
        .await;
    }

    async fn keep_writing(self: Rc<Self>) {
        let (chance, client) =
            (Chance::of(self.workload.seed, 12_000_000), self.workload.client("writer", 10));
        let mut producer = producer_of(&client);
        while self.workload.phase.get() == Phase::Faults {
            if !self.write(&producer, chance.between(1, 5)).await {
                producer = producer_of(&client);
            }
            sleep(Duration::from_millis(chance.between(2, 200))).await;
        }
    }

    /// Returns whether all records were acknowledged.
    async fn write(&self, producer: &kalda_client::Producer, count: u64) -> bool {
        let (mut deliveries, mut is_whole) = (Vec::new(), true);
        for _ in 0..count {
            let number = self.sent.replace(self.sent.get() + 1);
            let record = Record::to(TOPIC).key(key_of(number)).value(number.to_string());
            deliveries.push((number, producer.send(record).await));
        }
        for (number, delivery) in deliveries {
            match async { delivery?.await }.await {
                Ok(_) => drop(self.acknowledged.borrow_mut().insert(number)),
                Err(_) => is_whole = false,
            }
        }
        is_whole
    }

    async fn keep_reading(self: Rc<Self>) {
        // With a wrong position, this consumer skips records.
        let builder = self.workload.builder("member", 50).set("group.id", "running");
        let builder =
            builder.set("auto.offset.reset", "latest").set("auto.commit.interval.ms", "300");
        let builder = match self.workload.seed % 2 {
            0 => builder.set("group.protocol", "consumer"),
            _ => builder.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "1000"),
        };
        let client = builder.build().expect("the settings hold");
        loop {
            let mut consumer =
                client.group_consumer([TOPIC.to_owned()]).expect("the settings hold");
            while let Ok(records) = consumer.poll(Duration::from_millis(200)).await {
                self.read.borrow_mut().extend(records.iter().map(number));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn check(&self, consumed: &BTreeSet<u64>) {
        let client = self.workload.client("checker", 2);
        let (admin, all) = (client.admin(), read_all(&client, TOPIC).await);
        let offsets = soon("offsets", async || admin.list_group_offsets("stopped").await).await;
        assert_eq!(offsets.len(), all.len(), "{offsets:?}");
        let (mut found, mut newest) = (BTreeSet::new(), BTreeMap::new());
        for (index, record) in
            all.iter().flat_map(|(index, it)| it.iter().map(move |it| (*index, it)))
        {
            let number = number(record);
            assert!(found.insert(number), "{number} is doubled");
            assert_eq!(partition_of_key(key_of(number).as_bytes(), all.len() as i32), index);
            if self.acknowledged.borrow().contains(&number) {
                assert!(
                    newest.insert(number % KEYS, number) < Some(number),
                    "{number} is out of order"
                );
            }
            let is_behind_group = record.offset.0 < offsets[&record.partition].offset;
            assert_eq!(
                is_behind_group,
                consumed.contains(&number),
                "the stopped group and {number}"
            );
        }
        let lost = Vec::from_iter(self.acknowledged.borrow().difference(&found).copied());
        assert!(lost.is_empty(), "these records are lost: {lost:?}");
        soon("the running group", async || {
            let skipped = Vec::from_iter(found.difference(&self.read.borrow()).copied());
            if skipped.is_empty() { Ok(()) } else { Err(format!("it has skipped {skipped:?}")) }
        })
        .await;
        soon("the staging topics", async || match admin.list_topics().await {
            Ok(topics) if !topics.iter().any(|it| it.name.starts_with("__shrink")) => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }

    fn count(&self, change: impl FnOnce(&mut Moves)) {
        let mut moves = self.moves.get();
        change(&mut moves);
        self.moves.set(moves);
    }
}

/// Returns false if the topic has only `fewest` partitions.
async fn halve(admin: &Admin, attempt: u64, fewest: i32) -> Result<bool, kalda_moves::Error> {
    let count = admin.partition_counts(&[TOPIC.to_owned()]).await?.remove(TOPIC);
    let count = count.expect("the topic exists at all times");
    if count <= fewest {
        return Ok(false);
    }
    let options = ShrinkOptions {
        topic: TOPIC.to_owned(),
        partitions: count / 2,
        partitioner: None,
        // A fault can take the members out of the running group.
        allows_repeats: true,
        allows_producers: true,
        timeout: Duration::from_secs(10),
        pause: Duration::from_secs(4),
        attempt: attempt as i64,
    };
    Shrink::prepare(admin, options).await?.run(&drop).await.map(|_| true)
}

fn key_of(number: u64) -> String {
    format!("key-{}", number % KEYS)
}

/// Every replica has the same records in its log, under the name of the topic.
fn compare_replicas(machines: &[Machine]) {
    let image = machines.iter().find_map(Machine::image).expect("the nodes run");
    let topic = image.topics.by_name(TOPIC).expect("it exists");
    let first = topic.shrunk.as_ref().expect("it is shrunk").first_offset;
    let from_first = |_, bytes: &[u8]| {
        let batches = kalda_records::BatchIter::new(bytes).map(|it| it.expect("it is whole"));
        Vec::from_iter(batches.map(|it| (it.base_offset().0, it.crc())).filter(|it| it.0 >= first))
    };
    for (index, partition) in &topic.partitions {
        let replicas = machines
            .iter()
            .filter(|it| partition.replicas.iter().any(|id| id.0 == it.place.number));
        let dir = format!("{DATA}/{TOPIC}-{index}");
        let logs = BTreeSet::from_iter(
            replicas.map(|it| it.machine_disk.with_log(&dir, View::Now, from_first)),
        );
        assert!(logs.len() == 1 && !logs.contains(&None), "the replicas of {dir} differ");
    }
}
