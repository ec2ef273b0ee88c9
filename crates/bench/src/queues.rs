//! Job queues: Kalda beside NATS JetStream and a quorum queue of RabbitMQ. The method: `docs/queue-benchmark.md`.
//!
//! The workers of all three are one Go program, in the folder `queues`.

mod peers;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::broker::{Broker, free_address};
use crate::downloads::succeed;
use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::{Bench, Outcome};

const WORKERS: [u32; 3] = [1, 16, 200];
/// How many jobs a worker takes at a time.
const TAKES: [u32; 2] = [1, 100];
/// The names in the report and for the workers. The last one has order by key.
const SYSTEMS: [(&str, &str); 6] = [
    ("Kalda", "kalda"),
    ("NATS", "nats"),
    ("NATS with AckSync", "nats-sync"),
    ("RabbitMQ", "rabbitmq"),
    ("Kalda over HTTP", "kalda-http"),
    ("Kalda by key", "kalda"),
];

/// How much a run measures.
#[derive(Clone, Copy)]
struct Scale {
    jobs: u32,
    seconds: u32,
    rounds: u32,
    waiting: u32,
}

const FULL: Scale = Scale { jobs: 500_000, seconds: 5, rounds: 3, waiting: 1_000_000 };
const QUICK: Scale = Scale { jobs: 100_000, seconds: 2, rounds: 1, waiting: 100_000 };

/// The programs.
struct Tools<'a> {
    bench: &'a Bench,
    /// The directory with the workers and the server of NATS.
    go: PathBuf,
    /// Where Kalda serves its HTTP API.
    http: SocketAddr,
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let scale = if bench.scale.is_quick { QUICK } else { FULL };
    let (tools, home) =
        (Tools { bench, go: peers::go_programs()?, http: free_address()? }, tempfile::tempdir()?);
    part.note("Kalda syncs an acknowledgement before it replies. RabbitMQ syncs it, and has no reply. NATS stores them in the background. With `AckSync`, its worker waits for a reply.");
    let directory = |name: &str| {
        let directory = home.path().join(name);
        std::fs::create_dir(&directory).map(|()| directory)
    };
    let kalda = tools.start_kalda(&directory("kalda")?, scale.jobs)?;
    let nats = peers::start_nats(&tools.go, &directory("nats")?, |nats| {
        tools.fill("nats", nats, scale.jobs)
    })?;
    let (rabbit, _port_mapper) = peers::start_rabbitmq(&directory("rabbitmq")?)?;
    let (brokers, mut groups) = ([&kalda, &nats, &nats, &rabbit, &kalda, &kalda], 0..);
    for (take, workers) in TAKES.into_iter().flat_map(|take| WORKERS.map(|workers| (take, workers)))
    {
        let mut figures: [[Samples; SYSTEMS.len()]; 3] = Default::default();
        for _ in 0..scale.rounds {
            for (index, ((_, system), broker)) in SYSTEMS.into_iter().zip(brokers).enumerate() {
                let group = format!("g{}", groups.next().unwrap_or(0));
                match system {
                    "kalda" => tools.create_queue(
                        broker,
                        &group,
                        if index == 0 { &[] } else { &["--order-by-key"] },
                    )?,
                    "kalda-http" => tools.create_queue(broker, &group, &[])?,
                    "rabbitmq" => tools.fill(system, broker, scale.jobs)?,
                    _ => {}
                }
                let numbers = [workers, take, scale.jobs, scale.seconds, broker.pid()]
                    .map(|number| number.to_string());
                let printed =
                    succeed(tools.jobs(system, broker).args(["work", &group]).args(numbers))?;
                for (samples, number) in figures.iter_mut().zip(printed.split_whitespace()) {
                    samples[index].push(number.parse()?);
                }
            }
        }
        let [rates, of_broker, of_workers] =
            figures.map(|all| Vec::from_iter(SYSTEMS.iter().map(|(name, _)| *name).zip(all)));
        let case = format!("{workers} × {take}");
        part.row(Row::rate(format!("{case}: jobs/s"), rates));
        part.row(Row::cost(format!("{case}: broker's CPU for a job, µs"), of_broker));
        part.row(Row::cost(format!("{case}: workers' CPU for a job, µs"), of_workers));
    }
    drop((kalda, nats, rabbit));
    tools.measure_waiting(&directory("waiting")?, scale.waiting, part)
}

impl Tools<'_> {
    fn jobs(&self, system: &str, broker: &Broker) -> Command {
        let mut command = Command::new(self.go.join("jobs"));
        command.args([
            system,
            &if system == "kalda-http" { self.http } else { broker.address }.to_string(),
        ]);
        command
    }

    fn fill(&self, system: &str, broker: &Broker, count: u32) -> Outcome<()> {
        succeed(self.jobs(system, broker).args(["fill", &count.to_string()])).map(drop)
    }

    fn kalda(&self, broker: &Broker, arguments: &[&str]) -> Outcome<()> {
        let mut command = Command::new(&self.bench.kalda.binary);
        succeed(command.args(arguments).args(["-b", &broker.address.to_string()])).map(drop)
    }

    fn start_kalda(&self, directory: &Path, jobs: u32) -> Outcome<Broker> {
        let mut kalda =
            self.bench.kalda.start_with(directory, &[&format!("http.listener={}", self.http)])?;
        kalda.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
        self.kalda(&kalda, &["topic", "create", "jobs"])?;
        self.fill("kalda", &kalda, jobs)?;
        Ok(kalda)
    }

    /// All workers get the partition as they join, and not with a later heartbeat.
    fn create_queue(&self, kalda: &Broker, group: &str, options: &[&str]) -> Outcome<()> {
        let create =
            ["queue", "create", group, "--topic", "jobs", "-c", "share.assignment.interval.ms=0"];
        self.kalda(kalda, &[&create, options].concat())
    }

    /// Every second record waits, so no two share a range.
    fn measure_waiting(&self, directory: &Path, waiting: u32, part: &mut Part) -> Outcome<()> {
        let kalda = self.start_kalda(directory, 2 * waiting)?;
        self.create_queue(&kalda, "waiting", &["--pauses", "1h"])?;
        let before = kalda.resident_mib()?;
        succeed(self.jobs("kalda", &kalda).args([
            "release",
            "waiting",
            &(2 * waiting).to_string(),
        ]))?;
        for (what, mib) in [
            ("before", before),
            ("with", kalda.resident_mib()?),
            ("at its peak with", kalda.peak_mib()?),
        ] {
            let figure =
                format!("Memory of the broker {what} {waiting} scattered waiting records, MiB");
            part.row(Row::cost(figure, vec![("Kalda", [mib].into_iter().collect())]));
        }
        Ok(())
    }
}
