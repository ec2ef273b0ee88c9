//! `cargo xtask bench`: measures the cost and speed of the release binary as a real process, next
//! to Apache Kafka and the limits of the machine.
//!
//! Run by hand; `docs/benchmarks.md` describes the method and the results. Brokers are measured
//! only from outside: through their sockets and `/proc`.
#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod apache;
mod balance;
mod broker;
mod calls;
mod ceiling;
mod clients;
mod cluster;
mod coordinators;
mod defaults;
mod disks;
mod downloads;
mod figures;
mod generators;
mod http;
mod idle;
mod latency;
mod load;
mod machine;
mod memory;
mod million;
mod options;

mod placement;
mod plot;
mod recovery;
mod report;
mod report_file;
mod rounds;
mod secured;
mod sessions;
mod shares;
mod subjects;
mod tables;
mod throughput;
mod tiered;
mod wire;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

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

/// In the order in which they run.
const PARTS: &[(&str, &str, Measure)] = &[
    ("defaults", "Defaults against defaults", defaults::measure),
    (
        "defaults-limited",
        "Defaults on a disk with 3,000 writes a second",
        defaults::limited::measure,
    ),
    ("limited-kinds", "Defaults on other such disks", defaults::limited::measure_kinds),
    (
        "limited-cluster",
        "Defaults on three nodes with such disks",
        defaults::limited::measure_cluster,
    ),
    ("defaults-bound", "Against a bare broker", defaults::bound::measure_local),
    ("limited-bound", "Against a bare broker on such a disk", defaults::bound::measure),
    ("cluster-bound", "Against three bare brokers on such disks", defaults::bound::measure_cluster),
    ("defaults-cluster", "Defaults on three nodes", defaults::measure_cluster),
    ("machine", "What the machine can do", machine::measure),
    ("start", "Start and stop", idle::start),
    ("held", "Partitions and connections: memory and idle CPU", idle::held),
    ("large", "Much data", throughput::large),
    ("small", "Small requests", throughput::small),
    ("durable", "Small requests, synced before the response", throughput::durable),
    ("spread", "Synced requests to many partitions", disks::spread),
    ("slow-disk", "A disk that needs 10 ms for a sync", disks::slow),
    ("busy-disk", "Latency beside other writers", disks::busy),
    ("sessions", "Many partitions, little traffic", sessions::measure),
    ("slots", "Consumers beyond the fetch session slots", sessions::slots::measure),
    ("placement", "Connections that arrive together", placement::measure),
    ("latency", "Latency at fixed rates", latency::measure),
    ("recovery", "After a kill", recovery::after_kill),
    ("lagging", "Readers that lag behind", recovery::lagging),
    ("tiered", "Tiered storage", tiered::measure),
    ("tiered-start", "Start with many tiered segments", tiered::start::measure),
    ("diskless", "Diskless topics", tiered::diskless::measure),
    ("calls", "System calls", calls::measure),
    ("coordinators", "Coordinators", coordinators::measure),
    ("coordinator-load", "Load of a coordinator", coordinators::measure_load),
    ("cluster", "Three nodes", cluster::measure),
    ("followers", "Replication on several cores", cluster::followers::measure),
    ("death", "Three nodes with many partitions", cluster::measure_death),
    ("silence", "A node falls silent", cluster::measure_silence),
    ("million", "The controller of 100 brokers, simulated", million::measure),
    ("balance", "A plan of the balancer", balance::measure),
    ("secured", "Encryption, logins and access control lists", secured::measure),
    ("shares", "Share groups", shares::measure),
    ("http", "The HTTP API", http::api::measure),
    ("registry", "The schema registry", http::registry::measure),
    ("tables", "Iceberg tables", tables::measure),
    ("latest", "A table with the latest row of each key", tables::measure_latest),
    ("many-tables", "Many tables in a slow store", tables::measure_many),
    ("generators", "With other clients", generators::measure),
    ("clients", "Clients", clients::measure),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match options::parse(&arguments) {
        Ok(Command::Help) => {
            println!("{}", options::usage());
            Ok(())
        }
        Ok(Command::Ceiling { address, directory }) => ceiling::serve(address, directory),
        Ok(Command::Load(load)) => put(&load),
        Ok(Command::Client(work)) => clients::own::run(&work),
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
        LoadKind::Fill | LoadKind::Group | LoadKind::Share => return shares::put(load),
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
    let bench = Bench {
        kalda: Kalda { binary: options.binary.clone(), cores: None },
        jars,
        scale: options.scale,
    };
    println!("{}", figures::machine()?);
    let started = Instant::now();
    machine::allow_files()?;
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
