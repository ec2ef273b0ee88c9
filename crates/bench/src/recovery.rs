//! Reading existing data: recovery after a kill, and consumers that lag behind.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{Advice, fadvise};

use crate::figures::Samples;
use crate::load::{batch, large, paced, produce_frame, topics};
use crate::report::{Part, Row};
use crate::subjects::{Durability, Subject, System};
use crate::throughput::start_all;
use crate::wire::Connection;
use crate::{Bench, Outcome, idle};

const GIB: f64 = (1u64 << 30) as f64;
/// The topics, with one partition each, whose logs are recovered.
const TOPICS: usize = 10;

/// Kills a broker with large open logs with `kill -9`. Measures the time to the first acknowledged
/// record.
pub(crate) fn after_kill(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.recovered_bytes;
    part.note(format!(
        "{} MiB in {TOPICS} partitions, written through the page cache, then `kill -9` and a \
         start on the same directory: until it is ready, and until each partition has \
         acknowledged a record. {} kills. Only the first follows the load; the others find \
         almost nothing after the recovery point.",
        bytes >> 20,
        bench.scale.kills
    ));
    let kills = ["first kill", "later kills"];
    let mut figures = kills.map(|_| (Vec::new(), Vec::new()));
    for system in idle::brokers(bench) {
        let mut subject = Subject::start(bench, system, &[])?;
        let names: Vec<String> = (0..TOPICS).map(|topic| format!("recovered-{topic}")).collect();
        for name in &names {
            subject.create_topic(name, 1, Durability::PageCache)?;
            large::produce(subject.broker.address, name, bytes / TOPICS as u64)?;
        }
        for (count, (ready, produced)) in [1, bench.scale.kills - 1].into_iter().zip(&mut figures) {
            let (to_ready, to_produced) = kill(bench, &mut subject, &names, count)?;
            ready.push((system.name(), to_ready));
            produced.push((system.name(), to_produced));
        }
        subject.stop()?;
    }
    for (which, (ready, produced)) in kills.into_iter().zip(figures).take(bench.scale.kills) {
        part.row(Row::cost(format!("{which}: to ready, ms"), ready));
        let figure = format!("{which}: to a record in every partition, ms");
        part.row(Row::cost(figure, produced));
    }
    Ok(())
}

/// Kills and starts a broker several times. Returns the times until it is ready, and until each topic
/// has acknowledged a record.
fn kill(
    bench: &Bench,
    subject: &mut Subject,
    topics: &[String],
    count: usize,
) -> Outcome<(Samples, Samples)> {
    let (mut to_ready, mut to_produced) = (Samples::default(), Samples::default());
    for _ in 0..count {
        subject.broker.kill()?;
        let started = Instant::now();
        subject.respawn(bench, &[])?;
        to_ready.push_ms(subject.await_ready()?);
        for topic in topics {
            await_acknowledged(subject, topic)?;
        }
        to_produced.push_ms(started.elapsed());
    }
    Ok((to_ready, to_produced))
}

/// Repeats a produce until it is acknowledged.
fn await_acknowledged(subject: &Subject, topic: &str) -> Outcome<()> {
    let frame = produce_frame(topic, batch(1, 100)?)?;
    let started = Instant::now();
    let mut connection = Connection::open(subject.broker.address)?;
    loop {
        connection.send(&frame)?;
        match crate::load::await_produced(&mut connection) {
            Ok(()) => return Ok(()),
            Err(error) if started.elapsed() > Duration::from_secs(120) => return Err(error),
            Err(_) => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

/// A consumer that lags far behind, so that its records are no longer in the page cache, next to an
/// up-to-date one.
pub(crate) fn lagging(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.lag_bytes;
    let pace = paced::Pace { rate: 1_000, ..bench.scale.pace };
    part.note(format!(
        "{} MiB are written, synced and dropped from the page cache, then fetched from the \
         start, 1 MiB at a time, while another topic takes 1,000 records/s; {} rounds.",
        bytes >> 20,
        bench.scale.kills
    ));
    let subjects = start_all(bench, &[])?;
    let (mut rate, mut cpu, mut beside) = (Vec::new(), Vec::new(), Vec::new());
    for subject in &subjects {
        let (mut rates, mut cpus) = (Samples::default(), Samples::default());
        let mut latencies = Samples::default();
        for round in 0..bench.scale.kills {
            let topic = format!("lagging-{round}");
            subject.create_topic(&topic, 1, Durability::PageCache)?;
            large::produce(subject.broker.address, &topic, bytes)?;
            drop_from_cache(subject.directory.path())?;
            let before = subject.broker.cpu_seconds()?;
            let fetched = large::fetch(subject.broker.address, &topic, bytes)?;
            let spent = subject.broker.cpu_seconds()? - before;
            rates.push(fetched.rate());
            cpus.push(spent / (fetched.bytes as f64 / GIB));
            if subject.system != System::Ceiling {
                drop_from_cache(subject.directory.path())?;
                latencies.push(paced_beside(subject, &topic, bytes, round, pace)?);
            }
            subject.delete_topic(&topic)?;
        }
        rate.push((subject.system.name(), rates));
        cpu.push((subject.system.name(), cpus));
        if subject.system != System::Ceiling {
            beside.push((subject.system.name(), latencies));
        }
    }
    part.row(Row::rate("cold fetch, MB/s", rate));
    part.row(Row::cost("cold fetch, broker CPU s/GiB", cpu));
    part.row(Row::cost("up-to-date consumer meanwhile, p99 ms end to end", beside));
    Ok(())
}

/// The p99 latency of records at a fixed rate while other consumers repeatedly read cold data.
fn paced_beside(
    subject: &Subject,
    cold: &str,
    bytes: u64,
    round: usize,
    pace: paced::Pace,
) -> Outcome<f64> {
    let topic = format!("in-time-{round}");
    subject.create_topic(&topic, 1, Durability::PageCache)?;
    let address = subject.broker.address;
    let run = std::thread::scope(|scope| {
        let paced = scope.spawn(|| paced::run(address, &topic, pace).map_err(|e| e.to_string()));
        while !paced.is_finished() {
            drop_from_cache(subject.directory.path())?;
            large::fetch(address, cold, bytes)?;
        }
        Ok::<_, Box<dyn std::error::Error>>(paced.join().map_err(|_| "the producer panicked")??)
    })?;
    topics::delete_topic(&mut Connection::open(address)?, &topic)?;
    Ok(run.percentile_ms(0.99))
}

/// Syncs every file of at least 1 MiB and drops it from the page cache.
pub(crate) fn drop_from_cache(directory: &Path) -> Outcome<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            drop_from_cache(&entry.path())?;
        } else if entry.metadata()?.len() >= 1 << 20 {
            let file = File::open(entry.path())?;
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
