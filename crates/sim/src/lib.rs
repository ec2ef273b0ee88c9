//! Simulates a whole cluster from a seed: machines with faulty disks, clocks and network, the real
//! server on each of them, and real clients. An oracle checks what the clients see, and a watch
//! checks the nodes and disks against each other.
//!
//! Everything runs on one thread, in simulated time. Run by the tests of this crate, see
//! `docs/reliability.md`.

#![allow(clippy::unwrap_used, reason = "a simulation fails by panicking")]

mod chance;
mod clock;
mod copies;
mod disk;
mod faults;
mod group;
mod groups;
mod guest;
mod journal;
mod lines;
mod lookups;
mod machine;
pub mod model;
mod movers;
mod moves;
mod network;
mod operator;
mod oracle;
mod panics;
mod secrets;
mod shape;
mod slowness;
mod store;
mod threads;
mod trace;
pub mod volumes;
mod watch;
mod workload;
pub mod year;

use std::rc::Rc;
use std::time::Duration;

use turmoil::Sim;

use faults::FaultInjector;
use machine::Machine;
use network::Cuts;
use shape::Shape;
use store::SimStore;
use watch::Watch;
use workload::{Phase, Workload};

pub use lookups::failover_ms;
pub use moves::{Moves, run_mirror, run_shrinks};
pub use oracle::{Counts, SEEDS_FOR_ALL, SEEDS_FOR_MOST};
pub use slowness::run_slowness;

/// Events on different nodes within one tick count as simultaneous.
const TICK: Duration = Duration::from_millis(2);
/// A new cluster has its topics after this time.
const BEGIN_MAX_MS: u64 = 40_000;
/// After the faults, the final checks are done within this time.
const END_MAX_MS: u64 = 120_000;
/// After the clients have ended, the cluster is idle within this time.
const IDLE_MAX_MS: u64 = 20_000;

/// How often the disks are searched for erased records that have come back.
const LOOK_FOR_ERASED_MS: u64 = 500;

/// The options of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The seed, which determines everything.
    pub seed: u64,
    /// How long faults are injected, in simulated seconds.
    pub seconds: u64,
    /// Whether one of the disks flips bits in stored records.
    pub flips_bits: bool,
    /// Whether the topics are tiered, with a store that has faults of its own.
    pub is_tiered: bool,
    /// Whether a client erases records of a further topic.
    pub erases: bool,
    /// Whether to print the events.
    pub is_verbose: bool,
}

/// The result of a run without violations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// How often each kind of event happened.
    pub counts: Counts,
    /// A hash of all writes and responses, and the number of events.
    pub digest: (u64, u64),
    /// The number of segments in the object store.
    pub tiered_segments: u64,
    /// The objects of diskless topics in the store at the end.
    pub diskless_objects: u64,
    /// The number of complete erasures.
    pub erasures: usize,
    /// The simulated time.
    pub elapsed: Duration,
}

/// Runs a cluster with a seed.
///
/// # Panics
/// An invariant is violated.
#[must_use]
pub fn run(options: Options) -> Outcome {
    let Options { seed, seconds, is_verbose, .. } = options;
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let trace = trace::Trace::new(is_verbose);
    let cuts = Cuts::default();
    let mut sim = network_of(seed);
    let shape = Shape { is_tiered: options.is_tiered, erases: options.erases, ..Shape::of(seed) };
    let store = SimStore::new(seed, &trace);
    trace.log(&shape.description());
    let machine = |place| Machine::new(&shape, place, seed, (&cuts, &store), &trace);
    let machines: Vec<Machine> = shape.places.iter().map(machine).collect();
    machines.iter().for_each(|machine| machine.join(&mut sim));
    let workload = Workload::new(seed, &shape, &cuts, &trace);
    sim.client(workload::HOST, Rc::clone(&workload).run());
    let watch = Watch::new(!options.flips_bits);
    let mut run =
        Run { sim, machines, trace, watch, workload: &workload, store: &store, erasures: 0 };

    while workload.phase.get() == Phase::Begin {
        assert!(run.now_ms() < BEGIN_MAX_MS, "the topics do not exist after {BEGIN_MAX_MS} ms");
        run.step();
    }
    let mut faults = FaultInjector::new(options, &shape, &cuts, &run.trace, run.now_ms());
    store.set_faults(true);
    lookups::slow_down(seed, &run.machines, &run.trace);
    let end_ms = run.now_ms() + seconds * 1000;
    while run.now_ms() < end_ms {
        run.step();
        let now = run.now_ms();
        faults.step(&mut run.sim, &run.machines, now);
    }
    faults.end(&mut run.sim, &run.machines);
    store.set_faults(false);
    run.machines.iter().for_each(|machine| machine.set_lookup_ms(0));
    workload.phase.set(Phase::Healed);
    run.trace.log("the faults end");
    let most_ms = run.now_ms() + END_MAX_MS;
    while workload.phase.get() != Phase::Done {
        assert!(run.now_ms() < most_ms, "the final checks take longer than {END_MAX_MS} ms");
        run.step();
        // A node may have been about to stop when the faults ended.
        faults.start_ended(&mut run.sim, &run.machines);
    }
    run.finish();

    let mut counts = workload.oracle.borrow().counts.clone();
    counts.add(&faults.counts);
    Outcome {
        counts,
        digest: run.trace.digest(),
        tiered_segments: store.segments(),
        diskless_objects: store.diskless_objects(),
        erasures: run.erasures,
        elapsed: run.sim.elapsed(),
    }
}

fn network_of<'a>(seed: u64) -> Sim<'a> {
    network_with(seed, TICK)
}

fn network_with<'a>(seed: u64, tick: Duration) -> Sim<'a> {
    turmoil::Builder::new()
        .rng_seed(seed)
        .tick_duration(tick)
        .simulation_duration(Duration::from_secs(1_000_000))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(8))
        .tcp_capacity(65_536)
        .build()
}

/// The state of a run.
struct Run<'a> {
    sim: Sim<'a>,
    machines: Vec<Machine>,
    trace: trace::Trace,
    watch: Watch,
    workload: &'a Workload,
    store: &'a SimStore,
    /// The number of erasures that were complete at the last check.
    erasures: usize,
}

impl Run<'_> {
    fn now_ms(&self) -> u64 {
        self.sim.elapsed().as_millis() as u64
    }

    fn advance(&mut self) {
        self.trace.at(self.now_ms());
        panics::on_tick();
        if let Err(error) = self.sim.step() {
            panic!("{error}");
        }
        panics::assert_none();
        self.machines.iter().for_each(|machine| machine.clean_up(&mut self.sim));
    }

    fn step(&mut self) {
        self.advance();
        let now_ms = self.now_ms();
        self.watch.check(&self.machines, now_ms);
        let erased = &self.workload.secrets.borrow().erased;
        let is_new = std::mem::replace(&mut self.erasures, erased.len()) < erased.len();
        if is_new || !erased.is_empty() && now_ms.is_multiple_of(LOOK_FOR_ERASED_MS) {
            secrets::check_gone(erased, &self.machines, self.store);
        }
    }

    /// Waits until the cluster is idle after the clients have ended, then runs the final checks.
    fn finish(&mut self) {
        let most_ms = self.now_ms() + IDLE_MAX_MS;
        while let Err(why) = self.watch.check_idle(&self.machines) {
            assert!(
                self.now_ms() < most_ms,
                "the cluster is not idle after {IDLE_MAX_MS} ms: {why}"
            );
            self.step();
        }
        self.watch.check_end(&self.machines);
    }
}

/// Serialises the runs. tokio drops the tasks of a runtime in an order that depends on the lowest
/// bits of their process-wide ids, so no other run may create tasks in between, and every run must
/// start at an aligned id.
static ONE_AT_A_TIME: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

fn align_task_ids() {
    const ALIGNED: u64 = 1 << 12;
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(async {
        loop {
            let number: u64 = tokio::spawn(async {}).id().to_string().parse().unwrap();
            if number.is_multiple_of(ALIGNED) {
                return;
            }
        }
    });
}
