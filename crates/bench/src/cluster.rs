//! A cluster of three nodes, first Kalda's, then Apache Kafka's: failover, replication, many
//! partitions, recovery of a lost replica.

mod failover;
pub(crate) mod followers;
mod loads;
mod network;
pub(crate) mod nodes;
mod pause;
mod silence;
mod topics;

use std::time::{Duration, Instant};

use failover::Meanwhile;
use nodes::{Cluster, HEAP, NODES};
use silence::Silence;
use topics::{active_controller, await_in_sync, await_served, create, sized};

use crate::figures::Samples;
use crate::load::paced::{self, Pace};
use crate::load::topics::delete_topic;
use crate::load::{Run, tiny};
use crate::report::{Part, Row};
use crate::subjects::{Durability, System};
use crate::{Bench, Outcome, idle};

const GIB: f64 = (1u64 << 30) as f64;
const MILLION: f64 = 1e6;
/// The connections for small requests.
const CONNECTIONS: usize = 64;
/// The partitions per topic when many are created.
const PER_TOPIC: usize = 1_000;
const CREATED_WITHIN: Duration = Duration::from_secs(120);

/// How much to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    /// How often each cluster is started and runs all measurements.
    pub(crate) passes: usize,
    /// The kills of each kind per pass.
    pub(crate) kills: usize,
    /// How often a node of Kalda is cut off, in each role.
    pub(crate) silences: usize,
    /// The partitions led by the killed node.
    pub(crate) partitions: usize,
    /// The partitions that are created together.
    pub(crate) created: usize,
    /// The time of load before the first measurement.
    pub(crate) warm_up: Duration,
    pub(crate) load_bytes: u64,
    pub(crate) requests: u64,
    /// The same with fsync before the response.
    pub(crate) durable_bytes: u64,
    pub(crate) durable_requests: u64,
    pub(crate) pace: Pace,
    /// The loads per durability and pass.
    pub(crate) loads: usize,
    /// The bytes that a lost replica has to copy.
    pub(crate) caught_up_bytes: u64,
}

/// A measurement on a running cluster. It leaves all nodes running, or fails.
type Work = fn(&mut Pass<'_>, &mut Cluster) -> Outcome<()>;

/// In their order.
const WORKS: &[(&str, Work)] = &[
    ("loads", put_loads),
    ("the kill of a leader", kill_leader),
    ("the kill of the active controller", kill_controller),
    ("catching up", catch_up),
];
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
    /// Counts over all passes, for the names of topics.
    number: usize,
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
    fn push(&mut self, row: Row, value: f64) {
        self.found.push(self.system, row, value);
    }

    /// Adds a time in ms or s.
    fn cost(&mut self, figure: impl Into<String>, value: f64) {
        self.push(Row::cost(figure, Vec::new()), value);
    }

    /// Adds a rate.
    fn rate(&mut self, figure: impl Into<String>, value: f64) {
        self.push(Row::rate(figure, Vec::new()), value);
    }
}

/// Loads, failovers, and a replica that catches up.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    notes(bench.scale.cluster, part);
    run_all(bench, part, Cluster::start, WORKS)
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
        bench.scale.cluster.silences, bench.scale.cluster.kills
    ));
    run_all(bench, part, Cluster::start_apart, WORKS_WITH_SILENCE)
}

/// Runs measurements on all clusters: one cluster at a time, Kalda first, then in alternating order.
fn run_all(bench: &Bench, part: &mut Part, start: Start, works: &[(&str, Work)]) -> Outcome<()> {
    let scale = bench.scale.cluster;
    let subjects = idle::brokers(bench);
    let mut found = Found { subjects: subjects.clone(), rows: Vec::new() };
    let mut failures = Vec::new();
    for number in 0..scale.passes {
        let mut order = subjects.clone();
        if number % 2 == 1 {
            order.reverse();
        }
        for system in order {
            let mut pass = Pass { bench, scale, number, system, found: &mut found };
            failures.extend(pass.run(start, works));
        }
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
            println!("   {}, pass {}: {name}", self.system.name(), self.number);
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

fn notes(scale: Scale, part: &mut Part) {
    part.note(format!(
        "Three combined nodes on this machine, replication factor 3, min.insync.replicas 2; \
         Kafka with a heap of {HEAP} per node. One cluster at a time, each started {} times, in \
         alternating order. Unless stated otherwise both use their defaults: Kalda responds when \
         all in-sync replicas have synced the records, Kafka when they are in the page caches.",
        scale.passes
    ));
    part.note(format!(
        "Failover: {} partitions are led by one node and written to over 4 connections. The node \
         is killed (`kill -9`), and each partition is retried at once over 4 connections to each \
         surviving node, with 50 partitions per request and a metadata request every 10 ms. The \
         time is from the signal to the first acknowledged produce of each partition. The first \
         victim is not the active controller, the second one is. In the second case both other \
         nodes are asked to create topics, and the first success counts.",
        scale.partitions
    ));
    part.note(format!(
        "Loads: {} MiB in batches of 64 KiB, one partition led by each node, one connection each, 5 \
         requests in flight; {} requests with one record of 100 bytes on {CONNECTIONS} connections to \
         one partition; and {} records/s for {} s, from due to consumed. CPU is that of all \
         three brokers, relative to the produced data without its replicas. The page cache is \
         synced before each load. With fsync before the response: {} MiB and {} requests. The warm-up is {} s of the same load.",
        scale.load_bytes >> 20,
        scale.requests,
        scale.pace.rate,
        scale.pace.time.as_secs(),
        scale.durable_bytes >> 20,
        scale.durable_requests,
        scale.warm_up.as_secs()
    ));
    part.note(format!(
        "Catching up: a node is stopped, {} MiB are written, its partitions are deleted (but not \
         its identity and its metadata log), and it is started again. The time ends when it is \
         in sync with every partition.",
        scale.caught_up_bytes >> 20
    ));
}

/// How much to produce at once.
#[derive(Clone, Copy)]
struct Amount {
    bytes: u64,
    requests: u64,
    pace: Pace,
}

fn put_loads(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    let Scale { pace, .. } = pass.scale;
    let cached = Amount { bytes: pass.scale.load_bytes, requests: pass.scale.requests, pace };
    let started = Instant::now();
    // Java's JIT compiler needs a warm-up.
    for turn in 0.. {
        if started.elapsed() > pass.scale.warm_up {
            break;
        }
        let amount = Amount { bytes: cached.bytes / 8, requests: cached.requests / 4, ..cached };
        measured(
            cluster,
            Durability::PageCache,
            &format!("warm-up-{}-{turn}", pass.number),
            amount,
        )?;
    }
    let durable =
        Amount { bytes: pass.scale.durable_bytes, requests: pass.scale.durable_requests, ..cached };
    for (durability, amount) in [(Durability::PageCache, cached), (Durability::Fsync, durable)] {
        for load in 0..pass.scale.loads {
            let prefix = format!("{durability:?}-{}-{load}", pass.number);
            let loads = measured(cluster, durability, &prefix, amount)?;
            pass.push_loads(durability, &loads);
        }
    }
    pass.cost("resident MiB of all three, after the loads", cluster.resident_mib()?);
    Ok(())
}

/// The results of the three loads.
struct Loads {
    large: Run,
    large_cpu: f64,
    small: Run,
    small_cpu: f64,
    paced: Run,
}

fn measured(
    cluster: &Cluster,
    durability: Durability,
    prefix: &str,
    amount: Amount,
) -> Outcome<Loads> {
    let topics = loads::topics_of_each(cluster, prefix, &NODES, durability)?;
    let one = loads::topics_of_each(cluster, &format!("{prefix}-small"), &NODES[..1], durability)?;
    let pace_on =
        loads::topics_of_each(cluster, &format!("{prefix}-paced"), &NODES[..1], durability)?;
    let _touched = cluster.settle()?;
    let before = cluster.cpu_seconds()?;
    let large = loads::produce(&topics, amount.bytes)?;
    let large_cpu = cluster.cpu_seconds()? - before;
    let _touched = cluster.settle()?;
    let before = cluster.cpu_seconds()?;
    let (name, address) = &one[0];
    let small = tiny::produce(*address, std::slice::from_ref(name), CONNECTIONS, amount.requests)?;
    let small_cpu = cluster.cpu_seconds()? - before;
    let _touched = cluster.settle()?;
    let paced = paced::run(pace_on[0].1, &pace_on[0].0, amount.pace)?;
    for (name, _) in topics.iter().chain(&one).chain(&pace_on) {
        delete_topic(&mut cluster.dial(NODES[0])?, name)?;
    }
    Ok(Loads { large, large_cpu, small, small_cpu, paced })
}

impl Pass<'_> {
    fn push_loads(&mut self, durability: Durability, loads: &Loads) {
        let Loads { large, small, paced, .. } = loads;
        let per_gib = GIB / large.bytes as f64;
        let of = durability.name();
        self.rate(format!("{of}: produce, MB/s"), large.rate());
        self.cost(format!("{of}: produce, brokers' CPU s/GiB"), loads.large_cpu * per_gib);
        let own = large.own_cpu_seconds * per_gib;
        self.cost(format!("{of}: produce, generator CPU s/GiB (the control)"), own);
        self.percentiles(&format!("{of}: produce"), large);
        let rate = small.requests as f64 / small.seconds;
        self.rate(format!("{of}: small requests/s"), rate);
        let cpu = loads.small_cpu * MILLION / small.requests as f64;
        self.cost(format!("{of}: brokers' CPU s for a million small requests"), cpu);
        self.percentiles(&format!("{of}: small requests"), small);
        self.percentiles(&format!("{of}, {} records/s", self.scale.pace.rate), paced);
    }

    fn percentiles(&mut self, what: &str, run: &Run) {
        for (name, part) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
            self.cost(format!("{what}, {name} ms"), run.percentile_ms(part));
        }
    }
}

fn kill_leader(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    for kill in 0..pass.scale.kills {
        let controller = active_controller(cluster, NODES[0])?;
        let (victim, _) = cluster.others(controller)[kill % 2];
        kill_one(pass, cluster, victim, kill, Meanwhile::Produce)?;
    }
    Ok(())
}

fn kill_controller(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    for kill in 0..pass.scale.kills {
        let controller = active_controller(cluster, NODES[0])?;
        kill_one(pass, cluster, controller, kill, Meanwhile::ProduceAndCreate)?;
    }
    Ok(())
}

/// Kills a node, records the results, and restarts the node.
fn kill_one(
    pass: &mut Pass<'_>,
    cluster: &mut Cluster,
    victim: i32,
    kill: usize,
    meanwhile: Meanwhile,
) -> Outcome<()> {
    let topic = format!("failover-{meanwhile:?}-{}-{kill}", pass.number);
    let partitions = pass.scale.partitions;
    let cost = failover::kill(cluster, victim, &topic, partitions, meanwhile)?;
    let what = match meanwhile {
        Meanwhile::Produce => "leader killed",
        Meanwhile::ProduceAndCreate => "leader that is the active controller killed",
    };
    pass.cost(format!("{what}: to new leaders of all partitions, ms"), cost.led_ms);
    let first = format!("{what}: to the first acknowledged produce");
    pass.cost(format!("{first}, median ms"), cost.percentile_ms(0.5));
    pass.cost(format!("{first}, p99 ms"), cost.percentile_ms(0.99));
    pass.cost(format!("{first}, max ms"), cost.percentile_ms(1.0));
    if let Some(created) = cost.created_ms {
        pass.cost("active controller killed: to the next created topic, ms", created);
    }
    let started = Instant::now();
    cluster.respawn(pass.bench, victim)?;
    cluster.await_ready(victim)?;
    let (other, _) = cluster.others(victim)[0];
    await_in_sync(cluster, other, &[&topic], partitions, NODES.len())?;
    let back = started.elapsed().as_secs_f64() * 1e3;
    pass.cost(format!("{what}: its start to in sync with all again, ms"), back);
    delete_topic(&mut cluster.dial(other)?, &topic)
}

fn catch_up(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    for kill in 0..pass.scale.kills {
        let controller = active_controller(cluster, NODES[0])?;
        let (victim, _) = cluster.others(controller)[kill % 2];
        let name = format!("caught-up-{}-{kill}", pass.number);
        let bytes = pass.scale.caught_up_bytes;
        let time = loads::catch_up(pass.bench, cluster, victim, &name, bytes)?;
        let what = format!("empty replica, {} MiB", bytes >> 20);
        let (start, ready) = (time.from_start.as_secs_f64(), time.from_ready.as_secs_f64());
        pass.cost(format!("{what}: start to in sync, ms"), start * 1e3);
        pass.cost(format!("{what}: first response to in sync, ms"), ready * 1e3);
        for (leader, _) in cluster.others(victim) {
            delete_topic(&mut cluster.dial(leader)?, &format!("{name}-{leader}"))?;
        }
    }
    Ok(())
}

fn create_many(pass: &mut Pass<'_>, cluster: &mut Cluster) -> Outcome<()> {
    if pass.number > 0 {
        return Ok(());
    }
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
    if pass.number > 0 {
        return Ok(());
    }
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
    let runs = if pass.system == System::Kafka { pass.scale.kills } else { runs };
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
