//! Iceberg tables: what the conversion of Avro costs the broker and its producers, and the files of a day.
//! Also many tables in a slow store.

pub(crate) mod commits;
mod slow_store;

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic};
use kalda_client::{Admin, Client, Record};
use kalda_env::{Rng as _, SeededRng};
use kalda_inspect::schemas::{Format, Schema, Schemas, Style};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::broker::Broker;
use crate::load::paced::{self, Pace};
use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::{Bench, Outcome};
use slow_store::SlowStore;

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "customer", "type": "string"}, {"name": "country", "type": "string"}, {"name": "note", "type": ["null", "string"]},
    {"name": "lines", "type": {"type": "array", "items": {"type": "record", "name": "Line", "fields": [
        {"name": "sku", "type": "string"}, {"name": "count", "type": "int"}, {"name": "price", "type": "double"}]}}}]}"#;
const TOPICS: [&str; 4] = ["a", "b", "c", "d"];
/// More different values than the window of the compression holds.
const ORDERS: u64 = 100_000;
const REGISTRY: &str = "schema.registry.listener=127.0.0.1:0";
/// Enough for a merge in each table.
const COMMITS: usize = 13;
const MIB: f64 = 1024.0 * 1024.0;

struct Scene {
    broker: Broker,
    client: Client,
    runtime: Runtime,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (bytes, commits) = if bench.scale.is_quick { (32 << 20, 144) } else { (256 << 20, 1440) };
    part.note(format!(
        "One node with default settings writes four tables to a directory. Each topic has {} MiB of orders in Avro, with \
         six fields and three lines in about 230 bytes. The producer is that of the part latency at 10,000 records/s. A \
         day is {commits} commits of 100 records.",
        bytes >> 20
    ));
    let directory = tempfile::tempdir()?;
    let scene = Scene::start(bench, directory.path(), &[REGISTRY])?;
    let orders = scene.runtime.block_on(orders(&scene.client))?;
    for topic in TOPICS {
        scene.runtime.block_on(write(
            &scene.client,
            topic,
            &orders,
            0..bytes * ORDERS as usize / orders.iter().map(Vec::len).sum::<usize>(),
        ))?;
    }
    let mut row = |row: fn(String, _) -> Row, name: &str, values: Vec<f64>| {
        part.row(row(name.to_owned(), vec![(KALDA, values.into_iter().collect())]));
    };
    let (resident, seconds) = (scene.broker.resident_mib()?, scene.broker.cpu_seconds()?);
    scene.begin(&TOPICS, "schema", "first")?;
    scene.runtime.block_on(await_tables(&scene.client.admin()))?;
    let seconds = scene.broker.cpu_seconds()? - seconds;
    row(
        Row::rate,
        "MiB of Avro for a second of CPU",
        vec![(bytes * TOPICS.len()) as f64 / MIB / seconds],
    );
    row(
        Row::cost,
        "most resident MiB beyond those without tables",
        vec![scene.broker.peak_mib()? - resident],
    );
    let mut ratios = [Vec::new(), Vec::new()];
    for round in 0..bench.scale.paced_rounds {
        let pace = Pace { rate: 10_000, ..bench.scale.pace };
        let without = scene.p99_ms(&format!("without{round}"), "off", pace)?;
        ratios[0].push(scene.p99_ms(&format!("with{round}"), "bytes", pace)? / without);
        scene.begin(&TOPICS, "schema", &format!("round{round}"))?;
        ratios[1].push(scene.p99_ms(&format!("beside{round}"), "off", pace)? / without);
        scene.begin(&TOPICS, "off", "none")?;
        scene.runtime.block_on(await_tables(&scene.client.admin()))?;
    }
    let [own, backlog] = ratios;
    row(Row::cost, "p99 with a commit each second ÷ p99 without a table", own);
    row(Row::cost, "p99 while a backlog is converted ÷ p99 without a table", backlog);
    let files = scene.runtime.block_on(day(
        &scene.client,
        &orders,
        commits,
        &directory.path().join("data-tables/kalda/day"),
    ))?;
    row(Row::cost, "data files after a day", vec![files as f64]);
    Ok(())
}

pub(crate) fn measure_many(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let count = if bench.scale.is_quick { 32 } else { 500 };
    part.note(format!(
        "One node writes {count} tables to an imitation of S3 that needs {:?} for a request. Each topic gets a record \
         every second. Each table commits {COMMITS} times as soon as it can, merges its files, and expires snapshots \
         after a minute.",
        slow_store::DELAY
    ));
    let (directory, address) = (tempfile::tempdir()?, crate::broker::free_address()?);
    let url = format!("iceberg.store.url=s3://lake?endpoint=http://{address}&anonymous=true");
    let scene = Scene::start(bench, directory.path(), &[&url])?;
    let (listener, store) = (scene.runtime.block_on(TcpListener::bind(address))?, Arc::default());
    scene.runtime.spawn(slow_store::serve(listener, Arc::clone(&store)));
    scene.runtime.block_on(feed(&scene.client, count, &store))?;
    let store = store.lock().expect("nothing panics");
    let pairs = store.tables.values().flat_map(|it| it.times.windows(2));
    let gaps = Vec::from_iter(pairs.map(|it| (it[1] - it[0]).as_secs_f64()));
    let (commits, longest) = (gaps.len() as f64, gaps.iter().copied().fold(0.0, f64::max));
    cost(part, "mean seconds between two commits of a table", gaps.iter().sum::<f64>() / commits);
    cost(part, "most seconds between two commits of a table", longest);
    cost(part, "ms of CPU for a commit", scene.broker.cpu_seconds()? * 1000.0 / commits);
    cost(part, "most resident MiB", scene.broker.peak_mib()?);
    Ok(())
}

fn cost(part: &mut Part, name: &str, value: f64) {
    part.row(Row::cost(name, vec![(KALDA, [value].into_iter().collect())]));
}

/// Writes to `count` topics until each table has its commits.
async fn feed(client: &Client, count: usize, store: &Mutex<SlowStore>) -> Outcome<()> {
    let (admin, producer) = (client.admin(), client.producer()?);
    let topics = Vec::from_iter((0..count).map(|it| format!("t{it}")));
    let settings = [
        ("iceberg.mode", "text"),
        ("iceberg.commit.ms", "1000"),
        ("iceberg.snapshot.retention.ms", "60000"),
    ];
    for topic in &topics {
        admin.create_topic(&NewTopic::new(topic, 1), false).await?;
        set(&admin, topic, &settings).await?;
    }
    // Twice the time that one commit a minute needs.
    for _ in 0..COMMITS * 120 {
        for topic in &topics {
            drop(producer.send(Record::to(topic.as_str()).value("order")).await?);
        }
        sleep(Duration::from_secs(1)).await;
        let store = store.lock().expect("nothing panics");
        if store.tables.values().filter(|it| it.times.len() > COMMITS).count() == count {
            return Ok(());
        }
    }
    Err("some tables do not advance".into())
}

impl Scene {
    fn start(bench: &Bench, directory: &Path, settings: &[&str]) -> Outcome<Self> {
        let broker = bench.kalda.start_with(directory, settings)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let client =
            runtime.block_on(async { Client::builder(&broker.address.to_string()).build() })?;
        Ok(Self { broker, client, runtime })
    }

    /// Gives each topic a table in this namespace.
    fn begin(&self, topics: &[&str], mode: &str, namespace: &str) -> Outcome<()> {
        topics.iter().try_for_each(|topic| {
            let settings = [
                ("iceberg.mode", mode),
                ("iceberg.table", &format!("{namespace}.{topic}")),
                ("iceberg.commit.ms", "1000"),
            ];
            self.runtime.block_on(set(&self.client.admin(), topic, &settings))
        })
    }

    fn p99_ms(&self, topic: &str, mode: &str, pace: Pace) -> Outcome<f64> {
        self.runtime.block_on(self.client.admin().create_topic(&NewTopic::new(topic, 1), false))?;
        self.begin(&[topic], mode, "paced")?;
        let run = paced::run(self.broker.address, topic, pace)?;
        self.begin(&[topic], "off", "paced")?;
        Ok(run.percentile_ms(0.99))
    }
}

async fn orders(client: &Client) -> Outcome<Vec<Vec<u8>>> {
    let registered =
        Schemas::send(client, "POST", "/subjects/Order/versions", Some(&json!({"schema": SCHEMA})))
            .await?;
    let id = u32::try_from(registered["id"].as_u64().ok_or("the registry returns no id")?)?;
    let (schema, rng) = (Schema::parse(Format::Avro, SCHEMA, &[])?, SeededRng::new(1));
    let order = |number: u64| {
        let line = |_| json!({"sku": format!("sku-{:06}", rng.below(5000)), "count": rng.below(5), "price": rng.below(9999) as f64 / 100.0});
        let words = Vec::from_iter((0..14).map(|_| format!("word{}", rng.below(2000))));
        let (customer, country) = (
            format!("{:016x}", rng.below(u64::MAX)),
            ["DE", "US", "BR", "JP"][rng.below(4) as usize],
        );
        let lines = [0, 1, 2].map(line);
        let order = json!({"id": number, "at": 1_700_000_000_000 + number * 7, "customer": customer, "country": country, "note": words.join(" "), "lines": lines});
        let mut value = [&[0][..], &id.to_be_bytes()].concat();
        schema.encode(&order.to_string(), Style::Standard, &mut value)?;
        Ok(value)
    };
    (0..ORDERS).map(order).collect()
}

async fn write(
    client: &Client,
    topic: &str,
    orders: &[Vec<u8>],
    keys: impl Iterator<Item = usize>,
) -> Outcome<()> {
    let (producer, mut last) = (client.producer()?, None);
    for (number, order) in keys.zip(orders.iter().cycle()) {
        last = Some(
            producer.send(Record::to(topic).key(number.to_string()).value(order.clone())).await?,
        );
    }
    producer.flush().await?;
    last.ok_or("no records")?.await?;
    Ok(())
}

async fn set(admin: &Admin, topic: &str, settings: &[(&str, &str)]) -> Outcome<()> {
    let change = |(name, value): &(&str, &str)| ConfigChange {
        name: (*name).into(),
        value: Some((*value).into()),
        op: AlterOp::Set,
    };
    Ok(admin
        .alter_configs(&ConfigResource::topic(topic), &Vec::from_iter(settings.iter().map(change)))
        .await?)
}

async fn await_tables(admin: &Admin) -> Outcome<()> {
    loop {
        let jobs = kalda_moves::jobs::list(admin).await?.jobs;
        match jobs.into_iter().find(|it| !it.detail.starts_with("has all")) {
            Some(job) if job.detail.starts_with("paused") => return Err(job.detail.into()),
            Some(_) => sleep(Duration::from_millis(100)).await,
            None => return Ok(()),
        }
    }
}

/// The number of data files that are left when the last snapshot has expired.
async fn day(client: &Client, orders: &[Vec<u8>], commits: usize, table: &Path) -> Outcome<usize> {
    let version =
        || fs::read_to_string(table.join("metadata/version-hint.text")).unwrap_or_default();
    let settings = [("iceberg.mode", "schema"), ("iceberg.commit.ms", "100")];
    for commit in 0..commits {
        let before = version();
        write(client, "day", &orders[commit * 100 % orders.len()..], 0..100).await?;
        if commit == 0 {
            set(&client.admin(), "day", &settings).await?;
        }
        while version() == before {
            sleep(Duration::from_millis(5)).await;
        }
    }
    set(&client.admin(), "day", &[("iceberg.snapshot.retention.ms", "1000")]).await?;
    while fs::read_dir(table.join("manifests"))?.count() > 2 {
        sleep(Duration::from_millis(100)).await;
    }
    await_tables(&client.admin()).await?;
    Ok(fs::read_dir(table.join("data"))?.count())
}
