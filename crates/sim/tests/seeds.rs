//! Runs simulations with many seeds, and checks that a seed is reproducible.
//!
//! `KALDA_SIM_SEEDS` is the number of seeds, starting at `KALDA_SIM_FIRST_SEED`, with
//! `KALDA_SIM_SECONDS` of faults each. `KALDA_SIM_SEED` runs one seed and prints its events.
//! `KALDA_SIM_FLIPS=1` makes one disk flip bits. `KALDA_SIM_TIERED=1` tiers the topics, and
//! makes them diskless in every third seed. `KALDA_SIM_ERASES=1` erases records.
//! `KALDA_SIM_LOG=debug` prints the logs of the nodes.

use kalda_env::seeded::affordable;
use kalda_env::{Clock as _, SystemClock};
use kalda_sim::{Counts, Options, Outcome, SEEDS_FOR_MOST, run};

use crate::{log_nodes, number};

const SEEDS: u64 = affordable(SEEDS_FOR_MOST as u32) as u64;
const SECONDS: u64 = 30;
const REPLAY: &str = "cargo test --release -p kalda-sim --test all seeds::seeds -- --nocapture";

/// Prints the command that repeats a failed seed.
struct Replay(Options);

impl Drop for Replay {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Options { seed, seconds, flips_bits, is_tiered, erases, .. } = self.0;
            let tiered = if is_tiered { " KALDA_SIM_TIERED=1" } else { "" };
            let flips = if flips_bits { " KALDA_SIM_FLIPS=1" } else { "" };
            let erases = if erases { " KALDA_SIM_ERASES=1" } else { "" };
            let more = format!("{flips}{tiered}{erases}");
            eprintln!("KALDA_SIM_SEED={seed} KALDA_SIM_SECONDS={seconds}{more} {REPLAY}");
        }
    }
}

fn watched(options: Options) -> Outcome {
    let _replay = Replay(options);
    run(options)
}

#[test]
fn seeds() {
    log_nodes();
    let seconds = number("KALDA_SIM_SECONDS").unwrap_or(SECONDS);
    let flips_bits = number("KALDA_SIM_FLIPS").is_some_and(|flips| flips > 0);
    let is_tiered = number("KALDA_SIM_TIERED").is_some_and(|tiered| tiered > 0);
    let erases = number("KALDA_SIM_ERASES").is_some_and(|erases| erases > 0);
    if let Some(seed) = number("KALDA_SIM_SEED") {
        println!(
            "{:?}",
            watched(Options { seed, seconds, flips_bits, is_tiered, erases, is_verbose: true })
        );
        return;
    }
    let mut sum = Counts::default();
    let first = number("KALDA_SIM_FIRST_SEED").unwrap_or(0);
    let count = number("KALDA_SIM_SEEDS").unwrap_or(SEEDS);
    for seed in first..first + count {
        let begun = SystemClock::new();
        let outcome =
            watched(Options { seed, seconds, flips_bits, is_tiered, erases, is_verbose: false });
        println!(
            "seed {seed}: {:016x} after {} events, {:.1} simulated s in {:.1} s",
            outcome.digest.0,
            outcome.digest.1,
            outcome.elapsed.as_secs_f64(),
            begun.monotonic_ms().0 as f64 / 1000.0
        );
        sum.add(&outcome.counts);
    }
    println!("{sum:?}");
    // Every kind of event must have happened.
    if seconds >= SECONDS {
        let missing = sum.missing(count, flips_bits);
        assert!(missing.is_empty(), "these events happened in no seed: {missing:?}");
    }
}

/// The readers begin at offset 0 again and again, and a segment leaves the disks within seconds.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn tiered_topics_lose_nothing() {
    for seed in [1, 9] {
        let options = Options {
            seed,
            seconds: 20,
            flips_bits: false,
            is_tiered: true,
            erases: false,
            is_verbose: false,
        };
        let outcome = watched(options);
        assert!(outcome.tiered_segments > 10, "{outcome:?}");
    }
}

/// The brokers delete unused objects twice a second, while replicas move and crash.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn diskless_topics_lose_nothing() {
    let outcomes = (11..18).map(|seed| {
        watched(Options {
            seed,
            seconds: 20,
            flips_bits: false,
            is_tiered: true,
            erases: false,
            is_verbose: false,
        })
    });
    // The faults of some seeds keep the producers waiting for most of the run. At least two seeds run.
    let (mut objects, mut segments) = (0, 0);
    for (index, outcome) in outcomes.enumerate() {
        objects += outcome.diskless_objects;
        segments += outcome.tiered_segments;
        if index > 0 && objects > 10 && segments > 5 {
            return;
        }
    }
    panic!("only {objects} objects and {segments} tiered segments were written");
}

/// No disk and no object has a record whose erasure was reported, and all other records stay.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn erased_records_are_gone_everywhere() {
    for (seed, is_tiered) in [(3, true), (2, false)] {
        let options = Options {
            seed,
            seconds: 20,
            flips_bits: false,
            is_tiered,
            erases: true,
            is_verbose: false,
        };
        let outcome = watched(options);
        assert!(outcome.erasures >= 4 && outcome.counts.elections > 0, "{outcome:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let options = Options {
        seed: 7,
        seconds: 10,
        flips_bits: false,
        is_tiered: false,
        erases: false,
        is_verbose: false,
    };
    let (first, second) = (watched(options), watched(options));
    assert_eq!(first, second);
    assert!(first.digest.1 > 1000, "{first:?}");
    let other = watched(Options { seed: 8, ..options });
    assert_ne!(first.digest, other.digest);
}

/// The default seeds have both modes of durability, and both kinds of hanging disk.
#[test]
fn slow_nodes_lose_nothing_and_delay_no_other() {
    log_nodes();
    if let Some(seed) = number("KALDA_SIM_SEED") {
        return kalda_sim::run_slowness(seed, true);
    }
    let first = number("KALDA_SIM_FIRST_SEED").unwrap_or(1);
    for seed in first..first + number("KALDA_SIM_SEEDS").unwrap_or(affordable(2).into()) {
        println!("KALDA_SIM_SEED={seed}");
        kalda_sim::run_slowness(seed, false);
    }
}
