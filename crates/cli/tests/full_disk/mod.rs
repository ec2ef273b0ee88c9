//! Disks that are filled up under load, on a single node and in a cluster of three. No broker ends,
//! no acknowledged record is lost, and service returns by itself.
//!
//! In each round, producers or another program fill one disk or all. Some nodes are restarted
//! meanwhile. Then space is freed in one of several ways, and everything is checked.
//! `KALDA_FULL_DISK_ROUNDS` (default 2) is the number of rounds, `KALDA_SEED` (default: the clock) the
//! seed, and `KALDA_FILE_SYSTEM=ext4` or `xfs` uses image files instead of file systems in memory.

mod disk;
mod inodes;
mod nodes;
mod round;
mod writers;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use kalda_client::Client;
use kalda_client::admin::NewTopic;
use kalda_env::SeededRng;
use kalda_model::TopicPartition;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use nodes::Nodes;
use round::{BULK, Round};

use crate::cluster::appender::{self, Appender};
use crate::transactions::mover;
use crate::transactions::reader::{self, Seen};

/// Longer than any step takes on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// A client with short retry delays.
pub(crate) fn client_of(bootstrap: &str, settings: &[(&str, &str)]) -> Client {
    let short = [("reconnect.backoff.max.ms", "50"), ("retry.backoff.max.ms", "100")];
    let all = short.iter().chain(settings);
    all.fold(Client::builder(bootstrap), |builder, (key, value)| builder.set(key, value))
        .build()
        .unwrap()
}

pub(crate) fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

struct Test {
    seed: u64,
    numbers: SeededRng,
    runtime: Runtime,
    appender: Appender,
    seen: Seen,
    read_to: BTreeMap<TopicPartition, i64>,
    /// Declared before `home`, because it must be dropped first.
    nodes: Nodes,
    home: tempfile::TempDir,
    rounds: u64,
}

impl Drop for Test {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.home.disable_cleanup(true);
            eprintln!(
                "failed in round {}; see {}\nagain: KALDA_SEED={} KALDA_FULL_DISK_ROUNDS={} cargo test -p kalda --test all full_disk:: -- --ignored",
                self.rounds,
                self.home.path().display(),
                self.seed,
                self.rounds,
            );
        }
    }
}

impl Test {
    fn start(count: u8) -> Self {
        let clock = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let seed = from_environment("KALDA_SEED").unwrap_or(clock.as_nanos() as u64);
        let home = tempfile::tempdir().unwrap();
        let mut test = Self {
            seed,
            numbers: SeededRng::new(seed),
            runtime: runtime(),
            appender: Appender::new("lasting", seed),
            seen: Seen::new(),
            read_to: BTreeMap::new(),
            nodes: Nodes::start(home.path(), count),
            home,
            rounds: 0,
        };
        let bootstrap = test.nodes.bootstrap();
        test.runtime.block_on(async {
            let admin = client_of(&bootstrap, &[]).admin();
            for name in [appender::TOPIC, BULK] {
                let partitions = Some(mover::PARTITIONS);
                let topic = NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() };
                admin.create_topic(&topic, false).await.unwrap();
            }
        });
        let within = test.runtime.enter();
        test.appender.restart(|settings| client_of(&bootstrap, settings));
        drop(within);
        test
    }

    /// The appender works all the time: none of its records may fail.
    fn round(&mut self) {
        self.rounds += 1;
        let round = Round::draw(&self.numbers, self.nodes.count());
        eprintln!("round {}: {round:?}", self.rounds);
        let (over, mut is_over) = watch::channel(false);
        let (nodes, runtime, appender) = (&mut self.nodes, &self.runtime, &mut self.appender);
        std::thread::scope(|scope| {
            let control = scope.spawn(move || {
                // The appender must end even if this thread panics.
                let _over = Ending(over);
                self::runtime().block_on(round.perform(nodes));
            });
            runtime.block_on(async {
                while !*is_over.borrow_and_update() {
                    appender.step().await;
                }
                appender.settle(0).await;
            });
            if let Err(panic) = control.join() {
                std::panic::resume_unwind(panic);
            }
        });
        self.check();
    }

    /// Every acknowledged record is there, once and in order.
    fn check(&mut self) {
        let client = client_of(&self.nodes.bootstrap(), &[]);
        let read = reader::read_committed(&client, appender::TOPIC, &mut self.read_to);
        let new = self.runtime.block_on(read);
        for (at, value) in &new {
            assert!(self.appender.on_found(*at, value), "unexpected {value}");
        }
        self.appender.on_end();
        self.seen.extend(new);
    }

    /// Runs all rounds, restarts the nodes and reads everything once more.
    fn run(mut self) {
        let start = Instant::now();
        let rounds = from_environment("KALDA_FULL_DISK_ROUNDS").unwrap_or(2);
        for _ in 0..rounds {
            self.round();
        }
        self.nodes.restart_all();
        let client = client_of(&self.nodes.bootstrap(), &[]);
        let mut from_the_start = BTreeMap::new();
        let all = reader::read_committed(&client, appender::TOPIC, &mut from_the_start);
        assert!(self.runtime.block_on(all) == self.seen, "records do not change");
        let batches = self.nodes.finish();
        println!(
            "seed {}: {rounds} rounds on {} nodes, {} records acknowledged, {batches} batches on disk, {:?}",
            self.seed,
            self.nodes.count(),
            self.appender.acknowledged,
            start.elapsed()
        );
    }
}

/// Ends the round when dropped.
struct Ending(watch::Sender<bool>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_single_node_survives_its_full_disk() {
    Test::start(1).run();
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_cluster_survives_one_full_disk_and_all() {
    Test::start(3).run();
}
