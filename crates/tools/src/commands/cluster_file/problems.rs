//! Collects the mistakes in files, so that a person can correct all of them at once.

use crate::failure::{Failure, Outcome};

/// After this number of problems, more of them do not help.
pub(super) const PROBLEMS_MAX: usize = 100;

#[derive(Default, Debug)]
pub(super) struct Problems(Vec<Failure>);

impl Problems {
    /// Keeps a failure for the end.
    pub(super) fn note<T>(&mut self, outcome: Outcome<T>) -> Option<T> {
        outcome.map_err(|failure| self.0.push(failure)).ok()
    }

    /// Fails with a line for each problem.
    pub(super) fn end(self) -> Outcome {
        let mut lines = Vec::new();
        for failure in self.0.into_iter().take(PROBLEMS_MAX) {
            let Failure::Message(line) = failure else { return Err(failure) };
            lines.push(line);
        }
        if lines.is_empty() { Ok(()) } else { Err(Failure::Message(lines.join("\n"))) }
    }
}
