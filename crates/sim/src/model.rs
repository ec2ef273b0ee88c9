//! Plays clients and an operator against whole clusters, with all features in any order.
//!
//! A [`Script`] lists the steps. The player runs each with the production client and tools, and tells the
//! [promises](promises) what was acknowledged and which tool has reported success. After each step it reads all
//! topics and groups, and compares them with the promises. [`reduce`] shortens a script that fails.

mod accidents;
mod backups;
mod checks;
mod commands;
mod erasures;
mod generator;
mod mirror;
mod missing_files;
mod outages;
mod pipelines;
mod player;
mod promises;
mod queues;
mod readers;
mod reduce;
mod script;
mod tables;
mod topics;
mod workers;
mod world;
mod writers;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use crate::trace::Trace;
use crate::workload::HOST;
use crate::{ONE_AT_A_TIME, align_task_ids, network_of, panics};
use player::Player;
pub use reduce::reduce;
pub use script::Script;
use script::{Feature, VERBS};
use world::World;

/// A promise that was not kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The number of steps that had begun.
    pub steps: usize,
    /// A few words that stay the same while a script is reduced.
    pub kind: &'static str,
    /// The details.
    pub text: String,
}

/// What scripts have done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// How often each verb has succeeded, and how often it was refused.
    pub verbs: BTreeMap<&'static str, (u64, u64)>,
    /// The features that have both worked on one topic of one script.
    pairs: BTreeSet<(Feature, Feature)>,
    /// A hash of all writes and responses of the last script, and their number.
    pub digest: (u64, u64),
    /// The simulated time.
    pub elapsed: Duration,
}

type Checked<T = ()> = Result<T, Violation>;

/// Plays a script.
///
/// # Errors
/// A promise was not kept, a node has ended by itself, or a task has panicked.
pub fn play(script: &Script, is_verbose: bool) -> Result<Coverage, Violation> {
    play_without(script, None, is_verbose)
}

/// Plays a script beside a store that never finds the object with this key. This tests the checks themselves.
///
/// # Errors
/// As for [`play`].
pub fn play_without(
    script: &Script,
    key: Option<&str>,
    is_verbose: bool,
) -> Result<Coverage, Violation> {
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let (trace, mut sim) = (Trace::new(is_verbose), network_of(script.seed));
    let world = Rc::new(World::new(script, &trace));
    world.store.set_lost(key.map(str::to_owned));
    let player = Rc::new(Player::new(Rc::clone(&world)));
    let outcome = Rc::new(RefCell::new(None));
    let (own, result, steps) = (Rc::clone(&player), Rc::clone(&outcome), script.steps.clone());
    sim.client(HOST, async move {
        *result.borrow_mut() = Some(Box::pin(own.play(&steps)).await);
        Ok(())
    });
    let ended = loop {
        if let Some(ended) = world.tick(&mut sim).err().map(Err).or_else(|| outcome.take()) {
            break ended;
        }
    };
    let coverage = ended.map_err(|it| Violation { steps: player.steps.get(), ..it })?;
    Ok(Coverage { digest: trace.digest(), elapsed: sim.elapsed(), ..coverage })
}

fn broken<T>(kind: &'static str, text: impl fmt::Display) -> Checked<T> {
    Err(Violation { steps: 0, kind, text: text.to_string() })
}

impl Coverage {
    /// Adds another script.
    pub fn add(&mut self, other: &Self) {
        for (verb, (done, refused)) in &other.verbs {
            let sum = self.verbs.entry(verb).or_default();
            *sum = (sum.0 + done, sum.1 + refused);
        }
        self.pairs.extend(&other.pairs);
        self.elapsed += other.elapsed;
    }

    /// The verbs that have never succeeded.
    #[must_use]
    pub fn missing_verbs(&self) -> Vec<&'static str> {
        let words = VERBS.iter().map(|row| row.word);
        words.filter(|word| self.verbs.get(word).is_none_or(|(done, _)| *done == 0)).collect()
    }

    /// The features that have never both worked on one topic.
    #[must_use]
    pub fn missing_pairs(&self) -> Vec<String> {
        let all = Feature::all();
        let pairs = all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other)));
        let missing = pairs.filter(|pair| pair.0 < pair.1 && !self.pairs.contains(pair));
        missing.map(|(one, other)| format!("{one:?} and {other:?}")).collect()
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} in step {}: {}", self.kind, self.steps, self.text)
    }
}
