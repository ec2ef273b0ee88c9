//! Waiting for the disk: requests to many partitions that are synced before the response, a slow
//! disk, and a disk that others use.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::figures::Samples;
use crate::load::topics::create_topic;
use crate::load::{paced, tiny};
use crate::report::{Part, Row};
use crate::rounds::{Measured, of_figure};
use crate::subjects::{Durability, KALDA, Subject, System};
use crate::wire::Connection;
use crate::{Bench, Outcome, idle};

/// The numbers of partitions that are written to at a time.
const SPREADS: [usize; 3] = [16, 32, 60];
const SLOW_SPREADS: [usize; 3] = [1, 50, 100];
const SYNC_MS: u64 = 10;
/// Records per second beside other writers.
const RATES: [u32; 2] = [100, 1_000];

/// One request in flight for each partition, compared with as many for one partition.
pub(crate) fn spread(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let requests = bench.scale.durable_requests;
    part.note(format!(
        "{requests} requests per round, one record each, acks=all, fsync before the response. \
         Each connection waits for its response before it sends the next request."
    ));
    let subjects: Vec<Subject> = idle::brokers(bench)
        .into_iter()
        .map(|system| Subject::start(bench, system, &[]))
        .collect::<Outcome<_>>()?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    for connections in SPREADS {
        let samples = bench.scale.rounds.run(part, &subjects, |subject, round| {
            let mut figures = Vec::new();
            let mut control = 0.0;
            for partitions in [connections, 1] {
                let names = names(round * 100 + connections, partitions);
                for name in &names {
                    subject.create_topic(name, 1, Durability::Fsync)?;
                }
                // The first sync of a partition also syncs its directory.
                let first = connections as u64;
                tiny::produce(subject.broker.address, &names, connections, first)?;
                let run = tiny::produce(subject.broker.address, &names, connections, requests)?;
                for name in &names {
                    subject.delete_topic(name)?;
                }
                figures.push(run.requests as f64 / run.seconds);
                control += run.own_cpu_seconds;
            }
            figures.push(figures[0] / figures[1]);
            Ok(Measured { figures, control })
        })?;
        let of = |figure| of_figure(&subjects, &samples, figure);
        part.row(Row::rate(format!("{connections} partitions, requests/s"), of(0)));
        let one = format!("1 partition, {connections} requests in flight, requests/s");
        part.row(Row::rate(one, of(1)));
        part.row(Row::rate(format!("{connections} partitions / 1 partition"), of(2)));
    }
    Ok(())
}

fn names(unique: usize, partitions: usize) -> Vec<String> {
    (0..partitions).map(|index| format!("spread-{unique}-{partitions}-{index}")).collect()
}

/// Only Kalda: its syncs can be delayed.
pub(crate) fn slow(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "Kalda waits {SYNC_MS} ms after each sync. One request in flight for each partition, \
         fsync before the response; mean times."
    ));
    let directory = tempfile::tempdir()?;
    let mut broker = bench.kalda.start_slow(directory.path(), SYNC_MS)?;
    broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
    for partitions in SLOW_SPREADS {
        let mut means = Samples::default();
        for round in 0..bench.scale.rounds.counted {
            let names = names(round, partitions);
            for name in &names {
                create_topic(&mut Connection::open(broker.address)?, name, 1, &[])?;
            }
            // The first sync of a partition also syncs its directory.
            tiny::produce(broker.address, &names, partitions, partitions as u64)?;
            let requests = partitions as u64 * 100;
            let run = tiny::produce(broker.address, &names, partitions, requests)?;
            means.push(run.latencies_ms.iter().sum::<f64>() / run.latencies_ms.len() as f64);
        }
        let row = format!("{partitions} partitions, ms until the response");
        part.row(Row::cost(row, vec![(KALDA, means)]));
    }
    broker.stop()?;
    Ok(())
}

/// Records at a fixed rate, while another process writes and syncs as fast as it can.
pub(crate) fn busy(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(
        "As in the part `latency`, while the load generator writes pieces of 1 MiB to other files \
         of the same disk and syncs each. A run also counts if the host took processors.",
    );
    let subjects: Vec<Subject> = idle::brokers(bench)
        .into_iter()
        .map(|system| Subject::start(bench, system, &[]))
        .collect::<Outcome<_>>()?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    for durability in [Durability::PageCache, Durability::Fsync] {
        for rate in RATES {
            let pace = paced::Pace { rate, ..bench.scale.pace };
            let samples = bench.scale.paced_rounds.run(part, &subjects, |subject, round| {
                let topic = format!("busy-{durability:?}-{rate}-{round}");
                subject.create_topic(&topic, 1, durability)?;
                let (run, stolen) = paced::with_stolen(|| beside_writer(subject, &topic, pace))?;
                subject.delete_topic(&topic)?;
                let figures = vec![run.percentile_ms(0.5), run.percentile_ms(0.99), stolen * 100.0];
                Ok(Measured { figures, control: 1.0 })
            })?;
            let of = |figure| of_figure(&subjects, &samples, figure);
            let case = format!("{}, {rate}/s", durability.name());
            part.row(Row::cost(format!("{case}: p50 ms"), of(0)));
            part.row(Row::cost(format!("{case}: p99 ms"), of(1)));
            part.row(Row::cost(format!("{case}: taken by the host, %"), of(2)));
        }
    }
    Ok(())
}

fn beside_writer(subject: &Subject, topic: &str, pace: paced::Pace) -> Outcome<crate::load::Run> {
    assert_ne!(subject.system, System::Ceiling, "it serves no consumers");
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&is_done, subject.directory.path()));
        let run = paced::run(subject.broker.address, topic, pace);
        is_done.store(true, Ordering::Relaxed);
        writer.join().map_err(|_| "the writer panicked")??;
        run
    })
}

/// Fills a file of 256 MiB again and again.
fn write_until(is_done: &AtomicBool, directory: &Path) -> std::io::Result<()> {
    let path = directory.join("beside");
    let piece = vec![7; 1 << 20];
    while !is_done.load(Ordering::Relaxed) {
        let file = File::create(&path)?;
        for at in 0..256 {
            if is_done.load(Ordering::Relaxed) {
                break;
            }
            file.write_all_at(&piece, at << 20)?;
            file.sync_data()?;
        }
    }
    std::fs::remove_file(path)
}
