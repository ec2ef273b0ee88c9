//! Three nodes with default settings, through a year of ordinary use. Nothing may grow with their age.
//!
//! Each week the [company] works for some seconds, one node restarts, and the nodes are [measured](growth). The rest of
//! the week passes within one tick, as if all machines were suspended. After that every timer is due, so retention,
//! expiry, compaction and snapshots each run once a week.

mod company;
mod growth;
mod past;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use turmoil::Sim;

use crate::machine::Machine;
use crate::network::Cuts;
use crate::shape::{MachineConfig, Roles, Shape};
use crate::store::SimStore;
use crate::trace::Trace;
use crate::workload::HOST;
use crate::{ONE_AT_A_TIME, align_task_ids, network_with, panics};
use company::Company;
pub use growth::Growth;

const SEED: u64 = 0;
const NODES: usize = 3;
const WEEK: Duration = Duration::from_hours(7 * 24);
/// Nothing here depends on a race, and most ticks are idle.
const TICK: Duration = Duration::from_millis(10);
/// After this time, the nodes have reacted to a start or to a jump.
const SETTLING: Duration = Duration::from_secs(1);
/// A cluster without faults does anything within this time.
const SOON: Duration = Duration::from_secs(120);
/// As many short jobs a week as an internal topic has partitions, so that all of these are soon in use.
const JOBS: usize = 50;
const INTERNAL_PARTITIONS: [&str; 3] = [
    "offsets.topic.num.partitions",
    "transaction.state.log.num.partitions",
    "share.coordinator.state.topic.num.partitions",
];

/// The size of a run.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    /// In the first half of them, everything must reach its level.
    pub weeks: usize,
    /// The partitions of each internal topic, which take most of the time. `None` is the default of the nodes.
    pub internal_partitions: Option<usize>,
}

/// Runs the cluster.
///
/// # Panics
/// A node ends by itself, or the cluster does not serve the company.
#[must_use]
pub fn run(span: Span) -> Growth {
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let (mut year, mut growth) = (Year::new(span), Growth::new(span.weeks));
    for week in 0..span.weeks {
        year.settle();
        year.work(week);
        for machine in &year.machines {
            growth.measure(week, machine);
        }
        let ending = if week.is_multiple_of(2) { Ending::Stop } else { Ending::Kill };
        growth.on_start(week, ending, year.restart(week % NODES, ending));
        year.settle();
        year.skip(WEEK);
    }
    growth
}

/// How the process of a node ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Stop,
    Kill,
}

struct Year<'a> {
    sim: Sim<'a>,
    machines: Vec<Machine>,
    trace: Trace,
    /// The work that the company has to do.
    due: Rc<Cell<Option<(usize, Duration)>>>,
    /// The sum of all jumps.
    skipped: Duration,
}

impl Year<'_> {
    fn new(span: Span) -> Self {
        let mut settings = Vec::new();
        if let Some(count) = span.internal_partitions {
            settings.extend(INTERNAL_PARTITIONS.map(|name| (name, count.to_string())));
        }
        let jobs = span.internal_partitions.unwrap_or(JOBS);
        let places =
            (1..).take(NODES).map(|number| MachineConfig { number, roles: Roles::Both }).collect();
        let shape = Shape { places, sync_ms: 0, has_defaults: true, settings, ..Shape::of(SEED) };
        let (trace, cuts) = (Trace::default(), Cuts::default());
        let (mut sim, store) = (network_with(SEED, TICK), SimStore::new(SEED, &trace));
        let machine = |place| Machine::new(&shape, place, SEED, (&cuts, &store), &trace);
        let machines = Vec::from_iter(shape.places.iter().map(machine));
        machines.iter().for_each(|machine| machine.join(&mut sim));
        let due = Rc::new(Cell::new(None));
        let orders = Rc::clone(&due);
        sim.host(HOST, move || {
            let (due, bootstrap) = (Rc::clone(&orders), shape.bootstrap());
            async move {
                if let Some((week, skipped)) = due.get() {
                    let worked = Company { bootstrap, jobs, week, skipped }.work().await;
                    worked.map_err(|error| format!("the work of week {week} fails: {error}"))?;
                    due.set(None);
                }
                std::future::pending().await
            }
        });
        Self { sim, machines, trace, due, skipped: Duration::ZERO }
    }

    /// Runs the programs of the company, and ends them.
    fn work(&mut self, week: usize) {
        self.due.set(Some((week, self.skipped)));
        self.sim.bounce(HOST);
        self.run_until("the work of the company", |year| year.due.get().is_none());
        self.sim.crash(HOST);
    }

    /// Returns the bytes that the node reads until it serves again.
    fn restart(&mut self, node: usize, ending: Ending) -> u64 {
        if ending == Ending::Stop {
            self.machines[node].terminate();
            self.run_until("a stop", |year| year.machines[node].ended().is_some());
            assert_eq!(self.machines[node].ended().unwrap(), "clean shutdown");
        }
        self.machines[node].kill(&mut self.sim);
        let before = self.machines[node].machine_disk.bytes_read();
        self.machines[node].start(&mut self.sim);
        self.run_until("a start", |year| year.machines[node].is_serving());
        self.machines[node].machine_disk.bytes_read() - before
    }

    fn skip(&mut self, time: Duration) {
        Machine::skip_time(&self.machines, time, || tick(&mut self.sim));
        self.skipped += time;
    }

    fn settle(&mut self) {
        let earliest = self.sim.elapsed() + SETTLING;
        self.run_until("a recovery", |year| year.sim.elapsed() >= earliest && year.is_whole());
    }

    /// Whether all nodes serve, and know all replicas to be in sync.
    fn is_whole(&self) -> bool {
        self.machines.iter().all(|machine| {
            let Some(image) = machine.image() else { return false };
            let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
            machine.is_steady()
                && image.brokers.values().all(|broker| broker.is_active())
                && partitions.all(|it| it.leader.0 >= 0 && it.isr.len() == it.replicas.len())
        })
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.sim.elapsed() + SOON;
        while !is_done(self) {
            assert!(self.sim.elapsed() < deadline, "{what} takes longer than {SOON:?}");
            for machine in &self.machines {
                assert_eq!(machine.ended(), None, "{} has ended", machine.name);
            }
            self.trace.at((self.sim.elapsed() + self.skipped).as_millis() as u64);
            tick(&mut self.sim);
        }
    }
}

fn tick(sim: &mut Sim<'_>) {
    panics::on_tick();
    if let Err(error) = sim.step() {
        panic!("{error}");
    }
    panics::assert_none();
}
