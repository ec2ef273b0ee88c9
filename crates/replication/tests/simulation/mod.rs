//! Simulates one partition on several replicas, from a seed: lost, duplicated and delayed messages,
//! power cuts that lose unflushed records and undo truncations, lost disks, fencing, elections,
//! reassignments.
//!
//! [`Seeds`] has the environment variables that choose the seeds.

mod cluster;
pub(crate) mod controller;
mod disk;
mod faults;
mod oracle;

use cluster::Cluster;
use kalda_env::seeded::{Replay, Seeds, affordable};

/// The rarest event needs about so many.
const SEEDS: u32 = 2000;
const REPLAY: &str = "cargo test -p kalda-replication --test all simulation::seeds -- --nocapture";

fn run(seed: u64, is_verbose: bool) -> Cluster {
    let _replay = Replay { seed, command: REPLAY };
    let mut cluster = Cluster::new(seed, is_verbose);
    cluster.run_with_faults();
    cluster.settle();
    cluster
}

#[test]
fn seeds() {
    let Seeds { range, is_verbose } = Seeds::from_env(affordable(SEEDS).into());
    let is_complete = range.end - range.start >= SEEDS.into();
    let mut sum = oracle::Counts::default();
    for seed in range {
        sum.add(&run(seed, is_verbose).oracle.counts);
    }
    println!("{sum:?}");
    // Every kind of event must have happened.
    if is_complete {
        sum.assert_that_all_happened();
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [1, 7, 42, 1001] {
        let (first, second) = (run(seed, false), run(seed, false));
        assert_eq!(first.trace, second.trace, "seed {seed}");
    }
    assert_ne!(run(1, false).trace, run(2, false).trace);
}
