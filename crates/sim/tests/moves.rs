//! Simulates shrinks and mirrors. The variables are those of `seeds.rs`.

use kalda_env::seeded::affordable;
use kalda_sim::{Moves, Options, run_mirror, run_shrinks};

use crate::{log_nodes, number};

/// Whether the tool succeeds during the faults is a matter of chance, so up to this many seeds are added until it has.
const MORE_SEEDS_MAX: u64 = 20;
/// Few seeds have to be added to this one.
const FIRST_SEED: u64 = 4;

/// Returns the sum of all runs.
fn run_seeds(run: fn(Options) -> Moves) -> Moves {
    log_nodes();
    let (one, first) =
        (number("KALDA_SIM_SEED"), number("KALDA_SIM_FIRST_SEED").unwrap_or(FIRST_SEED));
    let count = number("KALDA_SIM_SEEDS").unwrap_or(affordable(2).into());
    let seeds = one.map_or(first..first + count, |it| it..it + 1);
    let (seconds, mut sum) = (number("KALDA_SIM_SECONDS").unwrap_or(30), Moves::default());
    for seed in seeds.start..seeds.end + MORE_SEEDS_MAX {
        if seed >= seeds.end && is_eventful(sum) {
            break;
        }
        print!("KALDA_SIM_SEED={seed}: ");
        let moves = run(Options { seed, seconds, is_verbose: one.is_some(), ..Options::default() });
        println!("{moves:?}");
        sum.done += moves.done;
        sum.failed += moves.failed;
        sum.killed += moves.killed;
        sum.acknowledged += moves.acknowledged;
    }
    println!("{sum:?}");
    sum
}

fn is_eventful(sum: Moves) -> bool {
    (sum.done > 0 && sum.killed > 0 && sum.acknowledged > 0) || number("KALDA_SIM_SEED").is_some()
}

#[test]
fn a_shrink_keeps_records_and_groups() {
    assert!(is_eventful(run_seeds(run_shrinks)));
}

/// A broker that is cut off reports the topic from before the shrink to the running group.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn a_consumer_keeps_its_positions_when_a_broker_has_old_metadata() {
    let moves = run_shrinks(Options { seed: 1_799_039_439, seconds: 30, ..Options::default() });
    assert!(moves.done > 0);
}

/// The broker has records of a deposed controller, and the power fails while a snapshot replaces them.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn a_broker_starts_after_a_power_cut_during_the_fetch_of_a_snapshot() {
    let moves = run_shrinks(Options { seed: 1_799_052_159, seconds: 30, ..Options::default() });
    assert!(moves.acknowledged > 0);
}

/// A commit from a lost connection arrives after the last one of an idle group, which then holds up every shrink.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn a_consumer_commits_again_after_a_late_commit() {
    let moves = run_shrinks(Options { seed: 1_799_055_757, seconds: 30, ..Options::default() });
    assert!(moves.done > 0);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn a_mirror_and_its_switch_lose_nothing() {
    assert!(is_eventful(run_seeds(run_mirror)));
}
