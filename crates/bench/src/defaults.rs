//! What a person sees who replaces Kafka and changes no setting: keyed records from Java producers.
//! Kalda syncs them before it responds, and Kafka does not.

mod device;
mod keyed;
pub(crate) mod limited;

use std::cell::RefCell;

use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::rounds::Rounds;
use crate::subjects::{Subject, System};
use crate::{Bench, Outcome, idle};
use keyed::{Clients, Load, Run, Target};

/// Records per second.
const RATE: u32 = 10_000;
/// The partitions of the report's chart, and of the README's table.
pub(crate) const HEADLINE_PARTITIONS: u32 = 16;
/// A system is warm when its CPU time for a record falls by less than this from one run to the next.
const STEADY: f64 = 0.1;

/// How much to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) partitions: &'static [u32],
    pub(crate) synced_partitions: &'static [u32],
    /// The time of a run at a fixed rate.
    pub(crate) seconds: u32,
    /// The same on a disk of a cloud: enough for several checkpoints, and for the kernel to write Kafka's pages.
    pub(crate) limited_seconds: u32,
    /// The records of a run at the highest rate.
    pub(crate) records: u32,
    pub(crate) rounds: usize,
    /// The most runs to warm a system.
    pub(crate) warm_ups: usize,
}

/// A figure of a run, and its name in the chart.
type Figure = (&'static str, fn(&Run) -> f64, Option<&'static str>);

const PACED: [Figure; 8] = [
    (
        "until acknowledged, p50 ms",
        |it| it.acknowledged_ms[0],
        Some("Producer latency, median, ms"),
    ),
    ("until acknowledged, p99 ms", |it| it.acknowledged_ms[1], Some("Producer latency, p99, ms")),
    ("until read, p50 ms", |it| it.read_ms[0], None),
    ("until read, p99 ms", |it| it.read_ms[1], Some("End-to-end latency, p99, ms")),
    ("broker CPU µs per record", |it| it.cpu_us, Some("Broker CPU for a record, µs")),
    ("disk writes/s", |it| it.disk_writes_per_s, None),
    ("bytes to the disk ÷ bytes sent", |it| it.amplification, None),
    ("time that the host took, % of one processor", |it| it.stolen * 100.0, None),
];

/// One node, with more and more partitions.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let scale = bench.scale.defaults;
    part.note(format!(
        "Two Java producers send keyed records of 1,000 bytes, and a consumer group reads along: {RATE} \
         records/s for {} s. Latency counts from the time at which a record is due, and includes the \
         client's `linger.ms` of 5. The highest rate is that of {} records, without a reader. Brokers, \
         topics and clients have their default settings. Disk writes are those of the whole device; \
         Kafka leaves most of its own for later.",
        scale.seconds, scale.records
    ));
    let start = |system| Subject::start(bench, system, &[]);
    let subjects = idle::brokers(bench).into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let session = Session::warm(scale, subjects.iter().map(target).collect(), RATE)?;
    for &partitions in scale.partitions {
        let is_headline = partitions == HEADLINE_PARTITIONS;
        let shown =
            |row: Row, label: Option<_>| Row { headline: label.filter(|_| is_headline), ..row };
        session.with_topic(partitions, || {
            for (row, (.., label)) in session.paced(part, partitions, RATE)?.into_iter().zip(PACED)
            {
                part.row(shown(row, label));
            }
            let rates = session.highest_rate(part, partitions)?;
            let row = Row::rate(format!("{}: highest rate, records/s", named(partitions)), rates);
            part.row(shown(row, Some("Highest rate, records/s")));
            let resident = |it: &Subject| {
                Ok((it.system.name(), [it.broker.resident_mib()?].into_iter().collect()))
            };
            let resident = subjects.iter().map(resident).collect::<Outcome<_>>()?;
            let row = Row::cost(format!("{}: resident MiB", named(partitions)), resident);
            part.row(shown(row, Some("Broker memory, MiB")));
            Ok(())
        })?;
    }
    Ok(())
}

/// The same promise from both: Kafka syncs before it responds, as Kalda does.
pub(crate) fn measure_synced(bench: &Bench, part: &mut Part) -> Outcome<()> {
    // Kafka would need minutes for more.
    let scale = Scale { records: bench.scale.defaults.records / 5, ..bench.scale.defaults };
    part.note(format!(
        "The load of the part `defaults`, with `flush.messages=1` on Kafka's topic. The highest rate is that of {} records.",
        scale.records
    ));
    let start = |system| Subject::start(bench, system, &[]);
    let subjects = idle::brokers(bench).into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let synced = |subject| match target(subject) {
        kafka if subject.system == System::Kafka => Target { setting: "flush.messages=1", ..kafka },
        kalda => kalda,
    };
    let session = Session::warm(scale, subjects.iter().map(synced).collect(), RATE)?;
    for &partitions in scale.synced_partitions {
        session.with_topic(partitions, || {
            session.paced(part, partitions, RATE)?.into_iter().for_each(|row| part.row(row));
            let rates = session.highest_rate(part, partitions)?;
            part.row(Row::rate(format!("{}: highest rate, records/s", named(partitions)), rates));
            Ok(())
        })?;
    }
    Ok(())
}

fn target(subject: &Subject) -> Target<'_> {
    Target {
        name: subject.system.name(),
        address: subject.broker.address,
        replicas: 1,
        setting: "",
        directory: subject.directory.path(),
        cpu_seconds: Box::new(|| subject.broker.cpu_seconds()),
    }
}

fn named(partitions: u32) -> String {
    if partitions == 1 { "1 partition".to_owned() } else { format!("{partitions} partitions") }
}

/// The clients, and the systems that they use in turn.
struct Session<'a> {
    scale: Scale,
    clients: RefCell<Clients>,
    targets: Vec<Target<'a>>,
}

impl<'a> Session<'a> {
    /// Runs each system until its figures are steady, so that Java has compiled Kafka and the clients.
    fn warm(scale: Scale, targets: Vec<Target<'a>>, rate: u32) -> Outcome<Self> {
        const PARTITIONS: u32 = 50;
        let session = Self { scale, clients: RefCell::new(Clients::start()?), targets };
        let load = Load { records: 2 * rate * 5, rate: 2 * rate };
        session.with_topic(PARTITIONS, || {
            for target in &session.targets {
                let (mut best_us, mut steady_runs) = (f64::INFINITY, 0);
                for _ in 0..scale.warm_ups {
                    let cpu_us = session.clients.borrow_mut().run(target, PARTITIONS, load)?.cpu_us;
                    steady_runs =
                        if cpu_us > best_us * (1.0 - STEADY) { steady_runs + 1 } else { 0 };
                    best_us = best_us.min(cpu_us);
                    if steady_runs == 2 {
                        break;
                    }
                }
            }
            Ok(())
        })?;
        Ok(session)
    }

    fn with_topic<T>(&self, partitions: u32, work: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        self.targets.iter().try_for_each(|it| self.clients.borrow_mut().open(it, partitions))?;
        let result = work()?;
        self.targets.iter().try_for_each(|it| self.clients.borrow_mut().close(it, partitions))?;
        Ok(result)
    }

    /// The rows of [`PACED`].
    fn paced(&self, part: &mut Part, partitions: u32, rate: u32) -> Outcome<Vec<Row>> {
        let load = Load { records: rate * self.scale.seconds, rate };
        let samples = self.rounds(part, partitions, load, &PACED.map(|(_, of, _)| of))?;
        let row = |(figure, (name, ..)): (usize, &Figure)| {
            Row::cost(format!("{}: {name}", named(partitions)), self.values(&samples, figure))
        };
        Ok(PACED.iter().enumerate().map(row).collect())
    }

    fn highest_rate(
        &self,
        part: &mut Part,
        partitions: u32,
    ) -> Outcome<Vec<(&'static str, Samples)>> {
        let load = Load { records: self.scale.records, rate: 0 };
        Ok(self.values(&self.rounds(part, partitions, load, &[|it| it.records_per_s])?, 0))
    }

    fn rounds(
        &self,
        part: &mut Part,
        partitions: u32,
        load: Load,
        figures: &[fn(&Run) -> f64],
    ) -> Outcome<Vec<Vec<Samples>>> {
        let bytes = self.touched_bytes(load);
        let targets: Vec<&Target<'_>> = self.targets.iter().collect();
        Rounds::new(0, self.scale.rounds, bytes).run(part, &targets, |target, _| {
            let run = self.clients.borrow_mut().run(target, partitions, load)?;
            Ok(figures.iter().map(|of| of(&run)).collect())
        })
    }

    /// With the journal, and with three replicas, a record takes more memory than its size.
    fn touched_bytes(&self, load: Load) -> u64 {
        u64::from(load.records) * 1_500 * u64::from(self.targets[0].replicas)
    }

    fn values(&self, samples: &[Vec<Samples>], figure: usize) -> Vec<(&'static str, Samples)> {
        self.targets.iter().zip(samples).map(|(it, of)| (it.name, of[figure].clone())).collect()
    }
}
