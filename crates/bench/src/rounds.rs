//! Repeats a measurement on all systems in turn until there are enough undisturbed rounds.

use crate::figures::Samples;
use crate::report::Part;
use crate::subjects::Subject;
use crate::{Outcome, machine};

/// How far the generator's own cost may deviate from its median before a round counts as disturbed.
const DRIFT_MAX: f64 = 0.15;

/// The result of one system in one round.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    pub(crate) figures: Vec<f64>,
    /// The generator's CPU time for this work, which should be the same each time.
    pub(crate) control: f64,
}

/// The number of rounds: some warm-up rounds, then this many undisturbed ones, or at most twice as
/// many in all.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rounds {
    pub(crate) warm_up: usize,
    pub(crate) counted: usize,
    /// The memory that is used before each measurement, about as much as its data needs.
    pub(crate) touched_bytes: u64,
}

impl Rounds {
    /// The same rounds for a load that leaves this many bytes in the page cache.
    pub(crate) fn writing(self, bytes: u64) -> Self {
        Self { touched_bytes: self.touched_bytes.max(bytes), ..self }
    }

    /// Runs the rounds in alternating order (A B C, then C B A), so that drift affects all systems.
    /// Returns the samples of each figure for each system. Rounds with a drifting control are
    /// excluded and mentioned in a note.
    pub(crate) fn run<S: ?Sized>(
        self,
        part: &mut Part,
        subjects: &[&S],
        mut work: impl FnMut(&S, usize) -> Outcome<Measured>,
    ) -> Outcome<Vec<Vec<Samples>>> {
        let mut kept: Vec<Vec<Measured>> = Vec::new();
        for round in 0..self.warm_up + 2 * self.counted {
            let mut found: Vec<Option<Measured>> = vec![None; subjects.len()];
            for turn in 0..subjects.len() {
                let at = if round % 2 == 0 { turn } else { subjects.len() - 1 - turn };
                machine::touch_memory(self.touched_bytes)?;
                found[at] = Some(work(subjects[at], round)?);
            }
            if round >= self.warm_up {
                kept.push(found.into_iter().flatten().collect());
            }
            if kept.len() >= self.counted && undisturbed(&kept).len() >= self.counted {
                break;
            }
        }
        let mut rounds = undisturbed(&kept);
        if rounds.len() < kept.len() {
            let (bad, all) = (kept.len() - rounds.len(), kept.len());
            part.note(format!(
                "{bad} of {all} rounds were excluded: the generator's own CPU was off its median by more than 15 %"
            ));
        }
        if rounds.is_empty() {
            part.note("All rounds were disturbed and are shown anyway. The machine was too busy for this part.");
            rounds = kept.iter().collect();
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

/// The rounds in which the control of every system was near its median.
fn undisturbed(rounds: &[Vec<Measured>]) -> Vec<&Vec<Measured>> {
    let subjects = rounds.first().map_or(0, Vec::len);
    let control = |subject: usize| rounds.iter().map(move |round| round[subject].control);
    let medians: Vec<f64> = (0..subjects)
        .filter_map(|subject| control(subject).collect::<Samples>().median())
        .collect();
    let is_fair = |round: &&Vec<Measured>| {
        round
            .iter()
            .zip(&medians)
            .all(|(measured, median)| (measured.control - median).abs() <= DRIFT_MAX * median)
    };
    rounds.iter().filter(is_fair).collect()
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

    #[test]
    fn a_round_with_a_drifting_control_is_excluded() {
        let round = |control| vec![Measured { figures: vec![1.0], control }];
        let rounds = [round(1.0), round(1.1), round(2.0), round(0.9)];
        let controls: Vec<f64> =
            undisturbed(&rounds).iter().map(|round| round[0].control).collect();
        assert_eq!(controls, [1.0, 1.1, 0.9]);
    }
}
