//! `cargo xtask bench`: measures the cost and speed of the release binary as a real process, next
//! to Apache Kafka.
//!
//! Run by hand; `docs/benchmarks.md` describes the method and the results. Brokers are measured
//! only from outside: through their sockets and `/proc`.
#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod apache;
mod broker;
mod cluster;
mod defaults;
mod downloads;
mod features;
mod figures;
mod idle;
mod load;
mod memory;
mod million;
mod options;
mod plot;
mod production;
mod queues;
mod report;
mod report_file;
mod rounds;
mod subjects;
mod tables;
mod wire;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use broker::Kalda;
use load::{large, tiny};
use options::{Command, LoadKind, Scale};
use report::Part;

/// An error while measuring.
type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// What to measure, and how much.
struct Bench {
    kalda: Kalda,
    /// The class path of Apache Kafka, unless it is excluded.
    jars: Option<PathBuf>,
    scale: Scale,
}

/// A part: its name for `--only`, its title, and its function.
type Measure = fn(&Bench, &mut Part) -> Outcome<()>;

/// In the order in which they run. A part belongs here only if the docs publish its result.
const PARTS: &[(&str, &str, Measure)] = &[
    ("production", "Three nodes with TLS", production::measure),
    ("defaults", "Defaults against defaults", defaults::measure),
    ("synced", "Both sync before they respond", defaults::measure_synced),
    (
        "defaults-limited",
        "Defaults on a disk with 3,000 writes a second",
        defaults::limited::measure,
    ),
    (
        "limited-cluster",
        "Defaults on three nodes with such disks",
        defaults::limited::measure_cluster,
    ),
    ("features", "Features beside other tools", features::measure),
    ("queues", "Job queues: workers × jobs at a time", queues::measure),
    ("start", "Start and stop", idle::start),
    ("held", "Partitions and connections: memory and idle CPU", idle::held),
    ("death", "Three nodes with many partitions", cluster::measure_death),
    ("silence", "A node falls silent", cluster::measure_silence),
    ("million", "The controller of 100 brokers, simulated", million::measure),
    ("tables", "Iceberg tables", tables::measure),
    ("latest", "A table with the latest row of each key", tables::commits::measure),
    ("many-tables", "Many tables in a slow store", tables::measure_many),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match options::parse(&arguments) {
        Ok(Command::Help) => {
            println!("{}", options::usage());
            Ok(())
        }
        Ok(Command::Load(load)) => put(&load),
        Ok(Command::Measure(options)) => measure(&options),
        Err(problem) => Err(format!("{problem}\n{}", options::usage()).into()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn put(load: &options::Load) -> Outcome<()> {
    let options::Load { kind, address, topic, amount } = load;
    let run = match kind {
        LoadKind::Fill | LoadKind::Group | LoadKind::Share => return load::groups::put(load),
        LoadKind::Large => large::produce(*address, topic, *amount)?,
        LoadKind::Fetch => large::fetch(*address, topic, *amount)?,
        LoadKind::Small(connections) => {
            tiny::produce(*address, std::slice::from_ref(topic), *connections, *amount)?
        }
    };
    let (rate, requests) = (run.rate(), run.requests as f64 / run.seconds);
    let (p50, p99) = (run.percentile_ms(0.5), run.percentile_ms(0.99));
    println!("{requests:.0} requests/s, {rate:.1} MB/s, p50 {p50:.3} ms, p99 {p99:.3} ms");
    Ok(())
}

fn measure(options: &options::Options) -> Outcome<()> {
    let jars = if options.is_alone { None } else { Some(apache::jars(&options.root)?) };
    let bench =
        Bench { kalda: Kalda { binary: options.binary.clone() }, jars, scale: options.scale };
    println!("{}", figures::machine()?);
    let started = Instant::now();
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let mut parts = Vec::new();
    // A failed part is reported at once and at the end. The other parts still run.
    let mut failures = Vec::new();
    for (name, title, measure) in PARTS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        println!("{title} (after {} s)", started.elapsed().as_secs());
        let mut part = Part::new(name, title);
        let _touched = memory::touch(options.scale.touched_bytes, memory::WRITE_BYTES)?;
        let mut outcome = Ok(());
        if figures::unless_stolen(|| {
            outcome = measure(&bench, &mut part);
            Ok(())
        })?
        .is_none()
        {
            part.rows.clear();
            outcome = Err(figures::TOO_MUCH_STOLEN.into());
        }
        part.rounds.notes().for_each(|note| part.note(note));
        if let Err(error) = outcome {
            println!("  FAILED: {error}");
            part.note(format!("This part failed: {error}"));
            failures.push(format!("{name}: {error}"));
        }
        parts.push(part);
        if let Some(directory) = &options.report {
            report_file::update(directory, options, &parts)?;
        }
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(failures.join("\n").into()),
    }
}
