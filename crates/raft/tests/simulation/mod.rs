//! Simulates whole quorums from a seed: lost, duplicated and delayed messages, network partitions,
//! power cuts, voter changes, snapshots.
//!
//! [`Seeds`] has the environment variables that choose the seeds.

mod cluster;
mod disk;
mod faults;
mod names;
mod oracle;

use cluster::Cluster;
use kalda_env::seeded::{Replay, Seeds, affordable};
use kalda_env::{Rng, SeededRng};

const SEEDS: u64 = affordable(2500) as u64;
const REPLAY: &str = "cargo test -p kalda-raft --test all simulation::seeds -- --nocapture";

fn run(seed: u64, is_verbose: bool) -> Cluster {
    let _replay = Replay { seed, command: REPLAY };
    let mut cluster = Cluster::new(seed, is_verbose);
    cluster.run_with_faults();
    cluster.heal_and_settle();
    cluster
}

#[test]
fn seeds() {
    let Seeds { range, is_verbose } = Seeds::from_env(SEEDS);
    let is_complete = range.end - range.start >= SEEDS;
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
fn equal_seeds_have_equal_traces() {
    for seed in [1, 7, 42, 1001] {
        let (first, second) = (run(seed, false), run(seed, false));
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert!(first.steps > 100, "seed {seed}");
    }
    assert_ne!(run(1, false).trace, run(2, false).trace);
}

/// Strimzi removes the file with the vote at every start.
#[test]
fn a_removed_quorum_state_causes_no_second_vote() {
    for seed in 0..SEEDS / 5 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::new(seed, false);
        cluster.removes_state = true;
        cluster.run_with_faults();
        cluster.heal_and_settle();
    }
}

/// An observer without a leader rejected every pre-vote, and a candidate whose log contained it as
/// a voter needed its pre-vote.
#[test]
fn seed_1966_an_observer_does_not_block_elections_forever() {
    run(1966, false);
}

/// Pre-vote (KIP-996): an isolated node cannot win, so it does not increase its epoch.
#[test]
fn an_isolated_node_does_not_increase_its_epoch() {
    for seed in 0..20 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, 3);
        cluster.settle();
        let leader = cluster.leader().unwrap();
        let epoch = cluster.epoch_of(leader);
        let isolated = (0..3).find(|index| *index != leader).unwrap();
        cluster.isolate(isolated);
        cluster.run_for(120_000);
        assert_eq!(cluster.epoch_of(isolated), epoch, "seed {seed}");
        cluster.heal_network();
        cluster.settle();
        assert_eq!(
            cluster.leader(),
            Some(leader),
            "seed {seed}: the leader is the same after its return"
        );
        assert_eq!(cluster.epoch_of(leader), epoch, "seed {seed}");
    }
}

/// Check quorum: an isolated leader resigns once, and the others elect a new one.
#[test]
fn an_isolated_leader_resigns() {
    for seed in 0..20 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, 5);
        cluster.settle();
        let old = cluster.leader().unwrap();
        let epoch = cluster.epoch_of(old);
        cluster.isolate(old);
        cluster.run_for(10_000);
        let new = cluster.leader().unwrap();
        assert_ne!(new, old, "seed {seed}");
        cluster.run_for(60_000);
        assert!(cluster.epoch_of(old).0 <= epoch.0 + 1, "seed {seed}: it resigned once");
        cluster.heal_network();
        cluster.settle();
        assert_eq!(cluster.leader(), Some(new), "seed {seed}");
    }
}

/// Followers keep fetching during a slow flush, so the leader stays, and all records are committed
/// in the end.
#[test]
fn a_leader_is_kept_while_the_disks_are_slow() {
    for seed in 0..20 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, 3);
        cluster.settle();
        let leader = cluster.leader().unwrap();
        let epoch = cluster.epoch_of(leader);
        cluster.network.flush_ms_max = 15_000;
        for _ in 0..60 {
            cluster.write(leader).unwrap();
            cluster.run_for(1000);
        }
        assert_eq!(cluster.leader(), Some(leader), "seed {seed}");
        assert_eq!(cluster.epoch_of(leader), epoch, "seed {seed}");
        cluster.network.flush_ms_max = 10;
        cluster.settle();
        assert_eq!(cluster.epoch_of(leader), epoch, "seed {seed}");
    }
}

/// The successor of a leader that resigns does not wait for a timeout.
#[test]
fn a_leader_that_resigns_is_replaced_at_once() {
    let mut slowest = 0;
    for seed in 0..40 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, if seed % 2 == 0 { 3 } else { 5 });
        cluster.settle();
        let old = cluster.leader().unwrap();
        cluster.resign(old);
        let begun = cluster.now;
        while cluster.leader().is_none_or(|new| new == old) {
            cluster.run_for(10);
            assert!(cluster.now - begun < 1000, "seed {seed}: no new leader");
        }
        slowest = slowest.max(cluster.now - begun);
    }
    assert!(slowest < 500, "it took {slowest} ms");
}

/// A replaced disk is another replica. It votes only after it was added to the voters.
#[test]
fn a_voter_with_a_replaced_disk_is_removed_and_added() {
    for seed in 0..10 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, 3);
        cluster.settle();
        let leader = cluster.leader().unwrap();
        let wiped = (0..3).find(|index| *index != leader).unwrap();
        cluster.wipe(wiped);
        cluster.run_for(5_000);
        assert!(!cluster.is_voter(wiped), "seed {seed}: the new disk is not a voter");
        cluster.replace_wiped(wiped);
        cluster.settle();
        assert!(cluster.is_voter(wiped), "seed {seed}");
    }
}

/// A replaced disk was formatted as the only voter of a new quorum.
#[test]
fn a_second_quorum_does_not_begin_in_a_cluster() {
    for seed in 0..10 {
        let _replay = Replay { seed, command: REPLAY };
        let mut cluster = Cluster::calm(seed, 3);
        cluster.settle();
        let leader = cluster.leader().unwrap();
        let wiped = (0..3).find(|index| *index != leader).unwrap();
        cluster.format_standalone(wiped);
        cluster.run_for(10_000);
        assert_eq!(cluster.oracle.counts.excluded, 1, "seed {seed}: it stopped");
        assert_eq!(cluster.leader(), Some(leader), "seed {seed}");
    }
}

#[test]
fn equal_seeds_have_equal_random_numbers() {
    let (a, b) = (SeededRng::new(9), SeededRng::new(9));
    let draw = |chance: &SeededRng| (0..5).map(|_| chance.below(1000)).collect::<Vec<_>>();
    assert_eq!(draw(&a), draw(&b));
}
