//! Repeats a measurement on all systems in turn until there are enough undisturbed rounds.

use crate::figures::{Samples, TOO_MUCH_STOLEN, unless_stolen};
use crate::report::Part;
use crate::subjects::Subject;
use crate::{Outcome, memory};

/// How far the generator's own cost may deviate from its median before a round counts as disturbed.
const DRIFT_MAX: f64 = 0.15;
/// How often a system may try in one round. With five systems, a busy host would leave few rounds whole.
const ATTEMPTS: usize = 4;

/// The result of one system in one round.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    pub(crate) figures: Vec<f64>,
    /// The generator's CPU time for this work, which should be the same each time.
    pub(crate) control: f64,
}

/// A run from which the host did not take too much.
struct Attempt {
    measured: Measured,
    is_touched: bool,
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
    stolen: usize,
    untouched: usize,
    drifted: usize,
}

impl Tally {
    /// One note for each reason that has excluded rounds.
    pub(crate) fn notes(self) -> impl Iterator<Item = String> {
        [
            (self.stolen, TOO_MUCH_STOLEN),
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
    /// untouched memory are excluded, and counted in the part's [`Tally`]. `work` gets a new number
    /// in each call, for the names of its topics.
    pub(crate) fn run<S: ?Sized>(
        self,
        part: &mut Part,
        subjects: &[&S],
        mut work: impl FnMut(&S, usize) -> Outcome<Measured>,
    ) -> Outcome<Vec<Vec<Samples>>> {
        let (mut kept, mut runs, mut stolen) = (Vec::new(), 0, 0);
        let mut attempt = |at: usize| {
            runs += 1;
            let touched = memory::touch(self.touched_bytes, self.write_bytes)?;
            let measured = unless_stolen(|| work(subjects[at], runs))?;
            let is_touched = touched.has_lasted()?;
            Ok(measured.map(|measured| Attempt { measured, is_touched }))
        };
        for round in 0..self.warm_up + 2 * self.counted {
            let found = one_round(subjects.len(), round % 2 == 1, &mut attempt)?;
            if round >= self.warm_up {
                stolen += usize::from(found.is_none());
                kept.extend(found);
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
        part.rounds.all += all + stolen;
        part.rounds.stolen += stolen;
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

/// Runs each system until an attempt counts. `None` if the host has taken too much of all attempts of one system.
fn one_round(
    systems: usize,
    is_reversed: bool,
    mut attempt: impl FnMut(usize) -> Outcome<Option<Attempt>>,
) -> Outcome<Option<Round>> {
    let mut round = Round { measured: Vec::new(), is_touched: true };
    for turn in 0..systems {
        let at = if is_reversed { systems - 1 - turn } else { turn };
        let mut found: Option<Attempt> = None;
        for _ in 0..ATTEMPTS {
            found = attempt(at)?.or(found);
            if found.as_ref().is_some_and(|it| it.is_touched) {
                break;
            }
        }
        let Some(Attempt { measured, is_touched }) = found else { return Ok(None) };
        round.measured.push(measured);
        round.is_touched &= is_touched;
    }
    if is_reversed {
        round.measured.reverse();
    }
    Ok(Some(round))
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

    const FAIR: Option<bool> = Some(true);
    const UNTOUCHED: Option<bool> = Some(false);
    const STOLEN: Option<bool> = None;

    /// A reversed round of three systems, whose attempts end like this. The only figure is the number of the attempt.
    fn round_of(ends: &[Option<bool>]) -> Option<Round> {
        let mut ends = (1..).zip(ends);
        let attempt = |_| {
            let (number, end) = ends.next().expect("the round has tried too often");
            let measured = Measured { figures: vec![f64::from(number)], control: 1.0 };
            Ok(end.map(|is_touched| Attempt { measured, is_touched }))
        };
        one_round(3, true, attempt).unwrap()
    }

    #[test]
    fn only_a_disturbed_system_runs_again() {
        let round = round_of(&[FAIR, STOLEN, UNTOUCHED, FAIR, FAIR]).unwrap();
        assert_eq!(Vec::from_iter(round.measured.iter().map(|it| it.figures[0])), [5.0, 4.0, 1.0]);
        assert!(round.is_touched);
    }

    #[test]
    fn a_round_does_not_count_if_each_attempt_of_a_system_is_disturbed() {
        assert!(round_of(&[FAIR, STOLEN, STOLEN, STOLEN, STOLEN]).is_none());
        assert!(!round_of(&[UNTOUCHED, STOLEN, STOLEN, STOLEN, FAIR, FAIR]).unwrap().is_touched);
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
