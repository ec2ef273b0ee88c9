//! Repeats a measurement on all systems in turn until there are enough undisturbed rounds.

use crate::figures::{Samples, TOO_MUCH_STOLEN, unless_stolen};
use crate::report::Part;
use crate::{Outcome, memory};

/// How often a system may try in one round. A busy host would otherwise leave few rounds whole.
const ATTEMPTS: usize = 4;

/// The figures of one system in one round.
type Measured = Vec<f64>;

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
}

impl Tally {
    /// One note for each reason that has excluded rounds.
    pub(crate) fn notes(self) -> impl Iterator<Item = String> {
        [(self.stolen, TOO_MUCH_STOLEN), (self.untouched, "a system got untouched memory")]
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

    /// Runs the rounds in alternating order (A B C, then C B A), so that drift affects all systems.
    /// Returns the samples of each figure for each system. Rounds with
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
        if rounds.is_empty() {
            part.note("Some figures come from disturbed rounds, because the machine was too busy for others.");
            rounds = kept.iter().map(|round| &round.measured).collect();
        }
        let figures = rounds[0][0].len();
        let samples = |subject: usize, figure: usize| {
            rounds.iter().map(|round| round[subject][figure]).collect::<Samples>()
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

/// The rounds with touched memory.
fn undisturbed(rounds: &[Round]) -> Vec<&Vec<Measured>> {
    rounds.iter().filter(|round| round.is_touched).map(|round| &round.measured).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAIR: Option<bool> = Some(true);
    const UNTOUCHED: Option<bool> = Some(false);
    const STOLEN: Option<bool> = None;

    /// A reversed round of three systems, whose attempts end like this. The only figure is the number of the attempt.
    fn round_of(ends: &[Option<bool>]) -> Option<Round> {
        let mut ends = (1..).zip(ends);
        let attempt = |_| {
            let (number, end) = ends.next().expect("the round has tried too often");
            let measured = vec![f64::from(number)];
            Ok(end.map(|is_touched| Attempt { measured, is_touched }))
        };
        one_round(3, true, attempt).unwrap()
    }

    #[test]
    fn only_a_disturbed_system_runs_again() {
        let round = round_of(&[FAIR, STOLEN, UNTOUCHED, FAIR, FAIR]).unwrap();
        assert_eq!(Vec::from_iter(round.measured.iter().map(|it| it[0])), [5.0, 4.0, 1.0]);
        assert!(round.is_touched);
    }

    #[test]
    fn a_round_does_not_count_if_each_attempt_of_a_system_is_disturbed() {
        assert!(round_of(&[FAIR, STOLEN, STOLEN, STOLEN, STOLEN]).is_none());
        assert!(!round_of(&[UNTOUCHED, STOLEN, STOLEN, STOLEN, FAIR, FAIR]).unwrap().is_touched);
    }

    #[test]
    fn a_round_with_untouched_memory_is_excluded() {
        let rounds = [(1.0, true), (2.0, false)]
            .map(|(figure, is_touched)| Round { measured: vec![vec![figure]], is_touched });
        assert_eq!(undisturbed(&rounds), [&[[1.0]]]);
    }
}
