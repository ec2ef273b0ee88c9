//! Searches, views, tables, the tools, compaction and the registry, each beside the best tool for its job.

mod events;

use std::cell::Cell;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kalda_client::{Environment, http};
use serde_json::json;
use tokio::runtime::Runtime;

use crate::broker::free_address;
use crate::report::{Part, Row};
use crate::rounds::Rounds;
use crate::subjects::{KALDA, Subject, System};
use crate::{Bench, Outcome, downloads, figures};

const DUCKDB: &str = "duckdb==2.0.0";
/// Prints the CPU time of a query, without the start of Python.
const QUERY: &str = "import duckdb, sys, time; start = time.process_time(); duckdb.execute(sys.argv[1]).fetchall(); print(time.process_time() - start)";
const MATCH: &str = "$.amount>500";
const POLL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(300);

/// Does a job once, and returns its seconds.
type Job<'a> = &'a dyn Fn() -> Outcome<f64>;

struct Scene<'a> {
    bench: &'a Bench,
    kalda: Subject,
    console: SocketAddr,
    registry: SocketAddr,
    modules: PathBuf,
    runtime: Runtime,
    /// Makes names unique.
    serial: Cell<u32>,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (count, keyed) =
        if bench.scale.is_quick { (30_000, 1_000_000) } else { (300_000, 10_000_000) };
    part.note(format!(
        "{count} events in JSON of 150 to 600 bytes with skewed keys, on one node. A figure is the CPU time of the tool and \
         the broker together, in ms. The peers are {DUCKDB}, which reads a file, kcat, which uses the same broker, and GNU grep."
    ));
    let scene = Scene::start(bench)?;
    events::write(scene.home(), count)?;
    scene.searches(part)?;
    scene.tools(part)?;
    scene.table(part)?;
    scene.versions(part)?;
    if bench.jars.is_some() {
        scene.compaction(part, keyed)?;
    }
    Ok(())
}

impl<'a> Scene<'a> {
    fn start(bench: &'a Bench) -> Outcome<Self> {
        let modules = downloads::once(DUCKDB, |directory| {
            let mut pip = Command::new("python3");
            downloads::succeed(
                pip.args(["-m", "pip", "install", "--upgrade", DUCKDB, "--target"]).arg(directory),
            )
            .map(drop)
        })?;
        let (console, registry) = (free_address()?, free_address()?);
        let listeners =
            [format!("metrics.listener={console}"), format!("schema.registry.listener={registry}")];
        let kalda = Subject::start(
            bench,
            System::Kalda,
            &[&listeners[0], &listeners[1], "log.cleaner.backoff.ms=200"],
        )?;
        Ok(Self {
            bench,
            kalda,
            console,
            registry,
            modules,
            runtime: Runtime::new()?,
            serial: Cell::new(0),
        })
    }

    fn searches(&self, part: &mut Part) -> Outcome<()> {
        self.run("kalda topic create json avro protobuf -p 6")?;
        self.run("kalda produce json -K\\t -l events.tsv")?;
        self.run("kalda produce avro --schema-file event.avsc -l events.jsonl")?;
        self.run("kalda produce protobuf --schema-file event.proto -l events.jsonl")?;
        let scan = || {
            self.duckdb("select count(*) from read_json('events.jsonl', columns={amount: 'double'}) where amount > 500")
        };
        let search = |topic: &str| self.run(&format!("kalda consume {topic} -e --match {MATCH}"));
        self.compare(part, "`consume --match` on JSON, beside DuckDB", &|| search("json"), &scan)?;
        self.run(&format!("kalda topic create view -c view.source=json -c view.filter={MATCH}"))?;
        self.compare(
            part,
            "A view on JSON, beside DuckDB",
            &|| self.run("kalda consume view -e"),
            &scan,
        )?;
        for format in ["Avro", "Protobuf"] {
            let figure = format!("`consume --match` on {format}, beside the same on JSON");
            self.compare(part, &figure, &|| search(&format.to_lowercase()), &|| search("json"))?;
        }
        let url = format!("http://{}/api/topics/json/records?q=no-such-word", self.console);
        let in_console =
            || match self.runtime.block_on(http::get(&*Environment::default().net, &url, None))? {
                page if page.contains("\"complete\"") => Ok(()),
                page => Err(page.into()),
            };
        let grep = || {
            let mut grep = Command::new("grep");
            Ok(grep
                .args(["-ic", "no-such-word", "events.jsonl"])
                .current_dir(self.home())
                .output()
                .map(drop)?)
        };
        let figure = "The console searches for a word, beside `grep -i`, in wall time";
        self.compare(part, figure, &|| wall_seconds(in_console), &|| wall_seconds(grep))
    }

    fn tools(&self, part: &mut Part) -> Outcome<()> {
        let produce = |partitions: u32, line: &str| {
            let topic = self.new_name();
            self.run(&format!("kalda topic create {topic} -p {partitions}"))?;
            let seconds = self.run(&format!("{line} -t {topic}"))?;
            self.run(&format!("kalda topic delete {topic}"))?;
            self.run(&format!("kalda topic purge {topic}")).map(|_| seconds)
        };
        for (what, partitions, options) in [
            ("lines to 100 partitions", 100, "-K\\t -l events.tsv"),
            ("lines to 1,000 partitions", 1_000, "-K\\t -l events.tsv"),
            ("Avro", 6, "--schema-file event.avsc -l events.jsonl"),
            ("Protobuf", 6, "--schema-file event.proto -l events.jsonl"),
            ("`-J`", 6, "-J records.jsonl"),
            ("`--csv`", 6, "--csv events.csv"),
        ] {
            let (ours, theirs) =
                (format!("kalda produce {options}"), "kcat -P -K\\t -l events.tsv");
            let figure = format!("`produce`: {what}, beside kcat with lines");
            self.compare(part, &figure, &|| produce(partitions, &ours), &|| {
                produce(partitions, theirs)
            })?;
        }
        for options in ["json -J", "avro --schema", "protobuf --schema"] {
            let (figure, ours) = (
                format!("`consume {options}`, beside kcat with `-J`"),
                format!("kalda consume {options} -e"),
            );
            self.compare(part, &figure, &|| self.run(&ours), &|| {
                self.run("kcat -C -t json -J -e")
            })?;
        }
        Ok(())
    }

    fn table(&self, part: &mut Part) -> Outcome<()> {
        self.run("kalda schema infer json --register")?;
        let convert = || {
            let (table, before) = (self.new_name(), self.kalda.broker.cpu_seconds()?);
            self.run(&format!("kalda topic alter json -c iceberg.mode=schema -c iceberg.commit.ms=1000 -c iceberg.table={table}"))?;
            let has_all = |line: &str| line.contains(&table) && line.contains("has all");
            until(|| {
                Ok(downloads::succeed(&mut self.command(&self.kalda, "kalda jobs"))?
                    .lines()
                    .any(has_all))
            })?;
            Ok(self.kalda.broker.cpu_seconds()? - before)
        };
        let copy = || {
            self.duckdb(
                "copy (from read_json('events.jsonl')) to 'events.parquet' (compression zstd)",
            )
        };
        self.compare(part, "JSON to an Iceberg table, beside DuckDB to Parquet", &convert, &copy)
    }

    fn versions(&self, part: &mut Part) -> Outcome<()> {
        let register = |subject: &str| -> Outcome<()> {
            let names = (0..100).map(|number| format!("f{number}")).chain([self.new_name()]);
            let fields = Vec::from_iter(
                names
                    .map(|name| json!({"name": name, "type": ["null", "string"], "default": null})),
            );
            let body = json!({"schema": json!({"type": "record", "name": "Event", "fields": fields}).to_string()});
            let url = format!("http://{}/subjects/{subject}/versions", self.registry);
            Ok(self
                .runtime
                .block_on(http::post_json(
                    &*Environment::default().net,
                    &url,
                    None,
                    body.to_string(),
                ))
                .map(drop)?)
        };
        let after = |earlier: u32| {
            let subject = self.new_name();
            (0..earlier).try_for_each(|_| register(&subject))?;
            wall_seconds(|| (0..20).try_for_each(|_| register(&subject)))
        };
        self.compare(
            part,
            "20 versions of a schema after 200, beside those after one, in wall time",
            &|| after(200),
            &|| after(1),
        )
    }

    /// One run for each system, after one that lets Java compile Kafka.
    fn compaction(&self, part: &mut Part, count: u64) -> Outcome<()> {
        events::write_keys(self.home(), count)?;
        let kafka = Subject::start(self.bench, System::Kafka, &["log.cleaner.backoff.ms=200"])?;
        let compact = |subject: &Subject, count: u64| {
            let (topic, run) = (self.new_name(), |line: String| {
                downloads::succeed(&mut self.command(subject, &line))
            });
            let produce = |count: u64| {
                run(format!(
                    "kalda produce {topic} -K\\t -l keys.tsv -c {count} -X batch.size=16384"
                ))
            };
            run(format!("kalda topic create {topic} -c segment.bytes=33554432"))?;
            produce(count)?;
            // The next record seals the last segment.
            run(format!("kalda topic alter {topic} -c segment.ms=100"))?;
            sleep(Duration::from_secs(1));
            produce(1)?;
            let before = subject.broker.cpu_seconds()?;
            run(format!(
                "kalda topic alter {topic} -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0.01 --yes"
            ))?;
            let (checkpoint, start) = (
                subject.directory.path().join("data/cleaner-offset-checkpoint"),
                format!("{topic} 0 "),
            );
            let is_done = |line: &str| {
                line.strip_prefix(&start).and_then(|end| end.parse().ok()) >= Some(count)
            };
            until(|| {
                Ok(fs::read_to_string(&checkpoint).is_ok_and(|text| text.lines().any(is_done)))
            })?;
            Outcome::Ok([(subject.broker.cpu_seconds()? - before) * 1e3].into_iter().collect())
        };
        compact(&kafka, count / 10)?;
        let values = vec![(KALDA, compact(&self.kalda, count)?), ("Peer", compact(&kafka, count)?)];
        part.row(Row::cost(
            format!("Compaction of {count} records with {} keys, beside Apache Kafka", count / 2),
            values,
        ));
        Ok(())
    }

    fn compare(
        &self,
        part: &mut Part,
        figure: &str,
        ours: Job<'_>,
        theirs: Job<'_>,
    ) -> Outcome<()> {
        let rounds = Rounds::new(0, self.bench.scale.paced_rounds, 256 << 20);
        let samples = rounds.run(part, &[ours, theirs], |job, _| Ok(vec![job()? * 1e3]))?;
        part.row(Row::cost(figure, [KALDA, "Peer"].into_iter().zip(samples.concat()).collect()));
        Ok(())
    }

    /// The CPU time of a line for Kalda or kcat, with what it costs the broker.
    fn run(&self, line: &str) -> Outcome<f64> {
        let spent =
            || Outcome::Ok(figures::cpu_seconds_of_commands()? + self.kalda.broker.cpu_seconds()?);
        let before = spent()?;
        downloads::succeed(self.command(&self.kalda, line).stdout(Stdio::null()))?;
        Ok(spent()? - before)
    }

    fn command(&self, subject: &Subject, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = match words.next() {
            Some("kcat") => Command::new("kcat"),
            _ => Command::new(&self.bench.kalda.binary),
        };
        command
            .args(words)
            .args(["-b", &subject.broker.address.to_string()])
            .current_dir(self.home());
        command
    }

    fn duckdb(&self, query: &str) -> Outcome<f64> {
        let mut python = Command::new("python3");
        python.args(["-c", QUERY, query]).env("PYTHONPATH", &self.modules).current_dir(self.home());
        Ok(downloads::succeed(&mut python)?
            .split_whitespace()
            .last()
            .unwrap_or_default()
            .parse()?)
    }

    fn home(&self) -> &Path {
        self.kalda.directory.path()
    }

    fn new_name(&self) -> String {
        self.serial.update(|last| last + 1);
        format!("n{:05}", self.serial.get())
    }
}

fn wall_seconds(work: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let started = Instant::now();
    work().map(|()| started.elapsed().as_secs_f64())
}

fn until(is_done: impl Fn() -> Outcome<bool>) -> Outcome<()> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() > PATIENCE {
            return Err(format!("the job has not ended within {PATIENCE:?}").into());
        }
        sleep(POLL);
    }
    Ok(())
}
