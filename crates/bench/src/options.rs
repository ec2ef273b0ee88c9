//! The command line, and how much each scale measures.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::load::paced::Pace;
use crate::{PARTS, cluster, defaults};

/// The task of this process.
pub(crate) enum Command {
    Help,
    /// Put one load on a running broker, for profiling.
    Load(Load),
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
    /// The memory that is used before each part. Rounds do the same with less.
    pub(crate) touched_bytes: u64,
    pub(crate) starts: usize,
    /// How long an idle broker is measured.
    pub(crate) idle: Duration,
    pub(crate) partitions: usize,
    /// The number of idle connections.
    pub(crate) connections: usize,
    /// How long a fixed rate is measured. The part sets the rate.
    pub(crate) pace: Pace,
    pub(crate) paced_rounds: usize,
    pub(crate) defaults: defaults::Scale,
    pub(crate) production_partitions: u32,
    pub(crate) cluster: cluster::Scale,
    /// Whether the run should be short.
    pub(crate) is_quick: bool,
}

const FULL: Scale = Scale {
    touched_bytes: 2 << 30,
    starts: 10,
    idle: Duration::from_secs(10),
    partitions: 10_000,
    connections: 10_000,
    pace: Pace { rate: 0, time: Duration::from_secs(6), warm_up: Duration::from_secs(2) },
    paced_rounds: 3,
    defaults: defaults::Scale {
        partitions: &[1, 16, 100, 1_000],
        synced_partitions: &[1, 16, 1_000],
        seconds: 5,
        limited_seconds: 60,
        records: 500_000,
        rounds: 3,
        warm_ups: 8,
    },
    production_partitions: 12,
    cluster: cluster::Scale { kafka_silences: 3, silences: 100, created: 10_000 },
    is_quick: false,
};

const QUICK: Scale = Scale {
    touched_bytes: 256 << 20,
    starts: 2,
    idle: Duration::from_secs(1),
    partitions: 1_000,
    connections: 1_000,
    pace: Pace { rate: 0, time: Duration::from_secs(2), warm_up: Duration::from_millis(500) },
    paced_rounds: 1,
    defaults: defaults::Scale {
        partitions: &[16],
        synced_partitions: &[1, 16, 1_000],
        seconds: 3,
        limited_seconds: 3,
        records: 200_000,
        rounds: 1,
        warm_ups: 2,
    },
    production_partitions: 12,
    cluster: cluster::Scale { kafka_silences: 1, silences: 5, created: 1_000 },
    is_quick: true,
};

/// The parts of the quick scale, if none are named.
const QUICK_PARTS: [&str; 2] = ["defaults", "start"];

/// The usage text.
pub(crate) fn usage() -> String {
    let parts: Vec<&str> = PARTS.iter().map(|(name, ..)| *name).collect();
    format!(
        "usage: cargo xtask bench [--quick] [--alone] [--only PART,...] [--binary PATH] [--report DIR]\n\n  \
         --quick        smaller loads and fewer rounds; without --only, the parts defaults and start\n  \
         --alone        without Apache Kafka\n  \
         --only PART    of {}\n  \
         --partitions N instead of 10000 in held and death; only N in production and the parts with default settings\n  \
         --binary PATH  instead of target/dist/kalda\n  \
         --report DIR   writes report.md and its charts to DIR\n\n\
         kalda-bench load large|fetch|small:CONNECTIONS|fill|group|share ADDRESS TOPIC AMOUNT\n  \
         puts one load on a topic of a running broker, for profiling: bytes, requests or records",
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
    if let [command, kind, address, topic, amount] = arguments
        && command == "load"
    {
        return load(kind, address, topic, amount).map(Command::Load);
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
                (defaults.partitions, defaults.synced_partitions) = (only, only);
                options.scale.production_partitions = count;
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
