//! Tables of a broker in this process, in a store in memory. `conformance/tests/test_tables.py` reads tables with other programs.
#![allow(clippy::unwrap_used)]

mod catalog;
mod columns;
mod damage;
mod erasures;
mod faults;
mod identities;
mod index;
mod latest;
mod logs;
mod rebuilds;
mod sources;
mod stores;
mod upkeep;

use std::sync::Arc;

use kalda_bucket::{Bucket as _, MemoryBucket};
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic};
use kalda_client::{Admin, Environment, Producer, Record, TopicPartition};
use kalda_env::{ManualClock, SeededRng};
use kalda_extensions::calls::copies::Query;
use kalda_extensions::tables::{Envelope, Errors, Mode, Name, Rows, Settings};
use kalda_iceberg::{Error, Progress, Warehouse, Wish, Writer};
use kalda_testing::Broker;
use serde_json::{Value, json};

const HOUR_MS: i64 = 3_600_000;

/// The topic `t` with two partitions, and a store.
struct Scene {
    broker: Broker,
    admin: Admin,
    producer: Producer,
    bucket: MemoryBucket,
    clock: Arc<ManualClock>,
    rng: Arc<SeededRng>,
    wish: Wish,
}

impl Scene {
    async fn new() -> Self {
        let broker = Broker::start_with(&[
            ("schema.registry.listener", "127.0.0.1:0"),
            ("log.cleaner.backoff.ms", "20"),
            ("log.retention.ms", "-1"),
        ])
        .await;
        let client = broker.client().build().unwrap();
        let (admin, producer) = (client.admin(), client.producer().unwrap());
        let wish = create(&admin).await;
        Self {
            broker,
            admin,
            producer,
            bucket: MemoryBucket::new(),
            clock: Arc::new(ManualClock::at(HOUR_MS)),
            rng: Arc::new(SeededRng::new(0)),
            wish,
        }
    }

    fn warehouse(&self) -> Warehouse {
        let environment = Environment {
            clock: self.clock.clone(),
            rng: self.rng.clone(),
            ..Environment::default()
        };
        Warehouse::new(Arc::new(self.bucket.clone()), "s3://lake/of", None, environment)
    }

    fn writer(&self) -> Writer {
        Writer::new(self.broker.client()).unwrap()
    }

    /// The turn of a writer that has just started.
    async fn turn(&self) -> Result<Progress, Error> {
        self.writer().turn(&self.warehouse(), &self.wish).await
    }

    async fn pause(&self) -> String {
        match self.turn().await {
            Err(Error::Paused(why)) => why,
            other => panic!("the table does not pause: {other:?}"),
        }
    }

    async fn write(&self, partition: i32, keys: &str) {
        write(&self.producer, partition, keys).await;
    }

    /// The keys of the rows, in the order of their partitions and offsets.
    async fn keys(&self) -> String {
        let mut rows = Vec::new();
        let add = |row: kalda_iceberg::Row<'_>| {
            rows.push((row.place, String::from_utf8(row.key.unwrap().to_vec()).unwrap()))
        };
        self.warehouse().rows(&self.wish.settings.name, add).await.unwrap();
        rows.sort();
        Vec::from_iter(rows.into_iter().map(|it| it.1)).join(" ")
    }

    async fn send(&self, record: Record) {
        self.producer.send(record).await.unwrap().await.unwrap();
    }

    async fn set(&self, settings: &[(&str, &str)]) {
        let changes = Vec::from_iter(settings.iter().map(|&(name, value)| ConfigChange {
            name: name.into(),
            value: Some(value.into()),
            op: AlterOp::Set,
        }));
        self.admin.alter_configs(&ConfigResource::topic("t"), &changes).await.unwrap();
    }

    /// Whether the cleaner has worked on partition 0.
    async fn is_compacted(&self) -> bool {
        let node = self.admin.nodes().await.unwrap()[0].id;
        let ends = self.admin.query_kalda(node, &Query::Compacted("t".into()).text()).await;
        serde_json::from_str::<Value>(&ends.unwrap()).unwrap()["0"].as_i64() > Some(0)
    }

    /// The key and the content of the newest version.
    fn metadata(&self) -> (String, Value) {
        let key =
            self.objects(".json").into_iter().max_by_key(|it| (it.len(), it.clone())).unwrap();
        let content = serde_json::from_slice(&self.bucket.objects()[&key]).unwrap();
        (key, content)
    }

    /// As another program or an earlier release would.
    async fn change_metadata(&self, change: impl FnOnce(&mut Value)) {
        let (key, mut content) = self.metadata();
        change(&mut content);
        self.bucket.put(&key, content.to_string().into()).await.unwrap();
    }

    fn objects(&self, end: &str) -> Vec<String> {
        self.bucket.objects().into_keys().filter(|it| it.ends_with(end)).collect()
    }

    /// Continues with a copy of this store.
    async fn copy(&mut self, store: &MemoryBucket) {
        self.bucket = MemoryBucket::new();
        for (key, content) in store.objects() {
            self.bucket.put(&key, content).await.unwrap();
        }
    }
}

async fn create(admin: &Admin) -> Wish {
    admin.create_topic(&NewTopic::new("t", 2), false).await.unwrap();
    let id = admin.describe_topic(&"t".into(), 10).await.unwrap().id.to_string();
    let name = Name::parse("t").unwrap();
    let settings = Settings {
        mode: Mode::Text,
        name,
        commit_ms: 60_000,
        errors: Errors::Keep,
        retention_ms: HOUR_MS,
        row_retention_ms: None,
        rows: Rows::All,
        envelope: Envelope::None,
        rebuild: None,
    };
    Wish {
        topic: "t".into(),
        topic_id: id.clone(),
        source: "t".into(),
        source_id: id,
        settings,
        locations: Vec::new(),
        hides_updates: false,
    }
}

/// Each record has its key as its value, too.
async fn write(producer: &Producer, partition: i32, keys: &str) {
    let mut sent = Vec::new();
    for key in keys.split(' ') {
        let record = Record::to("t").partition(partition).key(key.to_owned()).value(key.to_owned());
        sent.push(producer.send(record).await.unwrap());
    }
    producer.flush().await.unwrap();
    for delivery in sent {
        delivery.await.unwrap();
    }
}
