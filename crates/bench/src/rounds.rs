//! Repeats a measurement on all systems in turn until there are enough undisturbed rounds.

use crate::figures::{Samples, TOO_MUCH_STOLEN, unless_stolen};
use crate::report::Part;
use crate::subjects::Subject;
use crate::{Outcome, memory};

/// How far the generator's own cost may deviate from its median before a round counts as disturbed.
const DRIFT_MAX: f64 = 0.15;

/// The result of one system in one round.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    pub(crate) figures: Vec<f64>,
    /// The generator's CPU time for this work, which should be the same each time.
    pub(crate) control: f64,
}

/// The results of all systems in one round.
struct Round {
    measured: Vec<Measured>,
    /// Whether every system had only [touched memory](memory).
    is_touched: bool,
}

/// The rounds of a part, and how many of them were excluded.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Tally {
    all: usize,
    untouched: usize,
    drifted: usize,
}

impl Tally {
    /// One note for each reason that has excluded rounds.
    pub(crate) fn notes(self) -> impl Iterator<Item = String> {
        [
            (self.untouched, "a system got untouched memory"),
            (self.drifted, "the generator's own CPU was off its median by more than 15 %"),
        ]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(move |(count, reason)| {
            format!("{count} of {} rounds were excluded: {reason}.", self.all)
        })
    }
}

/// The number of rounds: some warm-up rounds, then this many undisturbed ones, or at most twice as
/// many in all.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rounds {
    pub(crate) warm_up: usize,
    pub(crate) counted: usize,
    /// The memory that is used before each measurement, about as much as its data needs.
    pub(crate) touched_bytes: u64,
    /// How much a broker writes at a time under this load.
    pub(crate) write_bytes: u64,
}

impl Rounds {
    /// Rounds of a load with writes of the usual size.
    pub(crate) const fn new(warm_up: usize, counted: usize, touched_bytes: u64) -> Self {
        Self { warm_up, counted, touched_bytes, write_bytes: memory::WRITE_BYTES }
    }

    /// The same rounds for a load that leaves this many bytes in the page cache.
    pub(crate) fn writing(self, bytes: u64) -> Self {
        Self { touched_bytes: self.touched_bytes.max(bytes), ..self }
    }

    /// Runs the rounds in alternating order (A B C, then C B A), so that drift affects all systems.
    /// Returns the samples of each figure for each system. Rounds with a drifting control or with
    /// untouched memory are excluded, and counted in the part's [`Tally`].
    pub(crate) fn run<S: ?Sized>(
        self,
        part: &mut Part,
        subjects: &[&S],
        mut work: impl FnMut(&S, usize) -> Outcome<Measured>,
    ) -> Outcome<Vec<Vec<Samples>>> {
        let mut kept: Vec<Round> = Vec::new();
        for round in 0..self.warm_up + 2 * self.counted {
            let mut found: Vec<Option<Measured>> = vec![None; subjects.len()];
            let mut is_touched = true;
            for turn in 0..subjects.len() {
                let at = if round % 2 == 0 { turn } else { subjects.len() - 1 - turn };
                let touched = memory::touch(self.touched_bytes, self.write_bytes)?;
                found[at] = unless_stolen(|| work(subjects[at], round))?;
                is_touched &= touched.has_lasted()?;
            }
            if round >= self.warm_up && found.iter().all(Option::is_some) {
                kept.push(Round { measured: found.into_iter().flatten().collect(), is_touched });
            }
            if kept.len() >= self.counted && undisturbed(&kept).len() >= self.counted {
                break;
            }
        }
        if kept.is_empty() {
            return Err(format!("{TOO_MUCH_STOLEN} in every round").into());
        }
        let mut rounds = undisturbed(&kept);
        let (all, untouched) = (kept.len(), kept.iter().filter(|round| !round.is_touched).count());
        part.rounds.all += all;
        part.rounds.untouched += untouched;
        part.rounds.drifted += all - untouched - rounds.len();
        if rounds.is_empty() {
            part.note("Some figures come from disturbed rounds, because the machine was too busy for others.");
            rounds = kept.iter().map(|round| &round.measured).collect();
        }
        let figures = rounds[0][0].figures.len();
        let samples = |subject: usize, figure: usize| {
            rounds.iter().map(|round| round[subject].figures[figure]).collect::<Samples>()
        };
        Ok((0..subjects.len())
            .map(|subject| (0..figures).map(|figure| samples(subject, figure)).collect())
            .collect())
    }
}

/// The rounds with touched memory in which the control of every system was near its median.
fn undisturbed(rounds: &[Round]) -> Vec<&Vec<Measured>> {
    let touched = || rounds.iter().filter(|round| round.is_touched).map(|round| &round.measured);
    let subjects = touched().next().map_or(0, Vec::len);
    let control = |subject: usize| touched().map(move |round| round[subject].control);
    let medians: Vec<f64> = (0..subjects)
        .filter_map(|subject| control(subject).collect::<Samples>().median())
        .collect();
    let is_fair = |round: &&Vec<Measured>| {
        round
            .iter()
            .zip(&medians)
            .all(|(measured, median)| (measured.control - median).abs() <= DRIFT_MAX * median)
    };
    touched().filter(is_fair).collect()
}

/// The samples of one figure for all systems, with their names.
pub(crate) fn of_figure(
    subjects: &[&Subject],
    samples: &[Vec<Samples>],
    figure: usize,
) -> Vec<(&'static str, Samples)> {
    subjects
        .iter()
        .zip(samples)
        .map(|(subject, samples)| (subject.system.name(), samples[figure].clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(rounds: &[(f64, bool)]) -> Vec<f64> {
        let round = |&(control, is_touched): &(f64, bool)| Round {
            measured: vec![Measured { figures: vec![1.0], control }],
            is_touched,
        };
        let rounds: Vec<Round> = rounds.iter().map(round).collect();
        undisturbed(&rounds).iter().map(|round| round[0].control).collect()
    }

    #[test]
    fn a_round_with_a_drifting_control_is_excluded() {
        assert_eq!(counted(&[(1.0, true), (1.1, true), (2.0, true), (0.9, true)]), [1.0, 1.1, 0.9]);
    }

    #[test]
    fn a_round_with_untouched_memory_is_excluded_and_does_not_move_the_median() {
        assert_eq!(
            counted(&[(1.0, true), (1.0, false), (2.0, false), (2.0, false), (2.0, false)]),
            [1.0]
        );
    }
}
