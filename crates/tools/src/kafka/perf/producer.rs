//! `producer-perf-test`: sends records and prints rates and latencies, as
//! `kafka-producer-perf-test` does.

use std::sync::Arc;

use bytes::Bytes;
use kalda_client::{Client, Producer, Record};
use kalda_env::{Clock, OsRng, Rng as _, SeededRng, SystemClock};
use parking_lot::Mutex;

use super::{MIB, Throttle, interval_ms, spread};
use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::output::{complain, print_line};

const GRAMMAR: Grammar = Grammar {
    about: "This tool is used to verify the producer performance.",
    options: &[
        (
            "bootstrap-server",
            Arg::Text("BOOTSTRAP-SERVER"),
            "The brokers to connect to.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("CONFIG-FILE"),
            "A properties file of the producer.",
            Show::Yes,
        ),
        (
            "command-property",
            Arg::Text("PROP-NAME=PROP-VALUE"),
            "Settings of the producer; they override the file.",
            Show::Yes,
        ),
        (
            "key-distribution",
            Arg::Text("none, range or random"),
            "The keys: none, one after the other, or random. (default: none)",
            Show::Yes,
        ),
        ("num-records", Arg::Long("NUM-RECORDS"), "REQUIRED: The number of records.", Show::Yes),
        (
            "payload-delimiter",
            Arg::Text("TEXT"),
            "Separates the values in the file. (default: \\n)",
            Show::Yes,
        ),
        (
            "payload-file",
            Arg::Text("FILE"),
            "A file with values, which are sent at random.",
            Show::Yes,
        ),
        ("payload-monotonic", Arg::None, "The values are increasing numbers.", Show::Yes),
        (
            "print-metrics",
            Arg::None,
            "Accepted; the Rust client has no metrics of its own.",
            Show::Yes,
        ),
        ("producer-props", Arg::Text("PROP-NAME=PROP-VALUE"), "", Show::Old),
        ("producer.config", Arg::Text("CONFIG-FILE"), "", Show::Old),
        ("random-seed", Arg::Long("SEED"), "Seed of keys and values. (default: 0)", Show::Yes),
        ("record-key-range", Arg::Int("KEY-RANGE"), "The number of different keys.", Show::Yes),
        ("record-size", Arg::Int("RECORD-SIZE"), "The size of the values in bytes.", Show::Yes),
        (
            "reporting-interval",
            Arg::Long("MS"),
            "Time between two lines. (default: 5000)",
            Show::Yes,
        ),
        (
            "throughput",
            Arg::Text("THROUGHPUT"),
            "REQUIRED: The maximum number of records per second, -1 for no limit.",
            Show::Yes,
        ),
        ("topic", Arg::Text("TOPIC"), "REQUIRED: The topic.", Show::Yes),
        ("transaction-duration-ms", Arg::Long("MS"), "The length of each transaction.", Show::Yes),
        ("transactional-id", Arg::Text("ID"), "Sends the records in transactions.", Show::Yes),
        (
            "warmup-records",
            Arg::Long("COUNT"),
            "First records, which get their own summary.",
            Show::Yes,
        ),
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let call = spread(call, &["producer-props", "command-property"]);
    let CommandLine::Run(parsed) = GRAMMAR.parse(&call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["topic", "num-records", "throughput"])?;
    let plan = Plan::of(&parsed)?;
    let files = ["producer.config", "command-config"];
    let mut properties = gather(&parsed, &files, &["producer-props", "command-property"])?;
    let id = parsed.value("transactional-id")?.or(properties.get("transactional.id"));
    let id = id.map(str::to_owned);
    let transaction_ms = parsed.number::<i64>("transaction-duration-ms")?;
    let is_transactional = id.is_some() || transaction_ms.is_some();
    if is_transactional {
        let random = || format!("performance-producer-{:016x}", OsRng.below(u64::MAX));
        properties.set("transactional.id", id.unwrap_or_else(random));
    }
    let transaction_ms = is_transactional.then(|| transaction_ms.unwrap_or(3000));
    let client = client(&parsed, properties, "perf-producer-client")?;
    block_on(plan.send(&client, transaction_ms))
}

/// What to send.
struct Plan {
    topic: String,
    records: u64,
    warmup: u64,
    throughput: f64,
    interval_ms: i64,
    payload: Payload,
    keys: Keys,
    rng: SeededRng,
}

enum Payload {
    Random(usize),
    Monotonic,
    Listed(Vec<Bytes>),
}

enum Keys {
    None,
    Range(u64),
    Random(u64),
}

impl Plan {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        let records = parsed.number("num-records")?.unwrap_or(0);
        let warmup = parsed.number("warmup-records")?.unwrap_or(0);
        if records == 0 {
            return Err(Failure::usage("--num-records should be greater than zero."));
        }
        if warmup >= records {
            return Err(Failure::usage(
                "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.",
            ));
        }
        Ok(Self {
            topic: parsed.value("topic")?.unwrap_or_default().to_owned(),
            records,
            warmup,
            throughput: parsed.number("throughput")?.unwrap_or(-1.0),
            interval_ms: interval_ms(parsed)?,
            payload: Payload::of(parsed)?,
            keys: Keys::of(parsed)?,
            rng: SeededRng::new(parsed.number("random-seed")?.unwrap_or(0)),
        })
    }

    async fn send(&self, client: &Client, transaction_ms: Option<i64>) -> Outcome {
        let producer = client.producer()?;
        let clock = Arc::new(SystemClock::new());
        let all = Arc::new(Mutex::new(Stats::new(&*clock, self.interval_ms, "")));
        let mut steady: Option<Arc<Mutex<Stats>>> = None;
        if transaction_ms.is_some() {
            producer.init_transactions().await?;
        }
        if self.warmup > 0 {
            print_line(&format!(
                "Warmup first {} records. Steady state results will print after the complete test summary.",
                self.warmup
            ))?;
        }
        let throttle = Throttle::new(self.throughput);
        let mut transaction = Transactions { length_ms: transaction_ms, begun_ms: None };
        for number in 0..self.records {
            transaction.begin(&producer, &*clock)?;
            let value = self.payload.next(&self.rng, number);
            let mut record = Record::to(&self.topic);
            if let Some(key) = self.keys.next(&self.rng, number) {
                record = record.key(key);
            }
            if self.warmup > 0 && number == self.warmup {
                all.lock().is_silent = true;
                let stats = Stats::new(&*clock, self.interval_ms, " steady state");
                steady = Some(Arc::new(Mutex::new(stats)));
            }
            let (len, sent_ms) = (value.len(), clock.monotonic_ms());
            let counted = [Some(Arc::clone(&all)), steady.clone()];
            let then = Arc::clone(&clock);
            let on_sent = move |sent: kalda_client::Result<_>| match sent {
                Ok(_) => {
                    let now_ms = then.monotonic_ms();
                    for stats in counted.iter().flatten() {
                        stats.lock().add(now_ms - sent_ms, len, now_ms.0);
                    }
                }
                Err(error) => complain!("{}: {error}", error.exception_name()),
            };
            producer.send_with(record.value(value), on_sent).await;
            transaction.end_if_due(&producer, &*clock).await?;
            throttle.pace(number + 1).await;
        }
        transaction.end(&producer).await?;
        producer.close().await?;
        print_line(&all.lock().total(clock.monotonic_ms().0))?;
        if let Some(steady) = steady {
            print_line(&steady.lock().total(clock.monotonic_ms().0))?;
        }
        Ok(())
    }
}

struct Transactions {
    length_ms: Option<i64>,
    begun_ms: Option<i64>,
}

impl Transactions {
    fn begin(&mut self, producer: &Producer, clock: &dyn Clock) -> Outcome {
        if self.length_ms.is_some() && self.begun_ms.is_none() {
            producer.begin_transaction()?;
            self.begun_ms = Some(clock.monotonic_ms().0);
        }
        Ok(())
    }

    async fn end_if_due(&mut self, producer: &Producer, clock: &dyn Clock) -> Outcome {
        let now_ms = clock.monotonic_ms().0;
        match (self.length_ms, self.begun_ms) {
            (Some(length_ms), Some(begun_ms)) if now_ms - begun_ms >= length_ms => {
                self.end(producer).await
            }
            _ => Ok(()),
        }
    }

    async fn end(&mut self, producer: &Producer) -> Outcome {
        if self.begun_ms.take().is_some() {
            producer.commit_transaction().await?;
        }
        Ok(())
    }
}

impl Payload {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        let given = ["record-size", "payload-file", "payload-monotonic"];
        if given.iter().filter(|name| parsed.has(name)).count() != 1 {
            return Err(Failure::usage(
                "Exactly one of --record-size, --payload-file and --payload-monotonic is required.",
            ));
        }
        if let Some(size) = parsed.number::<usize>("record-size")? {
            return match size {
                0 => Err(Failure::usage("--record-size should be greater than zero.")),
                size => Ok(Self::Random(size)),
            };
        }
        let Some(path) = parsed.value("payload-file")? else { return Ok(Self::Monotonic) };
        print_line(&format!("Reading payloads from: {}", std::path::absolute(path)?.display()))?;
        // Kafka also reads other bytes as text.
        let text = std::fs::read(path).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        if text.is_empty() {
            return Err(Failure::usage("File does not exist or empty file provided."));
        }
        let delimiter = match parsed.value("payload-delimiter")? {
            None | Some("\\n") => "\n",
            Some(other) => other,
        };
        let values = text.trim_end_matches(delimiter).split(delimiter);
        let values: Vec<Bytes> =
            values.map(|value| Bytes::copy_from_slice(value.as_bytes())).collect();
        print_line(&format!("Number of records read: {}", values.len()))?;
        Ok(Self::Listed(values))
    }

    fn next(&self, rng: &SeededRng, number: u64) -> Bytes {
        match self {
            Self::Random(size) => {
                let mut value = vec![0; *size];
                rng.fill(&mut value);
                value.iter_mut().for_each(|byte| *byte = b'A' + *byte % 26);
                value.into()
            }
            Self::Monotonic => number.to_string().into(),
            Self::Listed(values) => values[rng.index(values.len())].clone(),
        }
    }
}

impl Keys {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        let count = parsed.number::<u64>("record-key-range")?;
        let needed = || {
            let text =
                "--record-key-range is required when --key-distribution is 'range' or 'random'.";
            count.ok_or_else(|| Failure::usage(text))
        };
        match parsed.value("key-distribution")?.unwrap_or("none") {
            "range" => Ok(Self::Range(needed()?.max(1))),
            "random" => Ok(Self::Random(needed()?.max(1))),
            "none" if count.is_none() => Ok(Self::None),
            _ => Err(Failure::usage(
                "--key-distribution must be 'range' or 'random' when --record-key-range is specified.",
            )),
        }
    }

    fn next(&self, rng: &SeededRng, number: u64) -> Option<String> {
        match self {
            Self::None => None,
            Self::Range(count) => Some((number % count).to_string()),
            Self::Random(count) => Some(rng.below(*count).to_string()),
        }
    }
}

/// The acknowledged records.
struct Stats {
    begun_ms: i64,
    interval_ms: i64,
    /// Follows the number of records in the summary.
    kind: &'static str,
    is_silent: bool,
    all: Sum,
    window: Sum,
    window_begun_ms: i64,
    latencies_ms: Vec<i64>,
}

#[derive(Default)]
struct Sum {
    records: u64,
    bytes: usize,
    latency_ms: i64,
    latency_max_ms: i64,
}

impl Sum {
    fn add(&mut self, latency_ms: i64, bytes: usize) {
        self.records += 1;
        self.bytes += bytes;
        self.latency_ms += latency_ms;
        self.latency_max_ms = self.latency_max_ms.max(latency_ms);
    }

    /// Records and MiB per second, and the average latency.
    fn rates(&self, elapsed_ms: i64) -> (f64, f64, f64) {
        let per_second = 1000.0 / elapsed_ms.max(1) as f64;
        let latency = self.latency_ms as f64 / self.records.max(1) as f64;
        (self.records as f64 * per_second, self.bytes as f64 * per_second / MIB, latency)
    }
}

impl Stats {
    fn new(clock: &dyn Clock, interval_ms: i64, kind: &'static str) -> Self {
        let now_ms = clock.monotonic_ms().0;
        Self {
            begun_ms: now_ms,
            interval_ms,
            kind,
            is_silent: false,
            all: Sum::default(),
            window: Sum::default(),
            window_begun_ms: now_ms,
            latencies_ms: Vec::new(),
        }
    }

    fn add(&mut self, latency_ms: i64, bytes: usize, now_ms: i64) {
        self.all.add(latency_ms, bytes);
        self.window.add(latency_ms, bytes);
        self.latencies_ms.push(latency_ms);
        let elapsed_ms = now_ms - self.window_begun_ms;
        if elapsed_ms < self.interval_ms {
            return;
        }
        let window = std::mem::take(&mut self.window);
        self.window_begun_ms = now_ms;
        if !self.is_silent {
            let (records, mib, latency) = window.rates(elapsed_ms);
            // A closed output ends the tool at its summary.
            let _closed = print_line(&format!(
                "{} records sent, {records:.1} records/sec ({mib:.2} MB/sec), {latency:.1} ms avg latency, {:.1} ms max latency.",
                window.records, window.latency_max_ms as f64
            ));
        }
    }

    fn total(&mut self, now_ms: i64) -> String {
        self.latencies_ms.sort_unstable();
        let at = |part: f64| {
            let index = (part * self.latencies_ms.len() as f64) as usize;
            self.latencies_ms.get(index).copied().unwrap_or(0)
        };
        let (records, mib, latency) = self.all.rates(now_ms - self.begun_ms);
        format!(
            "{}{} records sent, {records:.6} records/sec ({mib:.2} MB/sec), {latency:.2} ms avg latency, {:.2} ms max latency, {} ms 50th, {} ms 95th, {} ms 99th, {} ms 99.9th.",
            self.all.records,
            self.kind,
            self.all.latency_max_ms as f64,
            at(0.5),
            at(0.95),
            at(0.99),
            at(0.999)
        )
    }
}
