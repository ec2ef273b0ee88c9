//! Simulates shrinks and mirrors. The variables are those of `seeds.rs`.

use kalda_sim::{Moves, Options, run_mirror, run_shrinks};

use crate::{log_nodes, number};

/// Returns the sum of all runs.
fn run_seeds(run: fn(Options) -> Moves) -> Moves {
    log_nodes();
    let (one, first) = (number("KALDA_SIM_SEED"), number("KALDA_SIM_FIRST_SEED").unwrap_or(0));
    let seeds = one.map_or(first..first + number("KALDA_SIM_SEEDS").unwrap_or(4), |it| it..it + 1);
    let (seconds, mut sum) = (number("KALDA_SIM_SECONDS").unwrap_or(30), Moves::default());
    for seed in seeds {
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

fn assert_eventful(sum: Moves) {
    let is_eventful = sum.done > 0 && sum.killed > 0 && sum.acknowledged > 0;
    assert!(is_eventful || number("KALDA_SIM_SEED").is_some(), "{sum:?}");
}

#[test]
fn a_shrink_keeps_records_and_groups() {
    assert_eventful(run_seeds(run_shrinks));
}

#[test]
fn a_mirror_and_its_switch_lose_nothing() {
    assert_eventful(run_seeds(run_mirror));
}
