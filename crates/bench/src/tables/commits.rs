//! What a commit of changed keys costs in a table with the latest rows, at two sizes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Client, Producer, Record, TopicPartition};
use kalda_env::{Rng as _, SeededRng};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{MIB, Scene, await_tables, cost, set};
use crate::report::Part;
use crate::{Bench, Outcome};

const TOPIC: &str = "state";
const CHANGES: u64 = 10_000;
const SETTINGS: [(&str, &str); 4] = [
    ("iceberg.mode", "text"),
    ("iceberg.rows", "latest"),
    ("iceberg.commit.ms", "200"),
    ("iceberg.snapshot.retention.ms", "60000"),
];

/// Writes random values, and knows where the log ends.
struct Source<'a> {
    directory: &'a Path,
    rng: SeededRng,
    end: i64,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (sizes, commits) = match bench.scale.is_quick {
        true => ([30_000, 300_000], 3),
        false => ([5_000_000, 50_000_000], 60),
    };
    part.note(format!(
        "A table with iceberg.rows=latest has values of 40 bytes, in a directory. After an eighth of the keys has changed, \
         the node starts again. Then each of {commits} commits changes {CHANGES} random keys. The figures are the mean for \
         the whole node, with the merges and rewrites of files."
    ));
    let mut spent = Vec::new();
    for keys in sizes {
        let directory = tempfile::tempdir()?;
        let mut source = Source { directory: directory.path(), rng: SeededRng::new(keys), end: 0 };
        let scene = Scene::start(bench, source.directory, &[])?;
        scene.runtime.block_on(source.fill(&scene.client, keys))?;
        scene.broker.stop()?;

        let begun = Instant::now();
        let scene = Scene::start(bench, source.directory, &[])?;
        let producer = scene.runtime.block_on(async { scene.client.producer() })?;
        scene.runtime.block_on(source.change(&producer, keys, CHANGES))?;
        cost(
            part,
            &format!("{keys} keys: seconds from the start to a commit"),
            begun.elapsed().as_secs_f64(),
        );
        // The first commit of a writer also expires snapshots.
        scene.runtime.block_on(await_tables(&scene.client.admin()))?;
        let figures = || -> Outcome<[f64; 2]> {
            Ok([scene.broker.cpu_seconds()? * 1000.0, scene.broker.read_bytes()? / MIB])
        };
        let before = figures()?;
        for _ in 0..commits {
            scene.runtime.block_on(source.change(&producer, keys, CHANGES))?;
        }
        let after = figures()?;
        let [cpu_ms, read_mib] = [0, 1].map(|at| (after[at] - before[at]) / f64::from(commits));
        cost(part, &format!("{keys} keys: ms of CPU for a commit"), cpu_ms);
        cost(part, &format!("{keys} keys: MiB read for a commit"), read_mib);
        cost(part, &format!("{keys} keys: most resident MiB"), scene.broker.peak_mib()?);
        spent.push([cpu_ms, read_mib]);
    }
    for (at, name) in ["CPU", "bytes read"].into_iter().enumerate() {
        cost(part, &format!("{name} for a commit, large ÷ small"), spent[1][at] / spent[0][at]);
    }
    Ok(())
}

impl Source<'_> {
    /// Leaves a table with as many deleted rows as it has in the long run.
    async fn fill(&mut self, client: &Client, keys: u64) -> Outcome<()> {
        let (admin, producer) = (client.admin(), client.producer()?);
        admin.create_topic(&NewTopic::new(TOPIC, 1), false).await?;
        set(&admin, TOPIC, &SETTINGS).await?;
        self.write(&producer, 0..keys).await?;
        // Files then differ in their share of deleted rows.
        for _ in 0..10 {
            self.change(&producer, keys, keys / 80).await?;
        }
        admin.delete_records(&TopicPartition::new(TOPIC, 0), self.end).await?;
        Ok(())
    }

    async fn change(&mut self, producer: &Producer, keys: u64, count: u64) -> Outcome<()> {
        let chosen = Vec::from_iter((0..count).map(|_| self.rng.below(keys)));
        self.write(producer, chosen.into_iter()).await
    }

    /// Returns when the table has the records.
    async fn write(&mut self, producer: &Producer, keys: impl Iterator<Item = u64>) -> Outcome<()> {
        let mut last = None;
        for key in keys {
            let value = format!(
                r#"{{"cents":{:05},"card":"{:016x}"}}"#,
                key % 9973,
                self.rng.below(u64::MAX)
            );
            last = Some(producer.send(Record::to(TOPIC).key(key.to_string()).value(value)).await?);
            self.end += 1;
        }
        producer.flush().await?;
        last.ok_or("no records")?.await?;
        let mut seen = (self.position(), Instant::now());
        while seen.0 < Some(self.end) {
            sleep(Duration::from_millis(10)).await;
            match self.position() {
                position if position > seen.0 => seen = (position, Instant::now()),
                _ if seen.1.elapsed().as_secs() > 600 => {
                    return Err("the table does not advance".into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The next offset of the table. Reading it costs the broker nothing.
    fn position(&self) -> Option<i64> {
        let folder = self.directory.join("data-tables/kalda").join(TOPIC).join("metadata");
        let number = fs::read_to_string(folder.join("version-hint.text")).ok()?;
        let file = fs::read(folder.join(format!("v{number}.metadata.json"))).ok()?;
        let metadata: Value = serde_json::from_slice(&file).ok()?;
        let positions = metadata["properties"]["kalda.shaped-positions"].as_str()?;
        serde_json::from_str::<Value>(positions).ok()?["0"]["next"].as_i64()
    }
}
