//! The command line, and how much each scale measures.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::clients::own::Work;
use crate::load::paced::Pace;
use crate::rounds::Rounds;
use crate::{PARTS, cluster, coordinators, defaults};

/// The task of this process.
pub(crate) enum Command {
    Help,
    /// Run the bare ceiling until the process is killed.
    Ceiling {
        address: SocketAddr,
        directory: PathBuf,
    },
    /// Put one load on a running broker, for profiling.
    Load(Load),
    /// Put the load of [`crate::clients`] on a running broker.
    Client(Work),
    Measure(Box<Options>),
}

/// A load on a running broker.
pub(crate) struct Load {
    pub(crate) kind: LoadKind,
    pub(crate) address: SocketAddr,
    pub(crate) topic: String,
    /// Bytes, requests or records.
    pub(crate) amount: u64,
}

/// The kind of load.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoadKind {
    Large,
    Fetch,
    /// Small requests on this many connections.
    Small(usize),
    /// Records of 100 bytes.
    Fill,
    /// One reader of these records, in a new consumer group.
    Group,
    /// The same in a new share group.
    Share,
}

/// What to measure.
pub(crate) struct Options {
    pub(crate) scale: Scale,
    /// Whether to exclude Apache Kafka.
    pub(crate) is_alone: bool,
    pub(crate) binary: PathBuf,
    /// The parts to run; all if empty.
    pub(crate) only: Vec<String>,
    /// The directory for the report, if requested.
    pub(crate) report: Option<PathBuf>,
    /// The command line, for the report.
    pub(crate) command: String,
    /// The root of the workspace.
    pub(crate) root: PathBuf,
}

/// How much to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) rounds: Rounds,
    /// The memory that is used before each part. Rounds do the same with less.
    pub(crate) touched_bytes: u64,
    /// The bytes per round of the large loads.
    pub(crate) load_bytes: u64,
    /// The small requests per round.
    pub(crate) requests: u64,
    /// The same with fsync before the response.
    pub(crate) durable_requests: u64,
    /// The fetches in a session with many partitions.
    pub(crate) session_fetches: u32,
    /// The slots for fetch sessions, and the consumers beyond them.
    pub(crate) session_slots: usize,
    pub(crate) starts: usize,
    /// How long an idle broker is measured.
    pub(crate) idle: Duration,
    pub(crate) partitions: usize,
    /// The number of idle connections.
    pub(crate) connections: usize,
    /// How long a fixed rate is measured. The part sets the rate.
    pub(crate) pace: Pace,
    pub(crate) paced_rounds: Rounds,
    /// Records per second.
    pub(crate) rates: &'static [u32],
    /// The bytes in the logs of a killed broker, and the number of kills.
    pub(crate) recovered_bytes: u64,
    pub(crate) kills: usize,
    /// The bytes by which a consumer lags behind.
    pub(crate) lag_bytes: u64,
    pub(crate) defaults: defaults::Scale,
    pub(crate) coordinators: coordinators::Scale,
    pub(crate) cluster: cluster::Scale,
    /// Whether the run should take three minutes.
    pub(crate) is_quick: bool,
}

const FULL: Scale = Scale {
    rounds: Rounds::new(2, 5, 256 << 20),
    touched_bytes: 2 << 30,
    load_bytes: 1 << 30,
    requests: 400_000,
    durable_requests: 15_000,
    session_fetches: 3_000,
    session_slots: 5_000,
    starts: 10,
    idle: Duration::from_secs(10),
    partitions: 10_000,
    connections: 10_000,
    pace: Pace { rate: 0, time: Duration::from_secs(6), warm_up: Duration::from_secs(2) },
    paced_rounds: Rounds::new(0, 3, 64 << 20),
    rates: &[100, 1_000, 10_000],
    recovered_bytes: 10 << 30,
    kills: 3,
    lag_bytes: 2 << 30,
    defaults: defaults::Scale {
        partitions: &[1, 16, 100, 1_000, 10_000],
        cluster_partitions: &[16, 1_000],
        seconds: 5,
        limited_seconds: 60,
        records: 500_000,
        rounds: 3,
        warm_ups: 8,
    },
    coordinators: coordinators::Scale { transactions: 1_000, commits: 50_000, reloaded: 1_000_000 },
    cluster: cluster::Scale {
        passes: 1,
        kills: 3,
        silences: 100,
        partitions: 1_000,
        created: 10_000,
        warm_up: Duration::from_secs(40),
        load_bytes: 512 << 20,
        requests: 50_000,
        durable_bytes: 128 << 20,
        durable_requests: 5_000,
        pace: Pace { rate: 1_000, time: Duration::from_secs(12), warm_up: Duration::from_secs(2) },
        loads: 3,
        caught_up_bytes: 512 << 20,
    },
    is_quick: false,
};

const QUICK: Scale = Scale {
    rounds: Rounds::new(1, 2, 64 << 20),
    touched_bytes: 256 << 20,
    load_bytes: 256 << 20,
    requests: 50_000,
    durable_requests: 1_500,
    session_fetches: 500,
    session_slots: 1_000,
    starts: 2,
    idle: Duration::from_secs(1),
    partitions: 1_000,
    connections: 1_000,
    pace: Pace { rate: 0, time: Duration::from_secs(2), warm_up: Duration::from_millis(500) },
    paced_rounds: Rounds::new(0, 1, 64 << 20),
    rates: &[10_000],
    recovered_bytes: 512 << 20,
    kills: 1,
    lag_bytes: 256 << 20,
    defaults: defaults::Scale {
        partitions: &[16],
        cluster_partitions: &[16, 1_000],
        seconds: 3,
        limited_seconds: 3,
        records: 200_000,
        rounds: 1,
        warm_ups: 2,
    },
    coordinators: coordinators::Scale { transactions: 200, commits: 10_000, reloaded: 100_000 },
    cluster: cluster::Scale {
        passes: 1,
        kills: 1,
        silences: 5,
        partitions: 200,
        created: 1_000,
        warm_up: Duration::from_secs(5),
        load_bytes: 64 << 20,
        requests: 5_000,
        durable_bytes: 16 << 20,
        durable_requests: 1_000,
        pace: Pace { rate: 1_000, time: Duration::from_secs(2), warm_up: Duration::from_secs(1) },
        loads: 1,
        caught_up_bytes: 64 << 20,
    },
    is_quick: true,
};

/// The parts of the quick scale, if none are named.
const QUICK_PARTS: [&str; 8] =
    ["defaults", "machine", "start", "large", "small", "durable", "latency", "recovery"];

/// The usage text.
pub(crate) fn usage() -> String {
    let parts: Vec<&str> = PARTS.iter().map(|(name, ..)| *name).collect();
    format!(
        "usage: cargo xtask bench [--quick] [--alone] [--only PART,...] [--binary PATH] [--report DIR]\n\n  \
         --quick        three minutes: smaller loads, fewer rounds, the most important parts\n  \
         --alone        without Apache Kafka\n  \
         --only PART    of {}\n  \
         --partitions N instead of 10000 in held and death; only N in the parts with default settings\n  \
         --binary PATH  instead of target/dist/kalda\n  \
         --report DIR   writes report.md and its charts to DIR\n\n\
         kalda-bench load large|fetch|small:CONNECTIONS|fill|group|share ADDRESS TOPIC AMOUNT\n  \
         puts one load on a topic of a running broker, for profiling: bytes, requests or records\n  \
         kalda-bench client produce|consume ADDRESS TOPIC RECORDS SIZE RATE\n  \
         the same with Kalda's client; RATE 0 is as fast as possible",
        parts.join(", ")
    )
}

fn load(kind: &str, address: &str, topic: &str, amount: &str) -> Result<Load, String> {
    let kind = match kind.split_once(':').unwrap_or((kind, "64")) {
        ("large", _) => LoadKind::Large,
        ("fetch", _) => LoadKind::Fetch,
        ("fill", _) => LoadKind::Fill,
        ("group", _) => LoadKind::Group,
        ("share", _) => LoadKind::Share,
        ("small", connections) => {
            LoadKind::Small(connections.parse().map_err(|error| format!("{connections}: {error}"))?)
        }
        _ => return Err(format!("unknown load {kind}")),
    };
    let address = address.parse().map_err(|error| format!("{address}: {error}"))?;
    let amount = amount.parse().map_err(|error| format!("{amount}: {error}"))?;
    Ok(Load { kind, address, topic: topic.to_owned(), amount })
}

/// Parses the arguments.
pub(crate) fn parse(arguments: &[String]) -> Result<Command, String> {
    if let [command, address, directory] = arguments
        && command == "ceiling"
    {
        let address = address.parse().map_err(|error| format!("{address}: {error}"))?;
        return Ok(Command::Ceiling { address, directory: PathBuf::from(directory) });
    }
    if let [command, kind, address, topic, amount] = arguments
        && command == "load"
    {
        return load(kind, address, topic, amount).map(Command::Load);
    }
    if let [command, work @ ..] = arguments
        && command == "client"
    {
        return Work::parse(work).map(Command::Client).ok_or("invalid work".to_owned());
    }
    let root = std::env::current_dir().map_err(|error| error.to_string())?;
    let binary = root.join("target/dist/kalda");
    let command = ["cargo xtask bench"].into_iter().chain(arguments.iter().map(String::as_str));
    let command = command.collect::<Vec<_>>().join(" ");
    let mut options = Options {
        scale: FULL,
        is_alone: false,
        binary,
        only: Vec::new(),
        report: None,
        command,
        root,
    };
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
        match argument.as_str() {
            "--help" => return Ok(Command::Help),
            "--quick" => options.scale = QUICK,
            "--alone" => options.is_alone = true,
            "--binary" => {
                let path = value()?;
                options.binary =
                    std::fs::canonicalize(path).map_err(|error| format!("{path}: {error}"))?;
            }
            "--partitions" => {
                let count = value()?.parse().map_err(|error| format!("{argument}: {error}"))?;
                (options.scale.partitions, options.scale.cluster.created) = (count, count);
                let count = u32::try_from(count).map_err(|error| format!("{argument}: {error}"))?;
                let (defaults, only) = (&mut options.scale.defaults, &*vec![count].leak());
                (defaults.partitions, defaults.cluster_partitions) = (only, only);
            }
            "--report" => options.report = Some(PathBuf::from(value()?)),
            "--only" => options.only.extend(value()?.split(',').map(str::to_owned)),
            unknown => return Err(format!("unknown option {unknown}")),
        }
    }
    if options.only.is_empty() && options.scale.is_quick {
        options.only = QUICK_PARTS.map(str::to_owned).to_vec();
    }
    let unknown = options.only.iter().find(|only| PARTS.iter().all(|(name, ..)| name != only));
    match unknown {
        Some(unknown) => Err(format!("unknown part {unknown}")),
        None => Ok(Command::Measure(Box::new(options))),
    }
}
