//! Backups of a broker in this process, in a store in memory.
#![allow(clippy::unwrap_used)]

mod erasures;
mod holds;
mod imports;
mod interruptions;
mod logs;
mod mirrors;
mod owners;
mod pairs;
mod parts;
mod released;
mod restores;
mod shrinks;
mod stores;
mod targets;
mod times;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_bucket::MemoryBucket;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, ResourceType};
use kalda_client::{
    Acknowledge, Admin, CommittedOffset, OffsetSpec, Producer, Record, Seek, TopicPartition,
};
use kalda_inspect::queue;
use kalda_moves::{Error, Key, Point, Repository, RestoreOptions, Restored, SaveOptions, Summary};
use kalda_testing::Broker;

/// Offset, timestamp, key, value and headers.
type Read = (i64, i64, Option<Bytes>, Option<Bytes>, Vec<(Bytes, Option<Bytes>)>);

/// Each piece is an object, and the progress is saved often, so that a small backup has many steps.
const SMALL: SaveOptions = SaveOptions { is_full: false, pack_bytes: 1, packs_per_progress: 2 };

/// A broker and a topic with these settings compact at once.
const CLEANER: &[(&str, &str)] = &[("log.cleaner.backoff.ms", "20")];
const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "300");
const ALWAYS_DIRTY: (&str, &str) = ("min.cleanable.dirty.ratio", "0");

struct Cluster {
    broker: Broker,
    admin: Admin,
}

impl Cluster {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let broker = Broker::start_with(settings).await;
        Self { admin: broker.client().build().unwrap().admin(), broker }
    }

    async fn create(&self, topic: &str, partitions: i32, settings: &[(&str, &str)]) {
        let configs =
            settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let topic = NewTopic { configs, ..NewTopic::new(topic, partitions) };
        self.admin.create_topic(&topic, false).await.unwrap();
    }

    fn producer(&self) -> Producer {
        self.broker.client().build().unwrap().producer().unwrap()
    }

    /// A producer whose first transaction has begun.
    async fn transaction(&self, id: &str) -> Producer {
        let producer =
            self.broker.client().set("transactional.id", id).build().unwrap().producer().unwrap();
        producer.init_transactions().await.unwrap();
        producer.begin_transaction().unwrap();
        producer
    }

    async fn offset(&self, topic: &str, spec: OffsetSpec) -> i64 {
        let listed = self.admin.list_offsets(&[(first(topic), spec)].into()).await.unwrap();
        listed[&first(topic)].as_ref().unwrap().offset.unwrap().0
    }

    /// The committed records of the first partition. It fails if a transaction is open.
    async fn read(&self, topic: &str) -> Vec<Read> {
        let client = self
            .broker
            .client()
            .set("isolation.level", "read_committed")
            .set("fetch.max.wait.ms", "10");
        let mut consumer = client.build().unwrap().consumer().unwrap();
        let (start, end) = (
            self.offset(topic, OffsetSpec::Earliest).await,
            self.offset(topic, OffsetSpec::Latest).await,
        );
        consumer.assign([first(topic)]);
        consumer.seek(&first(topic), Seek::Offset(start)).unwrap();
        let mut read = Vec::new();
        let reading = async {
            while consumer.position(&first(topic)).is_none_or(|position| position.0 < end) {
                let records = consumer.poll(Duration::from_millis(20)).await.unwrap().into_iter();
                read.extend(
                    records.map(|it| (it.offset.0, it.timestamp, it.key, it.value, it.headers)),
                );
            }
        };
        tokio::time::timeout(Duration::from_secs(30), reading).await.expect("the end can be read");
        read
    }

    async fn values(&self, topic: &str) -> String {
        let values = self.read(topic).await.into_iter().map(|it| it.3.unwrap_or_default());
        values.map(|value| String::from_utf8(value.to_vec()).unwrap()).collect::<Vec<_>>().join(" ")
    }

    async fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = [(first(topic), CommittedOffset::at(offset))].into();
        self.admin.alter_group_offsets(group, &offsets).await.unwrap();
    }

    /// Lets a new share group begin at the end of a topic, and leave without a record.
    async fn start_share_group(&self, group: &str, topic: &str) {
        let client = self.broker.client().set("group.id", group).build().unwrap();
        let mut consumer = client.share_consumer([topic]).unwrap();
        let polling = async {
            loop {
                assert!(consumer.poll(Duration::from_millis(100)).await.unwrap().is_empty());
                let starts = self.admin.list_share_group_starts(group).await.unwrap_or_default();
                if starts.iter().any(|it| it.start_offset.is_some()) {
                    break;
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(60), polling).await.expect("the group begins");
        consumer.close().await.unwrap();
        let shown = self.admin.list_share_group_offsets(group).await.unwrap();
        assert_eq!(shown[0].start_offset, None, "Kafka shows no offset for such a group");
    }

    /// Lets the queue `g` reject, release and accept the three records of `t`. A released record waits for an hour.
    async fn work_queue(&self) {
        self.admin.alter_share_group_offsets("g", &[(first("t"), 0)].into()).await.unwrap();
        let group = ConfigResource { kind: ResourceType::Group, name: "g".to_owned() };
        let pauses = ConfigChange {
            name: "kalda.share.retry.pauses".to_owned(),
            value: Some("1h".to_owned()),
            op: AlterOp::Set,
        };
        self.admin.alter_configs(&group, &[pauses]).await.unwrap();
        self.work("t", &[Acknowledge::Reject, Acknowledge::Release, Acknowledge::Accept]).await;
    }

    /// Gives each verdict to one record. Returns their offsets.
    async fn work(&self, topic: &str, verdicts: &[Acknowledge]) -> Vec<i64> {
        let client =
            self.broker.client().set("group.id", "g").set("share.acknowledgement.mode", "explicit");
        let (mut consumer, mut offsets) =
            (client.build().unwrap().share_consumer([topic]).unwrap(), Vec::new());
        while offsets.len() < verdicts.len() {
            let polled = consumer.poll(Duration::from_secs(60)).await.unwrap();
            assert!(!polled.is_empty(), "{offsets:?}");
            for shared in polled {
                consumer.acknowledge(&shared.record, verdicts[offsets.len()]).unwrap();
                offsets.push(shared.record.offset.0);
            }
        }
        consumer.commit().await.unwrap();
        consumer.close().await.unwrap();
        offsets
    }

    /// After [`Self::work_queue`] in the original: the first record is failed, the second waits, and the third is done.
    async fn check_queue(&self, topic: &str) {
        let (at, patience) = (first(topic), Duration::from_secs(60));
        let failed = queue::ask(&self.admin, "g", &at, queue::Step::List, patience).await.unwrap();
        assert_eq!(
            Vec::from_iter(failed.all().map(|mark| (mark.first, mark.last, mark.deliveries))),
            [(0, 0, 1)]
        );
        write(&self.producer(), topic, "d").await;
        assert_eq!(self.work(topic, &[Acknowledge::Accept]).await, [3]);
        queue::ask(&self.admin, "g", &at, queue::Step::Retry(vec![(0, 0)]), patience)
            .await
            .unwrap();
        assert_eq!(self.work(topic, &[Acknowledge::Accept]).await, [0]);
        let offsets = self.admin.list_share_group_offsets("g").await.unwrap();
        let found = offsets.iter().find(|offset| offset.partition == at).unwrap();
        assert_eq!((found.start_offset, found.lag), (Some(1), Some(1)));
    }

    async fn committed(&self, group: &str, topic: &str) -> Option<i64> {
        self.admin.list_group_offsets(group).await.unwrap().get(&first(topic)).map(|it| it.offset)
    }

    async fn save(&self, bucket: &MemoryBucket) -> Result<Summary, Error> {
        kalda_moves::save(&self.admin, &repository(bucket), SMALL, &drop).await
    }

    async fn restore(
        &self,
        bucket: &MemoryBucket,
        options: &RestoreOptions<'_>,
    ) -> Result<Restored, Error> {
        kalda_moves::restore(&self.admin, &repository(bucket), options, &drop).await
    }

    /// A time after all that has happened, and before all that will. Files have a clock that lags by a tick.
    async fn now_ms(&self) -> i64 {
        let now_ms = || kalda_env::Clock::wall_ms(&kalda_env::SystemClock::new()).0;
        let (time_ms, file) = (now_ms() + 1, self.broker.directory().join("clock"));
        until(async || {
            std::fs::write(&file, "tick").unwrap();
            kalda_env::Disk::modified_ms(&kalda_env::FsDisk, &file).unwrap() > time_ms
        })
        .await;
        time_ms
    }

    async fn alter(&self, resource: &ConfigResource, name: &str, value: Option<&str>) {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        let change = ConfigChange { name: name.into(), value: value.map(Into::into), op };
        self.admin.alter_configs(resource, &[change]).await.unwrap();
    }

    /// Restores the topic `t` under another name.
    async fn restore_as(
        &self,
        bucket: &MemoryBucket,
        point: Point,
        name: &str,
    ) -> Result<Restored, Error> {
        let renames = BTreeMap::from([("t".to_owned(), name.to_owned())]);
        let options = RestoreOptions {
            point,
            filter: Some(&|name| name == "t"),
            renames,
            ..Default::default()
        };
        self.restore(bucket, &options).await
    }
}

fn repository(bucket: &MemoryBucket) -> Repository {
    let key = Key::new(&[b'k'; 32]).unwrap();
    Repository::new(Arc::new(bucket.clone()), Some(key)).with_retry_time(Duration::ZERO)
}

/// Repeats a look at the broker, which has no event for its background work.
async fn until(is_so: impl AsyncFn() -> bool) {
    let looking = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), looking).await.expect("the broker does its work");
}

async fn numbers(bucket: &MemoryBucket) -> Vec<u64> {
    repository(bucket).list().await.unwrap().iter().map(|it| it.number).collect()
}

/// The partitions that a restore names, with the time that each reaches.
fn reaches(restored: &Restored) -> Vec<(String, Option<i64>)> {
    restored.shortfalls.iter().map(|it| (it.to_string(), it.reach_ms)).collect()
}

fn first(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, 0)
}

fn record(topic: &str, value: &str) -> Record {
    Record::to(topic).partition(0).value(value.to_owned())
}

/// Writes each word to the first partition, as a batch of its own.
async fn write(producer: &Producer, topic: &str, words: &str) {
    for word in words.split(' ') {
        let record = record(topic, word).key(word.to_owned()).header("h", Some(Bytes::from("v")));
        producer.send(record).await.unwrap().await.unwrap();
    }
}
