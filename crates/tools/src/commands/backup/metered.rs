//! Shows on a terminal how far a backup, a restore or a verification has come.

use std::time::Duration;

use indicatif::ProgressBar;
use kalda_moves::Repository;

use crate::output::complain;
use crate::progress;

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// What the meter of a repository counts.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Offsets,
    Bytes,
}

pub(crate) struct Metered<'a> {
    repository: &'a Repository,
    divisor: u64,
    bar: ProgressBar,
}

impl<'a> Metered<'a> {
    pub(crate) fn new(repository: &'a Repository, unit: Unit) -> Self {
        let (name, divisor) = match unit {
            Unit::Offsets => ("records", 1),
            Unit::Bytes => ("MB", 1_000_000),
        };
        Self { repository, divisor, bar: progress::bar(name) }
    }

    /// Prints a line in the place of the bar.
    pub(crate) fn note(&self, line: &str) {
        self.bar.suspend(|| complain!("{line}"));
    }

    /// Has a bar for as long as `work` runs.
    pub(crate) async fn show<T>(&self, work: impl Future<Output = T>) -> T {
        let (mut work, mut looks) = (Box::pin(work), tokio::time::interval(LOOK_INTERVAL));
        let result = loop {
            tokio::select! {
                biased;
                _ = looks.tick() => {
                    let (done, total) = self.repository.meter().read();
                    self.bar.set_length(total / self.divisor);
                    self.bar.set_position(done / self.divisor);
                }
                result = &mut work => break result,
            }
        };
        self.bar.finish_and_clear();
        result
    }
}
