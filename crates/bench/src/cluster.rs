//! A cluster of three nodes, first Kalda's, then Apache Kafka's: many partitions, and a node that dies or falls silent.

mod network;
pub(crate) mod nodes;
mod pause;
mod silence;
mod topics;

use std::time::{Duration, Instant};

use nodes::{Cluster, NODES};
use silence::Silence;
use topics::{active_controller, await_served, create, sized};

use crate::figures::Samples;
use crate::report::{Part, Row};
use crate::subjects::System;
use crate::{Bench, Outcome, idle};

/// The partitions per topic when many are created.
const PER_TOPIC: usize = 1_000;
const CREATED_WITHIN: Duration = Duration::from_secs(120);

/// How much to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    /// How often a node of Kalda is cut off, in each role.
    pub(crate) silences: usize,
    /// The same for Kafka.
    pub(crate) kafka_silences: usize,
    /// The partitions that are created together.
    pub(crate) created: usize,
}

/// A measurement on a running cluster. It leaves all nodes running, or fails.
type Work = fn(&mut Pass<'_>, &mut Cluster) -> Outcome<()>;

/// In their order.
const WORKS_WITH_MANY: &[(&str, Work)] = &[
    ("many partitions", create_many),
    ("the death of a node with many partitions", kill_with_many),
];
const WORKS_WITH_SILENCE: &[(&str, Work)] = &[
    ("packets are dropped", |pass, cluster| fall_silent(pass, cluster, Silence::CutOff)),
    ("a process is frozen", |pass, cluster| fall_silent(pass, cluster, Silence::Frozen)),
];

/// How a cluster is started.
type Start = fn(&Bench, System) -> Outcome<Cluster>;

/// One pass on one of the clusters.
struct Pass<'a> {
    bench: &'a Bench,
    scale: Scale,
    system: System,
    found: &'a mut Found,
}

/// The rows collected so far.
struct Found {
    subjects: Vec<System>,
    rows: Vec<Row>,
}

impl Found {
    fn push(&mut self, system: System, row: Row, value: f64) {
        println!("    {}: {}: {value:.2}", system.name(), row.figure);
        let at = self.rows.iter().position(|known| known.figure == row.figure);
        let at = at.unwrap_or_else(|| {
            let nothing = self.subjects.iter().map(|system| (system.name(), Samples::default()));
            self.rows.push(Row { values: nothing.collect(), ..row });
            self.rows.len() - 1
        });
        let values = self.rows[at].values.iter_mut();
        values
            .filter(|(name, _)| *name == system.name())
            .for_each(|(_, samples)| samples.push(value));
    }
}

impl Pass<'_> {
    /// Adds a time in ms or s.
    fn cost(&mut self, figure: impl Into<String>, value: f64) {
        self.found.push(self.system, Row::cost(figure, Vec::new()), value);
    }
}

/// Many partitions are created, and a node dies that has a replica of each.
pub(crate) fn measure_death(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "{} partitions with three replicas, {PER_TOPIC} per topic, until every node knows all \
         leaders and they serve; measured once. Then a node that is not the active controller is \
         killed. The pause is the longest response time of the active controller to \
         DescribeQuorum, one request at a time, until the third node knows all new leaders.",
        bench.scale.cluster.created
    ));
    run_all(bench, part, Cluster::start, WORKS_WITH_MANY)
}

/// A leader is cut off or frozen. Needs root.
pub(crate) fn measure_silence(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "Three nodes with default timeouts, each in a network namespace. The leader of a partition \
         is cut off with nftables ({} runs in each role), or gets SIGSTOP (a fifth of that). Kafka \
         has {} runs of each kind. Kalda's client, with default settings, produces 100 records a \
         second and consumes them. Its times begin when a surviving node names the new leader. \
         Each record must arrive once.",
        bench.scale.cluster.silences, bench.scale.cluster.kafka_silences
    ));
    run_all(bench, part, Cluster::start_apart, WORKS_WITH_SILENCE)
}

/// Runs measurements on all clusters: one cluster at a time, Kalda first.
fn run_all(bench: &Bench, part: &mut Part, start: Start, works: &[(&str, Work)]) -> Outcome<()> {
    let scale = bench.scale.cluster;
    let subjects = idle::brokers(bench);
    let mut found = Found { subjects: subjects.clone(), rows: Vec::new() };
    let mut failures = Vec::new();
    for system in subjects {
        let mut pass = Pass { bench, scale, system, found: &mut found };
        failures.extend(pass.run(start, works));
    }
    for row in found.rows {
        part.row(row);
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join(". ").into()) }
}

impl Pass<'_> {
    /// Runs all measurements on one cluster, and starts a new cluster after a failure. Returns the
    /// failures.
    fn run(&mut self, start: Start, works: &[(&str, Work)]) -> Vec<String> {
        let mut running = None;
        let mut failures = Vec::new();
        for (name, work) in works {
            println!("   {}: {name}", self.system.name());
            let cluster = match running.take() {
                Some(cluster) => Ok(cluster),
                None => start(self.bench, self.system),
            };
            let failed = cluster.and_then(|mut cluster| match work(self, &mut cluster) {
                Ok(()) => {
                    running = Some(cluster);
                    Ok(())
                }
                Err(error) => Err(format!("{error}; see {}", cluster.keep().display()).into()),
            });
            if let Err(error) = failed {
                println!("    FAILED: {error}");
                failures.push(format!("{}, {name} failed: {error}", self.system.name()));
            }
        }
        failures
    }
}

fn create_many(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    let created = pass.scale.created;
    let names = names_of_many(created);
    let started = Instant::now();
    let mut connection = cluster.dial(NODES[0])?;
    for name in &names {
        create(&mut connection, sized(name, PER_TOPIC as i32, 3), CREATED_WITHIN)?;
    }
    let responded = started.elapsed().as_secs_f64();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    await_served(cluster, &names, names.len() * PER_TOPIC)?;
    let served = started.elapsed().as_secs_f64();
    pass.cost(format!("{created} partitions created: to the last response, s"), responded);
    pass.cost(format!("{created} partitions created: all led and served, s"), served);
    pass.cost(format!("resident MiB of all three, {created} partitions"), cluster.resident_mib()?);
    Ok(())
}

fn names_of_many(partitions: usize) -> Vec<String> {
    (0..partitions.div_ceil(PER_TOPIC)).map(|n| format!("many-{n}")).collect()
}

/// Follows [`create_many`] on the same cluster.
fn kill_with_many(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    let names = names_of_many(pass.scale.created);
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let partitions = names.len() * PER_TOPIC;
    let (victim, death) = pause::kill(cluster, &names, partitions)?;
    let what = format!("node with {partitions} partitions killed");
    pass.cost(format!("{what}: pause of the controller before, ms"), death.before_ms);
    pass.cost(format!("{what}: pause of the controller, ms"), death.pause_ms);
    pass.cost(format!("{what}: to new leaders, ms"), death.led_ms);
    cluster.respawn(pass.bench, victim)?;
    cluster.await_ready(victim)
}

fn fall_silent(pass: &mut Pass<'_>, cluster: &mut Cluster, how: Silence) -> Outcome<()> {
    let (what, runs) = match how {
        Silence::CutOff => ("cut off", pass.scale.silences),
        Silence::Frozen => ("frozen", pass.scale.silences / 5),
    };
    let runs = if pass.system == System::Kafka { pass.scale.kafka_silences } else { runs };
    for (role, is_controller) in [("leader", false), ("leader and active controller", true)] {
        let mut pauses = Vec::new();
        for run in 0..runs {
            let controller = active_controller(cluster, NODES[0])?;
            let victim =
                if is_controller { controller } else { cluster.others(controller)[run % 2].0 };
            let number = (pass.found.rows.len() + usize::from(is_controller)) * 1_000 + run;
            pauses.push(silence::run(cluster, victim, how, number)?);
        }
        for (figure, times) in [
            ("to a new leader", Vec::from_iter(pauses.iter().map(|it| it.led_ms))),
            ("from there to the producer", pauses.iter().map(|it| it.producer_ms).collect()),
            ("from there to the consumer", pauses.iter().map(|it| it.consumer_ms).collect()),
        ] {
            let mut sorted = times;
            sorted.sort_by(f64::total_cmp);
            for (name, percent) in [("median", 50), ("p99", 99), ("max", 100)] {
                let value = sorted[(runs * percent).div_ceil(100) - 1];
                pass.cost(format!("{role} {what}: {figure}, {name} ms"), value);
            }
        }
    }
    Ok(())
}
