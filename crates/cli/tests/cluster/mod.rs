//! Three nodes as processes, with faults: killed one by one or together, stopped, paused,
//! disconnected, out of disk space, or restarted with an empty disk. Meanwhile producers,
//! transactions, groups and consumers work and store what was acknowledged.
//!
//! A round consists of work, one or two faults during it, and a check of everything after the
//! repair, when all replicas are in sync. `KALDA_CLUSTER_SECONDS` (default 40) limits the time in
//! which rounds start, `KALDA_SEED` (default: the clock) sets the seed, and `KALDA_FAULTS`
//! (default: all) lists the faults, separated by commas. A failure prints the command that repeats
//! it, and keeps the directories.

pub(crate) mod appender;
mod check;
mod faults;
mod network;
mod nodes;
mod replicas;
mod watcher;
mod workers;

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use kalda_client::Client;
use kalda_env::{Rng, SeededRng};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::process::{check_logs, pause};
use check::Known;
use faults::{Fault, KINDS};
use nodes::{Cluster, NODES};
use workers::{Kills, Phase, Workers};

use crate::transactions::copier;
use crate::transactions::mover::{self, Outcome};

/// Longer than any step takes on a busy machine after all faults are repaired.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than a round with all of its faults.
pub(crate) const ROUND_MAX: Duration = Duration::from_secs(240);
/// The default of `KALDA_CLUSTER_SECONDS`.
const SECONDS: u64 = 40;

/// A client with short retry delays.
pub(crate) fn client_of(bootstrap: &str, settings: &[(&str, &str)]) -> Client {
    let mut builder = Client::builder(bootstrap);
    for (key, value) in [("reconnect.backoff.max.ms", "50"), ("retry.backoff.max.ms", "100")] {
        builder = builder.set(key, value);
    }
    for (key, value) in settings {
        builder = builder.set(key, value);
    }
    builder.build().unwrap()
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

struct Test {
    seed: u64,
    numbers: SeededRng,
    kinds: Vec<usize>,
    runtime: Runtime,
    workers: Workers,
    known: Known,
    /// Declared before `home`, because it must be dropped first.
    cluster: Cluster,
    home: tempfile::TempDir,
    /// The number of faults of each kind.
    faults: [u64; KINDS.len()],
    rounds: u64,
    compared: (usize, usize),
}

impl Drop for Test {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.home.disable_cleanup(true);
            let kinds: Vec<_> = self.kinds.iter().map(|kind| KINDS[*kind]).collect();
            eprintln!(
                "failed in round {} after {:?}; see {}\nagain: KALDA_SEED={} KALDA_FAULTS='{}' KALDA_CLUSTER_SECONDS=600 cargo test -p kalda --test all cluster::",
                self.rounds,
                self.counts(),
                self.home.path().display(),
                self.seed,
                kinds.join(","),
            );
        }
    }
}

impl Test {
    fn new(seed: u64, kinds: Vec<usize>) -> Self {
        let numbers = SeededRng::new(seed);
        let home = tempfile::tempdir().unwrap();
        Self {
            seed,
            workers: Workers::new(&numbers),
            numbers,
            kinds,
            runtime: runtime(),
            known: Known::default(),
            cluster: Cluster::new(home.path()),
            home,
            faults: [0; KINDS.len()],
            rounds: 0,
            compared: (0, 0),
        }
    }

    fn counts(&self) -> Vec<(&'static str, u64)> {
        KINDS.into_iter().zip(self.faults).filter(|(_, times)| *times > 0).collect()
    }

    fn set_up(&mut self) {
        self.cluster.start_all();
        self.cluster.wait_until_ready();
        let bootstrap = self.cluster.bootstrap();
        self.runtime.block_on(self.workers.set_up(&bootstrap));
    }

    /// One round: work, faults during it, and a check of everything.
    fn round(&mut self) {
        self.rounds += 1;
        let kills = Kills::draw(&self.numbers);
        let count = 1 + self.numbers.below(2);
        let faults: Vec<Fault> =
            (0..count).map(|_| Fault::draw(&self.numbers, &self.kinds)).collect();
        let between = Duration::from_millis(50 + self.numbers.below(1_000));
        eprintln!("round {}: {faults:?}, {kills:?}", self.rounds);
        for fault in &faults {
            self.faults[fault.kind()] += 1;
        }
        let bootstrap = self.cluster.bootstrap();
        let (phase, watched) = watch::channel(Phase::Running);
        let (runtime, workers, cluster) = (&self.runtime, &mut self.workers, &mut self.cluster);
        std::thread::scope(|scope| {
            let control = scope.spawn(move || {
                // The other threads must end even if this one panics.
                let phase = Ending(phase);
                let runtime = self::runtime();
                let client = client_of(&bootstrap, &[]);
                for fault in faults {
                    pause(between);
                    runtime.block_on(fault.perform(cluster, &client));
                    phase.0.send_replace(Phase::Dying);
                }
                runtime.block_on(cluster.wait_until_whole());
            });
            runtime.block_on(workers.round(&watched, kills));
            if let Err(panic) = control.join() {
                std::panic::resume_unwind(panic);
            }
        });
        let bootstrap = self.cluster.bootstrap();
        self.runtime.block_on(self.workers.restart(&bootstrap));
        self.check(self.rounds.is_multiple_of(10));
    }

    /// Called when all producers are idle and the transactions of killed ones are aborted, so that
    /// every outcome is final.
    fn check(&mut self, is_whole: bool) {
        let committed = [("isolation.level", "read_committed")];
        let client = client_of(&self.cluster.bootstrap(), &committed);
        let check = self.known.check(&client, &self.cluster, &mut self.workers, is_whole);
        self.runtime.block_on(check);
        let data = NODES.map(|node| self.cluster.data(node));
        let topics = BTreeSet::from([mover::TOPIC, copier::TOPIC, appender::TOPIC]);
        self.compared = replicas::wait_until_equal(&data, &topics);
    }

    /// A clean stop and another start must not change anything. Then check all log files.
    fn finish(&mut self) -> usize {
        self.check(true);
        self.cluster.stop_all();
        self.cluster.start_all();
        self.runtime.block_on(self.cluster.wait_until_whole());
        self.check(true);
        self.cluster.stop_all();
        let data = NODES.map(|node| self.cluster.data(node));
        data.iter().map(|data| check_logs(data)).sum()
    }
}

/// Ends the round when dropped.
struct Ending(watch::Sender<Phase>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.send_replace(Phase::Over);
    }
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// The faults of `KALDA_FAULTS`.
fn kinds() -> Vec<usize> {
    let Ok(names) = std::env::var("KALDA_FAULTS") else { return (0..KINDS.len()).collect() };
    let kind = |name: &str| KINDS.iter().position(|kind| *kind == name);
    names.split(',').map(|name| kind(name).unwrap_or_else(|| panic!("{name}: {KINDS:?}"))).collect()
}

#[test]
#[ignore = "needs root, for networks and disks of its own"]
fn faults_of_a_minority_and_the_death_of_all_lose_nothing() {
    let start = Instant::now();
    let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let seed = from_environment("KALDA_SEED").unwrap_or(clock.as_nanos() as u64);
    let seconds = from_environment("KALDA_CLUSTER_SECONDS").unwrap_or(SECONDS);
    let mut test = Test::new(seed, kinds());
    test.set_up();
    while start.elapsed() < Duration::from_secs(seconds) {
        test.round();
    }
    let batches = test.finish();
    let outcomes = test.workers.movers.iter().flat_map(|mover| mover.transactions.values());
    let (committed, aborted): (Vec<_>, Vec<_>) =
        outcomes.partition(|written| written.outcome == Outcome::Committed);
    let acknowledged: u64 = test.workers.appenders.iter().map(|one| one.acknowledged).sum();
    let compared: u64 = test.workers.watchers.iter().map(|one| one.compared).sum();
    assert!(acknowledged > 0 && compared > 0 && !committed.is_empty());
    println!(
        "seed {seed}: {} rounds, {:?}; {acknowledged} records acknowledged, {} transactions committed and {} aborted, {} records copied, {} commits of offsets, {compared} records watched, {} partitions of {} bytes equal on all nodes, {batches} batches on disk, {:?}",
        test.rounds,
        test.counts(),
        committed.len(),
        aborted.len(),
        test.workers.copier.copied,
        test.workers.member.commits,
        test.compared.0,
        test.compared.1,
        start.elapsed()
    );
}
