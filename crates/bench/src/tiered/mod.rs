//! Tiered storage, beside the same load without it and beside the store alone.

pub(crate) mod diskless;
pub(crate) mod start;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kalda_bucket::{Buckets as _, Location, SystemBuckets};
use tempfile::TempDir;

use crate::broker::free_address;
use crate::figures::Samples;
use crate::http::client::Http;
use crate::load::topics::{create_topic, latest_offsets, topic_id};
use crate::load::{fetch_frame, fetched, large, paced};
use crate::report::{Part, Row};
use crate::subjects::{Durability, KALDA, Subject, System};
use crate::wire::Connection;
use crate::{Bench, Outcome};

/// The URL of a store to use instead of a directory. Its login comes from the environment.
const STORE: &str = "KALDA_BENCH_STORE";
const PLAIN: &str = "Kalda without tiering";
const LOOP: &str = "a loop over the store";
const OLD: &str = "old";
const SEGMENT_BYTES: u64 = 64 << 20;
const BLOCK_BYTES: u64 = 8 << 20;
/// Beside the measured records, this much is written and as much is read in each step.
const STEP_BYTES: u64 = 1 << 20;
const STEP: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(300);

/// A broker with tiered storage.
struct Tiered {
    subject: Subject,
    url: String,
    metrics: SocketAddr,
    _store: TempDir,
}

impl Tiered {
    fn start(bench: &Bench) -> Outcome<Self> {
        let (store, metrics) = (tempfile::tempdir()?, free_address()?);
        let url = std::env::var(STORE).unwrap_or(format!("file://{}", store.path().display()));
        let subject = Subject::start(bench, System::Kalda, &borrowed(&settings(&url, metrics)))?;
        Ok(Self { subject, url, metrics, _store: store })
    }

    /// Starts it again, with an empty cache.
    fn restart(&mut self, bench: &Bench, more: &[&str]) -> Outcome<()> {
        self.subject.stop()?;
        self.subject.respawn(bench, &[&borrowed(&settings(&self.url, self.metrics)), more].concat())
    }

    /// The sum of the series of a metric.
    fn metric(&self, name: &str) -> Outcome<f64> {
        let page = Http::open(self.metrics)?.call("GET /metrics", "text/plain", "")?;
        let series = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        Ok(series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
    }
}

fn settings(url: &str, metrics: SocketAddr) -> Vec<String> {
    let fixed = [
        "remote.log.storage.system.enable=true",
        "remote.log.manager.task.interval.ms=1000",
        "log.retention.check.interval.ms=1000",
        "log.initial.task.delay.ms=0",
        "log.segment.delete.delay.ms=0",
    ];
    let own = [format!("rsm.config.storage.url={url}"), format!("metrics.listener={metrics}")];
    fixed.map(str::to_owned).into_iter().chain(own).collect()
}

fn borrowed(settings: &[String]) -> Vec<&str> {
    settings.iter().map(String::as_str).collect()
}

fn until(what: &str, mut is_so: impl FnMut() -> Outcome<bool>) -> Outcome<()> {
    let begun = Instant::now();
    while !is_so()? {
        if begun.elapsed() > WAIT_MAX {
            return Err(format!("waited too long for {what}").into());
        }
        thread::sleep(STEP);
    }
    Ok(())
}

/// Measures the same rounds with and without tiering.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.load_bytes;
    let kind =
        if std::env::var(STORE).is_ok() { "a server on this machine" } else { "a directory" };
    part.note(format!(
        "The store is {kind}. One partition has {} MiB in segments of 64 MiB. The latency is that of \
         the part latency at 10,000 records/s in page-cache mode, while that partition gets 20 MiB/s \
         and a consumer reads its oldest records at 20 MiB/s. The loop reads ranges of 8 MiB, one at a \
         time. Each read begins after a restart, with an empty cache.",
        bytes >> 20
    ));
    let mut rounds = Vec::new();
    for _ in 0..bench.scale.paced_rounds.counted {
        rounds.push([round(bench, true)?, round(bench, false)?]);
    }
    let of = |side: usize, figure: fn(&Figures) -> f64| -> Samples {
        rounds.iter().map(|round| figure(&round[side])).collect()
    };
    let both = |figure| vec![(KALDA, of(0, figure)), (PLAIN, of(1, figure))];
    part.row(Row::cost("p99 beside old data, ms", both(|it| it.p99_ms)));
    let more = rounds.iter().map(|[tiered, plain]| tiered.peak_mib - plain.peak_mib).collect();
    part.row(Row::cost("more memory than without tiering, MiB", vec![(KALDA, more)]));
    let rates = vec![(KALDA, of(0, |it| it.rate)), (LOOP, of(0, |it| it.rate_of_loop))];
    part.row(Row::rate("one consumer of tiered records, MB/s", rates));
    let requests = vec![(KALDA, of(0, |it| it.requests_per_block))];
    part.row(Row::cost("requests for records per 8 MiB", requests));
    Ok(())
}

#[derive(Default)]
struct Figures {
    p99_ms: f64,
    peak_mib: f64,
    rate: f64,
    rate_of_loop: f64,
    requests_per_block: f64,
}

fn round(bench: &Bench, is_tiered: bool) -> Outcome<Figures> {
    let (mut broker, bytes) = (Tiered::start(bench)?, bench.scale.load_bytes);
    let mut figures = Figures::default();
    let segment_bytes = SEGMENT_BYTES.to_string();
    let mut configs = vec![("segment.bytes", segment_bytes.as_str())];
    configs.extend(Durability::PageCache.configs(System::Kalda));
    if is_tiered {
        configs.extend([("remote.storage.enable", "true"), ("local.retention.bytes", "1")]);
    }
    let address = broker.subject.broker.address;
    create_topic(&mut Connection::open(address)?, OLD, 1, &configs)?;
    let written = large::produce(address, OLD, bytes + SEGMENT_BYTES / 2)?;
    if is_tiered {
        let records = written.requests * large::RECORDS as u64;
        let old =
            (records as f64 * (bytes - SEGMENT_BYTES / 4) as f64 / written.bytes as f64) as i64;
        until("the copies", || Ok(local_start(address)? >= old))?;
    }
    figures.peak_mib = broker.subject.broker.peak_mib()?;

    let address = restart(bench, &mut broker)?;
    let read = large::fetch(address, OLD, bytes - SEGMENT_BYTES / 4)?;
    figures.peak_mib = figures.peak_mib.max(broker.subject.broker.peak_mib()?);
    if is_tiered {
        figures.rate = read.rate();
        let blocks = broker.metric("kalda_tier_fetched_bytes_total")? / BLOCK_BYTES as f64;
        figures.requests_per_block = broker.metric("kalda_tier_fetches_total")? / blocks;
        let folder = format!("{OLD}-{}/", topic_id(&mut Connection::open(address)?, OLD)?);
        figures.rate_of_loop = read_objects(&broker.url, &folder)?;
    }

    let address = restart(bench, &mut broker)?;
    broker.subject.create_topic("paced", 1, Durability::PageCache)?;
    let has_ended = AtomicBool::new(false);
    let run = thread::scope(|scope| -> Outcome<_> {
        let beside = scope.spawn(|| move_old(address, &has_ended).map_err(|it| it.to_string()));
        let run = paced::run(address, "paced", paced::Pace { rate: 10_000, ..bench.scale.pace });
        has_ended.store(true, Ordering::Relaxed);
        beside.join().map_err(|_| "the other load panicked")??;
        run
    })?;
    figures.p99_ms = run.percentile_ms(0.99);
    figures.peak_mib = figures.peak_mib.max(broker.subject.broker.peak_mib()?);
    broker.subject.delete_topic(OLD)?;
    Ok(figures)
}

fn restart(bench: &Bench, broker: &mut Tiered) -> Outcome<SocketAddr> {
    broker.restart(bench, &[])?;
    broker.subject.await_ready()?;
    let address = broker.subject.broker.address;
    until("the leader", || Ok(local_start(address)? >= 0))?;
    Ok(address)
}

fn local_start(address: SocketAddr) -> Outcome<i64> {
    const EARLIEST_LOCAL: i64 = -4;
    let mut request = latest_offsets([(OLD.to_owned(), 1)]);
    request.topics[0].partitions[0].timestamp = EARLIEST_LOCAL;
    let response = Connection::open(address)?.call(&request, 8)?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(partition.map_or(-1, |it| it.offset))
}

/// Writes to the old topic and reads it from its start, at a fixed rate.
fn move_old(address: SocketAddr, has_ended: &AtomicBool) -> Outcome<()> {
    let (mut consumer, mut response) = (Connection::open(address)?, Vec::new());
    let (mut offset, mut due) = (0, Instant::now());
    while !has_ended.load(Ordering::Relaxed) {
        large::produce(address, OLD, STEP_BYTES)?;
        consumer.send(&fetch_frame(OLD, offset, large::FETCH_LEN, 500)?)?;
        consumer.receive_into(&mut response)?;
        offset = fetched(&response, OLD)?.next_offset.unwrap_or(offset);
        due += STEP;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

/// Returns the rate in MB/s.
fn read_objects(url: &str, folder: &str) -> Outcome<f64> {
    let bucket = SystemBuckets.open(&Location::parse(url, [])?)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let objects = bucket.list(folder).await?;
        let (begun, mut bytes) = (Instant::now(), 0);
        for object in objects.iter().filter(|object| object.key.ends_with(".log")) {
            for start in (0..object.size).step_by(BLOCK_BYTES as usize) {
                let range = start..object.size.min(start + BLOCK_BYTES);
                bytes += bucket.read_range(&object.key, range).await?.len();
            }
        }
        Ok(bytes as f64 / begun.elapsed().as_secs_f64() / 1e6)
    })
}
